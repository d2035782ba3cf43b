//! Consumers on the in-memory DynamoDB, with the failures that SQS, Lambda and DynamoDB can cause.

mod contention;
mod deliveries;
mod deployment_mistakes;
mod dynamodb_errors;
mod expired_signatures;
mod failing_dynamodb;
mod fixture;
mod folded_reads;
mod folded_refusals;
mod folded_sources;
mod folding;
mod inbox;
mod messages;
mod misleading_chains;
mod repairs;
mod reports;
mod shared_reads;
mod single_writes;
mod slow_readers;
mod system;
mod telemetry;
mod transactions;
mod true_refusals;
mod wiring;
mod write_mistakes;
mod writes;
