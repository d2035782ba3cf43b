//! Polls a future with task-local values.
//!
//! Tokio's `LocalKey::scope` is generated again for each future and each value. Here only [`Scoped`] is, which is small.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::LocalBoxFuture;

pub(crate) trait Scope: Unpin {
    /// Sets the values while `step` runs, which returns whether the future has finished.
    fn enter(&mut self, step: &mut dyn FnMut() -> bool);

    /// Returns a future that sets the values while it drops `work`. [`enter`](Self::enter) would panic while the thread ends.
    fn around<'a>(&mut self, work: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, ()>;
}

/// A future that is polled and dropped inside of its scope.
pub(crate) struct Scoped<S: Scope, F> {
    scope: S,
    work: Option<Pin<Box<F>>>,
}

impl<S: Scope, F> Scoped<S, F> {
    pub(crate) fn new(scope: S, work: F) -> Self {
        Self { scope, work: Some(Box::pin(work)) }
    }
}

impl<S: Scope, F: Future> Future for Scoped<S, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { scope, work } = self.get_mut();
        let mut output = Poll::Pending;
        scope.enter(&mut || {
            let Some(future) = work else { return false };
            output = future.as_mut().poll(context);
            if output.is_pending() {
                return false;
            }
            *work = None;
            true
        });
        output
    }
}

impl<S: Scope, F> Drop for Scoped<S, F> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            drop(self.scope.around(Box::pin(async move { drop(work) })));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;
    use crate::dynamodb::guard::Run;

    /// Sends whether it is dropped inside of a run.
    struct Witness(mpsc::Sender<bool>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(Run::current().is_some()).unwrap();
        }
    }

    fn unfinished(sender: mpsc::Sender<bool>) -> LocalBoxFuture<'static, ()> {
        let work = async {
            let _witness = Witness(sender);
            std::future::pending().await
        };
        let mut work = Scoped::new(Run::default(), work).boxed_local();
        assert!((&mut work).now_or_never().is_none());
        work
    }

    #[test]
    fn a_future_is_dropped_inside_of_its_scope() {
        let (sender, receiver) = mpsc::channel();
        drop(unfinished(sender));
        assert_eq!(receiver.recv(), Ok(true));
    }

    #[test]
    fn a_future_can_be_dropped_while_its_thread_ends() {
        thread_local!(static KEPT: RefCell<Option<LocalBoxFuture<'static, ()>>> = const { RefCell::new(None) });
        let (sender, receiver) = mpsc::channel();
        // `KEPT` is used first, so it is dropped after the task-local value.
        let thread = std::thread::spawn(|| KEPT.with_borrow_mut(|kept| *kept = Some(unfinished(sender))));
        thread.join().unwrap();
        assert!(receiver.recv().is_ok());
    }
}
