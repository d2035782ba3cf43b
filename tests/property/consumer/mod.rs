//! Random batches, handlers, failures and deadlines through the consumer. The oracle of `tests/sim` has the handlers that
//! read, emit or schedule.
//!
//! Each run tests the same cases, but `PROPTEST_RNG_SEED=<number>` selects others and `PROPTEST_CASES=<number>` sets
//! how many. A failing case is reduced and printed.
mod checks;
mod faults;
mod function;
mod queue;
mod run;
mod scenario;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use self::scenario::scenarios;

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn the_effects_of_a_standard_queue_are_applied_once(scenario in scenarios(false)) {
        run::run(&scenario)?;
    }

    #[test]
    fn the_effects_of_a_fifo_queue_are_applied_once_and_in_order(scenario in scenarios(true)) {
        run::run(&scenario)?;
    }
}

proptest! {
    #![proptest_config(config(10))]

    #[test]
    fn the_effects_are_the_same_with_an_emulator(scenario in prop_oneof![scenarios(false), scenarios(true)]) {
        run::compare(scenario)?;
    }
}
