//! A parent names the rows of its last commit, and the code of the user does not notice that. `tests/sim/tests/lists` has the races.

use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem, Update};
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{CancelCode, Item, Write};
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{
    Fault, Given, MemoryStore, Operation, Scenario, ScriptedStore, SqsMessage, database, number, text,
};
use oncebox_tests::write_only;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const LAST_ROWS: &str = "oncebox_last_rows";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Team {
    id: String,
    changes: i64,
}

#[derive(Deserialize)]
struct Member {}

fn teams() -> Table {
    Table::new("teams", ["id"])
}

fn rows(table: &str) -> Table {
    Table::new(table, ["team", "n"]).guarded_by(&teams(), "changes")
}

fn member(n: u8) -> Write {
    rows("members").insert(json!({"team": "t", "n": n}))
}

fn raise() -> Write {
    teams().item("t").add("changes", 1).or_create()
}

fn join(n: u8) -> Transaction {
    Transaction::new().apply(member(n)).apply(raise())
}

fn sdk_put(item: Item) -> TransactWriteItem {
    TransactWriteItem::builder().put(Put::builder().table_name("teams").set_item(Some(item)).build().unwrap()).build()
}

async fn handle(how: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
    let effects = Effects::new();
    let unchecked = teams().unchecked();
    Ok(match how.as_str() {
        "join" => effects.apply(member(1)).apply(member(2)).apply(raise()),
        "invite" => effects.apply(rows("invitations").item(("t", 7)).delete()).apply(raise()),
        "update of the SDK" => {
            let update = Update::builder().table_name("teams").key("id", text("t"));
            let update = update.update_expression("SET changes = changes + :one");
            effects.apply(member(3)).update(update.expression_attribute_values(":one", number(1)).build()?)
        }
        "put of a strict struct" => {
            let team: Team = reads.get_item(&teams(), "t").await?.unwrap();
            effects.apply(member(3)).apply(teams().put(Team { changes: team.changes + 1, ..team }))
        }
        "put of a map" => {
            let mut team: Value = reads.get_item(&unchecked, "t").await?.unwrap();
            assert_eq!(team, json!({"id": "t", "changes": 1}));
            team["changes"] = json!(5);
            effects.apply(teams().put(team))
        }
        "put of the SDK" => {
            let mut team = reads.get(&unchecked, "t").await?.unwrap();
            assert!(!team.contains_key(LAST_ROWS));
            team.insert("changes".into(), number(5));
            effects.write(sdk_put(team))
        }
        "replace" => {
            reads.get_item::<Team>(&teams(), "t").await?;
            effects.apply(teams().replace(json!({"id": "t", "changes": 5})))
        }
        "set blindly" => effects.apply(member(3)).apply(teams().item("t").set("changes", 9)),
        _ => panic!("{}", how.as_str()),
    })
}

fn step(how: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(how).to_string())
}

fn consumer(given: Given) -> Scenario<Consumer> {
    let given = given.table("teams", ["id"]).table("members", ["team", "n"]).table("invitations", ["team", "n"]);
    given.function(|env| env.consumer("club", ()).on_type("Step", handle))
}

fn memory() -> MemoryStore {
    MemoryStore::new().table("teams", ["id"]).table("members", ["team", "n"])
}

fn attribute(memory: &MemoryStore) -> Option<AttributeValue> {
    memory.item("teams", ["t"]).unwrap().remove(LAST_ROWS)
}

/// Returns the sort keys that the parent names, by their tables.
fn named(memory: &MemoryStore) -> Value {
    let attribute: Value = oncebox::dynamodb::from_item(attribute(memory).unwrap().as_m().unwrap()).unwrap();
    attribute["tables"].clone()
}

/// Lets another process add a member before the next transaction.
fn join_first(store: &ScriptedStore, memory: &MemoryStore, n: u8) {
    let ids = database(memory.clone());
    // Both processes count their ids.
    (0..100 * usize::from(n)).for_each(|_| _ = ids.new_id());
    let other = Outbox::new(ids, "outbox", "/other");
    store.before(Operation::Transact, move || async move {
        drop(tokio::spawn(async move { other.commit(join(n)).await.unwrap() }).await)
    });
}

#[test]
fn a_commit_replaces_the_entries_of_its_tables_and_copies_the_others() {
    for how in ["update of the SDK", "put of a strict struct"] {
        let scenario = consumer(Given::new().strict()).when(step("join")).then_applied();
        assert_eq!(named(scenario.kit().memory()), json!({"members": [1, 2]}));
        let scenario = scenario.when(step("invite")).then_applied().when(step(how)).then_applied();
        assert_eq!(named(scenario.kit().memory()), json!({"members": [3], "invitations": [7]}), "{how}");
        assert_eq!(scenario.kit().memory().values::<Value>("teams"), [json!({"id": "t", "changes": 3})]);
    }
}

#[test]
fn only_a_replacement_of_a_parent_that_was_read_erases_the_attribute() {
    for how in ["put of a map", "put of the SDK", "replace"] {
        let scenario = consumer(Given::new().strict()).when(step("join")).then_applied();
        let before = attribute(scenario.kit().memory());
        let scenario = scenario.when(step(how)).then_has("teams", "t", json!({"changes": 5}));
        assert_eq!(attribute(scenario.kit().memory()), before.filter(|_| how != "replace"), "{how}");
    }
}

#[test]
fn the_read_of_the_library_does_not_make_a_blind_write_a_raise() {
    let scenario = consumer(Given::new()).when(step("join")).then_applied();
    scenario.when(step("set blindly")).then_quarantined(Reason::Permanent, "changes that attribute in another way");
}

#[test]
fn a_parent_whose_number_is_null_gets_the_attribute_too() {
    let scenario = consumer(Given::new().strict());
    scenario.kit().memory().put_value("teams", json!({"id": "t", "changes": null}));
    let scenario = scenario.when(step("join")).then_has("teams", "t", json!({"changes": 1}));
    assert_eq!(named(scenario.kit().memory()), json!({"members": [1, 2]}));
}

#[tokio::test(start_paused = true)]
async fn a_commit_reads_a_changed_parent_again_by_itself() {
    let memory = memory();
    let store = ScriptedStore::new(memory.clone());
    join_first(&store, &memory, 1);
    Outbox::new(database(store.clone()), "outbox", "/club").commit(join(2)).await.unwrap();
    assert_eq!((memory.items("members").len(), named(&memory)), (2, json!({"members": [2]})));
    assert_eq!(store.calls().iter().filter(|call| call.operation == Operation::Transact).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn after_a_conflict_no_guard_is_sent_that_the_winner_has_made_false() {
    for lists in [false, true] {
        let memory = memory();
        let store = ScriptedStore::new(memory.clone());
        join_first(&store, &memory, 1);
        store.on(Operation::Transact, Fault::cancelled([CancelCode::None, CancelCode::TransactionConflict]));
        let decide = async |reads: Reads| {
            if lists {
                reads.all::<Member>(rows("members").list("t")).await?;
            }
            Ok::<_, Error>((join(2), ()))
        };
        Outbox::new(database(store.clone()), "outbox", "/club").run(decide).await.unwrap();
        assert_eq!((memory.items("members").len(), named(&memory)), (2, json!({"members": [2]})));
        assert_eq!(store.calls().iter().filter(|call| call.operation == Operation::Transact).count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_outdated_list_of_an_earlier_closure_still_fails_the_commit() {
    let memory = memory();
    let store = ScriptedStore::new(memory.clone());
    let database = database(store.clone());
    let outbox = Outbox::new(database.clone(), "outbox", "/club");
    outbox.commit(join(0)).await.unwrap();
    join_first(&store, &memory, 1);
    let request = async {
        let count = async |reads: Reads| {
            Ok::<_, Error>((Transaction::new(), reads.all::<Member>(rows("members").list("t")).await?.len()))
        };
        assert_eq!(outbox.run(count).await.unwrap(), 1);
        outbox.commit(join(2)).await
    };
    let result = database.reporting(request).await;
    assert!(matches!(result, Err(CommitError::Unavailable(_))), "{result:?}");
    assert_eq!(memory.items("members").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_false_condition_returns_the_parent_without_the_attribute() {
    let outbox = Outbox::new(database(memory()), "outbox", "/club");
    outbox.commit(join(0)).await.unwrap();
    let result = outbox.commit(Transaction::new().apply(member(1)).apply(raise().if_absent())).await;
    let Err(CommitError::ConditionFailed { index: 1, item: Some(parent) }) = result else { panic!("{result:?}") };
    assert!(parent.contains_key("changes") && !parent.contains_key(LAST_ROWS));
}

#[tokio::test(start_paused = true)]
async fn the_first_write_names_a_missing_permission() {
    let memory = memory();
    let error = Outbox::new(database(write_only(memory.clone())), "outbox", "/club").commit(join(0)).await.unwrap_err();
    assert!(format!("{error:?}").contains("needs dynamodb:GetItem on that table and on its parents"), "{error:?}");
    assert_eq!(memory.items("members"), []);
}

#[tokio::test(start_paused = true)]
async fn the_first_list_and_the_first_write_ask_for_a_row() {
    let (memory, rows) = (memory(), rows("members"));
    // The type of these keys is not that of the key which is asked for.
    memory.put_value("members", json!({"team": "t", "n": 9}));
    let store = ScriptedStore::new(memory);
    let outbox = Outbox::new(database(store.clone()), "outbox", "/club");
    let gets =
        || store.calls().iter().filter(|call| call.operation == Operation::Get && call.table == "members").count();
    let count =
        async |reads: Reads| Ok::<_, Error>((Transaction::new(), reads.all::<Member>(rows.list("t")).await?.len()));
    assert_eq!((outbox.run(count).await.unwrap(), gets()), (1, 1));
    outbox.commit(join(0)).await.unwrap();
    assert_eq!(gets(), 2);

    // A commit does not repeat the wait of its list.
    outbox.run(async |reads| count(reads).await.map(|_| (join(1), ()))).await.unwrap();
    assert_eq!(gets(), 3);
}
