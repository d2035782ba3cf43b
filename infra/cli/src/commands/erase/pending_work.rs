//! The timers that an erasure must not cancel.
//!
//! A consumer that updates a copy, such as a search index, can set a timer to send a deletion again. Such a timer is due at once.
//! If it is cancelled, the entity stays in that copy.

use oncebox::operations::Timer;
use oncebox::outbox::Destination;
use tokio::sync::OnceCell;

use super::Eraser;
use crate::conditional::Conditional;
use crate::deployment::connections::Connections;
use crate::deployment::system::Setting;
use crate::failure::Failure;
use crate::invocations::handled_types;
use crate::refusal::Refusal;
use crate::shell::{Suggest, quoted};
use crate::tables::entity::split;
use crate::tables::existing_keys;
use crate::tables::timers::Waiting;
use crate::text::text;
use crate::wording::{self, count};

/// The interval of the function that fires timers.
const SOON_MILLIS: i64 = 60_000;
/// Timers that a refusal names.
const MAX_NAMED: usize = 5;

impl Eraser<'_> {
    /// Refuses while one of these timers is about to fire, or a consumer has yet to apply its event.
    pub(super) async fn refuse_pending_work(self, timers: impl Iterator<Item = &Waiting>) -> Result<(), Failure> {
        let (connections, mut pending) = (OnceCell::new(), Vec::new());
        for waiting in timers {
            pending.extend(self.what_to_wait_for(waiting, &connections).await?.map(|wait| (&waiting.timer, wait)));
        }
        let Some((Timer { aggregate, .. }, _)) = pending.first() else { return Ok(()) };

        let (scope, named) = (&self.system.scope, pending.iter().take(MAX_NAMED));
        let waits = Vec::from_iter(named.clone().map(|(_, wait)| wait.as_str())).join(", and until ");
        let cause = text!(
            "cancelling {} could keep a deletion from reaching a copy of the entity, such as a search index. Wait until {waits}, \
             and then erase again. If that takes longer than a few minutes, see: ",
            count(pending.len(), "timer")
        );
        let cancel = |refusal: Refusal, (timer, _): &(&Timer, String)| {
            let command = Suggest::CancelTimer.of(&timer.aggregate, scope).operand(&timer.name);
            let condition = format!("no consumer needs the event of {}", quoted(&timer.name));
            refusal.unless(Conditional::new(condition, command.option("type", &timer.event_type)))
        };
        Err(named.fold(Refusal::new(cause + Suggest::Trace.of(aggregate, scope)), cancel).into())
    }

    /// Returns the words that complete "wait until", or `None` if the timer can be cancelled.
    async fn what_to_wait_for(
        self,
        waiting @ Waiting { timer, .. }: &Waiting,
        connections: &OnceCell<Connections>,
    ) -> Result<Option<String>, Failure> {
        let Self { aws, system, .. } = self;
        let (now, name) = (aws.database.now(), quoted(&timer.name));
        let Some(fired_at) = timer.fired_at else {
            let is_soon = timer.due_at <= now.as_millisecond().saturating_add(SOON_MILLIS);
            let due = wording::time(timer.due_at);
            return Ok(
                is_soon.then(|| format!("the timer {name}, due at {due} UTC, has fired and its event is applied"))
            );
        };

        // A consumer without an inbox applies the event of a cancelled timer too.
        let age = wording::age(fired_at, now);
        let consumers =
            system.consumers().filter(|one| one.setting(Setting::InboxTable).is_some() && age < one.retry_window());
        let consumers = Vec::from_iter(consumers);
        if consumers.is_empty() || waiting.is_claimed(aws).await? {
            return Ok(None);
        }

        // A subscription that cannot be read counts as one that delivers the event, so it leaves no gap.
        let reader = aws.without_gaps();
        let connections = connections.get_or_init(|| Connections::read(&reader, system)).await;
        let own = connections.outboxes.iter().filter(|outbox| outbox.is_selected);
        let destinations: Vec<Destination> = own.flat_map(|outbox| outbox.routes.all()).cloned().collect();
        let (keys, kind) = (system.event_keys(&timer.event_id), split(&timer.aggregate).0);
        let mut open = Vec::new();
        for consumer in consumers {
            let is_reached =
                connections.own_subscriptions.reaches_with_type(consumer, &destinations, &timer.event_type, kind);
            if is_reached != Some(false)
                && existing_keys::applied(aws, consumer, &keys).await?.is_empty()
                && !handled_types::ignores(aws, consumer, &timer.event_type).await
            {
                open.push(consumer.owner());
            }
        }
        let verb = if open.len() == 1 { "has" } else { "have" };
        Ok((!open.is_empty())
            .then(|| format!("{} {verb} applied the event of the fired timer {name}", open.join(" and "))))
    }
}
