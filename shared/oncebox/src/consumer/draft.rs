//! What a [`Builder`](super::Builder) has collected, and the checks of that. It has no type parameter, so only the library compiles it.

use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::apply::Processor;
use super::batch::Inner;
use super::config::DEFAULT_RETRY_HOURS;
use super::handler::{AnyHandler, Handlers};
use super::schedule::retry_delay;
use super::unhandled::Unhandled;
use super::{BuildError, Consumer, Queue};
use crate::config::Reader;
use crate::decode::Decoders;
use crate::dynamodb::Database;
use crate::engine::Committer;
use crate::inbox::spans::Spans;
use crate::inbox::{Retention, days, name_problem};

pub(super) const DEFAULT_RETRY_WINDOW: Duration = Duration::from_secs(DEFAULT_RETRY_HOURS as u64 * 3600);

/// It is `pub` because a sealed trait names it.
#[derive(derive_more::Debug)]
#[debug("Draft({:?})", inner.processor.committer.consumer)]
pub struct Draft {
    pub(super) inner: Inner,
    pub(super) needs_inbox: bool,
    pub(super) forgets: bool,
    pub(super) needs_on_unhandled: bool,
    pub(super) needs_provider: bool,
    pub(super) can_call: bool,
    pub(super) is_without_inbox: bool,
    /// What the setters have found wrong.
    pub(super) early_mistakes: Vec<BuildError>,
    pub(super) queue: Option<Arc<dyn Queue>>,
}

impl Draft {
    pub(super) fn new(name: String, database: Database) -> Self {
        let retention = Retention::default();
        let committer = Committer {
            consumer: name,
            database,
            inbox: None,
            inbox_window: retention.inbox_window(),
            items_only: false,
            measured_items: Arc::default(),
            outbox: None,
            timers: None,
            restore_spans: Spans::default(),
            #[cfg(feature = "fault-injection")]
            sabotage: crate::support::fault::Sabotage::default(),
        };
        let processor = Processor {
            committer,
            decoders: Decoders::default(),
            handlers: Handlers::new(),
            unhandled: Unhandled::default(),
            quarantine: None,
            retention,
            retry_window: DEFAULT_RETRY_WINDOW,
            raised_window: None,
            max_receive_count: None,
            #[cfg(feature = "http")]
            calls: super::calls::Calls::default(),
        };
        Self {
            inner: Inner { processor, concurrency: 64, largest_batch: 0.into(), history: Mutex::default() },
            needs_inbox: false,
            forgets: false,
            needs_on_unhandled: false,
            needs_provider: false,
            can_call: false,
            is_without_inbox: false,
            early_mistakes: Vec::new(),
            queue: None,
        }
    }

    pub(super) fn add_handler(&mut self, event_type: &'static str, version: u32, handler: Box<dyn AnyHandler>) {
        let versions = self.inner.processor.handlers.entry(event_type).or_default();
        if versions.insert(version, handler).is_some() {
            let consumer = self.inner.processor.committer.consumer.clone();
            self.early_mistakes.push(BuildError::DuplicateHandler { consumer, event_type, version });
        }
    }

    pub(super) fn check(&mut self) -> Result<(), BuildError> {
        self.mistakes().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns everything that keeps the consumer from working, and chooses the table of pending calls.
    fn mistakes(&mut self) -> Vec<BuildError> {
        let processor = &mut self.inner.processor;
        let name = processor.committer.consumer.clone();
        let consumer = || name.clone();
        let mut mistakes = Vec::new();
        mistakes.extend(name_problem(&name).map(|problem| BuildError::InvalidName { name: consumer(), problem }));
        mistakes.append(&mut self.early_mistakes);
        if processor.handlers.is_empty() {
            mistakes.push(BuildError::NoHandler(consumer()));
        }
        if let Some(problem) = processor.decoders.problem() {
            mistakes.push(BuildError::Decoder { consumer: consumer(), problem });
        }
        if let Some(count) = processor.max_receive_count {
            let fits =
                retry_delay::check_receive_count(processor.retry_window, days(processor.retention.queue), count.get());
            mistakes.extend(fits.err().map(|problem| BuildError::RetryWindow { consumer: consumer(), problem }));
        }
        if let Some(problem) = processor.committer.restore_spans.problem() {
            mistakes.push(BuildError::RestoreSpan { consumer: consumer(), problem });
        }
        if self.needs_inbox && processor.committer.inbox.is_none() {
            mistakes.push(BuildError::NoInbox(consumer()));
        }
        if let (true, Err(window)) = (self.forgets, processor.retention.check()) {
            mistakes.push(BuildError::InboxWindow { consumer: consumer(), window });
        }
        #[cfg(feature = "http")]
        if self.needs_provider && processor.calls.providers.is_empty() {
            mistakes.push(BuildError::NoProvider(consumer()));
        } else if let Err(problem) = processor.calls.finish(self.can_call) {
            mistakes.push(BuildError::Calls { consumer: consumer(), problem });
        }
        if self.needs_on_unhandled && processor.unhandled.advance.is_none() {
            mistakes.push(BuildError::NoOnUnhandled(consumer()));
        }
        if processor.committer.outbox.is_some() {
            mistakes.extend(self.stop_of(|| self.inner.processor.decoders.report_uninherited_extensions()));
        }
        #[cfg(feature = "http")]
        mistakes.extend(self.stop_of(|| self.inner.processor.calls.report_replaced_settings()));
        mistakes
    }

    /// Returns the error of a check that reports a mistake which the function does not allow.
    pub(super) fn stop_of(&self, check: impl FnOnce()) -> Option<BuildError> {
        let Committer { consumer, database, .. } = &self.inner.processor.committer;
        let stop = database.reporter.catch(check)?.to_string();
        Some(BuildError::Stopped { consumer: consumer.clone(), stop })
    }

    /// Adds every mistake to those of the settings. One that a setting causes is named once, after that setting.
    pub(crate) fn report_mistakes(&mut self, settings: &mut Reader) {
        let processor = &self.inner.processor;
        // Single writes work without an inbox, but only under preconditions, so that must be chosen by name.
        let wants_inbox = !self.is_without_inbox && (self.needs_inbox || !processor.committer.items_only);
        if wants_inbox && processor.committer.inbox.is_none() {
            settings.string("INBOX_TABLE");
        }
        #[cfg(feature = "http")]
        if self.can_call && processor.calls.table.is_none() && processor.calls.providers.is_empty() {
            settings.string("PENDING_CALLS_TABLE");
        }
        for mistake in self.mistakes() {
            let setting = match mistake {
                BuildError::NoInbox(_) => Some("INBOX_TABLE"),
                BuildError::InboxWindow { .. } => Some("INBOX_WINDOW_DAYS"),
                BuildError::Calls { .. } => Some("PENDING_CALLS_TABLE"),
                _ => None,
            };
            if !setting.is_some_and(|setting| settings.has_problem(setting)) {
                settings.add(mistake.to_string());
            }
        }
    }

    /// Returns the consumer, whose type parameter only names the state for its user.
    pub(crate) fn finish<T>(mut self) -> Consumer<T> {
        self.inner.processor.open_tables();
        Consumer { inner: Arc::new(self.inner), queue: self.queue, state: PhantomData }
    }
}
