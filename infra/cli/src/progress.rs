//! Shows the progress of long work, on the terminal or in the browser that waits for it, and notices when it is to end.

use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::task::JoinHandle;

use crate::layout::for_stderr;
use crate::text::text;
use crate::wording;

/// How often a browser gets the progress, and how long it waits for the first.
const INTERVAL: Duration = Duration::from_millis(500);
/// How often a long read prints a line, if no terminal shows its counter.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Draws all bars. Two that drew themselves at the same time would leave a line behind.
static TERMINAL: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

tokio::task_local! {
    static BROWSER: Arc<Browser>;
}

/// A browser that waits for the work.
#[derive(Default)]
struct Browser {
    bars: Mutex<Vec<ProgressBar>>,
    is_gone: AtomicBool,
}

/// How far the work is.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) text: String,
    /// What is done and the total, if the total is known.
    pub(crate) share: Option<(u64, u64)>,
}

/// Does work for a browser. `show` gets the progress, and returns whether the browser still waits.
pub(crate) async fn for_browser<T>(work: impl Future<Output = T>, show: impl Fn(Progress) -> bool) -> T {
    let browser = Arc::new(Browser::default());
    let mut work = pin!(BROWSER.scope(Arc::clone(&browser), work));
    loop {
        match tokio::time::timeout(INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => browser.is_gone.store(!show(browser.progress()), Ordering::Relaxed),
        }
    }
}

impl Browser {
    fn progress(&self) -> Progress {
        let mut bars = self.bars.lock().unwrap_or_else(PoisonError::into_inner);
        bars.retain(|bar| !bar.is_finished());
        let texts = bars.iter().map(|bar| match bar.length() {
            Some(length) => format!("{} of {length} done. The work stops if you leave this page.", bar.position()),
            None => format!("Reading {}: {}{}", bar.message(), bar.position(), bar.prefix()),
        });
        let share = bars.iter().find_map(|bar| Some((bar.position(), bar.length()?)));
        Progress { text: texts.collect::<Vec<_>>().join(", "), share }
    }
}

/// Shows what is being read, and how much of it.
pub(crate) fn reading(what: &str) -> ProgressBar {
    let bar = bar(None, "{spinner} {msg}: {pos}{prefix}").with_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// Shows how many rows were read and the remaining time, until it is dropped.
pub(crate) struct RowCounter {
    bar: ProgressBar,
    /// When the next line is due, from the start.
    next_line: Duration,
}

impl RowCounter {
    pub(crate) fn new(what: &str) -> Self {
        Self { bar: reading(what), next_line: LINE_INTERVAL }
    }

    /// `expected` is an estimate of all rows, or 0.
    pub(crate) fn show(&mut self, rows: usize, expected: usize) {
        let (bar, elapsed) = (&self.bar, self.bar.elapsed());
        bar.set_position(u64::try_from(rows).unwrap_or(u64::MAX));
        bar.set_prefix(remainder(rows, expected, elapsed));
        if bar.is_hidden() && elapsed >= self.next_line {
            note(&format!("reading {}: {rows}{}", bar.message(), bar.prefix()));
            self.next_line = elapsed + LINE_INTERVAL;
        }
    }
}

impl Drop for RowCounter {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// Describes what is left to read, unless the table has outgrown the estimate.
fn remainder(rows: usize, expected: usize, elapsed: Duration) -> String {
    if !(1..expected).contains(&rows) {
        return String::new();
    }
    let seconds = elapsed.as_secs_f64() * (expected - rows) as f64 / rows as f64;
    format!(" of about {expected}, {} left", wording::seconds(seconds))
}

/// Prints a line that stays, unless the work is for a browser.
pub(crate) fn note(text: &str) {
    if BROWSER.try_with(|_| ()).is_err() {
        TERMINAL.suspend(|| eprintln!("{}", for_stderr(&text!("note: {text}"))));
    }
}

/// Shows how much of `total` is done.
pub(crate) fn working(total: usize) -> ProgressBar {
    bar(Some(u64::try_from(total).unwrap_or(u64::MAX)), "{bar:40} {pos} of {len}, {per_sec}, done in {eta}{msg}")
}

fn bar(length: Option<u64>, template: &str) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(length, ProgressDrawTarget::hidden());
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    let Ok(browser) = BROWSER.try_with(Arc::clone) else { return TERMINAL.add(bar) };
    browser.bars.lock().unwrap_or_else(PoisonError::into_inner).push(bar.clone());
    bar
}

/// Notices Ctrl-C, or that the browser has gone, so that work can end between two messages.
#[derive(Debug)]
pub(crate) struct Interruption(JoinHandle<io::Result<()>>);

impl Interruption {
    pub(crate) fn watch() -> Self {
        Self(tokio::spawn(tokio::signal::ctrl_c()))
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.0.is_finished() || BROWSER.try_with(|browser| browser.is_gone.load(Ordering::Relaxed)).unwrap_or(false)
    }
}

impl Drop for Interruption {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_from_the_speed_so_far() {
        let texts = [0, 100, 2000].map(|rows| remainder(rows, 1000, Duration::from_secs(60)));
        assert_eq!(texts, ["", " of about 1000, 9 min left", ""]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_browser_sees_the_progress_and_ends_the_work_by_leaving() {
        let shown = Mutex::new(Vec::new());
        let work = async {
            let (bar, interruption) = (working(9), Interruption::watch());
            while !interruption.is_requested() {
                bar.inc(1);
                tokio::time::sleep(INTERVAL * 2).await;
            }
            bar.position()
        };
        let show = |progress: Progress| {
            shown.lock().unwrap().push(progress.text);
            shown.lock().unwrap().len() < 3
        };
        assert_eq!(for_browser(work, show).await, 2);
        assert!(shown.lock().unwrap()[0].starts_with("1 of 9 done."), "{shown:?}");
    }
}
