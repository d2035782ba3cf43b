//! The consumer of docs/how-to/existing-system.md, which `make check-adoption` deploys.

#[allow(dead_code, unreachable_pub, reason = "the code is written as the reader's project has it")]
#[path = "../../docs/adoption_after.rs"]
mod page;

fn main() {
    oncebox::run(page::credits)
}
