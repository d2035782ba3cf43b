//! The number of a parent stands for the list of its rows.

use std::panic::{AssertUnwindSafe, catch_unwind};

use aws_sdk_dynamodb::types::Update;
use futures::FutureExt;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::Store;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, MemoryStore, Operation, Run, Scenario, SqsMessage, item, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Teams and their members, in two tables or in one.
#[derive(Clone)]
struct Club {
    teams: Table,
    members: Table,
    team: Value,
}

#[derive(Serialize, Deserialize)]
struct Member {
    pk: String,
    sk: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Team {
    is_archived: bool,
}

#[derive(Serialize, Deserialize)]
struct Counted {
    pk: String,
    changes: i64,
}

#[derive(Serialize, Deserialize)]
struct Key {
    pk: String,
}

fn two_tables() -> Club {
    let teams = Table::new("teams", ["pk"]).folding();
    Club { members: Table::new("rows", ["pk", "sk"]).guarded_by(&teams, "changes"), teams, team: json!({"pk": "t"}) }
}

fn one_table() -> Club {
    let rows = Table::new("rows", ["pk", "sk"]);
    Club { members: rows.guarded_by(&rows, ("TEAM", "changes")), teams: rows, team: json!({"pk": "t", "sk": "TEAM"}) }
}

fn given(club: &Club) -> Given {
    without_parent().put(club.teams.name(), &club.team)
}

fn without_parent() -> Given {
    Given::new().table("teams", ["pk"]).table("rows", ["pk", "sk"])
}

fn step(how: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(how).to_string())
}

async fn handle(how: Message<String>, reads: Reads, club: Club) -> Result<Effects, HandlerError> {
    let Club { teams, members, team } = &club;
    let list = || reads.all::<Member>(members.list("t").begins_with("MEMBER#"));
    let row = || Effects::new().apply(members.insert(Member { pk: "t".into(), sk: format!("MEMBER#{}", how.id()) }));
    let raise = || teams.item(team).add("changes", 1).or_create();
    let counted = async |by: i64| {
        let old: Counted = reads.get_item(teams, team).await.unwrap().unwrap();
        Counted { changes: old.changes + by, ..old }
    };
    let update = |expression| {
        Update::builder().table_name("teams").key("pk", text("t")).update_expression(expression).build().unwrap()
    };
    Ok(match how.as_str() {
        "leave unless last" if list().await?.len() > 1 => {
            Effects::new().apply(members.item(("t", "MEMBER#1")).delete())
        }
        "two numbers" => {
            let invitations = Table::new("invitations", ["pk", "sk"]).guarded_by(teams, "invited");
            row().apply(invitations.insert(Member { pk: "t".into(), sk: "ann".into() }))
        }
        "another kind of item" => Effects::new().apply(members.insert(Member { pk: "t".into(), sk: "PROFILE".into() })),
        "join if empty" if list().await?.is_empty() => row(),
        "join" if !reads.get_item::<Team>(teams, team).await?.unwrap_or_default().is_archived => row(),
        "archive" if list().await?.is_empty() => {
            Effects::new().apply(teams.item(team).set("is_archived", true).or_create())
        }
        "count" => Effects::new()
            .apply(teams.item(json!({"pk": "other", "sk": "TEAM"})).set("n", list().await?.len()).or_create()),
        "count unchecked" => {
            let count = reads.all::<Value>(members.unchecked().list("t")).await?.len();
            Effects::new().apply(teams.item("other").set("n", count).or_create())
        }
        "join unless filtered" => {
            let open = members.list("t").filter(|team: Team| !team.is_archived);
            if reads.all::<Member>(open).await?.is_empty() { row().apply(raise()) } else { Effects::new() }
        }
        "list everything" => Effects::new().apply(raise().set("n", reads.all::<Value>(members.list("t")).await?.len())),
        "put the count" => Effects::new().apply(teams.put(json!({"pk": "t", "size": list().await?.len()}))),
        "SDK's put of the count" => {
            Effects::new().write(oncebox_tests::sdk_put("teams", &json!({"pk": "t", "size": list().await?.len()})))
        }

        "only the row" => row(),
        "delete unchecked" => Effects::new().apply(members.unchecked().item(("t", "MEMBER#1")).delete()),
        "delete listed" => {
            list().await?.iter().map(|row| members.item(row).delete()).fold(Effects::new(), Effects::apply)
        }
        "delete orphan" => {
            Effects::new().apply(members.item(("t", "MEMBER#1")).delete()).apply(teams.item(team).if_absent())
        }
        "check the parent" => row().apply(teams.item(team).if_ne("is_archived", true)),
        "add to another number" => row().apply(teams.item(team).add("size", 1)),
        "add to another parent" => row().apply(teams.item("other").add("changes", 1).or_create()),
        "replace blindly" => row().apply(teams.replace(json!({"pk": "t", "changes": 1}))),
        "replace unchanged" => row().apply(teams.replace(counted(0).await)),
        "put unchanged" => row().apply(teams.put(counted(0).await)),
        "put without the number" => row().apply(teams.put(reads.get_item::<Key>(teams, team).await?.unwrap())),
        "SDK's put" => row().write(oncebox_tests::sdk_put("teams", team)),
        "SDK's update" => row().update(update("SET motto = pk")),
        "by hand" => row().apply(raise()),
        "allow a new parent" => row().apply(teams.item(team).or_create()),

        "SDK's removal" => row().update(update("REMOVE motto")),
        "add zero" => row().apply(teams.item(team).add("changes", 0)),
        "subtract" => row().apply(teams.item(team).subtract("changes", 1)),
        "set blindly" => row().apply(teams.item(team).set("changes", 9)),
        "put lower" => row().apply(teams.put(counted(-1).await)),
        "require no parent" => row().apply(teams.item(team).if_absent()),

        "put higher" => row().apply(teams.put(counted(1).await)),
        "set higher" => row().apply(teams.item(team).set("changes", counted(1).await.changes)),
        "delete parent" => row().apply(teams.item(team).delete()),
        "create parent" => {
            let member = Member { pk: "new".into(), sk: "MEMBER#1".into() };
            Effects::new().apply(members.insert(member)).apply(teams.insert(json!({"pk": "new"})))
        }
        "rename" => Effects::new().apply(teams.item(team).set("name", "new")),
        "check row" => Effects::new().apply(members.item(("t", "MEMBER#1")).if_absent()),
        _ => Effects::new(),
    })
}

fn consumer(given: Given, club: Club) -> Scenario<Consumer> {
    given.function(|env| env.consumer("club", club).on_type("Step", handle))
}

fn members(memory: &MemoryStore) -> usize {
    memory.values::<Member>("rows").iter().filter(|row| row.sk.starts_with("MEMBER#")).count()
}

fn race(club: fn() -> Club, steps: [&'static str; 2], check: fn(usize, &Value)) {
    let wire = move |env: &'static Env| env.consumer("club", club()).on_type("Step", handle);
    given(&club()).strict().system().function(wire, ["Step"]).crash_at_every_request().run(|run| {
        steps.into_iter().for_each(|how| run.publish(step(how)));
        run.settle();
        let rows = run.items(club().teams.name());
        check(members(run.kit().memory()), rows.iter().find(|row| row["sk"] == club().team["sk"]).unwrap());
    });
}

#[test]
fn slow_two_events_that_find_a_list_empty_add_one_row() {
    for club in [two_tables, one_table] {
        race(club, ["join if empty"; 2], |members, team| assert_eq!((members, &team["changes"]), (1, &json!(1))));
        let batch = consumer(given(&club()).strict(), club()).when_batch([(); 10].map(|()| step("join if empty")));
        assert_eq!(members(batch.then_applied().kit().memory()), 1);
    }
}

#[test]
fn a_system_test_fails_if_a_function_writes_rows_without_the_guard() {
    for club in [two_tables, one_table] {
        let plain = move || Club { members: Table::new("rows", ["pk", "sk"]), ..club() };
        let lister = move |env: &'static Env| env.consumer("lister", club()).on_type("List", handle).ignore(["Step"]);
        let writer = move |env: &'static Env| env.consumer("writer", plain()).on_type("Step", handle).ignore(["List"]);
        let system = given(&club()).system().function(lister, ["List"]).function(writer, ["Step"]);
        let run = |how: &'static str| {
            let test = |run: &mut Run| {
                run.publish(SqsMessage::json("List", r#""count""#));
                run.publish(step(how));
            };
            catch_unwind(AssertUnwindSafe(|| system.run(test))).map_err(|panic| *panic.downcast::<String>().unwrap())
        };
        for how in ["only the row", "by hand"] {
            assert!(run(how).unwrap_err().contains(r#"declares table "rows" with guarded_by"#), "{how}");
        }
        assert_eq!(["check row", "rename", "another kind of item"].map(run), [Ok(()), Ok(()), Ok(())]);
    }
}

#[test]
fn slow_nobody_joins_an_archived_team() {
    for club in [two_tables, one_table] {
        race(club, ["join", "archive"], |members, team| assert_eq!(members == 0, team["is_archived"] == true));
    }
}

#[test]
fn a_commit_that_only_lists_checks_the_number_and_the_existence_of_the_parent() {
    let join = |memory: &MemoryStore| {
        memory.put_value("rows", json!({"pk": "t", "sk": "MEMBER#1"}));
        memory.put_value("teams", json!({"pk": "t", "changes": 1}));
    };
    for given in [given(&two_tables()), without_parent()] {
        consumer(given.strict(), two_tables()).before_commit(join).when(step("count")).then_has(
            "teams",
            "other",
            json!({"n": 1}),
        );
    }

    let rename = |memory: &MemoryStore| memory.put_value("teams", json!({"pk": "t", "name": "new"}));
    let scenario =
        consumer(given(&two_tables()), two_tables()).before_commit(rename).when(step("count")).then_applied();
    assert_eq!(scenario.kit().store().calls().iter().filter(|call| call.operation == Operation::Transact).count(), 1);
}

#[test]
fn an_unchecked_list_needs_no_parent() {
    let scenario = consumer(given(&two_tables()).strict(), two_tables()).when(step("count unchecked")).then_applied();
    assert!(
        scenario.kit().store().calls().iter().all(|call| call.operation != Operation::Get || call.table != "teams")
    );
}

#[test]
fn what_a_list_shows_of_its_own_parent_is_checked_or_stopped() {
    let archived = json!({"pk": "t", "sk": "TEAM", "is_archived": true});
    let reopen = |memory: &MemoryStore| memory.put_value("rows", json!({"pk": "t", "sk": "TEAM"}));
    let scenario = consumer(given(&one_table()).put("rows", archived).strict(), one_table()).before_commit(reopen);
    assert_eq!(members(scenario.when(step("join unless filtered")).then_applied().kit().memory()), 0);

    let stopped =
        consumer(given(&one_table()), one_table()).when(step("list everything")).then_transient("with begins_with");
    assert_eq!(stopped.kit().mistakes(), ["unchecked-read"]);
    consumer(given(&two_tables()).strict(), two_tables()).when(step("list everything")).then_applied();
}

fn with_a_member() -> Given {
    without_parent().strict().put("rows", json!({"pk": "t", "sk": "MEMBER#1"}))
}

fn with_three_changes() -> Given {
    with_a_member().put("teams", json!({"pk": "t", "changes": 3}))
}

#[test]
fn a_row_is_written_only_with_a_change_of_its_parent() {
    let by_the_library = [
        "only the row",
        "join",
        "delete unchecked",
        "delete listed",
        "check the parent",
        "add to another number",
        "add to another parent",
        "replace blindly",
        "replace unchanged",
        "put unchanged",
        "put without the number",
        "SDK's put",
        "SDK's update",
    ];
    for how in by_the_library.into_iter().chain(["by hand", "put higher", "set higher"]) {
        let scenario = consumer(with_three_changes(), two_tables()).when(step(how));
        let parent: Value = scenario.kit().memory().value("teams", "t").unwrap();
        assert_eq!(parent["changes"], 4, "{how}");
        assert!(scenario.kit().memory().item("teams", ["t"]).unwrap().contains_key("oncebox_last_rows"), "{how}");
    }
    for how in ["delete parent", "create parent"] {
        consumer(with_three_changes(), two_tables()).when(step(how)).then_applied();
    }
    let check = consumer(given(&two_tables()).strict(), two_tables()).when(step("check row")).then_applied();
    assert_eq!(check.kit().memory().values::<Value>("teams"), [json!({"pk": "t"})]);
}

#[test]
fn a_commit_that_could_restart_the_number_is_invalid() {
    for how in ["add zero", "subtract", "set blindly", "put lower", "require no parent", "SDK's removal"] {
        let scenario = consumer(with_three_changes(), two_tables()).when(step(how));
        let scenario =
            scenario.then_quarantined(Reason::Permanent, r#"must increment "changes" of its parent in table "teams""#);
        assert_eq!(members(scenario.kit().memory()), 1, "{how}");
    }
}

#[test]
fn a_new_row_waits_for_its_parent_and_creates_none() {
    for how in ["only the row", "join", "join if empty", "check the parent"] {
        let scenario = consumer(without_parent().strict(), two_tables()).when_batch([step(how), step(how)]);
        let scenario = scenario.then_transient("the parent of rows with guarded_by").then_nothing_written();
        scenario.kit().memory().put_value("teams", json!({"pk": "t"}));
        assert_eq!(
            members(scenario.retried().then_applied().kit().memory()),
            if how == "join if empty" { 1 } else { 2 }
        );
    }
    consumer(with_a_member(), two_tables()).when(step("allow a new parent")).then_has(
        "teams",
        "t",
        json!({"changes": 1}),
    );
}

#[test]
fn deleting_rows_needs_no_parent_and_creates_none() {
    for how in ["delete unchecked", "delete listed", "delete orphan"] {
        let scenario = consumer(with_a_member(), two_tables()).when(step(how)).then_applied();
        assert_eq!((members(scenario.kit().memory()), scenario.kit().memory().items("teams").len()), (0, 0), "{how}");
    }
}

#[test]
fn a_delete_follows_a_parent_that_appears_or_disappears_before_its_commit() {
    let create = |memory: &MemoryStore| memory.put_value("teams", json!({"pk": "t"}));
    let delete =
        |memory: &MemoryStore| drop(memory.delete_batch("teams", vec![item([("pk", text("t"))])]).now_or_never());
    for how in ["delete unchecked", "delete listed"] {
        let created = consumer(with_a_member(), two_tables()).before_commit(create).when(step(how));
        assert_eq!(members(created.then_has("teams", "t", json!({"changes": 1})).kit().memory()), 0);
        let deleted = consumer(with_three_changes(), two_tables()).before_commit(delete).when(step(how)).then_applied();
        assert_eq!((members(deleted.kit().memory()), deleted.kit().memory().items("teams").len()), (0, 0), "{how}");
    }
}

#[test]
fn a_parent_that_is_a_row_of_another_list_increments_that_parent_too() {
    let clubs = Table::new("clubs", ["pk"]);
    let teams = Table::new("teams", ["pk"]).guarded_by(&clubs, "changes");
    let club = Club { members: Table::new("rows", ["pk", "sk"]).guarded_by(&teams, "changes"), teams, ..two_tables() };
    for how in ["only the row", "check the parent", "by hand"] {
        let given = with_three_changes().table("clubs", ["pk"]).put("clubs", json!({"pk": "t"}));
        let scenario = consumer(given, club.clone()).when(step(how)).then_has("teams", "t", json!({"changes": 4}));
        scenario.then_has("clubs", "t", json!({"changes": 1}));
    }
    let orphan = consumer(with_a_member().table("clubs", ["pk"]), club).when(step("delete unchecked")).then_applied();
    assert_eq!(["rows", "teams", "clubs"].map(|table| orphan.kit().memory().items(table).len()), [0; 3]);
}

#[test]
fn two_tables_of_rows_each_increment_their_own_number() {
    let scenario = consumer(with_three_changes().table("invitations", ["pk", "sk"]), two_tables());
    scenario.when(step("two numbers")).then_has("teams", "t", json!({"changes": 4, "invited": 1}));
}

#[test]
fn without_a_parent_a_delete_checks_the_rows_that_it_has_listed() {
    let other_leaves = |memory: &MemoryStore| {
        drop(memory.delete_batch("rows", vec![item([("pk", text("t")), ("sk", text("MEMBER#2"))])]).now_or_never());
    };
    let with_members = |count| {
        (2..=count).fold(with_a_member(), |given, n| given.put("rows", json!({"pk": "t", "sk": format!("MEMBER#{n}")})))
    };
    let scenario = consumer(with_members(2), two_tables()).before_commit(other_leaves).when(step("leave unless last"));
    assert_eq!(members(scenario.then_applied().kit().memory()), 1);

    let long = consumer(with_members(150), two_tables()).when(step("leave unless last")).then_applied();
    assert_eq!(members(long.kit().memory()), 149);
}

#[test]
fn the_receipt_counts_the_increment_like_one_by_hand() {
    let wrote = |how| {
        let scenario = consumer(with_three_changes(), two_tables()).when(step(how).id("e-1")).then_applied();
        let row = scenario.kit().memory().items("inbox").remove(0);
        serde_json::from_str::<Value>(row["oncebox_receipt"].as_s().unwrap()).unwrap()["wrote"].as_u64().unwrap()
    };
    assert_eq!([wrote("only the row"), wrote("put unchanged")], [wrote("by hand"), wrote("put higher")]);
}

#[test]
fn events_that_add_rows_without_a_list_share_a_transaction_that_names_all() {
    for how in ["only the row", "by hand", "join", "check the parent"] {
        let scenario = consumer(with_three_changes(), two_tables()).when_batch([(); 10].map(|()| step(how)));
        let scenario = scenario.then_applied().then_has("teams", "t", json!({"changes": 13}));
        let parent = scenario.kit().memory().item("teams", ["t"]).unwrap();
        let named: Value = oncebox::dynamodb::from_item(parent["oncebox_last_rows"].as_m().unwrap()).unwrap();
        assert_eq!(named["tables"]["rows"].as_array().unwrap().len(), 10, "{how}");
    }
}

/// The library's own guard is false, which says nothing about the condition that would drop the event.
#[test]
fn a_parent_that_another_commit_has_changed_drops_no_event() {
    let handle = async |how: Message<String>, _: Reads, Club { teams, members, team }: Club| {
        let insert = members.insert(Member { pk: "t".into(), sk: format!("MEMBER#{}", how.id()) });
        let is_open = teams.item(&team).if_ne("is_archived", true);
        Ok::<_, HandlerError>(Effects::new().apply(insert).apply_or(is_open, OnConditionFailed::Stale))
    };
    let other = |memory: &MemoryStore| {
        memory.put_value("teams", json!({"pk": "t", "changes": 4, "oncebox_last_rows": {"stamp": "other"}}));
    };
    let scenario = with_three_changes().function(|env| env.consumer("club", two_tables()).on_type("Step", handle));
    scenario.before_commit(other).when(step("")).then_applied().then_has("teams", "t", json!({"changes": 5}));
}

#[test]
fn a_put_of_the_parent_does_not_erase_the_number_of_its_list() {
    let given = || given(&two_tables()).put("teams", json!({"pk": "t", "changes": 3}));
    let stopped = consumer(given(), two_tables()).when(step("put the count")).then_nothing_written();
    assert!(stopped.kit().mistakes().contains(&"unguarded-put"));
    let stopped = consumer(given(), two_tables()).when(step("SDK's put of the count")).then_nothing_written();
    assert_eq!(stopped.then_transient(r#"erases "changes""#).kit().mistakes(), ["put-erases-attribute"]);
}

#[test]
fn arguments_that_do_not_fit_the_parents_fail_a_list_and_a_write() {
    let (teams, rows) = (two_tables().teams, one_table().teams);
    for (members, remedy) in [
        (rows.guarded_by(&rows, "changes"), "pass the parent's sort key"),
        (rows.guarded_by(&teams, ("TEAM", "changes")), "it has no sort key"),
        (rows.guarded_by(&teams, "pk"), "an attribute that is no key"),
    ] {
        let scenario = consumer(given(&two_tables()), Club { members, ..two_tables() });
        let scenario = scenario.when(step("count")).then_transient(remedy).when(step("join")).then_transient(remedy);
        assert_eq!(scenario.kit().mistakes(), ["argument-ignored"]);
    }
}
