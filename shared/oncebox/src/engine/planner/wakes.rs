//! Tells a future that is idle from one that has only paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};

use futures::task::{ArcWake, AtomicWaker, waker};

/// A waker that notes its wakes, and passes them on only while its task sleeps.
pub(super) struct Wakes {
    shared: Arc<Shared>,
    waker: Waker,
}

struct Shared {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl ArcWake for Shared {
    fn wake_by_ref(shared: &Arc<Self>) {
        shared.is_woken.store(true, Ordering::SeqCst);
        shared.task.wake();
    }
}

impl Wakes {
    /// Creates a waker that has been woken, for a future that was never polled.
    pub(super) fn new() -> Self {
        let shared = Arc::new(Shared { is_woken: true.into(), task: AtomicWaker::new() });
        Self { waker: waker(Arc::clone(&shared)), shared }
    }

    pub(super) fn is_woken(&self) -> bool {
        self.shared.is_woken.load(Ordering::SeqCst)
    }

    /// Returns the context in which to poll the future, if it has been woken.
    pub(super) fn take(&self) -> Option<Context<'_>> {
        drop(self.shared.task.take());
        self.shared.is_woken.swap(false, Ordering::SeqCst).then(|| Context::from_waker(&self.waker))
    }

    pub(super) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Lets the next wake reach `task`, or wakes it now if one has been missed.
    pub(super) fn sleep(&self, task: &Waker) {
        self.shared.task.register(task);
        if self.is_woken() {
            task.wake_by_ref();
        }
    }
}
