//! Finds the lost events in the outboxes and in quarantine, and the losses that no redo brings back.

use std::cmp::Reverse;
use std::pin::pin;

use futures::stream::{self, TryStreamExt};
use oncebox::dynamodb::Item;
use oncebox::operations::restore::{Found, Restore};
use oncebox::operations::{Quarantine, Selection, StoredEvent};
use oncebox::outbox::Routes;
use serde_json::Value;

use super::consumers::Functions;
use super::discards::{Discarded, Discards};
use super::inbox::{self, Marks};
use super::losses::{Kind, Loss, Producers};
use super::replaced::ReplacedUpserts;
use super::report::{Doubtful, Missing, Restored};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::subscriptions::{Reach, Subscriptions};
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::invocations::dry_run;
use crate::shell::{Command, Suggest};
use crate::tables::entity::text;
use crate::tables::existing_keys;
use crate::tables::kept_events::KeptEvents;
use crate::tables::reader::Reader;

/// The largest number of quarantined messages in one question to a consumer.
const QUARANTINE_BATCH: usize = 100;

/// The search for what the consumers and producers with a span have lost.
pub(super) struct Search<'a> {
    pub(super) aws: &'a Aws,
    pub(super) system: &'a System,
    pub(super) functions: &'a Functions<'a>,
    pub(super) producers: &'a Producers<'a>,
}

impl<'a> Search<'a> {
    /// Returns the lost events, and adds to the report what cannot be redone.
    pub(super) async fn find_lost(&self, report: &mut Restored) -> Result<(Restore, ReplacedUpserts, Marks), Failure> {
        let Self { aws, system, functions, producers } = *self;
        let (restore, replaced) = self.show_events(report).await?;
        let paused = functions.all.iter().filter(|(function, _)| function.is_paused());
        report.paused = paused.map(|(function, _)| function.owner().to_owned()).collect();
        let paused = system.consumers().filter(|function| function.is_paused() && function.is_restored());
        report.to_resume = paused.map(|function| resume(system, function)).collect();

        let inbox::Findings { requests, missing, resent, discards, marks } =
            inbox::read(aws, &restore, &functions.all, producers).await?;
        report.losses.extend(requests.into_values().map(|request| Loss::new(Kind::Request, request)));
        report.to_compare.extend(resent.into_iter().map(Doubtful::from));
        report.discarded.extend(discards.into_values().map(Discarded::finally));
        report.discarded.sort_by_key(|event| Reverse(event.discarded_at));
        for lost in missing {
            report.without_message.push(Missing { consumer: lost.writer.clone(), event_key: lost.key.clone() });
            report.losses.push(Loss::new(Kind::Event, lost));
        }

        report.losses.sort_by_key(|loss| loss.committed_at);
        restore.note_earlier_events(report.losses.iter_mut().map(|loss| &mut loss.write));
        Ok((restore, replaced, marks))
    }

    /// Shows each consumer all kept events, because it can have applied an old one late, and its messages in quarantine. Adds the
    /// lost writes of producers that have emitted one, and the discarded events.
    async fn show_events(&self, report: &mut Restored) -> Result<(Restore, ReplacedUpserts), Failure> {
        let Self { aws, system, functions, producers } = *self;
        let (mut restore, mut replaced) = (Restore::default(), ReplacedUpserts::default());
        let subscriptions = Subscriptions::read(aws, system).await?;
        let all = Selection::default();
        for table in system.values(Setting::OutboxTable).into_iter().filter(|table| system.keep_days(table) > 0) {
            let (mut kept, routes) = (KeptEvents::new(aws, table, &all), system.routes(table));
            let mut batches = pin!(functions.invoker.in_order(kept.batches(), |events| {
                report.losses.extend(events.iter().filter_map(|event| producers.write_of(table, event)));
                self.show_kept(&subscriptions, &routes, events)
            }));
            while let Some(found) = batches.try_next().await? {
                restore.add(found);
                replaced.take_from(&mut restore)?;
            }
        }

        let mut discards = Discards::default();
        for (table, quarantine) in system.quarantines(aws) {
            let pages = Reader::scan(aws, &table).showing("rows in quarantine").pages().map_err(Failure::from);
            let is_restored = |owner: &str| {
                functions
                    .all
                    .iter()
                    .any(|(one, _)| one.owner() == owner && one.setting(Setting::QuarantineTable) == Some(&table))
            };
            let pages = pages.inspect_ok(|rows| rows.iter().for_each(|row| discards.note(row, is_restored)));
            let batches = pages.map_ok(|rows| stream::iter(self.batches_of(&rows).into_iter().map(Ok::<_, Failure>)));
            let ask = |(function, rows)| self.show_quarantined(&quarantine, function, rows);
            let mut batches = pin!(functions.invoker.in_order(batches.try_flatten(), ask));
            while let Some(found) = batches.try_next().await? {
                restore.add(found);
            }
        }
        report.discarded = discards.take_from(&mut restore);
        Ok((restore, replaced))
    }

    async fn show_kept(
        &self,
        subscriptions: &Subscriptions,
        routes: &Routes,
        events: Vec<StoredEvent>,
    ) -> Result<Found, Failure> {
        let mut messages = Vec::new();
        for (function, _) in &self.functions.all {
            let is_refused = |event: &StoredEvent| {
                subscriptions.reach(function, routes.destinations(&event.route, &event.event_type), event)
                    == Reach::Refused
            };
            let refused = Vec::from_iter(events.iter().map(is_refused));
            // An earlier filter or route can have let a refused event through.
            let keys =
                events.iter().zip(&refused).filter_map(|(event, &is_refused)| event.key.clone().filter(|_| is_refused));
            let keys = Vec::from_iter(keys);
            let applied = existing_keys::applied(self.aws, function, &keys).await?;

            let has_row = |event: &StoredEvent| event.key.as_ref().is_some_and(|key| applied.contains(key));
            let received = events.iter().zip(refused).filter(|(event, is_refused)| !is_refused || has_row(event));
            messages.push((address(function), received.map(|(event, _)| Value::from(&*event.body)).collect()));
        }
        Found::ask(self.functions, messages).await
    }

    /// Divides a page of quarantine among the consumers that can have received its messages.
    fn batches_of(&self, rows: &[Item]) -> Vec<(&'a Function, Vec<Item>)> {
        // An event that one of its destinations has rejected is only in the relay's quarantine.
        let is_of_relay = |owner: &str| self.system.consumers().all(|consumer| consumer.owner() != owner);
        let mut batches = Vec::new();
        for (function, _) in &self.functions.all {
            let is_meant = |owner| owner == function.owner() || is_of_relay(owner);
            let meant = Vec::from_iter(rows.iter().filter(|row| is_meant(text(row, "owner"))).cloned());
            batches.extend(meant.chunks(QUARANTINE_BATCH).map(|rows| (*function, rows.to_vec())));
        }
        batches
    }

    async fn show_quarantined(
        &self,
        quarantine: &Quarantine,
        function: &Function,
        rows: Vec<Item>,
    ) -> Result<Found, Failure> {
        let mut records = Vec::new();
        for row in rows {
            records.extend(quarantine.entry_of(row).await?.map(|(_, entry)| dry_run::record(&entry.message)));
        }
        Found::ask(self.functions, vec![(address(function), records)]).await
    }
}

/// Returns the command that resumes a consumer after the redo. Only a quarantine table records that the redo has finished.
fn resume(system: &System, consumer: &Function) -> Command {
    let kind = consumer.setting(Setting::QuarantineTable).map_or(Suggest::ResumeWithSpan, |_| Suggest::Resume);
    kind.of(system.unique_name(consumer), &system.scope)
}

/// Returns the consumer's name, and whether its queue keeps the order.
fn address(function: &Function) -> (&str, bool) {
    (function.owner(), function.queues().any(|mapping| mapping.source.is_fifo()))
}
