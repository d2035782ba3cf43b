//! docs/how-to/webhook.md. The test of the starter also runs it on the emulator.

use std::sync::{Arc, Mutex};

use hmac::{Hmac, KeyInit, Mac};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Serialize, Deserialize)]
pub struct ChargeSucceeded {
    pub id: String,
    pub customer: Option<String>,
    pub amount: u64,
}
oncebox::event!(ChargeSucceeded = "ChargeSucceeded", aggregate "Charge", id id);

async fn credit(paid: Message<ChargeSucceeded>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = match paid.customer.as_deref() {
        None | Some("") => return Ok(Effects::new()),
        Some(customer) => accounts.item(customer),
    };
    Ok(Effects::new().apply(account.add("balance_cents", paid.amount)))
}

mod route {
    use axum::extract::{DefaultBodyLimit, State};
    use axum::http::HeaderMap;
    use axum::response::Response;
    use axum::{Router, body::Bytes, routing::post};
    use hmac::{Hmac, KeyInit, Mac};
    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};
    use serde_json::Value;

    /// Has every field of `ChargeSucceeded`, but accepts any value, so that a wrong one reaches quarantine.
    #[derive(Clone, Serialize, Deserialize)]
    struct Charge {
        id: String,
        customer: Option<Value>,
        amount: Option<Value>,
    }
    oncebox::event!(Charge = "ChargeSucceeded", aggregate "Charge", id id);

    async fn receive(
        commit: Commit,
        State(secret): State<String>,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response, ApiError> {
        // Before `commit.key`, or a forged request could use up the key of a real payment.
        verify(&secret, &headers, &body)?;
        let notice: Value = serde_json::from_slice(&body)?;
        if notice["type"] != "charge.succeeded" {
            return Ok(Response::default());
        }
        let charge = Charge::deserialize(&notice["data"]["object"])?;
        if charge.id.is_empty() {
            return Err(ApiError::new(500, "the charge has an empty id"));
        }

        // Stripe can report one charge in two events with different ids.
        let commit = commit.key(format!("charge.succeeded/{}", charge.id));
        let emit = async |_| Ok((Transaction::new().emit(charge), ()));
        Ok(commit.run(emit).await)
    }

    fn verify(secret: &str, headers: &HeaderMap, body: &[u8]) -> Result<(), ApiError> {
        let rejected = || ApiError::new(401, "the signature is missing or wrong");
        let header = headers.get("x-signature").ok_or_else(rejected)?;
        let signature = hex::decode(header).map_err(|_| rejected())?;
        let mut mac = Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes())?;
        mac.update(body);
        // Unlike `==`, this compares in constant time.
        mac.verify_slice(&signature).map_err(|_| rejected())
    }

    fn webhook(env: &Env) -> impl Function {
        // The function does not start if the secret is empty.
        let secret: String = env.setting("WEBHOOK_SECRET");
        // By default, axum rejects a body of over 2 MB.
        let routes = Router::new().route("/", post(receive)).layer(DefaultBodyLimit::disable());
        env.router("webhook", routes.with_state(secret))
    }

    fn main() {
        oncebox::run(webhook)
    }

    pub fn wire(env: &Env) -> impl Function {
        webhook(env)
    }

    /// The route before the changelog's step, which parses the whole charge.
    pub fn parsing(env: &Env) -> impl Function {
        let receive = async |commit: Commit, axum::Json(notice): axum::Json<Value>| {
            let charge = super::ChargeSucceeded::deserialize(&notice["data"]["object"]).unwrap();
            let commit = commit.key(format!("charge.succeeded/{}", charge.id));
            commit.run(async |_| Ok((Transaction::new().emit(charge), ()))).await
        };
        env.router("webhook", Router::new().route("/", post(receive)))
    }

    /// The route for notices that have only an id.
    pub fn without_key(env: &Env) -> impl Function {
        use super::PaymentChanged;

        async fn receive(commit: Commit, body: Bytes) -> Result<Response, ApiError> {
            let changed: PaymentChanged = serde_json::from_slice(&body)?;
            let emit = async |_| Ok((Transaction::new().emit(changed), ()));
            Ok(commit.key_optional().run(emit).await)
        }
        env.router("webhook", Router::new().route("/", post(receive)))
    }
}

fn given() -> Given {
    let given = Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .setting("WEBHOOK_SECRET", "secret");
    given.put("accounts", json!({"account_id": "a-1", "balance_cents": 0}))
}

fn system() -> System {
    let payments = |env: &Env| env.consumer("payments", env.table("ACCOUNTS_TABLE", ["account_id"])).on(credit);
    given().system().function(payments, Subscription::all()).seeds([0, 1])
}

fn signed(charge: Value, secret: &str) -> HttpRequest {
    let body = json!({"type": "charge.succeeded", "data": {"object": charge}}).to_string();
    let mac = Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes()).unwrap().chain_update(&body);
    let request = HttpRequest::new("POST", "/").function_url().body("application/json", body);
    request.header("x-signature", hex::encode(mac.finalize().into_bytes()))
}

fn balance(run: &mut Run) -> Value {
    run.settle();
    run.item("accounts", "a-1")["balance_cents"].clone()
}

#[test]
fn a_forged_request_does_not_use_up_the_key_and_a_copy_credits_nothing() {
    system().crash_at_every_request().run(|run| {
        for (secret, status) in [("forged", 401), ("secret", 200), ("secret", 200)] {
            let request = signed(json!({"id": "ch-1", "customer": "a-1", "amount": 250}), secret);
            assert_eq!(run.request(route::wire, request).status(), status);
        }
        assert_eq!(balance(run), 250);
    });
}

#[test]
fn a_charge_that_does_not_fit_its_struct_is_kept_in_quarantine() {
    for charge in [
        json!({"id": "ch-1", "customer": {"id": "a-1"}, "amount": 250}),
        json!({"id": "ch-1", "customer": "a-1", "amount": "2.50"}),
        json!({"id": "ch-1", "customer": "a-1", "amount": -250}),
        json!({"id": "ch-1", "customer": "a-1"}),
    ] {
        system().run(|run| {
            assert_eq!(run.request(route::wire, signed(charge.clone(), "secret")).status(), 200);
            assert_eq!(balance(run), 0);
            let event: Value = serde_json::from_str(&run.quarantined()[0].body).unwrap();
            assert_eq!(
                ["customer", "amount"].map(|name| &event["data"][name]),
                [&charge["customer"], &charge["amount"]]
            );
        });
    }
}

/// The page's alarm counts this status.
#[test]
fn a_charge_without_a_usable_id_gets_status_500() {
    system().run(|run| {
        for id in [json!(""), json!(null), json!(7)] {
            let request = signed(json!({"id": id, "customer": "a-1", "amount": 250}), "secret");
            assert_eq!(run.request(route::wire, request).status(), 500);
        }
        assert_eq!(balance(run), 0);
    });
}

#[test]
fn a_webhook_of_3_mb_is_credited() {
    system().seeds([0]).run(|run| {
        let charge = json!({"id": "ch-1", "customer": "a-1", "amount": 250, "lines": "x".repeat(3_000_000)});
        assert_eq!(run.request(route::wire, signed(charge, "secret")).status(), 200);
        assert_eq!(balance(run), 250);
    });
}

#[test]
fn a_late_copy_of_a_webhook_from_before_the_step_credits_nothing() {
    system().run(|run| {
        let request = || signed(json!({"id": "ch-1", "customer": "a-1", "amount": 250}), "secret");
        assert_eq!(run.request(route::parsing, request()).status(), 200);
        assert_eq!(run.request(route::wire, request()).status(), 200);
        assert_eq!(balance(run), 250);
    });
}

#[derive(Clone, Serialize, Deserialize)]
struct PaymentChanged {
    id: String,
}
oncebox::event!(PaymentChanged = "PaymentChanged", aggregate "Payment", id id);

#[derive(Clone)]
struct Payment {
    customer: String,
    paid: i64,
    refunded: i64,
}

#[derive(Clone)]
struct Provider(Arc<Mutex<Payment>>);

impl Provider {
    async fn fetch(&self, _id: &str) -> Result<Payment, HandlerError> {
        Ok(self.0.lock().unwrap().clone())
    }
}

#[derive(Clone)]
struct App {
    payments: Table,
    accounts: Table,
    provider: Provider,
}

#[derive(Default, Deserialize)]
struct Booked {
    cents: i64,
    fetches: u64,
}

async fn book(notice: Message<PaymentChanged>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    // Read before the fetch, so that a slow response cannot replace a newer one.
    let booked: Booked = reads.get_item(&app.payments, &notice.id).await?.unwrap_or_default();
    let payment = app.provider.fetch(&notice.id).await?;
    let cents = payment.paid - payment.refunded;
    Ok(Effects::new()
        .apply(app.payments.item(&notice.id).set("cents", cents).set("fetches", booked.fetches + 1))
        .apply(app.accounts.item(&payment.customer).add("balance_cents", cents - booked.cents)))
}

#[test]
fn equal_notices_book_a_payment_and_each_of_its_refunds_once() {
    let provider = Provider(Arc::new(Mutex::new(Payment { customer: "a-1".into(), paid: 250, refunded: 0 })));
    let payment = Arc::clone(&provider.0);
    let payments = move |env: &'static Env| {
        let (payments, accounts) =
            (env.table("PAYMENTS_TABLE", ["id"]), env.table("ACCOUNTS_TABLE", ["account_id"]));
        env.consumer("payments", App { payments, accounts, provider: provider.clone() }).on(book)
    };
    // The changelog's step stores what an earlier route has booked.
    let booked = given()
        .table("payments", ["id"])
        .put("payments", json!({"id": "pay-1", "cents": 250, "fetches": 0}));
    let booked = booked.put("accounts", json!({"account_id": "a-1", "balance_cents": 250}));
    for given in [given().table("payments", ["id"]), booked] {
        given.system().function(payments.clone(), Subscription::all()).seeds(0..8).run(|run| {
            for refunded in [0, 100, 200] {
                payment.lock().unwrap().refunded = refunded;
                for _ in 0..2 {
                    let notice = HttpRequest::post("/", json!({"id": "pay-1"}));
                    assert_eq!(run.request(route::without_key, notice).status(), 200);
                }
                assert_eq!(balance(run), 250 - refunded);
            }
        });
    }
}

#[test]
fn only_the_charge_of_a_customer_is_credited() {
    let given = Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .put("accounts", json!({"account_id": "a-1"}));
    let charges = [Some("a-1"), Some(""), None, Some("unknown")].map(|customer| ChargeSucceeded {
        id: "ch-1".to_owned(),
        customer: customer.map(str::to_owned),
        amount: 250,
    });
    let scenario =
        given.function(|env| env.consumer("payments", env.table("ACCOUNTS_TABLE", ["account_id"])).on(credit));
    let scenario = scenario
        .when_batch(&charges)
        .then_verdicts(["applied", "applied", "applied", "transient"]);
    assert_eq!(
        scenario.kit().memory().values::<Value>("accounts"),
        [json!({"account_id": "a-1", "balance_cents": 250})]
    );
}
