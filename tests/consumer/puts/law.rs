//! For an item of any writer, a put changes what the code has changed, and no other stored value. It then reads back as a
//! replacement would. Unless that mistake is allowed, it is stopped if it changes a nested struct that has unknown fields.
//!
//! A seed draws a tree of [`Node`]s, the stored form of each field, and up to two changes. Each change is applied to the value in
//! Rust, and by hand to a copy of the stored item. `CASES=100000` draws more cases.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::LazyLock;

use aws_sdk_dynamodb::types::AttributeValue::{self, L, M};
use bigdecimal::BigDecimal;
use fastrand::Rng;
use jiff::Timestamp;
use oncebox::dynamodb::{Item, from_item, to_item};
use oncebox::prelude::*;
use oncebox_testing::{number, text};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use self::Writer::{Foreign, Newer, Older, Same};
use super::converted::{Numbered, Renamed, Tagged, Wallet};
use super::{ERASES, INHERITS, attribute, given, items};

#[derive(Default, Serialize, Deserialize)]
#[serde(default, remote = "Self")]
struct Node {
    id: String,
    child: Option<Box<Node>>,
    list: Vec<Node>,
    map: BTreeMap<String, Node>,

    note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    coupon: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_gift: bool,
    #[serde(rename = "otherName")]
    renamed: u8,
    #[serde(alias = "state")]
    status: String,
    #[serde(skip_serializing)]
    hidden: String,
    #[serde(skip_deserializing)]
    credits: u32,
    #[serde(serialize_with = "super::stars")]
    masked: String,
    converted: Cents,
    flat: Flat,

    unit: Unit,
    external: Option<External>,
    internal: Option<Internal>,
    adjacent: Option<Adjacent>,
    untagged: Option<Untagged>,

    tags: BTreeSet<String>,
    hashed: HashSet<u8>,
    #[serde(with = "serde_dynamo::string_set", skip_serializing_if = "HashSet::is_empty")]
    marked: HashSet<String>,
    times: BTreeSet<Timestamp>,
    by_time: BTreeMap<Timestamp, u8>,
    bytes: Vec<u8>,
    decimal: BigDecimal,
    decimals: Vec<BigDecimal>,
    single: f32,
    double: f64,
    time: Option<Timestamp>,
    any: Value,

    /// Version 1 has its `amount` in euros.
    version: u8,
    amount: u64,
    numbered: Option<Numbered>,
    renamed_euros: Option<Renamed>,
    tagged: Option<Tagged>,
    wallets: Vec<Renamed>,
}

impl Serialize for Node {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, to)
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let node = Self::deserialize(from)?;
        Ok(if node.version == 1 { Self { version: 0, amount: node.amount * 100, ..node } } else { node })
    }
}

fn deposit<T: Wallet + Default>(wallet: &mut Option<T>) {
    *wallet.get_or_insert_default().cents() += 50;
}

#[derive(Default, Clone, Serialize, Deserialize)]
#[serde(from = "Value", into = "u64")]
struct Cents(u64);

impl From<Value> for Cents {
    fn from(value: Value) -> Self {
        Self(value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or_default())
    }
}

impl From<Cents> for u64 {
    fn from(cents: Cents) -> Self {
        cents.0
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Part {
    n: u8,
    at: Option<Timestamp>,
}

#[derive(Default, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    part: Part,
}

#[derive(Default, Serialize, Deserialize)]
enum Unit {
    Open,
    #[default]
    Closed,
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
enum External {
    Some(Part),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Internal {
    Card(Part),
    Bank {
        #[serde(skip_serializing_if = "Option::is_none")]
        extra: Option<u8>,
    },
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Some(Part),
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Part(Part),
    Text(String),
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Writer {
    Same,
    Older,
    Newer,
    Foreign,
}

const T1: &str = "2027-01-10T09:30:00Z";
const T1_OF_JAVASCRIPT: &str = "2027-01-10T09:30:00.000Z";
const T2: &str = "2027-01-11T07:30:00Z";
const T2_WITH_OFFSET: &str = "2027-01-10T23:30:00-08:00";
const T3: &str = "2027-02-01T00:00:00Z";
/// The value after a change that removes its attribute, and after one that is stopped.
const GONE: &str = "gone";
const STOP: &str = "stop";
/// The stored fields that [`Node`] does not show.
const UNKNOWN: [&str; 3] = ["newer", "extra", "hidden"];

struct Field {
    name: &'static str,
    change: fn(&mut Node),
    /// What a writer stores, and what that must be after the change.
    forms: Vec<(Writer, Value, Value)>,
}

/// Returns the forms of a [`Part`] whose `n` is raised.
fn parts(wrap: fn(Value) -> Value) -> Vec<(Writer, Value, Value)> {
    let others = [
        (Same, json!({"at": T1})),
        (Older, json!({})),
        (Newer, json!({"at": null, "newer": [1]})),
        (Foreign, json!({"at": T2_WITH_OFFSET})),
    ];
    let form = |(writer, others): (Writer, Value)| {
        let [before, after] = [1, 2].map(|n| {
            let mut part = others.clone();
            part["n"] = json!(n);
            wrap(part)
        });
        (writer, before, after)
    };
    others.map(form).into()
}

static DEFAULTS: LazyLock<Item> = LazyLock::new(|| to_item(&Node::default()).unwrap());

static FIELDS: LazyLock<Vec<Field>> = LazyLock::new(|| {
    macro_rules! field {
        ($name:literal, $change:expr, $($writer:ident: $before:tt => $after:tt),*) => {
            Field { name: $name, change: $change, forms: vec![$(($writer, json!($before), json!($after))),*] }
        };
    }
    let card = |mut part: Value| {
        part["kind"] = json!("Card");
        part
    };
    let raise_internal = |node: &mut Node| match &mut node.internal {
        Some(Internal::Card(part)) => part.n += 1,
        other => *other = Some(Internal::Bank { extra: None }),
    };
    let unknown_variants = [
        (Newer, json!({"kind": "Wallet", "newer": 1}), json!({"kind": "Bank", "newer": 1})),
        (Newer, json!({"kind": "Wallet", "extra": 1}), json!(STOP)),
    ];
    vec![
        field!("note", |node| node.note = node.note.is_none().then(|| "n".into()), Same: "a" => null, Same: null => "n"),
        field!("coupon", |node| node.coupon = node.coupon.is_none().then(|| "c".into()), Same: "a" => GONE, Older: null => "c"),
        field!("is_gift", |node| node.is_gift ^= true, Same: true => GONE, Foreign: false => true),
        field!("otherName", |node| node.renamed += 1, Same: 1 => 2),
        field!("status", |node| node.status.push('!'), Same: "a" => "a!"),
        field!("hidden", |node| node.hidden.push('!'), Newer: "h" => "h"),
        field!("credits", |node| node.credits = 5, Same: 0 => 5, Foreign: 70 => 5),
        field!("masked", |node| node.masked.push('!'), Foreign: "secret" => "secret"),
        field!("converted", |node| node.converted.0 += 1, Same: 7 => 8, Foreign: "007" => 8, Foreign: "about 40" => 1),
        Field { name: "flat", change: |node| node.flat.part.n += 1, forms: parts(|part| part) },
        field!("unit", |node| node.unit = Unit::Open, Same: "Closed" => "Open", Newer: "Paused" => "Open"),
        Field {
            name: "external",
            change: |node| node.external.iter_mut().for_each(|External::Some(part)| part.n += 1),
            forms: parts(|part| json!({"Some": part})),
        },
        Field { name: "internal", change: raise_internal, forms: [parts(card), unknown_variants.into()].concat() },
        Field {
            name: "adjacent",
            change: |node| node.adjacent.iter_mut().for_each(|Adjacent::Some(part)| part.n += 1),
            forms: parts(|part| json!({"t": "Some", "c": part})),
        },
        Field {
            name: "untagged",
            change: |node| match &mut node.untagged {
                Some(Untagged::Part(part)) => part.n += 1,
                other => *other = Some(Untagged::Text("t".into())),
            },
            forms: [parts(|part| part), vec![(Same, json!("a"), json!("t"))]].concat(),
        },
        field!("tags", |node| node.tags = BTreeSet::from_iter(node.tags.iter().skip(1).cloned().chain(["z".into()])),
            Same: ["a", "b"] => ["b", "z"],
            Older: ["b", "a", "a"] => ["b", "z"],
            Foreign: {"SS": ["b", "a"]} => {"SS": ["b", "z"]}),
        field!("hashed", |node| _ = node.hashed.insert(9),
            Same: [3, 1, 2] => [1, 2, 3, 9],
            Foreign: {"NS": ["3", "1", "2"]} => {"NS": ["1", "2", "3", "9"]}),
        field!("marked", |node| _ = node.marked.insert("z".into()), Same: {"SS": ["b", "a"]} => {"SS": ["a", "b", "z"]}),
        field!("times", |node| (_, _) = (node.times.pop_first(), node.times.insert(T3.parse().unwrap())),
            Same: [T1, T2] => [T2, T3],
            Foreign: [T2_WITH_OFFSET, T1_OF_JAVASCRIPT] => [T2_WITH_OFFSET, T3],
            Foreign: {"SS": [T2_WITH_OFFSET, T1_OF_JAVASCRIPT]} => {"SS": [T2_WITH_OFFSET, T3]}),
        field!("by_time", |node| *node.by_time.entry(T1.parse().unwrap()).or_default() += 1,
            Same: {T1: 1} => {T1: 2},
            Foreign: {T1_OF_JAVASCRIPT: 1, T2_WITH_OFFSET: 5} => {T1_OF_JAVASCRIPT: 2, T2_WITH_OFFSET: 5},
            Foreign: {T2_WITH_OFFSET: 5} => {T1: 1, T2_WITH_OFFSET: 5}),
        field!("bytes", |node| node.bytes.push(9), Same: [1] => [1, 9], Foreign: {"B": [1, 255]} => {"B": [1, 255, 9]}),
        field!("decimal", |node| node.decimal = node.decimal.double() + 1,
            Same: "1.2" => "3.4",
            Foreign: {"N": "1.25"} => {"N": "3.5"},
            Foreign: {"N": "12345678901234567890.1"} => {"N": "24691357802469135781.2"}),
        field!("decimals", |node| node.decimals.insert(0, 2.into()),
            Same: ["0.50"] => ["2", "0.50"],
            Foreign: [{"N": "0.1"}] => [2, {"N": "0.1"}],
            Foreign: {"NS": ["0.1", "7"]} => {"NS": ["0.1", "2", "7"]}),
        field!("single", |node| node.single = 0.5, Same: 0.25 => 0.5, Foreign: {"N": "1234567.89"} => 0.5),
        field!("double", |node| node.double = 0.5, Same: 0.1 => 0.5, Foreign: {"N": "0.12345678901234567890123"} => 0.5),
        field!("time", |node| node.time = T3.parse().ok(), Same: T1 => T3, Foreign: T1_OF_JAVASCRIPT => T3, Foreign: T2_WITH_OFFSET => T3),
        field!("any", |node| node.any["code"] = json!("04109"),
            Same: {"code": 4109} => {"code": "04109"},
            Foreign: {"set": {"SS": ["a"]}, "n": {"N": "1.00000000000000000001"}}
                => {"set": {"SS": ["a"]}, "n": {"N": "1.00000000000000000001"}, "code": "04109"}),
        field!("amount", |node| node.amount += 50, Same: 500 => 550, Older: 5 => 550),
        field!("numbered", |node| deposit(&mut node.numbered),
            Same: {"id": "w", "v": 2, "amount": 5} => {"id": "w", "v": 2, "amount": 55},
            Older: {"id": "w", "v": 1, "amount": 5} => {"id": "w", "v": 2, "amount": 550},
            Newer: {"id": "w", "v": 1, "amount": 5, "newer": 1} => {"id": "w", "v": 2, "amount": 550, "newer": 1}),
        field!("renamed_euros", |node| deposit(&mut node.renamed_euros),
            Same: {"id": "w", "cents": 5} => {"id": "w", "cents": 55},
            Older: {"id": "w", "euros": 5} => {"id": "w", "cents": 550},
            Foreign: {"id": "w", "euros": 0} => {"id": "w", "cents": 50}),
        field!("tagged", |node| deposit(&mut node.tagged),
            Same: {"id": "w", "v": "V2", "amount": 5} => {"id": "w", "v": "V2", "amount": 55},
            Older: {"id": "w", "v": "V1", "amount": 5} => {"id": "w", "v": "V2", "amount": 550}),
        field!("wallets", |node| node.wallets.iter_mut().skip(1).for_each(|wallet| *wallet.cents() += 50),
            Same: [{"id": "v", "cents": 1}, {"id": "w", "cents": 5}] => [{"id": "v", "cents": 1}, {"id": "w", "cents": 55}],
            Older: [{"id": "v", "euros": 1}, {"id": "w", "euros": 5}] => [{"id": "v", "euros": 1}, {"id": "w", "cents": 550}]),
    ]
});

#[derive(Debug, Clone)]
enum Step {
    Child,
    Member(usize),
    Entry(String),
}

#[derive(Debug, Clone, Copy)]
enum Change {
    /// Has its position in [`FIELDS`].
    Field(usize),
    Insert(usize),
    Remove(usize),
    Reverse,
    ClearMap,
}

struct Draw {
    random: Rng,
    writer: Writer,
    nodes: usize,
}

impl Draw {
    fn node(&mut self, depth: usize) -> Item {
        let id = if self.nodes == 0 { "a".to_owned() } else { self.nodes.to_string() };
        self.nodes += 1;
        let mut item = Item::from([("id".to_owned(), text(id))]);
        for field in FIELDS.iter() {
            let of = |writer| Vec::from_iter(field.forms.iter().filter(|form| form.0 == writer));
            let forms = Some(of(self.writer)).filter(|forms| !forms.is_empty()).unwrap_or_else(|| of(Same));
            if let Some((_, stored, _)) = self.random.choice(forms).filter(|_| self.random.u8(..4) == 0) {
                let name = if (self.writer, field.name) == (Older, "status") { "state" } else { field.name };
                item.insert(name.to_owned(), attribute(stored));
            }
        }
        item.extend((self.writer == Older && item.contains_key("amount")).then(|| ("version".to_owned(), number(1))));
        item.extend((self.writer == Newer && self.random.bool()).then(|| ("newer".to_owned(), text("kept"))));
        match self.random.u8(..4) {
            _ if depth == 2 => None,
            0 => item.insert("child".to_owned(), M(self.node(depth + 1))),
            1 => {
                item.insert("list".to_owned(), L((0..self.random.u8(1..=3)).map(|_| M(self.node(depth + 1))).collect()))
            }
            2 => {
                item.insert("map".to_owned(), M(["x", "y"].map(|key| (key.to_owned(), M(self.node(depth + 1)))).into()))
            }
            _ => None,
        };
        item
    }

    /// Draws a change, and applies it to the `expected` item. Notes whether a stop is allowed.
    fn change(
        &mut self,
        expected: &mut Item,
        is_second: bool,
        has_two: bool,
        may_stop: &mut bool,
    ) -> (Vec<Step>, Change) {
        let (mut path, mut node) = (Vec::new(), expected);
        while self.random.u8(..4) > 0 {
            let Some(name) = ["child", "list", "map"].into_iter().find(|name| !members(node, name).is_empty()) else {
                break;
            };
            let at = self.random.usize(..members(node, name).len());
            let step = match name {
                "child" => Step::Child,
                "list" => Step::Member(at),
                _ => Step::Entry(["x", "y"][at].to_owned()),
            };
            node = members(node, name).swap_remove(at);
            *may_stop |= name == "list" && (has_unknown(node) || has_hidden(node));
            path.push(step);
        }
        let count = members(node, "list").len();
        let change = match self.random.u8(..12) {
            0 => Change::Insert(self.random.usize(..=count)),
            1 | 2 if count > 0 => Change::Remove(self.random.usize(..count)),
            3 if count > 1 => Change::Reverse,
            4 if node.contains_key("map") => Change::ClearMap,
            // The two changes are of different fields, and mostly of stored ones.
            _ => {
                let own = Vec::from_iter((0..FIELDS.len()).filter(|at| at % 2 == usize::from(is_second)));
                let stored = Vec::from_iter(own.iter().copied().filter(|at| node.contains_key(FIELDS[*at].name)));
                let takes_any = stored.is_empty() || self.random.u8(..4) == 0;
                Change::Field(self.random.choice(if takes_any { own } else { stored }).unwrap())
            }
        };
        let mut list = node.get("list").map_or_else(Vec::new, |list| list.as_l().unwrap().clone());
        match change {
            Change::Field(at) => *may_stop |= !change_field(&FIELDS[at], node),
            Change::ClearMap => _ = node.insert("map".to_owned(), M(Item::new())),
            Change::Insert(at) => list.insert(at, M(Item::from([("id".to_owned(), text("new"))]))),
            // Beside another change of its list, that can be a replacement.
            Change::Remove(at) => {
                let M(member) = list.remove(at) else { panic!("no node") };
                *may_stop |= has_two
                    && (has_unknown(&member) || has_hidden(&member) || format!("{member:?}").contains("Paused"));
                // The list was missing, and the two changes cancel each other out.
                if list.is_empty() && member["id"] == text("new") {
                    node.remove("list");
                    return (path, change);
                }
            }
            Change::Reverse => list.reverse(),
        }
        if !matches!(change, Change::Field(_) | Change::ClearMap) {
            node.insert("list".to_owned(), L(list));
        }
        (path, change)
    }
}

fn members<'a>(node: &'a mut Item, name: &str) -> Vec<&'a mut Item> {
    let values = match (name, node.get_mut(name)) {
        ("child", Some(child)) if child.is_m() => vec![child],
        (_, Some(L(list))) => list.iter_mut().collect(),
        (_, Some(M(map))) => BTreeMap::from_iter(map.iter_mut()).into_values().collect(),
        _ => Vec::new(),
    };
    values.into_iter().map(|value| if let M(node) = value { node } else { panic!("no node") }).collect()
}

fn has_unknown(node: &Item) -> bool {
    let text = format!("{node:?}");
    UNKNOWN.iter().any(|name| text.contains(&format!("{name:?}:")))
}

/// Returns whether [`Node`] has a field, but does not show its stored value.
fn has_hidden(node: &Item) -> bool {
    let text = format!("{node:?}");
    [r#""credits": N("70")"#, "secret", "about 40"].iter().any(|value| text.contains(value))
}

/// Returns `false` if the change must be stopped.
fn change_field(field: &Field, node: &mut Item) -> bool {
    rename_alias(node);
    let Some(before) = node.remove(field.name) else {
        let mut changed = Node::default();
        (field.change)(&mut changed);
        let after =
            to_item(&changed).unwrap().remove(field.name).filter(|after| DEFAULTS.get(field.name) != Some(after));
        node.extend(after.map(|after| (field.name.to_owned(), after)));
        return true;
    };
    if field.name == "amount" {
        node.remove("version");
    }
    let (.., after) = field.forms.iter().find(|(_, stored, _)| attribute(stored) == before).unwrap();
    node.extend((after != GONE).then(|| (field.name.to_owned(), attribute(after))));
    after != STOP
}

fn rename_alias(node: &mut Item) {
    if let Some(status) = node.remove("state") {
        node.insert("status".to_owned(), status);
    }
}

/// The node around an upgraded value can be upgraded too.
fn upgrade(node: &mut Item) {
    if node.get("version") == Some(&number(1)) {
        let cents = node["amount"].as_n().unwrap().parse::<u64>().unwrap() * 100;
        node.extend([("version".to_owned(), number(0)), ("amount".to_owned(), number(cents))]);
    }
}

/// Returns what the code would see in an item, without what DynamoDB does not store: the order of a set, and a number's last zeros.
fn reading(item: &Item) -> Item {
    fn in_order(node: &mut Item) {
        node.iter_mut().for_each(|(name, value)| sort(value, name == "hashed" || name == "decimals"));
        if let Some(AttributeValue::S(decimal)) =
            node.get_mut("decimal").filter(|decimal| decimal.as_s().is_ok_and(|text| text.contains('.')))
        {
            decimal.truncate(decimal.trim_end_matches('0').len());
        }
        ["child", "list", "map"].into_iter().for_each(|name| members(node, name).into_iter().for_each(in_order));
    }
    let mut node = to_item(&from_item::<Node>(item).unwrap()).unwrap();
    in_order(&mut node);
    node
}

fn apply(root: &mut Node, (path, change): &(Vec<Step>, Change)) {
    let node = path.iter().fold(root, |node, step| match step {
        Step::Child => node.child.as_mut().unwrap(),
        Step::Member(at) => &mut node.list[*at],
        Step::Entry(key) => node.map.get_mut(key).unwrap(),
    });
    match *change {
        Change::Field(at) => (FIELDS[at].change)(node),
        Change::Insert(at) => node.list.insert(at, Node { id: "new".to_owned(), ..Node::default() }),
        Change::Remove(at) => drop(node.list.remove(at)),
        Change::Reverse => node.list.reverse(),
        Change::ClearMap => node.map.clear(),
    }
}

/// Removes what the law allows to differ: the order of a set, the name of an alias, the version of a node, and defaults that were missing.
fn normalise(found: &mut Item, expected: &mut Item) {
    let is_new = expected.get("id") == Some(&text("new"));
    // A member that replaces another can get its kinds and its missing fields, but none of its data.
    if is_new && !has_unknown(found) && !has_hidden(found) {
        let read: Node = from_item(found).unwrap();
        let read = to_item(&read).unwrap();
        found.retain(|name, _| expected.contains_key(name) || read.get(name) != DEFAULTS.get(name));
    }
    for node in [&mut *found, &mut *expected] {
        rename_alias(node);
        upgrade(node);
        node.iter_mut().for_each(|(name, value)| sort(value, name == "hashed"));
    }
    let is_default =
        |name: &String, value: &AttributeValue| DEFAULTS.get(name) == Some(value) && (is_new || !value.is_null());
    expected.retain(|name, value| name != "version" || !is_default(name, value));
    found.retain(|name, value| expected.contains_key(name) || !is_default(name, value));
    for name in ["child", "list", "map"] {
        members(found, name)
            .into_iter()
            .zip(members(expected, name))
            .for_each(|(found, expected)| normalise(found, expected));
    }
}

fn sort(value: &mut AttributeValue, is_hashed: bool) {
    match value {
        AttributeValue::Ss(members) | AttributeValue::Ns(members) => members.sort(),
        L(members) if is_hashed => members.sort_by_key(|member| format!("{member:?}")),
        _ => {}
    }
}

/// Returns whether a struct inside an item has changed, and has a stored field that its type lacks. Lists have a stop of their own.
fn inherits(before: &Item, after: &Item) -> bool {
    before.iter().any(|(name, before)| match (before, after.get(name)) {
        (M(before), Some(M(after))) if before != after => {
            UNKNOWN.iter().any(|name| before.contains_key(*name)) || inherits(before, after)
        }
        _ => false,
    })
}

/// Returns whether the put was stopped, or how it has broken the law.
fn run(seed: u64) -> Result<bool, String> {
    let mut random = Rng::with_seed(seed);
    let writer = random.choice([Same, Older, Newer, Foreign]).unwrap();
    let mut draw = Draw { random, writer, nodes: 0 };
    let before = draw.node(0);
    let (mut expected, mut may_stop, count) = (before.clone(), false, draw.random.usize(0..=2));
    let changes = Vec::from_iter((0..count).map(|at| draw.change(&mut expected, at == 1, count == 2, &mut may_stop)));

    let decide = async |reads: Reads| {
        let mut node: Node = reads.get_item(&items(), "a").await?.unwrap();
        changes.iter().for_each(|change| apply(&mut node, change));
        Ok::<_, Error>((Transaction::new().apply(items().put(&node)), ()))
    };
    let put = |allowed| {
        let producer = given(&before).setting("ALLOW_MISTAKES", allowed).producer(|kit| kit.outbox());
        let scenario = producer.when_called(async |outbox| outbox.run(decide).await);
        (scenario.kit().memory().item("items", ["a"]).unwrap(), scenario.kit().mistakes())
    };
    let (mut found, mut mistakes) = put("");
    if mistakes != [ERASES] && inherits(&before, &expected) {
        if mistakes != [INHERITS] || reading(&found) != reading(&before) {
            return Err(format!(
                "seed {seed}, {writer:?}, {changes:?} is not stopped, but has {mistakes:?}: {before:?}"
            ));
        }
        (found, mistakes) = put(INHERITS);
    }
    let is_stopped = may_stop && mistakes == [ERASES];
    if is_stopped {
        expected = before.clone();
    } else if mistakes.is_empty() {
        let mut node: Node = from_item(&before).unwrap();
        changes.iter().for_each(|change| apply(&mut node, change));
        if reading(&found) != reading(&to_item(&node).unwrap()) {
            return Err(format!("seed {seed}, {writer:?}, {changes:?} does not read back: {found:?}"));
        }
    }
    normalise(&mut found, &mut expected);
    let differing =
        BTreeSet::from_iter(found.keys().chain(expected.keys()).filter(|name| found.get(*name) != expected.get(*name)));
    if differing.is_empty() && (is_stopped || mistakes.is_empty()) {
        return Ok(is_stopped);
    }
    let values =
        Vec::from_iter(differing.into_iter().map(|name| (name, before.get(name), found.get(name), expected.get(name))));
    Err(format!("seed {seed}, {writer:?}, {changes:?}, stops {mistakes:?}; before, found and expected: {values:?}"))
}

#[test]
fn a_put_changes_only_what_the_code_has_changed_whoever_wrote_the_item() {
    let cases = std::env::var("CASES").map_or(500, |cases| cases.parse().unwrap());
    let (mut stops, mut failures) = (0, Vec::new());
    for seed in 0..cases {
        match run(seed) {
            Ok(is_stopped) => stops += u64::from(is_stopped),
            Err(failure) => failures.push(failure),
        }
    }
    println!("{cases} cases, {stops} stops, {} failures", failures.len());
    failures.sort_by_key(String::len);
    assert!(failures.is_empty(), "{:.20000}", failures.join("\n"));
    assert!(0 < stops && stops < cases / 10, "{stops} stops");
}
