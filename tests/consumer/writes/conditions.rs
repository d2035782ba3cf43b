//! What a false condition of an effect means.

use aws_sdk_dynamodb::types::Update;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox_testing::{Operation, Scenario, item, number, text};
use oncebox_tests::sdk_action;

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, pay, payment};

/// A consumer of payments with this meaning of "the account does not exist".
fn payments_with(meaning: OnConditionFailed) -> Scenario<Consumer> {
    let handle = move |event: Message<Payment>| {
        let meaning = meaning.clone();
        async move { Ok::<_, HandlerError>(Effects::new().write_or(sdk_action(pay(&event.account)?), meaning)) }
    };
    given().consumer(|kit| builder(kit).on(handle).build())
}

#[test]
fn the_handler_decides_what_a_false_condition_means() {
    for (meaning, verdict, runs) in [
        (OnConditionFailed::Permanent("no such account".into()), "permanent", 1),
        (OnConditionFailed::Stale, "stale", 1),
        (OnConditionFailed::Rerun, "transient", 3),
    ] {
        let scenario = payments_with(meaning).when(payment("nobody", Pay)).then_verdicts([verdict]);
        let calls = scenario.kit().store().calls();
        let commits = calls.iter().filter(|call| call.operation == Operation::Transact && call.actions.len() == 2);
        assert_eq!(commits.count(), runs, "{verdict}");
        assert_eq!(scenario.kit().memory().items("inbox").len(), usize::from(verdict == "stale"), "{verdict}");
    }
}

#[test]
fn a_stale_event_is_not_applied_when_the_condition_is_true_again() {
    let scenario = payments_with(OnConditionFailed::Stale).when(payment("new", Pay)).then_stale();
    scenario.kit().memory().put_item("accounts", item([("id", text("new"))]));
    scenario.republished().then_duplicate();
}

/// Sets `paid` to the value that it read plus 1, unless another writer changed it.
async fn read_and_pay(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
    let account = reads.get(&Table::new("accounts", ["id"]).unchecked(), &event.account).await?.unwrap();
    let before: u32 = account["paid"].as_n().unwrap().parse()?;
    let update = Update::builder()
        .table_name("accounts")
        .key("id", text(&event.account))
        .update_expression("SET paid = :after")
        .condition_expression("paid = :before")
        .expression_attribute_values(":before", number(before))
        .expression_attribute_values(":after", number(before + 1));
    Ok(Effects::new().update(update.build()?))
}

#[test]
fn a_handler_runs_again_if_its_read_is_outdated() {
    given()
        .consumer(|kit| builder(kit).on(read_and_pay).build())
        .before_commit(|memory| memory.put_item("accounts", item([("id", text("a")), ("paid", number(10))])))
        .when(payment("a", Pay))
        .then_applied()
        .then_item("accounts", ["a"], paid(11));
}

#[test]
fn a_condition_that_keeps_the_highest_value_needs_no_placeholder_for_a_name() {
    let raise = async |event: Message<Payment>| {
        let update = Update::builder()
            .table_name("accounts")
            .key("id", text(&event.account))
            .update_expression("SET paid = :new")
            .condition_expression("paid < :new")
            .expression_attribute_values(":new", number(5));
        Ok::<_, HandlerError>(Effects::new().write_or(sdk_action(update.build()?), OnConditionFailed::Stale))
    };
    let scenario = given().consumer(|kit| builder(kit).on(raise).build());
    scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(5));
}
