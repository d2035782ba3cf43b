use std::io::{self, Write};
use std::sync::{Arc, Mutex, OnceLock};

use oncebox::telemetry::subscriber;
use serde_json::Value;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Subscriber};

/// Gives this thread a subscriber until the guard is dropped, whatever the tests in other threads do.
pub fn subscribe_thread(subscriber: impl Subscriber + Send + Sync) -> DefaultGuard {
    // While only one subscriber exists, tracing lets a thread without it disable a log statement for all threads.
    static SECOND: OnceLock<Dispatch> = OnceLock::new();
    SECOND.get_or_init(|| Dispatch::new(NoSubscriber::new()));
    tracing::subscriber::set_default(subscriber)
}

/// The log lines of a test.
#[derive(Clone, Default)]
pub struct Capture(Arc<Mutex<Vec<u8>>>);

impl Capture {
    /// Captures the log of this thread until the guard is dropped, with `levels` as in `RUST_LOG`.
    pub fn start(levels: &str) -> (Self, DefaultGuard) {
        let capture = Self::default();
        let writer = capture.clone();
        let guard = subscribe_thread(subscriber(levels, move || writer.clone()));
        (capture, guard)
    }

    /// Returns everything that was logged.
    pub fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }

    /// Returns the lines with this message.
    pub fn with_message(&self, message: &str) -> Vec<Value> {
        let text = self.text();
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        lines.filter(|line| line["message"] == message).collect()
    }
}

impl Write for Capture {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
