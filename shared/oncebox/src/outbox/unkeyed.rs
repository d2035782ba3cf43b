//! Tells a router whether its request has written without a key. Repeating such a request would write again, so no later error
//! may invite that, however the route has wrapped it.

use std::cell::Cell;

tokio::task_local! {
    /// How many of the request's transactions without a key are committed, or may be.
    static COMMITS: Cell<usize>;
}

/// Counts the commits of `request`.
pub(crate) fn watch<F: Future>(request: F) -> impl Future<Output = F::Output> {
    COMMITS.scope(Cell::new(0), request)
}

/// Returns whether the current request has or may have committed without a key.
pub(crate) fn may_have_committed() -> bool {
    COMMITS.try_with(|commits| commits.get() > 0).unwrap_or(false)
}

/// Counts a transaction before it is sent, because its caller can cancel the wait for the answer.
pub(super) fn sending() {
    let _ = COMMITS.try_with(|commits| commits.set(commits.get() + 1));
}

/// Takes back a transaction that has certainly written nothing.
pub(super) fn refused() {
    let _ = COMMITS.try_with(|commits| commits.set(commits.get().saturating_sub(1)));
}
