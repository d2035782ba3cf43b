//! Commits the events of an invocation that write the same item, with the result of one after the other.
//!
//! DynamoDB cancels, and bills, a transaction whose item is part of another one, so an item takes one transaction at a time.
//! The planner therefore lets events take turns for each item, and *folds* those that wait into one transaction:
//!
//! 1. The first member that waits for an item leads a group. If what it has read is outdated, its handler runs again first.
//! 2. The group takes the other waiting members in order. If a member's guards hold on the group's copy of the item,
//!    its write is applied to the copy. Otherwise its handler runs again, and reads the copy.
//! 3. One transaction has the net write of each item, and the inbox row and other actions of every member.
//!
//! The copy comes from the read of the item's first writer in the group, or from a failed transaction that has
//! *returned* the item. Without a copy, additions and their floors still fold, but a write with a guard ends the group.
//!
//! Events can commit in another order than that of the batch. `ARCHITECTURE.md` has an example.
//!
//! # Glossary
//!
//! | Word | Meaning |
//! |---|---|
//! | member | An event of the invocation that has a commit, or that is one of several in a message. |
//! | run | One call of a member's handler. It ends with a *commit*: the actions that the member would send alone. |
//! | lane | An item, as something to take turns for. One member *holds* it at a time. |
//! | group | The members that share one transaction. The first one *leads* it, and holds the lanes of all. It is no `OrderedGroup` of the consumer. |
//! | copy | An item in memory, with the writes of a group's members so far. A run that reads copies is *provisional*. Outside the planner, a copy is a second delivery. |
//! | net write | The one action that replaces all writes of a group to one item. |
//! | guard | The condition that what a handler has read is unchanged. |
//! | floor | The limit that `leaving_at_least` gives an addition. A subtraction is an addition too. |
//! | futile | A transaction that has failed without ending any member, although no other process was in its way. A member's first probe does not count. |
//! | probe | A write that is meant to fail, so that DynamoDB returns the item. |
//!
//! A member has *lost* if another process has made its guard false. It is *refused* if its own condition is false. Its handler is
//! *slow* if it awaits anything but its `Reads`, which `guard::watch` notices.
//!
//! # The states of a member
//!
//! ```text
//!               submit, forget           leads or joins a group              committed, or its own error
//!  ─► Running ─────────────────► Waiting ─────────────────────► InGroup ────────────────────────────────┐
//!      ▲  ▲                       │ │ ▲                            │                                    │
//!      │  └───────────────────────┘ │ └────────────────────────────┘                                    │
//!      │     its run is outdated    │   the transaction has failed, but not because of this member      │
//!      │                            │                                                                   │
//!      │                            └── gives up on a busy item, or is refused on a returned item ──────┤
//!      └───────────────────────────────────────── Reply::Finish ◄───────────────────────────────────────┘
//! ```
//!
//! After `Reply::Finish`, the event usually leaves. It submits again if its caller runs the handler once more.
//!
//! # Invariants
//!
//! These make the result that of the members one after the other. A build with debug assertions checks all five, also in
//! `make sim` and `make explore`.
//!
//! * The net write is guarded by the first value of every attribute that a member has seen or tested.
//! * A provisional run commits with its group, or is forgotten. It never causes a verdict, a quarantine or a call.
//! * A member gets an error only if it would have got the same one alone. Otherwise it goes again.
//! * Two deliveries of an event never share a transaction, and the events of a message commit in their order.
//! * While the outcome of a transaction is unknown, every attempt has the same actions and the same token.
//!
//! Two more say that the planner also ends, and refuses only what it must. The oracle of `make sim` checks them.
//!
//! * A refusal is true: the member's own condition was false at some moment after its handler had returned. So a returned copy
//!   refuses a leader only if the transaction that returned it was sent after that. Otherwise DynamoDB decides.
//! * Every batch ends. A leader goes alone after two futile transactions, whatever the other rules do. A conflict or a lost guard
//!   resets that count, so that busy items keep folding.
//!
//! All other rules only decide how fast the events commit, and who waits. `make sim LOAD=1` measures those.
//!
//! # Where each question is answered
//!
//! | Question | Module |
//! |---|---|
//! | Who goes next, runs again or gives up? | `plan` |
//! | Which members does a group take? | `gather` |
//! | Does this commit hold on the group's copies? | `fit`, and `table::fold` for one item |
//! | How large can a group be, and what are its actions? | `group`, and `max_group` in `commit` |
//! | What does the response mean for each member? | `explain` |
//! | What does the response mean for the next transactions? | `response` |
//! | How long does a process leave a busy item to others? | `database::pace` |
//!
//! Apart from the random length of a pause, these are functions of their inputs and the time, as `tests` shows. They keep their
//! state in `state`, `member`, `commit`, `lanes` and `losses`. Only `coordinator`, which carries out their orders, and `send`
//! need a runtime.
//!
//! # Why an event does not fold
//!
//! Check these in order:
//!
//! 1. `consumer::groups::ordered_groups`: the deliveries of one event, and the messages of one FIFO group, run one after the
//!    other. They are never members at the same time.
//! 2. `Typed::can_fold` in `table::fold`: none of its writes is of a kind that folds. Unless the table is
//!    `folding`, only additions fold, with no condition but a floor or whether the item exists. The write of a parent whose rows the
//!    handler has listed never folds.
//! 3. `PendingCommit::max_group`: a failed transaction has made it go alone.
//! 4. `Planner::open_group`: it leads, and no other member waits for its items. Or it must fetch the item first.
//! 5. `Planner::fit`: the group skips it, for one of the reasons that are listed there and in `Group::could_take`.
//! 6. `Group::fit`: it is outdated, or its write ends the group.
//! 7. `Planner::gather`: the group is full, or the event's handler is still running, for example because it reads.
//!    A group waits only for runs that the planner has ordered for it, and at most for `GATHER_TIME`.

mod commit;
mod coordinator;
mod explain;
mod fit;
mod gather;
mod group;
mod invariants;
mod lanes;
mod losses;
mod member;
mod plan;
mod response;
mod send;
mod state;
#[cfg(test)]
mod tests;
mod wakes;

pub(crate) use commit::{FIRST_WRITE, INBOX_ROW, PendingCommit};
pub(crate) use coordinator::{Coordinator, NotCommitted, Turn};
pub(crate) use state::{LaterRounds, Place};
