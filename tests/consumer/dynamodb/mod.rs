//! Which requests a consumer sends to DynamoDB, and what it makes of the answers.

mod deployment_mistakes;
mod errors;
mod expired_signatures;
mod shared_reads;
mod transactions;
