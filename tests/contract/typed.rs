//! Typed writes give the same items as hand-written expressions, in memory and on dynoxide.

use std::cmp::Ordering;
use std::collections::HashMap;

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::{
    AttributeDefinition, AttributeValue, BillingMode, ConditionCheck, Delete, KeySchemaElement, KeyType, Put,
    ScalarAttributeType, TransactWriteItem, Update,
};
use fastrand::Rng;
use jiff::Timestamp;
use oncebox::dynamodb::{Database, DynamoStore, Item, Table, Write};
use oncebox::operations::MistakeLog;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox_testing::{MemoryStore, database, item, number, text};
use oncebox_tests::{Dynoxide, dynamo_client};
use serde::Serialize;
use serde_json::{Value, json};

/// Reserved words, and names that mean something in an expression.
const NUMBERS: [&str; 3] = ["count", "a.b", "#0_0"];
const OTHERS: [&str; 4] = ["status", "list[0]", ":v é", "first name"];

/// The keys of a table, and their types.
const SCHEMAS: [&[(&str, &str)]; 4] =
    [&[("name", "S")], &[("key", "N")], &[("key.bytes", "B")], &[("PK", "S"), ("order", "N")]];

fn table_name(kind: &str, schema: usize) -> String {
    format!("{kind}-{schema}")
}

/// One write, both as a typed one and with its expressions written by hand.
struct Case {
    typed: Write,
    key: Item,
    updates: [Vec<String>; 3],
    conditions: Vec<String>,
    names: HashMap<String, String>,
    values: Item,
}

impl Case {
    fn with(&mut self, change: impl FnOnce(Write) -> Write) {
        self.typed = change(self.typed.clone());
    }

    fn name(&mut self, name: &str) -> String {
        let alias = format!("#n{}", self.names.len());
        self.names.insert(alias.clone(), name.to_owned());
        alias
    }

    fn value(&mut self, value: AttributeValue) -> String {
        let alias = format!(":v{}", self.values.len());
        self.values.insert(alias.clone(), value);
        alias
    }

    fn edit(&mut self, rng: &mut Rng) {
        for name in NUMBERS.into_iter().filter(|_| rng.bool()).collect::<Vec<_>>() {
            // Above 2^53, a number that went through a float would change.
            let amount = i128::from(rng.choice([0, 1, 2, 5, (1 << 53) + 1, u64::MAX]).unwrap());
            let subtracts = rng.bool();
            self.with(|write| if subtracts { write.subtract(name, amount) } else { write.add(name, amount) });
            let (alias, change) = (self.name(name), if subtracts { -amount } else { amount });
            let (zero, value) = (self.value(number(0)), self.value(number(change)));
            self.updates[0].push(format!("{alias} = if_not_exists({alias}, {zero}) + {value}"));
            if rng.u8(..3) == 0 {
                let floor = rng.i128(-3..4);
                self.with(|write| write.leaving_at_least(floor));
                let needed = self.value(number(floor - change));
                let missing = if change >= floor { "attribute_not_exists" } else { "attribute_exists" };
                let joined = if change >= floor { "OR" } else { "AND" };
                self.conditions.push(format!("({missing}({alias}) {joined} {alias} >= {needed})"));
            }
        }
        for name in OTHERS.into_iter().filter(|_| rng.u8(..3) == 0).collect::<Vec<_>>() {
            let alias = self.name(name);
            if rng.u8(..4) == 0 {
                self.with(|write| write.remove(name));
                self.updates[2].push(alias);
            } else {
                let (plain, stored) = any_value(rng);
                self.with(|write| write.set(name, plain));
                let value = self.value(stored);
                self.updates[0].push(format!("{alias} = {value}"));
            }
        }
    }

    fn require(&mut self, rng: &mut Rng, partition_key: &str) {
        let (counter, other, limit) = (rng.choice(NUMBERS).unwrap(), rng.choice(OTHERS).unwrap(), rng.i32(-3..4));
        let status = rng.choice(["open", "paid"]).unwrap();
        let write = self.typed.clone();
        let (typed, name, condition, value) = match rng.u8(..10) {
            0 => (write.if_exists(), partition_key, "attribute_exists(#)", None),
            1 => (write.if_absent(), partition_key, "attribute_not_exists(#)", None),
            2 => (write.if_eq(other, status), other, "# = ?", Some(text(status))),
            3 => (write.if_ne(other, status), other, "# <> ?", Some(text(status))),
            4 => (write.if_lt(counter, limit), counter, "# < ?", Some(number(limit))),
            5 => (write.if_le(counter, limit), counter, "# <= ?", Some(number(limit))),
            6 => (write.if_gt(counter, limit), counter, "# > ?", Some(number(limit))),
            7 => (write.if_some(other), other, "attribute_exists(#) AND NOT attribute_type(#, ?)", Some(text("NULL"))),
            8 => (write.if_none(other), other, "(attribute_not_exists(#) OR attribute_type(#, ?))", Some(text("NULL"))),
            _ => (write.if_ge(counter, limit), counter, "# >= ?", Some(number(limit))),
        };
        self.typed = typed;
        let condition = condition.replace('#', &self.name(name));
        let value = value.map(|value| self.value(value)).unwrap_or_default();
        self.conditions.push(condition.replace('?', &value));
    }
}

fn any_value(rng: &mut Rng) -> (Value, AttributeValue) {
    let nested = AttributeValue::M(item([("a.b", AttributeValue::L(vec![number(1), text("")]))]));
    let values = [
        (json!("open"), text("open")),
        (json!("paid"), text("paid")),
        (json!(u64::MAX), number(u64::MAX)),
        (json!(0.1), number("0.1")),
        (json!(true), AttributeValue::Bool(true)),
        (json!(null), AttributeValue::Null(true)),
        (json!({"a.b": [1, ""]}), nested),
    ];
    rng.choice(values).unwrap()
}

/// Returns a random write in both forms, and the key of its item.
fn random_write(rng: &mut Rng, schema: usize) -> (Write, TransactWriteItem, Item) {
    let (typed_name, keys, id) = (table_name("typed", schema), SCHEMAS[schema], rng.u8(1..3));
    let (table, plain, key) = match keys {
        [(name, "S")] => (Table::new(typed_name, [name]), json!(id.to_string()), item([(name, text(id.to_string()))])),
        [(name, "N")] => (Table::new(typed_name, [name]), json!(id), item([(name, number(id))])),
        [(name, _)] => {
            (Table::new(typed_name, [name]), json!([0, id]), item([(name, AttributeValue::B(Blob::new([0, id])))]))
        }
        _ => {
            let key = item([("PK", text("a")), ("order", number(id))]);
            (Table::new(typed_name, ["PK", "order"]), json!(["a", id]), key)
        }
    };
    let (updates, conditions, names, values) = Default::default();
    let mut case = Case { typed: table.item(&plain), key, updates, conditions, names, values };
    let kind = rng.u8(..10);
    let mut whole = case.key.clone();
    match kind {
        0 | 1 => {
            let parts = if keys.len() == 2 { plain.as_array().unwrap().clone() } else { vec![plain] };
            let mut fields: serde_json::Map<_, _> = keys.iter().map(|(name, _)| name.to_string()).zip(parts).collect();
            let (plain, stored) = any_value(rng);
            fields.insert("status".to_owned(), plain);
            whole.insert("status".to_owned(), stored);
            case.typed = if kind == 0 { table.replace(&fields) } else { table.insert(&fields) };
            if kind == 1 {
                let alias = case.name(keys[0].0);
                case.conditions.push(format!("attribute_not_exists({alias})"));
            }
        }
        2 => case.with(Write::delete),
        _ => {
            case.with(Write::or_create);
            case.edit(rng);
        }
    }
    let is_check = kind > 2 && case.updates.iter().all(Vec::is_empty);
    for _ in 0..rng.usize(..3).saturating_sub(rng.usize(..2)).max(usize::from(is_check)) {
        case.require(rng, keys[0].0);
    }
    // Unlike DynamoDB, the emulator creates a missing item for an update that only removes.
    if case.updates[0].is_empty() && !case.updates[2].is_empty() {
        case.with(Write::if_exists);
        let alias = case.name(keys[0].0);
        case.conditions.push(format!("attribute_exists({alias})"));
    }

    let Case { typed, key, updates, conditions, names, values } = case;
    macro_rules! finish {
        ($builder:expr) => {
            $builder
                .table_name(table_name("by-hand", schema))
                .set_condition_expression((!conditions.is_empty()).then(|| conditions.join(" AND ")))
                .set_expression_attribute_names((!names.is_empty()).then_some(names))
                .set_expression_attribute_values((!values.is_empty()).then_some(values))
                .build()
                .unwrap()
        };
    }
    let (action, own_key) = (TransactWriteItem::builder(), Some(key.clone()));
    let action = match kind {
        0 | 1 => action.put(finish!(Put::builder().set_item(Some(whole)))),
        2 => action.delete(finish!(Delete::builder().set_key(own_key))),
        _ if is_check => action.condition_check(finish!(ConditionCheck::builder().set_key(own_key))),
        _ => {
            let clauses = ["SET", "ADD", "REMOVE"].iter().zip(&updates).filter(|(_, parts)| !parts.is_empty());
            let clauses: Vec<_> = clauses.map(|(verb, parts)| format!("{verb} {}", parts.join(", "))).collect();
            action.update(finish!(Update::builder().set_key(own_key).update_expression(clauses.join(" "))))
        }
    };
    (typed, action.build(), key)
}

fn memory() -> Database {
    let mut store = MemoryStore::new();
    for (schema, keys) in SCHEMAS.iter().enumerate() {
        for name in ["typed", "by-hand"].map(|kind| table_name(kind, schema)) {
            store = match keys {
                [(key, _)] => store.table(&name, [key]),
                _ => store.table(&name, [keys[0].0, keys[1].0]),
            };
        }
    }
    database(store)
}

async fn dynoxide(endpoint: &str) -> Database {
    let client = dynamo_client(endpoint, "test");
    for (schema, keys) in SCHEMAS.iter().enumerate() {
        for table in ["typed", "by-hand"].map(|kind| table_name(kind, schema)) {
            let mut create = client.create_table().table_name(table).billing_mode(BillingMode::PayPerRequest);
            for ((name, kind), role) in keys.iter().zip([KeyType::Hash, KeyType::Range]) {
                let definition = AttributeDefinition::builder().attribute_name(*name);
                let definition = definition.attribute_type(ScalarAttributeType::from(*kind)).build().unwrap();
                let key = KeySchemaElement::builder().attribute_name(*name).key_type(role).build().unwrap();
                create = create.attribute_definitions(definition).key_schema(key);
            }
            create.send().await.unwrap();
        }
    }
    database(DynamoStore::new(client))
}

/// Returns whether the conditions were true, and the item afterwards.
async fn run(database: &Database, transaction: Transaction, table: &str, key: &Item) -> (bool, Option<Item>) {
    // Random writes have odd names and conditions, whose expressions must still be right.
    let log = MistakeLog::new();
    log.allow("path-taken-as-name, misplaced-floor, number-compared-as-text");
    let is_written =
        match Outbox::new(database.clone().with_mistake_log(&log), "outbox", "/test").commit(transaction).await {
            Ok(_) => true,
            Err(CommitError::ConditionFailed { index: 0, .. }) => false,
            Err(other) => panic!("{other:?}"),
        };
    (is_written, database.get(table, key.clone()).await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn typed_writes_give_the_same_items_as_hand_written_expressions() {
    let emulator = Dynoxide::start().unwrap();
    let databases = [memory(), dynoxide(&emulator.endpoint()).await];
    let mut rng = Rng::with_seed(41);
    let mut outcomes = [0, 0];
    for step in 0..400 {
        let schema = rng.usize(..SCHEMAS.len());
        let (typed, by_hand, key) = random_write(&mut rng, schema);
        let mut results = Vec::new();
        for database in &databases {
            let (typed, by_hand) = (Transaction::new().apply(typed.clone()), Transaction::new().write(by_hand.clone()));
            results.push(run(database, typed, &table_name("typed", schema), &key).await);
            results.push(run(database, by_hand, &table_name("by-hand", schema), &key).await);
        }
        assert!(results.iter().all(|result| *result == results[0]), "step {step}: {by_hand:?}\n{results:#?}");
        outcomes[usize::from(results[0].0)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 80), "refused and written: {outcomes:?}");
}

/// Checks all six comparisons of the attribute `at`, where `order` is that of the stored value to the given one.
async fn check_comparisons(database: &Database, stored: AttributeValue, value: impl Serialize, order: Ordering) {
    let (table, key) = (Table::new(table_name("typed", 0), ["name"]), item([("name", text("a"))]));
    let commit = async |write| run(database, Transaction::new().apply(write), table.name(), &key).await.0;
    assert!(commit(table.item("a").set("at", stored.clone()).or_create()).await);
    for (operator, write, expected) in [
        ("=", table.item("a").if_eq("at", &value), order.is_eq()),
        ("<>", table.item("a").if_ne("at", &value), order.is_ne()),
        ("<", table.item("a").if_lt("at", &value), order.is_lt()),
        ("<=", table.item("a").if_le("at", &value), order.is_le()),
        (">", table.item("a").if_gt("at", &value), order.is_gt()),
        (">=", table.item("a").if_ge("at", &value), order.is_ge()),
    ] {
        assert_eq!(commit(write).await, expected, "{stored:?} {operator} {}", json!(value));
    }
}

#[tokio::test(start_paused = true)]
async fn times_are_compared_as_times_in_all_their_forms() {
    let fractions = ["", ".0", ".000", ".000000001", ".2", ".25", ".250", ".250000000", ".2501", ".3", ".999999999"];
    let forms = fractions.iter().flat_map(|part| ["Z", "+00:00"].map(|end| format!("2027-01-15T07:59:00{part}{end}")));
    let times: Vec<_> = forms.chain(["2027-01-15T07:58:59Z", "2027-01-15T07:59:01.5Z"].map(String::from)).collect();
    let emulator = Dynoxide::start().unwrap();
    // The emulator is slower, so it gets only some of the pairs.
    for (database, step) in [(memory(), 1), (dynoxide(&emulator.endpoint()).await, 23)] {
        for (stored, value) in times.iter().flat_map(|one| times.iter().map(move |other| (one, other))).step_by(step) {
            let order = stored.parse::<Timestamp>().unwrap().cmp(&value.parse().unwrap());
            check_comparisons(&database, text(stored), value, order).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_text_that_only_resembles_a_time_is_compared_as_text() {
    for (stored, value) in [("1.50Z", "1.5Z"), ("2027-01-15T07:59:00.50Z#a", "2027-01-15T07:59:00.5Z#a")] {
        check_comparisons(&memory(), text(stored), value, stored.cmp(value)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_decimal_type_is_compared_with_a_stored_number() {
    #[derive(Serialize)]
    struct Decimal(&'static str);
    let emulator = Dynoxide::start().unwrap();
    for database in [memory(), dynoxide(&emulator.endpoint()).await] {
        check_comparisons(&database, number("9.5"), Decimal("10"), Ordering::Less).await;
        check_comparisons(&database, number("9.5"), Decimal("9.50"), Ordering::Equal).await;
        check_comparisons(&database, text("9.50"), Decimal("9.50"), Ordering::Equal).await;
    }
}
