//! Tells the author of a function about a [`Mistake`], with a log line and, if it has stopped a run, a metric.
//!
//! A check often has no handle of its function, as in `Response::header`. Each function therefore has a [`Reporter`] in its
//! `Database`, and makes it the current one while it works. A test or a simulation can then run many functions in one process.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use super::Mistake;
use super::kinds::Severity;
use crate::support::sync::lock;
use crate::telemetry::{MISTAKES, Metrics};

/// The setting that lists the names of allowed mistakes.
pub(crate) const ALLOW_MISTAKES: &str = "ALLOW_MISTAKES";

/// The same line is logged once in this time.
const LOG_PERIOD: Duration = Duration::from_secs(60);
/// Different lines that one kind of mistake can log in a period.
const MAX_LINES: usize = 5;

tokio::task_local! {
    static CURRENT: Arc<Reporter>;
}

/// Takes the reports of code that has no current reporter, such as a task that a handler has spawned.
static OF_PROCESS: OnceLock<Arc<Reporter>> = OnceLock::new();

static ALLOWED_BY_ENVIRONMENT: LazyLock<u64> =
    LazyLock::new(|| bits(&std::env::var(ALLOW_MISTAKES).unwrap_or_default()));

impl Mistake {
    pub(crate) fn is_allowed(self) -> bool {
        Reporter::current().allows(self)
    }

    /// Returns why a list of names cannot be allowed, if it has an unknown one.
    pub(crate) fn problem_of(list: &str) -> Option<String> {
        let unknown = names(list).find(|name| Self::named(name).is_none())?;
        let known: Vec<&str> = Self::ALL.iter().map(|mistake| mistake.name()).collect();
        Some(format!("has the unknown name {unknown:?}; the mistakes are {}", known.join(", ")))
    }

    fn named(name: &str) -> Option<Self> {
        let name = name.replace('_', "-");
        Self::ALL.iter().copied().find(|mistake| mistake.name().eq_ignore_ascii_case(&name))
    }

    fn bit(self) -> u64 {
        const { assert!(Self::ALL.len() <= u64::BITS as usize) };
        1 << self as u32
    }
}

/// Splits a list as people write it: `a,b`, `a b` or `["a", "b"]`.
fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(|char: char| !char.is_alphanumeric() && !"-_".contains(char)).filter(|name| !name.is_empty())
}

fn bits(list: &str) -> u64 {
    names(list).filter_map(Mistake::named).fold(0, |bits, mistake| bits | mistake.bit())
}

/// The reports of one function.
#[derive(Debug)]
pub(crate) struct Reporter {
    allowed: AtomicU64,
    /// Whether [`ReporterState::uncounted`] has entries, so that an invocation without a report takes no lock.
    has_uncounted: AtomicBool,
    state: Mutex<ReporterState>,
    log: Option<MistakeLog>,
}

#[derive(Debug, Default)]
struct ReporterState {
    /// The lines of the last [`LOG_PERIOD`].
    logged: Vec<(Mistake, String, Instant)>,
    /// The reports that no metric has yet.
    uncounted: Vec<(Mistake, usize)>,
}

impl Default for Reporter {
    fn default() -> Self {
        Self {
            allowed: (*ALLOWED_BY_ENVIRONMENT).into(),
            has_uncounted: false.into(),
            state: Mutex::default(),
            log: None,
        }
    }
}

impl Reporter {
    /// Creates a reporter that also adds its reports to `log`.
    pub(crate) fn with_log(log: &MistakeLog) -> Self {
        Self { log: Some(log.clone()), ..Self::default() }
    }

    /// Allows the mistakes in a list of names.
    pub(crate) fn allow(&self, list: &str) {
        self.allowed.fetch_or(bits(list), Ordering::Relaxed);
    }

    /// Makes this the reporter of everything in the process that has no other one.
    pub(crate) fn serve_process(self: &Arc<Self>) {
        OF_PROCESS.get_or_init(|| Arc::clone(self));
    }

    /// Takes the reports of `work`.
    pub(super) fn scope<F: Future>(self: &Arc<Self>, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(Arc::clone(self), work)
    }

    /// Takes the reports of `work`.
    pub(super) fn sync_scope<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Arc::clone(self), work)
    }

    pub(super) fn current() -> Arc<Self> {
        CURRENT.try_with(Arc::clone).unwrap_or_else(|_| Arc::clone(OF_PROCESS.get_or_init(Arc::default)))
    }

    pub(crate) fn allows(&self, mistake: Mistake) -> bool {
        let allowed_by_log = self.log.as_ref().map_or(0, |log| lock(&log.0).allowed);
        (self.allowed.load(Ordering::Relaxed) | allowed_by_log) & mistake.bit() != 0
    }

    /// Logs a report, and counts it for the alarm if it `has_stopped` a run or is an alarm.
    pub(super) fn publish(&self, mistake: Mistake, message: &str, has_stopped: bool) {
        let name = mistake.name();
        if let Some(log) = &self.log {
            log.add(name, message, has_stopped);
        }
        let is_counted = has_stopped || mistake.severity() == Severity::Alarm;
        let is_logged = lock(&self.state).add(mistake, message, is_counted);
        self.has_uncounted.store(true, Ordering::Relaxed);
        if !is_logged {
            return;
        }
        if tracing::event_enabled!(target: MISTAKES, tracing::Level::WARN) {
            tracing::warn!(target: MISTAKES, mistake = name, "{message}");
        } else if self.log.is_none() {
            // The program's own subscriber would hide the line.
            eprintln!("{}", serde_json::json!({ "level": "WARN", "mistake": name, "message": message }));
        }
    }

    /// Shows a test an alarm that is no [`Mistake`], because no code can allow it.
    #[cfg(feature = "router")]
    pub(crate) fn add_to_log(&self, name: &'static str, message: &str) {
        if let Some(log) = &self.log {
            log.add(name, message, false);
        }
    }

    /// Emits the metric of the reports so far.
    pub(crate) fn emit_metrics(&self, now: impl Fn() -> Timestamp) {
        if !self.has_uncounted.swap(false, Ordering::Relaxed) {
            return;
        }
        let uncounted = std::mem::take(&mut lock(&self.state).uncounted);
        for (mistake, count) in uncounted {
            count_for_alarm(mistake.name(), count, now());
        }
    }
}

/// Emits the metric that the alarm of mistakes watches. It has no dimension, so that one alarm covers all functions.
pub(crate) fn count_for_alarm(name: &'static str, count: usize, now: Timestamp) {
    let mut metrics = Metrics::new("mistakes reported", "mistake", name).without_dimension();
    metrics.count("Mistakes", count);
    metrics.emit(now);
}

impl ReporterState {
    /// Counts a report that `is_counted` for the alarm, and returns whether to log it.
    fn add(&mut self, mistake: Mistake, message: &str, is_counted: bool) -> bool {
        match self.uncounted.iter_mut().find(|(kind, _)| *kind == mistake) {
            _ if !is_counted => {}
            Some((_, count)) => *count += 1,
            None => self.uncounted.push((mistake, 1)),
        }
        self.logged.retain(|(.., time)| time.elapsed() < LOG_PERIOD);
        let lines = || self.logged.iter().filter(|(kind, ..)| *kind == mistake);
        let is_logged = lines().count() < MAX_LINES && lines().all(|(_, line, _)| line != message);
        if is_logged {
            self.logged.push((mistake, message.to_owned(), Instant::now()));
        }
        is_logged
    }
}

/// Collects the reports of the functions of a test or a simulation. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct MistakeLog(Arc<Mutex<Collected>>);

#[derive(Debug, Default)]
struct Collected {
    allowed: u64,
    reports: Vec<(&'static str, String)>,
    /// The names of the mistakes that have stopped a run.
    stops: Vec<&'static str>,
}

impl MistakeLog {
    /// Creates an empty log.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether the mistake with this name is only a warning, which triggers no alarm.
    #[must_use]
    pub fn is_warning(name: &str) -> bool {
        Mistake::named(name).is_some_and(|mistake| mistake.severity() == Severity::Warning)
    }

    /// Returns why a list of names cannot be allowed, if it has an unknown one.
    #[must_use]
    pub fn problem_of(list: &str) -> Option<String> {
        Mistake::problem_of(list)
    }

    /// Allows exactly these mistakes in all functions, as the environment variable `ALLOW_MISTAKES` does.
    pub fn allow(&self, list: &str) {
        lock(&self.0).allowed = bits(list);
    }

    /// Returns the name of each mistake that was reported, once.
    #[must_use]
    pub fn names(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (name, _) in &lock(&self.0).reports {
            if !names.contains(name) {
                names.push(*name);
            }
        }
        names
    }

    /// Returns name and message of each different report.
    #[must_use]
    pub fn reports(&self) -> Vec<(&'static str, String)> {
        lock(&self.0).reports.clone()
    }

    /// Returns the name of each mistake that has blocked a commit, once.
    #[must_use]
    pub fn stops(&self) -> Vec<&'static str> {
        lock(&self.0).stops.clone()
    }

    fn add(&self, name: &'static str, message: &str, has_stopped: bool) {
        let Collected { reports, stops, .. } = &mut *lock(&self.0);
        if has_stopped && !stops.contains(&name) {
            stops.push(name);
        }
        if reports.iter().all(|(_, known)| known != message) {
            reports.push((name, message.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_line_is_logged_once_a_minute_and_every_report_is_counted() {
        let mut state = ReporterState::default();
        let logged = |state: &mut ReporterState, texts: usize| {
            (0..100).filter(|number| state.add(Mistake::UnguardedPut, &(number % texts).to_string(), true)).count()
        };
        assert_eq!(logged(&mut state, 1), 1);
        assert_eq!(logged(&mut state, 100), MAX_LINES - 1);
        assert!(state.add(Mistake::GuardDropped, "0", true));
        tokio::time::sleep(LOG_PERIOD).await;
        assert_eq!(logged(&mut state, 2), 2);
        assert_eq!(state.uncounted, [(Mistake::UnguardedPut, 300), (Mistake::GuardDropped, 1)]);
    }

    #[test]
    fn a_list_of_names_is_read_as_people_write_it() {
        let both = Mistake::BodyCut.bit() | Mistake::GuardDropped.bit();
        for list in ["body-cut,guard-dropped", " body-cut; guard-dropped\r\n", r#"["BODY_CUT", "guard-dropped",]"#] {
            assert_eq!((bits(list), Mistake::problem_of(list)), (both, None), "{list}");
        }
        assert!(Mistake::problem_of("body-cut,bodycut").unwrap().contains("\"bodycut\""));
    }
}
