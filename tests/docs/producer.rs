//! The examples of docs/how-to/producer.md and of the crate's README.

mod invoked {
    use std::collections::HashSet;

    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub struct OrderPlaced {
        pub order_id: String,
        pub quantity: u32,
    }
    oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

    async fn place(order: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
        // The insert fails if the id is taken, so a retry writes nothing.
        let transaction = Transaction::new().apply(orders.insert(&order)).safe_to_repeat();
        outbox.commit(transaction.emit(order)).await?;
        Ok(())
    }

    pub fn place_order(env: &Env) -> impl Function {
        env.producer(env.table("ORDERS_TABLE", ["order_id"]), place)
    }

    fn main() {
        oncebox::run(place_order)
    }

    #[derive(Serialize, Deserialize)]
    pub struct Used {
        pub record_id: String,
    }
    oncebox::event!(Used = "Used", aggregate "Record", id record_id);

    async fn meter(mut batch: Vec<Used>, outbox: Outbox, (): ()) -> Result<(), Error> {
        // A batch can have one record twice, but an invocation can use a key only once.
        let mut ids = HashSet::new();
        batch.retain(|used| ids.insert(used.record_id.clone()));
        for used in batch {
            let key = IdempotentRequest::once("meter", format!("used/{}", used.record_id));
            outbox.commit(Transaction::new().idempotent(key).emit(used)).await?;
        }
        Ok(())
    }

    pub fn metering(env: &Env) -> impl Function {
        env.producer((), meter)
    }
}

mod api {
    use axum::extract::{Path, State};
    use axum::http::StatusCode;
    use axum::response::Response;
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Deserialize)]
    struct NewOrder {
        quantity: u32,
    }

    #[derive(Clone, Serialize, Deserialize)]
    pub struct Order {
        pub order_id: String,
        pub quantity: u32,
    }
    oncebox::event!(Order = "OrderPlaced", aggregate "Order", id order_id);

    async fn place(commit: Commit, State(orders): State<Table>, Json(new): Json<NewOrder>) -> Response {
        let place = async |_| {
            if !(1..=100).contains(&new.quantity) {
                return Err(ApiError::new(400, "the quantity must be from 1 to 100"));
            }
            // Such an id is no secret. For a token, use the crate `getrandom`.
            let order = Order { order_id: commit.new_id(), quantity: new.quantity };
            let transaction = Transaction::new().apply(orders.insert(&order)).emit(order.clone());
            Ok((transaction, (StatusCode::CREATED, Json(order))))
        };
        commit.run(place).await
    }

    pub fn order_api(env: &Env) -> impl Function {
        let routes = Router::new().route("/orders", post(place)).route("/health", get("ok"));
        env.router("order-api", routes.with_state(env.table("ORDERS_TABLE", ["order_id"])))
    }

    fn main() {
        oncebox::run(order_api)
    }

    async fn add_one(commit: Commit, State(orders): State<Table>, Path(id): Path<String>) -> Response {
        let add = async |reads: Reads| {
            let mut order: Order = reads.require(&orders, &id).await?;
            order.quantity += 1;
            Ok((Transaction::new().apply(orders.item(&id).set("quantity", order.quantity)), Json(order)))
        };
        commit.run(add).await
    }

    pub fn quantity_api(env: &Env) -> impl Function {
        let routes = Router::new().route("/{id}", post(add_one));
        env.router("quantity-api", routes.with_state(env.table("ORDERS_TABLE", ["order_id"])))
    }
}

mod relay {
    fn main() {
        oncebox::run(oncebox::Env::relay)
    }
}

mod tests {
    use oncebox_testing::{Given, HttpRequest};
    use serde_json::json;

    use super::invoked::{OrderPlaced, Used, metering, place_order};

    #[test]
    fn an_order_is_placed_once_by_its_id() {
        let order = json!({ "order_id": "o-1", "quantity": 2 });
        Given::new()
            .strict()
            .table("orders", ["order_id"])
            .producer_function(place_order)
            .when_invoked(&order)
            .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.quantity, 2))
            .when_invoked(&order)
            .then_nothing_written();
    }

    #[test]
    fn another_order_with_a_taken_id_gets_an_error() {
        Given::new().strict().table("orders", ["order_id"]).system().seeds([0]).run(|run| {
            let order = |quantity| json!({ "order_id": "o-1", "quantity": quantity });
            run.invoke(place_order, order(2)).unwrap();
            let error = run.invoke(place_order, order(3)).unwrap_err().to_string();
            assert!(error.contains("the condition of business write 0 was false"), "{error}");
            assert_eq!(run.items("orders"), [order(2)]);
        });
    }

    #[test]
    fn each_record_is_metered_once_although_batches_repeat_it() {
        Given::new().strict().system().seeds([0]).crash_at_every_request().run(|run| {
            for batch in [["a", "a", "b"], ["a", "a", "b"], ["b", "c", "b"]] {
                run.invoke(metering, batch.map(|id| json!({ "record_id": id }))).unwrap();
            }
            run.settle();
            let mut ids = Vec::from_iter(run.events::<Used>().into_iter().map(|used| used.record_id));
            ids.sort();
            assert_eq!(ids, ["a", "b", "c"]);
        });
    }

    #[test]
    fn an_order_is_placed_once_by_its_idempotency_key() {
        let order = || HttpRequest::post("/orders", json!({ "quantity": 2 })).key("k-1");
        Given::new()
            .strict()
            .table("orders", ["order_id"])
            .producer_function(super::api::order_api)
            .when_requested(order())
            .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.quantity, 2))
            .when_requested(order())
            .then_status(201)
            .then_nothing_written();
    }

    #[test]
    fn a_quantity_out_of_range_is_refused() {
        for quantity in [0, u32::MAX] {
            Given::new()
                .strict()
                .table("orders", ["order_id"])
                .producer_function(super::api::order_api)
                .when_requested(HttpRequest::post("/orders", json!({ "quantity": quantity })).key("k-1"))
                .then_status(400)
                .then_nothing_written();
        }
    }

    #[test]
    fn a_route_that_reads_keeps_what_newer_code_has_added() {
        Given::new()
            .strict()
            .table("orders", ["order_id"])
            .put("orders", json!({ "order_id": "o-1", "quantity": 2, "coupon": "spring" }))
            .producer_function(super::api::quantity_api)
            .when_requested(HttpRequest::post("/o-1", json!({})).key("k-1"))
            .then_status(200)
            .then_has("orders", "o-1", json!({ "quantity": 3, "coupon": "spring" }));
    }

    #[test]
    fn a_route_fails_for_an_item_that_is_no_order() {
        Given::new()
            .strict()
            .table("orders", ["order_id"])
            .put("orders", json!({ "order_id": "o-1", "version": 2 }))
            .producer_function(super::api::quantity_api)
            .when_requested(HttpRequest::post("/o-1", json!({})).key("k-1"))
            .then_status(500)
            .then_nothing_written();
    }
}

mod remedies {
    use axum::Router;
    use axum::extract::{Path, State};
    use axum::response::Response;
    use axum::routing::get;
    use oncebox::prelude::*;
    use oncebox_testing::{Given, HttpRequest, Run};
    use serde::Deserialize;
    use serde_json::json;

    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct User {
        is_confirmed: bool,
    }

    async fn confirm(commit: Commit, State(users): State<Table>, Path(id): Path<String>) -> Response {
        let confirm = async |reads: Reads| {
            let user: User = reads.require(&users, &id).await?;
            let write = users.item(&id).set("is_confirmed", true).add("bonus", 5);
            Ok((if user.is_confirmed { Transaction::new() } else { Transaction::new().apply(write) }, "thanks"))
        };
        commit.key_optional().run(confirm).await
    }

    fn api(env: &Env) -> impl Function {
        let routes = Router::new()
            .route("/confirm/{id}", get("<form method=post><button>Confirm</button></form>").post(confirm))
            .route("/at-once/{id}", get(confirm));
        env.router("users", routes.with_state(env.table("USERS_TABLE", ["id"])))
    }

    fn check(test: fn(&mut Run)) {
        Given::new()
            .strict()
            .table("users", ["id"])
            .put("users", json!({"id": "ann"}))
            .put("users", json!({"id": "bob"}))
            .system()
            .seeds([0])
            .crash_at_every_request()
            .run(test);
    }

    #[test]
    fn a_scanner_commits_through_a_get_route_but_not_through_a_form() {
        check(|run| {
            for (method, path) in [("GET", "/confirm/ann"), ("HEAD", "/confirm/ann"), ("GET", "/at-once/bob")] {
                assert_eq!(run.request(api, HttpRequest::new(method, path)).status(), 200);
            }
            let bob = json!({"id": "bob", "is_confirmed": true, "bonus": 5});
            assert_eq!(run.items("users"), [json!({"id": "ann"}), bob]);
        });
    }

    #[test]
    fn a_form_that_is_sent_twice_at_once_gives_one_bonus() {
        Given::new().strict().table("users", ["id"]).system().crash_at_every_request().run(|run| {
            run.put("users", json!({"id": "ann"}));
            run.race(api, [(); 2].map(|()| HttpRequest::new("POST", "/confirm/ann")));
            assert_eq!(run.item("users", "ann")["bonus"], 5);
        });
    }
}
