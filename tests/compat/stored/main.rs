//! Each `since_COMMIT.rs` uses only the API of that release. `test_stored.py` compiles it against the libraries of that release, of the
//! later ones that it compares and of today, and writes one call of `compare!` for each release.

use std::collections::{BTreeMap, HashMap};

use aws_sdk_dynamodb::types::AttributeValue;
use serde_json::Value;

type Tables = BTreeMap<&'static str, Vec<HashMap<String, AttributeValue>>>;

macro_rules! compare {
    ($name:ident, $version:ident, $program:ident) => {
        mod $name {
            use ::with_today::$program as today;
            use ::$version::$program as released;

            #[tokio::test(start_paused = true)]
            async fn today_opens_what_the_release_wrote() {
                today::open(super::of_other_executable(released::write().await)).await;
            }

            #[tokio::test(start_paused = true)]
            async fn the_release_opens_what_today_wrote() {
                released::open(super::of_other_executable(today::write().await)).await;
            }

            #[tokio::test(start_paused = true)]
            async fn today_writes_every_attribute_that_the_release_wrote() {
                super::assert_nothing_lost(released::write().await, today::write().await);
            }
        }
    };
}

/// Only in this direction, because releases before format 4 delete a call when its message is discarded.
macro_rules! roll_back {
    ($version:ident) => {
        #[tokio::test(start_paused = true)]
        async fn $version() {
            let discarded = with_today::since_f67e256::write_discarded_call().await;
            ::$version::since_f67e256::open_discarded_call(discarded).await;
        }
    };
}

include!(env!("COMPARISONS"));

/// A call stores hashes of its executable and of its closures. Here, all versions share one executable, which would take their closures
/// for different operations.
fn of_other_executable(mut tables: Tables) -> Tables {
    for code in tables.get_mut("pending-calls").into_iter().flatten().filter_map(|row| row.get_mut("code")) {
        let (_, closures) = code.as_s().unwrap().split_once(':').unwrap();
        *code = AttributeValue::S(format!("{:016x}:{closures}", 0));
    }
    tables
}

/// Returns whether a receipt has every field of an `old` one. It can have more.
fn has_receipt(old: &Value, new: &Value) -> bool {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        let lists = old.as_array().zip(new.as_array()).filter(|(old, new)| old.len() == new.len());
        return lists.map_or(old == new, |(old, new)| old.iter().zip(new).all(|(old, new)| has_receipt(old, new)));
    };
    // These have a new id, a clock reading or a hash of code.
    let varies = |name: &str| ["key", "at", "now", "started_at", "code"].contains(&name);
    old.iter().all(|(name, old)| new.get(name).is_some_and(|new| varies(name) || has_receipt(old, new)))
}

/// Tools, alarms and programs in other languages read attributes that the library itself only writes.
fn assert_nothing_lost(old: Tables, new: Tables) {
    // These have a new id, a clock reading, a hash of code, a sentence, or a form that only the library reads.
    let varies = |name: &str| {
        name.ends_with("_at")
            || ["idempotency_key", "lease", "lease_until", "code", "detail", "last_error", "token"].contains(&name)
    };
    let is_same = |name: &str, old: &AttributeValue, new: &AttributeValue| {
        let json = |value: &AttributeValue| value.as_s().unwrap().parse::<Value>().unwrap();
        old == new
            || varies(name) && std::mem::discriminant(old) == std::mem::discriminant(new)
            || name == "oncebox_receipt" && has_receipt(&json(old), &json(new))
    };
    // Earlier releases do not compare a hash of a version that they do not know. The sort key in quarantine is derived from the hash, so
    // a message that both versions quarantine has two entries.
    let has_later_hash = |name: &str, row: &HashMap<String, AttributeValue>| {
        let hash = if name == "sk" { "decoded_hash" } else { name };
        let text = row.get(hash).and_then(|value| value.as_s().ok());
        hash.ends_with("_hash") && text.is_some_and(|text| text.starts_with("1s:") || text.starts_with("1es:"))
    };
    for (table, rows) in &old {
        assert!(!rows.is_empty(), "{table}");
        for row in rows {
            let differences = new[table].iter().map(|other| {
                let differs = |name: &&String| {
                    !other
                        .get(*name)
                        .is_some_and(|value| is_same(name, &row[*name], value) || has_later_hash(name, other))
                };
                row.keys().filter(differs).collect::<Vec<_>>()
            });
            let closest = differences.min_by_key(Vec::len).unwrap();
            assert!(closest.is_empty(), "{table}: a row lost or changed {closest:?}: {row:?}");
        }
    }
}
