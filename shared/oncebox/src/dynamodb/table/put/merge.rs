//! Applies what code has changed in a value to the item from which it has read that value.
//!
//! `stored` is a value of the item, `read` is what the Rust type writes after it has read that, and `new` is what the code has made
//! of it. Whatever is equal in `read` and `new` stays as it is stored, so the type need not know every field, variant or spelling.
//!
//! The parts of `stored` and `read` mostly have the same names and places. An alias, a key that the type spells differently and a
//! set are the exceptions. There, a [`Probe`] asks the type.

use std::collections::{BTreeSet, HashMap};

use aws_sdk_dynamodb::types::AttributeValue::{self, B, Bool, Bs, L, M, N, Ns, S, Ss};

use super::members::{self, Origins, Probe, content, is_same_content, members_of, of_member};
use super::moves::{Moves, Taken};
use super::names::{StoredName, of_field};
use super::reading::Reading;
use super::unseen::{Found, Unseen, is_validated};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::is_equal;
use crate::dynamodb::table::value::attribute::numeric;

/// One attempt to merge an item.
#[derive(Default)]
pub(super) struct Merge {
    unseen: Unseen,
    moves: Moves,
    unclear: Option<String>,
    inherited: Option<String>,
}

pub(super) struct Merged {
    pub(super) item: AttributeValue,
    /// A field that the type does not show, in a value that the code has edited, moved or replaced. The item may no longer have it.
    pub(super) unclear: Option<String>,
    /// A stored field that a changed struct lacks and keeps. Nothing tells whether the code has edited or replaced that struct.
    pub(super) inherited: Option<String>,
}

impl Merge {
    pub(super) fn asking_members() -> Self {
        Self { unseen: Unseen::asking_members(), ..Self::default() }
    }

    pub(super) fn item(
        mut self,
        stored: &AttributeValue,
        read: &AttributeValue,
        new: &AttributeValue,
        probe: Probe<'_>,
    ) -> Merged {
        let (M(stored), M(read), M(new)) = (stored, read, new) else {
            return Merged { item: new.clone(), unclear: None, inherited: None };
        };
        let mut item = self.fields(stored, read, new, probe);
        if self.moves.begin_second_pass() {
            self.unclear = None;
            item = self.fields(stored, read, new, probe);
        }
        Merged { item: M(item), unclear: self.unclear, inherited: self.inherited }
    }

    fn value(
        &mut self,
        stored: &AttributeValue,
        read: &AttributeValue,
        new: &AttributeValue,
        probe: Probe<'_>,
    ) -> AttributeValue {
        if is_equal(Some(read), Some(new)) {
            return stored.clone();
        }
        if stored == read && !(stored.is_m() || stored.is_l()) {
            return self.new_value(new, probe);
        }
        if let (M(of_stored), M(of_read), M(of_new)) = (stored, read, new) {
            self.inherited = self.inherited.take().or_else(|| self.inherited_field(stored, read, new, probe));
            return M(self.fields(of_stored, of_read, of_new, probe));
        }
        let [Some(of_stored), Some(of_read), Some(of_new)] = [stored, read, new].map(members_of) else {
            self.take(stored, read, false, probe);
            return in_stored_kind(stored, read, new).unwrap_or_else(|| self.new_value(new, probe));
        };
        let members = self.members(&of_stored, &of_read, &of_new, probe);
        // Serde has no sets, so a type writes one as a list unless its field is marked.
        let kind = if new.is_l() && read.is_l() { stored } else { new };
        as_set(kind, &members).unwrap_or(L(members))
    }

    /// Returns a stored field that a struct lacks, if the code has changed that struct.
    fn inherited_field(
        &mut self,
        stored: &AttributeValue,
        read: &AttributeValue,
        new: &AttributeValue,
        probe: Probe<'_>,
    ) -> Option<String> {
        let (fields, known) = (stored.as_m().ok()?, read.as_m().ok()?);
        let is_lacking = |name: &String| fields.contains_key(name) && !known.contains_key(name);
        // A hashed set has another order each time that it is written, and a default can come from a clock. Neither is a change.
        if !fields.keys().any(is_lacking) || is_same_content(Some(read), Some(new)) {
            return None;
        }
        let mut names = self.unseen.find(stored, read, probe).into_iter().map(|found| found.name);
        let field = names.find(|name| is_lacking(name) && !is_validated(fields, name, probe))?;
        let reading = Reading::of(Some(read.clone()), probe(stored.clone()));
        reading.is_none_or(|reading| !reading.allows(new)).then_some(field)
    }

    fn fields(&mut self, stored: &Item, read: &Item, new: &Item, probe: Probe<'_>) -> Item {
        let other_names = self.unseen.names.find(stored, read, new, probe);
        let mut merged = stored.clone();
        for (name, read) in read.iter().filter(|(name, _)| !new.contains_key(*name)) {
            let place = other_names.get(name).map_or(name, StoredName::name);
            if let Some(old) = merged.remove(place) {
                self.take(&old, read, false, &of_field(stored, place, name, probe));
            }
        }
        for (name, new) in new {
            let place = other_names.get(name).map_or(name, StoredName::name);
            let probe = &of_field(stored, place, name, probe);
            let value = match (stored.get(place), read.get(name)) {
                (Some(old), Some(read)) => {
                    if read.is_m() && read != new {
                        self.unclear = self.unclear.take().or_else(|| self.moves.assigned_as(new));
                    }
                    self.value(old, read, new, probe)
                }
                (None, Some(read)) if read.is_null() && new.is_null() => continue,
                _ => self.new_value(new, probe),
            };
            if let Some(StoredName::Alias(alias)) = other_names.get(name) {
                merged.remove(alias);
                merged.insert(name.clone(), value);
            } else {
                merged.insert(place.clone(), value);
            }
        }
        merged
    }

    fn members(
        &mut self,
        stored: &[AttributeValue],
        read: &[AttributeValue],
        new: &[AttributeValue],
        probe: Probe<'_>,
    ) -> Vec<AttributeValue> {
        let Origins { of_read, unread } = Origins::find(stored, read, self.unseen.asks_members, probe);
        let probe = &of_member(probe);
        let origin = |at: usize| Some((*of_read.get(at)?.first()?, read.get(at)?));

        let mut places = members::pair(read, new);
        let mut arrived = HashMap::new();
        for (at, (_, new)) in places.iter().zip(new).enumerate().filter(|(_, (place, _))| place.is_none()) {
            arrived.extend(self.moved(new).map(|member| (at, member)));
        }
        let gone = members::unpaired(&places, read.len());

        let mut unseen = None;
        for (old, read) in gone.iter().filter_map(|at| origin(*at)) {
            let found = self.unseen.find(old, read, probe);
            found.first().into_iter().for_each(|first| self.moves.note_removed(old, read, &first.name));
            unseen = unseen.or(found.into_iter().find(|found| !found.is_variant));
        }
        // Nothing tells an edit of such a member from its replacement, even if a copy of it is in another list.
        if places.iter().filter(|place| place.is_none()).count() > arrived.len() {
            match unseen {
                Some(found) => self.unclear = Some(found.name),
                None => members::pair_edited(&mut places, read, &gone, new),
            }
        }
        if read.len() != new.len() {
            let twins = members::equal_neighbours(read, &gone).into_iter().filter_map(origin);
            self.unclear = self.unclear.take().or_else(|| self.difference(twins, probe));
        }

        for (old, read) in members::unpaired(&places, read.len()).into_iter().filter_map(origin) {
            self.take(old, read, true, probe);
        }

        let mut merged = Vec::with_capacity(new.len());
        for (at, (new, place)) in new.iter().zip(places).enumerate() {
            if let Some(member) = arrived.remove(&at) {
                merged.push(member);
                continue;
            }
            let olds = place.and_then(|at| Some((of_read.get(at)?, read.get(at)?)));
            match olds.filter(|(olds, _)| !olds.is_empty()) {
                Some((olds, read)) => {
                    // A member that is stored twice stays so, unless the code has changed it.
                    let count = if olds.len() > 1 && is_same_content(Some(read), Some(new)) { olds.len() } else { 1 };
                    merged.extend(olds.iter().take(count).map(|old| self.value(old, read, new, probe)));
                }
                None => {
                    let in_kind = origin(0).and_then(|(old, read)| in_stored_kind(old, read, new));
                    merged.push(in_kind.unwrap_or_else(|| self.new_value(new, probe)));
                }
            }
        }
        for (at, member) in unread {
            merged.insert(at.min(merged.len()), member.clone());
        }
        merged
    }

    /// Returns an unseen field in which members differ that read as equal. Nothing tells which of them the code has removed.
    fn difference<'a>(
        &mut self,
        members: impl Iterator<Item = (&'a AttributeValue, &'a AttributeValue)>,
        probe: Probe<'_>,
    ) -> Option<String> {
        let mut of_previous = HashMap::<u64, Vec<Found>>::new();
        for (old, read) in members {
            let found = self.unseen.find(old, read, probe);
            if let Some(previous) = of_previous.get(&content(read)).filter(|previous| **previous != found) {
                return found.iter().chain(previous).next().map(|found| found.name.clone());
            }
            of_previous.insert(content(read), found);
        }
        None
    }

    /// Notes that a value has left its place.
    ///
    /// An equal member of another list counts as the same value. An equal value under another key or field may be a new one.
    fn take(&mut self, stored: &AttributeValue, read: &AttributeValue, is_member: bool, probe: Probe<'_>) {
        if stored != read && (is_member || stored.is_m()) {
            let unclear = if is_member { None } else { self.unseen.field(stored, read, probe) };
            self.moves.note_taken(Taken { stored: stored.clone(), read: read.clone(), unclear });
        }
        self.take_members(stored, read, probe);
    }

    /// Notes that the members of all lists inside a value have left their places.
    fn take_members(&mut self, stored: &AttributeValue, read: &AttributeValue, probe: Probe<'_>) {
        match (stored, read) {
            _ if stored == read => {}
            (M(fields), M(read)) => {
                for (name, old, read) in read.iter().filter_map(|(name, read)| Some((name, fields.get(name)?, read))) {
                    self.take_members(old, read, &of_field(fields, name, name, probe));
                }
            }
            (L(members), L(read)) => {
                let origins = Origins::find(members, read, self.unseen.asks_members, probe).of_read;
                let probe = &of_member(probe);
                for (old, read) in origins.iter().zip(read).filter_map(|(olds, read)| Some((olds.first()?, read))) {
                    self.take(old, read, true, probe);
                }
            }
            _ => {}
        }
    }

    /// Returns the stored form of a value that the code has taken from another place.
    fn moved(&mut self, new: &AttributeValue) -> Option<AttributeValue> {
        let Taken { stored, read, unclear } = self.moves.claim(new)?;
        self.unclear = self.unclear.take().or(unclear);
        // Its members can have another order.
        Some(self.value(&stored, &read, new, &|_| None))
    }

    /// Returns a value for a place that had none.
    fn new_value(&mut self, new: &AttributeValue, probe: Probe<'_>) -> AttributeValue {
        match new {
            M(fields) => self.moved(new).unwrap_or_else(|| {
                self.unclear = self.unclear.take().or_else(|| self.moves.edited_into(new, probe));
                let field = |(name, new): (&String, _)| {
                    (name.clone(), self.new_value(new, &of_field(fields, name, name, probe)))
                };
                M(fields.iter().map(field).collect())
            }),
            L(members) => {
                let member = |new| self.moved(new).unwrap_or_else(|| self.new_value(new, &of_member(probe)));
                L(members.iter().map(member).collect())
            }
            _ => new.clone(),
        }
    }
}

/// Gives a value the stored kind that its type has turned into another one.
fn in_stored_kind(stored: &AttributeValue, read: &AttributeValue, new: &AttributeValue) -> Option<AttributeValue> {
    match (stored, read, new) {
        // DynamoDB would drop a leading zero, which JSON's numbers cannot have.
        (N(_), S(_), S(text)) => text.parse::<serde_json::Number>().ok().and(numeric(new)).map(|_| N(text.clone())),
        (N(_), Bool(_), Bool(flag)) => Some(N(u8::from(*flag).to_string())),
        (B(_), L(_), L(bytes)) => {
            let bytes: Option<Vec<u8>> = bytes.iter().map(|byte| byte.as_n().ok()?.parse().ok()).collect();
            bytes.map(|bytes| B(bytes.into()))
        }
        _ => None,
    }
}

/// Returns the members as a set of the same kind as `kind`, if that is one, and DynamoDB can store them so.
fn as_set(kind: &AttributeValue, members: &[AttributeValue]) -> Option<AttributeValue> {
    fn all<T: Clone, K: Ord>(
        members: &[AttributeValue],
        get: fn(&AttributeValue) -> Result<&T, &AttributeValue>,
        key: impl Fn(&AttributeValue) -> K,
    ) -> Option<Vec<T>> {
        let all: Vec<T> = members.iter().map(|member| get(member).ok().cloned()).collect::<Option<_>>()?;
        (!all.is_empty() && BTreeSet::from_iter(members.iter().map(key)).len() == all.len()).then_some(all)
    }
    match kind {
        Ss(_) => all(members, AttributeValue::as_s, |text| text.as_s().ok().cloned()).map(Ss),
        Ns(_) => all(members, AttributeValue::as_n, numeric).map(Ns),
        Bs(_) => {
            all(members, AttributeValue::as_b, |bytes| bytes.as_b().ok().map(|bytes| bytes.as_ref().to_vec())).map(Bs)
        }
        _ => None,
    }
}
