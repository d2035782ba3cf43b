use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use oncebox::dynamodb::{CancelCode, CancelReason, Item, WriteError};
use oncebox::time::Clock;

use super::action::{Action, Failure};
use super::key::Key;
use super::rejection::Rejection;
use super::table::{Schema, Table};
use super::value::normalize_item;
use crate::time::PausedClock;

/// Source: DynamoDB quotas, "Transactions".
const MAX_ACTIONS: usize = 100;
/// Source: DynamoDB quotas, "Transactions".
const MAX_TRANSACTION_BYTES: usize = 4 * 1024 * 1024;
/// Source: `BatchWriteItem` in the DynamoDB API reference.
const MAX_BATCH: usize = 25;
/// Source: `ClientRequestToken` of `TransactWriteItems` in the DynamoDB API reference.
const MAX_TOKEN: usize = 36;
/// Milliseconds for which DynamoDB remembers a token, from the same source.
const TOKEN_LIFETIME: i64 = 10 * 60 * 1000;
/// Sequence numbers have 21 digits, so that they have the same order as text and as numbers.
const FIRST_SEQUENCE: u128 = 100_000_000_000_000_000_000;

#[derive(Debug)]
pub(super) struct Tables {
    tables: BTreeMap<String, Table>,
    /// The actions of each committed transaction, by its token.
    committed: HashMap<String, Vec<TransactWriteItem>>,
    /// When each token was committed, the oldest first.
    tokens: VecDeque<(i64, String)>,
    sequence: u128,
    pub(super) clock: PausedClock,
}

impl Tables {
    pub(super) fn new() -> Self {
        let clock = PausedClock::start();
        Self {
            tables: BTreeMap::new(),
            committed: HashMap::new(),
            tokens: VecDeque::new(),
            sequence: FIRST_SEQUENCE,
            clock,
        }
    }

    /// Returns a copy of the tables whose clock starts now.
    pub(super) fn copy(&self) -> Self {
        Self { tables: self.tables.clone(), sequence: self.sequence, ..Self::new() }
    }

    pub(super) fn add(&mut self, name: &str, schema: Schema) {
        self.tables.insert(name.to_owned(), Table::new(schema));
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.tables.keys().cloned().collect()
    }

    pub(super) fn table(&self, name: &str) -> Result<&Table, Rejection> {
        self.tables.get(name).ok_or_else(|| Rejection::no_table(name))
    }

    pub(super) fn table_mut(&mut self, name: &str) -> Result<&mut Table, Rejection> {
        self.tables.get_mut(name).ok_or_else(|| Rejection::no_table(name))
    }

    pub(super) fn get(&self, name: &str, key: &Item) -> Result<Option<Item>, Rejection> {
        let table = self.table(name)?;
        let key = table.exact_key(&normalize_item(key)?)?.ok_or_else(|| table.wrong_key(name, "the key", key))?;
        Ok(table.get(&key).cloned())
    }

    pub(super) fn put(&mut self, put: Put) -> Result<(), WriteError> {
        self.write(&Action::put(put)?)
    }

    pub(super) fn update(&mut self, update: Update) -> Result<(), WriteError> {
        self.write(&Action::update(update)?)
    }

    /// Carries out a single write, whose error has the existing item even if the request does not ask for it.
    fn write(&mut self, action: &Action) -> Result<(), WriteError> {
        let table = self.table(&action.table)?;
        let key = action.key(table)?.ok_or_else(|| action.wrong_key(table))?;
        match action.run(table, &key) {
            Ok(item) => Ok(self.replace(&action.table, key, item)?),
            Err(Failure::Condition(item)) => {
                Err(WriteError::Cancelled(vec![CancelReason { code: CancelCode::ConditionalCheckFailed, item }]))
            }
            Err(Failure::Rejected(rejection)) if rejection.depends_on_item => {
                Err(WriteError::Cancelled(vec![CancelReason::new(CancelCode::ValidationError)]))
            }
            Err(Failure::Rejected(rejection)) => Err(rejection.into()),
        }
    }

    pub(super) fn delete_batch(&mut self, name: &str, keys: &[Item]) -> Result<(), Rejection> {
        let table = self.table(name)?;
        let found = keys
            .iter()
            .map(|key| table.exact_key(&normalize_item(key)?)?.ok_or_else(|| table.wrong_key(name, "the key", key)));
        let found = found.collect::<Result<BTreeSet<Key>, Rejection>>()?;
        if found.len() != keys.len() || !(1..=MAX_BATCH).contains(&keys.len()) {
            return Err(Rejection::invalid(format!("a batch deletes 1 to {MAX_BATCH} different items")));
        }
        found.into_iter().try_for_each(|key| self.replace(name, key, None))
    }

    /// Checks first what the request alone shows, then the token, the keys and each action, and writes nothing before
    /// the last check.
    pub(super) fn transact(&mut self, items: Vec<TransactWriteItem>, token: &str) -> Result<(), WriteError> {
        if !(1..=MAX_ACTIONS).contains(&items.len()) {
            return Err(Rejection::invalid(format!("a transaction has 1 to {MAX_ACTIONS} actions")).into());
        }
        if !(1..=MAX_TOKEN).contains(&token.len()) {
            return Err(Rejection::invalid(format!("a token has 1 to {MAX_TOKEN} characters")).into());
        }
        let actions = items.iter().cloned().map(Action::new).collect::<Result<Vec<_>, _>>()?;
        if actions.iter().map(Action::bytes).sum::<usize>() > MAX_TRANSACTION_BYTES {
            return Err(Rejection::invalid("the transaction exceeds the maximum size").into());
        }
        let now = self.clock.now().as_millisecond();
        while let Some((_, expired)) =
            self.tokens.pop_front_if(|(committed_at, _)| now - *committed_at >= TOKEN_LIFETIME)
        {
            self.committed.remove(&expired);
        }
        match self.committed.get(token) {
            Some(committed) if *committed == items => return Ok(()),
            Some(_) => return Err(Rejection::token_reused().into()),
            None => {}
        }
        let keys = self.keys(&actions)?;
        let mut writes = Vec::new();
        let mut reasons = Vec::new();
        for (action, key) in actions.iter().zip(keys) {
            let table = self.table(&action.table)?;
            let Some(key) = key else {
                reasons.push(action.wrong_key(table).into_reason());
                continue;
            };
            match action.run(table, &key) {
                Ok(item) => {
                    writes.push((&action.table, key, item));
                    reasons.push(CancelReason::new(CancelCode::None));
                }
                Err(failure) => reasons.push(action.cancel_reason(failure)?),
            }
        }
        if reasons.iter().any(|reason| reason.code != CancelCode::None) {
            return Err(WriteError::Cancelled(reasons));
        }
        for (table, key, item) in writes {
            self.replace(table, key, item)?;
        }
        self.committed.insert(token.to_owned(), items);
        self.tokens.push_back((now, token.to_owned()));
        Ok(())
    }

    /// Returns the key of each action, or `None` where it does not match the schema of the table.
    fn keys(&self, actions: &[Action]) -> Result<Vec<Option<Key>>, Rejection> {
        let mut seen = HashSet::new();
        let mut keys = Vec::with_capacity(actions.len());
        for action in actions {
            let key = action.key(self.table(&action.table)?)?;
            if key.is_some() && !seen.insert((&action.table, key.clone())) {
                return Err(Rejection::invalid("a transaction has two actions for one item"));
            }
            keys.push(key);
        }
        Ok(keys)
    }

    fn replace(&mut self, table: &str, key: Key, item: Option<Item>) -> Result<(), Rejection> {
        self.sequence += 1;
        let (sequence, now) = (self.sequence, self.clock.now().as_millisecond());
        self.table_mut(table)?.write(key, item, sequence, now);
        Ok(())
    }
}
