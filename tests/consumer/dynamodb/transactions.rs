//! How the consumer reacts to the results of DynamoDB transactions.

use aws_sdk_dynamodb::types::Update;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::CancelCode::{
    ConditionalCheckFailed, None as Passed, ProvisionedThroughputExceeded, ThrottlingError, TransactionConflict,
    ValidationError,
};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox_testing::{Call, Fault, Operation, Scenario, item, number, text};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, RETRY_WINDOW, builder, given, paid, pay, payment, payments};

/// Its transactions have three actions: the inbox key, the account and the event.
fn payments_with_event() -> Scenario<Consumer> {
    async fn pay_and_emit(event: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().update(pay(&event.account)?).emit(Payment::clone(&event)))
    }
    given().consumer(|kit| builder(kit).on(pay_and_emit).build())
}

/// The calls that tried to commit the effects.
fn commits(scenario: &Scenario<Consumer>) -> Vec<Call> {
    let calls = scenario.kit().store().calls().into_iter();
    calls.filter(|call| call.operation == Operation::Transact && call.actions.len() == 3).collect()
}

#[test]
fn a_temporary_failure_is_retried_and_an_unknown_outcome_with_the_same_transaction() {
    for fault in [
        Fault::Throttled,
        Fault::RequestLost,
        Fault::ResponseLost,
        Fault::cancelled([TransactionConflict, Passed, Passed]),
        Fault::cancelled([Passed, ProvisionedThroughputExceeded, Passed]),
        Fault::cancelled([Passed, ConditionalCheckFailed, TransactionConflict]),
        // These reasons do not match the actions, so they mean nothing.
        Fault::cancelled([]),
        Fault::cancelled([ConditionalCheckFailed]),
        Fault::cancelled([ValidationError]),
        Fault::cancelled([Passed, Passed, Passed, ConditionalCheckFailed]),
    ] {
        let scenario = payments_with_event()
            .with_fault(fault.clone())
            .when(payment("a", Pay))
            .then_applied()
            .then_item("accounts", ["a"], paid(1));
        let [first, second] = &commits(&scenario)[..] else { panic!("{fault:?}") };
        // After a refusal, the receipt in the first action has a new time.
        let is_unknown = matches!(fault, Fault::RequestLost | Fault::ResponseLost);
        assert_eq!([first.token == second.token, first.actions == second.actions], [is_unknown; 2], "{fault:?}");
        assert_eq!(first.actions[1..], second.actions[1..], "{fault:?}");
    }
}

#[test]
fn a_definite_failure_is_not_retried() {
    for (fault, verdict) in [
        (Fault::Rejected, "permanent"),
        (Fault::cancelled([Passed, ValidationError, Passed]), "transient"),
        // The id of the emitted event exists.
        (Fault::cancelled([Passed, Passed, ConditionalCheckFailed]), "permanent"),
        (Fault::cancelled([ConditionalCheckFailed, Passed, Passed]), "duplicate"),
        (Fault::cancelled([ConditionalCheckFailed, ValidationError, Passed]), "duplicate"),
    ] {
        let scenario = payments_with_event().with_fault(fault.clone()).when(payment("a", Pay)).then_verdicts([verdict]);
        assert_eq!(commits(&scenario).len(), 1, "{fault:?}");
    }
}

/// Events of a standard queue can arrive in any order.
#[test]
fn an_update_waits_for_the_attribute_that_another_event_creates() {
    async fn withdraw(event: Message<Payment>) -> Result<Effects, HandlerError> {
        let update = Update::builder()
            .table_name("accounts")
            .key("id", text(&event.account))
            .update_expression("SET balance = balance - :one")
            .expression_attribute_values(":one", number(1));
        Ok(Effects::new().update(update.build()?))
    }
    let scenario = given().consumer(|kit| builder(kit).on(withdraw).build());
    let scenario = scenario.when(payment("a", Pay)).then_transient("action 1: ValidationError");
    scenario.kit().memory().put_item("accounts", item([("id", text("a")), ("balance", number(10))]));
    scenario.retried().then_applied().then_item("accounts", ["a"], |account| assert_eq!(account["balance"], number(9)));
}

#[test]
fn throttling_is_neither_a_duplicate_nor_a_false_condition() {
    for codes in [
        [Passed, ProvisionedThroughputExceeded],
        [Passed, ThrottlingError],
        [ThrottlingError, Passed],
        [ProvisionedThroughputExceeded, ConditionalCheckFailed],
    ] {
        payments()
            .with_constant_fault(Fault::cancelled(codes))
            .when(payment("a", Pay))
            .then_transient("DynamoDB cancelled the write")
            .then_nothing_written()
            .with_constant_fault(Fault::Pass)
            .retried()
            .then_applied();
    }
}

#[test]
fn a_commit_without_a_response_is_found_later() {
    payments()
        .with_constant_fault(Fault::ResponseLost)
        .when(payment("a", Pay))
        .then_transient("unknown whether")
        .retried()
        .then_duplicate()
        .then_item("accounts", ["a"], paid(1));
    // After the retry window, the consumer reads the inbox before it quarantines the message.
    payments()
        .with_constant_fault(Fault::ResponseLost)
        .when(payment("a", Pay).retried_for(RETRY_WINDOW))
        .then_duplicate();
}
