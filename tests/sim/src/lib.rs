//! A simulated AWS, in which the real producers, relays, sweepers and consumers of oncebox run in virtual time.
//!
//! A seed decides everything: the load, the faults, and the order of events. The same seed gives the same run.
//!
//! * [`Plan`] is what happens in a run: orders and faults.
//! * `topology` has the topics and their subscribers, and `events` what they send each other.
//! * `functions` builds the functions from the library, `handlers` has their business logic, and `producer` the orders.
//! * `requests` sends some of the orders to a router, several times each, and checks the responses.
//! * `network` (DynamoDB), `sns`, `sqs`, `lambda`, `streams` and `provider` (an HTTP API) replace the services.
//! * `conflicts` holds the items of a transaction, and `unapplied` applies them one by one. [`DynamoDb`] is that service alone.
//! * `deployments` changes the handlers and the tables while the system runs.
//! * `restores` puts the tables of a service back to an earlier moment, and follows the documented steps.
//! * `discards` discards events finally while their copies arrive.
//! * `order` lets several writers commit events of one aggregate, and compares their order with that at the FIFO topic.
//! * `stalls` stops producers for minutes in the middle of a commit.
//! * `timers` schedules, cancels and fires timers, whose index is `due_index`.
//! * `claims` moves and cancels timers while their events are on the way to two consumers.
//! * `audit` compares the committed orders with the effects, and `timer_audit` checks the timers. Neither uses the library.
//! * `oracle` compares generated handlers with a plain loop.
//! * `load`, `outages` and `provider_outages` measure what a failure costs, with the times in `latency`.
//! * [`Mutant`] is a naive design that the audit must catch, so that we know that it can.

#[allow(dead_code, unreachable_pub, reason = "the code is written as the reader's project has it")]
#[rustfmt::skip] // It has the format of the manual's samples.
#[path = "../../../examples/auction/auction.rs"]
mod auction;
mod audit;
mod busy_handlers;
mod claims;
mod clients;
mod conflicts;
mod deployments;
mod discards;
mod dry_runs;
mod due_index;
mod dynamodb;
mod events;
mod expired_calls;
mod functions;
mod handlers;
mod item_limit;
mod journal;
mod lambda;
mod latency;
mod load;
mod mutants;
mod naive;
mod network;
mod oracle;
mod order;
mod outages;
mod page;
mod plain_json;
mod plan;
mod producer;
mod provider;
mod provider_outages;
mod request_hash;
mod requests;
mod restores;
mod run;
mod shrink;
mod sns;
mod sns_attributes;
mod sqs;
mod stalls;
mod streams;
mod timer_audit;
mod timers;
mod topology;
mod unapplied;
mod world;

pub use audit::{Finding, Problem};
pub use busy_handlers::{Bank, Writes};
pub use claims::Claims;
pub use discards::{Discards, Meeting};
pub use dynamodb::DynamoDb;
pub use load::{short_load_figure, write_load_table};
pub use mutants::Mutant;
pub use oracle::{Case, Comparison, Outcome};
pub use order::Ordered;
pub use outages::write_outage_table;
pub use plan::{Capacity, Failure, Fault, Plan, Target};
pub use provider_outages::{OutageCost, provider_outage, write_provider_table};
pub use run::{Report, discard_finally, explain, overlap_commits, race_cancels, restore_desk, run};
pub use shrink::shrink;
pub use topology::{Subscriber, Topic};
pub use unapplied::Lateness;
