//! A mistyped name fails its test, and the message has the names that exist.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::Provider;
use oncebox::prelude::*;
use oncebox_testing::{Given, Kit, Run, SqsMessage, Subscription, System, item, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{assert_fails, failure};

#[derive(Serialize, Deserialize)]
struct Joined {
    id: String,
}
oncebox::event!(Joined = "Joined", aggregate "User", id id);

async fn greet(_: Message<Joined>) -> Result<HttpCall, HandlerError> {
    Ok(HttpCall::idempotent(Request::post("/send"), Duration::from_hours(24)))
}

fn mail(env: &Env) -> impl Function {
    env.consumer("mail", env.table("USERS_TABLE", ["id"]))
        .http(env.provider("MAIL"))
        .on(greet)
}

fn given() -> Given {
    Given::new().strict().table("users", ["id"]).setting("MAIL_URL", "https://mail.test")
}

fn system(given: Given) -> System {
    given.system().function(mail, Subscription::all()).seeds([0])
}

fn joined() -> Joined {
    Joined { id: "ann".into() }
}

fn join(run: &mut Run) {
    run.publish(&joined());
    run.settle();
}

#[track_caller]
fn assert_names<T>(mistyped: &str, existing: &str, test: impl FnOnce() -> T) {
    let message = failure(test);
    assert!(message.contains(mistyped) && message.contains(existing), "{message}");
}

#[test]
fn of_a_provider() {
    let names = r#"["AWS", "MAIL"]"#;
    for requests in [0, 1] {
        assert_fails(&system(given()), names, |run| {
            join(run);
            assert_eq!(run.provider("MAILS").requests().len(), requests);
        });
    }
    assert_names("MAILS", names, || {
        let test = given().function(mail).when(&joined());
        assert!(test.kit().provider("MAILS").requests().is_empty());
    });
    assert_names("MAILS", names, || {
        let test = given().function(mail);
        test.kit().provider("MAILS").on_send(Response::new(503, ""));
        test.when(&joined()).then_transient("503")
    });
}

#[test]
fn a_provider_that_the_code_is_built_with_needs_no_setting() {
    let build = |kit: &Kit| {
        let provider =
            Provider::new("pending-calls", "https://sms.test", Arc::new(kit.provider("SMS"))).unwrap();
        Consumer::with_state("sms", kit.database(), ())
            .inbox("inbox")
            .http(provider)
            .on(greet)
            .build()
    };
    let system = Given::new().system().consumer(build, Subscription::all());
    system.run(|run| assert!(run.provider("sms").requests().is_empty()));
    assert!(Given::new().consumer(build).kit().provider("SMS").requests().is_empty());
}

#[test]
fn a_transport_of_the_wiring_needs_no_setting() {
    let hooks = |env: &'static Env| {
        let _transport = env.transport("HOOKS");
        mail(env)
    };
    let system = given().system().function(hooks, Subscription::all()).seeds([0]);
    system.run(|run| assert!(run.provider("HOOKS").requests().is_empty()));
    assert_fails(&system, r#"["AWS", "HOOKS", "MAIL"]"#, |run| drop(run.provider("HOOK")));
}

#[test]
fn a_url_is_trimmed_as_a_function_trims_it() {
    system(given().setting("MAIL_URL", "\u{feff}https://mail.test\u{a0}\n")).run(|run| {
        join(run);
        assert_eq!(run.provider("MAIL").requests().len(), 1);
    });
}

#[test]
fn of_the_header_of_keys() {
    assert_fails(&system(given()), r#""idempotency-key""#, |run| {
        run.provider("MAIL").idempotent("Idempotency-Kye");
        join(run);
    });
}

#[test]
fn of_a_setting() {
    for (mistyped, meant) in
        [("MAX_RECIEVE_COUNT", "MAX_RECEIVE_COUNT"), ("calls_per_second", "CALLS_PER_SECOND")]
    {
        assert_names(mistyped, meant, || given().setting(mistyped, "1000").function(mail));
        assert_names(mistyped, meant, || system(given().setting(mistyped, "1000")).run(join));
    }
    assert_names("MAIL_URL is not set", "MAIL_ULR", || {
        Given::new()
            .table("users", ["id"])
            .setting("MAIL_ULR", "https://mail.test")
            .function(mail)
    });
    assert_names("body-cat", "body-cut", || given().setting("ALLOW_MISTAKES", "body-cat").function(mail));
    // Those of another function.
    system(given().setting("SMS_URL", "https://sms.test").setting("MAIL_URLS", "")).run(join);
}

#[test]
fn of_a_table() {
    let (user, key) = (|| json!({"id": "ann"}), ["ann"]);
    let test = || given().function(mail);
    let in_system = |test: fn(&mut Run)| system(given()).run(test);
    let tests: [&dyn Fn(); 12] = [
        &|| drop(given().put("usres", user())),
        &|| drop(given().item("usres", item([("id", text("ann"))]))),
        &|| drop(given().index("usres", "by_name", ["name"])),
        &|| drop(given().index_with("usres", "by_name", ["name"], &[])),
        &|| drop(test().then_item("usres", key, |_| ())),
        &|| drop(test().then_has("usres", "ann", user())),
        &|| drop(test().then_no_item("usres", key)),
        &|| drop(test().kit().memory().values::<Value>("usres")),
        &|| drop(test().kit().memory().value::<Value>("usres", "ann")),
        &|| in_system(|run| run.put("usres", json!({"id": "ann"}))),
        &|| in_system(|run| drop(run.item("usres", "ann"))),
        &|| in_system(|run| drop(run.items("usres"))),
    ];
    tests.into_iter().for_each(|test| assert_names(r#""usres""#, r#""users""#, test));
    assert_names("USERS_TABLE is not set", r#""usres""#, || {
        Given::new()
            .table("usres", ["id"])
            .setting("MAIL_URL", "https://mail.test")
            .function(mail)
    });
}

#[test]
fn of_an_attribute_or_an_index() {
    let given = || {
        given()
            .index("users", "by_nmae", ["name"])
            .put("users", json!({"id": "ann", "name": "Ann"}))
    };
    assert_names("nmae", r#"["id", "name"]"#, || {
        given().function(mail).then_has("users", "ann", json!({"nmae": null}))
    });

    let find = async |_: Message<Joined>, reads: Reads, users: Table| {
        reads.all::<Value>(users.unchecked().list("Ann").index("by_name", ["name"])).await?;
        Ok::<_, HandlerError>(Effects::new())
    };
    let test = given().function(|env| env.consumer("search", env.table("USERS_TABLE", ["id"])).on(find));
    assert_names(r#""by_name""#, r#"["by_nmae"]"#, || test.when(&joined()).then_applied());
}

#[test]
fn of_an_event_type_or_a_consumer() {
    let subscribed = |types: [&'static str; 1]| given().system().function(mail, types).seeds([0]);
    assert_names("Jioned", r#"["Joined"]"#, || subscribed(["Jioned"]).run(join));
    assert_names("Jioned", r#"["Joined"]"#, || {
        subscribed(["Joined"]).run(|run| run.publish(SqsMessage::json("Jioned", "{}")));
    });
    assert_names("mial", r#"["mail"]"#, || system(given()).run(|run| run.send("mial", &joined())));
    // The filter drops another type on purpose.
    for other in ["Left", "Rejoined", "Joined2"] {
        subscribed(["Joined"]).run(|run| run.publish(SqsMessage::json(other, "{}")));
    }
    // Another test deploys the version that handles it.
    given().system().function(mail, ["Joined", "Left"]).seeds([0]).run(join);
}
