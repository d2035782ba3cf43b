//! Drives the real library through every short history, and checks six rules in every state.
//!
//! Between invocations, a system is only rows, messages and what the provider has done. The search keeps that as a value, and
//! starts a new process on a copy of it for each step.
//!
//! | Module | Has |
//! |---|---|
//! | `scenario` | where histories start, and which deployments and readings they can have |
//! | `step` | the state, and the steps that lead from one state to the next |
//! | `rules` | what must hold, and the documented limits |
//! | `recovery` | the documented steps that finish an event |
//! | `restore` | a restore of the user's table, and the command that follows it |
//! | `discard` | a final discard, its rule, and the situations that it must meet |
//! | `search` | the breadth-first search |
//! | `world`, `outside`, `message` | rows, calls and message bodies |
//! | `process`, `network` | one run of the library, and the faults of its requests |
//! | `code`, `operator` | the user's consumer, and what the command-line tool does |
//! | `timers` | the histories of a timer, with their own state, steps and rule |
//! | `claims` | two consumers of a timer's event beside a cancel or a move |
//! | `endings` | a call that is withdrawn or abandoned, beside a copy and a route or an operator |
//! | `turns` | every order of the requests of those two |
//! | `overlap` | two deliveries, or two calls of an API, whose requests take turns in every order |
//! | `mutants` | mistakes that the exploration must find |
//! | `words` | histories as text |
//!
//! To add a step, add it to `Step` and to `Model::steps`. The compiler names the other places.
//!
//! # Bounds
//!
//! * A delivery has at most one fault, and a history can have one in every delivery. A batch of several messages from a
//!   standard queue has none, unless its additions can share a transaction.
//! * At most one request is late at a time. Deliveries overlap only in the scenarios for that. Each delivery has a new
//!   process, so no circuit breaker opens.
//! * A copy arrives only while the queue has fewer than two messages, or fewer than three if it started with three.
//! * States count as equal if they differ only in generated ids, error texts, or times that no wait separates. They are
//!   compared by a hash of 64 bits.
//! * With timers, one process can be paused besides the late request. The event of a timer is delivered at once, twice,
//!   and without faults, except in `claims`. There and in `endings`, processes are interrupted up to twice, and one transaction can be stopped by
//!   a crash, lose its response, or have an item that is applied late.
//! * The relay and the tool's own code do not run, and a producer runs only with timers or as a router. The operator's
//!   steps call the library as the tool does.
//! * A final discard meets one fault, or one copy between its requests. Its reads meet them only in the scenarios that
//!   start in quarantine.
//! * An earlier release is today's library without the answer to a final discard.
//! * Of two deliveries that overlap, a process is interrupted up to three times. One transaction can be late, meet a
//!   conflict, lose its response, or be stopped by a crash.

mod claims;
mod code;
mod discard;
mod endings;
mod message;
mod metrics;
mod mutants;
mod network;
mod operator;
mod outside;
mod overlap;
mod process;
mod recovery;
mod restore;
mod rules;
mod scenario;
mod search;
mod step;
mod timers;
mod turns;
mod words;
mod world;

pub use discard::meetings::Meeting;
pub use mutants::Mutant;
pub use rules::{Breach, Limit};
pub use search::{Bounds, Report, Violation, explore};
pub use step::Cause;
