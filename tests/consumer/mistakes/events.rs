//! Events and timers that would be lost, or arrive in another order.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox_testing::{Given, Scenario, SqsMessage, Subscription};
use serde::{Deserialize, Serialize};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, payment};

const HOUR: Duration = Duration::from_secs(3600);
const ROUTES: &str =
    r#"{"Fifo": ["arn:aws:sns:r:1:a.fifo"], "Other": ["arn:aws:sns:r:1:b.fifo"], "*": ["arn:aws:sns:r:1:c"]}"#;

#[derive(Clone, Serialize, Deserialize)]
struct PayoutDue {
    account: String,
}
oncebox::event!(PayoutDue = "PayoutDue", aggregate "Account", id account);

fn due(account: &str) -> Emit {
    Emit::new(&PayoutDue { account: account.into() })
}

fn given() -> Given {
    Given::new().setting("ROUTES", ROUTES)
}

fn returning(given: Given, effects: fn() -> Effects) -> Scenario<Consumer> {
    let handler = move |_: Message<Payment>| async move { Ok::<_, HandlerError>(effects()) };
    given.function(|env| env.consumer("c", ()).on(handler))
}

/// Checks that the wrong code is stopped in a handler and in a producer, and that the nearest right code is not.
macro_rules! assert_stops {
    ($name:literal, |$all:ident| $wrong:expr, right: $($right:expr),+) => {{
        let stopped = returning(given(), || { let $all = Effects::new(); $wrong }).when(payment("a", Pay));
        assert_eq!(stopped.then_transient($name).then_nothing_written().kit().mistakes(), [$name]);
        // A program with its own main builds its transaction outside of any request.
        let transaction = { let $all = Transaction::new(); $wrong };
        let producer = given().producer(|kit| kit.outbox().routes(ROUTES.parse().unwrap())).when_called(async |outbox| outbox.commit(transaction).await);
        let producer = producer.then_returned(|result| assert!(matches!(result, Err(CommitError::Stopped(_))), "{result:?}"));
        assert_eq!(producer.then_nothing_written().kit().mistakes(), [$name]);

        let allowed = given().strict().setting("ALLOW_MISTAKES", $name);
        returning(allowed, || { let $all = Effects::new(); $wrong }).when(payment("a", Pay)).then_applied();
        $(returning(given().strict(), || { let $all = Effects::new(); $right }).when(payment("a", Pay)).then_applied();)+
    }};
}

#[test]
fn a_second_timer_with_one_name_is_stopped() {
    assert_stops!(
        "timer-replaced",
        |all| all.schedule("reminder", HOUR, due("a")).schedule("reminder", 2 * HOUR, due("a")),
        right: all.schedule("first", HOUR, due("a")).schedule("second", 2 * HOUR, due("a")),
        all.schedule("reminder", HOUR, due("a")).schedule("reminder", HOUR, due("b")),
        all.cancel::<PayoutDue>("a", "reminder").schedule("reminder", HOUR, due("a"))
    );
}

#[test]
fn two_equal_timers_are_one() {
    fn red() -> Emit {
        due("a").extension("tenant", "red")
    }
    assert_stops!(
        "timer-replaced",
        |all| all.schedule("reminder", HOUR, due("a")).schedule("reminder", HOUR, red()).schedule("reminder", HOUR, red()),
        right: all.schedule("reminder", HOUR, red()).schedule("reminder", HOUR, red())
    );
}

#[test]
fn a_second_value_of_a_message_attribute_is_stopped() {
    assert_stops!(
        "argument-ignored",
        |all| all.emit(due("a").attribute("tenant", "red").attribute("tenant", "blue")),
        right: all.emit(due("a").attribute("tenant", "red").attribute("tenant", "red")),
        all.emit(due("a").attribute("tenant", "red").attribute("plan", "blue"))
    );
}

#[test]
fn two_events_of_an_aggregate_for_one_fifo_destination_are_no_mistake() {
    let two = || Effects::new().emit(due("a").route("Fifo")).emit(due("a").route("Fifo"));
    returning(given().strict(), two).when(payment("a", Pay)).then_applied();
}

#[test]
fn a_system_test_delivers_the_events_of_one_commit_to_a_fifo_queue_in_their_order() {
    async fn decide(_: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok((1..=3).fold(Effects::new(), |effects, number| {
            effects.emit(due("a").route("Fifo").extension("part", number.to_string()))
        }))
    }
    async fn pay(event: Message<PayoutDue>) -> Result<Effects, HandlerError> {
        let (payouts, part) = (Table::new("payouts", ["id"]), event.extension("part").unwrap().parse::<u32>().unwrap());
        Ok(Effects::new().apply(payouts.item("a").set("part", part).if_eq("part", part - 1)))
    }
    let system =
        given().fifo().table("payouts", ["id"]).put("payouts", serde_json::json!({"id": "a", "part": 0})).system();
    let system = system.function(|env| env.consumer("payouts", ()).on(decide).on(pay), Subscription::all());
    system.run(|run| {
        run.publish(SqsMessage::new(&Payment { account: "a".into(), handler: Pay }));
        run.settle();
        assert_eq!(run.kit().memory().item("payouts", ["a"]).unwrap()["part"], oncebox_testing::number(3));
    });
}

#[test]
fn an_inherited_attribute_without_room_is_stopped() {
    fn with(own: usize) -> Effects {
        Effects::new().emit((0..own).fold(due("a"), |event, number| event.attribute(format!("own{number}"), "x")))
    }
    let sent = || payment("a", Pay).extension("tenant", "red").extension("messageattributes", "tenant");
    let stopped = returning(given(), || with(8)).when(sent()).then_transient("\"tenant\"").then_nothing_written();
    assert_eq!(stopped.kit().mistakes(), ["attribute-dropped"]);
    let emitted = returning(given().strict(), || with(7)).when(sent());
    emitted.then_emitted(|_: &PayoutDue, event| {
        assert!(event.extensions.attributes().any(|each| each == ("tenant", "red")))
    });
}

#[test]
fn a_system_test_fails_if_a_subscription_lacks_the_type_that_its_consumer_emits_and_handles() {
    async fn decide(_: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().emit(due("a")))
    }
    async fn pay(_: Message<PayoutDue>) -> Result<Effects, HandlerError> {
        Ok(Effects::new())
    }
    let run = |types: Subscription, audit: Subscription| {
        let system = given().system().function(|env| env.consumer("payouts", ()).on(decide).on(pay), types);
        let system = system.function(|env| env.consumer("audit", ()).on(pay), audit).seeds([0]);
        let test = || system.run(|run| run.publish(SqsMessage::new(&Payment { account: "a".into(), handler: Pay })));
        catch_unwind(AssertUnwindSafe(test)).err().map(|panic| *panic.downcast::<String>().unwrap())
    };
    let removal = "audit already applies it, so remove this handler";
    for (audit, first_remedy) in [(Subscription::none(), r#"add "PayoutDue""#), (["PayoutDue"].into(), removal)] {
        let failure = run(["Payment"].into(), audit.clone()).unwrap();
        let problem =
            "payouts has a handler for PayoutDue, but its subscription lacks that type, so the event never arrives";
        assert!(failure.contains(&format!("{problem}; {first_remedy}")), "{failure}");
        assert_eq!(run(["Payment", "PayoutDue"].into(), audit), None);
    }
}
