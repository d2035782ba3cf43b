//! A bounded part of `make sim`.

use std::collections::BTreeSet;
use std::process::Command;

use oncebox_sim::{
    Failure, Fault, Finding, Meeting, Mutant, Plan, Problem, Subscriber, Target, discard_finally, explain,
    overlap_commits, provider_outage, run, short_load_figure,
};

/// Plans that are small enough for every run of the tests.
fn plans() -> impl Iterator<Item = Plan> {
    (1..=8).map(small_plan)
}

fn small_plan(seed: u64) -> Plan {
    Plan { accounts: 5, orders: 12, ..Plan::without_outages(seed) }
}

/// The plans with these seeds, or all of them in `make check-whole`. The third has a restore.
fn plans_of(seeds: &[u64]) -> impl Iterator<Item = Plan> {
    let is_whole = std::env::var("WHOLE").as_deref() == Ok("1");
    plans().filter(move |plan| is_whole || seeds.contains(&plan.seed))
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn the_same_seed_gives_the_same_run_in_another_process() {
    let mut small = (1..).map(Plan::without_outages).filter(|plan| plan.accounts * plan.orders <= 30);
    let (plan, other) = (small.next().unwrap(), small.next().unwrap());
    let trace = || {
        let output = Command::new(env!("CARGO_BIN_EXE_sim"))
            .env("SEED", plan.seed.to_string())
            .env("CALM", "1")
            .output()
            .unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        let result: serde_json::Value = serde_json::from_str(output.lines().last().unwrap()).unwrap();
        (result["trace"].as_u64().unwrap(), result["deliveries"].as_u64().unwrap())
    };
    let first = trace();
    assert!(first.1 > 0);
    assert_eq!(trace(), first);
    let report = run(&plan, None);
    assert_eq!((report.trace >> 32, report.deliveries), first);
    assert_ne!(run(&other, None).trace, report.trace);
}

#[test]
fn every_event_has_its_effect_once_although_single_calls_fail() {
    for plan in plans_of(&[1, 3]) {
        let report = run(&plan, None);
        assert!(report.deliveries > 200 && report.deployments > 0 && report.timers_fired > 0);
        assert!(report.replayed_responses >= 30 && report.final_discards > 0);
        assert_eq!(report.restores > 0, plan.seed.is_multiple_of(3));
        assert!(report.findings.is_empty(), "{plan:?}\n{}", explain(&plan, None).join("\n"));
    }
}

#[test]
fn every_event_has_its_effect_once_although_signatures_expire_and_answers_are_lost() {
    for mut plan in plans_of(&[3]).take(3) {
        let fault = |failure| Fault { target: Target::DynamoDb, failure, from: 0, until: plan.seconds, share: 0.15 };
        plan.faults = vec![fault(Failure::ExpiresSignatures), fault(Failure::LosesAnswers)];
        let report = run(&plan, None);
        assert!(report.deliveries > 200 && report.findings.is_empty(), "{}", explain(&plan, None).join("\n"));
    }
}

#[test]
fn a_restore_that_ends_with_status_0_has_named_every_difference() {
    for plan in plans_of(&[1, 2, 3]) {
        assert_eq!(oncebox_sim::restore_desk(&plan), [], "{plan:?}");
    }
}

#[test]
fn two_consumers_both_apply_a_tick_or_a_cancel_has_come_first() {
    let (mut fired, mut dropped) = (0, 0);
    for plan in plans() {
        let claims = oncebox_sim::race_cancels(&plan, None);
        assert_eq!(claims.findings, [], "seed {}", plan.seed);
        (fired, dropped) = (fired + claims.fired, dropped + claims.dropped);
    }
    assert!(fired > 100 && dropped > 10, "{fired} fired, {dropped} dropped");
}

#[test]
fn a_final_discard_holds_beside_copies_crashes_calls_rollbacks_and_restores() {
    let mut met = BTreeSet::new();
    for plan in plans() {
        let discards = discard_finally(&plan);
        assert!(discards.findings.is_empty(), "{plan:?}\n{}", explain(&plan, None).join("\n"));
        met.extend(discards.meetings.into_keys());
    }
    assert_eq!(met, Meeting::ALL.into());
}

#[test]
fn a_fifo_topic_gets_overlapping_commits_in_their_order_although_the_relay_is_down_for_a_while() {
    let (mut events, mut shared, mut alarms) = (0, 0, 0);
    for plan in (1..=12).map(Plan::without_outages) {
        let ordered = overlap_commits(&plan, None);
        assert_eq!(ordered.findings, [], "seed {}", plan.seed);
        (events, shared, alarms) = (events + ordered.events, shared + ordered.shared, alarms + ordered.alarms);
    }
    assert!(
        events > 1_000 && shared > 10 && alarms > 100,
        "{events} events, {shared} shared transactions, {alarms} alarms"
    );
}

/// The shop has the faults of billing.
#[test]
fn a_repeating_timer_has_every_beat_once_through_an_outage_and_restores() {
    let target = Target::Consumer(Subscriber::Billing);
    let outage = Fault { target, failure: Failure::Throttles, from: 300, until: 3000, share: 1.0 };
    for faults in [vec![outage], Vec::new()] {
        let plan = Plan { accounts: 1, orders: 2, seconds: 3000, faults, ..Plan::without_outages(3) };
        let report = run(&plan, None);
        assert!(report.findings.is_empty(), "{plan:?}\n{}", explain(&plan, None).join("\n"));
        assert!(report.beats == 150 && report.restores > 2, "{} beats, {} restores", report.beats, report.restores);
    }
}

/// SQS then moves messages to the dead-letter queue after 1000 deliveries, which take 8 hours.
#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_function_that_cannot_start_for_9_hours_never_sees_its_messages() {
    let unseen = |hours: u64| {
        let target = Target::Consumer(Subscriber::Billing);
        let outage = Fault { target, failure: Failure::Throttles, from: 0, until: hours * 3600, share: 1.0 };
        let plan = Plan { accounts: 1, orders: 2, seconds: 1, faults: vec![outage], ..Plan::without_outages(1) };
        run(&plan, None).count(Problem::DeadLetteredUnseen)
    };
    assert_eq!(unseen(7), 0);
    assert!(unseen(9) > 0);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn the_mistake_of_every_mutant_is_found() {
    for plan in plans_of(&[3]) {
        let findings = run(&plan, Some(Mutant::Control)).findings;
        assert!(findings.is_empty(), "without a mistake: {findings:?}");
    }
    for mutant in Mutant::ALL {
        let expected = match mutant {
            Mutant::FireAhead => &[Problem::FiredEarly][..],
            Mutant::NewTimerEachTime => &[Problem::FiredAfterCancel],
            Mutant::DeleteTimerFirst => &[Problem::TimerLost],
            Mutant::UncheckedDrop | Mutant::NoMark => &[Problem::TimerLost],
            Mutant::CancelsNewer => &[Problem::TimerLost],
            Mutant::BlindRepeat | Mutant::ReplacesNewer => &[Problem::AppliedAfterCancel],
            Mutant::FiredRowWaits => &[Problem::AppliedTwice],
            Mutant::NoReceipts => &[Problem::RepeatedAfterRestore],
            Mutant::DiscardWithoutRow => &[Problem::ActedAfterDiscard],
            Mutant::DiscardTrustsPreview => &[Problem::HiddenByDiscard],
            Mutant::DiscardRemovesFirst => &[Problem::RemovedByFailedDiscard],
            Mutant::NoHead | Mutant::PlainRead | Mutant::EagerSweeper => &[Problem::OutOfOrder],
            _ => &Problem::ALL,
        };
        let is_expected = |finding: &Finding| expected.contains(&finding.problem);
        // Few small plans have a copy that is minutes late, as some mutants need.
        let is_caught = (1..=40).map(small_plan).any(|plan| run(&plan, Some(mutant)).findings.iter().any(is_expected));
        assert!(is_caught, "{}", mutant.name());
    }
}

#[test]
fn a_skewed_burst_has_its_effects_once_behind_the_other_kind_of_queue() {
    let other_queues = Subscriber::ALL.into_iter().filter(|subscriber| *subscriber != Subscriber::Statement).collect();
    let plan = Plan { seconds: 1, is_skewed: true, has_mail_topic: true, other_queues, ..plans().next().unwrap() };
    assert!(run(&plan, None).findings.is_empty(), "{}", explain(&plan, None).join("\n"));
}

/// The short runs of `make sim LOAD=1`. In them, relay and sweeper spend more of their time on starting.
#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_failure_under_load_costs_only_its_own_share() {
    let limits = [
        ("healthy_wait_ms", 0.0..1000.0),
        ("recovery_ratio", 0.6..1.0),
        ("ordered_catch_up_minutes", 0.0..30.0),
        ("shuffled_burst_minutes", 0.0..30.0),
        ("healthy_topic_ratio", 0.5..1.1),
        ("hot_item_writes", 1.0..1.1),
        ("hot_item_per_second", 50.0..110.0),
        ("folded_per_second_10", 300.0..1000.0),
        ("sale_per_second", 400.0..5000.0),
        ("bids_unavailable_percent", 0.0..0.1),
        ("transfers_ratio", 0.7..10.0),
        ("folded_write_units", 2.0..3.0),
        ("beside_busy_wait_ms", 0.0..2000.0),
        ("ordered_events_per_second", 1.0..1.5),
        ("fifo_aggregate_per_second", 30.0..60.0),
        ("sweeper_rows_per_second", 2500.0..5500.0),
        ("timer_late_p99_seconds", 1.0..10.0),
        ("timers_per_second", 1000.0..2500.0),
        ("timer_reads_ratio", 1.0..1.001),
    ];
    let figures = limits.map(|(key, limit)| (key, short_load_figure(key), limit));
    assert!(figures.iter().all(|(_, figure, limit)| limit.contains(figure)), "{figures:?}");
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_provider_that_hangs_for_10_minutes_leaves_few_calls_to_an_operator() {
    let [with, without] = ["hang", "no_breaker"].map(|key| provider_outage(key).unwrap());
    assert_eq!((with.errors, without.errors, without.need_operator), (0, 0, 600));
    assert!(with.need_operator <= 150 && with.recovery <= 30 * 60, "{with:?}");
}

#[test]
fn the_audit_excuses_a_call_in_quarantine_whose_key_can_have_expired() {
    let fault =
        Fault { target: Target::Provider, failure: Failure::LosesAnswers, from: 0, until: 25 * 3600, share: 1.0 };
    let plan =
        Plan { seed: 1, accounts: 1, orders: 1, seconds: 10, is_scaled: true, faults: vec![fault], ..Plan::default() };
    let report = run(&plan, None);
    assert!(report.expired_calls > 0 && report.findings.is_empty(), "{:?}", report.findings);
}
