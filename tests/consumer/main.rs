//! Consumers on the in-memory DynamoDB, with the failures that SQS, Lambda and DynamoDB can cause.

mod deliveries;
mod deployment_mistakes;
mod dynamodb_errors;
mod expired_signatures;
mod failing_dynamodb;
mod fixture;
mod folding;
mod inbox;
mod messages;
mod mistakes;
mod repairs;
mod shared_reads;
mod single_writes;
mod system;
mod telemetry;
mod transactions;
mod wiring;
mod writes;
