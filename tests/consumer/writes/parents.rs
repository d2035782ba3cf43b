//! The number of a parent stands for the list of its rows.

use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox_testing::{Given, MemoryStore, Operation, Scenario, SqsMessage};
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

fn two_tables() -> Club {
    let teams = Table::new("teams", ["pk"]).folding();
    Club { members: Table::new("rows", ["pk", "sk"]).guarded_by(&teams, "changes"), teams, team: json!({"pk": "t"}) }
}

fn one_table() -> Club {
    let rows = Table::new("rows", ["pk", "sk"]);
    Club { members: rows.guarded_by(&rows, ("TEAM", "changes")), teams: rows, team: json!({"pk": "t", "sk": "TEAM"}) }
}

fn given(club: &Club) -> Given {
    Given::new().table("teams", ["pk"]).table("rows", ["pk", "sk"]).put(club.teams.name(), &club.team)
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
    Ok(match how.as_str() {
        "join if empty" if list().await?.is_empty() => row().apply(raise()),
        "join" if !reads.get_item::<Team>(teams, team).await?.unwrap_or_default().is_archived => row().apply(raise()),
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

        "forget" => row(),
        "forget unchecked" => Effects::new().apply(members.unchecked().item(("t", "MEMBER#1")).delete()),
        "add zero" => row().apply(teams.item(team).add("changes", 0)),
        "subtract" => row().apply(teams.item(team).subtract("changes", 1)),
        "add to another number" => row().apply(teams.item(team).add("size", 1)),
        "add to another parent" => row().apply(teams.item("other").add("changes", 1)),
        "set blindly" => row().apply(teams.item(team).set("changes", 9)),
        "replace blindly" => row().apply(teams.replace(json!({"pk": "t", "changes": 9}))),
        "put unchanged" => row().apply(teams.put(counted(0).await)),

        "put higher" => row().apply(teams.put(counted(1).await)),
        "set higher" => row().apply(teams.item(team).set("changes", counted(1).await.changes)),
        "delete parent" => row().apply(teams.item(team).delete()),
        "create parent" => {
            let member = Member { pk: "new".into(), sk: "MEMBER#1".into() };
            Effects::new().apply(members.insert(member)).apply(teams.insert(json!({"pk": "new"})))
        }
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
fn two_events_that_find_a_list_empty_add_one_row() {
    for club in [two_tables, one_table] {
        race(club, ["join if empty"; 2], |members, team| assert_eq!((members, &team["changes"]), (1, &json!(1))));
        let batch = consumer(given(&club()).strict(), club()).when_batch([(); 10].map(|()| step("join if empty")));
        assert_eq!(members(batch.then_applied().kit().memory()), 1);
    }
}

#[test]
fn nobody_joins_an_archived_team() {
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
    let without_parent = Given::new().table("teams", ["pk"]).table("rows", ["pk", "sk"]);
    for given in [given(&two_tables()), without_parent] {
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

#[test]
fn a_row_is_written_only_with_a_change_of_its_parent() {
    let given = || given(&two_tables()).put("teams", json!({"pk": "t", "changes": 3}));
    let wrong =
        ["add zero", "subtract", "add to another number", "add to another parent", "set blindly", "replace blindly"];
    for how in ["forget", "forget unchecked", "put unchanged"].into_iter().chain(wrong) {
        let stopped = consumer(given(), two_tables()).when(step(how)).then_nothing_written();
        let stopped = stopped.then_transient(r#"does not raise "changes" of its parent in table "teams""#);
        assert_eq!(stopped.then_transient(r#".add("changes", 1)"#).kit().mistakes(), ["parent-not-raised"], "{how}");
    }
    for how in ["join", "put higher", "set higher", "delete parent", "create parent", "check row"] {
        consumer(given().strict(), two_tables()).when(step(how)).then_applied();
    }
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
        assert_eq!(scenario.kit().mistakes(), ["parent-not-raised"]);
    }
}
