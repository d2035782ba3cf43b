//! The consumer's Lambda function.

fn main() {
    oncebox::run(orders::consumer)
}
