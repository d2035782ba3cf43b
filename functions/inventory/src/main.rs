//! Starts the function `inventory`.

// It saves CPU time; see docs/decisions.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    oncebox::run(inventory::function)
}
