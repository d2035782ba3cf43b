//! A router that only reads, in a service without an inbox and an outbox.

use axum::Router;
use axum::routing::{get, post};
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest, Operation};
use serde_json::json;

use crate::shop::{self, order, routes, show, then_problem};

/// Of the kit's settings, only `ORDERS_TABLE` is left.
fn given() -> Given {
    let tables = ["INBOX_TABLE", "OUTBOX_TABLE", "QUARANTINE_TABLE", "PENDING_CALLS_TABLE", "TIMERS_TABLE"];
    let given = shop::given().strict().put("orders", json!({ "id": "o-1", "quantity": 2 }));
    tables.into_iter().chain(["ROUTES", "EVENT_SOURCE"]).fold(given, |given, name| given.setting(name, ""))
}

fn reader(env: &Env) -> impl Function {
    let me = async |caller: Caller| caller.id().to_owned();
    let routes = routes().route("/me", get(me)).route("/search/{id}", post(show));
    env.read_only_router(routes.with_state(env.table("ORDERS_TABLE", ["id"])))
}

#[test]
fn it_reads_through_every_gateway_with_only_the_setting_of_its_table() {
    let request = || HttpRequest::get("/orders/o-1");
    for request in [request(), request().rest_api(), request().function_url()] {
        let api = given().producer_function(reader).when_requested(request).then_status(200).then_nothing_written();
        assert_eq!(api.body(), json!({ "id": "o-1", "quantity": 2 }));
    }
}

#[test]
fn it_knows_its_caller() {
    let api = given().producer_function(reader).when_requested(HttpRequest::get("/me").user("ann"));
    assert_eq!(api.body(), "jwt:test#ann");
    then_problem(api.when_requested(HttpRequest::get("/me")), 401, "no-caller");
}

#[test]
fn it_ignores_an_idempotency_key() {
    let search = |id: &str| HttpRequest::new("POST", format!("/search/{id}")).key("same");
    let api = given().producer_function(reader).when_requested(search("o-1")).then_status(200);
    let api = api.when_requested(search("o-2")).then_status(404);

    let api = api.with_fault_on(Operation::Get, Fault::Throttled).when_requested(search("o-1"));
    assert_eq!(then_problem(api, 500, "failed").body()["detail"], "the request failed");
}

#[test]
fn a_route_that_takes_commit_writes_nothing_even_with_the_settings_of_an_outbox() {
    let api = shop::given().producer_function(reader).when_requested(order("k"));
    then_problem(api, 500, "failed").then_nothing_written();
}

#[test]
#[should_panic(expected = "env.read_only_router cannot commit; take Reads instead, or use env.router and set")]
fn a_route_that_takes_commit_names_the_remedy() {
    given().producer_function(reader).when_requested(order("k")).then_status(202);
}

#[test]
#[should_panic(expected = "ROUTES is not set; if no route takes Commit, use env.read_only_router")]
fn a_router_without_its_settings_names_the_one_that_only_reads() {
    drop(given().producer_function(|env| env.router("shop", Router::new())));
}
