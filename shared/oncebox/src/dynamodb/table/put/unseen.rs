//! Finds the stored values that a type does not show: those of unknown, skipped and masked fields, and unknown variants.
//!
//! Serde does not say which these are, so the type is asked. A value is unseen if the type reads its struct in the same way with
//! another value in that place. A value that the type converts, such as the version of a row, changes that reading.
//!
//! Each question parses the item. So structs with the same names share their answers, and a longer list needs no more parses.

use std::collections::HashMap;
use std::mem::discriminant;

use aws_sdk_dynamodb::types::AttributeValue::{self, B, Bool, Bs, L, M, N, Ns, Null, S, Ss};

use super::members::{Origins, Probe, content, members_of, names_of, of_member};
use super::names::{Names, of_field};
use super::reading::Reading;
use crate::dynamodb::store::Item;

/// A stored value that its type does not show.
#[derive(PartialEq, Eq)]
pub(super) struct Found {
    /// The name of its field, or of its list.
    pub(super) name: String,
    /// The hash of the value.
    pub(super) content: u64,
    /// Whether it is a variant that the type reads as the one with `#[serde(other)]`. No new value has that variant.
    pub(super) is_variant: bool,
}

/// The name of a field, and the hashes of the names that are stored and read beside it.
type Question = (String, [u64; 2]);

/// The answers of a type so far.
#[derive(Default)]
pub(super) struct Unseen {
    /// Whether the type is asked what it makes of each member of a set, which takes a parse for each.
    pub(super) asks_members: bool,
    pub(super) names: Names,
    /// Whether a field that the type does not write changes its reading.
    is_shown: HashMap<Question, bool>,
    /// The hash of what the type writes in a field for some other value. Only a field that is read as that can hide its own.
    fallbacks: HashMap<Question, Option<u64>>,
    hidden: HashMap<Question, Hidden>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hidden {
    Nothing,
    Value,
    Variant,
}

impl Unseen {
    pub(super) fn asking_members() -> Self {
        Self { asks_members: true, ..Self::default() }
    }

    /// Returns the name of an unseen value that a new struct must not inherit.
    pub(super) fn field(&mut self, stored: &AttributeValue, read: &AttributeValue, probe: Probe<'_>) -> Option<String> {
        self.find(stored, read, probe).into_iter().find(|found| !found.is_variant).map(|found| found.name)
    }

    /// Returns the unseen values in a stored one, at any depth and sorted by name.
    pub(super) fn find(&mut self, stored: &AttributeValue, read: &AttributeValue, probe: Probe<'_>) -> Vec<Found> {
        let mut found = Vec::new();
        self.value("", stored, read, probe, &mut found);
        found.sort_unstable_by(|one, other| (&one.name, one.content).cmp(&(&other.name, other.content)));
        found
    }

    fn value(
        &mut self,
        name: &str,
        stored: &AttributeValue,
        read: &AttributeValue,
        probe: Probe<'_>,
        found: &mut Vec<Found>,
    ) {
        if stored == read {
            return;
        }
        if let (M(stored), M(read)) = (stored, read) {
            return self.fields(stored, read, probe, found);
        }
        let (Some(members), Some(read)) = (members_of(stored), members_of(read)) else {
            // A plain member of a list is asked like the only field of a struct.
            let alone = |value: &AttributeValue| Item::from([(name.to_owned(), value.clone())]);
            let probe: Probe<'_> = &|fields| Some(M(alone(&probe(fields.as_m().ok()?.get(name)?.clone())?)));
            return self.fields(&alone(stored), &alone(read), probe, found);
        };
        let Origins { of_read, unread } = Origins::find(&members, &read, self.asks_members, probe);
        found.extend(unread.iter().map(|(_, member)| Found::new(name, member, false)));
        for (old, read) in of_read.iter().zip(&*read).filter_map(|(olds, read)| Some((olds.first()?, read))) {
            self.value(name, old, read, &of_member(probe), found);
        }
    }

    fn fields(&mut self, stored: &Item, read: &Item, probe: Probe<'_>, found: &mut Vec<Found>) {
        let other_names = self.names.find(stored, read, read, probe);
        let names = HashMap::<_, _>::from_iter(other_names.iter().map(|(name, place)| (place.name(), name)));
        let beside = [stored, read].map(names_of);
        for (place, old) in stored.iter().filter(|(_, old)| !is_empty(old)) {
            let name = names.get(place).copied().unwrap_or(place);
            let (field, question) = (Field { fields: stored, place, probe }, || (name.clone(), beside));
            match read.get(name) {
                Some(read) if read == old => {}
                Some(read) if old.is_m() && read.is_m() || has_members(old) && has_members(read) => {
                    self.value(name, old, read, &of_field(stored, place, name, probe), found);
                }
                Some(read) => match self.hidden(question(), &field, old, read) {
                    Hidden::Nothing => {}
                    hidden => found.push(Found::new(place, old, hidden == Hidden::Variant)),
                },
                None if *self.is_shown.entry(question()).or_insert_with(|| field.is_shown(old)) => {}
                None => found.push(Found::new(place, old, false)),
            }
        }
    }

    /// Asks about a field that the type writes with another value than the stored one.
    fn hidden(&mut self, question: Question, field: &Field<'_>, old: &AttributeValue, read: &AttributeValue) -> Hidden {
        // A version is read as the newest one whatever its number is. Unlike a skipped field, it accepts no text.
        let other = || match old {
            S(text) => S(format!("{text}?")),
            _ if discriminant(old) == discriminant(read) => S("?".to_owned()),
            _ => varied(old),
        };
        let name = question.0.clone();
        let fallback = self
            .fallbacks
            .entry(question.clone())
            .or_insert_with(|| of_field(field.fields, field.place, &name, field.probe)(other()).as_ref().map(content));
        if *fallback != Some(content(read)) {
            return Hidden::Nothing;
        }
        *self.hidden.entry(question).or_insert_with(|| {
            if field.changes_reading([Some(other()), Some(read.clone())]) {
                return Hidden::Nothing;
            }
            // An enum accepts only the first of these values, a skipped field both, and a masked string neither.
            let accepts = |value| (field.probe)(field.with(field.fields, Some(value))).is_some();
            match [M([("?".to_owned(), Null(true))].into()), Bool(true)].map(accepts) {
                [true, false] => Hidden::Variant,
                _ => Hidden::Value,
            }
        })
    }
}

impl Found {
    fn new(name: &str, value: &AttributeValue, is_variant: bool) -> Self {
        Self { name: name.to_owned(), content: content(value), is_variant }
    }
}

/// A field of a stored struct. `probe` reads that struct.
struct Field<'a> {
    fields: &'a Item,
    place: &'a str,
    probe: Probe<'a>,
}

impl Field<'_> {
    fn is_shown(&self, stored: &AttributeValue) -> bool {
        self.changes_reading([Some(varied(stored)), None])
    }

    /// Returns whether the type accepts one of these values, and then reads the struct differently. `None` removes the field.
    fn changes_reading(&self, values: [Option<AttributeValue>; 2]) -> bool {
        // An amount of 0 is the same in every unit, and would hide the field that names the unit.
        let mut without_zeros = self.fields.clone();
        without_zeros.iter_mut().filter(|(name, _)| *name != self.place).for_each(|(_, value)| replace_zeros(value));

        [self.fields, &without_zeros].into_iter().any(|fields| {
            let read = || (self.probe)(M(fields.clone()));
            let first = read();
            let changed = values.clone().map(|value| (self.probe)(self.with(fields, value)));
            let Some(reading) = Reading::of(first, read()) else { return false };
            changed.iter().flatten().any(|changed| !reading.allows(changed))
        })
    }

    fn with(&self, fields: &Item, value: Option<AttributeValue>) -> AttributeValue {
        let mut fields = fields.clone();
        fields.remove(self.place);
        fields.extend(value.map(|value| (self.place.to_owned(), value)));
        M(fields)
    }
}

/// Returns whether a struct refuses another value in this field. It then has the field, although it can leave out a default variant.
pub(super) fn is_validated(fields: &Item, place: &str, probe: Probe<'_>) -> bool {
    let accepts = |value| probe(Field { fields, place, probe }.with(fields, Some(value))).is_some();
    fields.get(place).is_some_and(|stored| !accepts(varied(stored)) && accepts(stored.clone()))
}

/// Returns another value of the same kind. A text keeps its form, so that a time or a decimal number is still one.
fn varied(value: &AttributeValue) -> AttributeValue {
    fn text(text: &String) -> String {
        let Some((before, after)) = text.rfind(|char: char| char.is_ascii_digit()).map(|at| text.split_at(at)) else {
            return format!("{text}?");
        };
        let digit = if after.starts_with('1') { '2' } else { '1' };
        format!("{before}{digit}{}", after.get(1..).unwrap_or_default())
    }
    fn number(digits: &String) -> String {
        if digits == "1" { "0" } else { "1" }.to_owned()
    }
    match value {
        Bool(flag) => Bool(!flag),
        N(digits) => N(number(digits)),
        S(old) => S(text(old)),
        B(bytes) => B(Vec::from_iter(bytes.as_ref().iter().map(|byte| byte ^ 1)).into()),
        Ns(members) => Ns(members.iter().map(number).collect()),
        Ss(members) => Ss(members.iter().map(text).collect()),
        Bs(members) => Bs(members.iter().skip(1).cloned().collect()),
        L(members) => L(members.iter().map(varied).collect()),
        M(fields) => M(fields.iter().map(|(name, value)| (name.clone(), varied(value))).collect()),
        _ => value.clone(),
    }
}

fn replace_zeros(value: &mut AttributeValue) {
    match value {
        N(digits) if digits == "0" => *digits = "1".to_owned(),
        L(members) => members.iter_mut().for_each(replace_zeros),
        M(fields) => fields.values_mut().for_each(replace_zeros),
        _ => {}
    }
}

fn has_members(value: &AttributeValue) -> bool {
    matches!(value, L(_) | Ss(_) | Ns(_) | Bs(_))
}

fn is_empty(value: &AttributeValue) -> bool {
    value.is_null() || value.as_l().is_ok_and(Vec::is_empty) || value.as_m().is_ok_and(Item::is_empty)
}
