//! The advice for every state of a message in quarantine. `tests/operator/unrecorded.rs` has events without a record.
//!
//! After a change of advice, run the tests with `INSTA_UPDATE=always`, and read the diff of `snapshots/`.

mod message;
mod states;

use std::collections::BTreeSet;

use self::message::{PROPERTIES, advise_all};

#[tokio::test]
async fn the_advice_for_a_quarantined_message_is_as_stored() {
    let all = advise_all().await;
    let shown = Vec::from_iter(all.iter().map(|one| (one.state, one.shown())));
    insta::assert_snapshot!("terminal", states::by_advice(&PROPERTIES, &shown));

    let lines = BTreeSet::from_iter(all.iter().flat_map(|one| &one.next).map(ToString::to_string));
    insta::assert_json_snapshot!("strings_of_next", lines);
}
