//! "Decide by a list" of docs/how-to/tables.md, with its race from testing.md, in two tables and in one.

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::other_items::assert_fails;

#[derive(Clone, Serialize, Deserialize)]
struct Member {
    team_id: String,
    name: String,
}

#[derive(Clone)]
struct Teams {
    teams: Table,
    members: Table,
}

/// The state of every function that lists or writes members.
fn teams(env: &Env) -> Teams {
    let teams = env.table("TEAMS_TABLE", ["id"]);
    let members = env.table("MEMBERS_TABLE", ["team_id", "name"]).guarded_by(&teams, "changes");
    Teams { teams, members }
}

#[derive(Deserialize)]
struct Team {
    #[serde(default)]
    is_archived: bool,
}

async fn join(commit: Commit, State(app): State<Teams>, Json(new): Json<Member>) -> Response {
    let join = async |reads: Reads| {
        let team: Team = reads.require(&app.teams, &new.team_id).await?;
        if team.is_archived {
            return Err(ApiError::new(409, "the team is archived"));
        }
        Ok((Transaction::new().apply(app.members.insert(&new)), ()))
    };
    commit.run(join).await
}

async fn archive(commit: Commit, State(app): State<Teams>, Path(id): Path<String>) -> Response {
    let archive = async |reads: Reads| {
        let members: Vec<Member> = reads.all(app.members.list(&id)).await?;
        if !members.is_empty() {
            return Err(ApiError::new(409, "the team has members"));
        }
        Ok((Transaction::new().apply(app.teams.item(&id).set("is_archived", true)), ()))
    };
    commit.run(archive).await
}

/// Returns the sample's routes, unless the setting `MEMBERS` declares that table in another way.
fn team_api(env: &Env) -> impl Function {
    let mut app = teams(env);
    match env.setting_or("MEMBERS", String::new()).as_str() {
        "unchecked" => app.members = app.members.unchecked(),
        "without parent" => app.members = env.table("MEMBERS_TABLE", ["team_id", "name"]),
        _ => {}
    }
    let routes = Router::new().route("/members", post(join));
    env.router("teams", routes.route("/teams/{id}/archive", post(archive)).with_state(app))
}

fn without_team() -> Given {
    Given::new().table("teams", ["id"]).table("members", ["team_id", "name"])
}

fn with_team() -> Given {
    without_team().put("teams", json!({"id": "red"}))
}

fn only_one_of_joining_and_archiving_succeeds(run: &mut Run) {
    let join = HttpRequest::post("/members", json!({"team_id": "red", "name": "ann"})).key("key-1");
    let archive = HttpRequest::post("/teams/red/archive", ()).key("key-2");
    let responses = run.race(team_api, [join, archive]);
    assert_eq!(responses.iter().filter(|response| response.status() == 200).count(), 1);
}

#[test]
fn nobody_joins_an_archived_team_unless_the_list_is_unchecked() {
    let system = with_team().strict().system().crash_at_every_request();
    system.run(only_one_of_joining_and_archiving_succeeds);
    let unchecked = with_team().setting("MEMBERS", "unchecked");
    assert_fails(unchecked.system(), only_one_of_joining_and_archiving_succeeds);
}

#[test]
fn a_list_without_a_parent_is_stopped_in_its_first_request() {
    let api = with_team().setting("MEMBERS", "without parent").producer_function(team_api);
    let archive = HttpRequest::post("/teams/red/archive", ()).key("key-1");
    let stopped = api.when_requested(archive).then_status(500).then_nothing_written();
    assert_eq!(stopped.kit().mistakes(), ["unchecked-read"]);
}

#[test]
fn nobody_joins_a_team_that_does_not_exist() {
    let join = HttpRequest::post("/members", json!({"team_id": "red", "name": "ann"})).key("key-1");
    let api = without_team().producer_function(team_api).when_requested(join).then_status(404);
    assert_eq!(api.kit().memory().items("members"), []);
}

/// Cars and their reservations, in two tables or in one.
#[derive(Clone)]
struct Fleet {
    cars: Table,
    reservations: Table,
    car: Value,
}

#[derive(Clone, Serialize, Deserialize)]
struct Reservation {
    pk: String,
    sk: String,
    from: u32,
    until: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Car {
    is_archived: bool,
}

impl Fleet {
    async fn reservations(&self, reads: &Reads) -> Result<Vec<Reservation>, HandlerError> {
        reads.all(self.reservations.list("c-1").begins_with("RESERVATION#")).await
    }
}

async fn reserve(commit: Commit, State(app): State<Fleet>, Json(new): Json<Reservation>) -> Response {
    let reserve = async |reads: Reads| {
        let car: Car = reads.get_item(&app.cars, &app.car).await?.unwrap_or_default();
        let overlaps = |other: &Reservation| other.from < new.until && new.from < other.until;
        if car.is_archived || app.reservations(&reads).await?.iter().any(overlaps) {
            return Err(ApiError::new(409, "the car is not available"));
        }
        Ok((Transaction::new().apply(app.reservations.insert(&new)), ()))
    };
    commit.run(reserve).await
}

async fn archive_car(commit: Commit, State(app): State<Fleet>) -> Response {
    let archive = async |reads: Reads| {
        if !app.reservations(&reads).await?.is_empty() {
            return Err(ApiError::new(409, "the car has reservations"));
        }
        Ok((Transaction::new().apply(app.cars.item(&app.car).set("is_archived", true)), ()))
    };
    commit.run(archive).await
}

fn fleet_api(env: &Env) -> impl Function {
    let (cars, rows) = (env.table("CARS_TABLE", ["pk"]), env.table("ROWS_TABLE", ["pk", "sk"]));
    let mut app = if env.setting("IS_ONE_TABLE") {
        let reservations = rows.guarded_by(&rows, ("CAR", "changes"));
        Fleet { reservations, cars: rows, car: json!({"pk": "c-1", "sk": "CAR"}) }
    } else {
        Fleet { reservations: rows.guarded_by(&cars, "changes"), cars, car: json!({"pk": "c-1"}) }
    };
    if env.setting_or("IS_UNCHECKED", false) {
        app.reservations = app.reservations.unchecked();
    }
    let routes = Router::new().route("/reservations", post(reserve)).route("/archive", post(archive_car));
    env.router("fleet", routes.with_state(app))
}

fn fleets() -> [Given; 2] {
    let given = |is_one_table| {
        let given = Given::new().strict().table("cars", ["pk"]).table("rows", ["pk", "sk"]);
        given.setting("IS_ONE_TABLE", is_one_table)
    };
    [
        given("false").put("cars", json!({"pk": "c-1"})),
        given("true").put("rows", json!({"pk": "c-1", "sk": "CAR"})),
    ]
}

fn hours(from: u32, until: u32) -> HttpRequest {
    let reservation = Reservation { pk: "c-1".into(), sk: format!("RESERVATION#{from}"), from, until };
    HttpRequest::post("/reservations", reservation).key(format!("key-{from}"))
}

/// Returns the statuses in ascending order, and the number of reservations.
fn race(run: &mut Run, requests: [HttpRequest; 2]) -> (Vec<u16>, usize) {
    let mut statuses = Vec::from_iter(run.race(fleet_api, requests).iter().map(|response| response.status()));
    statuses.sort_unstable();
    (statuses, run.items("rows").iter().filter(|row| row["sk"] != "CAR").count())
}

/// The test must pass in both layouts, and fail without the check of the list.
fn needs_the_parent(test: fn(&mut Run)) {
    for (given, unchecked) in fleets().into_iter().zip(fleets()) {
        given.system().crash_at_every_request().run(test);
        assert_fails(unchecked.setting("IS_UNCHECKED", "true").system(), test);
    }
}

#[test]
fn only_one_of_two_overlapping_reservations_is_made() {
    needs_the_parent(|run| assert_eq!(race(run, [hours(9, 11), hours(10, 12)]), (vec![200, 409], 1)));
}

#[test]
fn two_reservations_that_do_not_overlap_are_both_made() {
    for given in fleets() {
        given
            .system()
            .run(|run| assert_eq!(race(run, [hours(9, 10), hours(10, 12)]), (vec![200, 200], 2)));
    }
}

#[test]
fn an_archived_car_has_no_reservation() {
    needs_the_parent(|run| {
        let (statuses, reservations) = race(run, [hours(9, 11), HttpRequest::post("/archive", ()).key("key")]);
        let is_archived = [run.items("cars"), run.items("rows")]
            .concat()
            .iter()
            .any(|row| row["is_archived"] == true);
        assert_eq!((statuses, reservations), (vec![200, 409], usize::from(!is_archived)));
    });
}
