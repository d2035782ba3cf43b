//! Catches the metrics that the library emits on this thread.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Once;

use oncebox::telemetry::METRICS;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

thread_local! {
    static LINES: RefCell<String> = const { RefCell::new(String::new()) };
}

struct Catcher;

pub(crate) fn install() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| tracing::subscriber::set_global_default(Catcher).unwrap());
}

/// Returns these counters, and forgets all metrics.
pub(crate) fn take<const N: usize>(names: [&str; N]) -> [usize; N] {
    let lines = LINES.take();
    let number = |rest: &str| rest.split([',', '}']).next().unwrap().parse::<usize>().unwrap();
    names.map(|name| lines.split(&format!("\"{name}\":")).skip(1).map(number).sum())
}

impl Subscriber for Catcher {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == METRICS
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut Self);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

impl Visit for Catcher {
    fn record_str(&mut self, _: &Field, line: &str) {
        LINES.with_borrow_mut(|lines| lines.push_str(line));
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}
