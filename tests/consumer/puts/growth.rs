//! Ten times the entries need at most twelve times the work.

use std::cell::Cell;
use std::collections::BTreeMap;

use jiff::Timestamp;
use oncebox::dynamodb::Write;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::converted::{Numbered, Wallet};
use super::{INHERITS, With, items, nested, run, run_allowing};

thread_local! {
    static PARSES: Cell<usize> = const { Cell::new(0) };
    static SEATS: Cell<usize> = const { Cell::new(0) };
}

fn counted<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    PARSES.set(PARSES.get() + 1);
    u32::deserialize(from)
}

#[derive(Serialize, Deserialize)]
struct Seat {
    #[serde(deserialize_with = "counted", alias = "price")]
    cents: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    note: Option<String>,
}

#[derive(Serialize)]
struct Rows(BTreeMap<String, BTreeMap<String, Seat>>);

impl<'de> Deserialize<'de> for Rows {
    /// A parse that fails ends at a random seat, so each counts as one of all seats.
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let before = PARSES.get();
        let rows = BTreeMap::deserialize(from);
        PARSES.set(before + SEATS.get());
        rows.map(Self)
    }
}

type Hall = With<Rows>;

fn hall(side: usize, seat: &Value) -> Value {
    let map = |value: Value| (0..side).map(|key| (key.to_string(), value.clone())).collect::<Value>();
    map(map(seat.clone()))
}

fn cleared(mut hall: Hall) -> Hall {
    hall.field.0.values_mut().flat_map(BTreeMap::values_mut).for_each(|seat| seat.holder = None);
    hall
}

/// `case` gets the side of a square, and the larger one has ten times the entries.
#[track_caller]
fn assert_linear(case: impl Fn(usize)) {
    let [small, large] = [10, 32].map(|side| {
        PARSES.set(0);
        SEATS.set(side * side);
        case(side);
        PARSES.get()
    });
    assert!(small >= 100 && large <= 12 * small, "{small} and {large} parses");
}

#[track_caller]
fn changes_each_seat(before: Value, write: fn(Hall) -> Write, after: Value) {
    let run = |side| run_allowing(INHERITS, &nested(hall(side, &before)), write);
    assert_linear(|side| assert_eq!(run(side), Ok(nested(hall(side, &after)))));
}

#[test]
fn clearing_a_field_in_a_map_of_maps() {
    let (put, set) = (|hall| items().put(cleared(hall)), |hall| items().item("a").set("field", cleared(hall).field));
    let held = json!({"cents": 5, "holder": "ann"});
    changes_each_seat(held.clone(), put, json!({"cents": 5}));
    changes_each_seat(held, set, json!({"cents": 5, "note": null}));
    changes_each_seat(json!({"price": 5, "holder": "ann", "newer": 1}), put, json!({"cents": 5, "newer": 1}));
}

#[test]
fn many_new_none_values_in_a_map() {
    let write: fn(With<BTreeMap<String, Option<Seat>>>) -> Write = |mut row| {
        row.field.extend((0..row.field.len()).map(|key| (format!("new {key}"), None)));
        items().put(row)
    };
    assert_linear(|side| {
        let seats = (0..side * side).map(|key| (key.to_string(), json!({"cents": 5, "newer": 1}))).collect();
        assert_eq!(run(&nested(seats), write).unwrap()["field"].as_m().unwrap().len(), 2 * side * side);
    });
}

#[test]
fn changing_and_moving_each_member_of_a_list() {
    let write: fn(With<Vec<Seat>>) -> Write = |mut row| {
        row.field.reverse();
        row.field.iter_mut().for_each(|seat| seat.holder = None);
        items().put(row)
    };
    assert_linear(|side| {
        let before = (0..side * side).map(|cents| json!({"price": cents, "holder": "ann"})).collect();
        let after = (0..side * side).rev().map(|cents| json!({"cents": cents})).collect();
        assert_eq!(run(&nested(before), write), Ok(nested(after)));
    });
}

/// Counts the parses of its item, also those that fail.
#[derive(Serialize)]
#[serde(transparent)]
struct Counted<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Counted<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        PARSES.set(PARSES.get() + 1);
        T::deserialize(from).map(Self)
    }
}

#[derive(Serialize, Deserialize)]
struct Lists<T> {
    lines: Vec<T>,
    saved: Vec<T>,
}

#[track_caller]
fn assert_constant<T: Serialize + DeserializeOwned + 'static>(
    before: fn(usize) -> Value,
    write: fn(Counted<With<Lists<T>>>) -> Write,
    after: fn(usize) -> Value,
) {
    let [small, large] = [30, 300].map(|count| {
        let list = |line: fn(usize) -> Value| (0..count).map(line).collect::<Value>();
        let [before, after] = [before, after].map(|line| nested(json!({"lines": list(line), "saved": list(before)})));
        PARSES.set(0);
        assert_eq!(run(&before, write), Ok(after));
        PARSES.get()
    });
    assert_eq!(small, large);
}

#[test]
fn a_put_parses_its_item_equally_often_with_ten_times_the_lines() {
    #[derive(Serialize, Deserialize)]
    struct Line {
        at: Timestamp,
        quantity: usize,
        cents: usize,
    }
    fn line(n: usize, more: usize) -> Value {
        json!({"at": format!("2027-01-10T09:{:02}:{:02}.000Z", n / 60, n % 60), "quantity": n + more, "cents": more})
    }
    let change_two = |mut row: Counted<With<Lists<Line>>>| {
        row.0.field.lines.iter_mut().for_each(|line| (line.quantity, line.cents) = (line.quantity + 1000, 1000));
        items().put(row)
    };
    assert_constant(|n| line(n, 0), change_two, |n| line(n, 1000));

    let deposit = |mut row: Counted<With<Lists<Numbered>>>| {
        row.0.field.lines.iter_mut().for_each(|wallet| *wallet.cents() += 50);
        items().put(row)
    };
    assert_constant(
        |n| json!({"id": n.to_string(), "v": 1, "amount": n}),
        deposit,
        |n| json!({"id": n.to_string(), "v": 2, "amount": n * 100 + 50}),
    );
}

/// A key that is read in any case, as a UUID is.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String")]
struct Lowercase(String);

impl From<String> for Lowercase {
    fn from(text: String) -> Self {
        Self(text.to_lowercase())
    }
}

#[derive(Serialize, Deserialize)]
struct Calendar {
    by_time: BTreeMap<Timestamp, usize>,
    by_id: BTreeMap<Lowercase, usize>,
    days: Vec<BTreeMap<Timestamp, usize>>,
}

#[test]
fn a_put_parses_its_item_equally_often_with_ten_times_the_respelled_keys() {
    let calendar = |count: usize, more: usize| {
        let time = |n: usize| format!("2027-01-10T09:{:02}:{:02}.000{}", n / 60, n % 60, ["Z", "+01:00"][n % 2]);
        nested(json!({
            "by_time": Value::from_iter((0..count).map(|n| (time(n), n + more))),
            "by_id": Value::from_iter((0..count).map(|n| (format!("AB-{n}"), n + more))),
            "days": Value::from_iter((0..count).map(|n| json!({time(n): n + more}))),
        }))
    };
    let change_all = |mut row: Counted<With<Calendar>>| {
        let Calendar { by_time, by_id, days } = &mut row.0.field;
        let of_days = days.iter_mut().flat_map(BTreeMap::values_mut);
        by_time.values_mut().chain(by_id.values_mut()).chain(of_days).for_each(|number| *number += 10_000);
        items().put(row)
    };
    let [small, large] = [30, 300].map(|count| {
        PARSES.set(0);
        assert_eq!(run(&calendar(count, 0), change_all), Ok(calendar(count, 10_000)));
        PARSES.get()
    });
    println!("{small} and {large} parses");
    assert_eq!(small, large);
}
