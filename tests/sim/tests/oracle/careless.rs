//! Handlers that rely on more than their guards have the result of the plain loop, or their mistake is reported.

use oncebox_sim::{Capacity, Case, Outcome};

use crate::passes;

const ONE_BATCH: Capacity = Capacity { instances: 1, batch_size: 10 };

#[test]
fn new_attributes_stay_in_one_batch_and_are_reported_on_several_instances() {
    for case in [Case::new_attributes(30, ONE_BATCH), Case::new_attributes(30, ONE_BATCH).folding()] {
        assert_eq!(passes(&case).outcome, Outcome::Serial);
    }
    let comparison = passes(&Case::new_attributes(40, Capacity { instances: 8, batch_size: 1 }));
    assert_eq!((comparison.outcome, comparison.reports), (Outcome::Reported, vec!["unguarded-new-attribute"]));
}

#[test]
fn a_list_through_an_index_has_the_writes_of_earlier_events() {
    for capacity in [ONE_BATCH, Capacity { instances: 3, batch_size: 5 }] {
        assert_eq!(passes(&Case::at_most_three_in_an_index(10, capacity)).outcome, Outcome::Serial);
    }
}

#[test]
fn a_read_of_an_outbox_has_the_writes_of_the_earlier_events_of_its_message() {
    let comparison = passes(&Case::at_most_three_in_one_message(8));
    assert_eq!((comparison.outcome, comparison.emitted), (Outcome::Serial, 3));
}

#[test]
fn generated_handlers_are_right_or_reported() {
    let outcomes: Vec<Outcome> = (1..=24).map(|seed| passes(&Case::draw_careless(seed)).outcome).collect();
    assert!(outcomes.contains(&Outcome::Serial) && outcomes.contains(&Outcome::Reported), "{outcomes:?}");
}
