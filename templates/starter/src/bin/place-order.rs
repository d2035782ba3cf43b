//! The producer's Lambda function.

fn main() {
    oncebox::run(orders::producer)
}
