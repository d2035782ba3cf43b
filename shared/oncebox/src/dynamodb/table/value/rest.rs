//! Lets a struct carry the stored fields that it lacks.
//!
//! Serde hands a flattened field its values through a buffer, in which a set becomes a list and a long number is rounded. The names in
//! that buffer still point into the item, though. So a [`Rest`] notes only where its names are, and [`reading`] gives it the stored values
//! after the parse. In the other direction, it serialises as a mark, which [`writing`] replaces with those values. Outside of these two
//! functions, it reads and writes nothing. It then only remembers when it was parsed, and its run when it was serialised. A put learns
//! both from [`with_marks`].

use std::any::type_name;
use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt::{self, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use aws_sdk_dynamodb::types::AttributeValue::{self, B, L, M};
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use crate::dynamodb::guard::Run;
use crate::dynamodb::store::{Checksum, Item};

/// The field that stands for a [`Rest`]. Its value is bytes, which no JSON of a client can become.
const MARK: &str = "$oncebox::Rest";
/// No struct has this field, but every map takes it. The library adds it to an item to find out which of the two a type is.
pub(in crate::dynamodb::table) const UNKNOWN_FIELD: &str = "\0";

type Fields = Arc<OnceLock<Item>>;

tokio::task_local! {
    /// The fields that the current parse of an item has found, with the addresses of their names.
    static READ: RefCell<Vec<(Fields, Vec<usize>)>>;
    /// Those of the value that is becoming an item. Each mark has its position in this list.
    static WRITTEN: RefCell<Vec<Source>>;
    /// The last value with marks that has become an item.
    static MARKED: RefCell<Option<Marked>>;
}

/// Where the struct of a [`Rest`] comes from, unless it is new or has no other fields.
#[derive(Clone)]
enum Source {
    Item(Fields),
    /// Any other format, which cannot have carried the fields.
    Json(Moment),
}

/// Orders what code has serialised and parsed. A later one is greater.
pub(in crate::dynamodb::table) type Moment = u64;

fn now() -> Moment {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

/// The stored fields that a nested struct lacks, exactly as they are stored.
///
/// Give it to every struct inside an item that your code changes, because another program or another version of yours can store more
/// fields there. The fields then follow the value when your code edits, moves or copies it, and a new value has none. Without it, a put
/// that changes such a struct is blocked.
///
/// JSON does not carry them. If you put a struct that was parsed from JSON, as in a PATCH:
///
/// * It keeps the stored fields if its known fields are as they are stored in that place. In a list, that needs every member to come
///   from JSON. If one of several equal members is gone, all of them count as changed, because nothing tells which it was.
/// * Otherwise, the put is blocked if the handler or closure has parsed the struct after it turned the stored value into JSON. Copy
///   `rest` from the value that was read to keep the fields, or assign `Rest::default()` to drop them.
/// * A struct that was parsed earlier, such as the body of a request, is a new value and has none.
///
/// It is read only from items, and written only into items. So a request cannot set these fields, and no response, event or `Debug`
/// shows them. They do not count in comparisons either.
///
/// Make it the last field of its struct, and flatten no other field of that struct. The struct of a whole item needs none, because a
/// put keeps the other attributes.
///
/// If you read a whole item into a struct with a flattened field, the commit is blocked as `unchecked-read`.
///
/// If a `set` would erase stored unknown fields with a JSON value, or with a struct that has passed through JSON, the commit is blocked.
///
/// # Examples
/// ```
/// use oncebox::prelude::*;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Line {
///     sku: String,
///     quantity: u32,
///     #[serde(flatten)]
///     rest: Rest,
/// }
///
/// let new = Line { sku: "tea".into(), quantity: 2, rest: Rest::default() };
/// ```
#[derive(Default, Clone, derive_more::Debug)]
#[debug("Rest")]
pub struct Rest(Option<Source>);

impl PartialEq for Rest {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Rest {}

impl PartialOrd for Rest {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Rest {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl Hash for Rest {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<'de> Deserialize<'de> for Rest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Names)
    }
}

struct Names;

/// A name that is not borrowed cannot be one of the item.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum Name<'a> {
    Borrowed(&'a str),
    Other(IgnoredAny),
}

impl<'de> Visitor<'de> for Names {
    type Value = Rest;

    fn expecting(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("the other fields of a struct")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Rest, A::Error> {
        let mut names = Vec::new();
        while let Some((name, IgnoredAny)) = map.next_entry()? {
            if let Name::Borrowed(name) = name {
                names.push(name);
            }
        }
        let note = |read: &RefCell<Vec<_>>| {
            (!names.is_empty()).then(|| {
                let fields = Fields::default();
                read.borrow_mut().push((Arc::clone(&fields), names.iter().map(|name| name.as_ptr().addr()).collect()));
                Source::Item(fields)
            })
        };
        match READ.try_with(note) {
            // Like a map, it skips no field. So `set` can replace its struct without a stop.
            Err(_) if names.contains(&UNKNOWN_FIELD) => Err(A::Error::custom("the name of a field is NUL")),
            source => Ok(Rest(source.unwrap_or_else(|_| Some(Source::Json(now()))))),
        }
    }
}

/// Gives each [`Rest`] that `parse` creates its fields. `parsed` is what that reads, which can have the bytes of `stored` as lists.
/// Both `parse` and this function return whether the item fits the type.
pub(super) fn reading(parsed: &Item, stored: &Item, parse: &mut dyn FnMut() -> bool) -> bool {
    let Some(read) = READ.sync_scope(RefCell::default(), || parse().then(|| READ.with(RefCell::take))) else {
        return false;
    };
    if !read.is_empty() {
        let mut index = Index::new();
        index_fields(parsed, stored, &mut index);
        for (fields, addresses) in read {
            let found = addresses.iter().filter_map(|address| index.get(address));
            fields.get_or_init(|| found.map(|&(name, value)| (name.clone(), value.clone())).collect());
        }
    }
    true
}

/// Lets each [`Rest`] skip its fields in the parses of `check`, as a struct without one would.
pub(in crate::dynamodb::table) fn as_if_absent(check: impl FnOnce()) {
    READ.sync_scope(RefCell::default(), check);
}

/// The stored fields at any depth, by the address of their name in the parsed item.
type Index<'a> = HashMap<usize, (&'a String, &'a AttributeValue)>;

fn index_fields<'a>(parsed: &Item, stored: &'a Item, index: &mut Index<'a>) {
    for (name, parsed, field) in parsed.iter().filter_map(|(name, one)| Some((name, one, stored.get_key_value(name)?)))
    {
        index.insert(name.as_ptr().addr(), field);
        index_value(parsed, field.1, index);
    }
}

fn index_value<'a>(parsed: &AttributeValue, stored: &'a AttributeValue, index: &mut Index<'a>) {
    match (parsed, stored) {
        (M(parsed), M(stored)) => index_fields(parsed, stored, index),
        (L(parsed), L(stored)) => parsed.iter().zip(stored).for_each(|(one, other)| index_value(one, other, index)),
        _ => {}
    }
}

impl Serialize for Rest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A field of an item can be stored as JSON. Serde wraps the serializer of a flattened field, but keeps the type of its errors.
        let is_item = type_name::<S::Error>() == type_name::<serde_dynamo::Error>();
        if let Some(Source::Item(fields)) = &self.0
            && !is_item
            && let Some((run, fields)) = Run::current().zip(fields.get())
        {
            run.note_serialised(|| (Checksum::of_attributes(fields), now()));
        }
        let mark = self.0.as_ref().filter(|_| is_item).and_then(|source| {
            let note = |written: &RefCell<Vec<Source>>| {
                let mut written = written.borrow_mut();
                written.push(source.clone());
                Position(written.len() - 1)
            };
            WRITTEN.try_with(note).ok()
        });
        serializer.collect_map(mark.map(|position| (MARK, position)))
    }
}

struct Position(usize);

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0.to_le_bytes())
    }
}

/// Gives the value that `serialise` returns the fields of each [`Rest`] in it.
pub(super) fn writing(serialise: &dyn Fn() -> Option<AttributeValue>) -> Option<AttributeValue> {
    let (mut value, written) =
        WRITTEN.sync_scope(RefCell::default(), || Some((serialise()?, WRITTEN.with(RefCell::take))))?;
    if !written.is_empty() {
        _ = MARKED.try_with(|marked| marked.replace(Some(Marked::new(value.clone(), written.clone()))));
        replace_marks(&mut value, &written);
    }
    Some(value)
}

fn replace_marks(value: &mut AttributeValue, written: &[Source]) {
    match value {
        L(members) => members.iter_mut().for_each(|member| replace_marks(member, written)),
        M(own) => {
            own.values_mut().for_each(|value| replace_marks(value, written));
            let Some(source) = source_of(own, written) else { return };
            own.remove(MARK);
            add_fields(own, source);
        }
        _ => {}
    }
}

fn source_of<'a>(own: &Item, sources: &'a [Source]) -> Option<&'a Source> {
    let Some(B(position)) = own.get(MARK) else { return None };
    sources.get(usize::from_le_bytes(position.as_ref().try_into().ok()?))
}

fn add_fields(own: &mut Item, source: &Source) {
    let Source::Item(fields) = source else { return };
    // The struct's own fields outrank these.
    for (name, value) in fields.get().into_iter().flatten() {
        own.entry(name.clone()).or_insert_with(|| value.clone());
    }
}

/// A converted value that still has the mark of each [`Rest`] instead of its fields.
pub(in crate::dynamodb::table) struct Marked {
    pub(in crate::dynamodb::table) value: AttributeValue,
    sources: Vec<Source>,
    /// When the run has first turned a struct with these stored fields into JSON. It is empty unless a struct comes from JSON.
    pub(in crate::dynamodb::table) serialised: HashMap<Checksum, Moment>,
}

/// Also returns the value that `convert` has converted with its marks, if it has any.
pub(in crate::dynamodb::table) fn with_marks<T>(convert: impl FnOnce() -> T) -> (T, Option<Marked>) {
    MARKED.sync_scope(RefCell::default(), || (convert(), MARKED.with(RefCell::take)))
}

/// The arguments `part` and `own` are parts of the marked value.
impl Marked {
    fn new(value: AttributeValue, sources: Vec<Source>) -> Self {
        let mut marked = Self { value, sources, serialised: HashMap::new() };
        if let Some(run) = Run::current().filter(|_| marked.has_struct_from_json()) {
            marked.serialised = run.serialised();
        }
        marked
    }

    pub(in crate::dynamodb::table) fn has_struct_from_json(&self) -> bool {
        self.sources.iter().any(|source| matches!(source, Source::Json(_)))
    }

    /// Returns whether the run has parsed one of the structs after it turned stored fields into JSON.
    pub(in crate::dynamodb::table) fn has_passed_through_json(&self) -> bool {
        let Some(first) = self.serialised.values().min() else { return false };
        self.sources.iter().any(|source| matches!(source, Source::Json(parsed_at) if parsed_at > first))
    }

    /// Returns `None` unless the struct comes from JSON.
    pub(in crate::dynamodb::table) fn parsed_at(&self, own: &Item) -> Option<Moment> {
        match source_of(own, &self.sources)? {
            Source::Json(parsed_at) => Some(*parsed_at),
            Source::Item(_) => None,
        }
    }

    /// Returns the fields of an item that the struct lacks.
    pub(in crate::dynamodb::table) fn stored_fields(&self, own: &Item) -> Option<&Item> {
        match source_of(own, &self.sources)? {
            Source::Item(fields) => fields.get(),
            Source::Json(_) => None,
        }
    }

    /// Returns whether a struct at any depth has fields of an item.
    pub(in crate::dynamodb::table) fn has_stored_fields(&self, part: &AttributeValue) -> bool {
        match part {
            L(members) => members.iter().any(|member| self.has_stored_fields(member)),
            M(own) => self.stored_fields(own).is_some() || own.values().any(|value| self.has_stored_fields(value)),
            _ => false,
        }
    }

    /// Returns only the fields that the structs know.
    pub(in crate::dynamodb::table) fn known(&self, part: &AttributeValue) -> AttributeValue {
        match part {
            L(members) => L(members.iter().map(|member| self.known(member)).collect()),
            M(own) => {
                let known = own.iter().filter(|(name, _)| *name != MARK);
                M(known.map(|(name, value)| (name.clone(), self.known(value))).collect())
            }
            _ => part.clone(),
        }
    }

    /// Gives `other` the fields that the struct `own` lacks.
    pub(in crate::dynamodb::table) fn copy_fields(&self, own: &Item, other: &mut Item) {
        source_of(own, &self.sources).into_iter().for_each(|source| add_fields(other, source));
    }
}
