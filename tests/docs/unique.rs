//! The recipe "Keep a value unique" of docs/how-to/tables.md.

use axum::extract::{Path, State};
use axum::{Json, Router, routing::post};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, System};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct NewEmail {
    /// Serde would otherwise read a missing or misspelled field as `null`.
    #[serde(deserialize_with = "Option::deserialize")]
    email: Option<String>,
}

#[derive(Deserialize)]
struct User {
    email: Option<String>,
}

#[derive(Deserialize)]
struct Claim {
    owner: String,
}

fn normalize(email: &str) -> String {
    email.trim().to_lowercase()
}

async fn set_email(
    commit: Commit,
    State(app): State<Table>,
    Path(id): Path<String>,
    Json(body): Json<NewEmail>,
) -> axum::response::Response {
    let decide = async |reads: Reads| {
        let new = body.email.as_deref().map(normalize);
        if new.as_deref() == Some("") {
            return Err(ApiError::new(422, "the address is empty; send null to remove it"));
        }

        let user: User = reads.require(&app, (&id, "USER")).await?;
        let old = user.email.as_deref().map(normalize);
        let mut transaction = Transaction::new();
        if let Some(old) = old.filter(|old| !old.is_empty() && Some(old) != new.as_ref()) {
            let claim: Option<Claim> = reads.get_item(&app, (&old, "EMAIL")).await?;
            if claim.is_some_and(|claim| claim.owner == id) {
                transaction = transaction.apply(app.item((&old, "EMAIL")).delete());
            }
        }

        let row = app.item((&id, "USER"));
        let Some(new) = new else { return Ok((transaction.apply(row.remove("email")), ())) };
        let claim: Option<Claim> = reads.get_item(&app, (&new, "EMAIL")).await?;
        if claim.is_some_and(|claim| claim.owner != id) {
            return Err(ApiError::new(409, "the address is taken"));
        }
        let claim = app.item((&new, "EMAIL")).set("owner", &id);
        Ok((transaction.apply(claim).apply(row.set("email", &new)), ()))
    };
    commit.run(decide).await
}

fn users(env: &Env) -> impl Function {
    let routes = Router::new().route("/{id}", post(set_email));
    env.router("users", routes.with_state(env.table("APP_TABLE", ["pk", "sk"])))
}

/// Returns a system with users who have no claims yet.
fn system(users: &[(&str, Option<&str>)]) -> System {
    let given = Given::new().strict().table("app", ["pk", "sk"]);
    let rows = users
        .iter()
        .map(|(id, email)| json!({"pk": id, "sk": "USER", "email": email, "rating": 4.5}));
    rows.fold(given, |given, row| given.put("app", row)).system()
}

/// Sends the users' new addresses at the same time, and returns the statuses.
fn set(run: &mut Run, changes: &[(&str, Option<&str>)]) -> Vec<u16> {
    let requests = Vec::from_iter(changes.iter().map(|(id, email)| {
        let key = run.kit().database().new_id().to_string();
        HttpRequest::post(format!("/{id}"), json!({"email": email})).key(key)
    }));
    run.race(users, requests).iter().map(|response| response.status()).collect()
}

/// Returns the owner of each claimed address.
fn claims(run: &Run) -> Value {
    let rows = run.items("app");
    let claims = rows.iter().filter(|row| row["sk"] == "EMAIL");
    claims.map(|claim| (claim["pk"].as_str().unwrap(), claim["owner"].clone())).collect()
}

#[test]
fn only_one_of_two_concurrent_users_gets_an_address() {
    system(&[("a", None), ("b", None)]).crash_at_every_request().run(|run| {
        let (winner, loser) = match set(run, &[("a", Some("jo@x.test")), ("b", Some(" Jo@X.test"))])[..] {
            [200, 409] => ("a", "b"),
            [409, 200] => ("b", "a"),
            ref other => panic!("{other:?}"),
        };
        assert_eq!(claims(run), json!({"jo@x.test": winner}));
        assert!(run.item("app", (loser, "USER"))["email"].is_null());
    });
}

#[test]
fn concurrent_changes_of_one_user_leave_one_claim_and_no_address_leaves_none() {
    system(&[("a", None)]).run(|run| {
        for _ in 0..2 {
            assert_eq!(set(run, &[("a", Some("1@x.test")), ("a", Some("2@x.test"))]), [200, 200]);
            let user = run.item("app", ("a", "USER"));
            assert_eq!(claims(run), json!({user["email"].as_str().unwrap(): "a"}));

            assert_eq!(set(run, &[("a", None)]), [200]);
            assert_eq!(run.items("app"), [json!({"pk": "a", "sk": "USER", "rating": 4.5})]);
        }
    });
}

#[test]
fn old_users_get_their_claims_through_the_route_and_release_only_their_own() {
    let old = [("a", Some("Jo@X.test")), ("b", Some("jo@x.test")), ("c", Some("")), ("d", None)];
    system(&old).run(|run| {
        for _ in 0..2 {
            assert_eq!(old.map(|user| set(run, &[user])[0]), [200, 409, 422, 200]);
        }
        assert_eq!(set(run, &[("b", Some("b@x.test")), ("c", Some("c@x.test"))]), [200, 200]);
        assert_eq!(claims(run), json!({"jo@x.test": "a", "b@x.test": "b", "c@x.test": "c"}));
    });
}

#[test]
fn a_deleted_user_is_not_created_again() {
    system(&[]).seeds([0]).run(|run| {
        assert_eq!(set(run, &[("a", Some("jo@x.test"))]), [404]);
        assert!(run.items("app").is_empty());
    });
}

#[test]
fn a_missing_misspelled_or_blank_address_is_refused_and_erases_nothing() {
    system(&[("a", None)]).run(|run| {
        assert_eq!(set(run, &[("a", Some("jo@x.test"))]), [200]);
        let before = run.items("app");
        let bodies = [json!({}), json!({"Email": "new@x.test"}), json!({"email": ""}), json!({"email": " "})];
        for (index, body) in bodies.into_iter().enumerate() {
            let request = HttpRequest::post("/a", body).key(format!("k-{index}"));
            assert_eq!(run.request(users, request).status(), 422);
            assert_eq!(run.items("app"), before);
        }
    });
}
