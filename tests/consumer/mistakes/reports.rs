//! How a mistake is reported, and how it is allowed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::Config;
use oncebox::prelude::*;
use oncebox_testing::Given;
use oncebox_tests::Capture;
use serde_json::json;

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, handle, payment};

const HOUR: Duration = Duration::from_secs(3600);

async fn remind(event: Message<Payment>, names: [&'static str; 2]) -> Result<Effects, HandlerError> {
    let effects = Effects::new().cancel::<Payment>(&event.account, names[0]);
    Ok(effects.schedule(names[0], HOUR, Payment::clone(&event)).schedule(names[1], 2 * HOUR, Payment::clone(&event)))
}

fn careless(env: &Env) -> impl Function {
    env.consumer("careless", ["reminder", "reminder"]).on(remind)
}

fn careful(env: &Env) -> impl Function {
    env.consumer("careful", ["first", "second"]).on(remind)
}

fn allowed(env: &Env) -> impl Function {
    env.allow_mistake("timer-replaced");
    env.consumer("allowed", ["reminder", "reminder"]).on(remind)
}

fn failure(test: impl FnOnce()) -> String {
    *catch_unwind(AssertUnwindSafe(test)).unwrap_err().downcast::<String>().unwrap()
}

#[test]
fn two_timers_with_one_name_are_reported_and_the_verdict_stays() {
    assert_eq!(given().function(careless).when(payment("a", Pay)).then_applied().kit().mistakes(), ["timer-replaced"]);
    let careful = given().strict().function(careful).when(payment("a", Pay)).then_applied();
    assert_eq!(careful.kit().memory().items("timers").len(), 2);
}

#[test]
fn a_warning_is_logged_without_a_metric() {
    let (logs, _guard) = Capture::start("off");
    given().function(careless).when(payment("a", Pay)).then_applied();
    let logs = logs.text();
    assert!(logs.contains(r#""mistake":"timer-replaced""#) && !logs.contains("Mistakes"), "{logs}");
}

#[test]
fn a_warning_fails_only_a_strict_test() {
    let system = |given: Given| given.system().function(careless, ["Payment"]).seeds([0]);
    system(given()).run(|run| run.publish(payment("a", Pay)));
    for failure in [
        failure(|| drop(given().strict().function(careless).when(payment("a", Pay)))),
        failure(|| system(given().strict()).run(|run| run.publish(payment("a", Pay)))),
    ] {
        assert!(
            failure.contains("mistake timer-replaced: one transaction schedules") && failure.contains("allow_mistake")
        );
    }
}

#[test]
fn a_producer_is_reported_too() {
    async fn produce(event: Payment, outbox: Outbox, (): ()) -> Result<(), Error> {
        outbox.commit(Transaction::new().schedule("a", HOUR, event.clone()).schedule("a", HOUR, event)).await?;
        Ok(())
    }
    let event = Payment { account: "a".into(), handler: Pay };
    let wired = given().producer_function(|env| env.producer((), produce)).when_invoked(&event);
    let own = given().producer(|kit| kit.outbox()).when_called(async |outbox| produce(event, outbox.clone(), ()).await);
    assert_eq!([wired.kit().mistakes(), own.kit().mistakes()], [["timer-replaced"]; 2]);
}

#[test]
fn a_mistake_is_allowed_by_its_name_for_one_function() {
    given().strict().function(allowed).when(payment("a", Pay)).then_applied();
    given()
        .strict()
        .setting("ALLOW_MISTAKES", "of-a-later-release, timer-replaced")
        .function(careless)
        .when(payment("a", Pay));
    let other = given().setting("ALLOW_MISTAKES", "body-cut").function(careless).when(payment("a", Pay));
    assert_eq!(other.kit().mistakes(), ["timer-replaced"]);
    given().system().function(allowed, ["Payment"]).function(careless, ["Payment"]).seeds([0]).run(|run| {
        run.publish(payment("a", Pay));
        run.settle();
        assert_eq!(run.mistakes(), ["timer-replaced"]);
    });
}

#[test]
fn a_misspelt_name_in_the_code_stops_the_function() {
    fn misspelt(env: &Env) -> impl Function {
        env.allow_mistake("timers-replaced");
        careless(env)
    }
    let failure = failure(|| drop(given().function(misspelt)));
    assert!(failure.contains("unknown name \"timers-replaced\"") && failure.contains("timer-replaced,"), "{failure}");
}

#[test]
fn a_value_that_the_settings_replace_stops_the_start() {
    let settings = |name: &str| {
        name.strip_suffix("_TABLE").filter(|name| ["INBOX", "QUARANTINE"].contains(name)).map(str::to_lowercase)
    };
    let config = Config::read(&mut Reader::new(settings));
    let careless = |kit: &oncebox_testing::Kit| builder(kit).retry_window(HOUR).config(&config).on(handle).build();
    let before = failure(|| drop(given().consumer(careless)));
    assert!(
        before.contains("stopped by mistake setting-ignored") && before.contains(".retry_window(…) after"),
        "{before}"
    );
    given().setting("ALLOW_MISTAKES", "setting-ignored").consumer(careless);
    given().strict().consumer(|kit| builder(kit).config(&config).retry_window(HOUR).on(handle).build());
}

#[test]
fn an_inherited_attribute_without_room_is_reported() {
    async fn forward(event: Message<Payment>, own: usize) -> Result<Effects, HandlerError> {
        let emit = oncebox::event::Emit::new(&*event);
        Ok(Effects::new().emit((0..own).fold(emit, |emit, number| emit.attribute(format!("own{number}"), "x"))))
    }
    let body = json!({"eventId": "1", "kind": "Payment", "account": "a", "handler": Pay}).to_string();
    for (own, expected) in [(7, vec![]), (8, vec!["attribute-dropped"])] {
        let decoder = oncebox::decode::json("/p").id("/eventId").event_type("/kind");
        let decoder = decoder.extension("tenant", oncebox::decode::attribute("tenant"));
        let scenario = given().function(|env| env.consumer("forward", own).decode(decoder).on(forward));
        let sent = oncebox_testing::SqsMessage::body(body.clone()).attribute("tenant", "t");
        assert_eq!(scenario.when(sent).then_applied().kit().mistakes(), expected);
    }
}
