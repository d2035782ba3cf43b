//! Tells a router whether its request has written without a key. Repeating such a request would write again, so no later error
//! may invite that, however the route has wrapped it.

use crate::dynamodb::guard::Run;

tokio::task_local! {
    /// Unlike the current run, this stays the same inside the closure of a commit.
    static REQUEST: Run;
}

/// Counts the commits of `work` as those of `request`.
pub(crate) fn watch<F: Future>(request: Run, work: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(request, work)
}

/// Returns whether the current request has or may have committed without a key.
pub(crate) fn may_have_committed() -> bool {
    REQUEST.try_with(|request| request.count_unkeyed(0) > 0).unwrap_or(false)
}

/// Counts a transaction before it is sent, because its caller can cancel the wait for the answer. Only in a spawned task is
/// `request` needed.
pub(super) fn sending(request: &Run) {
    REQUEST.try_get().as_ref().unwrap_or(request).count_unkeyed(1);
}

/// Takes back a transaction that has certainly written nothing.
pub(super) fn refused(request: &Run) {
    REQUEST.try_get().as_ref().unwrap_or(request).count_unkeyed(-1);
}
