//! Crashes, copies of one request, and requests for one item.

use oncebox::dynamodb::CancelCode;
use oncebox_testing::{Fault, HttpRequest, Operation};
use serde_json::json;

use crate::shop::{Order, given, order, shop, then_problem};

#[test]
fn a_crash_at_any_request_leaves_one_write() {
    given().system().crash_at_every_request().run(|run| {
        let first = run.request(shop, order("k"));
        let again = run.request(shop, order("k"));
        assert_eq!((first.status(), again.status(), again.body()), (202, 202, first.body()));
        assert_eq!((run.items("orders"), run.events::<Order>().len()), (vec![first.json().unwrap()], 1));
        for key in ["a", "b", "a"] {
            run.request(shop, HttpRequest::post("/orders/o-1", ()).key(key));
        }
        assert_eq!(run.item("orders", "o-1")["quantity"], 2);
    });
}

#[test]
fn copies_at_once_are_one_write_with_one_answer() {
    let requests = [order("k"), HttpRequest::post("/orders/o-1", ()).key("k")];
    let systems = [(50, given().system().seeds([0])), (3, given().system().seeds([0]).crash_at_every_request())];
    for (request, (copies, system)) in
        requests.iter().flat_map(|request| systems.iter().map(move |each| (request, each)))
    {
        system.run(|run| {
            let responses = run.race(shop, vec![request.clone(); *copies]);
            assert!(responses.iter().all(|each| each.is_success() && each.body() == responses[0].body()));
            assert!(responses.iter().filter(|each| each.header("idempotent-replayed").is_none()).count() <= 1);
            assert_eq!(["orders", "inbox"].map(|table| run.kit().memory().stream(table).len()), [1, 1]);
        });
    }
}

#[test]
fn fifty_requests_that_read_and_put_one_item_lose_nothing() {
    given().system().seeds(100..102).run(|run| {
        for fault in [Fault::ResponseLost, Fault::Throttled, Fault::RequestLost] {
            run.kit().store().on(Operation::Transact, Fault::Pass).on(Operation::Transact, fault);
        }
        let request = |number| HttpRequest::post("/orders/o-1", ()).key(format!("k-{number}"));
        let mut counts: Vec<u32> = Vec::new();
        for (number, mut response) in run.race(shop, (0..50).map(request)).into_iter().enumerate() {
            if !response.is_success() {
                assert_eq!((response.status(), response.header("retry-after")), (503, Some("1")));
                response = run.request(shop, request(number));
            }
            counts.push(response.json().unwrap());
        }
        counts.sort_unstable();
        assert_eq!((counts, &run.item("orders", "o-1")["quantity"]), ((1..=50).collect(), &json!(50)));
    });
}

#[test]
fn a_request_whose_item_never_stays_the_same_is_told_to_repeat() {
    let api = given().producer_function(shop);
    for quantity in 1..200 {
        let memory = api.kit().memory().clone();
        let change = move || async move { memory.put_value("orders", json!({ "id": "o-1", "quantity": quantity })) };
        api.kit().store().before(Operation::Transact, change).on(Operation::Transact, Fault::Pass);
    }
    let event = json!(HttpRequest::post("/orders/o-1", ()).key("k")).to_string();
    let store = api.kit().store().clone();
    api.when_called(async |invoke| {
        let response = invoke(&event).await.unwrap();
        assert_eq!((&response["statusCode"], &response["headers"]["retry-after"]), (&json!(503), &json!("1")));
        while store.unused() > 0 {
            drop(oncebox::dynamodb::Store::transact(&store, Vec::new(), "").await);
        }
    });
}

#[test]
fn a_request_in_progress_has_another_type_than_a_false_condition() {
    let conflict = Fault::cancelled([CancelCode::None, CancelCode::None, CancelCode::TransactionConflict]);
    let api = given().producer_function(shop).with_constant_fault(conflict).when_requested(order("k"));
    then_problem(api, 409, "in-progress")
        .then_returned(|response| assert_eq!(response.header("retry-after"), Some("1")));
}
