//! An item that does not fit the handler's type.

use oncebox::consumer::HandlerError;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_testing::{item, number, text};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, payment};

#[derive(serde::Deserialize)]
struct Line {
    #[serde(rename = "cents")]
    _cents: u64,
}

#[test]
fn the_error_names_the_field_and_the_remedy_but_no_value() {
    async fn sum(_: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        let error = reads.query("app", "PK", "ORDER#1").all_as::<Line>().await.map(drop).unwrap_err();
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
            .then_transient("select one with begins_with");
    }
}
