//! An item that does not fit the handler's type.

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::{List, Table};
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_testing::{item, number, text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, payment};

#[derive(Deserialize)]
struct Line {
    #[serde(rename = "cents")]
    _cents: u64,
}

fn order() -> List {
    Table::new("app", ["PK", "SK"]).list("ORDER#1")
}

#[test]
fn the_error_names_the_field_and_the_remedy_but_no_value() {
    async fn sum(_: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        let error = reads.all::<Line>(order()).await.map(drop).unwrap_err();
        assert!(!error.to_string().contains("SECRET"), "{error}");
        Err(error)
    }
    for (attribute, cause) in [
        (("customer", text("SECRET")), "it has no `cents`, which must be u64"),
        (("cents", text("SECRET")), "the field `cents` must be u64"),
        (("cents", number(-1)), "the field `cents` must be u64"),
    ] {
        given()
            .table("app", ["PK", "SK"])
            .item("app", item([("PK", text("ORDER#1")), ("SK", text("SECRET")), attribute]))
            .consumer(|kit| builder(kit).on(sum).build())
            .when(payment("a", Pay))
            .then_transient(cause)
            .then_transient("correct the item or the type");
    }
}

fn assert_error<T: DeserializeOwned + Send + 'static>(attribute: (&'static str, AttributeValue), cause: &str) {
    let read = |_: Message<Payment>, reads: Reads| async move {
        let error = reads.all::<T>(order()).await.map(drop).unwrap_err();
        assert!(!error.to_string().contains("SECRET"), "{error}");
        Err::<Effects, HandlerError>(error)
    };
    given()
        .table("app", ["PK", "SK"])
        .item("app", item([("PK", text("ORDER#1")), ("SK", text("1")), attribute]))
        .consumer(|kit| builder(kit).on(read).build())
        .when(payment("a", Pay))
        .then_transient(cause);
}

#[test]
fn a_deserializer_that_borrows_is_named() {
    fn length<'de, D: Deserializer<'de>>(from: D) -> Result<usize, D::Error> {
        <&str>::deserialize(from).map(str::len)
    }
    #[derive(Deserialize)]
    struct Note {
        #[serde(rename = "text", deserialize_with = "length")]
        _length: usize,
    }
    assert_error::<Note>(("text", text("SECRET")), "the field `text` has a deserializer that borrows a &str");
    assert_error::<Note>(("text", number(1)), "the field `text` must be");
}

#[test]
fn no_cause_is_guessed_if_a_deserializer_panics_at_an_invented_value() {
    fn cents<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        Ok(serde_json::Value::deserialize(from)?.as_u64().unwrap())
    }
    #[derive(Deserialize)]
    struct Fee {
        #[serde(rename = "cents", deserialize_with = "cents")]
        _cents: u64,
    }
    assert_error::<Fee>(("customer", text("SECRET")), "Fee; correct the item or the type");
}
