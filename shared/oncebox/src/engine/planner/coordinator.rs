//! Carries out the planner's orders for the events of one invocation.
//!
//! Transactions are sent when all handlers of the batch have returned or wait, which lets the most events fold. It also
//! saves CPU time: the SDK's code for one request is larger than the processor's fastest caches, so handlers that took
//! turns with it would run slowly.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures::channel::oneshot;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, Sleep, sleep_until};
use tracing::{Instrument, Span};

use super::commit::PendingCommit;
use super::lanes::{Id, Tick};
use super::losses::Losses;
use super::send::Writer;
use super::state::{ClosedGroup, LaterRounds, Order, Place, Planner, Reply};
use super::wakes::Wakes;
use crate::dynamodb::database::Database;
use crate::dynamodb::guard::{Copies, Run, SameItemReads, Seen, Sources};
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::WriteError;
use crate::dynamodb::store::attempts::FailedWrite;
use crate::support::sync::lock;
use crate::time::Deadline;

/// How long before the deadline the last attempt for a busy item starts.
const LAST_ATTEMPT: Duration = Duration::from_millis(100);
/// How often the coordinator polls before it lets the runtime do other work.
const MAX_ROUNDS: usize = 1024;

/// Commits the events of one invocation, while [`run`](Self::run) is polled.
pub(crate) struct Coordinator {
    writer: Writer,
    state: Mutex<State>,
    reads: SameItemReads,
    next_id: AtomicUsize,
}

#[derive(Default)]
struct State {
    planner: Planner,
    /// Whether something has happened since the last plan.
    has_news: bool,
    waiters: BTreeMap<Id, Waiter>,
    /// The messages whose next event the planner has asked for, and those that wait for that.
    requested: HashSet<usize>,
    listeners: HashMap<usize, Waker>,
}

/// An event that waits for an order.
struct Waiter {
    reply: oneshot::Sender<Reply>,
    deadline: Deadline,
    span: Span,
}

/// Why an event's commit has not succeeded.
#[derive(Debug)]
pub(crate) enum NotCommitted {
    /// Nothing was written, and the handler must run again, because what it has read is outdated.
    Outdated,
    /// The error is about the commit's own actions.
    Failed(WriteError),
}

/// The handle through which one event is a member of the planner, until this is dropped.
pub(crate) struct Turn<'a> {
    coordinator: &'a Coordinator,
    id: Id,
    state: Mutex<TurnState>,
}

#[derive(Default)]
struct TurnState {
    run: Option<Run>,
    /// The first checked table that the last run has read, if it has stepped aside.
    checked_table: Option<String>,
    began: Tick,
    /// What the last run has used.
    sources: Sources,
    /// What the next run reads.
    copies: Copies,
    is_provisional: bool,
    is_busy: bool,
}

impl Coordinator {
    /// `is_behind` says that the messages of the batch have waited for the consumer.
    pub(crate) fn new(database: &Database, is_behind: bool) -> Self {
        let coordinator = Self::idle(database);
        // One late batch is no backlog.
        let was_behind = std::mem::replace(&mut lock(&database.pace).was_behind, is_behind);
        lock(&coordinator.state).planner.traffic.is_behind = was_behind && is_behind;
        coordinator
    }

    /// Creates a coordinator for handlers whose effects are not committed.
    pub(crate) fn idle(database: &Database) -> Self {
        Self {
            writer: Writer::new(database),
            state: Mutex::default(),
            reads: SameItemReads::default(),
            next_id: 0.into(),
        }
    }

    /// Creates the turn of an event, with its `place` if its message has several.
    pub(crate) fn turn(&self, place: Option<Place>) -> Turn<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let copies = place.and_then(|place| self.tell(|planner| planner.enter(id, place)));
        let state =
            TurnState { is_provisional: copies.is_some(), copies: copies.unwrap_or_default(), ..TurnState::default() };
        Turn { coordinator: self, id, state: Mutex::new(state) }
    }

    /// Waits until the planner asks for the next event of a message, although the earlier ones have not ended.
    pub(crate) async fn next_event_requested(&self, message: usize) {
        poll_fn(|context| {
            let mut state = lock(&self.state);
            if state.requested.remove(&message) {
                return Poll::Ready(());
            }
            state.listeners.insert(message, context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Notes which messages of the batch wait for the round that begins.
    pub(crate) fn begin_round(&self, later_rounds: LaterRounds) {
        lock(&self.state).planner.later_rounds = later_rounds;
    }

    /// Returns how many attempts failed because another process was writing an item, or had changed it.
    pub(crate) fn conflicts(&self) -> usize {
        self.writer.conflicts.load(Ordering::Relaxed)
    }

    /// Runs the events of `work`, and sends their transactions.
    pub(crate) async fn run<T>(&self, mut work: Pin<&mut impl Future<Output = T>>) -> T {
        let mut timer = pin!(None::<Sleep>);
        let mut transactions = FuturesUnordered::new();
        let send = |closed: ClosedGroup, deadline, span| {
            async move {
                let response = self.writer.send_group(&closed, deadline).await;
                // A read that is on its way can be older than this write.
                self.reads.clear();
                let pace = &self.writer.database.pace;
                self.writer.count_conflict(
                    self.tell(|planner| planner.sent(closed, response, &mut lock(pace), Instant::now())),
                );
            }
            .instrument(span)
        };
        let (events, responses) = (Wakes::new(), Wakes::new());
        poll_fn(|context| {
            for round in (0..MAX_ROUNDS).rev() {
                if let Some(mut context) = responses.take() {
                    while transactions.poll_next_unpin(&mut context) == Poll::Ready(Some(())) {}
                }
                self.carry_out(|closed, deadline, span| transactions.push(send(closed, deadline, span)));
                if let Some(mut context) = events.take()
                    && let Poll::Ready(output) = work.as_mut().poll(&mut context)
                {
                    return Poll::Ready(output);
                }
                // The more events have come as far as their commit, the more can fold.
                if events.is_woken() && round > 0 {
                    continue;
                }
                let is_due = timer.as_mut().as_pin_mut().is_some_and(|timer| timer.poll(context).is_ready());
                let mut state = lock(&self.state);
                if std::mem::take(&mut state.has_news) || is_due {
                    state.planner.plan(&mut lock(&self.writer.database.pace), Instant::now());
                    if is_due || state.planner.wake_at != timer.as_ref().as_pin_ref().map(|timer| timer.deadline()) {
                        timer.set(state.planner.wake_at.map(sleep_until));
                    }
                } else if !responses.is_woken() && !events.is_woken() {
                    events.sleep(context.waker());
                    responses.sleep(context.waker());
                    return Poll::Pending;
                }
                drop(state);
                self.carry_out(|closed, deadline, span| {
                    transactions.push(send(closed, deadline, span));
                    responses.wake();
                });
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    fn carry_out(&self, mut send: impl FnMut(ClosedGroup, Deadline, Span)) {
        let State { planner, waiters, requested, listeners, .. } = &mut *lock(&self.state);
        for order in planner.orders.drain(..) {
            match order {
                Order::Reply(id, reply) => {
                    if let Some(waiter) = waiters.remove(&id) {
                        _ = waiter.reply.send(reply);
                    }
                }
                Order::StartNext(message) => {
                    requested.insert(message);
                    listeners.remove(&message).into_iter().for_each(Waker::wake);
                }
                Order::Send(closed) => {
                    // A leader without a waiter has been stopped by the deadline, like all other members.
                    if let Some(leader) = waiters.get(&closed.leader) {
                        send(closed, leader.deadline, leader.span.clone());
                    }
                }
            }
        }
    }

    fn tell<T>(&self, news: impl FnOnce(&mut Planner) -> T) -> T {
        let mut state = lock(&self.state);
        state.has_news = true;
        news(&mut state.planner)
    }
}

impl Turn<'_> {
    /// Begins a run of the handler.
    pub(crate) fn begin_run(&self) -> Run {
        let mut state = lock(&self.state);
        state.checked_table = None;
        state.began = lock(&self.coordinator.state).planner.tick;
        let run = Run::new(std::mem::take(&mut state.copies), self.coordinator.reads.clone());
        state.run.replace(run.clone()).as_ref().map(Run::end);
        run
    }

    /// Notes what the run has used, when its handler has returned.
    pub(crate) fn note_sources(&self, sources: Sources) {
        lock(&self.state).sources = sources;
    }

    /// Ends the run, and returns what it has read.
    pub(crate) fn end_run(&self) -> Seen {
        lock(&self.state).run.take().as_ref().map(Run::end).unwrap_or_default()
    }

    /// Commits the transaction of the event, alone or as part of a larger one.
    pub(crate) async fn commit(&self, mut commit: Box<PendingCommit>, deadline: Deadline) -> Result<(), NotCommitted> {
        let (database, now) = (&self.coordinator.writer.database, Instant::now());
        let last_attempt = now + deadline.remaining(database.now()).saturating_sub(LAST_ATTEMPT);
        let TurnState { began, sources, .. } = *lock(&self.state);
        // Another source has no copies, so it may have hidden the write of an earlier member.
        if sources == Sources::Unknown && self.forget_provisional_run(deadline).await {
            return Err(NotCommitted::Outdated);
        }
        commit.sources = sources;
        if !self.is_provisional() {
            commit.forget_other_reads();
        }
        // The record of a refusal has none of the event's items, and would look like other work that waits for the instance.
        if !self.was_refused() {
            lock(&database.pace).arrive(commit.targets(), now);
        }
        self.wait(deadline, |planner| planner.submit(self.id, commit, began, last_attempt)).await
    }

    /// Sends the single write of the event. It does not wait for its turn, because single writes do not conflict with each other.
    pub(crate) async fn write(&self, write: &ConditionalWrite, deadline: Deadline) -> Result<(), FailedWrite> {
        debug_assert!(!self.is_provisional(), "a provisional run sends no write of its own");
        self.coordinator.writer.send_single(write, deadline).await
    }

    /// Returns whether the run was provisional, so that nothing may follow from it. The handler can then run again.
    pub(crate) async fn forget_provisional_run(&self, deadline: Deadline) -> bool {
        let is_provisional = self.is_provisional();
        if is_provisional {
            // The only order that can follow is to run again.
            _ = Box::pin(self.wait(deadline, |planner| planner.forget(self.id))).await;
        }
        is_provisional
    }

    /// Returns whether the last run has read copies, and has neither committed with its group nor been forgotten.
    pub(crate) fn is_provisional(&self) -> bool {
        lock(&self.state).is_provisional
    }

    /// Lets other events have its items, because it has no effects to commit for now.
    pub(crate) fn step_aside(&self) {
        let checked_table = self.end_run().checked_table().map(str::to_owned);
        lock(&self.state).checked_table = checked_table;
        self.coordinator.tell(|planner| planner.step_aside(self.id));
    }

    /// Returns the first checked table that was read by a run that has stepped aside, and whose reads no commit checks.
    pub(crate) fn checked_table(&self) -> Option<String> {
        lock(&self.state).checked_table.clone()
    }

    /// Returns whether the event's last commit lost against others, so that its failure is no sign of an outage.
    pub(crate) fn is_busy(&self) -> bool {
        lock(&self.state).is_busy
    }

    /// Returns the false guards of an event that has failed, if they are the cause and will probably go on.
    pub(crate) fn lasting_losses(&self) -> Option<Losses> {
        let state = lock(&self.state);
        let losses = lock(&self.coordinator.state).planner.members.get(&self.id)?.losses.clone();
        // A run that has not ended was stopped by the deadline.
        let has_given_up = state.is_busy || state.run.is_some();
        (has_given_up && losses.are_hopeless(state.sources)).then_some(losses)
    }

    fn was_refused(&self) -> bool {
        lock(&self.coordinator.state).planner.members.get(&self.id).is_some_and(|member| member.was_refused)
    }

    async fn wait(&self, deadline: Deadline, news: impl FnOnce(&mut Planner)) -> Result<(), NotCommitted> {
        let (reply, replied) = oneshot::channel();
        lock(&self.coordinator.state).waiters.insert(self.id, Waiter { reply, deadline, span: Span::current() });
        self.coordinator.tell(news);
        let reply = replied.await.unwrap_or(Reply::Run(None));
        let mut state = lock(&self.state);
        match reply {
            Reply::Run(copies) => {
                (state.is_provisional, state.copies) = (copies.is_some(), copies.unwrap_or_default());
                Err(NotCommitted::Outdated)
            }
            Reply::Finish { result, is_busy } => {
                (state.is_provisional, state.is_busy) = (false, is_busy);
                result.map_err(NotCommitted::Failed)
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.end_run();
        // Its last write can have been a single one, which the planner does not see.
        self.coordinator.reads.clear();
        lock(&self.coordinator.state).waiters.remove(&self.id);
        self.coordinator.tell(|planner| planner.leave(self.id));
    }
}

impl Database {
    /// Returns whether the process has recently had events that need no busy item.
    pub(crate) fn has_other_work(&self) -> bool {
        lock(&self.pace).has_other_work(Instant::now())
    }
}
