//! Finds the events that another consumer has handled before their handler moved.
//!
//! Many consumers can apply one event, each with its own effect, so another consumer's inbox row alone says nothing. It is the sign
//! of a move only if that consumer no longer takes the event: its filter refuses it, or it has no handler for it.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt, TryStreamExt};
use oncebox::operations::{PendingCallError, PendingCalls, StoredEvent};
use tokio::sync::Mutex;

use super::state::Doubt;
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::failure::Failure;
use crate::invocations::answer::Verdict;
use crate::invocations::dry_run;
use crate::invocations::handled_types::{self, Handlers};
use crate::invocations::invoker::Invoker;
use crate::tables::audit;
use crate::tables::existing_keys::{self, Partitions};
use crate::tables::inbox;

pub(super) struct FormerHandlers<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    invoker: Option<&'a Invoker>,
    /// The answer of each function that was asked for its handlers.
    listings: Mutex<BTreeMap<String, Listing>>,
}

#[derive(Clone)]
enum Listing {
    Of(Handlers),
    /// An early release lists no handlers, but answers a dry run.
    Unsupported,
    Failed(String),
}

impl<'a> FormerHandlers<'a> {
    pub(super) fn new(
        aws: &'a Aws,
        system: &'a System,
        connections: &'a Connections,
        invoker: Option<&'a Invoker>,
    ) -> Self {
        Self { aws, system, connections, invoker, listings: Mutex::default() }
    }

    /// Returns the doubts that the other selected consumers raise about the events that `consumer` lacks, by event key.
    pub(super) async fn doubts(
        &self,
        consumer: &Function,
        outbox: &Outbox,
        events: &[&StoredEvent],
        partitions: &Partitions,
    ) -> BTreeMap<String, Doubt> {
        let mut doubts = BTreeMap::new();
        for other in self.system.consumers().filter(|other| self.system.label(other) != self.system.label(consumer)) {
            let found = self.aws.gaps.note(self.doubts_from(other, outbox, events, partitions).await);
            let unread = || events.iter().map(|&event| (event, Doubt::UnreadRecords)).collect();
            for (event, doubt) in found.unwrap_or_else(unread) {
                let Some(key) = &event.key else { continue };
                if matches!(doubts.get(key), None | Some(Doubt::UnknownHandlers(_))) {
                    doubts.insert(key.clone(), doubt);
                }
            }
        }
        doubts
    }

    async fn doubts_from<'e>(
        &self,
        other: &Function,
        outbox: &Outbox,
        events: &[&'e StoredEvent],
        partitions: &Partitions,
    ) -> Result<Vec<(&'e StoredEvent, Doubt)>, Failure> {
        let name = self.system.label(other);
        let moved = |event| (event, Doubt::Moved(name.to_owned()));
        let (refused, mut received): (Vec<&StoredEvent>, Vec<&StoredEvent>) =
            events.iter().partition(|event| self.connections.reach(other, outbox, event) == Reach::Refused);
        let mut doubts = Vec::from_iter(self.handled(other, &refused, partitions, &[]).await?.into_iter().map(moved));
        if received.is_empty() || other.is_other_language {
            return Ok(doubts);
        }

        match self.listing(other).await {
            Listing::Of(Handlers { types, .. }) => {
                received.retain(|event| !types.contains(&event.event_type));
                doubts.extend(self.handled(other, &received, partitions, &types).await?.into_iter().map(moved));
            }
            Listing::Unsupported => {
                let answers = dry_run::ask(self.aws, self.invoker, other, &received).await;
                let unhandled = received.into_iter().zip(answers).filter(|(_, one)| one.verdict == Verdict::Unhandled);
                let unhandled = Vec::from_iter(unhandled.map(|(event, _)| event));
                doubts.extend(self.handled(other, &unhandled, partitions, &[]).await?.into_iter().map(moved));
            }
            Listing::Failed(error) => {
                let handled = self.handled(other, &received, partitions, &[]).await?;
                if !handled.is_empty() {
                    self.aws.gaps.add_expected(format!("{name} did not list its handlers: {error}"));
                }
                doubts.extend(handled.into_iter().map(|event| (event, Doubt::UnknownHandlers(name.to_owned()))));
            }
        }
        Ok(doubts)
    }

    /// Returns the events that a consumer has applied or made a call for, or that an operator has discarded there.
    ///
    /// A decoder can give an event another type. An inbox row of one of `kept_types` therefore does not count.
    async fn handled<'e>(
        &self,
        other: &Function,
        events: &[&'e StoredEvent],
        partitions: &Partitions,
        kept_types: &[String],
    ) -> Result<Vec<&'e StoredEvent>, Failure> {
        let keys = Vec::from_iter(events.iter().filter_map(|event| event.key.clone()));
        let (owner, in_inbox) = (other.owner(), existing_keys::in_inbox(self.aws, other, &keys).await);
        let in_calls = existing_keys::in_pending_calls(self.aws, other, &keys).await;
        let is_handled = async |event: &&StoredEvent| -> Result<bool, Failure> {
            let Some(key) = &event.key else { return Ok(false) };
            if in_inbox.contains(&key)
                && let Some(row) = inbox::applied(self.aws, other, key).await?
            {
                return Ok(!kept_types.contains(&row.event_type));
            }
            if let Some(table) = other.setting(Setting::PendingCallsTable).filter(|_| in_calls.contains(&key)) {
                match PendingCalls::new(self.aws.database.clone(), table).find_by_key(owner, key).await {
                    Ok(_) => return Ok(true),
                    Err(PendingCallError::NotFound) => {}
                    Err(error) => return Err(Failure::of(format!("read the pending calls in {table}"))(error)),
                }
            }
            let Some(table) = other.setting(Setting::QuarantineTable).filter(|_| partitions.may_have(owner, key))
            else {
                return Ok(false);
            };
            let actions = audit::find(self.aws, table, &format!("{owner}#{key}")).await?;
            Ok(actions.iter().any(|action| action.name == audit::DISCARD))
        };
        let found: Vec<bool> = stream::iter(events).map(is_handled).buffered(CONCURRENT_REQUESTS).try_collect().await?;
        Ok(events.iter().zip(found).filter_map(|(&event, is_handled)| is_handled.then_some(event)).collect())
    }

    async fn listing(&self, other: &Function) -> Listing {
        let mut listings = self.listings.lock().await;
        if let Some(known) = listings.get(&other.name) {
            return known.clone();
        }
        let listing = match handled_types::list(self.aws, self.invoker, other).await {
            Ok(handlers) => handlers.map_or(Listing::Unsupported, Listing::Of),
            Err(failure) => Listing::Failed(failure.to_string()),
        };
        listings.insert(other.name.clone(), listing.clone());
        listing
    }
}
