//! The pages of a `List` have the items that a plain filter selects, in every store.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::{Range, RangeBounds};

use oncebox::dynamodb::{List, Table};
use oncebox::effect::Reads;
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::store::{BY_GROUP, INVALID, ROWS, SINGLES, TestStore};

/// Returns the attribute `name` of all items, and checks that only the last page is short, and that it is not empty.
async fn read(reads: &Reads, list: List, limit: usize, name: &str) -> Vec<Value> {
    let (mut values, mut token) = (Vec::new(), None);
    loop {
        let page = reads.page::<Value>(list.clone().limit(limit).after(token.as_ref())).await.unwrap();
        assert!(page.items.len() == limit || (page.next.is_none() && (token.is_none() || !page.items.is_empty())));
        values.extend(page.items.iter().map(|item| item[name].clone()));
        token = page.next;
        if token.is_none() {
            return values;
        }
    }
}

pub(crate) async fn the_pages_of_a_list_have_its_range_in_either_direction(store: &TestStore) {
    let ranks = [-20, -3, 2, 2, 2, 9, 10, 10, 100];
    let row = |pk, (position, rank): (usize, i64)| {
        item([("pk", text(pk)), ("sk", text(format!("é#{position}"))), ("group", text(pk)), ("rank", number(rank))])
    };
    store
        .add(ROWS, ["a", "b"].into_iter().flat_map(|pk| ranks.into_iter().enumerate().map(move |each| row(pk, each))))
        .await;
    let (reads, table) = (Reads::new(store.database.clone()), Table::new(ROWS, ["pk", "sk"]));
    let ranges: [(Bound<i64>, Bound<i64>); 9] = [
        (Unbounded, Unbounded),
        (Included(2), Unbounded),
        (Excluded(2), Unbounded),
        (Unbounded, Included(10)),
        (Unbounded, Excluded(10)),
        (Included(2), Excluded(10)),
        (Excluded(2), Included(10)),
        (Included(2), Excluded(2)),
        (Included(10), Included(2)),
    ];
    for range in ranges {
        let list = table.list("a").index(BY_GROUP, ["group", "rank"]).range(range);
        let mut expected: Vec<i64> = ranks.into_iter().filter(|rank| range.contains(rank)).collect();
        assert_eq!(read(&reads, list.clone(), 2, "rank").await, expected, "{range:?}");
        expected.reverse();
        assert_eq!(read(&reads, list.descending(), 3, "rank").await, expected, "{range:?}");
    }
    assert_eq!(read(&reads, table.list("b").begins_with("é#"), 4, "rank").await, ranks);
    assert_eq!(read(&reads, table.list("b").range("é#1".."é#3"), 1, "sk").await, ["é#1", "é#2"]);
    assert_eq!(reads.all::<Value>(table.list("b").begins_with("é#8").limit(1)).await.unwrap().len(), 1);
    for scan in [table.scan(), table.scan().index(BY_GROUP, ["group", "rank"])] {
        assert_eq!(read(&reads, scan, 6, "rank").await.len(), 18);
    }
    let token = reads.page::<Value>(table.list("a").limit(1)).await.unwrap().next;
    for other in [table.list("b"), table.list("a").descending(), table.list("a").begins_with("é#5"), table.scan()] {
        assert!(reads.page::<Value>(other.after(token.as_ref())).await.unwrap_err().is_permanent());
    }
    let moved = reads.page::<Value>(table.list("a").range("é#5"..).after(token)).await.unwrap();
    assert_eq!(Vec::from_iter(moved.items.iter().map(|item| &item["sk"])), ["é#5", "é#6", "é#7", "é#8"]);
    assert_eq!(read(&reads, table.list("b").begins_with("é").range("é#7"..), 1, "sk").await, ["é#7", "é#8"]);
}

pub(crate) async fn a_table_with_a_parent_is_listed_and_written(store: &TestStore) {
    #[derive(serde::Deserialize)]
    struct Row {}
    let parents = Table::new(SINGLES, ["pk"]);
    let rows = Table::new(ROWS, ["pk", "sk"]).guarded_by(&parents, "changes");
    let outbox = Outbox::new(store.database.clone(), "outbox", "/contract");
    // More rows than one `TransactGetItems` gets, and then fewer.
    let add = |names: Range<usize>| {
        let rows = names.map(|name| rows.insert(json!({"pk": "a", "sk": name.to_string()})));
        rows.fold(Transaction::new().apply(parents.item("a").add("changes", 1).or_create()), Transaction::apply)
    };
    for (before, more) in [(0, 12), (12, 1), (13, 1)] {
        let decide = async |reads: Reads| {
            let count = reads.all::<Row>(rows.list("a")).await?.len();
            Ok::<_, oncebox::Error>((add(count..count + more), count))
        };
        assert_eq!(outbox.run(decide).await.unwrap(), before);
    }
    outbox.commit(add(14..15)).await.unwrap();
    assert_eq!(store.read("a").await.unwrap()["changes"], number(4));

    // A list does not know the type of its sort key, and a row can be gone.
    let key = |sk| vec![item([("pk", text("a")), ("sk", sk)])];
    assert!(store.store.transact_get(ROWS, key(text("missing"))).await.unwrap());
    let other_type = store.store.transact_get(ROWS, key(number(1))).await;
    assert!(other_type.as_ref().err().is_none_or(|error| error.code == INVALID), "{other_type:?}");
}
