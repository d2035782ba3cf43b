//! A commit checks every read of its handler, unless that is unchecked. A read that it cannot check stops it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oncebox::call::ClientCall;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{CancelCode, CancelReason, Database, Store};
use oncebox::effect::Upsert;
use oncebox::prelude::*;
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
    checked().unchecked()
}

fn checked() -> Table {
    Table::new("items", ["id"])
}

async fn read(reads: &Reads, table: &Table, id: &str) -> Result<i64, HandlerError> {
    Ok(reads.get_item::<Gate>(table, id).await?.map_or(-1, |gate| gate.n))
}

fn copy(n: i64) -> Effects {
    Effects::new().apply(plain().item("copy").set("n", n).or_create())
}

async fn handle(how: Message<String>, reads: Reads, database: Database) -> Result<Effects, HandlerError> {
    Ok(match how.as_str() {
        "checked" => copy(read(&reads, &checked(), "gate").await?),
        "checked again" => copy(read(&reads, &plain().checked(), "gate").await?),
        "other reads" => copy(read(&Reads::new(database), &checked(), "gate").await?),
        "outbox" => {
            copy(Outbox::new(database, "outbox", "/test").get_item::<Gate>(&checked(), "gate").await?.unwrap().n)
        }
        "no write at 1" => match read(&reads, &checked(), "gate").await? {
            1 => Effects::new(),
            n => copy(n),
        },
        "plain" => copy(read(&reads, &plain(), "gate").await?),
        "by hand" => copy(read(&reads, &plain(), "gate").await?).apply(plain().item("gate")),
        "by hand too" => copy(read(&reads, &checked(), "gate").await?).apply(checked().item("gate")),
        "missing" => copy(read(&reads, &checked(), "new").await?),
        "twice" => copy(read(&reads, &checked(), "gate").await?.max(read(&reads, &checked(), "gate").await?)),
        "list" => copy(reads.all::<Gate>(checked().list("gate")).await?[0].n),
        "plain list" => copy(reads.all::<Gate>(plain().list("gate")).await?[0].n),
        "other list" => {
            copy(Reads::new(database).all::<Gate>(checked().guarded_by(&checked(), "n").list("gate")).await?[0].n)
        }
        "scan" => copy(reads.all::<Gate>(checked().scan()).await?[0].n),
        "index" => copy(reads.all::<Gate>(checked().list(1).index("by_n", ["n"])).await?[0].n),
        "value" => copy(reads.get_item::<Value>(&checked(), "gate").await?.unwrap()["n"].as_i64().unwrap()),
        "missing value" => copy(reads.get_item::<Value>(&checked(), "new").await?.map_or(-1, |_| 7)),
        "get" | "plain get" => {
            let table = if *how == "get" { checked() } else { plain() };
            copy(reads.get(&table, "gate").await?.unwrap()["n"].as_n().unwrap().parse()?)
        }
        "floor" | "plain floor" => {
            let table = if *how == "floor" { checked() } else { plain() };
            copy(read(&reads, &table, "gate").await?).apply(plain().item("gate").subtract("n", 1).leaving_at_least(0))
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
        "wide" => {
            let wide: Value = reads.get_item(&plain(), "gate").await?.unwrap();
            copy(wide["n"].as_i64().unwrap()).apply(plain().item("gate"))
        }
        count => {
            for id in 0..count.parse::<u32>()? {
                read(&reads, &checked(), &id.to_string()).await?;
            }
            copy(0)
        }
    })
}

fn given() -> Given {
    Given::new().table("items", ["id"]).put("items", json!({"id": "gate", "n": 1})).index("items", "by_n", ["n"])
}

fn consumer(given: Given) -> Scenario<Consumer> {
    given.function(|env| env.consumer("gates", env.database()).on_type("Step", handle))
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
fn a_read_by_key_holds_at_the_commit_unless_it_is_unchecked() {
    let holds =
        ["checked", "checked again", "by hand", "by hand too", "twice", "floor", "sdk put", "other reads", "outbox"];
    let unchecked = ["plain", "plain list", "plain get", "plain floor"];
    for (how, n) in holds.map(|how| (how, 5)).into_iter().chain(unchecked.map(|how| (how, 1))) {
        let scenario = consumer(given().strict()).before_commit(raise).when(does(how)).then_applied();
        assert_eq!(scenario.kit().memory().value::<Value>("items", "copy").unwrap()["n"], n, "{how}");
    }
}

#[test]
fn a_read_that_no_commit_can_check_stops_the_event_until_it_is_allowed() {
    let causes = [
        ("list", "declare the table with .guarded_by("),
        ("other list", "use the one that the handler or closure receives"),
        ("scan", "with a scan"),
        ("index", "through an index"),
        ("value", "read it into a plain struct"),
        ("get", "read it into a plain struct"),
    ];
    for (how, cause) in causes {
        let stopped = consumer(given()).when(does(how)).then_transient(cause).then_transient("from table \"items\"");
        assert_eq!(
            stopped.then_transient("table.unchecked()").then_nothing_written().kit().mistakes(),
            ["unchecked-read"]
        );
        consumer(given().strict().setting("ALLOW_MISTAKES", "unchecked-read")).when(does(how)).then_applied();
    }
}

#[test]
fn a_missing_item_is_checked_whatever_its_type_is() {
    let create = |memory: &MemoryStore| memory.put_value("items", json!({"id": "new"}));
    let scenario = consumer(given().setting("ALLOW_MISTAKES", "unchecked-read")).before_commit(create);
    scenario.when(does("missing value")).then_has("items", "copy", json!({"n": 7}));
    consumer(given().strict()).when(does("missing value")).then_applied();
}

#[test]
fn an_effect_on_a_single_item_cannot_follow_a_checked_read() {
    async fn view(_: Message<String>, (reads, table): (Reads, Table)) -> Result<Upsert, HandlerError> {
        let n = read(&reads, &table, "gate").await?;
        Ok(Upsert::if_newer("items", item([("id", text("copy"))]), 1).set("n", oncebox_testing::number(n)))
    }
    let with =
        |table| given().function(|env| env.consumer("view", (Reads::new(env.database()), table)).on_type("Step", view));
    let stopped =
        with(checked()).when(does("")).then_transient("take Reads, and return Effects").then_nothing_written();
    assert_eq!(stopped.kit().mistakes(), ["unchecked-read"]);
    with(plain()).when(does("")).then_applied();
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
fn a_handler_that_decides_to_write_nothing_is_checked() {
    consumer(given()).before_commit(raise).when(does("no write at 1")).then_has("items", "copy", json!({"n": 5}));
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
fn the_closure_of_a_call_is_checked_even_with_the_reads_of_its_handler() {
    async fn call(_: Message<String>, reads: Reads) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/mails").json(&read(&reads, &plain(), "new").await?)?;
        let call = HttpCall::idempotent(request, Duration::from_hours(1));
        Ok(call.then(move |_, _| {
            let reads = reads.clone();
            async move { Ok(copy(read(&reads, &checked(), "gate").await?)) }
        }))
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
fn the_closure_of_a_call_cannot_decide_by_a_checked_table_what_to_send() {
    let run = |given: Given, how: &'static str, has_then: bool| {
        let sent = Arc::new(AtomicUsize::new(0));
        let call = move |_: Message<String>, reads: Reads, (database, sent): (Database, Arc<AtomicUsize>)| async move {
            let call = ClientCall::not_idempotent("bank", OnUnknown::Quarantine, move || async move {
                let amount = match how {
                    "checked" => read(&reads, &checked(), "gate").await?,
                    "other reads" => read(&Reads::new(database), &checked(), "gate").await?,
                    "list" => reads.all::<Gate>(checked().list("gate")).await?[0].n,
                    _ => read(&reads, &plain(), "gate").await?,
                };
                sent.fetch_add(1, Ordering::Relaxed);
                Ok(amount)
            });
            Ok::<_, HandlerError>(if has_then {
                call.then(|paid, _| async move { Ok(copy(paid.json()?)) })
            } else {
                call
            })
        };
        let state = |env: &Env| (env.database(), Arc::clone(&sent));
        let scenario = given.function(|env| env.consumer("bank", state(env)).on_type("Step", call)).when(does("pay"));
        (scenario.kit().mistakes(), sent.load(Ordering::Relaxed))
    };
    for how in ["checked", "other reads", "list"] {
        assert_eq!(run(given(), how, true), (vec!["read-before-call"], 0), "{how}");
    }
    assert_eq!(run(given(), "plain", true), (vec![], 1));
    assert_eq!(run(given(), "checked", false), (vec![], 1));
    assert_eq!(run(given().setting("ALLOW_MISTAKES", "read-before-call"), "checked", true), (vec![], 1));
}

#[test]
fn a_put_after_too_many_reads_with_another_reads_keeps_its_guard() {
    let handle = async |_: Message<String>, database: Database| {
        let reads = Reads::new(database);
        for id in 0..150 {
            read(&reads, &checked(), &id.to_string()).await?;
        }
        let n = read(&reads, &checked(), "gate").await?;
        Ok::<_, HandlerError>(Effects::new().apply(checked().replace(json!({"id": "gate", "n": n + 1}))))
    };
    let given = given().setting("ALLOW_MISTAKES", "too-many-checks");
    let scenario = given.function(|env| env.consumer("gates", env.database()).on_type("Step", handle));
    scenario.before_commit(raise).when(does("count")).then_applied().then_has("items", "gate", json!({"n": 6}));
}

#[test]
fn too_many_checks_stop_the_event_and_are_dropped_if_that_is_allowed() {
    consumer(given()).when(does("98")).then_applied();
    let stopped = consumer(given()).when(does("99")).then_transient("the checks of 99 items").then_nothing_written();
    assert_eq!(stopped.kit().mistakes(), ["too-many-checks"]);
    let allowed = consumer(given().setting("ALLOW_MISTAKES", "too-many-checks")).when(does("99")).then_applied();
    assert_eq!(transactions(&allowed).concat().len(), 2);
}

#[test]
#[ignore = "it measures time"]
fn ten_times_the_reads_are_refused_in_ten_times_the_time() {
    for reads in ["1000", "10000"] {
        let (scenario, start) = (consumer(given()), std::time::Instant::now());
        let scenario = scenario.when(does(reads));
        println!("{reads} reads: {:?}", start.elapsed());
        assert_eq!(scenario.kit().mistakes(), ["too-many-checks"]);
    }
}

#[test]
fn an_item_that_is_read_by_name_and_by_arn_gets_one_check() {
    #[derive(Deserialize)]
    struct Note {
        note: Option<String>,
    }
    async fn both(_: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
        let note: Note = reads.get_item(&Table::new(ARN, ["id"]), "gate").await?.unwrap();
        Ok(copy(read(&reads, &checked(), "gate").await? + i64::from(note.note.is_some())))
    }
    let gate = json!({"id": "gate", "n": 1});
    let note = |memory: &MemoryStore| {
        [ARN, "items"].iter().for_each(|table| memory.put_value(table, json!({"id": "gate", "n": 1, "note": "new"})));
    };
    let scenario =
        given().table(ARN, ["id"]).put(ARN, gate).function(|env| env.consumer("c", ()).on_type("Step", both));
    let scenario = scenario.before_commit(note).when(does("")).then_has("items", "copy", json!({"n": 2}));
    assert!(transactions(&scenario).iter().all(|actions| actions.len() == 3));
}

#[test]
fn the_error_of_a_busy_check_names_its_table_and_the_remedy() {
    let codes = [CancelCode::None, CancelCode::None, CancelCode::TransactionConflict];
    let conflict = oncebox_testing::Fault::Cancelled(codes.map(CancelReason::new).into());
    let scenario = consumer(given()).with_constant_fault(conflict).when(does("checked"));
    scenario.then_transient("table \"items\" that this commit has only read").then_transient("table.unchecked()");
}

#[test]
fn an_incomplete_check_is_reported() {
    let mut wide: Value = (0..200).map(|n| (format!("a{n}"), n)).collect();
    (wide["id"], wide["n"]) = ("gate".into(), 1.into());
    let scenario = consumer(given().put("items", wide)).when(does("wide"));
    assert_eq!(scenario.kit().mistakes(), ["guard-dropped"]);
}

#[test]
fn a_write_by_the_arn_is_stopped_or_gets_no_second_action() {
    let allowed = consumer(given().setting("ALLOW_MISTAKES", "guard-dropped")).when(does("arn"));
    assert!(matches!(&transactions(&allowed)[0][..], [_, _, last] if last.update.is_some()));
    let scenario = consumer(given()).when(does("arn")).then_nothing_written();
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
