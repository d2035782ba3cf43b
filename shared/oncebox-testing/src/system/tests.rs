use std::cell::Cell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;

use oncebox::consumer::{Config, Consumer};
use oncebox::decode;
use oncebox::http::Transport;
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Run, Subscription, System, message};
use crate::{Given, SqsMessage};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Placed {
    id: String,
}
oncebox::event!(Placed = "Placed", aggregate "Order", id id);

/// Handlers emit each step after the one before it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Step {
    id: String,
    number: u32,
}
oncebox::event!(Step = "Step", aggregate "Order", id id);

type Handled = Result<Effects, HandlerError>;

fn placed(id: &str) -> Placed {
    Placed { id: id.into() }
}

fn step(number: u32) -> Step {
    Step { id: "o-1".into(), number }
}

fn given() -> Given {
    Given::new().table("orders", ["id"]).setting("MAIL_URL", "https://mail.test")
}

fn orders(env: &Env) -> Table {
    env.table("ORDERS_TABLE", ["id"])
}

/// Places an order once, however often it is invoked.
fn api(env: &Env) -> impl Function {
    env.producer((), async |order: Placed, outbox: Outbox, ()| {
        let once = IdempotentRequest::new("api", "ada", &"k-1".parse().unwrap(), order.id.as_str());
        match outbox.commit(Transaction::new().emit(order).idempotent(once)).await {
            Ok(_) | Err(CommitError::AlreadyCommitted { .. }) => Ok("placed"),
            Err(error) => Err(error),
        }
    })
}

fn counter(env: &Env) -> impl Function {
    let count = async |_: Message<Placed>, _: Reads, orders: Table| -> Handled {
        Ok(Effects::new().apply(orders.item("all").add("count", 1).or_create()))
    };
    env.consumer("counter", orders(env)).on(count)
}

/// Turns `Placed` into the steps 1 to 8.
fn chain(env: &Env) -> impl Function {
    let next = async |event: Message<Step>| -> Handled {
        Ok(if event.number < 8 { Effects::new().emit(step(event.number + 1)) } else { Effects::new() })
    };
    env.consumer("chain", ()).on(async |_: Message<Placed>| -> Handled { Ok(Effects::new().emit(step(1))) }).on(next)
}

/// Returns the report of a test that must fail.
#[track_caller]
pub(super) fn failure(system: &System, test: impl FnMut(&mut Run)) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| system.run(test))).expect_err("the test passed");
    message(panic.as_ref()).to_owned()
}

#[track_caller]
pub(super) fn assert_has(report: &str, parts: &[&str]) {
    for part in parts {
        assert!(report.contains(part), "{part:?} is missing in:\n{report}");
    }
}

#[test]
fn a_correct_system_passes_in_every_order_and_with_every_crash() {
    let system = given().system().function(counter, ["Placed"]).function(chain, ["Step"]);
    system.crash_at_every_request().run(|run| {
        assert_eq!(run.invoke(api, placed("o-1")).unwrap(), "placed");
        run.publish(&step(6));
        run.settle();
        assert_eq!(run.items("orders"), [json!({ "id": "all", "count": 1 })]);
        assert_eq!(run.events::<Step>(), [step(7), step(8)]);
    });
}

#[test]
fn a_handler_that_sends_a_mail_itself_is_found_with_every_seed() {
    let system = |seed: Option<u64>| {
        let mail = |kit: &crate::Kit| {
            let send = async |_: Message<Placed>, _: Reads, mail: crate::ScriptedTransport| -> Handled {
                mail.send(reqwest::Request::new(reqwest::Method::POST, "https://mail.test/send".parse()?), 0).await?;
                Ok(Effects::new())
            };
            Consumer::with_state("mail", kit.database(), kit.provider("MAIL")).inbox("inbox").on(send).build()
        };
        let system = given().system().consumer(mail, ["Placed"]);
        seed.into_iter().fold(system, |system, seed| system.seeds([seed]))
    };
    let test = |run: &mut Run| {
        run.invoke(api, placed("o-1")).unwrap();
        run.settle();
        assert_eq!(run.provider("MAIL").requests().len(), 1, "one mail");
    };
    let report = failure(&system(None), test);
    assert_has(&report, &["one mail", ".seeds([0])", "mail receives the copy of message 1 (Placed o-1)"]);
    assert_eq!(report.matches("mail: POST https://mail.test/send: status 200").count(), 2, "{report}");
    for seed in (0..5).chain(100..120) {
        failure(&system(Some(seed)), test);
    }
}

/// The mistake needs one message and its copy to wait for a whole chain of others, which random orders rarely produce.
#[test]
fn a_handler_that_assumes_an_order_is_found_by_the_systematic_seeds() {
    fn shipping(env: &Env) -> impl Function {
        let open = async |event: Message<Placed>, _: Reads, orders: Table| -> Handled {
            Ok(Effects::new().apply(orders.item(&event.id).set("state", "open").or_create()))
        };
        let ship = async |event: Message<Step>, _: Reads, orders: Table| -> Handled {
            let shipped = orders.item(&event.id).set("state", "shipped").or_create();
            Ok(if event.number == 8 { Effects::new().apply(shipped) } else { Effects::new() })
        };
        env.consumer("shipping", orders(env)).on(open).on(ship)
    }
    let test = |run: &mut Run| {
        run.publish(&placed("o-1"));
        run.settle();
        assert_eq!(run.item("orders", "o-1")["state"], "shipped");
    };
    let all = Subscription::all;
    let chain_first = || given().system().function(chain, all()).function(shipping, all());
    let chain_last = || given().system().function(shipping, all()).function(chain, all());
    chain_first().seeds([0]).run(test);
    let report = failure(&chain_first(), test);
    assert_has(&report, &["when message 2 arrives as late as possible", ".seeds([4])"]);
    assert_eq!(failure(&chain_first().seeds([4]), test), report);
    assert_has(&failure(&chain_last(), test), &["when the newest message arrives first"]);
}

#[test]
fn a_race_on_an_item_that_is_only_read_is_found() {
    /// Each order becomes the winner unless the other one is.
    fn winners<const CHECKS: bool>(env: &Env) -> impl Function {
        let win = async |event: Message<Placed>, reads: Reads, orders: Table| -> Handled {
            let other = if event.id == "o-1" { "o-2" } else { "o-1" };
            let wins = reads.get_item::<Value>(&orders.unchecked(), other).await?.is_none();
            let effects = Effects::new().apply(orders.item(&event.id).set("wins", wins).or_create());
            Ok(if CHECKS { effects.apply(orders.item(other)) } else { effects })
        };
        env.consumer("winners", orders(env)).on(win)
    }
    let test = |run: &mut Run| {
        run.publish(&placed("o-1"));
        run.publish(&placed("o-2"));
        run.settle();
        assert_ne!(run.item("orders", "o-1")["wins"], run.item("orders", "o-2")["wins"]);
    };
    let report = failure(&given().system().function(winners::<false>, ["Placed"]), test);
    assert_has(&report, &["all waiting messages arrive at the same time"]);
    given().system().function(winners::<true>, ["Placed"]).run(test);
}

#[test]
fn a_producer_that_is_wrongly_safe_to_repeat_fails_only_with_crashes() {
    fn place(env: &Env) -> impl Function {
        env.producer((), async |order: Placed, outbox: Outbox, ()| {
            outbox.commit(Transaction::new().emit(order).safe_to_repeat()).await.map(drop)
        })
    }
    let test = |run: &mut Run| {
        run.invoke(place, placed("o-1")).unwrap();
        run.settle();
        assert_eq!(run.item("orders", "all")["count"], 1);
    };
    let system = given().system().function(counter, ["Placed"]);
    system.run(test);
    let report = failure(&system.crash_at_every_request(), test);
    assert_has(&report, &["crashes after request 1.", "producer CRASHES before it receives this response"]);
}

#[test]
fn each_request_has_two_crashes_and_each_crash_restarts_the_function() {
    let starts = Rc::new(Cell::new(0));
    let counted = Rc::clone(&starts);
    let wire = move |env| {
        counted.set(counted.get() + 1);
        counter(env)
    };
    let mut requests = Vec::new();
    given().system().function(wire, ["Placed"]).seeds([0]).crash_at_every_request().run(|run| {
        run.publish(&placed("o-1"));
        run.settle();
        requests.push(run.kit().store().calls().len());
    });
    let crashes = 2 * requests[0];
    assert!(crashes > 0);
    assert_eq!((requests.len(), starts.get()), (1 + crashes, 1 + 2 * crashes));
}

fn mail(env: &Env) -> impl Function {
    let send = async |event: Message<Placed>| -> Result<HttpCall, HandlerError> {
        let request = Request::post("/send").json(&event.id)?;
        Ok(HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([503]))
    };
    env.consumer("mail", ()).http(env.provider("MAIL")).on(send)
}

#[test]
fn a_scripted_provider_is_called_until_it_accepts() {
    given().system().function(mail, ["Placed"]).run(|run| {
        run.provider("MAIL").on_send(Response::new(503, "")).always(|_| Response::new(202, ""));
        run.publish(&placed("o-1"));
        run.settle();
        assert_eq!(run.provider("MAIL").requests().len(), 2);
    });
}

#[test]
fn a_crash_around_a_call_needs_an_operator_and_never_repeats_the_call() {
    let system = given().system().function(mail, ["Placed"]).crash_at_every_request();
    let report = failure(&system, |run| run.publish(&placed("o-1")));
    assert_has(&report, &["mail cannot know whether its call for Placed o-1 was carried out", ".quarantined()"]);
    let mut outcomes = BTreeSet::new();
    system.run(|run| {
        run.publish(&placed("o-1"));
        run.settle();
        let is_unknown = run.quarantined().iter().any(|message| message.reason == Reason::Unknown);
        outcomes.insert((run.provider("MAIL").requests().len(), is_unknown));
    });
    assert_eq!(outcomes, [(0, true), (1, false), (1, true)].into());
}

#[test]
fn a_queue_with_a_delay_delivers_when_the_clock_gets_there() {
    let delayed = Subscription::to(["Placed"]).delay(Duration::from_secs(900));
    given().system().function(counter, delayed).run(|run| {
        let start = run.now();
        run.publish(&placed("o-1"));
        run.wait(Duration::from_secs(899));
        assert_eq!(run.item("orders", "all"), Value::Null);
        run.wait(Duration::from_secs(1));
        assert_eq!(run.item("orders", "all")["count"], 1);
        assert_eq!(run.now().duration_since(start).as_secs(), 900);
    });
}

#[test]
fn slow_only_a_fifo_queue_keeps_the_order_of_an_aggregate() {
    fn last(env: &Env) -> impl Function {
        let set = async |event: Message<Step>, _: Reads, orders: Table| -> Handled {
            if event.number == 1 && event.now().as_second() < 1_800_000_100 {
                return Err(HandlerError::transient("not yet"));
            }
            Ok(Effects::new().apply(orders.item(&event.id).set("last", event.number).or_create()))
        };
        env.consumer("last", orders(env)).on(set)
    }
    let test = |run: &mut Run| {
        (1..=3).for_each(|number| run.publish(&step(number)));
        run.settle();
        assert_eq!(run.item("orders", "o-1")["last"], 3);
    };
    given().system().function(last, Subscription::all().fifo()).crash_at_every_request().run(test);
    given().fifo().system().function(last, ["Step"]).run(test);
    failure(&given().system().function(last, ["Step"]), test);
}

#[test]
fn a_consumer_without_a_topic_receives_only_its_webhooks() {
    let hooks = |kit: &crate::Kit| {
        let mut settings = kit.settings();
        let config = Config::read(&mut settings);
        let relay = async |event: Message<Placed>| -> Handled { Ok(Effects::new().emit(placed(&event.id))) };
        let consumer = Consumer::new("hooks", kit.database()).config(&settings.finish(config).unwrap());
        let decoder = decode::json("/shop").id("/id").event_type("/type");
        consumer.outbox(kit.outbox()).decode(decoder).on(relay).build()
    };
    let system = given().system().consumer(hooks, Subscription::none()).function(counter, ["Placed"]);
    system.run(|run| {
        run.send("hooks", SqsMessage::body(r#"{"id": "o-1", "type": "Placed"}"#));
        run.settle();
        assert_eq!(run.events::<Placed>(), [placed("o-1")]);
        assert_eq!(run.item("orders", "all")["count"], 1);
    });
    assert_has(
        &failure(&system, |run| run.send("hook", &step(1))),
        &[r#"no consumer "hook", only ["hooks", "counter"]"#],
    );
}

#[test]
fn slow_an_endless_loop_is_reported_whether_or_not_it_branches() {
    for (branches, problem) in [(1, "100 handlers in a row"), (2, "endless loop of Placed")] {
        let echo = async |_: Message<Placed>, _: Reads, branches: usize| -> Handled {
            Ok((0..branches).fold(Effects::new(), |effects, _| effects.emit(placed("o-1"))))
        };
        let system = given().system().function(move |env| env.consumer("echo", branches).on(echo), ["Placed"]);
        let report = failure(&system, |run| run.publish(&placed("o-1")));
        assert_has(&report, &[problem, "more lines"]);
    }
}

#[test]
fn slow_a_message_that_never_finishes_is_reported_with_or_without_a_quarantine() {
    let fail = async |_: Message<Placed>| -> Handled { Err(HandlerError::transient("the stock is missing")) };
    let with = given().system().function(move |env| env.consumer("stock", ()).on(fail), ["Placed"]);
    let build = move |kit: &crate::Kit| Consumer::new("stock", kit.database()).inbox("inbox").on(fail).build();
    for system in [with, given().system().consumer(build, ["Placed"])] {
        let report = failure(&system, |run| run.publish(&placed("o-1")));
        assert_has(report.lines().next().unwrap(), &["stock never finishes", "Placed o-1", "the stock is missing"]);
    }
}

#[test]
fn mistakes_in_the_description_of_a_system_are_named() {
    let twice = given().system().function(counter, ["Placed"]).function(counter, ["Step"]);
    assert_has(&failure(&twice, |_| ()), &[r#"two consumers are called "counter""#]);
    let no_table = Given::new().system().function(counter, ["Placed"]);
    assert_has(&failure(&no_table, |_| ()), &["consumer 1", "ORDERS_TABLE is not set", "Given::setting"]);
    assert_has(&failure(&given().system().function(api, ["Placed"]), |_| ()), &["Run::request"]);
    let invoke = |run: &mut Run| drop(run.invoke(counter, ()));
    assert_has(&failure(&given().system(), invoke), &["neither env.producer(…) nor env.router(…)"]);
}

#[test]
fn single_functions_get_the_same_env() {
    Given::new()
        .setting("ORDERS_TABLE", "created-by-the-function")
        .function(counter)
        .when(&placed("o-1"))
        .redelivered()
        .then_has("created-by-the-function", "all", json!({ "count": 1.0 }));
    given()
        .producer_function(api)
        .when_invoked(placed("o-1"))
        .then_emitted(|event: &Placed, _| assert_eq!(event.id, "o-1"))
        .when_invoked(placed("o-2"))
        .then_returned(|result| assert!(result.as_ref().unwrap_err().to_string().contains("another request")))
        .when_invoked(json!({}))
        .then_returned(|result| assert!(result.is_err()));
}

#[test]
#[should_panic(expected = r#"expected count to be Some(N("2")) in orders, but it is Some(N("1"))"#)]
fn another_value_of_an_attribute_fails_the_test() {
    given().function(counter).when(&placed("o-1")).then_has("orders", ["all"], json!({ "id": "all", "count": 2 }));
}

#[test]
fn a_producer_with_its_own_wiring_has_routes_and_an_inbox() {
    given().system().function(counter, ["Placed"]).crash_at_every_request().run(|run| {
        let mut settings = run.kit().settings();
        let config = oncebox::outbox::Config::read(&mut settings);
        assert_eq!(settings.finish(config).unwrap().routes.destinations("Order", "Placed").len(), 1);
        let result = run.call(async |kit| {
            let once = IdempotentRequest::new("api", "ada", &"k-1".parse().unwrap(), "{}");
            kit.outbox().commit(Transaction::new().emit(placed("o-1")).idempotent(once)).await
        });
        assert!(matches!(result, Ok(_) | Err(CommitError::AlreadyCommitted { .. })), "{result:?}");
        run.settle();
        assert_eq!(run.item("orders", "all")["count"], 1);
    });
}

#[test]
fn events_that_are_published_directly_arrive_too() {
    let system = given().setting("PUBLISH_DIRECTLY", "on").system().function(counter, ["Placed"]);
    system.crash_at_every_request().run(|run| {
        run.invoke(api, placed("o-1")).unwrap();
        run.settle();
        assert_eq!(run.item("orders", "all")["count"], 1);
    });
}

#[test]
fn each_provider_gets_the_requests_to_its_url() {
    fn sdk(env: &Env) -> impl Function {
        let list = async |_: Message<Placed>, client: aws_sdk_dynamodb::Client| -> Handled {
            client.list_tables().send().await?;
            Ok(Effects::new())
        };
        env.consumer("sdk", aws_sdk_dynamodb::Client::new(env.aws())).on(list)
    }
    let given = given().setting("MAIL_URL", "https://api.test/mail").setting("SHOP_URL", "https://api.test");
    given.system().function(mail, ["Placed"]).function(sdk, ["Placed"]).seeds([0]).run(|run| {
        run.publish(&placed("o-1"));
        run.settle();
        assert_eq!(["MAIL", "SHOP", "AWS"].map(|name| run.provider(name).requests().len()), [1, 0, 2]);
    });
}

#[test]
fn the_history_folds_equal_lines() {
    fn reminder(env: &Env) -> impl Function {
        env.consumer("reminder", ()).on(async |_: Message<Placed>| -> Handled {
            Ok(Effects::new().schedule("remind", Duration::from_hours(1), step(1)))
        })
    }
    let report = failure(&given().system().function(reminder, ["Placed"]), |run| {
        run.publish(&placed("o-1"));
        run.wait(Duration::from_hours(2));
        panic!("on purpose");
    });
    assert_has(&report, &["Query timers: ok (", " times)"]);
    assert!(report.matches("Query timers").count() < 4, "{report}");
}

#[test]
fn slow_a_timer_that_is_due_while_messages_are_held_back_fires_afterwards_and_once() {
    fn reminders(env: &Env) -> impl Function {
        let set = async |_: Message<Placed>| -> Handled {
            Ok(Effects::new().schedule("remind", Duration::from_hours(1), step(1)))
        };
        let note = async |step: Message<Step>, orders: Table| -> Handled {
            Ok(Effects::new().apply(orders.item("all").add("count", 1).set("last", step.number).or_create()))
        };
        env.consumer("reminders", orders(env)).on(set).on(note)
    }
    let deliveries: [fn(&mut Run); 2] = [Run::settle, |run| run.wait(Duration::from_hours(5))];
    for deliver in deliveries {
        let mut last_steps = BTreeSet::new();
        given().system().function(reminders, Subscription::all()).crash_at_every_request().run(|run| {
            run.publish(&placed("o-1"));
            run.settle();
            run.publish(&step(2));

            let start = run.now();
            run.hold_back(Duration::from_hours(3));
            assert_eq!(run.now(), start + Duration::from_hours(3));
            assert_eq!((run.items("orders"), run.events::<Step>()), (vec![], vec![]));

            deliver(run);
            let all = run.item("orders", "all");
            assert_eq!((&all["count"], run.events::<Step>()), (&json!(2), vec![step(1)]));
            last_steps.insert(all["last"].as_u64());
        });
        assert_eq!(last_steps.len(), 2, "the timer's event can pass the older message");
    }
}
