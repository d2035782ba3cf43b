//! Makes sure that a type reads a merged item as what was put.
//!
//! It does not if one stored value changes the meaning of another, as the version of a row does. The item is then built from the other
//! end: it begins as the type writes it, and gets back every stored value that leaves its reading alone. Values with the same name come
//! back together, so that a longer list needs no more parses.

use std::cell::{LazyCell, OnceCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};

use aws_sdk_dynamodb::types::AttributeValue::{self, L, M};

use super::members::{Probe, content, is_same_content};
use super::reading::{Reading, agrees};
use super::unseen::{Found, Unseen};

/// A `HashSet` of two members has the same order in so many readings less than once in a billion times.
const ORDER_READINGS: usize = 32;

/// The test for one put. All of its values are whole items.
pub(super) struct ReadBack<'a> {
    stored: &'a AttributeValue,
    read: &'a AttributeValue,
    put: &'a AttributeValue,
    reread: Probe<'a>,
    replacement: OnceCell<Option<Replacement>>,
}

/// The item as the type writes it, and what the type reads from that.
struct Replacement {
    item: AttributeValue,
    reading: Reading,
    /// Further readings, which show whether the type keeps the order of a list.
    again: [OnceCell<Option<AttributeValue>>; ORDER_READINGS],
}

pub(super) struct Repaired {
    pub(super) item: AttributeValue,
    /// The name of a stored value that the item lacks, and that the code has not seen.
    pub(super) lost: Option<String>,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Field(&'a str),
    Member(usize),
}

type Path<'a> = Vec<Step<'a>>;

/// The values that come back together, in the order of their turns.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    /// The fields of an older version come first, because the type needs them beside the mark of that version.
    Unwritten(&'a str),
    Written(&'a str),
    /// Structs and lists. Those that cannot come back whole are taken apart.
    Parts,
}

impl<'a> ReadBack<'a> {
    pub(super) fn new([stored, read, put]: [&'a AttributeValue; 3], reread: Probe<'a>) -> Self {
        Self { stored, read, put, reread, replacement: OnceCell::new() }
    }

    /// Returns whether the type reads each part of an item as the code has made it, or as it would after a replacement.
    pub(super) fn holds(&self, item: &AttributeValue) -> bool {
        item == self.put || (self.reread)(item.clone()).is_some_and(|back| self.agrees_at(&back, &[], item))
    }

    /// Returns an item that reads back, with as much of `merged` as possible. There is none if the type cannot read what it writes.
    pub(super) fn repair(&self, merged: &AttributeValue) -> Option<Repaired> {
        let written = &self.replacement(merged)?.item;
        let (mut item, mut open, mut dropped) = (written.clone(), vec![Path::new()], Vec::new());
        // Each round goes one level deeper.
        while !open.is_empty() {
            for (group, paths) in groups(&std::mem::take(&mut open), merged, written) {
                let failed = self.restore(&mut item, merged, paths, group == Group::Parts);
                let values = failed.iter().filter_map(|path| get(merged, path));
                match group {
                    Group::Parts => open.extend(failed),
                    Group::Unwritten(name) => dropped.extend(values.map(|value| (name, value))),
                    // The type reads such a value, and writes what stands for it. A value inside it can still be lost.
                    Group::Written(name) => {
                        dropped.extend(values.filter(|value| value.is_m() || value.is_l()).map(|value| (name, value)));
                    }
                }
            }
        }
        let mut gone = HashSet::new();
        dropped.into_iter().for_each(|(name, value)| note_values(name, value, &mut gone));
        let unseen = if gone.is_empty() { Vec::new() } else { self.unseen() };
        let lost = unseen.into_iter().find(|found| gone.contains(&(found.name.as_str(), found.content)));
        Some(Repaired { item, lost: lost.map(|found| found.name) })
    }

    /// Gives `item` the merged values in these places, and returns the places in which it would then not read back.
    fn restore<'p>(
        &self,
        item: &mut AttributeValue,
        merged: &AttributeValue,
        mut paths: Vec<Path<'p>>,
        are_parts: bool,
    ) -> Vec<Path<'p>> {
        if paths.is_empty() {
            return paths;
        }
        let mut candidate = item.clone();
        paths.iter().for_each(|path| set(&mut candidate, path, get(merged, path)));
        let back = (self.reread)(candidate.clone());
        if back.as_ref().is_some_and(|back| self.agrees_at(back, &[], merged)) {
            *item = candidate;
            return Vec::new();
        }
        if paths.len() == 1 {
            return paths;
        }

        // A value mostly changes the reading of its own struct. Otherwise, halving finds it.
        let is_at_fault = |path: &mut Path<'p>| {
            let place = match path.split_last() {
                Some((Step::Field(_), parent)) if !are_parts => parent,
                _ => path,
            };
            back.as_ref().is_some_and(|back| !self.agrees_at(back, place, merged))
        };
        let mut failed = Vec::from_iter(paths.extract_if(.., is_at_fault));
        if failed.is_empty() {
            failed = self.restore(item, merged, paths.split_off(paths.len() / 2), are_parts);
        }
        failed.extend(self.restore(item, merged, paths, are_parts));
        failed
    }

    fn agrees_at(&self, back: &AttributeValue, path: &[Step<'_>], merged: &AttributeValue) -> bool {
        let (found, wanted) = (get(back, path), get(self.put, path));
        let has_content = is_same_content(found, wanted)
            || self.replacement(merged).is_some_and(|Replacement { reading, .. }| {
                let [first, second] = reading.both().map(|reading| get(reading?, path));
                agrees(found, [wanted, first, second])
            });
        has_content
            && found.zip(wanted).is_none_or(|(found, wanted)| self.has_order(found, wanted, &mut path.to_vec(), merged))
    }

    /// Returns whether each list in `found` has the order of `wanted`, unless it is stored as a set, or a replacement would not have
    /// that order either.
    fn has_order<'p>(
        &self,
        found: &AttributeValue,
        wanted: &'p AttributeValue,
        path: &mut Path<'p>,
        merged: &AttributeValue,
    ) -> bool {
        let parts = match (found, wanted) {
            _ if found == wanted => return true,
            (L(_), L(_)) if !is_in_order(found, wanted) && is_same_content(Some(found), Some(wanted)) => {
                let is_set = get(merged, path).is_some_and(|stored| stored.is_ss() || stored.is_ns() || stored.is_bs());
                return is_set || !self.keeps_order(wanted, path, merged);
            }
            (L(_), L(members)) => {
                Vec::from_iter(members.iter().enumerate().map(|(at, member)| (Step::Member(at), member)))
            }
            (M(_), M(fields)) => fields.iter().map(|(name, value)| (Step::Field(name), value)).collect(),
            _ => return true,
        };
        parts.into_iter().all(|(step, wanted)| {
            path.push(step);
            let has_order = get(found, &[step]).is_none_or(|found| self.has_order(found, wanted, path, merged));
            path.pop();
            has_order
        })
    }

    /// Returns whether the type reads a list of the replacement in its order every time, as a `Vec` does and a `HashSet` does not.
    fn keeps_order(&self, list: &AttributeValue, path: &[Step<'_>], merged: &AttributeValue) -> bool {
        self.replacement(merged).is_some_and(|Replacement { item, again, .. }| {
            again.iter().all(|reading| {
                let reading = reading.get_or_init(|| (self.reread)(item.clone())).as_ref();
                reading.and_then(|reading| get(reading, path)).is_some_and(|found| is_in_order(found, list))
            })
        })
    }

    /// A type can need a field that it skips when it writes. The replacement then has that field of `merged`.
    fn replacement(&self, merged: &AttributeValue) -> Option<&Replacement> {
        let readable = |item: AttributeValue| {
            let (first, again) = ((self.reread)(item.clone())?, [const { OnceCell::new() }; _]);
            Some(Replacement { reading: Reading::of(Some(first), (self.reread)(item.clone()))?, item, again })
        };
        let unseen = LazyCell::new(|| self.unseen());
        let with_needed = || {
            let mut needed = BTreeSet::from_iter(unseen.iter().map(|found| found.name.as_str()));
            for name in needed.clone() {
                needed.remove(name);
                if (self.reread)(with_fields(self.put, merged, &needed)).is_none() {
                    needed.insert(name);
                }
            }
            readable(with_fields(self.put, merged, &needed))
        };
        self.replacement.get_or_init(|| readable(self.put.clone()).or_else(with_needed)).as_ref()
    }

    fn unseen(&self) -> Vec<Found> {
        Unseen::default().find(self.stored, self.read, self.reread)
    }
}

/// Returns whether two lists have the same content in each place.
fn is_in_order(one: &AttributeValue, other: &AttributeValue) -> bool {
    let (L(one), L(other)) = (one, other) else { return false };
    one.iter().map(content).eq(other.iter().map(content))
}

/// Returns the places directly below `parents` in which the two items differ.
fn groups<'a>(
    parents: &[Path<'a>],
    merged: &'a AttributeValue,
    written: &'a AttributeValue,
) -> BTreeMap<Group<'a>, Vec<Path<'a>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for parent in parents {
        let Some((merged, written)) = get(merged, parent).zip(get(written, parent)) else { continue };
        let steps = match (merged, written) {
            (M(one), M(other)) => {
                let names = BTreeSet::from_iter(one.keys().chain(other.keys()));
                Vec::from_iter(names.into_iter().map(|name| Step::Field(name)))
            }
            _ => (0..merged.as_l().map_or(0, Vec::len)).map(Step::Member).collect(),
        };
        for step in steps {
            let path = [parent.as_slice(), &[step]].concat();
            let name = path.iter().rev().find_map(|step| if let Step::Field(name) = step { Some(*name) } else { None });
            let group = match (get(merged, &[step]), get(written, &[step])) {
                (one, other) if one == other => continue,
                (Some(M(_)), Some(M(_))) => Group::Parts,
                (Some(L(one)), Some(L(other))) if one.len() == other.len() => Group::Parts,
                (_, None) => Group::Unwritten(name.unwrap_or_default()),
                _ => Group::Written(name.unwrap_or_default()),
            };
            groups.entry(group).or_default().push(path);
        }
    }
    groups
}

/// Notes the hash of a value and of each value inside it, with the name of its field or list.
fn note_values<'a>(name: &'a str, value: &'a AttributeValue, notes: &mut HashSet<(&'a str, u64)>) {
    notes.insert((name, content(value)));
    match value {
        M(fields) => fields.iter().for_each(|(name, value)| note_values(name, value, notes)),
        L(members) => members.iter().for_each(|member| note_values(name, member, notes)),
        _ => {}
    }
}

/// Returns `written` with the fields of `merged` that have these names, at any depth.
fn with_fields(written: &AttributeValue, merged: &AttributeValue, names: &BTreeSet<&str>) -> AttributeValue {
    match (written, merged) {
        (M(written), M(merged)) => {
            let own = written.iter().map(|(name, value)| {
                (name.clone(), merged.get(name).map_or_else(|| value.clone(), |other| with_fields(value, other, names)))
            });
            let named = merged.iter().filter(|(name, _)| names.contains(name.as_str()));
            M(own.chain(named.map(|(name, value)| (name.clone(), value.clone()))).collect())
        }
        (L(written), L(merged)) if written.len() == merged.len() => {
            L(written.iter().zip(merged).map(|(one, other)| with_fields(one, other, names)).collect())
        }
        _ => written.clone(),
    }
}

fn get<'a>(item: &'a AttributeValue, path: &[Step<'_>]) -> Option<&'a AttributeValue> {
    path.iter().try_fold(item, |value, step| match *step {
        Step::Field(name) => value.as_m().ok()?.get(name),
        Step::Member(at) => value.as_l().ok()?.get(at),
    })
}

/// `None` removes a field.
fn set(parent: &mut AttributeValue, path: &[Step<'_>], value: Option<&AttributeValue>) {
    match (parent, path, value) {
        (parent, [], Some(value)) => parent.clone_from(value),
        (M(fields), [Step::Field(name)], None) => _ = fields.remove(*name),
        (M(fields), [Step::Field(name), rest @ ..], _) => {
            set(fields.entry((*name).to_owned()).or_insert(AttributeValue::Null(true)), rest, value);
        }
        (L(members), [Step::Member(at), rest @ ..], _) => {
            members.get_mut(*at).into_iter().for_each(|member| set(member, rest, value));
        }
        _ => {}
    }
}
