//! Every range and prefix of a list applies, and a page fits into a response.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use fastrand::Rng;
use oncebox::dynamodb::{List, ListPage, Table};
use oncebox::effect::Reads;
use oncebox_testing::{MemoryStore, ScriptedStore, database};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Debug, PartialEq, Deserialize)]
struct Key<T> {
    sk: T,
}

fn rows() -> Table {
    Table::new("rows", ["pk", "sk"])
}

fn reads<T: Serialize>(keys: impl IntoIterator<Item = T>, body: &str) -> Reads {
    let memory = MemoryStore::new().table("rows", ["pk", "sk"]);
    keys.into_iter().for_each(|key| memory.put_value("rows", json!({"pk": "a", "sk": key, "body": body})));
    Reads::new(database(memory))
}

async fn pages<T: DeserializeOwned>(reads: &Reads, list: List, mut token: Option<String>) -> Vec<ListPage<T>> {
    let mut pages: Vec<ListPage<T>> = Vec::new();
    while pages.is_empty() || token.is_some() {
        pages.push(reads.page(list.clone().after(token)).await.unwrap());
        token = pages.last().unwrap().next.clone();
    }
    pages
}

async fn keys<T: DeserializeOwned>(reads: &Reads, list: List, token: Option<String>) -> Vec<T> {
    pages::<Key<T>>(reads, list, token).await.into_iter().flat_map(|page| page.items).map(|key| key.sk).collect()
}

#[tokio::test(start_paused = true)]
async fn a_prefix_and_a_range_both_apply() {
    let reads = reads(["ORDER#2027-01", "ORDER#2027-02", "ORDER#2027-03", "ORDER$", "PROFILE"], "");
    let list = || rows().list("a");
    for list in
        [list().begins_with("ORDER#").range("ORDER#2027-02"..), list().range("ORDER#2027-02"..).begins_with("ORDER#")]
    {
        assert_eq!(keys::<String>(&reads, list, None).await, ["ORDER#2027-02", "ORDER#2027-03"]);
    }
    for list in [list().begins_with("ORDER#").range(1..), list().begins_with(1)] {
        assert!(reads.all::<Value>(list).await.unwrap_err().is_permanent());
    }
}

#[tokio::test(start_paused = true)]
async fn any_ranges_and_prefixes_select_what_a_filter_selects() {
    let letters = ["a", "b", "\u{7f}", "\u{d7ff}", "\u{e000}", "\u{10ffff}"];
    let pairs = letters.iter().flat_map(|one| letters.map(|other| format!("{one}{other}")));
    let mut all: Vec<String> = letters.map(String::from).into_iter().chain(pairs).collect();
    all.sort();
    let (reads, mut rng) = (reads(&all, ""), Rng::with_seed(7));
    for _ in 0..300 {
        let (mut list, mut expected) = (rows().list("a").limit(3), all.clone());
        for _ in 0..rng.usize(1..4) {
            if rng.bool() {
                let prefix = if rng.bool() { rng.choice(letters).unwrap() } else { rng.choice(&all).unwrap() };
                expected.retain(|key| key.starts_with(prefix));
                list = list.begins_with(prefix);
            } else {
                let [from, to] = [(); 2].map(|()| {
                    let key = rng.choice(&all).unwrap();
                    rng.choice([Included(key.clone()), Excluded(key.clone()), Unbounded]).unwrap()
                });
                let range = (from, to);
                expected.retain(|key| range.contains(key));
                list = list.range(range);
            }
        }
        if rng.bool() {
            expected.reverse();
            list = list.descending();
        }
        assert_eq!(keys::<String>(&reads, list, None).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_the_rows_of_an_index_at_an_excluded_bound_cost_at_most_one_query() {
    for inside in [0, 3, 20, 21, 50] {
        let memory = MemoryStore::new().table("rows", ["sk"]).index("rows", "by_day", ["pk", "day"]);
        let days = [("01-15", inside), ("01-01", 1000), ("02-01", 1000), ("00-31", 30), ("02-02", 30)];
        for (sk, day) in days.iter().flat_map(|(day, count)| std::iter::repeat_n(day, *count)).enumerate() {
            // A query returns at most 1 MB.
            memory.put_value("rows", json!({"pk": "a", "sk": sk, "day": day, "body": "x".repeat(3000)}));
        }
        let store = ScriptedStore::new(memory);
        let reads = Reads::new(database(store.clone()));
        let by_day = Table::new("rows", ["sk"]).list("a").index("by_day", ["pk", "day"]);
        let up = by_day.range::<&str>((Excluded("01-01"), Excluded("02-01")));

        for list in [up.clone(), up.descending()] {
            let (mut found, mut token) = (Vec::new(), None);
            loop {
                let before = store.calls().len();
                let page: ListPage<Key<usize>> = reads.page(list.clone().limit(20).after(token)).await.unwrap();
                assert!(store.calls().len() - before <= 2, "{inside}: {} queries", store.calls().len() - before);
                found.extend(page.items);
                token = page.next;
                if token.is_none() {
                    break;
                }
            }
            let before = store.calls().len();
            assert_eq!(reads.all::<Key<usize>>(list).await.unwrap(), found);
            assert!(store.calls().len() - before <= 2, "{inside}: {} queries", store.calls().len() - before);

            found.sort_by_key(|key| key.sk);
            assert!(found.iter().map(|key| key.sk).eq(0..inside));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_of_times_has_its_rows_however_many_digits_they_have() {
    let seconds = ["00.5", "01", "01.2", "01.25", "01.251", "02", "02.000000001", "03"];
    for (before, after) in [("", ""), ("paid#", ""), ("", "#o-1")] {
        let key = |position: usize| format!("{before}2027-01-15T08:00:{}Z{after}", seconds[position]);
        let reads = reads((0..seconds.len()).map(key), "");
        let bounds = || (0..seconds.len()).flat_map(|at| [Included(at), Excluded(at)]).chain([Unbounded]);
        for range in bounds().flat_map(|from| bounds().map(move |to| (from, to))) {
            let mut expected = Vec::from_iter((0..seconds.len()).filter(|at| range.contains(at)).map(key));
            expected.sort();
            let list = rows().list("a").range((range.0.map(key), range.1.map(key))).limit(2);
            assert_eq!(keys::<String>(&reads, list.clone(), None).await, expected, "{range:?}");
            expected.reverse();
            assert_eq!(keys::<String>(&reads, list.descending(), None).await, expected, "{range:?}");
        }
        let error = reads.all::<Value>(rows().list("a").range("2027-01-15T10:00:00+02:00"..)).await.unwrap_err();
        assert!(error.to_string().contains("pass times in UTC"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_that_its_range_has_left_gives_the_rest_of_the_range() {
    let reads = reads(0..10, "");
    let (up, down) = (|| rows().list("a").limit(2), || rows().list("a").limit(2).descending());
    let after_1 = reads.page::<Value>(up()).await.unwrap().next;
    let after_8 = reads.page::<Value>(down()).await.unwrap().next;
    assert_eq!(keys::<u8>(&reads, up().range(7..), after_1.clone()).await, [7, 8, 9]);
    assert_eq!(keys::<u8>(&reads, up().range(1..4), after_1.clone()).await, [2, 3]);
    assert!(keys::<u8>(&reads, up().range(..1), after_1).await.is_empty());
    assert_eq!(keys::<u8>(&reads, down().range(..3), after_8.clone()).await, [2, 1, 0]);
    assert!(keys::<u8>(&reads, down().range(9..), after_8).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_page_of_large_items_is_shorter_and_fits_a_response_of_lambda() {
    const MAX_RESPONSE: usize = 6 * 1024 * 1024;
    for (letter, count) in [("x", 100), ("\"", 40), ("\u{1}", 20)] {
        let reads = reads(0..count, &letter.repeat(64 * 1024));
        let large: Vec<ListPage<Value>> = pages(&reads, rows().list("a"), None).await;
        let found = large.iter().flat_map(|page| &page.items).map(|item| item["sk"].as_u64().unwrap());
        assert!(found.eq(0..count) && large.len() > 1);
        // A function's response has the body as a string.
        let first = serde_json::to_string(&large[0]).unwrap();
        assert!((MAX_RESPONSE / 2..MAX_RESPONSE).contains(&serde_json::to_string(&first).unwrap().len()));
        assert_eq!(pages::<Key<u8>>(&reads, rows().list("a"), None).await.len(), 1);
        assert_eq!(reads.all::<Value>(rows().list("a")).await.unwrap().len() as u64, count);
    }
}
