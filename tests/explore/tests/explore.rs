//! The exploration at a small depth. It must find no violation in oncebox, and the mistake of each mutant.

use oncebox_explore::{Bounds, Breach, Cause, Limit, Meeting, Mutant, Report, explore};

fn run(depth: usize, only: &str, mutant: Option<Mutant>) -> Report {
    explore(&Bounds { depth, faults: 1, only: only.to_owned(), mutant }, |_, _| {})
}

#[track_caller]
fn assert_clean(report: &Report) {
    let histories: String = report.violations.iter().map(|violation| format!("\n{violation}")).collect();
    assert!(report.scenarios > 0 && histories.is_empty(), "{histories}");
}

/// Checks that the library passes the same histories in which the mutant breaks a rule.
#[track_caller]
fn assert_found(mutant: Mutant, depth: usize, only: &str, breach: Breach, causes: &[Cause]) {
    assert_clean(&run(depth, only, None));
    let found = run(depth, only, Some(mutant)).violations;
    assert!(
        found.iter().any(|one| one.breach == breach && causes.iter().all(|cause| one.causes.contains(cause))),
        "{found:#?}"
    );
}

/// Outside of `make check-whole`, only the scenarios with an HTTP call on a FIFO queue take the second step.
#[test]
fn no_history_of_two_steps_breaks_a_rule() {
    let is_whole = std::env::var("WHOLE").as_deref() == Ok("1");
    if !is_whole {
        assert_clean(&run(2, "FIFO queue, HTTP", None));
    }
    let report = run(if is_whole { 2 } else { 1 }, "", None);
    assert_clean(&report);
    assert!(report.states > 1000 && report.has_folded && report.limits.contains(&Limit::SendAgain), "{report:?}");
}

#[test]
fn a_discard_that_forgets_the_call_is_found() {
    let only = "one CloudEvent, FIFO queue, HTTP call without a key";
    assert_found(Mutant::DiscardForgetsCall, 3, only, Breach::CalledTwice, &[Cause::Discard]);
}

#[test]
fn a_throttled_retry_that_forgets_the_key_is_found() {
    let only = "one CloudEvent, FIFO queue, SDK call with a key";
    assert_found(Mutant::ThrottlingForgetsKey, 1, only, Breach::CalledTwice, &[Cause::ClientRetry]);
}

#[test]
fn sorting_by_unrelated_counters_is_found() {
    assert_found(Mutant::SortsUnrelatedCounters, 1, "three entities", Breach::OutOfOrder, &[]);
}

#[test]
fn trusting_a_raised_inbox_window_is_found() {
    let only = "one decoded event, standard queue, Effects";
    assert_found(Mutant::TrustsRaisedWindow, 3, only, Breach::FalseDryRun, &[Cause::Window, Cause::LongWait]);
}

#[test]
fn firing_without_the_condition_on_the_event_id_is_found() {
    let only = "cancelled (Change)";
    assert_found(Mutant::FiresWithoutCondition, 4, only, Breach::FiredAfterCancel, &[Cause::Overlap]);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn each_mistake_of_a_claim_is_found() {
    let [cancel, run_too] = ["Effects that sets it again, beside a cancel", "beside a second run"];
    [cancel, run_too].into_iter().for_each(|only| assert_clean(&run(2, only, None)));
    for (mutant, depth, only, breach) in [
        (Mutant::UncheckedDrop, 2, cancel, Breach::TimerLost),
        (Mutant::NoMark, 1, cancel, Breach::TimerLost),
        (Mutant::BlindRepeat, 2, "Call that sets it again, beside a cancel", Breach::AppliedAfterCancel),
        (Mutant::ReplacesNewer, 2, "Call that sets it again, beside a move into", Breach::AppliedAfterCancel),
        (Mutant::CancelsNewer, 2, "Call that cancels it, beside a move into", Breach::TimerLost),
        (Mutant::FiredRowWaits, 2, run_too, Breach::FiredTwice),
    ] {
        let found = run(depth, only, Some(mutant)).violations;
        assert!(found.iter().any(|one| one.breach == breach), "{mutant:?}: {found:#?}");
    }
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_timers_handler_cancels_no_newer_timer() {
    assert_clean(&run(2, "Call that cancels it, beside a move into", None));
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn each_mistake_of_a_withdrawn_or_abandoned_call_is_found() {
    for (mutant, only, breach) in [
        (Mutant::WithdrawnStartsAnew, "withdrawn after a lost request", Breach::UnwantedCallStarted),
        (Mutant::NoGuards, "withdrawn, beside a copy and a reopening", Breach::NotSerial),
        (Mutant::NoGuards, "abandoned after a lost response, beside a copy and a reopening", Breach::NotSerial),
        (Mutant::AbandonsBlindly, "abandoned, beside a copy and a payment", Breach::CommittedTwice),
    ] {
        assert_found(mutant, 2, only, breach, &[Cause::Overlap]);
    }
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_restore_that_forgets_the_receipts_is_found() {
    let only = "SDK call with a key, with restores";
    assert_found(Mutant::RestoresInbox, 4, only, Breach::CalledTwice, &[Cause::Restore]);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_write_without_a_guard_is_found() {
    assert_found(Mutant::NoGuards, 2, "deliveries of e1 and of e2", Breach::NotSerial, &[Cause::Overlap]);
}

#[test]
fn a_filter_without_a_guard_is_found() {
    assert_found(Mutant::NoGuards, 2, "list with a filter", Breach::NotSerial, &[Cause::Overlap]);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_read_without_its_check_is_found() {
    assert_found(Mutant::NoGuards, 2, "read other items", Breach::NotSerial, &[Cause::Overlap]);
    assert_found(
        Mutant::NoGuards,
        2,
        "e1 and of e2, checked, read with another Reads",
        Breach::NotSerial,
        &[Cause::Overlap],
    );
}

#[test]
fn a_list_without_the_check_of_its_parent_is_found() {
    assert_found(
        Mutant::NoGuards,
        2,
        "e1 and of e2, checked, list with guarded_by",
        Breach::NotSerial,
        &[Cause::Overlap],
    );
}

#[test]
fn a_commit_without_its_stop_is_found() {
    assert_found(
        Mutant::NoStops,
        2,
        "e1 and of e2, checked, list without guarded_by",
        Breach::NotSerial,
        &[Cause::Overlap],
    );
}

#[test]
fn a_put_that_erases_a_new_attribute_is_found() {
    let only = "e1 and of e2, checked, read and put, beside a new attribute";
    assert_found(Mutant::NoGuards, 2, only, Breach::NotSerial, &[Cause::Overlap]);
}

#[test]
fn a_route_without_a_guard_is_found() {
    assert_found(Mutant::NoGuards, 2, "requests for e1 and for e2", Breach::NotSerial, &[Cause::Overlap]);
}

#[test]
fn no_attempt_commits_after_its_repeat_was_refused() {
    assert_clean(&run(4, "a router that ends its offer", None));
}

const QUARANTINED_WRITE: &str = "in quarantine and its copy, FIFO queue, Effects";
const QUARANTINED_CALL: &str = "in quarantine and its copy, FIFO queue, HTTP";

#[test]
fn a_final_discard_holds_beside_copies_crashes_calls_rollbacks_and_restores() {
    let [write, call] = [run(3, QUARANTINED_WRITE, None), run(1, QUARANTINED_CALL, None)];
    assert_clean(&write);
    assert_clean(&call);
    assert_eq!(&write.meetings | &call.meetings, Meeting::ALL.into());
}

#[test]
fn each_mistake_of_a_final_discard_is_found() {
    for (mutant, depth, only, breach) in [
        (Mutant::FinalDiscardWithoutRow, 1, QUARANTINED_CALL, Breach::ActedAfterFinalDiscard),
        (Mutant::FinalDiscardWithoutCondition, 1, QUARANTINED_WRITE, Breach::HiddenByFinalDiscard),
        (Mutant::FinalDiscardIgnoresCall, 1, QUARANTINED_CALL, Breach::HiddenByFinalDiscard),
        (Mutant::FinalDiscardRemovesFirst, 1, QUARANTINED_WRITE, Breach::RemovedByFailedDiscard),
        // A restore then takes the event for lost, and waits for its redo.
        (Mutant::FinalDiscardClaimsWrites, 2, QUARANTINED_WRITE, Breach::Unfinished),
    ] {
        assert_found(mutant, depth, only, breach, &[Cause::FinalDiscard]);
    }
}

#[test]
fn every_run_reaches_the_same_states() {
    let [first, second] = [(); 2].map(|()| run(2, "two events, FIFO queue", None));
    assert!(first.states > 100, "{first:?}");
    assert_eq!((first.states, first.invocations), (second.states, second.invocations));
}

/// Three steps reach the second tick after an outage: wait, schedule, and renew.
#[test]
fn a_timer_that_renews_itself_keeps_its_times() {
    assert_clean(&run(3, "renews itself", None));
}
