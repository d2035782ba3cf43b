//! `set`, `add` and `subtract` change an existing item, and create one only if the code says so.

use axum::Router;
use axum::routing::post;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::Write;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Operation, Scenario, SqsMessage, Subscription};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const REMEDY: &str = ".or_create()";

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn given() -> Given {
    Given::new().strict().table("accounts", ["id"]).put("accounts", json!({"id": "b", "cents": 100}))
}

fn debit(id: &str) -> Write {
    accounts().item(id).subtract("cents", 1)
}

fn about(id: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(id).to_string())
}

fn consumer(given: Given, effects: fn(&str) -> Effects) -> Scenario<Consumer> {
    let handle = move |id: Message<String>| async move { Ok::<_, HandlerError>(effects(&id)) };
    given.function(|env| env.consumer("billing", ()).on_type("Step", handle))
}

fn rows(scenario: &Scenario<Consumer>) -> Vec<Value> {
    scenario.kit().memory().values("accounts")
}

fn transactions(scenario: &Scenario<Consumer>) -> usize {
    scenario.kit().store().calls().iter().filter(|call| call.operation == Operation::Transact).count()
}

#[test]
fn a_change_of_a_missing_item_is_retried_whatever_its_conditions_mean() {
    let all: [fn(&str) -> Effects; 6] = [
        |id| Effects::new().apply(debit(id)),
        |id| Effects::new().apply(accounts().item(id).set("name", "Ann").remove("note")),
        |id| Effects::new().apply_or(debit(id).if_ne("status", "closed"), OnConditionFailed::Stale),
        |id| Effects::new().apply_or(debit(id).if_none("closed_at"), OnConditionFailed::Permanent("closed".into())),
        |id| Effects::new().apply_or(debit(id).leaving_at_least(-5), OnConditionFailed::Stale),
        |id| {
            let write = accounts().folding().item(id).set("name", "Ann").if_ne("status", "closed");
            Effects::new().apply_or(write, OnConditionFailed::Stale)
        },
    ];
    for effects in all {
        let scenario = consumer(given(), effects).when(about("a")).then_transient(REMEDY).then_nothing_written();
        assert_eq!(transactions(&scenario), 1);
        scenario.when(about("b")).then_applied();
    }
}

#[test]
fn a_condition_that_is_false_keeps_its_meaning() {
    let all: [fn(&str) -> Effects; 4] = [
        |id| Effects::new().apply_or(debit(id).if_exists(), OnConditionFailed::Stale),
        |id| Effects::new().apply_or(debit(id).leaving_at_least(0), OnConditionFailed::Stale),
        |_| Effects::new().apply_or(debit("b").if_ne("cents", 100), OnConditionFailed::Stale),
        |id| Effects::new().apply(debit(id)).apply_or(debit("b").if_eq("cents", 0), OnConditionFailed::Stale),
    ];
    for effects in all {
        let scenario = consumer(given(), effects).when(about("a")).then_stale();
        assert_eq!(rows(&scenario), [json!({"id": "b", "cents": 100})]);
    }
}

#[test]
fn or_create_if_absent_and_a_read_let_a_change_create_its_item() {
    let all: [fn(&str) -> Effects; 2] =
        [|id| Effects::new().apply(debit(id).or_create()), |id| Effects::new().apply(debit(id).if_absent())];
    for effects in all {
        consumer(given(), effects).when(about("a")).then_applied().then_has("accounts", "a", json!({"cents": -1}));
    }
    let after_read = async |id: Message<String>, reads: Reads| {
        reads.get_item::<IgnoredAny>(&accounts(), &*id).await?;
        Ok::<_, HandlerError>(Effects::new().apply(debit(&id)))
    };
    let scenario = given().function(|env| env.consumer("billing", ()).on_type("Step", after_read));
    scenario.when(about("a")).then_applied().then_has("accounts", "a", json!({"cents": -1}));
}

#[test]
fn a_removal_and_a_delete_need_no_item() {
    let effects =
        |id: &str| Effects::new().apply(accounts().item(id).remove("note")).apply(accounts().item("c").delete());
    assert_eq!(rows(&consumer(given(), effects).when(about("a")).then_applied()).len(), 1);
}

#[test]
fn the_read_of_a_parent_by_a_list_does_not_let_the_code_create_it() {
    let join = async |id: Message<String>, reads: Reads| {
        let cards = Table::new("cards", ["account", "n"]).guarded_by(&accounts(), "changes");
        let n = reads.all::<IgnoredAny>(cards.list(&*id)).await?.len();
        let insert = cards.insert(json!({"account": *id, "n": n}));
        Ok::<_, HandlerError>(Effects::new().apply(insert).apply(accounts().item(&*id).add("changes", 1)))
    };
    let given = given().table("cards", ["account", "n"]);
    let scenario = given.function(|env| env.consumer("cards", ()).on_type("Step", join));
    scenario.when(about("a")).then_transient(REMEDY).then_nothing_written().when(about("b")).then_applied();
}

#[test]
fn in_a_shared_transaction_only_the_event_with_the_missing_item_fails() {
    let transfer = |id: &str| {
        let credit = accounts().item(id).add("cents", 1);
        Effects::new().apply_or(debit("b").leaving_at_least(0), OnConditionFailed::Stale).apply(credit)
    };
    let batch = (0..20).map(|n| about(if n % 5 == 2 { "a" } else { "c" }));
    let scenario = consumer(given().put("accounts", json!({"id": "c"})), transfer).when_batch(batch);
    assert_eq!(rows(&scenario), [json!({"id": "b", "cents": 84}), json!({"id": "c", "cents": 16})]);
    assert_eq!(scenario.kit().memory().items("inbox").len(), 16);
    assert!(transactions(&scenario) < 12, "{} transactions", transactions(&scenario));
}

#[test]
fn a_batch_for_a_missing_item_needs_no_more_transactions_than_with_if_exists() {
    let all: [fn(&str) -> Effects; 2] =
        [|id| Effects::new().apply(debit(id)), |id| Effects::new().apply(debit(id).if_exists())];
    let [implied, stated] =
        all.map(|effects| transactions(&consumer(given(), effects).when_batch((0..20).map(|_| about("a")))));
    assert!(implied <= stated, "{implied} and {stated} transactions");
}

#[derive(Serialize, Deserialize)]
struct Opened {
    id: String,
}
oncebox::event!(Opened = "Opened", aggregate "Account", id id);

#[derive(Serialize, Deserialize)]
struct Spent {
    id: String,
}
oncebox::event!(Spent = "Spent", aggregate "Account", id id);

#[test]
fn slow_an_early_event_is_applied_later_and_one_for_a_deleted_item_is_quarantined_with_the_remedy() {
    fn billing(env: &Env) -> impl Function {
        type Handled = Result<Effects, HandlerError>;
        let open = |id: &str| Effects::new().apply(accounts().insert(json!({"id": id, "cents": 10})));
        env.consumer("billing", ())
            .on(move |event: Message<Opened>| async move { Handled::Ok(open(&event.id)) })
            .on(async |event: Message<Spent>| Handled::Ok(Effects::new().apply(debit(&event.id))))
    }
    // Each run retries the last event for two days.
    let system = || given().system().function(billing, Subscription::all());
    oncebox_tests::case(system().seeds([0, 1, 100]), system()).run(|run| {
        ["a", "a", "deleted"].into_iter().for_each(|id| run.publish(&Spent { id: id.into() }));
        run.wait(std::time::Duration::from_secs(5));
        run.publish(&Opened { id: "a".into() });
        run.settle();
        assert_eq!(
            (run.item("accounts", "a"), run.item("accounts", "deleted")),
            (json!({"id": "a", "cents": 8}), Value::Null)
        );
        let details = Vec::from_iter(run.quarantined().into_iter().map(|message| message.detail));
        assert!(
            matches!(&details[..], [detail] if detail.contains(REMEDY) && detail.contains("accounts")),
            "{details:?}"
        );
    });
}

#[test]
fn a_producer_gets_the_remedy_and_a_route_answers_409() {
    let commit = async |outbox: &Outbox| outbox.commit(Transaction::new().apply(debit("b")).apply(debit("a"))).await;
    given().producer(|kit| kit.outbox()).when_called(commit).then_nothing_written().then_returned(|result| {
        let error = result.as_ref().unwrap_err();
        assert!(
            matches!(error, CommitError::MissingItem { index: 1, .. }) && error.to_string().contains(REMEDY),
            "{error}"
        );
    });

    let pay = async |commit: Commit| commit.run(async |_| Ok((Transaction::new().apply(debit("a")), ()))).await;
    let api = given()
        .producer_function(|env| env.router("api", Router::new().route("/", post(pay))))
        .when_requested(HttpRequest::post("/", ()).key("k"))
        .then_status(409);
    assert_eq!(api.body()["type"], "urn:oncebox:missing-item");
    assert_eq!(api.kit().memory().items("accounts").len(), 1);
}

#[test]
fn a_missing_parent_is_reported_with_the_position_of_the_write_that_needs_it() {
    let clubs = Table::new("clubs", ["pk"]);
    let teams = Table::new("teams", ["pk", "sk"]).guarded_by(&clubs, "changes");
    let members = Table::new("members", ["pk", "sk"]).guarded_by(&teams, ("TEAM", "changes"));
    let (club, team) = (json!({"pk": "t"}), json!({"pk": "t", "sk": "TEAM"}));
    let rows = || {
        let leave = Transaction::new().apply(debit("b")).apply(members.item(("t", "ann")).delete());
        leave.apply(members.insert(json!({"pk": "t", "sk": "bob"})))
    };
    for (stored, transaction, expected) in [
        (("clubs", &club), rows(), (2, "teams")),
        (("teams", &team), rows(), (2, "clubs")),
        (("clubs", &club), rows().apply(teams.item(&team).set("motto", "go")), (3, "teams")),
    ] {
        let given = given().table("clubs", ["pk"]).table("teams", ["pk", "sk"]).table("members", ["pk", "sk"]);
        let producer = given.put(stored.0, stored.1).producer(|kit| kit.outbox());
        producer.when_called(async |outbox| outbox.commit(transaction).await).then_returned(|result| {
            let Err(CommitError::MissingItem { index, table }) = result else { panic!("{result:?}") };
            assert_eq!((*index, table.as_str()), expected);
        });
    }
}

#[test]
fn none_in_the_key_of_an_index_is_named_with_its_remedies_which_work() {
    let given = || given().index("accounts", "by_courier", ["courier"]);
    let all: [fn(&str) -> Effects; 2] = [
        |id| Effects::new().apply(accounts().item(id).set("courier", None::<String>)),
        |_| Effects::new().apply(accounts().insert(json!({"id": "a", "courier": null}))),
    ];
    for effects in all {
        let scenario = consumer(given(), effects).when(about("b"));
        let parts = [r#"NULL in "courier""#, ".remove(name)", "skip_serializing_if", r#"index "by_courier""#];
        parts.into_iter().fold(scenario, Scenario::<Consumer>::then_transient);
    }
    consumer(given(), |id| Effects::new().apply(accounts().item(id).remove("courier"))).when(about("b")).then_applied();
}
