//! What the test kit says about code that uses other keys than its table has. `infra/dev` tests what `make dev` says.

use std::panic::{AssertUnwindSafe, catch_unwind};

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const SECRET: &str = "secret-customer";
const MISNAMED: &str = r#"the code uses the key ["customerId"], but table "ledger" has the key ["customer_id"]; use the keys of your template"#;

#[derive(Serialize, Deserialize)]
struct Charged {
    id: String,
}
oncebox::event!(Charged = "Charged", aggregate "Charge", id id);

fn ledger() -> Given {
    Given::new().table("ledger", ["customer_id"])
}

fn misnamed() -> Table {
    Table::new("ledger", ["customerId"])
}

#[track_caller]
fn assert_fails_with<T>(expected: &str, test: impl FnOnce() -> T) {
    let panic = catch_unwind(AssertUnwindSafe(|| drop(test()))).expect_err("the test should have failed");
    let report = panic.downcast_ref::<String>().unwrap();
    assert!(report.contains(expected) && !report.contains(SECRET), "{report}");
}

async fn apply(_: Message<Charged>, write: oncebox::dynamodb::Write) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(write))
}

#[test]
fn a_consumer_retries_its_write_and_names_both_keys() {
    let with_month = Table::new("ledger", ["customer_id", "month"]);
    let monthly = Given::new().table("ledger", ["customer_id", "month"]);
    let plain = Table::new("ledger", ["customer_id"]);
    for (given, write, expected) in [
        (ledger(), misnamed().item(SECRET).add("cents", 1), MISNAMED),
        (ledger(), misnamed().item(SECRET).delete(), MISNAMED),
        (ledger(), misnamed().item(SECRET).if_exists(), MISNAMED),
        (
            ledger(),
            misnamed().replace(json!({ "customerId": SECRET })),
            r#"an item with ["customerId"], but table "ledger""#,
        ),
        (
            ledger(),
            with_month.item((SECRET, 1)).delete(),
            r#"["customer_id", "month"], but table "ledger" has the key ["customer_id"]"#,
        ),
        (
            monthly,
            plain.item(SECRET).delete(),
            r#"["customer_id"], but table "ledger" has the key ["customer_id", "month"]"#,
        ),
        (
            ledger().put("ledger", json!({ "customer_id": 7 })),
            plain.item(SECRET).delete(),
            r#""customer_id" another type"#,
        ),
    ] {
        let consumer = given.function(|env| env.consumer("payments", write).on(apply));
        let retried = consumer.when(&Charged { id: "1".into() }).then_transient(expected).then_nothing_written();
        assert_fails_with(expected, || retried.then_applied());
    }
}

#[test]
fn a_system_names_both_keys_of_a_read() {
    async fn read(_: Message<Charged>, (reads, table): (Reads, Table)) -> Result<Effects, HandlerError> {
        reads.get_item::<Value>(&table, SECRET).await?;
        Ok(Effects::new())
    }
    let wire = |env: &'static Env| env.consumer("payments", (Reads::new(env.database()), misnamed())).on(read);
    assert_fails_with(MISNAMED, || {
        ledger().system().function(wire, ["Charged"]).run(|shop| {
            shop.publish(&Charged { id: "1".into() });
            shop.settle();
        })
    });
}

#[test]
fn an_api_names_both_keys() {
    async fn write(commit: Commit, State(table): State<Table>) -> axum::response::Response {
        commit.run(async |_| Ok((Transaction::new().apply(table.item(SECRET).add("cents", 1)), ()))).await
    }
    async fn read(reads: Reads, State(table): State<Table>) -> Result<(), ApiError> {
        Ok(reads.get_item::<Value>(&table, SECRET).await.map(drop)?)
    }
    async fn list(reads: Reads, State(table): State<Table>) -> Result<(), ApiError> {
        Ok(reads.all::<Value>(table.list(SECRET)).await.map(drop)?)
    }
    for (request, expected) in [
        (HttpRequest::post("/", json!({})).key("key-1"), MISNAMED),
        (HttpRequest::get("/"), MISNAMED),
        (HttpRequest::get("/list"), r#"the code uses ["customerId"], but the keys are ["customer_id"]"#),
    ] {
        let routes = Router::new().route("/", post(write).get(read)).route("/list", axum::routing::get(list));
        let api = ledger().producer_function(|env| env.router("api", routes.with_state(misnamed())));
        assert_fails_with(expected, || api.when_requested(request).then_status(200));
    }
}
