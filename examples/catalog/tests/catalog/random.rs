//! Random histories in many orders, with failing calls and with crashes.

use crate::copies::{random_history, with_old_product};
use crate::search_index::SearchIndex;
use crate::steps::system;
use oncebox_testing::Run;

#[test]
fn random_histories_end_with_equal_copies() {
    for history in 0..10 {
        println!("history {history}");
        let system = system(with_old_product()).seeds([1, 2, 110 + history, 150 + history]);
        system.run(|run| random_history(run, SearchIndex::start(run), history, 10));
    }
}

#[test]
fn random_histories_end_although_every_second_request_fails() {
    for history in 0..5 {
        println!("history {history}");
        let system = system(with_old_product()).seeds([0, 150 + history]);
        system.run(|run| {
            let index = SearchIndex::start(run);
            index.fail_every_second_request();
            random_history(run, index, history, 10);
        });
    }
}

#[test]
fn random_histories_end_with_equal_copies_after_any_crash() {
    // Each pair of histories needs both tombstones and both comparisons.
    let (changes, histories) = match std::env::var("WHOLE").as_deref() {
        Ok("1") => (5, [(3, 100), (4, 1)]),
        _ => (2, [(2, 1), (12, 1)]),
    };
    for (history, order) in histories {
        println!("history {history}");
        let system = system(with_old_product()).seeds([order]);
        let test = |run: &mut Run| random_history(run, SearchIndex::start(run), history, changes);
        system.crash_at_every_request().run(test);
    }
}
