//! One consumer of each kind, with its test. The [effects of oncebox](oncebox::effect) explain when to use which.
//!
//! # Any effect
//! [`Effects`](oncebox::effect::Effects) are committed together with the inbox key.
//! ```
//! # use oncebox::prelude::*;
//! # use oncebox_testing::Given;
//! # use serde_json::json;
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { account: String, cents: u64 }
//! # oncebox::event!(Paid = "Paid", aggregate "Account", id account);
//! async fn credit(event: Message<Paid>, accounts: Table) -> Result<Effects, HandlerError> {
//!     Ok(Effects::new().apply(accounts.item(&event.account).add("cents", event.cents)))
//! }
//!
//! Given::new()
//!     .strict()
//!     .table("accounts", ["id"])
//!     .put("accounts", json!({ "id": "a-1" }))
//!     .function(|env| env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"])).on(credit))
//!     .when(&Paid { account: "a-1".into(), cents: 20 })
//!     .then_applied()
//!     .redelivered()
//!     .then_duplicate()
//!     .then_has("accounts", "a-1", json!({ "cents": 20 }));
//! ```
//!
//! # With state
//! Handlers can take the application's state as their last argument.
//! ```
//! # use std::sync::Arc;
//! # use oncebox::prelude::*;
//! # use oncebox::quarantine::Reason;
//! # use oncebox_testing::Given;
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { account: String, cents: u64 }
//! # oncebox::event!(Paid = "Paid", aggregate "Account", id account);
//! struct App {
//!     max_cents: u64,
//! }
//!
//! async fn check(event: Message<Paid>, app: Arc<App>) -> Result<Effects, HandlerError> {
//!     if event.cents > app.max_cents {
//!         return Err(HandlerError::permanent("the amount is too high"));
//!     }
//!     Ok(Effects::new())
//! }
//!
//! Given::new()
//!     .strict()
//!     .function(|env| env.consumer("limits", Arc::new(App { max_cents: 100 })).on(check))
//!     .when(&Paid { account: "a-1".into(), cents: 101 })
//!     .then_quarantined(Reason::Permanent, "the amount is too high");
//! ```
//!
//! # From a FIFO queue
//! Behind a failed message, the later messages of its group wait while other groups continue.
//! ```
//! # use oncebox::prelude::*;
//! # use oncebox_testing::Given;
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { account: String, cents: u64 }
//! # oncebox::event!(Paid = "Paid", aggregate "Account", id account);
//! async fn small_amounts(event: Message<Paid>) -> Result<Effects, HandlerError> {
//!     if event.cents < 100 { Ok(Effects::new()) } else { Err(HandlerError::transient("the bank is closed")) }
//! }
//!
//! let paid = |account: &str, cents| Paid { account: account.into(), cents };
//! Given::new()
//!     .strict()
//!     .fifo()
//!     .function(|env| env.consumer("booking", ()).on(small_amounts))
//!     .when_batch([&paid("a-1", 500), &paid("a-1", 5), &paid("a-2", 5)])
//!     .then_verdicts(["transient", "held_back", "applied"])
//!     .then_retried([0, 1]);
//! ```
//!
//! # The newest state of one item
//! [`Upsert::if_newer`](oncebox::effect::Upsert::if_newer) ignores an older event that arrives late.
//! ```
//! # use oncebox::prelude::*;
//! # use oncebox::effect::Upsert;
//! # use oncebox_testing::{Given, SqsMessage, item, text};
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Moved { parcel: String, place: String }
//! # oncebox::event!(Moved = "Moved", aggregate "Parcel", id parcel);
//! async fn moved(event: Message<Moved>, parcels: Table) -> Result<Upsert, HandlerError> {
//!     let version = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
//!     let key = item([("id", text(&event.parcel))]);
//!     Ok(Upsert::if_newer(parcels.name(), key, version).set("place", text(&event.place)))
//! }
//!
//! let moved_to = |place: &str| SqsMessage::new(&Moved { parcel: "p-1".into(), place: place.into() });
//! Given::new()
//!     .strict()
//!     .table("parcels", ["id"])
//!     .function(|env| env.consumer("places", env.table("PARCELS_TABLE", ["id"])).on(moved))
//!     .when(moved_to("Bonn").sequence(2))
//!     .then_applied()
//!     .when(moved_to("Aachen").sequence(1))
//!     .then_stale()
//!     .then_item("parcels", ["p-1"], |parcel| assert_eq!(parcel["place"], text("Bonn")));
//! ```
//!
//! # Every change of one item, in order
//! [`Upsert::next`](oncebox::effect::Upsert::next) waits for missing events, so events without a handler must be
//! counted too.
//! ```
//! # use oncebox::prelude::*;
//! # use oncebox::effect::{Upsert, UpsertNext};
//! # use oncebox_testing::{Given, SqsMessage, item, number, text};
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { account: String, cents: u64 }
//! # oncebox::event!(Paid = "Paid", aggregate "Account", id account);
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Renamed { account: String }
//! # oncebox::event!(Renamed = "Renamed", aggregate "Account", id account);
//! fn next(table: &Table, account: &str, sequence: u64) -> UpsertNext {
//!     Upsert::next(table.name(), item([("id", text(account))]), sequence)
//! }
//!
//! async fn credit(event: Message<Paid>, table: Table) -> Result<UpsertNext, HandlerError> {
//!     let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
//!     Ok(next(&table, &event.account, sequence).add("cents", number(event.cents)))
//! }
//!
//! let paid = |sequence| SqsMessage::new(&Paid { account: "a-1".into(), cents: 20 }).sequence(sequence);
//! Given::new()
//!     .strict()
//!     .table("balances", ["id"])
//!     .function(|env| {
//!         let table = env.table("BALANCES_TABLE", ["id"]);
//!         let consumer = env.consumer("balances", table.clone()).on(credit).ignore(["Renamed"]);
//!         consumer.on_unhandled(move |event| {
//!             // An entity of another type can have the same id, but has its own sequences.
//!             let sequence = event.sequence.filter(|_| event.aggregate_type == Paid::AGGREGATE_TYPE)?;
//!             Some(next(&table, &event.aggregate_id, sequence))
//!         })
//!     })
//!     .when(paid(3))
//!     .then_transient("an earlier event is missing")
//!     .when(paid(1))
//!     .then_applied()
//!     .when(SqsMessage::new(&Renamed { account: "a-1".into() }).sequence(2))
//!     .then_unhandled()
//!     .when(paid(3))
//!     .then_applied()
//!     .then_item("balances", ["a-1"], |balance| assert_eq!(balance["cents"], number(40)));
//! ```
//!
//! # One new item per event
//! [`Insert::once`](oncebox::effect::Insert::once) needs a key that follows from the event.
//! ```
//! # use oncebox::prelude::*;
//! # use oncebox::effect::Insert;
//! # use oncebox_testing::{Given, item, number, text};
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { payment: String, cents: u64 }
//! # oncebox::event!(Paid = "Paid", aggregate "Payment", id payment);
//! async fn enter(event: Message<Paid>, ledger: Table) -> Result<Insert, HandlerError> {
//!     let entry = item([("payment", text(&event.payment)), ("cents", number(event.cents))]);
//!     Ok(Insert::once(ledger.name(), ["payment"], entry))
//! }
//!
//! Given::new()
//!     .strict()
//!     .table("ledger", ["payment"])
//!     .function(|env| env.consumer("ledger", env.table("LEDGER_TABLE", ["payment"])).on(enter))
//!     .when(&Paid { payment: "p-1".into(), cents: 20 })
//!     .then_applied()
//!     .redelivered()
//!     .then_duplicate();
//! ```
//!
//! # An HTTP call
//! The provider honours an idempotency key, so a [call](oncebox::http) whose response was lost is sent again.
//! ```
//! # use std::time::Duration;
//! # use oncebox::prelude::*;
//! # use oncebox_testing::{Given, ProviderResult};
//! # #[derive(serde::Serialize, serde::Deserialize)] struct Reserved { order: String }
//! # oncebox::event!(Reserved = "Reserved", aggregate "Order", id order);
//! async fn capture(event: Message<Reserved>) -> Result<HttpCall, HandlerError> {
//!     let request = Request::post("/captures").json(&event.order)?;
//!     Ok(HttpCall::idempotent(request, Duration::from_secs(86_400)))
//! }
//!
//! let test = Given::new()
//!     .strict()
//!     .setting("PAYMENT_URL", "https://pay.test")
//!     .function(|env| env.consumer("payment", ()).http(env.provider("PAYMENT")).on(capture));
//! let provider = test.kit().provider("PAYMENT");
//! provider.on_send(ProviderResult::ResponseLost);
//! test.when(&Reserved { order: "o-1".into() })
//!     .then_transient("the response of the provider was lost")
//!     .retried()
//!     .then_applied();
//! let requests = provider.requests();
//! assert_eq!(requests[0].headers()["idempotency-key"], requests[1].headers()["idempotency-key"]);
//! ```
