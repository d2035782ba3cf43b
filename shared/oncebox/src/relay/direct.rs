use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::Publisher;
use super::health::Health;
use super::publication::Publication;
use super::sender::Sender;
use super::table::OutboxTable;
use crate::dynamodb::Database;
use crate::outbox::{Config, DIRECT_TIME, DirectPublisher, Outbox, Routes, Row};
use crate::time::Deadline;

/// How long a request continues after the producer has stopped waiting. A new connection can need more than
/// [`DIRECT_TIME`], and cancelling the request would close it, so that the next request needed a new one too.
const LINGER: Duration = Duration::from_secs(2);

/// Publishes the rows of a producer right after their commit.
#[derive(Debug)]
struct Direct(Arc<dyn Publisher>);

impl Outbox {
    /// Publishes events right after each commit, without waiting for the stream. This takes at most 100 ms. The relay
    /// publishes what is not accepted by then, and every event with a FIFO destination.
    ///
    /// A slower request continues in the background for up to 2 seconds, so that later commits can use its connection.
    /// Lambda freezes that request between invocations, so a function that rarely runs can leave most events to the
    /// relay.
    ///
    /// The relay also publishes every eighth event of a chain, in which each event causes the next. Otherwise, Lambda
    /// would stop the chain after it has invoked one function about 16 times.
    ///
    /// The function needs the relay's permissions to send to the destinations in `routes` and to remove rows.
    ///
    /// # Consequences
    /// * If your function fails to publish an event, for example after a crash, a slow response from SNS or a missing
    ///   permission, the relay publishes it. The event may then be published twice. The function logs a failure to publish
    ///   as `events were left to the relay`.
    /// * The 100 ms are added to a producer's commit, or to a consumer's whole batch.
    /// * The relay still publishes the events of timers that wait for their due time.
    /// * If a consumer publishes directly and receives its own events, Lambda can mistake that for an endless loop, and
    ///   stop invoking it. Watch that function's metric `RecursiveInvocationsDropped`, or set its `RecursiveLoop` to
    ///   `Allow`.
    /// * The function uses its own `ROUTES`. Add a new destination to the function's routes first, and then to the relay's
    ///   routes.
    /// * If the relay keeps published rows, give the function the same `OUTBOX_KEEP_DAYS`, or call `keep_published`.
    #[must_use]
    pub fn publish_directly(mut self, publisher: Arc<dyn Publisher>, routes: Routes) -> Self {
        self.publisher = Some(Arc::new(Direct(publisher)));
        self.routes(routes)
    }

    /// Keeps the rows that [`publish_directly`](Self::publish_directly) has published for a number of days, as
    /// [`Relay::keep_published`](super::Relay::keep_published) does. If only the relay keeps rows, it writes them again,
    /// which costs one more write per event.
    #[must_use]
    pub fn keep_published(mut self, days: u16) -> Self {
        self.keep_days = days;
        self
    }
}

impl Config {
    /// Returns the outbox, which [publishes directly](Outbox::publish_directly) if `PUBLISH_DIRECTLY` is `on`.
    #[must_use]
    pub fn outbox_with_publisher(&self, database: Database, publisher: impl FnOnce() -> Arc<dyn Publisher>) -> Outbox {
        let outbox = self.new_outbox(database);
        if !self.publish_directly {
            return outbox;
        }
        outbox.publish_directly(publisher(), self.routes.clone()).keep_published(self.keep_days)
    }
}

impl DirectPublisher for Direct {
    fn publish<'a>(&'a self, outbox: &'a Outbox, rows: &'a [Row], deadline: Deadline) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            crate::support::fault::point("producer-before-publish");
            let publication = |row: &'a Row| Publication::new(row, outbox.routes.destinations_of(row));
            let mut publications: Vec<_> = rows.iter().map(publication).collect();
            let health = Health::default();
            let sender = Sender { linger: Some(LINGER), ..Sender::new(outbox.database.clone(), Arc::clone(&self.0)) };
            // A quarter of the time is reserved for removing published rows.
            sender.publish(&mut publications, deadline.minus(DIRECT_TIME / 4), &health).await;
            crate::support::fault::point("producer-after-publish");
            let mut table = OutboxTable::new(outbox.database.clone(), Arc::clone(&outbox.table), "producer");
            table.keep_days = outbox.keep_days;
            let finished = table.finish(&publications, BTreeSet::new(), deadline).await;
            crate::support::fault::point("producer-after-delete");
            if let Some((first, error)) = finished.unfinished.first() {
                let events = finished.unfinished.len();
                tracing::warn!(events, event_id = first.row.event_id, error, "events were left to the relay");
            }
            health.emit_metrics(outbox.database.now());
        })
    }
}
