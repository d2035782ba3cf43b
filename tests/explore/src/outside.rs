//! What the library cannot see: the calls that providers have carried out, and a request that is under way.

use std::hash::{Hash, Hasher};
use std::rc::Rc;

use crate::code::Action;
use crate::world::{Id, LostWrite, position};

/// Above the ids of any snapshot. The ids that no row has any more are numbered from here.
const FIRST_FORGOTTEN_ID: Id = 0x800;

#[derive(Debug, Clone, Default, Hash)]
pub(crate) struct Outside {
    pub(crate) calls: Vec<Call>,
    pub(crate) late: Option<Late>,
}

/// A request to a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Call {
    pub(crate) event: usize,
    pub(crate) action: Action,
    pub(crate) key: Option<Id>,
    /// Whether the provider would still answer a repetition without carrying it out.
    pub(crate) is_remembered: bool,
}

/// A request whose sender has stopped waiting for it.
#[derive(Debug, Clone, Hash)]
pub(crate) enum Late {
    Write(LateWrite),
    Call(Call),
}

#[derive(Debug, Clone)]
pub(crate) struct LateWrite {
    pub(crate) write: Rc<LostWrite>,
    /// The present numbers of its ids.
    pub(crate) ids: Vec<Id>,
    /// Whether it has been under way for longer than a lease.
    pub(crate) is_overdue: bool,
}

impl Hash for LateWrite {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (&self.write.print, &self.ids, self.is_overdue).hash(hasher);
    }
}

impl Outside {
    /// Carries out a call, unless its provider remembers the key. Each operation has its own keys.
    pub(crate) fn receive(&mut self, call: Call) {
        if !call.is_remembered || !self.calls.contains(&call) {
            self.calls.push(call);
        }
    }

    pub(crate) fn calls_of(&self, event: usize) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(move |call| call.event == event)
    }

    pub(crate) fn late_call(&self) -> Option<&Call> {
        if let Some(Late::Call(call)) = &self.late { Some(call) } else { None }
    }

    /// Lets more than a day pass. A request that has not arrived by then is lost.
    pub(crate) fn forget(&mut self) {
        self.late = None;
        self.calls.iter_mut().for_each(|call| call.is_remembered = false);
    }

    /// Gives the ids their numbers in a new snapshot. `stored` has the earlier numbers of the snapshot's ids.
    pub(crate) fn renumber(&mut self, stored: &[Id]) {
        self.calls.sort_by_key(|call| call.event);
        let late = match &mut self.late {
            Some(Late::Write(write)) => write.ids.as_mut_slice(),
            Some(Late::Call(call)) => call.key.as_mut_slice(),
            None => &mut [],
        };
        let mut forgotten = Vec::new();
        for id in self.calls.iter_mut().flat_map(|call| &mut call.key).chain(late) {
            *id = match stored.iter().position(|earlier| earlier == id) {
                Some(number) => number.try_into().unwrap(),
                None => FIRST_FORGOTTEN_ID + position(&mut forgotten, *id),
            };
        }
    }
}
