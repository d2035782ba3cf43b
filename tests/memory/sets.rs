//! Each parsed number is an allocation, so their count shows how the work grows with a set.

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::prelude::*;
use oncebox_testing::{MemoryStore, database, item, number, text};
use serde_json::Value;

/// Counts the allocations of a commit during which another writer replaces a member of the set that it has read.
fn allocations(members: u32) -> u64 {
    let memory = MemoryStore::new().table("shows", ["id"]);
    let store_set = |last: u32| {
        let seats = (1..members).chain([last]).map(|seat| format!("{seat}.5")).collect();
        memory.put_item("shows", item([("id", text("a")), ("seats", AttributeValue::Ns(seats))]));
    };
    store_set(999_998);
    let shows = Table::new("shows", ["id"]).unchecked();
    let decide = async |reads: Reads| {
        reads.get_item::<Value>(&shows, "a").await?;
        store_set(999_999);
        Ok::<_, Error>((Transaction::new().apply(shows.item("a").add("sold", 1)), ()))
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let commit = async { Outbox::new(database(memory.clone()), "outbox", "/test").run(decide).await.unwrap() };
    let count = allocation_counter::measure(|| runtime.block_on(commit)).count_total;
    assert_eq!(memory.items("shows")[0]["sold"], number(1));
    count
}

#[test]
fn ten_times_the_members_need_at_most_twenty_times_the_allocations() {
    let (small, large) = (allocations(100), allocations(1000));
    assert!(large <= 20 * small, "{small} and {large}");
}
