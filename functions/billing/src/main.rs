//! Starts the function `billing`.

// It saves CPU time; the workspace's Cargo.toml says how much.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    oncebox::run(billing::function)
}
