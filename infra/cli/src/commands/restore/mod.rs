//! `oncebox replay --restore`: redoes the writes that a restore from a backup has lost.

mod discards;
mod inbox;
mod losses;
mod replaced;
mod tables;

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::stream::{self, TryStreamExt};
use indicatif::ProgressBar;
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox::operations::{Quarantine, Selection, StoredEvent};
use oncebox::outbox::Routes;
use oncebox::restore::{Answer, Consumers, Decision, Doubt, Found, Lost, Request, Resent, Restore, Spans, Wait};
use serde::Serialize;
use serde_json::Value;

use super::events::Events;
use super::operator::Operator;
use super::replay::{Forecast, Replay, RestoreOptions};
use super::report::Report;
use crate::deployment::address::Address;
use crate::deployment::aws::Aws;
use crate::deployment::entity::text;
use crate::deployment::invoker::Invoker;
use crate::deployment::kept::KeptEvents;
use crate::deployment::reader::Reader;
use crate::deployment::subscriptions::{Reach, Subscriptions};
use crate::deployment::system::{Function, Setting, System};
use crate::deployment::{audit, dry_run, occupied};
use crate::failure::Failure;
use crate::progress;
use crate::wording::{self, count};
pub(crate) use discards::Discarded;
use discards::Discards;
use losses::Producers;
pub(crate) use losses::{Kind, Loss};
use replaced::ReplacedUpserts;

use crate::text::{Text, text};

pub(crate) use tables::{Tables, UsedTable};

/// How often a request is sent to a consumer that does not answer. A redo that was committed is a duplicate next time.
const ATTEMPTS: usize = 3;
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The largest number of quarantined messages in one question to a consumer.
const QUARANTINE_BATCH: usize = 100;

/// What a restore will redo, or what is left of it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Restored {
    /// The lost events that were found.
    pub(crate) events: usize,
    /// `None` until the redo has run.
    pub(crate) redone: Option<usize>,
    pub(crate) is_dry_run: bool,
    /// How many events of each consumer have each result.
    pub(crate) forecasts: Vec<Forecast>,
    pub(crate) waiting: Vec<Waiting>,
    /// The redone events whose items can differ from the old tables.
    pub(crate) to_compare: Vec<Doubtful>,
    /// Lost events that neither an outbox nor quarantine has.
    pub(crate) without_message: Vec<Missing>,
    /// The lost writes that no redo brings back, with those events.
    pub(crate) losses: Vec<Loss>,
    /// The final discards of the span, and the discarded events that would otherwise be redone.
    pub(crate) discarded: Vec<Discarded>,
    #[serde(flatten)]
    pub(crate) tables: Tables,
    /// The consumers whose queues are paused.
    pub(crate) paused: Vec<String>,
    /// The names by which `resume` finds their functions.
    #[serde(skip)]
    pub(crate) to_resume: Vec<String>,
    /// The functions of the producers with a span.
    #[serde(skip)]
    pub(crate) apis: Vec<String>,
    #[serde(skip)]
    pub(crate) scope: crate::shell::Options,
    /// The consumer that `--consumer` has selected.
    #[serde(skip)]
    only: Option<String>,
}

/// An event that is not simply redone.
#[derive(Debug, Serialize)]
pub(crate) struct Waiting {
    pub(crate) consumer: String,
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    /// When its lost transaction was built, in epoch milliseconds.
    pub(crate) committed_at: i64,
    pub(crate) reason: &'static str,
    pub(crate) error: Option<String>,
    /// Whether the handler has another result than before. `error` then also has a remedy.
    #[serde(skip)]
    pub(crate) differs: bool,
    /// The id of the earlier event that holds it back, or the lost write that does.
    pub(crate) behind: Option<String>,
    /// The tables that its handler would write, as far as they are known.
    pub(crate) tables: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Doubtful {
    pub(crate) consumer: String,
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    pub(crate) reason: Doubt,
}

impl From<Resent> for Doubtful {
    fn from(Resent { consumer, key, event_type, aggregate, .. }: Resent) -> Self {
        // A long key is stored as its hash, which has no source before it.
        let event_id = key.split_once('#').map_or(key.as_str(), |(_, id)| id).to_owned();
        Self { consumer, event_id, event_type, aggregate: aggregate.unwrap_or_default(), reason: Doubt::UnknownOrder }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Missing {
    pub(crate) consumer: String,
    pub(crate) event_key: String,
}

/// The functions with a span.
struct Functions<'a> {
    aws: &'a Aws,
    all: Vec<(&'a Function, Spans)>,
    invoker: Invoker,
    progress: RefCell<Option<ProgressBar>>,
    /// The consumers that have answered as version 0.1.2 does.
    outdated: RefCell<BTreeSet<String>>,
}

/// Redoes what is lost. `explain` shows the forecast before the question.
pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    replay: &Replay,
    explain: impl Fn(&Restored) -> Result<(), Failure>,
) -> Result<Restored, Failure> {
    let Replay { events: selected, writing, after_restore: options, .. } = replay;
    let decision = options.decision();
    if decision.is_none() && !writing.dry_run && is_narrowed(selected) {
        return Err(Failure::Usage(
            "a restore redoes all lost events, in their order; leave out the selection, or add what you have decided about \
             the selected events that wait: --lost, --done, --accept or --status"
                .into(),
        ));
    }
    let (functions, producers) = (Functions::new(aws, system).await?, Producers::new(aws, system)?);
    let only = functions.select(system, replay.consumer.as_deref(), &producers)?;
    let mut report = Restored { is_dry_run: writing.dry_run, scope: system.scope.clone(), only, ..Restored::default() };
    report.tables = Tables::read(aws, system, &Vec::from_iter(functions.all.iter().chain(&producers.all))).await?;
    report.apis = producers.all.iter().map(|(function, _)| function.name.clone()).collect();
    report.tables.gaps.extend(producers.gaps(aws));
    for (function, _) in &functions.all {
        report.refuse_unless_named(report.tables.check_restored(function.owner()))?;
    }
    let (mut restore, replaced) = functions.find_lost(system, &producers, &mut report).await?;
    losses::find_accepted(aws, system, &mut report.losses, &mut report.tables.gaps).await?;
    let to_accept = if options.accept_losses { report.to_accept() } else { 0 };
    let holding = report.losses.iter().filter(|loss| !loss.is_accepted && !options.accept_losses);
    restore.hold_behind(holding.map(|loss| &loss.write));
    if let Some(consumer) = &report.only {
        restore.only(consumer);
    }
    let forecast = restore.forecast();
    for event in forecast {
        report.refuse_unless_named(report.tables.check_writes(&event.consumer, |table| event.may_write(table)))?;
    }
    // This is no error, because an interrupted command can have finished the event.
    if is_narrowed(selected) && !forecast.iter().any(|event| matches(selected, event)) {
        report
            .tables
            .warnings
            .push("the selection has no lost event; --event takes an id from the column EVENT".into());
    }
    for consumer in functions.all.iter().map(|(function, _)| function.owner().to_owned()) {
        if !forecast.is_empty() && !report.paused.contains(&consumer) {
            report.tables.warnings.push(text!("{consumer} is not paused, so new events can overtake the lost ones"));
        }
    }
    report.events = forecast.len();
    report.list(forecast, |event| matches(selected, event));
    if writing.dry_run {
        report.list_doubts(restore, replaced)?;
        return Ok(report);
    }
    if options.done && selected.event.is_some() && report.only.is_none() {
        check_one_consumer(&Vec::from_iter(forecast.iter().filter(|event| matches(selected, event))))?;
    }
    if report.events + to_accept > 0 && !writing.yes {
        explain(&report)?;
        operator.confirm(&report.question(options, to_accept).into())?;
    }
    if options.accept_losses {
        losses::accept(aws, system, &mut report.losses, &mut report.tables.gaps).await?;
    }
    for (function, _) in functions.all.iter().filter(|_| report.events > 0) {
        if let Some(table) = function.setting(Setting::QuarantineTable) {
            let event = selected.event.as_ref().map(|id| format!(" --event {id}")).unwrap_or_default();
            let action = format!("replay --restore{event}{}", options.flags());
            audit::record(aws, table, &format!("restore#{}", function.owner()), &aws.user().await?, &action).await?;
        }
    }
    let decide = |event: &Lost| {
        // Only an operator who names an event can have corrected its data, or know why it fails.
        let is_meant = |decision: &Decision| match event.answer.wait {
            Some(Wait::Edge) => decision.is_done || decision.is_lost,
            // An event without a row can also be one that still waits in the queue.
            Some(_) if !decision.is_done && event.answer.has_row && !event.answer.is_overtaken => true,
            // The operator's correction can also have ended the handler's error.
            _ => selected.event.is_some() && (event.answer.error.is_some() || decision.is_done),
        };
        decision.clone().filter(|decision| matches(selected, event) && is_meant(decision))
    };
    functions.progress.replace(Some(progress::working(report.events)));
    let left = restore.redo(&functions, decide).await;
    functions.progress.take().inspect(ProgressBar::finish_and_clear);
    let left = left.map_err(|failure| Failure::Failed(text!("{failure}; the same command continues the restore")))?;
    report.redone = Some(report.events - left.len());
    report.list(&left, |_| true);
    report.list_doubts(restore, replaced)?;
    Ok(report)
}

/// Refuses to finish the copies of one event in several consumers, unless all are at an edge. Nothing would redo their writes.
fn check_one_consumer(named: &[&Lost]) -> Result<(), Failure> {
    let consumers = BTreeSet::from_iter(named.iter().map(|event| event.consumer.as_str()));
    if consumers.len() < 2 || named.iter().all(|event| event.answer.wait == Some(Wait::Edge)) {
        return Ok(());
    }
    Err(Failure::Usage(text!(
        "several consumers have lost this event, and --done would drop the writes of all; name the one whose writes the tables \
         have: --consumer {}",
        Vec::from_iter(consumers).join(" or --consumer ")
    )))
}

/// Returns whether version 0.1.2 has given these answers.
fn is_outdated(answers: &[Value]) -> bool {
    answers.iter().any(|answer| answer.get("items").is_none())
}

fn is_narrowed(events: &Events) -> bool {
    let Events { aggregate, event, event_type, from, until } = events;
    aggregate.is_some() || event.is_some() || event_type.is_some() || from.is_some() || until.is_some()
}

/// Times are compared with that of the lost commit.
fn matches(events: &Events, Lost { answer, .. }: &Lost) -> bool {
    events.aggregate.as_ref().is_none_or(|(kind, id)| answer.aggregate == format!("{kind}#{id}"))
        && events.event.as_ref().is_none_or(|id| *id == answer.id || *id == answer.key)
        && events.event_type.as_ref().is_none_or(|name| *name == answer.event_type)
        && events.from.is_none_or(|from| answer.at >= from)
        && events.until.is_none_or(|until| answer.at < until)
}

impl<'a> Functions<'a> {
    async fn new(aws: &'a Aws, system: &'a System) -> Result<Self, Failure> {
        let (mut all, mut owners) = (Vec::new(), BTreeSet::new());
        for function in system.consumers() {
            let Some(spans) = spans_of(aws, function)? else { continue };
            let Some((from, _)) = spans.latest().filter(|_| owners.insert(function.owner())) else { continue };
            check_inbox(aws, function, from).await?;
            all.push((function, spans));
        }
        let invoker = Invoker::new(aws, &Vec::from_iter(all.iter().map(|(function, _)| *function))).await;
        Ok(Self { aws, all, invoker, progress: RefCell::default(), outdated: RefCell::default() })
    }

    /// Returns the consumer that the operator has named, or an error if there is nothing to restore.
    fn select(
        &self,
        system: &System,
        name: Option<&str>,
        producers: &Producers<'_>,
    ) -> Result<Option<String>, Failure> {
        let named = name.map(|name| system.consumer(name)).transpose()?;
        let has_span = match named {
            Some(named) => named.is_restored(),
            None => !self.all.is_empty() || !producers.all.is_empty(),
        };
        if has_span {
            return Ok(named.map(|function| function.owner().to_owned()));
        }
        Err(Failure::Failed(text!(
            "{} the setting RESTORE_SPAN; deploy it together with the restored tables, as the time of the backup and a time \
             after the pause, such as 2027-01-15T03:00:00Z/2027-01-15T09:30:00Z",
            name.map_or("no consumer has".to_owned(), |name| format!("{name} does not have"))
        )))
    }

    /// Returns the lost events, and adds to the report what cannot be redone.
    async fn find_lost(
        &self,
        system: &System,
        producers: &Producers<'_>,
        report: &mut Restored,
    ) -> Result<(Restore, ReplacedUpserts), Failure> {
        let (restore, replaced) = self.show_events(system, producers, report).await?;
        let paused = self.all.iter().filter(|(function, _)| function.is_paused());
        report.paused = paused.map(|(function, _)| function.owner().to_owned()).collect();
        let paused = system.consumers().filter(|function| function.is_paused() && function.is_restored());
        report.to_resume = paused.map(|function| system.unique_name(function).to_owned()).collect();

        let inbox::Findings { requests, missing, resent, discards } =
            inbox::read(self.aws, &restore, &self.all, producers).await?;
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
        report.tables.warnings.extend(self.outdated.take().into_iter().map(|consumer| {
            text!(
"{consumer} runs version 0.1.2, whose redo can store other times and ids, and undo later events unnoticed; \
                 deploy it with the present release first"
            )
        }));
        Ok((restore, replaced))
    }

    /// Shows each consumer all kept events, because it can have applied an old one late, and its messages in quarantine. Adds the
    /// lost writes of producers that have emitted one, and the discarded events.
    async fn show_events(
        &self,
        system: &System,
        producers: &Producers<'_>,
        report: &mut Restored,
    ) -> Result<(Restore, ReplacedUpserts), Failure> {
        let (aws, mut restore, mut replaced) = (self.aws, Restore::default(), ReplacedUpserts::default());
        let subscriptions = Subscriptions::read(aws, system).await?;
        let all = Selection::default();
        for table in system.values(Setting::OutboxTable).into_iter().filter(|table| system.keep_days(table) > 0) {
            let (mut kept, routes) = (KeptEvents::new(aws, table, &all), system.routes(table));
            let mut batches = pin!(self.invoker.in_order(kept.batches(), |events| {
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
                self.all
                    .iter()
                    .any(|(one, _)| one.owner() == owner && one.setting(Setting::QuarantineTable) == Some(&table))
            };
            let pages = pages.inspect_ok(|rows| rows.iter().for_each(|row| discards.note(row, is_restored)));
            let batches =
                pages.map_ok(|rows| stream::iter(self.batches_of(system, &rows).into_iter().map(Ok::<_, Failure>)));
            let ask = |(function, rows)| self.show_quarantined(&quarantine, function, rows);
            let mut batches = pin!(self.invoker.in_order(batches.try_flatten(), ask));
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
        for (function, _) in &self.all {
            let is_refused = |event: &StoredEvent| {
                subscriptions.reach(function, routes.destinations(&event.route, &event.event_type), event)
                    == Reach::Refused
            };
            let refused = Vec::from_iter(events.iter().map(is_refused));
            // An earlier filter or route can have let a refused event through.
            let keys =
                events.iter().zip(&refused).filter_map(|(event, &is_refused)| event.key.clone().filter(|_| is_refused));
            let keys = Vec::from_iter(keys);
            let applied = occupied::applied(self.aws, function, &keys).await?;

            let has_row = |event: &StoredEvent| event.key.as_ref().is_some_and(|key| applied.contains(key));
            let received = events.iter().zip(refused).filter(|(event, is_refused)| !is_refused || has_row(event));
            messages.push((address(function), received.map(|(event, _)| Value::from(&*event.body)).collect()));
        }
        Found::ask(self, messages).await
    }

    /// Divides a page of quarantine among the consumers that can have received its messages.
    fn batches_of(&self, system: &System, rows: &[Item]) -> Vec<(&'a Function, Vec<Item>)> {
        // An event that one of its destinations has rejected is only in the relay's quarantine.
        let is_of_relay = |owner: &str| system.consumers().all(|consumer| consumer.owner() != owner);
        let mut batches = Vec::new();
        for (function, _) in &self.all {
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
        Found::ask(self, vec![(address(function), records)]).await
    }
}

/// Returns the spans of a function, if it has any.
fn spans_of(aws: &Aws, function: &Function) -> Result<Option<Spans>, Failure> {
    let Some(text) = function.setting(Setting::RestoreSpan) else { return Ok(None) };
    let invalid = |problem: &str| Failure::Failed(text!("RESTORE_SPAN of {} is invalid: {problem}", function.owner()));
    let spans: Spans = text.parse().map_err(invalid)?;
    match spans.latest() {
        Some((_, until)) if until > aws.database.now() => {
            Err(invalid("it ends in the future; end it at a past time after the pause, and check its offset"))
        }
        latest => Ok(latest.map(|_| spans)),
    }
}

/// Returns the consumer's name, and whether its queue keeps the order.
fn address(function: &Function) -> (&str, bool) {
    (function.owner(), function.queues().any(|mapping| mapping.source.is_fifo()))
}

/// Refuses an inbox that is younger than the backup, because it was restored too and has lost its receipts.
async fn check_inbox(aws: &Aws, function: &Function, backup: Timestamp) -> Result<(), Failure> {
    let Some(table) = function.setting(Setting::InboxTable) else { return Ok(()) };
    let described = aws.dynamodb.describe_table().table_name(table).send().await;
    let described = described.map_err(Failure::of(format!("describe the inbox {table}")))?;
    match described.table.and_then(|table| table.creation_date_time?.to_millis().ok()) {
        Some(created) if created > backup.as_millisecond() => Err(Failure::Failed(text!(
            "the inbox {table} of {} was created at {} UTC, after the time of the backup, so it does not know what the lost \
             events have emitted and called; set INBOX_TABLE to the table from before the restore, even if that is your own",
            function.owner(),
            wording::time(created)
        ))),
        _ => Ok(()),
    }
}

impl Consumers for Functions<'_> {
    type Error = Failure;

    async fn ask(&self, consumer: &str, request: &Request) -> Result<Vec<Answer>, Failure> {
        let function = self.all.iter().find(|(function, _)| function.owner() == consumer);
        let (function, _) = function.ok_or_else(|| Failure::Failed(text!("there is no consumer {consumer}")))?;
        let request = serde_json::to_value(request).map_err(Failure::of("write the request"))?;
        let invoke = async || {
            let answers: Result<Vec<Value>, String> =
                dry_run::request_with(self.aws, Some(&self.invoker), function, &request, Some).await?;
            let answers =
                answers.map_err(|problem| Failure::Failed(text!("{consumer} cannot redo its events: {problem}")))?;
            if is_outdated(&answers) {
                self.outdated.borrow_mut().insert(consumer.to_owned());
            }
            serde_json::from_value::<Vec<Answer>>(answers.into())
                .map_err(Failure::of(format!("read the answer of {consumer}")))
        };
        let mut answers = invoke().await;
        for _ in 1..ATTEMPTS {
            if answers.is_err() {
                tokio::time::sleep(RETRY_AFTER).await;
                answers = invoke().await;
            }
        }
        if let (Some(progress), Ok(answers)) = (&*self.progress.borrow(), &answers) {
            let done = answers.iter().filter(|answer| answer.error.is_none()).count();
            progress.inc(u64::try_from(done).unwrap_or_default());
        }
        answers
    }
}

impl Restored {
    /// Makes a refusal only a warning if the operator has named a consumer, whose items may have been restored in place.
    fn refuse_unless_named(&mut self, check: Result<(), Failure>) -> Result<(), Failure> {
        let refusal = match check {
            Err(refusal) if self.only.is_some() => Text::from(refusal),
            _ => return check,
        };
        if !self.tables.warnings.contains(&refusal) {
            self.tables.warnings.push(refusal);
        }
        Ok(())
    }

    /// Counts the losses and gaps that need `--accept-losses`.
    fn to_accept(&self) -> usize {
        self.losses.iter().filter(|loss| loss.is_open()).count()
            + self.tables.gaps.iter().filter(|gap| !gap.is_accepted).count()
    }

    fn question(&self, options: &RestoreOptions, to_accept: usize) -> String {
        let tables = self.tables.tables.iter().map(|used| format!("{} of {}", used.table, used.function));
        let tables = match Vec::from_iter(tables).join(", ") {
            tables if tables.is_empty() => "Do the consumers use the restored tables?".to_owned(),
            tables => format!("Have you restored each of these tables, unless its function only reads it: {tables}?"),
        };
        let losses = if to_accept > 0 { "accept the listed losses and ".to_owned() } else { String::new() };
        let events = if options.decision().is_some() {
            format!(
                "apply{} to the selected events that wait, and redo only what needs no further decision",
                options.flags()
            )
        } else {
            format!("redo {}", count(self.events, "event"))
        };
        format!("{tables} Then {losses}{events}?")
    }

    fn list_doubts(&mut self, mut restore: Restore, replaced: ReplacedUpserts) -> Result<(), Failure> {
        replaced.put_back(&mut restore)?;
        let doubtful = |(Lost { consumer, answer, .. }, reason): (&Lost, Doubt)| Doubtful {
            consumer: consumer.clone(),
            event_id: answer.id.clone(),
            event_type: answer.event_type.clone(),
            aggregate: answer.aggregate.clone(),
            reason,
        };
        self.to_compare.extend(restore.doubts().into_iter().map(doubtful));
        Ok(())
    }

    /// Counts the events by their results, and lists those that wait.
    fn list(&mut self, events: &[Lost], is_selected: impl Fn(&Lost) -> bool) {
        (self.forecasts, self.waiting) = (Vec::new(), Vec::new());
        for (place, event) in events.iter().enumerate().filter(|(_, event)| is_selected(event)) {
            let Lost { consumer, answer, behind, .. } = event;
            let reason = match (answer.wait, &answer.error) {
                (Some(Wait::Edge), _) => "edge",
                (Some(Wait::NoReceipt), _) => "no_receipt",
                (Some(Wait::Response), _) => "response",
                _ if behind.is_some() => "behind",
                _ if answer.is_overtaken => "overtaken",
                _ if self.only.as_ref().is_some_and(|only| only != consumer) => "not_selected",
                (None, None) => "redo",
                // A dry run sees the tables without the earlier lost events.
                _ if self.redone.is_none() && place > 0 => "depends",
                (Some(Wait::Differs), _) => "differs",
                (None, Some(_)) => "failed",
            };
            match self.forecasts.iter_mut().find(|one| one.consumer == *consumer && one.result == reason) {
                Some(known) => known.events += 1,
                None => self.forecasts.push(Forecast {
                    consumer: consumer.clone(),
                    result: reason.to_owned(),
                    events: 1,
                    example: answer.id.clone(),
                }),
            }
            if reason != "redo" {
                self.waiting.push(Waiting {
                    consumer: consumer.clone(),
                    event_id: answer.id.clone(),
                    event_type: answer.event_type.clone(),
                    aggregate: answer.aggregate.clone(),
                    committed_at: answer.at.as_millisecond(),
                    reason,
                    differs: answer.wait == Some(Wait::Differs),
                    error: answer.error.clone().filter(|_| reason != "behind"),
                    behind: behind.clone(),
                    tables: self
                        .tables
                        .of(consumer)
                        .filter(|table| event.may_write(table))
                        .map(str::to_owned)
                        .collect(),
                });
            }
        }
    }
}

impl Report for Restored {
    fn needs_attention(&self) -> bool {
        self.waiting.iter().any(|event| event.reason != "depends")
            || self.to_accept() > 0
            || !self.tables.problems.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_answer_without_items_is_of_an_earlier_release() {
        assert!(is_outdated(&[json!({"id": "e"})]));
        assert!(!is_outdated(&[json!({"id": "e", "items": []})]) && !is_outdated(&[]));
    }
}
