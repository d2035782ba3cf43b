//! The members that share a transaction, and its actions.
//!
//! The transaction has every member's own actions, and then one net write for each item whose writes fold.

use std::collections::HashSet;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::commit::{FIRST_WRITE, INBOX_ROW, PendingCommit};
use super::lanes::Id;
use crate::dynamodb::database::pace::Lane;
use crate::dynamodb::guard::{Copies, Seen, Sighting, View};
use crate::dynamodb::store::CancelReason;
use crate::dynamodb::store::item_id::{Address, ItemId};
use crate::dynamodb::store::limits::{MAX_ACTIONS, MAX_BYTES, action_bytes};
use crate::dynamodb::table::{Fold, Intent};

/// The commits of one transaction, in the order in which they take effect.
#[derive(Default)]
pub(super) struct Group {
    pub(super) members: Vec<GroupMember>,
    pub(super) nets: Vec<(ItemId, NetWrite)>,
    /// The items that members write in another way, which no second action can name.
    exclusive: HashSet<ItemId>,
    actions: usize,
    bytes: usize,
}

/// A member with its commit, while a group has that.
pub(super) struct GroupMember {
    pub(super) id: Id,
    pub(super) commit: Box<PendingCommit>,
    /// For each of its actions, the net write that replaces it.
    pub(super) nets: Vec<Option<usize>>,
    /// Its actions whose condition is false on the copies. With one, it has no action in the transaction.
    pub(super) refused: Vec<Refusal>,
}

#[derive(Clone)]
pub(super) enum NetWrite {
    /// `was_returned` says that its copy came with the failure of a transaction.
    Item { fold: Box<Fold>, was_returned: bool },
    /// The last change of a timer, or the head that lists the outbox rows of all members.
    Replacement(Box<TransactWriteItem>),
}

/// How a commit changes a group.
pub(super) struct Admission {
    pub(super) changed: Vec<(ItemId, NetWrite)>,
    /// The positions of its actions that fold.
    pub(super) folded: Vec<usize>,
    pub(super) refused: Vec<Refusal>,
}

/// The position of an action whose condition is false on a copy, and the reason that it would have got alone.
pub(super) type Refusal = (usize, CancelReason);

impl Group {
    /// Creates a group whose only member sends its own actions.
    pub(super) fn alone(id: Id, commit: Box<PendingCommit>) -> Self {
        Self { members: vec![GroupMember { id, commit, nets: Vec::new(), refused: Vec::new() }], ..Self::default() }
    }

    pub(super) fn has(&self, id: Id) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// Returns whether an event is a member that is not refused.
    pub(super) fn commits(&self, id: Id) -> bool {
        self.members.iter().any(|member| member.id == id && member.refused.is_empty())
    }

    /// Returns whether the transaction can take another action, and every member allows a larger group.
    pub(super) fn has_room(&self) -> bool {
        self.actions < MAX_ACTIONS && self.members.iter().all(|member| self.members.len() < member.commit.max_group)
    }

    /// Returns whether a commit has to do with the group's items, and whether its actions can be in the same transaction.
    pub(super) fn could_take(&self, commit: &PendingCommit, is_provisional: bool) -> bool {
        let is_folded = |intent: &&Intent| intent.item.as_ref().is_some_and(|item| self.net(item).is_some());
        let folded = commit.intents.iter().filter(is_folded).count();
        let collides = |intent: &Intent| {
            intent.item.as_ref().is_some_and(|item| self.exclusive.contains(item))
                || is_folded(&intent) && !intent.can_fold()
        };
        let has_read_copy = || self.folds().any(|(_, fold)| commit.seen.of(fold.address()).next().is_some());
        // A member that shares nothing with the group commits sooner alone, and risks no failure of another's.
        (folded > 0 || is_provisional && has_read_copy())
            && self.members.len() < commit.max_group
            // DynamoDB limits a transaction's actions and bytes, and lets only one action name an item.
            && self.actions + commit.actions.len() - folded <= MAX_ACTIONS
            && self.bytes + bytes(commit) <= MAX_BYTES
            && !commit.intents.iter().any(collides)
            // Two deliveries of an event would both write its inbox row.
            && self.members.iter().all(|member| member.commit.event != commit.event)
            // A provisional run must have seen the writes of all earlier members.
            && !(is_provisional && self.hides_write_from(&commit.seen))
    }

    /// Returns whether these reads would have seen a member's write, if that were committed, and no copy shows it.
    pub(super) fn hides_write_from(&self, seen: &Seen) -> bool {
        let hides = |(action, net): (&TransactWriteItem, &Option<usize>)| {
            let Some(address) = Address::of(action) else { return false };
            let has_copy = matches!(net.and_then(|net| self.nets.get(net)), Some((_, NetWrite::Item { .. })));
            // A copy is found only under the name that its write gives the table, and not under its ARN.
            let has_other_name = |table: &str| table != address.table && address.may_be_in(table);
            seen.queried.iter().any(|table| address.may_be_in(table))
                || !has_copy && seen.of(address).next().is_some()
                || seen.sightings.iter().any(|sighting| has_other_name(&sighting.table))
        };
        // The inbox can be in the handler's table, but no handler decides by its rows.
        self.members
            .iter()
            .flat_map(|member| member.commit.actions.iter().zip(&member.nets).skip(FIRST_WRITE))
            .any(hides)
    }

    /// Returns the items of which a handler has read all attributes, each with the member whose read has become the copy.
    pub(super) fn origins_of_whole_reads(&self, seen: &Seen) -> impl Iterator<Item = (Lane, Id)> {
        self.nets.iter().enumerate().filter_map(move |(position, (item, net))| {
            let NetWrite::Item { fold, .. } = net else { return None };
            seen.of(fold.address()).find(|sighting| sighting.view == View::All)?;
            let first = self.members.iter().find(|member| member.nets.contains(&Some(position)))?;
            first.commit.seen.of(fold.address()).next().map(|_| (Lane::of(item), first.id))
        })
    }

    /// Returns whether a handler has read all attributes of an item whose copy may lack one that another process has added. That is
    /// a returned copy, which can have any age, or one without an attribute of the handler's own read of the committed item.
    pub(super) fn may_lack_attribute(&self, seen: &Seen, committed_reads: Option<&Seen>) -> bool {
        self.nets.iter().any(|(_, net)| {
            let NetWrite::Item { fold, was_returned } = net else { return false };
            let lacks_one = |read: &Sighting| match (fold.before(), &read.item) {
                (Some(Some(copy)), Some(read)) => read.keys().any(|name| !copy.contains_key(name)),
                _ => false,
            };
            let mut committed = committed_reads.into_iter().flat_map(|reads| reads.of(fold.address()));
            seen.of(fold.address()).any(|read| read.view == View::All) && (*was_returned || committed.any(lacks_one))
        })
    }

    pub(super) fn admit(
        &mut self,
        id: Id,
        commit: Box<PendingCommit>,
        Admission { changed, folded, refused }: Admission,
    ) {
        for (item, net) in changed {
            match self.nets.iter_mut().find(|(known, _)| *known == item) {
                Some((_, old)) => *old = net,
                None => {
                    self.nets.push((item, net));
                    self.actions += 1;
                }
            }
        }
        let net = |(position, intent): (usize, &Intent)| {
            let own = intent.item.as_ref().filter(|_| folded.contains(&position))?;
            self.nets.iter().position(|(item, _)| item == own)
        };
        let nets: Vec<_> = commit.intents.iter().enumerate().map(net).collect();
        if refused.is_empty() {
            let own = commit.intents.iter().zip(&nets).filter(|(_, net)| net.is_none());
            self.actions += own.clone().count();
            self.exclusive.extend(own.filter_map(|(intent, _)| intent.item.clone()));
            self.bytes += bytes(&commit);
        }
        self.members.push(GroupMember { id, commit, nets, refused });
    }

    /// Returns what a provisional run reads. `earlier` is the handler's last run on committed items. Its other reads are
    /// repeated only if it began with other values than the group, because they can belong to those values.
    pub(super) fn copies(&self, earlier: Option<&Seen>) -> Copies {
        let is_current = |seen: &&Seen| {
            self.folds().all(|(_, fold)| {
                let guard = seen.guard(fold.address(), Vec::new);
                guard.is_none_or(|guard| fold.before().is_some_and(|before| guard.holds(before.as_deref())))
                    && !fold.has_more_than(fold.before(), seen, None)
            })
        };
        // The first of two reads counts, so it is added last.
        let sightings = earlier.filter(is_current).into_iter().flat_map(|seen| seen.sightings.iter().rev());
        let others = sightings.map(|sighting| (sighting.id.clone(), sighting.item.clone()));
        others.chain(self.folds().filter_map(|(item, fold)| Some((item.clone(), fold.after()?.clone())))).collect()
    }

    /// Returns the actions of the transaction, or `None` if a net write is beyond DynamoDB's limits.
    pub(super) fn actions(&self) -> Option<Vec<TransactWriteItem>> {
        // A member that is alone gets DynamoDB's response to its own actions.
        if let [only] = self.members.as_slice() {
            return Some(only.commit.actions.clone());
        }
        let members = self.members.iter().filter(|member| member.refused.is_empty());
        let own =
            members.flat_map(|member| member.commit.actions.iter().zip(&member.nets)).filter(|(_, net)| net.is_none());
        // Actions are large, and a list that grows would move each several times.
        let mut actions = Vec::with_capacity(self.actions);
        own.for_each(|(action, _)| actions.push(action.clone()));
        for (_, net) in &self.nets {
            actions.push(match net {
                NetWrite::Item { fold, .. } => fold.action()?,
                NetWrite::Replacement(action) => TransactWriteItem::clone(action),
            });
        }
        if let Some(number_rows) = self.members.iter().find_map(|member| member.commit.number_rows) {
            number_rows(&mut actions);
        }
        Some(actions)
    }

    /// Writes a time into the inbox row of each member. Only a restore reads it.
    pub(super) fn set_times(&self, actions: &mut [TransactWriteItem], times: &[i64]) {
        for ((member, positions), time) in self.members.iter().zip(self.positions()).zip(times) {
            let row = positions.get(INBOX_ROW).and_then(|position| actions.get_mut(*position));
            if let (Some(row), Some(set_time)) = (row, member.commit.set_time) {
                set_time(row, *time);
            }
        }
    }

    /// Returns for each member the positions of its actions in the transaction. A refused one has none.
    pub(super) fn positions(&self) -> Vec<Vec<usize>> {
        if let [only] = self.members.as_slice() {
            return vec![(0..only.commit.actions.len()).collect()];
        }
        let mut own = 0..;
        let mut positions = |member: &GroupMember| {
            let nets = member.nets.iter().filter(|_| member.refused.is_empty());
            nets.filter_map(|net| net.map(|net| self.first_net() + net).or_else(|| own.next())).collect()
        };
        self.members.iter().map(&mut positions).collect()
    }

    /// Returns the members' writes of the parents of lists, each with its position in the transaction.
    pub(super) fn parents(&self) -> Vec<(usize, &Intent)> {
        if !self.members.iter().flat_map(|member| &member.commit.intents).any(Intent::writes_parent) {
            return Vec::new();
        }
        let members = self.positions().into_iter().zip(&self.members);
        let intents = members.flat_map(|(positions, member)| positions.into_iter().zip(&member.commit.intents));
        intents.filter(|(_, intent)| intent.writes_parent()).collect()
    }

    pub(super) fn first_net(&self) -> usize {
        self.actions - self.nets.len()
    }

    pub(super) fn net(&self, item: &ItemId) -> Option<&NetWrite> {
        self.nets.iter().find(|(known, _)| known == item).map(|(_, net)| net)
    }

    fn folds(&self) -> impl Iterator<Item = (&ItemId, &Fold)> {
        self.nets.iter().filter_map(|(item, net)| match net {
            NetWrite::Item { fold, .. } => Some((item, fold.as_ref())),
            NetWrite::Replacement(_) => None,
        })
    }
}

fn bytes(commit: &PendingCommit) -> usize {
    let guards = commit.intents.iter().filter_map(|intent| intent.guard.as_ref()).map(|guard| guard.bytes());
    commit.actions.iter().map(action_bytes).chain(guards).sum()
}
