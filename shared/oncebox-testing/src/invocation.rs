//! One invocation of a function in a system test, which records its requests and can crash at one of them.
//!
//! The fakes pass every request through [`request`]. It finds the invocation in a task-local variable, so it also
//! works for fakes that the test has created itself. Outside of a system test, it only sends the request.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt::Display;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use futures::channel::oneshot;
use futures::future;
use jiff::Timestamp;
use oncebox::dynamodb::Database;

use crate::story::{Retry, Story};

tokio::task_local! {
    static CURRENT: Rc<Invocation>;
}

/// The request at which a function crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Crash {
    /// Counts the requests of all functions, from 1.
    pub(crate) request: usize,
    /// Whether the request takes effect first.
    pub(crate) is_after: bool,
}

/// What has happened in one run of a test.
#[derive(Debug)]
pub(crate) struct History {
    /// Has the clock.
    database: Database,
    start: Timestamp,
    crash: Option<Crash>,
    requests: Cell<usize>,
    story: RefCell<Story>,
}

struct Invocation {
    name: String,
    retry: Option<Retry>,
    history: Rc<History>,
    gate: Option<Rc<Gate>>,
    has_crashed: Cell<bool>,
}

/// Holds back the requests of an invocation until it is their turn.
#[derive(Default)]
pub(crate) struct Gate {
    waiting: RefCell<VecDeque<oneshot::Sender<()>>>,
    passed: Cell<usize>,
}

impl Gate {
    /// Returns whether a request waits that the function has not given up.
    pub(crate) fn has_request(&self) -> bool {
        let mut waiting = self.waiting.borrow_mut();
        waiting.retain(|request| !request.is_canceled());
        !waiting.is_empty()
    }

    /// Lets the oldest request pass.
    pub(crate) fn open(&self) {
        if self.waiting.borrow_mut().pop_front().is_some_and(|request| request.send(()).is_ok()) {
            self.passed.set(self.passed.get() + 1);
        }
    }

    pub(crate) fn passed(&self) -> usize {
        self.passed.get()
    }

    fn enter(&self) -> oneshot::Receiver<()> {
        let (sender, turn) = oneshot::channel();
        self.waiting.borrow_mut().push_back(sender);
        turn
    }
}

impl History {
    pub(crate) fn new(database: Database, crash: Option<Crash>) -> Self {
        Self { start: database.now(), database, crash, requests: Cell::new(0), story: RefCell::default() }
    }

    pub(crate) fn add(&self, line: impl Display) {
        self.add_to(None, line);
    }

    /// Adds a line of a delivery, which can be a retry.
    pub(crate) fn add_to(&self, retry: Option<Retry>, line: impl Display) {
        let seconds = self.database.now().duration_since(self.start).as_secs();
        self.story.borrow_mut().add(seconds, retry, line.to_string());
    }

    pub(crate) fn new_retry(&self) -> Retry {
        self.story.borrow_mut().new_retry()
    }

    pub(crate) fn requests(&self) -> usize {
        self.requests.get()
    }

    pub(crate) fn report(&self) -> String {
        self.story.borrow().to_string()
    }

    /// Runs `work` as an invocation of the function `name`, and returns `None` if it crashes.
    pub(crate) async fn invoke<T>(self: &Rc<Self>, name: &str, work: impl Future<Output = T>) -> Option<T> {
        self.invoke_behind(None, name, None, work).await
    }

    /// Runs an [invocation](Self::invoke) whose requests wait at `gate`.
    pub(crate) async fn invoke_behind<T>(
        self: &Rc<Self>,
        gate: Option<Rc<Gate>>,
        name: &str,
        retry: Option<Retry>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let (name, history) = (name.to_owned(), Rc::clone(self));
        let invocation = Rc::new(Invocation { name, retry, history, gate, has_crashed: Cell::new(false) });
        let mut work = pin!(CURRENT.scope(Rc::clone(&invocation), work));
        future::poll_fn(|context| match work.as_mut().poll(context) {
            _ if invocation.has_crashed.get() => Poll::Ready(None),
            progress => progress.map(Some),
        })
        .await
    }
}

impl Invocation {
    /// Counts a request, and returns its number unless the function crashes before it.
    fn start(&self, request: &str) -> Option<usize> {
        if self.has_crashed.get() {
            return None;
        }
        let number = self.history.requests.get() + 1;
        self.history.requests.set(number);
        let crashes = self.history.crash == Some(Crash { request: number, is_after: false });
        if crashes {
            self.history.add_to(self.retry, format_args!("{} CRASHES before it sends: {request}", self.name));
            self.has_crashed.set(true);
        }
        (!crashes).then_some(number)
    }

    /// Records the result of a request, and returns whether the function receives it.
    fn finish(&self, number: usize, request: &str, result: &str) -> bool {
        self.history.add_to(self.retry, format_args!("    {}: {request}: {result}", self.name));
        if self.history.crash == Some(Crash { request: number, is_after: true }) {
            self.history.add_to(self.retry, format_args!("{} CRASHES before it receives this response", self.name));
            self.has_crashed.set(true);
        }
        !self.has_crashed.get()
    }
}

/// Sends a request of the current invocation. If the function crashes, the future never finishes.
pub(crate) async fn request<T>(
    describe: impl FnOnce() -> String,
    send: impl Future<Output = T>,
    describe_result: impl FnOnce(&T) -> String,
) -> T {
    match CURRENT.try_with(|invocation| invocation.gate.as_deref().map(Gate::enter)) {
        Err(_outside) => return send.await,
        Ok(Some(turn)) => _ = turn.await,
        // Producers that run at the same time take turns at each request.
        Ok(None) => tokio::task::yield_now().await,
    }
    let request = describe();
    let Some(number) = CURRENT.with(|invocation| invocation.start(&request)) else { return future::pending().await };
    let result = send.await;
    if !CURRENT.with(|invocation| invocation.finish(number, &request, &describe_result(&result))) {
        future::pending::<()>().await;
    }
    result
}
