//! How a mistake is reported, and how it is allowed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::{Builder, Config};
use oncebox::decode;
use oncebox::prelude::*;
use oncebox_testing::{Given, SqsMessage};
use oncebox_tests::Capture;
use serde_json::json;

use crate::fixture::Does::Pay;
use crate::fixture::{builder, given, handle};

const HOUR: Duration = Duration::from_secs(3600);
const NAME: &str = "decoder-field-missing";

/// The pointer of its subject has a typo, which does no harm.
fn consumer(env: &Env, name: &str) -> Builder {
    env.consumer(name, ()).decode(decode::json("/p").id("/id").event_type("/kind").subject("/acount")).on(handle)
}

fn careless(env: &Env) -> impl Function {
    consumer(env, "careless")
}

fn allowed(env: &Env) -> impl Function {
    env.allow_mistake(NAME);
    consumer(env, "allowed")
}

fn payment() -> SqsMessage {
    SqsMessage::body(json!({"id": "1", "kind": "Payment", "account": "a", "handler": Pay}).to_string())
}

fn failure(test: impl FnOnce()) -> String {
    *catch_unwind(AssertUnwindSafe(test)).unwrap_err().downcast::<String>().unwrap()
}

#[test]
fn a_warning_is_logged_without_a_metric_and_the_verdict_stays() {
    let (logs, _guard) = Capture::start("off");
    assert_eq!(given().function(careless).when(payment()).then_applied().kit().mistakes(), [NAME]);
    let logs = logs.text();
    assert!(logs.contains(r#""mistake":"decoder-field-missing""#) && !logs.contains("Mistakes"), "{logs}");
}

#[test]
fn a_warning_fails_only_a_strict_test() {
    let system = |given: Given| given.system().function(careless, ["Payment"]).seeds([0]);
    system(given()).run(|run| run.send("careless", payment()));
    for failure in [
        failure(|| drop(given().strict().function(careless).when(payment()))),
        failure(|| system(given().strict()).run(|run| run.send("careless", payment()))),
    ] {
        assert!(failure.contains("mistake decoder-field-missing: the decoder") && failure.contains("allow_mistake"));
    }
}

#[test]
fn a_mistake_is_allowed_by_its_name_for_one_function() {
    given().strict().function(allowed).when(payment()).then_applied();
    let later = given().strict().setting("ALLOW_MISTAKES", "of-a-later-release, decoder-field-missing");
    let later = later.function(careless).when(payment());
    // The function has worked. Only the kit takes the unknown name for a slip of the test.
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(later))).unwrap_err();
    let other = given().setting("ALLOW_MISTAKES", "timer-replaced").function(careless).when(payment());
    assert_eq!(other.kit().mistakes(), [NAME]);
    given().system().function(allowed, ["Payment"]).function(careless, ["Payment"]).seeds([0]).run(|run| {
        run.send("allowed", payment());
        run.settle();
        assert_eq!(run.mistakes(), [""; 0]);
        run.send("careless", payment());
        run.settle();
        assert_eq!(run.mistakes(), [NAME]);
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
