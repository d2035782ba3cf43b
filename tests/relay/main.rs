//! Outbox, relay, sweeper and replay on an in-memory DynamoDB, with the failures that DynamoDB, SNS and SQS can cause.

mod aws_clients;
mod direct;
mod escapes;
mod extensions;
mod fair_groups;
mod fixture;
mod heads;
mod kept_rows;
mod load;
mod numbers;
mod order;
mod outages;
mod producer;
mod publishing;
mod quarantine_moves;
mod redrive;
mod replay;
mod sdk_system;
mod sendable;
mod settings;
mod sweeper;
mod timers;
mod unset_fields;
