//! A mistake in the deployment fails every event until it is corrected, so it is retried like a missing permission.

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::{Change, Effects, Upsert};
use oncebox::event::Message;
use oncebox_testing::{Fault, item, number, text};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, handle, payment};

async fn emit(event: Message<Payment>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().emit(Payment::clone(&event)))
}

async fn change_and_emit(event: Message<Payment>) -> Result<Change, HandlerError> {
    Ok(Change::once("accounts", item([("id", text("a"))])).add("paid", number(1)).emit(Payment::clone(&event)))
}

#[test]
fn a_missing_outbox_is_retried() {
    for changes in [false, true] {
        given()
            .consumer(|kit| {
                let builder = Consumer::new("payments", kit.database()).inbox("inbox").quarantine("quarantine");
                if changes { builder.on(change_and_emit) } else { builder.on(emit) }.build()
            })
            .when(payment("a", Pay))
            .then_transient("no outbox")
            .then_nothing_written();
    }
}

#[test]
fn an_invalid_name_of_a_table_is_retried() {
    for name in ["${Inbox}", "", "!Ref Inbox"] {
        given()
            .consumer(|kit| builder(kit).inbox(name).on(handle).build())
            .with_fault(Fault::Rejected)
            .when(payment("a", Pay))
            .then_transient("no valid name of a table");
    }
}

#[test]
fn a_table_with_other_keys_is_retried() {
    let upsert =
        async |_: Message<Payment>| Ok::<_, HandlerError>(Upsert::if_newer("accounts", item([("pk", text("a"))]), 1));
    given()
        .consumer(|kit| Consumer::new("payments", kit.database()).quarantine("quarantine").on(upsert).build())
        .when(payment("a", Pay))
        .then_transient("accounts");
}
