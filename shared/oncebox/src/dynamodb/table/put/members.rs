//! Finds which members of two lists are the same, in linear time.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use aws_sdk_dynamodb::types::AttributeValue::{self, B, Bool, Bs, L, M, N, Ns, S, Ss};

use crate::dynamodb::store::Item;

/// Returns what the type would write in one place of the item, if another value were stored there. It parses the whole item.
pub(super) type Probe<'a> = &'a dyn Fn(AttributeValue) -> Option<AttributeValue>;

/// Which stored members a type has made its own members of.
pub(super) struct Origins<'a> {
    /// A set in Rust makes one member of several.
    pub(super) of_read: Vec<Vec<&'a AttributeValue>>,
    /// The members that the type has dropped, with their places.
    pub(super) unread: Vec<(usize, &'a AttributeValue)>,
}

impl<'a> Origins<'a> {
    /// Unless it `asks` the type, it takes members that differ to be in their stored order. That is wrong only for a set. `probe` is
    /// that of the list.
    pub(super) fn find(stored: &'a [AttributeValue], read: &[AttributeValue], asks: bool, probe: Probe<'_>) -> Self {
        if stored.len() != read.len() || asks && !keeps_order(stored, read, probe) {
            let asked = Self::ask(stored, read, &of_member(probe));
            // A tuple cannot read one member alone.
            if stored.len() != read.len() || asked.unread.is_empty() {
                return asked;
            }
        }
        let places = pair(stored, read);
        let mut rest = unpaired(&places, stored.len()).into_iter();
        let origin = |at: Option<usize>| Vec::from_iter(at.or_else(|| rest.next()).and_then(|at| stored.get(at)));
        Self { of_read: places.into_iter().map(origin).collect(), unread: Vec::new() }
    }

    fn ask(stored: &'a [AttributeValue], read: &[AttributeValue], probe: Probe<'_>) -> Self {
        let mut places = places_by(read.iter().map(content).enumerate());
        let mut origins = Self { of_read: vec![Vec::new(); read.len()], unread: Vec::new() };
        for (at, member) in stored.iter().enumerate() {
            let own = Some(content(member)).filter(|own| places.contains_key(own));
            let found =
                own.or_else(|| probe(member.clone()).as_ref().map(content)).and_then(|key| places.get_mut(&key));
            let place =
                found.and_then(|places| if places.len() > 1 { places.pop_front() } else { places.front().copied() });
            match place.and_then(|place| origins.of_read.get_mut(place)) {
                Some(members) => members.push(member),
                None => origins.unread.push((at, member)),
            }
        }
        origins
    }
}

/// Returns whether a type reads a list in its stored order, and with its repetitions.
fn keeps_order(stored: &[AttributeValue], read: &[AttributeValue], probe: Probe<'_>) -> bool {
    let ends = |list: &[AttributeValue]| Some([list.last()?, list.first()?, list.first()?].map(Clone::clone));
    let (Some(stored), Some(read)) = (ends(stored), ends(read)) else { return true };
    matches!(probe(L(stored.into())), Some(L(found)) if found.iter().map(content).eq(read.iter().map(content)))
}

/// Returns the probe for a member of a list.
pub(super) fn of_member(probe: Probe<'_>) -> impl Fn(AttributeValue) -> Option<AttributeValue> {
    move |member| match &*members_of(&probe(L(vec![member]))?)? {
        [read] => Some(read.clone()),
        _ => None,
    }
}

/// Returns the members of a list or a set.
pub(super) fn members_of(value: &AttributeValue) -> Option<Cow<'_, [AttributeValue]>> {
    Some(match value {
        L(members) => members.into(),
        Ss(members) => members.iter().cloned().map(S).collect(),
        Ns(members) => members.iter().cloned().map(N).collect(),
        Bs(members) => members.iter().cloned().map(B).collect(),
        _ => return None,
    })
}

/// Returns for each member of `new` the place of an equal one in `old`.
pub(super) fn pair(old: &[AttributeValue], new: &[AttributeValue]) -> Vec<Option<usize>> {
    let mut places = vec![None; new.len()];
    // Equal members can differ in what is stored, so their place comes first. Behind an insertion or a removal, it counts from the end.
    let is_same = |(old, new): &(&AttributeValue, &AttributeValue)| old == new;
    let from_start = old.iter().zip(new).take_while(is_same).count();
    let from_end = old.iter().skip(from_start).rev().zip(new.iter().skip(from_start).rev()).take_while(is_same).count();
    for (at, place) in places.iter_mut().enumerate() {
        if at < from_start || old.len() == new.len() && old.get(at) == new.get(at) {
            *place = Some(at);
        } else if at + from_end >= new.len() {
            *place = Some(at + old.len() - new.len());
        }
    }
    // A hashed set has another order each time that it is written.
    for has_order in [true, false] {
        let free = unpaired(&places, old.len()).into_iter();
        let mut free = places_by(free.filter_map(|at| Some((at, digest(old.get(at)?, has_order)))));
        for (place, member) in places.iter_mut().zip(new).filter(|(place, _)| place.is_none()) {
            *place = free.get_mut(&digest(member, has_order)).and_then(VecDeque::pop_front);
        }
    }
    places
}

/// Returns the places below `count` that no member has.
pub(super) fn unpaired(places: &[Option<usize>], count: usize) -> Vec<usize> {
    let taken: HashSet<usize> = places.iter().flatten().copied().collect();
    (0..count).filter(|at| !taken.contains(at)).collect()
}

/// Returns the places of all members that equal one which is `gone`, and whose nearest remaining neighbour equals it too.
pub(super) fn equal_neighbours(old: &[AttributeValue], gone: &[usize]) -> Vec<usize> {
    if gone.is_empty() {
        return Vec::new();
    }
    let contents = Vec::from_iter(old.iter().map(content).enumerate());
    let (gone, mut doubled) = (HashSet::<&usize>::from_iter(gone), HashSet::new());
    let mut sweep = |members: &mut dyn Iterator<Item = &(usize, u64)>| {
        let mut neighbour = None;
        for (at, content) in members {
            if !gone.contains(at) {
                neighbour = Some(*content);
            } else if neighbour == Some(*content) {
                doubled.insert(*content);
            }
        }
    };
    sweep(&mut contents.iter());
    sweep(&mut contents.iter().rev());
    contents.into_iter().filter(|(_, content)| doubled.contains(content)).map(|(at, _)| at).collect()
}

/// Gives the members of `new` without a place those of the members that are `gone`. Each prefers the one with which alone it shares
/// the most values. No field moves with a place, but only the stored form of a value that is equal in both.
pub(super) fn pair_edited(
    places: &mut [Option<usize>],
    old: &[AttributeValue],
    gone: &[usize],
    new: &[AttributeValue],
) {
    let mut owners = HashMap::new();
    for (at, member) in gone.iter().filter_map(|at| Some((*at, old.get(*at)?))) {
        for_each_leaf(member, 0, &mut |leaf| {
            _ = owners.entry(leaf).and_modify(|owner| *owner = None).or_insert(Some(at))
        });
    }
    let mut shared = HashMap::<_, usize>::new();
    for (at, member) in new.iter().enumerate().filter(|(at, _)| places.get(*at) == Some(&None)) {
        for_each_leaf(member, 0, &mut |leaf| {
            owners.get(&leaf).into_iter().flatten().for_each(|owner| *shared.entry((at, *owner)).or_default() += 1);
        });
    }
    let mut pairs = Vec::from_iter(shared);
    pairs.sort_unstable_by_key(|&((at, owner), count)| (Reverse(count), at.abs_diff(owner), at, owner));

    let mut free: HashSet<usize> = gone.iter().copied().collect();
    for ((at, owner), _) in pairs {
        if let Some(place @ None) = places.get_mut(at) {
            *place = free.take(&owner);
        }
    }
    let mut rest = gone.iter().copied().filter(|at| free.contains(at));
    places.iter_mut().filter(|place| place.is_none()).for_each(|place| *place = rest.next());
}

/// Returns whether two values are equal apart from the order of their members.
pub(super) fn is_same_content(one: Option<&AttributeValue>, other: Option<&AttributeValue>) -> bool {
    one == other || one.map(content) == other.map(content)
}

fn places_by(keys: impl Iterator<Item = (usize, u64)>) -> HashMap<u64, VecDeque<usize>> {
    let mut places = HashMap::<_, VecDeque<_>>::new();
    keys.for_each(|(at, key)| places.entry(key).or_default().push_back(at));
    places
}

/// Visits the hash of each value that is no map, together with its path.
fn for_each_leaf(value: &AttributeValue, path: u64, visit: &mut impl FnMut(u64)) {
    match value {
        M(fields) => fields.iter().for_each(|(name, value)| for_each_leaf(value, hash((path, name)), visit)),
        L(members) => members.iter().for_each(|member| for_each_leaf(member, hash(path), visit)),
        _ => visit(hash((path, content(value)))),
    }
}

/// Returns the hash of the names of a struct's fields.
pub(super) fn names_of(fields: &Item) -> u64 {
    fields.keys().map(hash).fold(0, u64::wrapping_add)
}

pub(super) fn content(value: &AttributeValue) -> u64 {
    digest(value, false)
}

fn digest(value: &AttributeValue, has_order: bool) -> u64 {
    fn sum(parts: impl Iterator<Item = u64>) -> u64 {
        parts.fold(0, u64::wrapping_add)
    }
    let of_member = |(at, member)| hash((has_order.then_some(at), digest(member, has_order)));
    let parts = match value {
        M(fields) => sum(fields.iter().map(|(name, value)| hash((name, digest(value, has_order))))),
        L(members) => sum(members.iter().enumerate().map(of_member)),
        Ss(members) | Ns(members) => sum(members.iter().map(hash)),
        Bs(members) => sum(members.iter().map(|bytes| hash(bytes.as_ref()))),
        S(text) | N(text) => hash(text),
        B(bytes) => hash(bytes.as_ref()),
        Bool(flag) => hash(flag),
        _ => 0,
    };
    hash((std::mem::discriminant(value), parts))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
