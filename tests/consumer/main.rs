//! Consumers on the in-memory DynamoDB, with the failures that SQS, Lambda and DynamoDB can cause.

mod deliveries;
mod dynamodb;
mod failing_dynamodb;
mod fixture;
mod folding;
mod inbox;
mod messages;
mod mistakes;
mod repairs;
mod single_writes;
mod system;
mod telemetry;
mod wiring;
mod writes;
