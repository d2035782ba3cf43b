//! With the default settings, a serial order explains all commits, and only a mistake is stopped. Each mutant breaks that.

use oncebox_sim::{Capacity, Case, Outcome};

use crate::{CAPACITIES, serial};

const ONE_BATCH: Capacity = CAPACITIES[0];
const INSTANCES: Capacity = CAPACITIES[2];

fn seeds() -> std::ops::RangeInclusive<u64> {
    if std::env::var("WHOLE").as_deref() == Ok("1") { 1..=40 } else { 1..=3 }
}

#[track_caller]
fn needs_checks(vary: impl Fn(Case) -> Case) {
    let cases = Vec::from_iter(seeds().map(|seed| vary(Case::draw_checked(seed))));
    let results = Vec::from_iter(cases.iter().map(serial));
    assert!(results.iter().all(|result| result.applied >= 10 && result.stopped == 0), "{results:?}");
    let stopped: usize = seeds().map(|seed| serial(&vary(Case::draw_mistakes(seed))).stopped).sum();
    assert!(stopped > 0);

    assert_caught("no checks", |seed| vary(Case::draw_checked(seed)).without_checks());
}

#[track_caller]
fn assert_caught(name: &str, mutant: impl Fn(u64) -> Case) {
    assert!((1..=40).any(|seed| mutant(seed).run().outcome == Outcome::NotSerial), "{name}");
}

#[test]
fn the_generated_handlers_need_stops_the_checks_of_parents_and_puts_of_only_the_changes() {
    assert_caught("no stops", |seed| Case::draw_mistakes(seed).without_stops());
    assert_caught("no checks of parents", |seed| Case::draw_checked(seed).without_parent_checks());
    assert_caught("whole puts", |seed| Case::draw_checked(seed).with_whole_puts());
}

#[test]
fn with_the_faults_and_the_requests_of_their_seeds() {
    needs_checks(|case| case);
}

#[test]
fn in_one_batch() {
    needs_checks(|case| case.in_a_burst(ONE_BATCH, false));
}

#[test]
fn on_several_instances() {
    needs_checks(|case| case.in_a_burst(INSTANCES, false));
}

#[test]
fn as_requests() {
    needs_checks(|case| case.in_a_burst(INSTANCES, false).as_requests());
}

#[test]
fn in_folding_tables() {
    needs_checks(|case| case.in_a_burst(INSTANCES, false).folding());
}

#[test]
fn on_a_fifo_queue() {
    needs_checks(|case| case.in_a_burst(INSTANCES, true));
}

#[test]
fn with_crashes() {
    needs_checks(|case| case.in_a_burst(INSTANCES, false).with_crashes());
}

#[test]
fn a_floor_does_not_replace_the_guard_of_its_number() {
    for capacity in CAPACITIES {
        let case = Case::numbered_tickets(20, capacity);
        for case in [case.clone(), case.clone().folding(), case.as_requests()] {
            assert_eq!(serial(&case).emitted, 20);
            assert_eq!(case.without_checks().run().outcome, Outcome::NotSerial, "{capacity:?}");
        }
    }
}

#[test]
fn a_list_needs_the_check_of_its_parent() {
    for is_one_table in [false, true] {
        let case = Case::watched_list(20, INSTANCES, is_one_table);
        for case in [case.clone(), case.clone().folding(), case.as_requests()] {
            assert_eq!(serial(&case).applied, 20);
            assert_eq!(case.without_parent_checks().run().outcome, Outcome::NotSerial, "one table: {is_one_table}");
        }
    }
}
