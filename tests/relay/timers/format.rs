//! Timers and FIFO routes need `OUTBOX_FORMAT=10`, and nothing else does.

use std::panic::{AssertUnwindSafe, catch_unwind};

use oncebox::Error;
use oncebox::outbox::{CommitError, Format};
use oncebox::prelude::*;
use oncebox_testing::Given;

use super::{HoldEnded, MINUTE, World, ended, unpaid};

const FIFO: &str = r#"{"Hold": ["arn:aws:sns:r:1:holds.fifo"], "*": ["arn:aws:sns:r:1:others"]}"#;

fn consumer(given: Given) {
    given.function(|env| env.consumer("holds", ()).on(async |_: Message<HoldEnded>| Ok(Effects::new())));
}

fn producer(given: Given) {
    given.producer_function(|env| env.producer((), async |(): (), _, ()| Ok::<_, Error>(())));
}

/// Returns why the function does not start with these settings.
fn refusal(start: fn(Given), settings: &[(&str, &str)]) -> Option<String> {
    let given = settings.iter().fold(Given::new(), |given, (name, value)| given.setting(name, *value));
    catch_unwind(AssertUnwindSafe(|| start(given))).err().map(|panic| *panic.downcast().unwrap())
}

#[test]
fn a_function_with_an_outbox_and_timers_or_a_fifo_route_does_not_start_without_it() {
    for (start, format) in [(consumer as fn(Given), ""), (consumer, "9"), (producer, ""), (producer, "9")] {
        let (format, no_timers) = (("OUTBOX_FORMAT", format), ("TIMERS_TABLE", ""));
        for (settings, cause) in [(&[format][..], "TIMERS_TABLE"), (&[format, no_timers, ("ROUTES", FIFO)], "FIFO")] {
            let refusal = refusal(start, settings).unwrap();
            assert!(["OUTBOX_FORMAT must be 10", cause, "first deploy"].iter().all(|part| refusal.contains(part)));
        }
        assert_eq!(refusal(start, &[format, no_timers]), None);
    }
    assert_eq!(refusal(consumer, &[("OUTBOX_FORMAT", ""), ("OUTBOX_TABLE", ""), ("ROUTES", FIFO)]), None);
}

#[tokio::test(start_paused = true)]
async fn in_a_main_of_ones_own_no_timer_is_changed_or_fired_without_it() {
    let world = World::new();
    let outbox = world.outbox().format(Format::default());
    let cancel = Transaction::new().cancel::<HoldEnded>("h", "unpaid");
    for transaction in [unpaid(MINUTE, ended("h", "")), Transaction::new().emit_at(MINUTE, ended("h", "")), cancel] {
        let error = outbox.commit(transaction).await.unwrap_err();
        assert!(matches!(&error, CommitError::Misconfigured(problem) if problem.contains("OUTBOX_FORMAT must be 10")));
    }

    world.commit(unpaid(MINUTE, ended("h", ""))).await;
    let error = world.firing().format(Format::default()).sweep(world.deadline()).await.unwrap_err();
    assert!(oncebox::telemetry::redacted_message(&error).contains("OUTBOX_FORMAT must be 10"), "{error:?}");
    assert_eq!((world.waiting(), world.fired().len()), (1, 0));
    outbox.commit(Transaction::new().emit(ended("h", ""))).await.unwrap();
}
