//! Finds out whether a handler has used anything but its `Reads`.
//!
//! Only `Reads` shows a handler the writes of other events that are not committed yet. Any other source, such as the outbox
//! or a client of the user's own, shows what is committed. There are two signs of such a source: a request through a
//! `Database`, and a handler that waits although none of its own reads is open.
//!
//! A client of the user's own stays unnoticed only if all of its request falls within a read through `Reads`.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use super::run::RunState;
use super::{Run, Sources};
use crate::support::sync::lock;

tokio::task_local! {
    /// Set while a handler is polled, and `None` inside of its own reads.
    static WATCH: Option<Run>;
}

/// Counts a read as open until it ends or is cancelled.
struct OpenRead<'a>(&'a Mutex<RunState>);

impl Run {
    /// Runs the handler of this run, and also returns what it has used.
    pub(crate) async fn watch<F: Future>(self, handler: F) -> (F::Output, Sources) {
        let mut handler = pin!(WATCH.scope(Some(self.clone()), self.clone().enter(handler)));
        let result = poll_fn(|context| {
            let poll = handler.as_mut().poll(context);
            let mut state = lock(&self.0);
            if poll.is_pending() && state.open_reads == 0 {
                state.sources = Sources::Unknown;
            }
            poll.map(|output| (output, state.sources))
        })
        .await;
        self.report_own_write();
        result
    }

    /// Sends a read that this run remembers.
    pub(crate) async fn own_read<F: Future>(&self, read: F) -> F::Output {
        // `Outbox::run` inside of a handler has a run of its own, of which the planner knows nothing.
        let is_watched = WATCH.try_with(|run| run.as_ref().is_some_and(|run| Arc::ptr_eq(&run.0, &self.0)));
        if is_watched != Ok(true) {
            return read.await;
        }
        lock(&self.0).open_reads += 1;
        let _open = OpenRead(&self.0);
        WATCH.scope(None, read).await
    }
}

impl Drop for OpenRead<'_> {
    fn drop(&mut self) {
        lock(self.0).open_reads -= 1;
    }
}

/// Notes a request to DynamoDB, if a handler sends it without its `Reads`.
pub(crate) fn note_request() {
    _ = WATCH.try_with(|run| run.iter().for_each(|run| lock(&run.0).sources = Sources::Unknown));
}
