//! Handlers with the error types and the data types of their users.

use std::error::Error;

use anyhow::Context;
use oncebox::consumer::{Consumer, HandlerError, Permanent};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::quarantine::Reason;
use oncebox_testing::{Scenario, SqsMessage};
use serde::Deserialize;

use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay};
use crate::fixture::{Payment, builder, given, handle, paid, pay, payment};

#[track_caller]
fn check_all_outcomes(scenario: Scenario<Consumer>) {
    scenario
        .when(payment("a", Pay))
        .then_item("accounts", ["a"], paid(1))
        .when(payment("a", FailTemporarily))
        .then_transient("the bank is closed")
        .when(payment("a", FailPermanently))
        .then_quarantined(Reason::Permanent, "the account is blocked");
}

#[test]
fn a_handler_can_return_anyhow_and_boxed_errors() {
    async fn returning<X: From<HandlerError>>(event: Message<Payment>, reads: Reads) -> Result<Effects, X> {
        reads.get(&Table::new("accounts", ["id"]).unchecked(), "a").await?;
        Ok(handle(event).await?)
    }
    check_all_outcomes(given().consumer(|kit| builder(kit).try_on(returning::<anyhow::Error>).build()));
    check_all_outcomes(given().consumer(|kit| builder(kit).try_on(returning::<lambda_runtime::Error>).build()));
    check_all_outcomes(given().consumer(|kit| builder(kit).try_on(returning::<Box<dyn Error>>).build()));
    check_all_outcomes(given().consumer(|kit| builder(kit).try_on(handle).build()));
}

#[test]
fn a_handler_can_return_its_own_error_type() {
    #[derive(Debug, thiserror::Error)]
    enum BankError {
        #[error("the bank is closed")]
        Closed,
        #[error(transparent)]
        Refused(#[from] Permanent),
    }
    async fn own(event: Message<Payment>) -> Result<Effects, BankError> {
        match event.handler {
            FailTemporarily => Err(BankError::Closed),
            FailPermanently => Err(Permanent::new("the account is blocked").into()),
            _ => Ok(Effects::new().update(pay(&event.account).unwrap())),
        }
    }
    check_all_outcomes(given().consumer(|kit| builder(kit).try_on(own).build()));
}

#[test]
fn context_keeps_an_error_permanent() {
    let error = "x".parse::<u8>().map_err(Permanent::new).context("reading the quantity").unwrap_err();
    let error = HandlerError::new(error);
    assert!(error.is_permanent());
    assert_eq!(error.to_string(), "reading the quantity: invalid digit found in string");
}

#[test]
fn no_wrapper_lets_a_parser_quote_payload() {
    let quoting = || serde_json::from_str::<u8>(r#""SECRET""#).unwrap_err();
    for error in [
        HandlerError::new(anyhow::Error::new(quoting())),
        HandlerError::new(anyhow::Error::new(quoting()).context("reading")),
        HandlerError::new(lambda_runtime::Error::from(quoting())),
        HandlerError::new(Permanent::new(quoting())),
    ] {
        assert!(error.to_string().ends_with("the JSON does not have the expected shape (line 1, column 8)"), "{error}");
    }
}

#[test]
fn the_error_type_of_a_closure_is_inferred() {
    given()
        .consumer(|kit| builder(kit).on(|_: Message<Payment>| async { Ok(Effects::new()) }).build())
        .when(payment("a", Pay))
        .then_applied();
}

#[test]
fn a_consumed_type_needs_only_deserialize() {
    #[derive(Deserialize)]
    struct Paid {
        account: String,
    }
    async fn book(event: Message<Paid>) -> anyhow::Result<Effects> {
        Ok(Effects::new().update(pay(&event.account)?))
    }
    let event = |name| SqsMessage::json(name, r#"{"account": "a"}"#);
    given()
        .consumer(|kit| builder(kit).on_type("Paid", book).on_type_version("Settled", 2, book).build())
        .when_batch([event("Paid"), event("Settled").schema_version(2), event("Settled")])
        .then_verdicts(["applied", "applied", "transient"])
        .then_item("accounts", ["a"], paid(2));
}
