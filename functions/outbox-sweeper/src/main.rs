//! Publishes, on a schedule, the outbox rows that the relay left to it or that the stream missed.

// It saves CPU time; the workspace's Cargo.toml says how much.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    oncebox::run(oncebox::Env::sweeper)
}
