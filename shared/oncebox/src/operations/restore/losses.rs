//! The writes that a restore has lost, and that no redo brings back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;

use super::resent::Resent;
use super::timing::NEAR;
use super::{Lost, Restore, Spans};
use crate::dynamodb::{Database, Item, StoreError};
use crate::event::Envelope;
use crate::inbox::{InboxTable, Loss, Receipt, checksum};
use crate::operations::StoredEvent;

/// A commit that the restored tables lack or may lack, and that the command cannot redo.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LostWrite {
    /// The consumer, the name of the API, or the source of the event.
    pub writer: String,
    /// The key of a consumer's event, `{client}#{Idempotency-Key}` of a request, or the id of the event that it has emitted.
    pub key: String,
    /// `{aggregate type}#{aggregate id}` of the emitted event.
    pub aggregate: Option<String>,
    /// When its transaction was built.
    pub at: Timestamp,
    /// The end of the span that has lost it.
    pub span_end: Timestamp,
    /// Whether the restored tables may have it after all.
    pub is_at_edge: bool,
    /// Whether an earlier event of its aggregate is still lost. Its redo could undo this write, if the operator has repeated it.
    pub follows_lost_event: bool,
    /// Whether an earlier event of its aggregate is lost, or was redone.
    pub follows_event: bool,
    /// The checksum of its aggregate.
    of: Option<u32>,
}

impl LostWrite {
    /// Returns the commit that has emitted a kept event, if it is lost. The event must be of a producer with these spans, whose
    /// commits take at most `timeout`.
    #[must_use]
    pub fn of_event(event: &StoredEvent, (spans, timeout): (&Spans, Duration)) -> Option<Self> {
        let at = Timestamp::from_millisecond(event.created_at).ok()?;
        let span_end = spans.end_of_loss(at, timeout)?;
        // The row of a fired timer has another id than its event, and no write of the producer comes with it.
        let envelope = Envelope::parse(&event.body).ok().filter(|envelope| event.event_id.starts_with(&envelope.id))?;
        let (aggregate, of) = (Some(event.aggregate.clone()), Some(checksum(&[&event.aggregate])));
        Some(Self {
            writer: envelope.source,
            key: envelope.id,
            aggregate,
            at,
            span_end,
            is_at_edge: spans.is_at_edge(at, timeout),
            follows_lost_event: false,
            follows_event: false,
            of,
        })
    }

    /// Returns the idempotent requests of all APIs that these spans have lost. This reads the whole inbox.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the inbox cannot be read.
    pub async fn requests(
        database: &Database,
        inbox: &InboxTable,
        (spans, timeout): (&Spans, Duration),
    ) -> Result<Vec<Self>, StoreError> {
        let mut lost = BTreeMap::new();
        let note = |row: &Item| {
            // A layout can have two rows for each request.
            let request = Self::of_request(row, inbox, (spans, timeout));
            lost.extend(request.map(|one| ((one.writer.clone(), one.key.clone()), one)));
        };
        scan(database, inbox, note).await?;
        Ok(lost.into_values().collect())
    }

    /// Returns the idempotent request of a row of the inbox, if these spans have lost it.
    #[must_use]
    pub fn of_request(row: &Item, inbox: &InboxTable, (spans, timeout): (&Spans, Duration)) -> Option<Self> {
        let (api, key) = inbox.request_of(row)?;
        Some(Self::of_row(api, key, &spans.loss(row, timeout)?))
    }

    /// Returns the event of a row of the inbox, if an operator has discarded it finally within these spans. It stays discarded, but
    /// the restored tables lack what the operator has then written by hand.
    #[must_use]
    pub fn of_discard(
        row: &Item,
        inbox: &InboxTable,
        consumer: &str,
        (spans, timeout): (&Spans, Duration),
    ) -> Option<Self> {
        let key = inbox.event_of(row, consumer).filter(|_| Receipt::is_discard(row))?;
        Some(Self::of_row(consumer.to_owned(), key, &spans.covering(row, timeout)?))
    }

    fn of_row(writer: String, key: String, Loss { commit, receipt, is_certain, .. }: &Loss) -> Self {
        let first = receipt.as_ref().and_then(|receipt| receipt.earlier.first()).unwrap_or(commit);
        Self {
            writer,
            key,
            aggregate: None,
            at: Timestamp::from_microsecond(first.at).unwrap_or_default(),
            span_end: Timestamp::from_millisecond(commit.until).unwrap_or_default(),
            is_at_edge: !is_certain,
            follows_lost_event: false,
            follows_event: false,
            of: receipt.as_ref().and_then(|receipt| receipt.of),
        }
    }
}

/// Collects the inbox rows of a consumer whose messages a restore has not found. One scan can feed those of all consumers.
#[derive(Debug)]
pub struct UnmatchedRows<'a> {
    restore: &'a Restore,
    inbox: &'a InboxTable,
    consumer: &'a str,
    spans: &'a Spans,
    timeout: Duration,
    lost: BTreeMap<String, LostWrite>,
    /// The events that are not lost, although a second row can say so. A redo does not replace the row of an earlier layout.
    kept: BTreeSet<String>,
    resent: Vec<Resent>,
}

impl<'a> UnmatchedRows<'a> {
    /// Begins without rows. Call it after [`Restore::find`].
    #[must_use]
    pub fn new(
        restore: &'a Restore,
        inbox: &'a InboxTable,
        consumer: &'a str,
        (spans, timeout): (&'a Spans, Duration),
    ) -> Self {
        let (lost, kept, resent) = Default::default();
        Self { restore, inbox, consumer, spans, timeout, lost, kept, resent }
    }

    /// Checks an item of the table. The items can come in any order.
    pub fn note(&mut self, row: &Item) {
        let is_unmatched = |key: &String| !self.restore.found.contains(&(self.consumer.to_owned(), key.clone()));
        let Some(key) = self.inbox.event_of(row, self.consumer).filter(is_unmatched) else { return };
        if self.spans.has_marked(row) {
            self.resent.extend(self.restore.resent(self.consumer, &key, row));
            self.kept.extend(self.inbox.can_have_two_rows().then_some(key));
        } else if let Some(loss) = self.spans.loss(row, self.timeout) {
            self.lost.insert(key.clone(), LostWrite::of_row(self.consumer.to_owned(), key, &loss));
        }
    }

    /// Returns the events that are still lost, and those that the consumer has redone.
    #[must_use]
    pub fn finish(self) -> (Vec<LostWrite>, Vec<Resent>) {
        let lost = self.lost.into_values().filter(|lost| !self.kept.contains(&lost.key));
        (lost.collect(), self.restore.list_resent(self.resent))
    }
}

impl Restore {
    /// Returns the keys of [`missing_events`](Self::missing_events).
    ///
    /// # Errors
    /// Returns [`StoreError`] if the inbox cannot be read.
    pub async fn without_message(
        &self,
        database: &Database,
        inbox: &InboxTable,
        consumer: &str,
        (spans, timeout): (&Spans, Duration),
    ) -> Result<BTreeSet<String>, StoreError> {
        let missing = self.missing_events(database, inbox, consumer, (spans, timeout)).await?;
        Ok(missing.into_iter().map(|lost| lost.key).collect())
    }

    /// Returns the lost events of a consumer that no message has had. This reads the whole inbox.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the inbox cannot be read.
    pub async fn missing_events(
        &self,
        database: &Database,
        inbox: &InboxTable,
        consumer: &str,
        (spans, timeout): (&Spans, Duration),
    ) -> Result<Vec<LostWrite>, StoreError> {
        let mut rows = UnmatchedRows::new(self, inbox, consumer, (spans, timeout));
        scan(database, inbox, |row| rows.note(row)).await?;
        Ok(rows.finish().0)
    }

    /// Notes in each write whether it follows an event of this restore. Call it after [`find`](Self::find).
    pub fn note_earlier_events<'a>(&self, losses: impl IntoIterator<Item = &'a mut LostWrite>) {
        let first_times = |events: &[Lost]| {
            let mut first = BTreeMap::new();
            for Lost { answer, .. } in events {
                let known = first.entry(checksum(&[&answer.aggregate])).or_insert(answer.first_at);
                *known = answer.first_at.min(*known);
            }
            first
        };
        let (lost, redone) = (first_times(&self.events), first_times(&self.committed));
        for loss in losses {
            let [follows_lost, follows_redone] =
                [&lost, &redone].map(|first| loss.of.and_then(|of| first.get(&of)).is_some_and(|at| *at < loss.at));
            (loss.follows_lost_event, loss.follows_event) = (follows_lost, follows_lost || follows_redone);
        }
    }

    /// Holds back the events that follow one of these writes in its aggregate. Call it after [`find`](Self::find), with the
    /// losses that the operator has not accepted.
    pub fn hold_behind<'a>(&mut self, losses: impl IntoIterator<Item = &'a LostWrite>) {
        let mut first = BTreeMap::new();
        for (aggregate, loss) in losses.into_iter().filter_map(|loss| Some((loss.of?, loss))) {
            let known = first.entry(aggregate).or_insert(loss);
            if loss.at < known.at {
                *known = loss;
            }
        }
        for event in &mut self.events {
            let loss = first.get(&checksum(&[&event.answer.aggregate]));
            let loss = loss.filter(|loss| loss.at.duration_since(event.answer.first_at) <= NEAR);
            event.behind_loss = loss.map(|loss| format!("a lost write of {}", loss.writer));
        }
    }
}

async fn scan(database: &Database, inbox: &InboxTable, mut note: impl FnMut(&Item)) -> Result<(), StoreError> {
    let mut start = None;
    loop {
        let page = database.read(|| database.store().scan(inbox.name(), None, start.clone())).await?;
        page.items.iter().for_each(&mut note);
        start = page.next;
        if start.is_none() {
            return Ok(());
        }
    }
}
