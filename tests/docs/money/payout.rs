use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::ProviderResult::ResponseLost;
use oncebox_testing::{Run, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DECLINED, SUCCEEDED, bank, given};

#[derive(Serialize, Deserialize)]
struct PayoutRequested {
    account_id: String,
}
oncebox::event!(PayoutRequested = "PayoutRequested", aggregate "Account", id account_id);

#[derive(Serialize, Deserialize)]
struct PayoutDue {
    /// Tells the payouts of one account apart, also at the provider.
    payout_id: String,
    account_id: String,
    cents: i64,
}
oncebox::event!(PayoutDue = "PayoutDue", aggregate "Account", id account_id);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Account {
    cents: i64,
}

async fn decide(event: Message<PayoutRequested>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let (payout_id, account_id) = (event.id().to_owned(), event.account_id.clone());
    let Account { cents } = reads.require(&table, &account_id).await?;
    if cents <= 0 {
        return Ok(Effects::new());
    }
    let debit = table.item(&account_id).subtract("cents", cents);
    Ok(Effects::new().apply(debit).emit(PayoutDue { payout_id, account_id, cents }))
}

async fn pay(due: Message<PayoutDue>, table: Table) -> Result<HttpCall, HandlerError> {
    let request = Request::post("/payouts").json(&*due)?;
    let call = HttpCall::idempotent(request, Duration::from_secs(24 * 3600)).accept_status([402]);
    Ok(call.then(move |response, _reads| settle(response, table)))
}

#[derive(Deserialize)]
struct Payout {
    status: String,
}

async fn settle(response: Response, table: Table) -> Result<Effects, HandlerError> {
    // A retry sends the stored request, so book what was sent.
    let sent: PayoutDue = serde_json::from_slice(response.request_body())?;
    let status = if response.status() == 402 { "failed".into() } else { response.json::<Payout>()?.status };
    match status.as_str() {
        "succeeded" => Ok(Effects::new()),
        "failed" => Ok(Effects::new().apply(table.item(&sent.account_id).add("cents", sent.cents))),
        _ => Err(HandlerError::permanent("the payout has no known final result")),
    }
}

pub fn payouts(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    env.consumer("payouts", accounts).http(env.provider("BANK")).on(decide).on(pay)
}

/// Both with the usual orders of delivery, and with a crash at every request.
fn systems() -> [System; 2] {
    let system = || {
        let given = given().table("accounts", ["account_id"]);
        let given = given.put("accounts", json!({"account_id": "a-1", "cents": 100}));
        given.system().function(payouts, Subscription::all())
    };
    [system(), system().seeds(oncebox_tests::case(vec![2], vec![0, 1, 2, 100])).crash_at_every_request()]
}

fn request(id: &str) -> SqsMessage {
    SqsMessage::new(&PayoutRequested { account_id: "a-1".into() }).id(id)
}

/// Returns the cents that the provider has paid, and those of the account.
fn sums(run: &Run) -> (i64, i64) {
    let payouts = run.provider("BANK").carried_out();
    let paid = payouts.iter().map(|payout| payout.body["cents"].as_i64().unwrap()).sum();
    (paid, run.item("accounts", "a-1")["cents"].as_i64().unwrap())
}

#[test]
fn two_requests_that_cross_pay_the_balance_once() {
    for system in systems() {
        system.run(|run| {
            bank(run, SUCCEEDED);
            run.publish(request("first"));
            run.publish(request("second"));
            run.settle();
            assert_eq!(sums(run), (100, 0));
        });
    }
}

#[test]
fn a_deposit_before_the_retry_of_a_lost_answer_stays_even_if_a_late_copy_arrives() {
    for system in systems() {
        system.run(|run| {
            // Every message arrives twice.
            let bank = bank(run, SUCCEEDED);
            bank.on_send(ResponseLost).on_send(ResponseLost);
            run.publish(request("first"));
            while bank.carried_out().is_empty() {
                run.wait(Duration::from_secs(1));
            }
            let deposit = Table::new("accounts", ["account_id"]).item("a-1").add("cents", 5);
            let key = oncebox::inbox::IdempotentRequest::new("deposits", "ann", &"k".parse().unwrap(), "");
            let transaction = || Transaction::new().apply(deposit.clone()).idempotent(key.clone());
            run.call(async |kit| drop(kit.outbox().commit(transaction()).await));
            run.settle();

            run.publish(request("first"));
            run.settle();
            assert_eq!(sums(run), (100, 5));
            assert_eq!(
                bank.carried_out()[0].body,
                json!({"payout_id": "first", "account_id": "a-1", "cents": 100})
            );
        });
    }
}

#[test]
fn a_declined_payout_returns_once_even_if_its_answer_is_lost() {
    for system in systems() {
        system.run(|run| {
            bank(run, DECLINED).on_send(ResponseLost);
            run.publish(request("first"));
            run.publish(request("second"));
            run.settle();
            assert_eq!(sums(run), (0, 100));
        });
    }
}

#[test]
fn a_deleted_account_is_neither_paid_out_nor_created() {
    let payouts = given().table("accounts", ["account_id"]).function(payouts);
    payouts.when(request("first")).then_transient("does not exist").then_nothing_written();
}

#[test]
fn the_refusal_of_a_retry_gives_no_paid_money_back() {
    for status in [400, 403, 409, 422, 429] {
        let [system, _] = systems();
        system.seeds([0, 1]).run(|run| {
            // The provider refuses the retries before it looks up their key.
            let bank = run.provider("BANK");
            bank.on_send(ResponseLost).always(move |_| Response::new(status, ""));
            run.publish(request("first"));
            run.wait(Duration::from_hours(1));
            assert_eq!(sums(run), (100, 0), "{status}");

            bank.always(|_| Response::new(200, SUCCEEDED.1));
            if [400, 422].contains(&status) {
                run.redrive();
            }
            run.settle();
            let requests = bank.requests();
            let keys = Vec::from_iter(requests.iter().map(|request| &request.headers()["idempotency-key"]));
            assert!(
                keys.iter().all(|key| *key == keys[0]) && run.items("pending-calls").is_empty(),
                "{status}"
            );
            assert_eq!(run.item("accounts", "a-1")["cents"], 0, "{status}");
        });
    }
}

#[test]
fn a_failed_payout_with_status_200_returns_and_a_pending_one_waits_for_an_operator() {
    for (body, cents, quarantined) in [(r#"{"status": "failed"}"#, 100, 0), (r#"{"status": "pending"}"#, 0, 1)]
    {
        let [system, _] = systems();
        system.seeds([0]).run(|run| {
            bank(run, (200, body));
            run.publish(request("first"));
            run.settle();
            assert_eq!((sums(run).1, run.quarantined().len().min(1)), (cents, quarantined));
            assert_eq!(run.provider("BANK").carried_out().len(), 1);
        });
    }
}

#[test]
fn a_declined_payout_returns_what_was_sent_even_if_the_handler_would_now_send_less() {
    static CENTS: std::sync::atomic::AtomicI64 = std::sync::atomic::AtomicI64::new(0);
    let set = |cents| CENTS.store(cents, std::sync::atomic::Ordering::Relaxed);
    async fn pay_less(due: Message<PayoutDue>, table: Table) -> Result<HttpCall, HandlerError> {
        let cents = CENTS.load(std::sync::atomic::Ordering::Relaxed);
        let body = json!({"payout_id": due.payout_id, "account_id": due.account_id, "cents": cents});
        let call = HttpCall::idempotent(Request::post("/payouts").json(&body)?, Duration::from_hours(24));
        Ok(call.accept_status([402]).then(move |response, _| settle(response, table)))
    }
    fn changing(env: &Env) -> impl Function {
        let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
        env.consumer("payouts", accounts).http(env.provider("BANK")).on(decide).on(pay_less)
    }
    let given = given()
        .table("accounts", ["account_id"])
        .put("accounts", json!({"account_id": "a-1", "cents": 100}));
    given.system().function(changing, Subscription::all()).seeds([0]).run(|run| {
        set(100);
        bank(run, DECLINED).on_send(ResponseLost).on_send(ResponseLost);
        run.publish(request("first"));
        while run.provider("BANK").requests().is_empty() {
            run.wait(Duration::from_secs(1));
        }
        set(60);
        run.settle();
        assert_eq!(sums(run), (0, 100));
    });
}
