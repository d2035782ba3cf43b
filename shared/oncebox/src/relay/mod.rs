//! Publishes the events of an outbox to SNS, SQS or EventBridge.
//!
//! Each outbox needs two functions. This is the whole `main` of the relay, and that of the sweeper is the same with `Env::sweeper`:
//!
//! ```no_run
//! oncebox::run(oncebox::Env::relay)
//! ```
//!
//! * The [`Relay`] handles the outbox table's stream: it publishes each new row, then deletes it.
//! * The [`Sweeper`] runs on a schedule and publishes rows that the stream missed. As a second function, it
//!   [fires timers](Sweeper::fire_timers).
//!
//! [`Config`] lists their settings. A producer can also [publish its events itself](crate::outbox::Outbox::publish_directly),
//! right after the commit.

// Relay, sweeper and direct publishing use the same steps: `sender` publishes rows to their destinations, and `table`
// deletes published rows and quarantines rejected ones.

#[cfg(feature = "aws")]
mod aws_publisher;
mod chunks;
mod config;
mod direct;
mod due;
mod firing;
mod health;
mod order;
mod publication;
mod publisher;
#[expect(clippy::module_inception, reason = "the relay itself")]
mod relay;
mod row_changes;
mod sender;
mod stream;
mod sweep;
mod sweeper;
mod table;

pub use crate::lambda::InvocationError;
#[cfg(feature = "aws")]
pub(crate) use aws_publisher::AwsPublisher;
pub use config::Config;
#[doc(hidden)]
pub use order::{Order, RELAY_WAIT};
pub use publisher::{OutboundMessage, PublishError, Publisher};
pub use relay::{Relay, serve};
pub use sweep::Swept;
pub use sweeper::{Sweeper, serve_sweeper};

// A replay publishes rows in the same way.
pub(crate) use chunks::chunks;
pub(crate) use health::Health;
pub(crate) use order::{Rank, in_order};
pub(crate) use publication::{Blocked, Outcome, Publication, RowState};
pub(crate) use sender::Sender;
