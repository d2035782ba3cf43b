//! Stops a run that has made a harmful [`Mistake`], so that nothing is written or sent.
//!
//! A check only calls [`Mistake::report`], wherever the facts are. The report waits in the current *scope*: that of an event, a
//! request, a commit or the wiring. Code that is about to write or send asks for [`Stop::current`] first, and gives up if there is one.
//!
//! A report stays silent until its stop is [raised](Stop::raise). So a provisional run, a duplicate and a repeated request, whose
//! results do not depend on the mistake, can [forget](Stop::take) it.

use std::cell::RefCell;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use futures::future::LocalBoxFuture;

use super::Mistake;
use super::kinds::Severity;
use super::report::Reporter;
use crate::support::scoped::Scope;

/// A loop can make a mistake any number of times, and its first reports are enough to find it.
const MAX_REPORTS: usize = 8;

tokio::task_local! {
    static WAITING: RefCell<Vec<Report>>;
}

/// A mistake that its function does not allow.
#[derive(Clone)]
struct Report {
    reporter: Arc<Reporter>,
    mistake: Mistake,
    /// The cause and the remedy.
    message: String,
}

/// The mistakes that stop a run. Its text has the name, the cause and the remedy of each.
#[derive(Clone)]
pub(crate) struct Stop(Vec<Report>);

impl Mistake {
    /// Reports this mistake, which stops the current run unless it is allowed or a warning. `what` says what the code
    /// did, and contains no payload.
    #[cold]
    pub(crate) fn report(self, what: impl Display) {
        let Some(report) = self.unless_allowed(&what) else { return };
        match self.severity() {
            Severity::Stop => report.keep(),
            Severity::Alarm | Severity::Warning => report.warn(),
        }
    }

    /// Reports a stop whose case has a second remedy.
    #[cold]
    pub(crate) fn report_with_alternative(self, what: impl Display, alternative: &str) {
        if let Some(report) = self.unless_allowed(&what) {
            Report { message: format!("{} {alternative}", report.message), ..report }.keep();
        }
    }

    /// Reports a case of this mistake that does no harm, and so stops nothing.
    #[cold]
    pub(crate) fn warn(self, what: impl Display) {
        self.unless_allowed(&what).inspect(Report::warn);
    }

    fn unless_allowed(self, what: &dyn Display) -> Option<Report> {
        let reporter = Some(Reporter::current()).filter(|reporter| !reporter.allows(self))?;
        Some(Report { reporter, mistake: self, message: format!("{what}. {}", self.remedy()) })
    }
}

impl Reporter {
    /// Takes the reports of a part of the wiring, which can run without an `Env`, and returns what stops the start.
    pub(crate) fn catch(self: &Arc<Self>, work: impl FnOnce()) -> Option<Stop> {
        self.sync_scope(|| Stop::catch(work).1)
    }
}

impl Report {
    /// Keeps the report for the current scope. Without one, as in a spawned task, there is nothing that it could stop.
    fn keep(self) {
        let is_kept = WAITING.try_with(|waiting| {
            let mut waiting = waiting.borrow_mut();
            if waiting.len() < MAX_REPORTS && waiting.iter().all(|other| other.message != self.message) {
                waiting.push(self.clone());
            }
        });
        if is_kept.is_err() {
            self.warn();
        }
    }

    fn warn(&self) {
        self.reporter.publish(self.mistake, &self.message, false);
    }
}

/// A scope that begins with the mistakes of its caller. Those that have stopped nothing at its end, as in a route that only
/// reads, are warnings.
pub(crate) struct MistakeScope {
    reporter: Arc<Reporter>,
    waiting: Vec<Report>,
}

impl MistakeScope {
    pub(crate) fn new(reporter: &Arc<Reporter>) -> Self {
        Self { reporter: Arc::clone(reporter), waiting: Stop::current().map_or_else(Vec::new, |stop| stop.0) }
    }
}

impl Scope for MistakeScope {
    fn enter(&mut self, step: &mut dyn FnMut() -> bool) {
        let waiting = RefCell::new(std::mem::take(&mut self.waiting));
        let step = || {
            if step() {
                Stop::take().iter().flat_map(|stop| &stop.0).for_each(Report::warn);
            }
            WAITING.with(RefCell::take)
        };
        self.waiting = self.reporter.sync_scope(|| WAITING.sync_scope(waiting, step));
    }

    fn around<'a>(&mut self, work: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, ()> {
        Box::pin(self.reporter.scope(WAITING.scope(std::mem::take(&mut self.waiting).into(), work)))
    }
}

impl Stop {
    /// Gives the work of one event a scope, which no mistake of its batch reaches.
    pub(crate) fn scope_of_event<F: Future>(work: F) -> impl Future<Output = F::Output> {
        WAITING.scope(RefCell::default(), work)
    }

    /// Runs `work` in a scope of its own, and also returns its stop.
    pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> (T, Option<Self>) {
        WAITING.sync_scope(RefCell::default(), || (work(), Self::take()))
    }

    /// Returns the stop of the current scope, if its run must not write or send.
    pub(crate) fn current() -> Option<Self> {
        Self::of(|waiting| waiting.borrow().clone())
    }

    /// Removes the stop from the current scope. It is forgotten unless the caller raises it.
    pub(crate) fn take() -> Option<Self> {
        Self::of(RefCell::take)
    }

    /// Makes this the stop of the current scope.
    pub(crate) fn put_back(self) {
        self.0.into_iter().for_each(Report::keep);
    }

    /// Logs the mistakes and counts them for the alarm, because they have decided a result. Returns the text of that error.
    pub(crate) fn raise(self) -> String {
        self.0.iter().for_each(|report| report.reporter.publish(report.mistake, &report.message, true));
        self.to_string()
    }

    fn of(reports: impl FnOnce(&RefCell<Vec<Report>>) -> Vec<Report>) -> Option<Self> {
        WAITING.try_with(reports).ok().filter(|reports| !reports.is_empty()).map(Self)
    }
}

impl Display for Stop {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("stopped by")?;
        self.0
            .iter()
            .try_for_each(|Report { mistake, message, .. }| write!(f, " mistake {}: {message}", mistake.name()))
    }
}
