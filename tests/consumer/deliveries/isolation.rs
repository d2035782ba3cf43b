//! A failed record does not affect its neighbours.

use std::borrow::Cow;
use std::time::Duration;

use oncebox::consumer::HandlerError;
use oncebox::effect::Effects;
use oncebox::event::{Event, Message};
use oncebox_testing::{Given, SqsMessage};
use serde::{Deserialize, Deserializer, Serialize};

use crate::fixture::Does::{FailPermanently, FailTemporarily, Hang, Panic, Pay};
use crate::fixture::{RETRY_WINDOW, builder, given, handle, paid, payment, payments};

#[test]
fn every_record_of_a_batch_has_its_own_verdict() {
    check_verdicts_of_batch(20);
}

#[test]
fn slow_every_record_of_the_largest_batch_has_its_own_verdict() {
    check_verdicts_of_batch(oncebox_tests::case(1_000, 10_000));
}

fn check_verdicts_of_batch(records: usize) {
    let kinds =
        [(Pay, "applied"), (FailTemporarily, "transient"), (Panic, "transient"), (FailPermanently, "permanent")];
    let batch = || kinds.into_iter().cycle().take(records);
    payments()
        .timeout(Duration::from_secs(900))
        .when_batch(batch().map(|(does, _)| payment("a", does)))
        .then_verdicts(batch().map(|(_, verdict)| verdict))
        .then_retried((0..records).filter(|index| [1, 2].contains(&(index % 4))))
        .then_item("accounts", ["a"], paid((records / 4).try_into().unwrap()));
}

#[test]
fn a_handler_that_hangs_blocks_only_its_own_place() {
    let batch = (0..51).map(|index| payment("a", if index == 0 { Hang } else { Pay }));
    given()
        .consumer(|kit| builder(kit).concurrency(2).on(handle).build())
        .when_batch(batch)
        .then_retried([0])
        .then_item("accounts", ["a"], paid(50));
}

#[derive(Debug, Serialize, Deserialize)]
struct Fragile {
    #[serde(deserialize_with = "deserialize")]
    panics: When,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum When {
    Never,
    Deserialized,
    /// A local value of the handler panics when it is dropped.
    LocalDropped,
    /// The same, but the deadline drops it.
    LocalDroppedAtDeadline,
    /// The payload of the handler's panic panics again.
    PayloadDropped,
    /// The event is dropped after the commit.
    EventDropped,
}

impl Event for Fragile {
    const TYPE: &'static str = "Fragile";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed("1")
    }
}

fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<When, D::Error> {
    let panics = When::deserialize(deserializer)?;
    assert_ne!(panics, When::Deserialized);
    Ok(panics)
}

impl Drop for Fragile {
    fn drop(&mut self) {
        assert!(self.panics != When::EventDropped || std::thread::panicking(), "dropped");
    }
}

struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        assert!(std::thread::panicking(), "dropped");
    }
}

async fn handle_fragile(event: Message<Fragile>) -> Result<Effects, HandlerError> {
    match event.panics {
        When::LocalDropped => drop(Bomb),
        When::LocalDroppedAtDeadline => {
            let _bomb = Bomb;
            std::future::pending::<()>().await;
        }
        When::PayloadDropped => std::panic::panic_any(Bomb),
        _ => {}
    }
    Ok(Effects::new())
}

#[test]
fn a_panic_at_any_moment_fails_only_its_record() {
    use When::{Deserialized, LocalDropped, LocalDroppedAtDeadline, Never, PayloadDropped};
    for panics in [Deserialized, LocalDropped, LocalDroppedAtDeadline, PayloadDropped] {
        let event = |panics| SqsMessage::json("Fragile", &serde_json::json!({ "panics": panics }).to_string());
        Given::new()
            .consumer(|kit| builder(kit).on(handle_fragile).build())
            .when_batch([event(Never), event(panics), event(Never)])
            .then_verdicts(["applied", "transient", "applied"]);
    }
}

#[test]
fn a_panic_after_the_commit_does_not_apply_the_event_twice() {
    let event = SqsMessage::json("Fragile", r#"{"panics":"EventDropped"}"#).receive_count(10);
    Given::new()
        .consumer(|kit| builder(kit).on(handle_fragile).build())
        .when(event)
        .then_transient("panicked")
        .wait(RETRY_WINDOW)
        .redelivered()
        .then_duplicate();
}
