//! What docs/how-to/testing.md promises about fake providers, redrives and the clock.

mod clock;
mod providers;
mod redrives;

use std::panic::{AssertUnwindSafe, catch_unwind};

use oncebox_testing::{Run, System};

#[track_caller]
fn assert_fails(system: &System, problem: &str, test: impl FnMut(&mut Run)) {
    let failure = catch_unwind(AssertUnwindSafe(|| system.run(test))).expect_err("the test passed");
    let report = failure.downcast_ref::<String>().unwrap();
    assert!(report.contains(problem), "{report}");
}
