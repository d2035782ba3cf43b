//! A crash, a lost response or an outage at every step, with every behaviour of the provider.

use std::time::Duration;

use oncebox::dynamodb::Database;
use oncebox::quarantine::Reason;
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{CountedIds, Fault, Operation};
use oncebox_tests::Behaviour;

use crate::consumer::{self, Guarantee};
use crate::delivery::{Delivery, Failure, Outcome, Test, TestClock};

/// A behaviour of the provider for the first request.
#[derive(Debug, Clone, Copy)]
struct First {
    behaviour: Behaviour,
    /// Whether the provider carries out the request.
    executed: bool,
    /// Whether the consumer knows that.
    known: bool,
}

fn behaviours() -> Vec<First> {
    let refuse = |status, known| {
        let retry_after = (status == 429).then_some(1);
        (Behaviour::Refuse { status, retry_after }, false, known)
    };
    let all = [
        (Behaviour::Ok, true, true),
        (Behaviour::Late { ms: 50 }, true, true),
        (Behaviour::Late { ms: 60_000 }, true, false),
        (Behaviour::FailAfter { status: 500 }, true, false),
        (Behaviour::Hang { work: true }, true, false),
        (Behaviour::Hang { work: false }, false, false),
        (Behaviour::Cut { work: true }, true, false),
        (Behaviour::Cut { work: false }, false, false),
        refuse(422, true),
        refuse(429, true),
        refuse(409, false),
        refuse(425, false),
        refuse(500, false),
        refuse(503, false),
    ];
    all.map(|(behaviour, executed, known)| First { behaviour, executed, known }).into()
}

/// The outcome if no process dies.
fn expected(guarantee: Guarantee, first: First) -> Outcome {
    match guarantee {
        _ if matches!(first.behaviour, Behaviour::Refuse { status: 422, .. }) => (Some(Reason::Permanent), 0),
        Guarantee::ExactlyOnce => (None, 1),
        Guarantee::AtMostOnce if !first.known => (Some(Reason::Unknown), usize::from(first.executed)),
        Guarantee::AtMostOnce => (None, 1),
        Guarantee::AtLeastOnce => (None, 1 + usize::from(first.executed && !first.known)),
    }
}

/// Prints the case if the test fails.
struct Case<'a>(Guarantee, &'a Failure, Behaviour);

impl Drop for Case<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?}, {:?}, {:?}", self.0, self.1, self.2);
        }
    }
}

async fn run_all(failures: &[Failure], check: fn(Guarantee, First, Outcome)) {
    for guarantee in Guarantee::ALL {
        for first in behaviours() {
            for failure in failures {
                let _case = Case(guarantee, failure, first.behaviour);
                check(guarantee, first, Test::in_memory(guarantee).run(failure, first.behaviour).await);
                if guarantee == Guarantee::AtMostOnce {
                    check(guarantee, first, Test::with_sdk().run(failure, first.behaviour).await);
                }
            }
        }
    }
}

/// The first writes of a call: the pending call, the response (without a key), and the effects.
const WRITES: [(Operation, usize); 3] = [(Operation::Transact, 0), (Operation::Update, 0), (Operation::Transact, 1)];

#[tokio::test(start_paused = true)]
async fn slow_a_short_failure_of_dynamodb_changes_nothing() {
    let mut failures = vec![Failure::None];
    for (operation, index) in WRITES {
        let faults = [Fault::ResponseLost, Fault::RequestLost, Fault::Throttled];
        failures.extend(faults.map(|fault| Failure::Fault(operation, index, fault)));
    }
    run_all(&failures, |guarantee, first, outcome| assert_eq!(outcome, expected(guarantee, first))).await;
}

#[tokio::test(start_paused = true)]
async fn the_guarantee_holds_after_a_crash_during_the_call() {
    run_all(&[Failure::CrashDuringCall { executed: true }], |_, _, _| {}).await;
}

#[tokio::test(start_paused = true)]
async fn slow_the_guarantee_holds_after_every_crash_and_outage() {
    let mut failures = vec![
        Failure::NotAcknowledged,
        Failure::CrashDuringCall { executed: true },
        Failure::CrashDuringCall { executed: false },
        Failure::Fault(Operation::Get, 0, Fault::RequestLost),
        Failure::CrashBefore(Operation::Update, 1),
        Failure::CrashBefore(Operation::Transact, 2),
    ];
    for (operation, index) in WRITES {
        failures.push(Failure::CrashBefore(operation, index));
        let faults = [Fault::ResponseLost, Fault::RequestLost];
        failures.extend(faults.map(|fault| Failure::Outage(operation, index, fault)));
    }
    run_all(&failures, |_, _, _| {}).await;
}

/// Crashes with a provider that works, and the outcomes for [`Guarantee::AtMostOnce`] and [`Guarantee::AtLeastOnce`].
fn crashes() -> [(Failure, Outcome, Outcome); 6] {
    let applied = (None, 1);
    [
        (Failure::CrashBefore(Operation::Transact, 0), applied, applied),
        (Failure::CrashDuringCall { executed: false }, (Some(Reason::Unknown), 0), applied),
        (Failure::CrashDuringCall { executed: true }, (Some(Reason::Unknown), 1), (None, 2)),
        (Failure::CrashBefore(Operation::Update, 0), (Some(Reason::Unknown), 1), (None, 2)),
        (Failure::CrashBefore(Operation::Transact, 1), applied, applied),
        (Failure::NotAcknowledged, applied, applied),
    ]
}

/// `create` creates a test in memory or with an emulator.
async fn crash<F: Future<Output = Test>>(create: fn(Guarantee) -> F) {
    for (failure, at_most_once, at_least_once) in crashes() {
        for (guarantee, outcome) in [
            (Guarantee::ExactlyOnce, (None, 1)),
            (Guarantee::AtMostOnce, at_most_once),
            (Guarantee::AtLeastOnce, at_least_once),
        ] {
            let _case = Case(guarantee, &failure, Behaviour::Ok);
            assert_eq!(create(guarantee).await.run(&failure, Behaviour::Ok).await, outcome);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_is_unknown_only_between_its_start_and_its_stored_response() {
    crash(|guarantee| async move { Test::in_memory(guarantee) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_around_an_sdk_call_leaves_one_call_or_an_unknown_one() {
    for (failure, at_most_once, _) in crashes() {
        assert_eq!(Test::with_sdk().run(&failure, Behaviour::Ok).await, at_most_once, "{failure:?}");
    }
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
async fn a_crash_has_the_same_outcome_with_an_emulator_and_over_http() {
    crash(Test::with_servers).await;
}

#[tokio::test(start_paused = true)]
async fn only_one_of_several_concurrent_deliveries_sends_the_request() {
    for guarantee in Guarantee::ALL {
        for first in behaviours() {
            let _case = Case(guarantee, &Failure::None, first.behaviour);
            let test = Test::in_memory(guarantee);
            test.provider.behave([first.behaviour]);
            let deliveries = tokio::join!(test.deliver(1), test.deliver(1), test.deliver(1));
            if let Behaviour::Late { .. } = first.behaviour {
                assert_eq!(test.provider.ledger().requests.len(), 1, "{deliveries:?}");
            }
            test.clock.advance(30);
            let outcome = test.run(&Failure::None, Behaviour::Ok).await;
            // After a rejection, the next delivery can succeed already.
            if outcome.0 != Some(Reason::Permanent) {
                assert_eq!(outcome, expected(guarantee, first));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_waits_until_the_lease_of_a_crashed_one_has_expired() {
    let test = Test::in_memory(Guarantee::ExactlyOnce);
    test.script(&Failure::CrashDuringCall { executed: true }, Behaviour::Ok);
    assert_eq!(test.deliver(1).await, Delivery::Crashed);
    assert_eq!(test.deliver(1).await, Delivery::Retried);
    let (_, delay) = test.delays.delays()[0];
    assert!((14..=15).contains(&delay), "the invocation takes up to 10 s, and clocks can differ by 5 s: {delay}");
    test.clock.advance(delay.into());
    assert_eq!(test.deliver(2).await, Delivery::Acknowledged);
    test.check().await;
}

/// A process that was frozen, or whose clock is slow, continues after its lease has expired.
#[tokio::test(start_paused = true)]
async fn a_delivery_without_its_lease_does_not_commit() {
    for (guarantee, executed) in Guarantee::ALL.into_iter().zip([1, 1, 2]) {
        let test = Test::in_memory(guarantee);
        let other_clock = TestClock::new();
        other_clock.advance(60);
        test.provider.behave([Behaviour::Late { ms: 1000 }]);
        let database = Database::new(test.store.clone()).with_time(other_clock.clone(), CountedIds::default());
        let provider = consumer::provider("https://mail.test", test.provider.clone());
        let other = consumer::consumer(database, provider, guarantee, Duration::from_secs(5)).build().unwrap();
        let later = async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let deadline = Deadline::after(other_clock.now(), Duration::from_secs(10));
            other.handle(&consumer::batch(1), deadline).await.unwrap()
        };
        tokio::join!(test.deliver(1), later);
        assert_eq!(test.provider.ledger().done, executed, "{guarantee:?}");
        test.clock.advance(90);
        test.deliver_until_acknowledged(2).await;
        test.check().await;
    }
}
