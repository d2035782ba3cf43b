//! A commit checks the items that its handler has read from a checked table, and does not write.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::dynamodb::Store;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, MemoryStore, Operation, Scenario, SqsMessage, item, text};
use oncebox_tests::sdk_put;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fixture::{Does, Payment};

const ARN: &str = "arn:aws:dynamodb:eu-central-1:000000000000:table/items";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Gate {
    n: i64,
}

fn plain() -> Table {
    Table::new("items", ["id"])
}

fn checked() -> Table {
    plain().checked()
}

async fn read(reads: &Reads, table: &Table, id: &str) -> Result<i64, HandlerError> {
    Ok(reads.get_item::<Gate>(table, id).await?.map_or(-1, |gate| gate.n))
}

fn copy(n: i64) -> Effects {
    Effects::new().apply(plain().item("copy").set("n", n))
}

async fn handle(how: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
    let gate = || item([("id", text("gate"))]);
    Ok(match how.as_str() {
        "checked" => copy(read(&reads, &checked(), "gate").await?),
        "plain" => copy(read(&reads, &plain(), "gate").await?),
        "by hand" => copy(read(&reads, &plain(), "gate").await?).apply(plain().item("gate")),
        "by hand too" => copy(read(&reads, &checked(), "gate").await?).apply(checked().item("gate")),
        "missing" => copy(read(&reads, &checked(), "new").await?),
        "twice" => copy(read(&reads, &checked(), "gate").await?.max(read(&reads, &checked(), "gate").await?)),
        "list" => copy(reads.all::<Gate>(checked().list("gate")).await?[0].n),
        "get" => copy(reads.get("items", gate()).await?.unwrap()["n"].as_n().unwrap().parse()?),
        "floor" | "plain floor" => {
            let table = if *how == "floor" { checked() } else { plain() };
            copy(read(&reads, &table, "gate").await?).apply(plain().item("gate").subtract("n", 1).leaving_at_least(0))
        }
        "listed floor" => {
            let n = reads.all::<Gate>(checked().list("gate")).await?[0].n;
            copy(n).apply(checked().item("gate").subtract("n", 1).leaving_at_least(0))
        }
        "stale" => {
            let is_next = plain().item("copy").set("n", 0).if_eq("n", read(&reads, &checked(), "gate").await?);
            Effects::new().apply_or(is_next, OnConditionFailed::Stale)
        }
        "sdk put" => {
            let n = read(&reads, &checked(), "gate").await?;
            copy(n).write(sdk_put("items", &json!({"id": "gate", "n": n})))
        }
        "arn" => copy(read(&reads, &checked(), "gate").await?).apply(Table::new(ARN, ["id"]).item("gate").add("n", 1)),
        "emit" => {
            let account = read(&reads, &checked(), "gate").await?.to_string();
            Effects::new().emit(Payment { account, handler: Does::Pay })
        }
        "wide" => copy(reads.get_item::<Value>(&checked(), "gate").await?.unwrap()["n"].as_i64().unwrap()),
        count => {
            for id in 0..count.parse::<u32>()? {
                read(&reads, &checked(), &id.to_string()).await?;
            }
            copy(0)
        }
    })
}

fn given() -> Given {
    Given::new().table("items", ["id"]).put("items", json!({"id": "gate", "n": 1}))
}

fn consumer(given: Given) -> Scenario<Consumer> {
    given.function(|env| env.consumer("gates", ()).on_type("Step", handle))
}

fn does(step: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(step).to_string())
}

fn raise(memory: &MemoryStore) {
    memory.put_value("items", json!({"id": "gate", "n": 5}));
}

fn transactions(scenario: &Scenario<Consumer>) -> Vec<Vec<aws_sdk_dynamodb::types::TransactWriteItem>> {
    let calls = scenario.kit().store().calls().into_iter();
    calls.filter(|call| call.operation == Operation::Transact).map(|call| call.actions).collect()
}

#[test]
fn only_a_read_by_key_through_a_checked_table_holds_at_the_commit() {
    let holds = ["checked", "by hand", "by hand too", "twice", "floor", "listed floor", "sdk put"].map(|how| (how, 5));
    for (how, n) in holds.into_iter().chain(["plain", "list", "get", "plain floor"].map(|how| (how, 1))) {
        let scenario = consumer(given().strict()).before_commit(raise).when(does(how)).then_applied();
        assert_eq!(scenario.kit().memory().value::<Value>("items", "copy").unwrap()["n"], n, "{how}");
    }
}

#[test]
fn an_added_check_is_the_one_by_hand() {
    let check = |how| transactions(&consumer(given()).when(does(how))).remove(0).split_off(2);
    assert!(matches!(&check("checked")[..], [only] if only.condition_check.is_some()));
    for how in ["checked", "by hand too", "twice"] {
        assert_eq!(check(how), check("by hand"), "{how}");
    }
    assert_eq!(check("plain"), []);
}

#[test]
fn an_item_that_appears_or_disappears_runs_the_handler_again() {
    let create = |memory: &MemoryStore| memory.put_value("items", json!({"id": "new", "n": 7}));
    consumer(given()).before_commit(create).when(does("missing")).then_has("items", "copy", json!({"n": 7}));

    let scenario = consumer(given());
    let memory = scenario.kit().memory().clone();
    let delete = move || async move { drop(memory.delete_batch("items", vec![item([("id", text("gate"))])]).await) };
    scenario.kit().store().before(Operation::Transact, delete);
    scenario.when(does("checked")).then_has("items", "copy", json!({"n": -1}));
}

#[test]
fn an_attribute_that_the_struct_lacks_can_change() {
    let note = |memory: &MemoryStore| memory.put_value("items", json!({"id": "gate", "n": 1, "note": "new"}));
    assert_eq!(transactions(&consumer(given()).before_commit(note).when(does("checked")).then_applied()).len(), 1);
}

#[test]
fn a_handler_that_only_emits_is_checked() {
    let scenario = consumer(given()).before_commit(raise).when(does("emit"));
    scenario.then_emitted(|payment: &Payment, _| assert_eq!(payment.account, "5"));
}

#[test]
fn a_false_check_outranks_a_stale_condition() {
    let given = || given().put("items", json!({"id": "copy", "n": 5}));
    consumer(given()).when(does("stale")).then_stale().redelivered().then_duplicate();
    consumer(given()).before_commit(raise).when(does("stale")).then_applied();
}

#[test]
fn the_closure_of_a_call_is_checked_and_its_handler_is_not() {
    async fn call(_: Message<String>, reads: Reads) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/mails").json(&read(&reads, &checked(), "new").await?)?;
        let call = HttpCall::idempotent(request, Duration::from_hours(1));
        Ok(call.then(async |_, reads| Ok(copy(read(&reads, &checked(), "gate").await?))))
    }
    let given = given().strict().setting("MAIL_URL", "https://mail.test");
    let scenario = given.function(|env| env.consumer("mail", ()).http(env.provider("MAIL")).on_type("Step", call));
    // The first transaction stores the call.
    scenario.kit().store().on(Operation::Transact, oncebox_testing::Fault::Pass);
    let scenario = scenario.before_commit(raise).when(does("call")).then_applied();
    assert_eq!(scenario.kit().provider("MAIL").requests().len(), 1);

    let checks = transactions(&scenario).concat().into_iter().filter_map(|action| action.condition_check);
    let keys: Vec<_> =
        checks.filter(|check| check.table_name == "items").map(|check| check.key["id"].clone()).collect();
    assert_eq!(keys, [text("gate"), text("gate")]);
    scenario.then_has("items", "copy", json!({"n": 5}));
}

#[test]
fn the_error_for_too_many_actions_counts_the_checks() {
    consumer(given()).when(does("98")).then_applied();
    consumer(given())
        .when(does("99"))
        .then_quarantined(Reason::Permanent, "101 actions are more than the 100")
        .then_quarantined(Reason::Permanent, "only read from checked tables are 99 of them");
}

#[test]
fn an_incomplete_check_is_reported() {
    let mut wide: Value = (0..200).map(|n| (format!("a{n}"), n)).collect();
    (wide["id"], wide["n"]) = ("gate".into(), 1.into());
    let scenario = consumer(given().put("items", wide)).when(does("wide")).then_applied();
    assert_eq!(scenario.kit().mistakes(), ["guard-dropped"]);
}

#[test]
fn a_write_by_the_arn_gets_no_second_action_but_a_report() {
    let scenario = consumer(given()).when(does("arn"));
    assert!(transactions(&scenario).concat().iter().all(|action| action.condition_check.is_none()));
    assert_eq!(scenario.kit().mistakes(), ["guard-dropped"]);
}

#[test]
fn the_events_of_a_batch_share_the_check_of_their_item() {
    async fn order(event: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
        let price = read(&reads, &checked(), "gate").await?;
        Ok(Effects::new().apply(plain().insert(json!({"id": event.id(), "n": price}))))
    }
    let scenario = given().function(|env| env.consumer("orders", ()).on_type("Step", order)).before_commit(raise);
    let scenario = scenario.when_batch((0..10).map(|_| does("order"))).then_verdicts(["applied"; 10]);
    assert!(scenario.kit().memory().values::<Gate>("items").iter().all(|item| item.n == 5));
    assert_eq!(transactions(&scenario).len(), 2);
}
