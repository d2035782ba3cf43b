//! A put of the type that was read writes only its changes. A write that would erase what its code has not seen is stopped.

mod converted;
mod foreign;
mod growth;
mod inherited;
mod keys;
mod law;
mod rest;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_dynamodb::types::AttributeValue::{self, B, Bs, L, M, Ns, Null, Ss};
use aws_sdk_dynamodb::types::TransactWriteItem;
use bigdecimal::BigDecimal;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Item, Write, to_item};
use oncebox::prelude::*;
use oncebox_testing::{Given, Kit, Operation, Scenario, SqsMessage, item, number, text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const ERASES: &str = "put-erases-attribute";
const INHERITS: &str = "put-inherits-field";
const UNGUARDED: &str = "unguarded-put";

#[derive(Serialize, Deserialize)]
struct Counter {
    id: String,
    n: i64,
}

/// An item with one more field.
#[derive(Serialize, Deserialize)]
struct With<T> {
    id: String,
    n: i64,
    field: T,
}

fn stars<S: serde::Serializer>(_: &String, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str("***")
}

fn items() -> Table {
    Table::new("items", ["id"])
}

fn stored(value: Value) -> Item {
    attribute(&value).as_m().unwrap().clone()
}

/// Converts JSON, in which objects such as `{"SS": ["a"]}` stand for the kinds that it lacks.
fn attribute(value: &Value) -> AttributeValue {
    fn content<T: DeserializeOwned>(value: &Value) -> T {
        T::deserialize(value).unwrap()
    }
    match value {
        Value::Array(members) => L(members.iter().map(attribute).collect()),
        Value::Object(fields) => match fields.iter().next().map(|(kind, value)| (kind.as_str(), value)) {
            Some(("SS", members)) => Ss(content(members)),
            Some(("NS", members)) => Ns(content(members)),
            Some(("N", digits)) => AttributeValue::N(content(digits)),
            Some(("B", bytes)) => B(content::<Vec<u8>>(bytes).into()),
            _ => M(fields.iter().map(|(name, value)| (name.clone(), attribute(value))).collect()),
        },
        _ => to_item(&json!({"value": value})).unwrap().remove("value").unwrap(),
    }
}

fn with(field: AttributeValue) -> Item {
    item([("id", text("a")), ("n", number(0)), ("field", field)])
}

fn nested(field: Value) -> Item {
    stored(json!({"id": "a", "n": 0, "field": field}))
}

fn given(item: &Item) -> Given {
    Given::new().table("items", ["id"]).item("items", item.clone())
}

fn step() -> SqsMessage {
    SqsMessage::json("Step", "null")
}

fn count(counter: Counter) -> Write {
    items().put(Counter { n: counter.n + 1, ..counter })
}

fn count_with<T: Serialize + DeserializeOwned>(row: With<T>) -> Write {
    items().put(With { n: row.n + 1, ..row })
}

fn consumer<T: DeserializeOwned + 'static>(given: Given, table: Table, write: fn(T) -> Write) -> Scenario<Consumer> {
    let handle = move |_: Message<Value>, reads: Reads| {
        let table = table.clone();
        async move { Ok::<_, HandlerError>(Effects::new().apply(write(reads.get_item(&table, "a").await?.unwrap()))) }
    };
    given.function(|env| env.consumer("counters", ()).on_type("Step", handle))
}

/// Reads an item and writes it. Returns the new item or the mistake that stops it, which a consumer and a producer agree on.
fn run<T: DeserializeOwned + 'static>(before: &Item, write: fn(T) -> Write) -> Result<Item, &'static str> {
    run_allowing("", before, write)
}

fn run_allowing<T: DeserializeOwned + 'static>(
    allowed: &str,
    before: &Item,
    write: fn(T) -> Write,
) -> Result<Item, &'static str> {
    let given = |before| given(before).setting("ALLOW_MISTAKES", allowed);
    let result = |kit: &Kit| {
        let after = kit.memory().item("items", ["a"]).unwrap();
        let [mistake] = kit.mistakes()[..] else { return Ok(after) };
        assert_eq!((&after, kit.memory().items("inbox").len()), (before, 0));
        Err(mistake)
    };
    let decide = async |reads: Reads| {
        let read = reads.get_item(&items().unchecked(), "a").await?.unwrap();
        Ok::<_, Error>((Transaction::new().apply(write(read)), ()))
    };
    let producer = given(before).producer(|kit| kit.outbox()).when_called(async |outbox| outbox.run(decide).await);
    let of_consumer = result(consumer(given(before), items().unchecked(), write).when(step()).kit());
    assert_eq!(result(producer.kit()), of_consumer);
    of_consumer
}

fn counted(before: &Item) -> Result<Item, &'static str> {
    Ok(before.clone().into_iter().chain(item([("n", number(1))])).collect())
}

fn writes(scenario: &Scenario<Consumer>) -> Vec<TransactWriteItem> {
    let calls = scenario.kit().store().calls().into_iter().filter(|call| call.operation == Operation::Transact);
    let is_inbox_row = |action: &TransactWriteItem| action.put.as_ref().is_some_and(|put| put.table_name == "inbox");
    calls.flat_map(|call| call.actions).filter(|action| !is_inbox_row(action)).collect()
}

#[test]
fn a_change_of_a_field_that_is_not_written_runs_the_handler_again() {
    consumer(given(&with(number(1))), items(), |row: With<i64>| items().put(With { n: row.field, ..row }))
        .before_commit(|memory| memory.put_value("items", json!({"id": "a", "n": 0, "field": 7})))
        .when(step())
        .then_has("items", "a", json!({"n": 7, "field": 7}));
}

#[test]
fn an_unchanged_field_keeps_its_stored_type() {
    fn stays<T: Serialize + DeserializeOwned + 'static>(field: AttributeValue) {
        let before = with(field);
        let kept = given(&before).producer(|_| ()).kit().memory().item("items", ["a"]).unwrap();
        assert_eq!(run(&kept, count_with::<T>), counted(&kept));
    }
    let long = "12345678901234567890.12";
    stays::<BTreeSet<String>>(Ss(vec!["y".into(), "x".into()]));
    stays::<BTreeSet<u8>>(Ns(vec!["10".into(), "9".into()]));
    stays::<Vec<f64>>(Ns(vec![long.into(), "0.5".into()]));
    stays::<Vec<BigDecimal>>(Ns(vec![long.into()]));
    stays::<Value>(Bs(vec![vec![1, 2].into()]));
    stays::<Vec<u8>>(B(vec![1, 255].into()));
    stays::<BigDecimal>(number("9.5"));
    stays::<BigDecimal>(text("9.50"));
    stays::<f64>(number(long));
    stays::<f32>(number("1234567.89"));
    stays::<Vec<f32>>(L(vec![number("16777217"), number("0.5")]));
    stays::<Vec<BTreeMap<String, BTreeSet<String>>>>(L(vec![M(item([("tags", Ss(vec!["x".into()]))]))]));
}

#[test]
fn a_variant_that_the_code_does_not_know_stays_until_the_code_changes_it() {
    #[derive(Serialize, Deserialize)]
    enum Status {
        Open,
        #[serde(other)]
        Unknown,
    }
    let paused = with(text("Paused"));
    assert_eq!(run(&paused, count_with::<Status>), counted(&paused));
    let open = |row: With<Status>| items().put(With { field: Status::Open, ..row });
    assert_eq!(run(&paused, open), Ok(with(text("Open"))));
    let forget = |row: With<Status>| items().put(With { field: Status::Unknown, ..row });
    assert_eq!(run(&with(text("Open")), forget), Ok(with(text("Unknown"))));

    let append = |mut row: With<Vec<Status>>| {
        row.field.push(Status::Open);
        items().put(row)
    };
    assert_eq!(run(&nested(json!(["Paused"])), append), Ok(nested(json!(["Paused", "Open"]))));

    let set = |row: With<Vec<Status>>| {
        items().item("a").set("field", Vec::from_iter(row.field.iter().chain([&Status::Open])))
    };
    assert_eq!(run(&nested(json!(["Paused"])), set), Err("put-changes-type"));
    assert_eq!(run(&nested(json!(["Open"])), set), Ok(nested(json!(["Open", "Open"]))));
}

#[test]
fn a_changed_field_is_written_in_its_stored_kind() {
    #[derive(Serialize, Deserialize)]
    struct Tags(#[serde(with = "serde_dynamo::string_set")] BTreeSet<String>);
    let set = |members: &[&str]| with(Ss(members.iter().map(|member| (*member).to_owned()).collect()));
    let swap = |row: With<Vec<String>>| items().put(With { field: vec!["y".to_owned()], ..row });
    let join = |mut row: With<Tags>| {
        row.field.0.insert("y".to_owned());
        items().put(row)
    };
    assert_eq!(run(&set(&["x"]), swap), Ok(set(&["y"])));
    assert_eq!(run(&set(&["x"]), join), Ok(set(&["x", "y"])));

    let bytes = |row: With<Vec<u8>>| items().put(With { field: vec![2_u8], ..row });
    assert_eq!(run(&with(B(vec![1].into())), bytes), Ok(with(B(vec![2].into()))));

    let double = |row: With<BigDecimal>| items().put(With { field: row.field.double(), ..row });
    let add = |row: With<BigDecimal>| items().item("a").add("field", row.field);
    assert_eq!(run(&with(number("1.25")), double), Ok(with(number("2.5"))));
    assert_eq!(run(&with(number("1.25")), add), Ok(with(number("2.5"))));
    assert_eq!(run(&with(text("1.2")), double), Ok(with(text("2.4"))));

    let pad = |row: With<String>| items().put(With { field: "07".to_owned(), ..row });
    assert_eq!(run(&with(text("7")), pad), Ok(with(text("07"))));
    let lower = |row: With<u64>| items().put(With { field: row.field - 1, ..row });
    assert_eq!(run(&with(number("9007199254740993")), lower), Ok(with(number("9007199254740992"))));
    assert_eq!(run(&with(number("16777217")), lower), Ok(with(number("16777216"))));
    let reverse = |row: With<[u8; 2]>| items().put(With { field: [row.field[1], row.field[0]], ..row });
    assert_eq!(run(&nested(json!([1, 2])), reverse), Ok(nested(json!([2, 1]))));
}

#[test]
fn an_omitted_field_and_an_alias_go_and_a_default_and_a_tag_are_written() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Order {
        id: String,
        #[serde(alias = "state")]
        status: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        coupon: Option<String>,
        #[serde(default)]
        visits: u32,
        note: Option<String>,
    }
    let before = stored(json!({"id": "a", "state": "open", "coupon": "c", "other": 1}));
    let after = json!({"id": "a", "type": "Order", "status": "open", "visits": 0, "other": 1});
    assert_eq!(run(&before, |order: Order| items().put(Order { coupon: None, ..order })), Ok(stored(after)));
}

#[test]
fn a_put_that_changes_nothing_is_a_guarded_update_too() {
    let before = with(Ss(vec!["x".into()]));
    let same = |row: With<Vec<String>>| items().put(Box::new(row));
    let scenario = consumer(given(&before), items(), same).when(step()).then_applied();
    assert!(matches!(&writes(&scenario)[..], [write] if write.update.is_some()));
    assert_eq!(scenario.kit().memory().item("items", ["a"]), Some(before.clone()));

    let only_if_zero = |counter: Counter| if counter.n == 0 { items().put(counter) } else { count(counter) };
    consumer(given(&before), items(), only_if_zero)
        .before_commit(|memory| memory.put_value("items", json!({"id": "a", "n": 5})))
        .when(step())
        .then_has("items", "a", json!({"n": 6}));

    #[derive(Serialize, Deserialize)]
    struct Key {
        id: String,
    }
    assert_eq!(run(&before, |key: Key| items().put(key)), Ok(before));
}

#[test]
fn the_conditions_of_a_put_still_hold() {
    let before = with(text("open"));
    assert_eq!(run(&before, |counter| count(counter).if_eq("field", "open")), counted(&before));
    assert_eq!(run(&before, |counter| count(counter).if_eq("field", "closed")), Ok(before.clone()));
    assert_eq!(run(&before, |counter| count(counter).if_absent()), Ok(before));
}

#[test]
fn the_puts_of_a_batch_fold_into_one_update() {
    let before = with(Ss(vec!["x".into()]));
    let count = |counter: Counter| items().folding().put(Counter { n: counter.n + 1, ..counter });
    let scenario = consumer(given(&before), items().folding(), count).when_batch((0..10).map(|_| step()));
    assert!(matches!(&writes(&scenario)[..], [write] if write.update.is_some()));
    scenario
        .then_item("items", ["a"], |item| assert_eq!((&item["n"], &item["field"]), (&number(10), &before["field"])));
}

#[test]
fn a_put_without_a_read_is_stopped_whatever_the_table_has_and_each_remedy_works() {
    fn counter() -> Counter {
        Counter { id: "a".into(), n: 1 }
    }
    let blind = |before: &Item, write: fn() -> Write| {
        let handle = move |_: Message<Value>| async move { Ok::<_, HandlerError>(Effects::new().apply(write())) };
        let scenario = given(before).function(|env| env.consumer("counters", ()).on_type("Step", handle)).when(step());
        (scenario.kit().memory().item("items", ["a"]), scenario.kit().mistakes())
    };
    let (full, other, new) = (with(text("x")), stored(json!({"id": "b"})), to_item(&counter()).ok());
    assert_eq!(blind(&full, || items().put(counter())), (Some(full.clone()), vec![UNGUARDED]));
    assert_eq!(blind(&other, || items().put(counter())), (None, vec![UNGUARDED]));
    assert_eq!(blind(&full, || items().put(counter()).if_eq("n", 0)), (Some(full.clone()), vec![UNGUARDED]));

    assert_eq!(blind(&other, || items().put(counter()).if_absent()), (new.clone(), vec![]));
    assert_eq!(blind(&other, || items().insert(counter())), (new.clone(), vec![]));
    assert_eq!(blind(&full, || items().replace(counter())), (new, vec![]));
}

#[test]
fn a_tombstone_must_say_that_it_replaces_the_item() {
    #[derive(Serialize, Deserialize)]
    struct Tombstone {
        id: String,
    }
    let (before, gone) = (with(text("x")), item([("id", text("a"))]));
    assert_eq!(run(&before, |Counter { id, .. }| items().put(Tombstone { id })), Err(UNGUARDED));
    assert_eq!(run(&before, |Counter { id, .. }| items().replace(Tombstone { id })), Ok(gone));
    assert_eq!(run(&before, |With::<String> { id, .. }| items().put(Tombstone { id })), Err(UNGUARDED));

    consumer(given(&before), items(), |counter: Counter| items().replace(counter))
        .before_commit(|memory| memory.put_value("items", json!({"id": "a", "n": 5, "field": "x"})))
        .when(step())
        .then_item("items", ["a"], |item| assert_eq!(*item, stored(json!({"id": "a", "n": 5}))));
}

#[test]
fn allowing_the_mistake_changes_no_put_and_the_receipt_is_that_of_the_whole_put() {
    // The expected receipt was recorded with this event.
    #[derive(Serialize, Deserialize)]
    struct Payment {
        account: String,
        handler: String,
    }
    oncebox::event!(Payment = "Payment", aggregate "Account", id account);

    let receipts = ["", ERASES].map(|allowed| {
        let handle = async |_: Message<Value>, reads: Reads| {
            let effects = Effects::new().apply(count(reads.get_item(&items(), "a").await?.unwrap()));
            Ok::<_, HandlerError>(effects.emit(Payment { account: "a".into(), handler: "Pay".into() }))
        };
        let given = given(&stored(json!({"id": "a", "n": 4, "email": "x"}))).setting("ALLOW_MISTAKES", allowed);
        let scenario = given.function(|env| env.consumer("payments", ()).on_type("Step", handle));
        let scenario = scenario.when(step()).then_applied();
        let scenario = scenario.then_item("items", ["a"], |item| assert!(item.contains_key("email")));
        let row = scenario.kit().memory().items("inbox").remove(0);
        let receipt: Value = row["oncebox_receipt"].as_s().unwrap().parse().unwrap();
        ["wrote", "changed", "saw"].map(|name| receipt[name].as_u64().unwrap())
    });
    assert_eq!(receipts, [[2_075_616_440, 150_471_574, 4_101_081_494]; 2], "as in version 0.1.16");
}

#[derive(Serialize, Deserialize)]
struct Address {
    city: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    floor: Option<u8>,
}

fn moved() -> Address {
    Address { city: "B".to_owned(), floor: None }
}

#[test]
fn a_set_that_would_erase_a_nested_field_is_stopped() {
    let before = nested(json!({"city": "A", "zip": "1"}));
    assert_eq!(run(&before, |_: With<Address>| items().item("a").set("field", moved())), Err(ERASES));

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Place {
        Home(Address),
    }
    let append = |mut row: With<Vec<Place>>| {
        row.field.push(Place::Home(moved()));
        items().item("a").set("field", row.field)
    };
    let shift = |row: With<Vec<Place>>| items().item("a").set("field", &row.field[1..]);
    let list = nested(json!([{"kind": "Home", "city": "A"}, {"kind": "Home", "city": "A", "zip": "1"}]));
    assert_eq!([run(&list, append), run(&list, shift)], [Err(ERASES), Err(ERASES)]);

    fn left(mut row: With<BTreeMap<String, Address>>) -> With<BTreeMap<String, Address>> {
        row.field.remove("ann");
        row
    }
    let both = nested(json!({"ann": {"city": "A"}, "bob": {"city": "A", "zip": "1"}}));
    assert_eq!(run(&both, |row| items().item("a").set("field", left(row).field)), Err(ERASES));
    assert_eq!(run(&both, |row| items().put(left(row))), Ok(nested(json!({"bob": {"city": "A", "zip": "1"}}))));
}

#[test]
fn a_nested_field_stays_if_its_attribute_is_unchanged_or_the_struct_has_it() {
    #[derive(Serialize, Deserialize)]
    struct Whole {
        city: String,
        zip: String,
    }
    let before = nested(json!({"city": "A", "zip": "1"}));
    assert_eq!(run(&before, count_with::<Address>), counted(&before));
    let relocate = |row: With<Whole>| items().item("a").set("field", Whole { city: "B".to_owned(), ..row.field });
    assert_eq!(run(&before, relocate), Ok(nested(json!({"city": "B", "zip": "1"}))));
}

#[test]
fn a_missing_option_does_not_change_an_untouched_attribute() {
    #[derive(Serialize, Deserialize)]
    struct Flat {
        city: String,
        floor: Option<u8>,
    }
    let before = nested(json!({"city": "A", "zip": "1"}));
    assert_eq!(run(&before, count_with::<Flat>), counted(&before));

    let swap = |row: With<Value>| items().put(With { field: json!({"city": "A", "floor": null}), ..row });
    assert_eq!(run(&before, swap), Ok(nested(json!({"city": "A", "floor": null}))));
}

#[test]
fn a_nested_field_that_the_code_has_seen_can_be_removed() {
    let (before, after) = (nested(json!({"city": "B", "floor": 3})), Ok(nested(json!({"city": "B"}))));
    assert_eq!(run(&before, |row: With<Address>| items().put(With { field: moved(), ..row })), after);
    assert_eq!(run(&before, |row: With<Value>| items().put(With { field: json!({"city": "B"}), ..row })), after);
    // An attribute that the code has not read is replaced on purpose.
    assert_eq!(run(&before, |_: Counter| items().item("a").set("field", moved())), after);

    let clear = |row: With<BTreeMap<String, Option<u32>>>| {
        items().put(With { field: BTreeMap::<String, Option<u32>>::new(), ..row })
    };
    for value in [number(1), Null(true)] {
        let entries = with(M((0..5000).map(|key| (key.to_string(), value.clone())).collect()));
        assert_eq!(run(&entries, clear), Ok(nested(json!({}))));
    }
}

#[test]
fn a_removal_is_not_lost_in_a_type_that_accepts_any_value() {
    #[derive(Serialize, Deserialize)]
    struct Discount {
        percent: u8,
    }
    #[derive(Serialize, Deserialize)]
    struct Price {
        cents: u32,
        #[serde(flatten)]
        discount: Option<Discount>,
    }
    let end = |row: With<Price>| items().put(With { field: Price { discount: None, ..row.field }, ..row });
    assert_eq!(run(&nested(json!({"cents": 5, "percent": 50})), end), Ok(nested(json!({"cents": 5}))));

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Access {
        Admin { user: u8, role: String },
        Plain { user: u8 },
    }
    let revoke = |row: With<Access>| items().put(With { field: Access::Plain { user: 1 }, ..row });
    assert_eq!(run(&nested(json!({"user": 1, "role": "admin"})), revoke), Ok(nested(json!({"user": 1}))));
}

#[test]
fn a_flattened_struct_keeps_the_attributes_that_it_lacks() {
    #[derive(Serialize, Deserialize)]
    struct Flat<T> {
        #[serde(flatten)]
        fields: T,
    }
    let (before, without) = (with(text("x")), stored(json!({"id": "a", "n": 0})));
    assert_eq!(run(&before, |flat: Flat<Counter>| items().put(flat)), Ok(before.clone()));
    assert_eq!(run(&before, |flat: Flat<Counter>| items().put(flat.fields)), Err(UNGUARDED));
    assert_eq!(run(&without, |flat: Flat<Counter>| items().put(flat)), Ok(without.clone()));

    let remove = |mut flat: Flat<BTreeMap<String, Value>>| {
        flat.fields.remove("field");
        items().put(flat)
    };
    assert_eq!(run(&before, remove), Ok(without));
}

#[test]
fn more_changes_than_an_expression_has_room_for_are_stopped_and_not_quarantined() {
    /// A struct with 300 fields, which it writes as 1.
    struct Wide;
    static FIELDS: std::sync::LazyLock<Vec<&str>> =
        std::sync::LazyLock::new(|| (0..300).map(|n| &*format!("f{n}").leak()).collect());
    impl<'de> Deserialize<'de> for Wide {
        fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_struct("Wide", &FIELDS, serde::de::IgnoredAny).map(|_| Self)
        }
    }
    impl Serialize for Wide {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeStruct;
            let mut fields = to.serialize_struct("Wide", FIELDS.len() + 1)?;
            fields.serialize_field("id", "a")?;
            FIELDS.iter().try_for_each(|name| fields.serialize_field(name, &1))?;
            fields.end()
        }
    }
    assert_eq!(run(&item([("id", text("a"))]), |wide: Wide| items().put(wide)), Err("guard-dropped"));
}
