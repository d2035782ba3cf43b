//! The key must be where the provider looks for it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use oncebox::call::{CallError, ClientCall};
use oncebox_testing::ProviderResult::ResponseLost;
use oncebox_testing::{Run, SqsMessage, Subscription};

use super::{SUCCEEDED, bank, given};
use crate::orders::OrderPlaced;

include!("../first_call_sample.rs");

/// Sends two orders, of which the first request loses its answer, and then a late copy.
fn place_two(run: &mut Run) {
    let order = |id: &str| {
        SqsMessage::new(&OrderPlaced { order_id: id.into(), account_id: "a-1".into(), amount_cents: 5 }).id(id)
    };
    for ids in [&["o-1", "o-2"][..], &["o-1"]] {
        ids.iter().for_each(|id| run.publish(order(id)));
        run.settle();
    }
}

#[test]
fn a_provider_with_its_own_header_captures_once_only_if_the_call_names_that_header() {
    let page = include_str!("../../../docs/how-to/http-calls.md");
    assert!(page.contains("`PayPal-Request-Id`"));
    for (names_header, captures) in [(false, 3), (true, 2)] {
        let handler = move |order: Message<OrderPlaced>, orders: Table| async move {
            let call = capture(order, orders).await?;
            Ok::<_, HandlerError>(if names_header { call.key_header("PayPal-Request-Id") } else { call })
        };
        let wire = move |env: &'static Env| {
            env.consumer("payment", env.table("ORDERS_TABLE", ["order_id"]))
                .http(env.provider("BANK"))
                .on(handler)
        };
        let order = |id| serde_json::json!({ "order_id": id });
        let given = given()
            .table("orders", ["order_id"])
            .put("orders", order("o-1"))
            .put("orders", order("o-2"));
        let system = given.system().function(wire, Subscription::all());
        system.seeds([0, 1, 2]).run(|run| {
            let bank = bank(run, SUCCEEDED);
            bank.idempotent("PayPal-Request-Id").on_send(ResponseLost);
            place_two(run);
            let booked = run.items("orders").iter().filter(|order| order["payment"] == "captured").count();
            assert_eq!((bank.carried_out().len(), booked), (captures, 2));
        });
    }
}

#[test]
fn a_key_in_the_body_is_the_same_in_every_attempt_and_differs_between_consumers() {
    type Keys = Arc<Mutex<Vec<String>>>;
    let keys = Keys::default();
    let charge = async |order: Message<OrderPlaced>, keys: Keys| {
        let lifetime = Duration::from_secs(24 * 3600);
        Ok::<_, HandlerError>(ClientCall::idempotent(
            "bank",
            lifetime,
            order.amount_cents,
            async move |_cents, key| {
                let mut keys = keys.lock().unwrap();
                keys.push(key);
                if keys.len() == 1 { Err(CallError::unknown("no answer")) } else { Ok(()) }
            },
        ))
    };
    let system = ["fees", "goods"].into_iter().fold(given().system(), |system, name| {
        let keys = keys.clone();
        system.function(move |env| env.consumer(name, keys.clone()).on(charge), ["OrderPlaced"])
    });
    system.seeds([0, 1, 2]).run(|run| {
        keys.lock().unwrap().clear();
        place_two(run);
        let keys = keys.lock().unwrap();
        assert_eq!((keys.len(), BTreeSet::from_iter(&*keys).len()), (2 * 2 + 1, 2 * 2));
    });
}
