//! The steps of docs/how-to/existing-system.md for an old system that mails, records ids, or gives its events their ids.

use std::time::Duration;

use oncebox::decode;
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox_testing::{Given, ProviderResult, SqsMessage};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

#[derive(Serialize, Deserialize)]
struct Credited {
    account: String,
    cents: u64,
}
oncebox::event!(Credited = "credited", aggregate "Account", id account);

#[derive(Deserialize)]
struct Payment {
    event_id: String,
    account: String,
    cents: u64,
}

fn app() -> Table {
    Table::new("app", ["id"])
}

fn given() -> Given {
    Given::new().strict().table("app", ["id"]).setting("MAIL_URL", "https://mail.test")
}

fn message(id: &str) -> SqsMessage {
    SqsMessage::body(json!({"eventId": id, "kind": "credited", "account": "a-1", "cents": 250}).to_string())
}

fn decoder() -> decode::Json {
    decode::json("/payments").id("/eventId").event_type("/kind")
}

fn credit(event: &Credited) -> Effects {
    Effects::new().apply(app().item(&event.account).add("cents", event.cents))
}

#[test]
fn the_mail_of_an_emitted_event_is_sent_once_and_only_if_the_condition_holds() {
    #[derive(Serialize, Deserialize)]
    struct Welcomed {
        account: String,
    }
    oncebox::event!(Welcomed = "Welcomed", aggregate "Account", id account);
    let activate = async |event: Message<Credited>| {
        let write = app().item(&event.account).set("status", "active").if_eq("status", "new");
        let effects = Effects::new().apply_or(write, OnConditionFailed::Stale);
        anyhow::Ok(effects.emit(Welcomed { account: event.account.clone() }))
    };
    let mail = async |_: Message<Welcomed>| {
        Ok::<_, HandlerError>(HttpCall::idempotent(Request::post("/messages"), Duration::from_hours(24)))
    };
    let wire = move |env: &'static Env| {
        let consumer = env.consumer("credits", ()).http(env.provider("MAIL")).decode(decoder());
        consumer.on_type("credited", activate).on(mail)
    };
    for (status, mails) in [("new", 1), ("closed", 0)] {
        let given = given().put("app", json!({"id": "a-1", "status": status}));
        given.system().function(wire, ["Welcomed"]).seeds([0, 2]).run(|run| {
            run.provider("MAIL").idempotent("Idempotency-Key").on_send(ProviderResult::ResponseLost);
            ["e-1", "e-2"].into_iter().for_each(|id| run.send("credits", message(id)));
            run.settle();
            assert_eq!(run.provider("MAIL").carried_out().len(), mails);
        });
    }
}

#[derive(Deserialize)]
struct OldRecord {
    status: String,
}

fn old_key(event: &Message<Credited>) -> String {
    key_of(event.id())
}

fn key_of(id: &str) -> String {
    format!("credits#{}", hex::encode(Sha256::digest(id)))
}

async fn credit_unless_recorded(event: Message<Credited>, reads: Reads) -> Result<Effects, HandlerError> {
    let old_records = app();
    match reads.get_item::<OldRecord>(&old_records, old_key(&event)).await? {
        Some(record) if record.status == "COMPLETED" => return Ok(Effects::new()),
        Some(_) => return Err(HandlerError::permanent("check whether the old code has applied this event")),
        None => {}
    }
    Ok(credit(&event))
}

#[test]
fn only_a_completed_record_skips_its_event() {
    let wire =
        |env: &Env| env.consumer("credits", ()).decode(decoder()).on_type("credited", credit_unless_recorded);
    let record = |id: &str, status: &str| json!({"id": key_of(id), "status": status});
    let given = given().put("app", record("done", "COMPLETED")).put("app", record("begun", "INPROGRESS"));
    let given = given.put("app", json!({"id": "a-1"}));
    let done = given.function(wire).when_batch(["done", "begun", "new"].map(message));
    let done =
        done.then_verdicts(["applied", "permanent", "applied"])
            .then_has("app", "a-1", json!({"cents": 250}));

    // The operator finds that the old code never applied this event, deletes its record, and redrives it.
    let key = oncebox_testing::item([("id", oncebox_testing::text(key_of("begun")))]);
    let deleted = oncebox::dynamodb::Store::delete_batch(done.kit().memory(), "app", vec![key]);
    futures::FutureExt::now_or_never(deleted).unwrap().unwrap();
    done.when_batch(["done", "begun", "new"].map(message))
        .then_has("app", "a-1", json!({"cents": 500}));
}

/// The unit of work that the documentation of `Effects` describes.
#[test]
fn a_repository_creates_and_changes_its_entities() {
    #[derive(Deserialize)]
    struct Account {
        cents: u64,
    }
    let save = |id: &str, cents: u64| app().item(id).set("cents", cents).or_create();
    let handler = move |event: Message<Credited>, reads: Reads| async move {
        let loaded: Option<Account> = reads.get_item(&app(), &event.account).await?;
        let cents = loaded.map_or(0, |account| account.cents) + event.cents;
        // The second entity is saved without a load.
        let writes = vec![save(&event.account, cents), save(event.id(), event.cents)];
        Ok::<_, HandlerError>(writes.into_iter().fold(Effects::new(), Effects::apply))
    };
    given()
        .function(move |env: &Env| env.consumer("credits", ()).decode(decoder()).on_type("credited", handler))
        .when(message("e-1"))
        .when(message("e-2"))
        .when(message("e-1"))
        .then_duplicate()
        .then_has("app", "a-1", json!({"cents": 500}))
        .then_has("app", "e-2", json!({"cents": 250}));
}

async fn publish(payment: Payment, outbox: Outbox, (): ()) -> Result<(), Error> {
    let Payment { event_id, account, cents } = payment;
    let request = IdempotentRequest::once("payments-producer", format!("credit/{event_id}"));
    match outbox
        .commit(Transaction::new().emit(Credited { account, cents }).idempotent(request))
        .await
    {
        Ok(_) | Err(CommitError::AlreadyCommitted { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[test]
fn a_repeated_invocation_of_the_moved_producer_credits_once() {
    let handler = async |event: Message<Credited>| anyhow::Ok(credit(&event));
    let wire =
        move |env: &'static Env| env.consumer("credits", ()).decode(decoder()).on_type("credited", handler);
    let given = given().put("app", json!({"id": "a-1"}));
    let system = given.system().function(wire, ["credited"]).seeds([0]).crash_at_every_request();
    let unusual_id = "März, \"Nr. 7\"";
    system.run(|run| {
        let mut invoke = |id: &str, sent_at: u8| -> Result<Value, Error> {
            let payment = json!({"event_id": id, "account": "a-1", "cents": 250, "sent_at": sent_at});
            run.invoke(|env| env.producer((), publish), payment)
        };
        for sent_at in 0..2 {
            invoke("p-1", sent_at).unwrap();
            invoke(unusual_id, sent_at).unwrap();
        }
        run.settle();
        assert_eq!(run.item("app", "a-1")["cents"], 500);
    });
}
