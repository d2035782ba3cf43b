use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use jiff::Timestamp;

use super::replay_order::{OrderedItem, steps};
use crate::dynamodb::store::attributes::{Attributes, strings};
use crate::dynamodb::{Database, Item, Page, Query, StoreError};
use crate::event::{Envelope, Extensions, MessageAttribute, MessageAttributes};
use crate::operations::stored::StoredEvent;
use crate::outbox::timer::row::key_of;
use crate::outbox::{Destination, Head, InvalidRoutes, Routes, Row, names};
use crate::quarantine::QuarantinedMessage;
use crate::quarantine::age::{FIRST_ARRIVAL, Undated};
use crate::quarantine::table::{Entry, Quarantine, QuarantineError};
use crate::relay::{Blocked, Health, Outcome, Publication, Publisher, RowState, Sender, chunks};
use crate::time::Deadline;

/// The default pace, in rows per second.
const DEFAULT_PACE: u32 = 50;
/// Rows that are published together.
const MAX_BURST: u32 = 100;
/// How long the rows that are published together can take.
const BURST_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a row is sent to a FIFO destination before the rest of its aggregate is given up: for about 8 seconds.
const FIFO_ATTEMPTS: u32 = 20;
/// Reserved at the end of a redrive for its result.
const MARGIN: Duration = Duration::from_millis(500);
/// Attributes of a message of SQS.
const MAX_MESSAGE_ATTRIBUTES: usize = 10;
/// A younger message is redriven without its age, which is negligible beside an inbox window.
const MIN_AGE: Duration = Duration::from_secs(60);

/// Publishes events again, with their original ids, so that consumers that applied an event see a duplicate.
///
/// It can replay the rows that [`Relay::keep_published`](crate::relay::Relay::keep_published) keeps, and redrive messages from
/// quarantine. Consumers must include the replay window in their [`Retention`](crate::inbox::Retention::replay), or
/// they quarantine old events.
///
/// # Examples
/// ```
/// # use std::sync::Arc;
/// # use std::time::Duration;
/// use oncebox::dynamodb::{Database, StoreError};
/// use oncebox::operations::{Replay, Selection};
/// use oncebox::outbox::Routes;
/// use oncebox::relay::Publisher;
///
/// async fn replay_order(database: Database, publisher: Arc<dyn Publisher>, routes: Routes) -> Result<(), StoreError> {
///     let replay = Replay::new(database, publisher, "outbox", routes).rows_per_second(20);
///     let order = Selection { aggregate: Some("Order#o-1".to_owned()), ..Selection::default() };
///     let mut start = None;
///     loop {
///         let replayed = replay.rows(&order, start, Duration::from_secs(10)).await?;
///         println!("{} events published", replayed.published);
///         if replayed.is_complete {
///             return Ok(());
///         }
///         start = replayed.next;
///     }
/// }
/// ```
#[derive(Debug, Clone)]
pub struct Replay {
    sender: Sender,
    database: Database,
    table: Arc<str>,
    routes: Arc<Routes>,
    rows_per_second: u32,
    ignores_age: bool,
}

/// Selects the rows of a replay that meet all conditions. Without an aggregate, a replay reads the whole table.
#[derive(Clone, Default, derive_more::Debug)]
pub struct Selection {
    /// The aggregate, as `{type}#{id}`.
    pub aggregate: Option<String>,
    /// The event id, or the sort key of its row. They differ for the event of a timer or of a `Change`.
    pub event_id: Option<String>,
    /// The event type.
    pub event_type: Option<String>,
    /// The earliest time at which the event was written.
    pub from: Option<Timestamp>,
    /// The time before which the event was written.
    pub until: Option<Timestamp>,
    /// A condition of the caller.
    #[debug("{:?}", only_if.is_some())]
    pub only_if: Option<Arc<EventFilter>>,
}

type EventFilter = dyn Fn(&StoredEvent) -> bool + Send + Sync;

/// The result of a replay.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Replayed {
    /// Rows that were read.
    pub read: usize,
    /// Rows that every destination accepted.
    pub published: usize,
    /// Selected rows that were never published. The relay publishes them.
    pub unpublished: usize,
    /// Event ids of rows that were not accepted, and why.
    pub failed: Vec<(String, String)>,
    /// Whether every selected row was read.
    pub is_complete: bool,
    /// Where the next call starts.
    pub next: Option<Item>,
}

/// A redrive that failed, so that the message stays in quarantine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RedriveError {
    /// The message is no longer in quarantine.
    #[error("the message is no longer in quarantine")]
    NotFound,
    /// The message failed again or was edited after it was read, so it was not sent.
    #[error("the message has changed since it was read, so it was not sent")]
    Changed,
    /// The message came from another queue, and the consumer of this one would ignore the event.
    #[error("the message came from {source_queue}; send it there, because other consumers do not expect it")]
    WrongQueue {
        /// The ARN of the queue.
        source_queue: String,
    },
    /// The message has an event without a time, and is older than the inbox window. See `Replay::ignore_age`.
    #[error(
        "the message is older than the {inbox_days} days that the inbox remembers, and its events may have no time, so \
         those that were applied would be applied again; check your data, remove these events with an edit, and then \
         redrive it with --ignore-age"
    )]
    TooOld {
        /// For how long the consumer remembers an event.
        inbox_days: u16,
    },
    /// A stored destination is invalid.
    #[error("a destination of the message is invalid")]
    Destination(#[from] InvalidRoutes),
    /// A destination has rejected the message.
    #[error("the message was not accepted: {0}")]
    NotAccepted(String),
    /// Not every destination has confirmed the message, so it may have arrived.
    #[error("it is not known whether the message has arrived: {0}")]
    Unconfirmed(String),
    /// The quarantine table could not be read or written, but the message may have been sent.
    #[error("the quarantine table could not be read or written")]
    Quarantine(#[from] QuarantineError),
}

impl Replay {
    /// Replays rows of `table` to the destinations in `routes`.
    #[must_use]
    pub fn new(database: Database, publisher: Arc<dyn Publisher>, table: impl Into<Arc<str>>, routes: Routes) -> Self {
        Self {
            sender: Sender::new(database.clone(), publisher),
            database,
            table: table.into(),
            routes: Arc::new(routes),
            rows_per_second: DEFAULT_PACE,
            ignores_age: false,
        }
    }

    /// Sets the pace (default: 50 rows per second, which leaves consumers time for new events).
    #[must_use]
    pub fn rows_per_second(mut self, rows: u32) -> Self {
        self.rows_per_second = rows.max(1);
        self
    }

    /// Lets [`redrive`](Self::redrive) send a message as new, although it is [too old](RedriveError::TooOld). First remove the
    /// events that were applied. The consumer still rejects an event whose own time is too old.
    #[must_use]
    pub fn ignore_age(mut self) -> Self {
        self.ignores_age = true;
        self
    }

    /// Publishes the selected rows, from `start` until `time` has passed. The rows that are sent last can take 20 seconds
    /// longer.
    ///
    /// A FIFO destination receives the events of an aggregate in order. If it does not accept one, the later ones are not
    /// sent to it and count as failed. A call also takes longer if stopping within an aggregate would break its order.
    ///
    /// The time begins after the first read, so that each call publishes something, even over a slow connection.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the table cannot be read. If the call has made progress by then, the next call returns the
    /// error, so that no position is lost.
    pub async fn rows(
        &self,
        selection: &Selection,
        start: Option<Item>,
        time: Duration,
    ) -> Result<Replayed, StoreError> {
        self.rows_from(|start| self.read(selection, start), selection, start, time).await
    }

    /// Like [`rows`](Self::rows), but the CLI reads the pages. `read` gets the key after which its page starts.
    ///
    /// # Errors
    /// Returns the error of `read`.
    #[doc(hidden)]
    pub async fn rows_from<F: Future<Output = Result<Page, StoreError>>>(
        &self,
        read: impl Fn(Option<Item>) -> F + Copy,
        selection: &Selection,
        start: Option<Item>,
        time: Duration,
    ) -> Result<Replayed, StoreError> {
        let sender = Sender { fifo_attempts: FIFO_ATTEMPTS, ..self.replay_sender() };
        let burst_size = (self.rows_per_second / 5).clamp(1, MAX_BURST) as usize;
        let mut chunks = pin!(chunks(start.clone(), read));
        let mut replayed = Replayed { next: start.clone(), ..Replayed::default() };
        let (mut end, mut can_stop, mut blocked) = (None, false, Blocked::new());
        while let Some(chunk) = chunks.next().await {
            let chunk = match chunk {
                Err(_) if replayed.next != start => return Ok(replayed),
                chunk => chunk?,
            };
            let end = *end.get_or_insert_with(|| Deadline::after(self.database.now(), time));
            let steps = steps(&chunk.items, chunk.is_split, |item| self.has_fifo(item));
            let mut rest = steps.as_slice();
            while !rest.is_empty() {
                let is_late = end.remaining(self.database.now()).is_zero();
                if is_late && can_stop {
                    return Ok(replayed);
                }
                // A call can always stop at the end of an aggregate.
                let must_end = |step: &OrderedItem<'_>| step.ends_aggregate && is_late;
                let size = rest.iter().take(burst_size).position(must_end).map_or(burst_size, |last| last + 1);
                let burst;
                (burst, rest) = rest.split_at(size.min(rest.len()));
                let sent = self.publish(&sender, selection, burst, &mut blocked, &mut replayed).await;
                // The next call would not know that the aggregate is blocked.
                let resume_after = burst.last().and_then(|step| step.resume_after).filter(|_| blocked.is_empty());
                can_stop = resume_after.is_some();
                replayed.next = resume_after.map(key_of).or(replayed.next);
                // Even a sleep of no time takes a millisecond, which adds up to minutes over the rows that are not selected.
                if sent > 0 {
                    tokio::time::sleep(Duration::from_secs(sent) / self.rows_per_second).await;
                }
            }
        }
        Ok(Replayed { is_complete: true, next: None, ..replayed })
    }

    /// Returns the selected rows of the next page, published or not, and where the page after it starts.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the table cannot be read.
    pub async fn find(
        &self,
        selection: &Selection,
        start: Option<Item>,
    ) -> Result<(Vec<StoredEvent>, Option<Item>), StoreError> {
        let page = self.read(selection, start).await?;
        let events = page.items.iter().filter_map(StoredEvent::read);
        Ok((events.filter(|event| selection.matches(event)).collect(), page.next))
    }

    /// Sends a quarantined message again and removes it from quarantine.
    ///
    /// A message of a consumer goes to `queue`, from which it came. An outbox row goes to the destinations that have
    /// not accepted it, and `queue` is ignored. After a crash, the message can be sent twice with the same event id.
    ///
    /// The message is sent as `entry` has it, so what the caller has checked is what is sent.
    ///
    /// # Errors
    /// Returns [`RedriveError`], after which the message stays in quarantine.
    pub async fn redrive(
        &self,
        quarantine: &Quarantine,
        entry: &Entry,
        queue: &Destination,
        deadline: Deadline,
    ) -> Result<(), RedriveError> {
        let stored = quarantine.load(&entry.key).await?.ok_or(RedriveError::NotFound)?;
        if stored.last_failed_at != entry.last_failed_at {
            return Err(RedriveError::Changed);
        }
        let message = &entry.message;
        let (sender, destinations) = if message.destinations.is_empty() {
            if !is_same_queue(&message.received_from, queue) {
                return Err(RedriveError::WrongQueue { source_queue: message.received_from.clone() });
            }
            let original_attributes = self.attributes_of(entry)?;
            let sender =
                Sender { message_group: message.message_group.clone(), original_attributes, ..self.replay_sender() };
            (sender, vec![queue.clone().with_groups(message.message_group.is_some())])
        } else {
            let known = |address: &String| self.routes.all().find(|one| one.address() == address).cloned();
            let parse = |address: &String| known(address).map_or_else(|| address.parse(), Ok);
            (self.sender.clone(), message.destinations.iter().map(parse).collect::<Result<_, InvalidRoutes>>()?)
        };
        let row = row_of(message);
        let mut publications = [Publication::new(&row, &destinations)];
        sender.publish(&mut publications, deadline.minus(MARGIN), &Health::default()).await;
        let [publication] = publications;
        let (detail, error) = match publication.outcome() {
            Outcome::Published => return Ok(quarantine.remove_redriven(entry, deadline).await?),
            Outcome::Rejected(reason) => (reason.clone(), RedriveError::NotAccepted(reason)),
            Outcome::Unfinished(reason) => (reason.clone(), RedriveError::Unconfirmed(reason)),
        };
        if publication.has_progress() {
            let remaining = QuarantinedMessage { destinations: publication.not_accepted(), detail, ..message.clone() };
            quarantine.add(&remaining, deadline).await?;
        }
        Err(error)
    }

    /// Checks the age of a message as a redrive does, so that the CLI records no redrive that will be refused.
    ///
    /// # Errors
    /// Returns [`RedriveError::TooOld`].
    #[doc(hidden)]
    pub fn check_age(&self, entry: &Entry) -> Result<(), RedriveError> {
        self.attributes_of(entry).map(drop)
    }

    /// Returns the attributes with which a consumer's message is redriven, or `None` for those of its event.
    fn attributes_of(&self, entry: &Entry) -> Result<Option<MessageAttributes>, RedriveError> {
        let (message, now) = (&entry.message, self.database.now());
        // A decoder must see the attributes that it saw before, and not those of an outbox row.
        let is_stored = !message.attributes.is_empty() || message.decoded_hash.is_some();
        let stored = is_stored.then(|| message.attributes.clone());
        let undated = Undated::of(entry).filter(|undated| !self.ignores_age && !undated.is_younger_than(MIN_AGE, now));
        let Some(undated) = undated else { return Ok(stored) };
        if undated.is_forgotten(now) {
            return Err(RedriveError::TooOld { inbox_days: undated.inbox_days });
        }
        let attribute = |(name, value): (&str, &str)| (name.to_owned(), MessageAttribute::string(value));
        let mut attributes = stored.unwrap_or_else(|| row_of(message).message_attributes().map(attribute).collect());
        if attributes.len() < MAX_MESSAGE_ATTRIBUTES {
            attributes.extend([attribute((FIRST_ARRIVAL, &undated.first_arrival.as_millisecond().to_string()))]);
        }
        Ok(Some(attributes))
    }

    /// FIFO destinations drop a deduplication id that they received in the last 5 minutes.
    fn replay_sender(&self) -> Sender {
        Sender { replay_id: Some(self.database.new_id().simple().to_string()), ..self.sender.clone() }
    }

    async fn read(&self, selection: &Selection, start: Option<Item>) -> Result<Page, StoreError> {
        let Some(aggregate) = &selection.aggregate else {
            return self.database.read(|| self.database.store().scan(&self.table, None, start.clone())).await;
        };
        // Most rows have the id of their event as sort key.
        if let (Some(id), None) = (&selection.event_id, &start)
            && let Some(item) =
                self.database.get(&self.table, strings([(names::PK, aggregate), (names::SK, id)])).await?
        {
            return Ok(Page { items: vec![item], next: None });
        }
        let query = Query { table: &self.table, index: None, key: names::PK, value: aggregate };
        self.database.read(|| self.database.store().query(query, start.clone())).await
    }

    fn has_fifo(&self, item: &Item) -> bool {
        Row::read(item).is_ok_and(|row| self.routes.has_fifo(&row.route, &row.event_type))
    }

    /// Publishes the selected rows of a burst, and returns how many it has sent. `blocked` has the FIFO destinations that
    /// have not accepted a row of the aggregate that continues from one burst to the next.
    async fn publish(
        &self,
        sender: &Sender,
        selection: &Selection,
        burst: &[OrderedItem<'_>],
        blocked: &mut Blocked,
        replayed: &mut Replayed,
    ) -> u64 {
        replayed.read += burst.iter().filter(|step| !Head::is(step.item)).count();
        let mut rows = Vec::new();
        for &OrderedItem { item, .. } in burst {
            let Some(event) = StoredEvent::read(item).filter(|event| selection.matches(event)) else { continue };
            if event.published_at.is_none() {
                replayed.unpublished += 1;
                continue;
            }
            rows.extend(Row::read(item));
        }
        let publication = |row| Publication::new(row, self.routes.destinations_of(row)).behind(blocked);
        let mut publications: Vec<Publication<'_>> = rows.iter().map(publication).collect();
        let sent = publications.iter().filter(|publication| publication.states.contains(&RowState::Unsent)).count();
        let deadline = Deadline::after(self.database.now(), BURST_TIMEOUT);
        sender.publish(&mut publications, deadline, &Health::default()).await;
        let continued = burst.last().filter(|step| !step.ends_aggregate).and_then(|step| step.item.string(names::PK));
        blocked.extend(publications.iter().flat_map(Publication::blocks));
        blocked.retain(|(_, aggregate)| continued.as_deref() == Some(aggregate));
        for publication in &publications {
            match publication.outcome() {
                Outcome::Published => replayed.published += 1,
                Outcome::Rejected(reason) | Outcome::Unfinished(reason) => {
                    replayed.failed.push((publication.row.event_id.clone(), reason));
                }
            }
        }
        u64::try_from(sent).unwrap_or(u64::MAX)
    }
}

impl Selection {
    /// Returns whether an event meets all conditions.
    #[doc(hidden)]
    #[must_use]
    pub fn matches(&self, event: &StoredEvent) -> bool {
        let written = Timestamp::from_millisecond(event.created_at).unwrap_or_default();
        let has_id = |id: &String| *id == event.event_id || Envelope::parse(&event.body).is_ok_and(|own| own.id == *id);
        self.aggregate.as_ref().is_none_or(|aggregate| *aggregate == event.aggregate)
            && self.event_id.as_ref().is_none_or(has_id)
            && self.event_type.as_ref().is_none_or(|name| *name == event.event_type)
            && self.from.is_none_or(|from| written >= from)
            && self.until.is_none_or(|until| written < until)
            && self.only_if.as_ref().is_none_or(|condition| condition(event))
    }
}

/// Compares a queue's ARN with its URL: name, account, and the Region, which only the hosts of AWS contain.
fn is_same_queue(arn: &str, queue: &Destination) -> bool {
    let (mut arn, mut url) = (arn.rsplit(':'), queue.address().rsplit('/'));
    let has_same_name = arn.next() == url.next() && arn.next() == url.next();
    let (region, host) = (arn.next(), url.next().unwrap_or_default());
    has_same_name && (!host.contains(".amazonaws.") || host.split('.').any(|part| Some(part) == region))
}

/// Rebuilds the outbox row from the body, so attributes that are not in the event are lost. A body that is not an event
/// has no aggregate type.
fn row_of(message: &QuarantinedMessage) -> Row {
    match Envelope::from_message_body(&message.body) {
        Ok(event) => Row::from_event(event, message.body.clone()),
        Err(_) => {
            // Only a row of the outbox gets its attributes from its body.
            let is_row = !message.destinations.is_empty();
            let extensions =
                if is_row { Extensions::read_for_publishing(&message.body) } else { Some(Extensions::default()) };
            Row {
                aggregate: format!("#{}", message.aggregate_id),
                event_id: message.message_id.clone(),
                body: message.body.clone(),
                event_type: message.event_type.clone(),
                has_unreadable_attributes: extensions.is_none(),
                extensions: extensions.unwrap_or_default(),
                ..Row::default()
            }
        }
    }
}
