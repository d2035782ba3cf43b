//! The names that most functions need: `use oncebox::prelude::*;`.

#[cfg(feature = "consumer")]
pub use futures::future::Either;

pub use crate::Error;
pub use crate::dynamodb::{Rest, Table};
pub use crate::effect::Reads;
pub use crate::effect::error::{HandlerError, Permanent};
#[cfg(feature = "consumer")]
pub use crate::effect::{Effects, OnConditionFailed};
pub use crate::event::{Emit, Event, Message};
#[cfg(feature = "http")]
pub use crate::http::{HttpCall, OnUnknown, Request, Response};
pub use crate::inbox::IdempotentRequest;
pub use crate::outbox::{CommitError, Outbox, Transaction};
#[cfg(feature = "router")]
pub use crate::{ApiError, Caller, Commit, JsonBody};
#[cfg(all(feature = "aws", any(feature = "consumer", feature = "relay")))]
pub use crate::{Env, Function};
