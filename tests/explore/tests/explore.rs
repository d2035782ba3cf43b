//! The exploration at a small depth.

use oncebox_explore::{Bounds, explore};

#[test]
fn an_exploration_reaches_the_same_states_in_every_run() {
    let bounds = Bounds { depth: 1, faults: 1, only: "FIFO".to_owned() };
    let [first, second] = [(); 2].map(|()| explore(&bounds, |_, _| {}));
    assert!(first.states > 100, "{first:?}");
    assert_eq!((first.states, first.invocations), (second.states, second.invocations));
}
