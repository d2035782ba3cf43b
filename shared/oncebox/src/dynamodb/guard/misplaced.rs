//! Stops the reads and writes that no commit can protect, because of the place where the code makes them.
//!
//! | Place | A checked read | A write of its own |
//! |---|---|---|
//! | a handler, or the closure of a commit | is checked | is refused, and stops the run |
//! | the rest of a request | stops each later commit | is allowed |
//! | the closure of a call with `.then` | is refused | is allowed |

use std::collections::BTreeMap;
use std::fmt::Display;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::Run;
use super::run::{OutsideRead, Owner};
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::{Item, StoreError};
use crate::support::mistakes::Mistake;
use crate::support::sync::lock;

/// A route that only reads can read a whole table. Beyond so many items, a request remembers only their tables.
const MAX_KEYS: usize = 100;

const UNCHECKED: &str = "If the data may be out of date at the commit, and the request never writes it, you can instead read it \
    through table.unchecked().";

impl Run {
    /// Refuses or notes a read of a checked table, before it is sent. `own` is the run of its `Reads`, and a list has no `key`.
    pub(crate) fn admit_checked_read(own: Option<&Self>, table: &str, key: Option<&Item>) -> Result<(), StoreError> {
        let current = Self::current();
        if current.as_ref().is_some_and(|run| run.owner() == Owner::Call) && !Mistake::ReadBeforeCall.is_allowed() {
            let problem = "the closure of a call with .then(…) reads a checked table, so two events can both call for what they have read";
            Mistake::ReadBeforeCall.report(format_args!("{problem} from {table:?}"));
            return Err(StoreError::new("GetItem", table, "request", problem));
        }

        // The `Reads` of a running closure reads for it from anywhere. That of a request also knows the request in a spawned task.
        let reader = own.filter(|own| own.owner() == Owner::Handler && own.is_open()).or(current.as_ref()).or(own);
        if let Some(request) = reader.filter(|run| run.is_of_request()) {
            let reads = &mut lock(&request.0).outside_reads;
            if !reads.iter().any(|read| read.table == table && read.key.as_ref().is_none_or(|known| Some(known) == key))
            {
                let key = key.filter(|_| reads.len() < MAX_KEYS).cloned();
                reads.push(OutsideRead { table: table.to_owned(), key });
            }
        }
        Ok(())
    }

    /// Stops a commit of this request, if it has read a checked table outside of a closure.
    pub(crate) fn report_outside_reads(&self, actions: &[TransactWriteItem]) {
        let writes = || actions.iter().filter(|action| action.condition_check.is_none()).filter_map(Address::of);
        let mut tables = BTreeMap::<String, bool>::new();
        for read in &lock(&self.0).outside_reads {
            *tables.entry(read.table.clone()).or_default() |= writes().any(|write| read.may_include(write));
        }
        for (table, is_written) in tables {
            let what = format!("the request reads from table {table:?} outside of a closure, and then commits");
            // An unchecked `Outbox::get_item` guards nothing, so that remedy would lose updates of a written item.
            if is_written {
                Mistake::ReadOutsideClosure.report(what);
            } else {
                Mistake::ReadOutsideClosure.report_with_alternative(what, UNCHECKED);
            }
        }
    }

    /// Returns whether a handler or the closure of a commit is being polled.
    pub(crate) fn is_in_handler() -> bool {
        Self::current().is_some_and(|run| run.owner() == Owner::Handler)
    }

    /// Refuses a write if a handler or closure makes it, and returns the text of that error. `what` completes "a handler".
    ///
    /// The run keeps the cause until it [returns](Self::report_own_write), because its code can ignore the error.
    pub(crate) fn refuse_own_write(what: impl Display) -> Result<(), String> {
        let is_refused = |run: &Self| run.owner() == Owner::Handler && !Mistake::WriteInHandler.is_allowed();
        let Some(run) = Self::current().filter(is_refused) else { return Ok(()) };
        let cause = format!(
            "a handler or the closure of a commit {what}, which it would repeat for each copy of its event or request, and in a \
             dry run"
        );
        let error = format!("{cause}. {}", Mistake::WriteInHandler.remedy());
        lock(&run.0).own_write.get_or_insert(cause);
        Err(error)
    }

    /// Stops a handler or closure that has returned, if one of its writes was refused. Returns whether it is stopped.
    pub(crate) fn report_own_write(&self) -> bool {
        let cause = lock(&self.0).own_write.take();
        cause.map(|cause| Mistake::WriteInHandler.report(cause)).is_some()
    }
}

impl OutsideRead {
    fn may_include(&self, write: Address<'_>) -> bool {
        match &self.key {
            Some(key) => write.may_be_same(Address { table: &self.table, attributes: key, is_key: true }),
            None => write.may_be_in(&self.table),
        }
    }
}
