//! What docs/how-to/testing.md promises about fake providers, redrives, deployments and the clock.

mod auction;
mod clock;
mod deployments;
mod names;
mod providers;
mod redrives;
mod stories;
mod timers;

use std::panic::{AssertUnwindSafe, catch_unwind};

use oncebox_testing::{Run, System};

/// Returns the message with which a test fails.
#[track_caller]
fn failure<T>(test: impl FnOnce() -> T) -> String {
    let failure = catch_unwind(AssertUnwindSafe(|| drop(test()))).expect_err("the test passed");
    *failure.downcast::<String>().unwrap()
}

#[track_caller]
fn assert_fails(system: &System, problem: &str, test: impl FnMut(&mut Run)) {
    let report = failure(|| system.run(test));
    assert!(report.contains(problem), "{report}");
}
