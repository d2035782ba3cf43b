//! The kit reports what happened, and fails tests that prove nothing.

use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use aws_sdk_dynamodb::types::Update;
use oncebox::consumer::{BuildError, Config, Consumer, HandlerError};
use oncebox::dynamodb::CancelCode;
use oncebox::effect::{Effects, OnConditionFailed};
use oncebox::event::{Emit, Event, Message};
use oncebox::quarantine::Reason;

use crate::{Fault, Given, Kit, Operation, Scenario, SqsMessage, item, number, text};

#[derive(serde::Serialize, serde::Deserialize)]
struct Paid {
    account: String,
    cents: i64,
}

impl Event for Paid {
    const TYPE: &'static str = "Paid";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Booked {
    account: String,
}

impl Event for Booked {
    const TYPE: &'static str = "Booked";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

/// Books the amount, but always fails with a temporary error if it is 13.
async fn book(event: Message<Paid>) -> Result<Effects, HandlerError> {
    if event.cents == 13 {
        return Err(HandlerError::transient("bad luck"));
    }
    let update = Update::builder()
        .table_name("accounts")
        .key("id", text(&event.account))
        .update_expression("ADD cents :cents")
        .condition_expression("attribute_exists(id)")
        .expression_attribute_values(":cents", number(event.cents))
        .build()?;
    let effects = Effects::new().write_or(
        aws_sdk_dynamodb::types::TransactWriteItem::builder().update(update).build(),
        OnConditionFailed::Permanent("no such account".into()),
    );
    Ok(effects.emit(Emit::new(&Booked { account: event.account.clone() })))
}

fn given() -> Given {
    Given::new()
        .table("accounts", ["id"])
        .item("accounts", item([("id", text("a")), ("cents", number(0))]))
        .item("accounts", item([("id", text("b")), ("cents", number(0))]))
}

fn consumer(kit: &Kit) -> Result<Consumer, BuildError> {
    let mut settings = kit.settings();
    let config = Config::read(&mut settings);
    let config = settings.finish(config).unwrap();
    Consumer::new("booking", kit.database()).config(&config).queue(kit.queue()).outbox(kit.outbox()).on(book).build()
}

fn booking() -> Scenario<Consumer> {
    given().consumer(consumer)
}

fn paid(account: &str, cents: i64) -> Paid {
    Paid { account: account.to_owned(), cents }
}

/// Returns the message with which `test` fails.
fn failure<T>(test: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| drop(test()))).expect_err("the test should have failed");
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap()
}

#[test]
fn a_failure_shows_results_calls_and_changes() {
    let report = failure(|| booking().when(&paid("nobody", 1)).then_applied());
    insta::assert_snapshot!(report, @"
    expected applied, but message m-1 (Paid 01a3185c-5000-7000-8000-000000000001), delivery 1: permanent, quarantined: no such account

    message m-1 (Paid 01a3185c-5000-7000-8000-000000000001), delivery 1: permanent, quarantined: no such account
    call Put inbox, Update accounts, Put outbox: cancelled (None, ConditionalCheckFailed, None)
    call Get inbox: ok
    call Update quarantine: ok
    change INSERT quarantine: pk booking#/test#01a3185c-5000-7000-8000-000000000001, sk b8f31e5bfde96fcf
    ");
}

#[test]
fn an_unused_fault_fails_the_test() {
    let booked = booking().when(&paid("a", 1));
    let report = failure(|| booked.with_fault(Fault::Throttled).with_fault(Fault::ResponseLost).redelivered());
    assert!(report.starts_with("2 scripted faults were not used"), "{report}");
}

#[test]
fn a_check_without_a_delivery_fails() {
    assert!(failure(|| booking().then_applied()).contains("no message was delivered yet"));
    assert!(failure(|| booking().redelivered()).contains("no message was delivered yet"));
    assert!(failure(|| booking().when(&paid("a", 1)).retried()).contains("no message failed"));
}

#[test]
fn republished_and_redelivered_events_are_duplicates() {
    booking()
        .when(&paid("a", 5))
        .then_applied()
        .then_emitted(|booked: &Booked, _| assert_eq!(booked.account, "a"))
        .republished()
        .then_duplicate()
        .redelivered()
        .then_duplicate()
        .then_nothing_written()
        .then_nothing_emitted()
        .then_item("accounts", ["a"], |account| assert_eq!(account["cents"], number(5)));
}

#[test]
fn only_failed_messages_are_retried() {
    let one = SqsMessage::new(&paid("a", 1));
    booking()
        .when_batch([one.clone().id("1"), SqsMessage::new(&paid("b", 13)).id("2"), one.id("3")])
        .then_verdicts(["applied", "transient", "applied"])
        .then_retried([1])
        .then_retry_delay(10..=10)
        .retried()
        .then_transient("bad luck")
        .then_nothing_emitted();
}

#[test]
fn a_message_that_fails_for_too_long_ends_in_quarantine() {
    let scenario = given()
        .consumer(consumer)
        .when(&paid("a", 13))
        .then_transient("")
        .wait(Duration::from_secs(48 * 3600))
        .retried()
        .then_quarantined(Reason::Exhausted, "bad luck");
    let quarantined = scenario.quarantined();
    assert_eq!((quarantined[0].receive_count, quarantined[0].owner.as_str()), (193, "booking"));
    let report = failure(|| scenario.then_quarantined(Reason::TooOld, ""));
    assert!(report.starts_with("expected quarantine with TooOld"), "{report}");
}

#[test]
fn a_fifo_queue_groups_messages_by_aggregate() {
    let batch = || [&paid("a", 13), &paid("a", 1), &paid("b", 1)].map(SqsMessage::new);
    given().fifo().consumer(consumer).when_batch(batch()).then_verdicts(["transient", "held_back", "applied"]);
    booking().when_batch(batch()).then_verdicts(["transient", "applied", "applied"]);
}

#[test]
fn every_encoding_is_the_same_event() {
    let event = || SqsMessage::new(&paid("a", 7)).id("one");
    booking()
        .when(event())
        .then_applied()
        .when_batch([event().in_notification(), event().as_json_string().in_notification(), event().as_json_string()])
        .then_duplicate();
}

#[test]
fn the_clock_moves_only_when_the_test_waits() {
    let day = Duration::from_secs(86_400);
    booking()
        .when(SqsMessage::new(&paid("a", 1)).age(89 * day))
        .then_applied()
        .wait(day)
        .republished()
        .then_duplicate()
        .when(SqsMessage::new(&paid("a", 1)).age(90 * day))
        .then_quarantined(Reason::TooOld, "90 days")
        .when(SqsMessage::new(&paid("a", 1)).schema_version(2))
        .then_transient("version 2")
        .wait(2 * day)
        .retried()
        .then_quarantined(Reason::Exhausted, "version 2");
}

#[test]
fn the_deadline_ends_a_constant_fault() {
    booking()
        .timeout(Duration::from_millis(500))
        .with_constant_fault(Fault::Throttled)
        .when(&paid("a", 1))
        .then_transient("ThrottlingException")
        .then_nothing_written()
        .with_constant_fault(Fault::Pass)
        .retried()
        .then_applied();
}

#[test]
fn a_failed_check_names_what_is_missing() {
    assert!(failure(|| booking().then_no_item("acounts", ["a"])).contains("no table \"acounts\""));
    assert!(failure(|| booking().then_item("accounts", ["z"], |_| ())).contains("there is none"));
    assert!(failure(|| booking().then_no_item("accounts", ["a"])).contains("there is {"));
    assert!(failure(|| booking().then_no_item("accounts", ["a", "b"])).contains("another number of keys"));
    let report = failure(|| booking().when(&paid("a", 1)).then_emitted::<Paid>(|_, _| ()));
    assert!(report.starts_with("expected one event Paid, but the emitted events are [\"Booked\"]"), "{report}");
}

#[test]
fn an_async_test_is_rejected() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    assert!(failure(|| runtime.block_on(async { Given::new() })).contains("use #[test] without async"));
}

#[test]
fn each_fault_has_its_documented_verdict() {
    use CancelCode::{ConditionalCheckFailed, None, TransactionConflict, ValidationError};
    for (fault, verdict) in [
        (Fault::ResponseLost, "applied"),
        (Fault::RequestLost, "applied"),
        (Fault::Throttled, "applied"),
        (Fault::Cancelled(Vec::new()), "applied"),
        (Fault::cancelled([None, TransactionConflict, None]), "applied"),
        (Fault::cancelled([ConditionalCheckFailed, None, None]), "duplicate"),
        (Fault::cancelled([None, ConditionalCheckFailed, None]), "permanent"),
        (Fault::cancelled([None, None, ConditionalCheckFailed]), "permanent"),
        (Fault::cancelled([None, ValidationError, None]), "transient"),
        (Fault::Rejected, "permanent"),
    ] {
        booking().with_fault(fault).when(&paid("a", 1)).then_verdicts([verdict]);
    }
    booking().with_constant_fault(Fault::RequestLost).when(&paid("a", 1)).then_transient("unknown");
}

#[test]
fn faults_apply_to_every_operation() {
    booking()
        .when(&paid("a", 13))
        .with_fault_on(Operation::Get, Fault::Throttled)
        .retried()
        .then_transient("ThrottlingException");
}

#[test]
fn an_unsupported_expression_is_named() {
    async fn nested(event: Message<Paid>) -> Result<Effects, HandlerError> {
        let update = Update::builder()
            .table_name("accounts")
            .key("id", text(&event.account))
            .update_expression("SET cents = (cents + :one)")
            .expression_attribute_values(":one", number(1))
            .build()?;
        Ok(Effects::new().update(update))
    }
    let build = |kit: &Kit| Consumer::new("nested", kit.database()).inbox("inbox").on(nested).build();
    let report = failure(|| given().consumer(build).when(&paid("a", 1)).then_applied());
    assert!(report.contains("Unsupported") && report.contains("parentheses"), "{report}");
}
