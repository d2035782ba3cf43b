//! Consumers on the in-memory DynamoDB, with the failures that SQS, Lambda and DynamoDB can cause.
//!
//! Each folder has the tests of one subject. The files here have what they share, and most tests start from [`fixture`].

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
