use std::time::Duration;

use oncebox::dynamodb::CancelCode::{None as Clean, TransactionConflict as Conflict};

use super::*;

fn with_keys(request: HttpRequest, authorizer: Value, keys: &[&str]) -> Value {
    let mut event = json!(request);
    event["headers"] = if keys.is_empty() { json!({}) } else { json!({"idempotency-key": keys.join(",")}) };
    event["requestContext"]["authorizer"] = authorizer;
    event
}

fn post_as(user: &str, keys: &[&str], body: &str) -> impl AsyncFnOnce(&Api) -> Response<Body> {
    let authorizer = json!({"iam": {"userArn": user}});
    send(with_keys(request(Method::POST, "/orders", body), authorizer, keys))
}

fn orders<R>(api: &Scenario<Producer<Api, R>>) -> usize {
    let memory = api.kit().memory();
    assert_eq!(memory.items("orders").len(), memory.items("outbox").len());
    memory.items("orders").len()
}

#[test]
fn a_repeated_request_gets_the_first_response_and_writes_nothing() {
    let all = |response: &Response<Body>| {
        let mut headers = response.headers().clone();
        headers.remove("idempotent-replayed");
        (response.status(), headers, response.body().to_vec())
    };
    let mut first = None;
    let mut api = api().when_called(post(&order())).then_returned(|response| {
        status_is(201)(response);
        first = Some(all(response));
    });
    let reordered = r#"{"price_cents":150, "quantity":3, "sku":"pen", "account_id":"\u0061-1"}"#;
    for (key, body) in [(KEY, &*order()), (KEY.trim_matches('"'), &*order()), (KEY, reordered)] {
        api = api.when_called(post_as("u", &[key], body)).then_nothing_written();
        api = api.then_returned(|response| assert_eq!(Some(all(response)), first));
    }
}

#[test]
fn a_key_belongs_to_one_client_and_one_order() {
    let mut api = api().when_called(post(&order())).then_returned(status_is(201));
    for (from, to) in [("a-1", "a-1 "), ("a-1", "A-1"), (":3", ":4"), ("pen", "pe\u{301}n"), ("150", "151")] {
        api = api.when_called(post(&order().replace(from, to))).then_returned(status_is(422));
        api = api.then_returned(|response| assert!(json_of(response)["detail"].to_string().contains("another order")));
        api = api.then_nothing_written();
    }
    let other_order = order().replace("a-1", "a-2");
    let api = api.when_called(post_as("another user", &[KEY], &other_order)).then_returned(status_is(201));
    let api = api.when_called(post_as("u", &["another-key"], &order())).then_returned(status_is(201));
    assert_eq!(orders(&api), 3);
}

#[test]
fn an_order_needs_one_valid_key() {
    for (keys, status) in [(&["\"a"][..], 400), (&["ü"], 400), (&[KEY, KEY], 400), (&[], 400), (&[KEY], 201)] {
        let api = api().when_called(post_as("u", keys, &order())).then_returned(status_is(status));
        let written = usize::from(status == 201);
        let commits =
            api.kit().memory().items("inbox").into_iter().filter(|row| !row.contains_key("oncebox_refused_at"));
        assert_eq!((orders(&api), commits.count()), (written, written), "{keys:?}");
    }
}

#[test]
fn a_failed_request_can_be_repeated_with_its_key() {
    let api = api()
        .when_called(post("{}"))
        .then_returned(status_is(422))
        .with_constant_fault(Fault::Throttled)
        .when_called(post(&order()))
        .then_returned(status_is(503))
        .then_nothing_written()
        .with_constant_fault(Fault::Pass)
        .when_called(post(&order()))
        .then_returned(status_is(201));
    assert_eq!(orders(&api), 1);
}

#[test]
fn a_request_in_progress_is_a_conflict() {
    // The last action writes the key, and a conflict on another item says nothing about the request.
    for (reasons, status) in
        [([Clean, Clean, Clean, Clean, Conflict], 409), ([Conflict, Clean, Clean, Clean, Clean], 503)]
    {
        api()
            .with_constant_fault(Fault::cancelled(reasons))
            .when_called(post(&order()))
            .then_returned(status_is(status))
            .then_returned(|response| assert_eq!(response.headers()["retry-after"], "1"))
            .then_nothing_written();
    }
}

#[test]
fn after_any_end_of_the_first_request_its_repetition_leaves_one_order() {
    for (first, then) in [
        (Fault::Pass, Fault::Pass),
        (Fault::ResponseLost, Fault::Pass),
        (Fault::ResponseLost, Fault::RequestLost),
        (Fault::ResponseLost, Fault::Throttled),
        (Fault::ResponseLost, Fault::Cancelled(Vec::new())),
        (Fault::RequestLost, Fault::RequestLost),
        (Fault::Throttled, Fault::Throttled),
    ] {
        let api = api()
            .with_fault(first.clone())
            .with_constant_fault(then.clone())
            .when_called(post(&order()))
            .with_constant_fault(Fault::Pass)
            // DynamoDB remembers the token of a transaction for 10 minutes.
            .wait(Duration::from_secs(11 * 60))
            .when_called(post(&order()))
            .then_returned(status_is(201));
        assert_eq!(orders(&api), 1, "{first:?}, then {then:?}");
        let id = api.kit().memory().items("orders")[0]["order_id"].clone();
        api.then_returned(|response| assert_eq!(text(json_of(response)["order_id"].as_str().unwrap()), id));
    }
}

#[test]
fn a_request_that_is_aborted_leaves_one_order_or_none() {
    for (fault, written) in [(Fault::ResponseLost, 1), (Fault::RequestLost, 0)] {
        let aborted = api().with_fault(fault).with_constant_fault(Fault::RequestLost);
        let aborted = aborted.when_called(async |api| {
            tokio::time::timeout(Duration::from_millis(1), post(&order())(api)).await.is_err()
        });
        let aborted = aborted.then_returned(|aborted| assert!(aborted)).with_constant_fault(Fault::Pass);
        assert_eq!((orders(&aborted), aborted.kit().memory().items("inbox").len()), (written, written));
        assert_eq!(orders(&aborted.when_called(post(&order())).then_returned(status_is(201))), 1);
    }
}

/// A deployment between two requests can change the response, but the client must get the first one again.
#[test]
fn a_repeated_request_gets_the_stored_bytes() {
    let api = api().when_called(post(&order()));
    let mut row = api.kit().memory().items("inbox").remove(0);
    let older = r#"{ "order_id":"o-7", "links":[] }"#;
    row.insert("response".to_owned(), text(older));
    row.remove("response_head");
    api.kit().memory().put_item("inbox", row);
    api.when_called(post(&order())).then_returned(status_is(201)).then_returned(|response| {
        assert_eq!(&**response.body(), older.as_bytes());
        assert_eq!(response.headers()["location"], "/orders/o-7");
    });
}

#[test]
fn an_unreadable_row_is_not_the_client_s_fault() {
    for missing in ["response", "content_hash"] {
        let api = api().when_called(post(&order()));
        let mut row = api.kit().memory().items("inbox").remove(0);
        row.remove(missing);
        api.kit().memory().put_item("inbox", row);
        api.when_called(post(&order())).then_returned(status_is(500)).then_nothing_written();
    }
}

/// If a release changed the hash of an order, a client that repeats its request would get 422.
#[test]
fn the_stored_key_stays_the_same_in_every_release() {
    let api = api().when_called(post(&order()));
    let row = api.kit().memory().items("inbox").remove(0);
    assert_eq!(row["pk"], text("order-api#iam:u#8e03978e-40d5-43dd-bc93-6894a57f9324"));
    assert_eq!(row["content_hash"], text("ec7ee508697f578751bef51624a6af2bc1be8c6e6a1658c47163fc39cbd45109"));
    let time = |name: &str| row[name].as_n().unwrap().parse::<i64>().unwrap();
    assert_eq!(time("expires_at") - time("processed_at") / 1000, 30 * 86_400);
}

#[test]
fn a_caller_without_an_identity_is_rejected() {
    for (method, path) in [(Method::POST, "/orders"), (Method::GET, "/orders/o-1")] {
        let request = with_keys(request(method, path, &order()), json!({"lambda": {"tenant": "t"}}), &[KEY]);
        api().when_called(send(request)).then_returned(status_is(500)).then_nothing_written();
    }
}

#[test]
fn an_order_is_returned_only_to_the_client_that_placed_it() {
    let mut id = String::new();
    let api = api().when_called(post(&order()));
    let mut api = api.then_returned(|response| id = json_of(response)["order_id"].as_str().unwrap().to_owned());
    for (user, status) in [("u", 200), ("another user", 404)] {
        let get = request(Method::GET, &format!("/orders/{id}"), "");
        let get = with_keys(get, json!({"iam": {"userArn": user}}), &[]);
        api = api.when_called(send(get)).then_returned(status_is(status));
    }
}

#[test]
#[should_panic(expected = "IDEMPOTENCY_WINDOW_DAYS is invalid")]
fn a_window_of_no_days_stops_the_start() {
    let _ = given().setting("IDEMPOTENCY_WINDOW_DAYS", "0").producer_function(crate::function);
}
