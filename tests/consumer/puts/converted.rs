//! Puts of types that convert an older row while they read it.

use oncebox::dynamodb::Write;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ERASES, INHERITS, With, items, nested, run, run_allowing, stored};

pub(super) trait Wallet: Serialize + DeserializeOwned + 'static {
    fn cents(&mut self) -> &mut u64;
}

macro_rules! wallet {
    ($name:ident, $field:ident) => {
        impl Wallet for $name {
            fn cents(&mut self) -> &mut u64 {
                &mut self.$field
            }
        }
    };
}

/// Version 1 has its amount in euros.
#[derive(Default, Serialize, Deserialize)]
#[serde(from = "StoredNumbered")]
pub(super) struct Numbered {
    id: String,
    v: u8,
    amount: u64,
}
wallet!(Numbered, amount);

#[derive(Deserialize)]
struct StoredNumbered {
    id: String,
    v: u8,
    amount: u64,
}

impl From<StoredNumbered> for Numbered {
    fn from(row: StoredNumbered) -> Self {
        Self { id: row.id, v: 2, amount: if row.v == 1 { row.amount * 100 } else { row.amount } }
    }
}

/// An older row has `euros`, which outrank `cents`.
#[derive(Default, Serialize, Deserialize)]
#[serde(from = "StoredRenamed")]
pub(super) struct Renamed {
    id: String,
    cents: u64,
}
wallet!(Renamed, cents);

#[derive(Deserialize)]
struct StoredRenamed {
    id: String,
    euros: Option<u64>,
    cents: Option<u64>,
}

impl From<StoredRenamed> for Renamed {
    fn from(row: StoredRenamed) -> Self {
        Self { id: row.id, cents: row.euros.map(|euros| euros * 100).or(row.cents).unwrap_or_default() }
    }
}

#[derive(Default, Clone, Serialize, Deserialize)]
#[serde(from = "Versions", into = "Versions")]
pub(super) struct Tagged {
    id: String,
    cents: u64,
}
wallet!(Tagged, cents);

#[derive(Serialize, Deserialize)]
#[serde(tag = "v")]
enum Versions {
    V1 { id: String, amount: u64 },
    V2 { id: String, amount: u64 },
}

impl From<Versions> for Tagged {
    fn from(row: Versions) -> Self {
        match row {
            Versions::V1 { id, amount } => Self { id, cents: amount * 100 },
            Versions::V2 { id, amount } => Self { id, cents: amount },
        }
    }
}

impl From<Tagged> for Versions {
    fn from(Tagged { id, cents }: Tagged) -> Self {
        Self::V2 { id, amount: cents }
    }
}

/// Each version refuses the fields of the other.
#[derive(Serialize, Deserialize)]
#[serde(from = "StrictVersions")]
struct Strict {
    id: String,
    cents: u64,
}
wallet!(Strict, cents);

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum StrictVersions {
    Old { id: String, euros: String },
    New { id: String, cents: u64 },
}

impl From<StrictVersions> for Strict {
    fn from(row: StrictVersions) -> Self {
        match row {
            StrictVersions::Old { id, euros } => Self { id, cents: euros.replace('.', "").parse().unwrap() },
            StrictVersions::New { id, cents } => Self { id, cents },
        }
    }
}

/// An older row names its unit, and a new one has none.
#[derive(Serialize, Deserialize)]
#[serde(from = "StoredWithUnit")]
struct WithUnit {
    id: String,
    amount: u64,
}
wallet!(WithUnit, amount);

#[derive(Deserialize)]
struct StoredWithUnit {
    id: String,
    unit: Option<String>,
    amount: u64,
}

impl From<StoredWithUnit> for WithUnit {
    fn from(row: StoredWithUnit) -> Self {
        Self { id: row.id, amount: if row.unit.as_deref() == Some("euros") { row.amount * 100 } else { row.amount } }
    }
}

fn deposit<T: Wallet>(mut wallet: T) -> Write {
    *wallet.cents() += 50;
    items().put(wallet)
}

fn deposit_nested<T: Wallet>(mut row: With<T>) -> Write {
    *row.field.cents() += 50;
    items().put(row)
}

#[track_caller]
fn gets_50_cents<T: Wallet>(mut before: Value, mut after: Value) {
    (before["id"], after["id"]) = (json!("a"), json!("a"));
    assert_eq!(run(&stored(before.clone()), deposit::<T>), Ok(stored(after.clone())));
    assert_eq!(run(&nested(before.clone()), deposit_nested::<T>), Ok(nested(after.clone())));
    let in_list = |mut row: With<Vec<T>>| {
        row.field.iter_mut().skip(1).for_each(|wallet| *wallet.cents() += 50);
        items().put(row)
    };
    assert_eq!(run(&nested(json!([before, before, before])), in_list), Ok(nested(json!([before, after, after]))));
}

#[test]
fn a_row_that_its_type_upgrades_reads_back_as_what_was_put() {
    gets_50_cents::<Numbered>(json!({"v": 1, "amount": 5}), json!({"v": 2, "amount": 550}));
    gets_50_cents::<Renamed>(json!({"euros": 5}), json!({"cents": 550}));
    gets_50_cents::<Tagged>(json!({"v": "V1", "amount": 5}), json!({"v": "V2", "amount": 550}));
    gets_50_cents::<Strict>(json!({"euros": "5.00"}), json!({"cents": 550}));
    gets_50_cents::<WithUnit>(json!({"unit": "euros", "amount": 5}), json!({"amount": 550}));
}

#[test]
fn an_empty_wallet_is_upgraded_too() {
    gets_50_cents::<Numbered>(json!({"v": 1, "amount": 0}), json!({"v": 2, "amount": 50}));
    gets_50_cents::<Renamed>(json!({"euros": 0}), json!({"cents": 50}));
    gets_50_cents::<WithUnit>(json!({"unit": "euros", "amount": 0}), json!({"amount": 50}));
}

#[test]
fn an_upgraded_row_keeps_the_fields_that_its_type_lacks() {
    let before = json!({"id": "a", "v": 1, "amount": 5, "tags": {"SS": ["x"]}});
    let after = json!({"id": "a", "v": 2, "amount": 550, "tags": {"SS": ["x"]}});
    assert_eq!(run(&stored(before.clone()), deposit::<Numbered>), Ok(stored(after.clone())));
    assert_eq!(run(&nested(before.clone()), deposit_nested::<Numbered>), Err(INHERITS));
    assert_eq!(run_allowing(INHERITS, &nested(before), deposit_nested::<Numbered>), Ok(nested(after)));
}

#[test]
fn an_old_row_stays_as_it_is_beside_one_that_is_upgraded() {
    let old = json!({"id": "w", "v": 1, "amount": 5});
    let second = |mut row: With<Vec<Numbered>>| {
        row.field[1].amount += 50;
        items().put(row)
    };
    let after = json!([old, {"id": "w", "v": 2, "amount": 550}, old]);
    assert_eq!(run(&nested(json!([old, old, old])), second), Ok(nested(after)));
}

#[test]
fn a_type_that_needs_a_skipped_field_is_upgraded_and_keeps_that_field() {
    #[derive(Serialize, Deserialize)]
    struct Account {
        id: String,
        #[serde(skip_serializing, rename = "hash")]
        _hash: String,
        wallet: Renamed,
    }
    let deposit = |mut account: Account| {
        account.wallet.cents += 50;
        items().put(account)
    };
    let account = |wallet: Value| stored(json!({"id": "a", "hash": "h", "wallet": wallet}));
    assert_eq!(run(&account(json!({"id": "w", "euros": 5})), deposit), Ok(account(json!({"id": "w", "cents": 550}))));
}

#[test]
fn a_change_that_the_type_could_never_read_is_stopped() {
    #[derive(Serialize, Deserialize)]
    struct OneWay {
        id: String,
        #[serde(rename(serialize = "new", deserialize = "old"))]
        cents: u64,
    }
    wallet!(OneWay, cents);
    assert_eq!(run(&stored(json!({"id": "a", "old": 5})), deposit::<OneWay>), Err(ERASES));
}

/// Version 1 has the longitude first, and its newest step first.
#[derive(Serialize, Deserialize)]
#[serde(from = "StoredPlace")]
struct Place {
    id: String,
    v: u8,
    at: (i64, i64),
    steps: Vec<String>,
    tags: std::collections::HashSet<String>,
}

#[derive(Deserialize)]
struct StoredPlace {
    id: String,
    v: u8,
    at: (i64, i64),
    steps: Vec<String>,
    tags: std::collections::HashSet<String>,
}

impl From<StoredPlace> for Place {
    fn from(StoredPlace { id, v, mut at, mut steps, tags }: StoredPlace) -> Self {
        if v == 1 {
            at = (at.1, at.0);
            steps.reverse();
        }
        Self { id, v: 2, at, steps, tags }
    }
}

#[test]
fn a_conversion_that_only_changes_an_order_is_not_applied_to_the_new_value() {
    #[derive(Serialize, Deserialize)]
    struct Route {
        id: String,
        places: Vec<Place>,
    }
    let old = json!({"id": "a", "v": 1, "at": [13, 52], "steps": ["b", "a"], "tags": ["x", "y"], "other": 7});
    type Change = fn(&mut Place);
    let changes: [(Change, Value); 2] = [
        (|place| place.at = (48, 11), json!([[48, 11], ["a", "b"]])),
        (|place| place.steps.push("c".to_owned()), json!([[52, 13], ["a", "b", "c"]])),
    ];
    for (change, expected) in changes {
        let seen = |stored: &Value| {
            let place = Place::deserialize(stored).unwrap();
            json!([place.at, place.steps])
        };
        let top = edited(&old, change);
        assert_eq!((seen(&top), &top["other"]), (expected.clone(), &json!(7)));

        let mut member = old.clone();
        member.as_object_mut().unwrap().remove("other");
        let route = edited(&json!({"id": "a", "places": [member]}), |route: &mut Route| change(&mut route.places[0]));
        assert_eq!(seen(&route["places"][0]), expected);
    }
}

/// Returns the item after a put that must not be stopped.
fn edited<T: Serialize + DeserializeOwned + 'static>(before: &Value, change: impl Fn(&mut T)) -> Value {
    let decide = async |reads: oncebox::effect::Reads| {
        let mut item: T = reads.get_item(&items(), "a").await?.unwrap();
        change(&mut item);
        Ok::<_, oncebox::Error>((oncebox::outbox::Transaction::new().apply(items().put(&item)), ()))
    };
    let given = oncebox_testing::Given::new().table("items", ["id"]).put("items", before);
    let scenario = given.producer(|kit| kit.outbox()).when_called(async |outbox| outbox.run(decide).await.unwrap());
    scenario.kit().memory().value("items", "a").unwrap()
}
