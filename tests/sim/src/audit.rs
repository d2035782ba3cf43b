//! Compares the committed orders with the effects. It reads tables and queues as they are, without the library.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::Ordering;

use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox_testing::Change;

use crate::clients::has_no_key;
use crate::events::{Poison, fact, number};
use crate::expired_calls::expired_calls;
use crate::journal::Entry;
use crate::timer_audit;
use crate::topology::{Subscriber, Topic};
use crate::world::{AHEAD, World, lock};

/// Something that must not happen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What it is.
    pub problem: Problem,
    /// The name of the event.
    pub event: String,
    /// The consumer.
    pub subscriber: Subscriber,
}

/// A kind of [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// An event has no effect, or that of another content, and is nowhere else.
    Lost,
    /// An event has two effects, or the provider carried out its call twice.
    AppliedTwice,
    /// An older event was applied after a newer one.
    OutOfOrder,
    /// An event waits for a person although it would have succeeded later, or after a restore without a documented cause.
    /// A call whose key the provider can have forgotten does not count.
    NeedlessQuarantine,
    /// An event is in a dead-letter queue, and no handler has received it.
    DeadLetteredUnseen,
    /// Events are still on their way 30 minutes after the last fault.
    Stuck,
    /// An event has waited in the outbox for longer than the backlog's alarm allows, and a sweep has not reported that.
    NoAlarm,
    /// A dry run did not predict what the deliveries of an event did.
    WrongDryRun,
    /// A timer fired before it was due, by more than the error of a clock.
    FiredEarly,
    /// A timer fired after a commit had cancelled or rescheduled it.
    FiredAfterCancel,
    /// The event of a timer took effect although a cancel or a move was committed before its first claim.
    AppliedAfterCancel,
    /// A timer has not fired, although it is due and nothing has cancelled it, or its row is gone. Or a consumer has dropped its event.
    TimerLost,
    /// The service that was restored has emitted an event, set a timer or made a call for a second time.
    RepeatedAfterRestore,
    /// A restore has ended with status 0, although an item differs from a run without it, and the command has not said so.
    WrongAfterRestore,
    /// A request to a router got neither the response of its one commit, nor the advice to repeat it.
    WrongResponse,
    /// An effect was committed or a call was sent after a final discard had succeeded.
    ActedAfterDiscard,
    /// A final discard has succeeded without reporting an earlier effect or call.
    HiddenByDiscard,
    /// A final discard has failed, and its message has left quarantine.
    RemovedByFailedDiscard,
}

/// How long it took from the commit of an event to its effect, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delay {
    pub(crate) subscriber: Subscriber,
    pub(crate) delay: u64,
}

/// The result of an audit.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    pub(crate) events: usize,
    pub(crate) timers_fired: usize,
    pub(crate) expired_calls: usize,
    pub(crate) findings: Vec<Finding>,
    pub(crate) delays: Vec<Delay>,
}

/// An event that exists because its order does, or because its timer has fired.
struct Committed {
    cents: u64,
    poison: Poison,
    at: u64,
}

pub(crate) struct Effect {
    pub(crate) subscriber: Subscriber,
    pub(crate) event: String,
    cents: u64,
    at: u64,
}

impl Problem {
    /// All problems.
    pub const ALL: [Self; 18] = [
        Self::Lost,
        Self::AppliedTwice,
        Self::OutOfOrder,
        Self::NeedlessQuarantine,
        Self::DeadLetteredUnseen,
        Self::Stuck,
        Self::NoAlarm,
        Self::WrongDryRun,
        Self::FiredEarly,
        Self::FiredAfterCancel,
        Self::AppliedAfterCancel,
        Self::TimerLost,
        Self::RepeatedAfterRestore,
        Self::WrongAfterRestore,
        Self::WrongResponse,
        Self::ActedAfterDiscard,
        Self::HiddenByDiscard,
        Self::RemovedByFailedDiscard,
    ];

    /// Returns the name in the result of a run.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::AppliedTwice => "applied_twice",
            Self::OutOfOrder => "out_of_order",
            Self::NeedlessQuarantine => "needless_quarantine",
            Self::DeadLetteredUnseen => "dead_lettered_unseen",
            Self::Stuck => "stuck",
            Self::NoAlarm => "no_alarm",
            Self::WrongDryRun => "wrong_dry_run",
            Self::FiredEarly => "fired_early",
            Self::FiredAfterCancel => "fired_after_cancel",
            Self::AppliedAfterCancel => "applied_after_cancel",
            Self::TimerLost => "timers_lost",
            Self::RepeatedAfterRestore => "repeated_after_restore",
            Self::WrongAfterRestore => "wrong_after_restore",
            Self::WrongResponse => "wrong_responses",
            Self::ActedAfterDiscard => "acted_after_discard",
            Self::HiddenByDiscard => "hidden_by_discard",
            Self::RemovedByFailedDiscard => "removed_by_failed_discard",
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: event {} at {}", self.problem.name(), self.event, self.subscriber.name())
    }
}

/// Returns the events that are on their way, each with the consumer that waits for it.
fn waiting(world: &World) -> BTreeSet<(Subscriber, String)> {
    let queued = Subscriber::with_shop().flat_map(|subscriber| {
        let messages = world.queue(subscriber).waiting().into_iter();
        messages.map(move |message| (subscriber, message.event.to_string()))
    });
    let rows = world.tables.items("outbox");
    let rows = rows.iter().filter(|row| !row.get("published_at").is_some_and(|time| time.is_n()));
    let timers = timer_audit::due_soon(world).into_iter().map(|event| (Subscriber::Receipts, event));
    queued.chain(rows.flat_map(unpublished)).chain(timers).collect()
}

/// Returns an event that is on its way and can succeed. One that kills its process can be retried for days.
pub(crate) fn delayed(world: &World) -> Option<(Subscriber, String)> {
    let waiting = waiting(world);
    if waiting.is_empty() {
        return None;
    }
    let committed = committed(world);
    waiting.into_iter().find(|(subscriber, event)| {
        committed.get(event).is_none_or(|committed| !is_poison(world, committed.poison, *subscriber))
    })
}

/// Returns the event of an outbox or quarantine row with the consumers that did not get it.
fn unpublished(row: &Item) -> Vec<(Subscriber, String)> {
    let topic = match string(row, "event_type") {
        "OrderPlaced" => Topic::Orders,
        "OrderBilled" | "OrderInvoiced" | "OrderExpired" => Topic::Billed,
        _ => Topic::Ledger,
    };
    let event = fact(string(row, "body")).map(|fact| fact.name).unwrap_or_default();
    let subscribers = Subscriber::ALL.into_iter().filter(|subscriber| subscriber.topic() == topic);
    subscribers.map(|subscriber| (subscriber, event.clone())).collect()
}

/// Returns the events in quarantine and in dead-letter queues.
fn parked(world: &World) -> BTreeSet<(Subscriber, String)> {
    let quarantined =
        world.tables.items("quarantine").into_iter().flat_map(|row| match Subscriber::parse(string(&row, "owner")) {
            Some(subscriber) => {
                vec![(subscriber, fact(string(&row, "body")).map(|fact| fact.name).unwrap_or_default())]
            }
            None => unpublished(&row),
        });
    quarantined.chain(dead(world)).filter(|(_, event)| !event.is_empty()).collect()
}

/// Returns the events that rightly wait for a person, because their call has no key and an unknown outcome.
fn unresolved(world: &World) -> BTreeSet<(Subscriber, String)> {
    let is_expected = !world.is_repaired.load(Ordering::Relaxed) && !world.plan.is_measured();
    let rows =
        world.tables.items("quarantine").into_iter().filter(|row| is_expected && string(row, "reason") == "unknown");
    let events =
        rows.filter_map(|row| Some((Subscriber::parse(string(&row, "owner"))?, fact(string(&row, "body"))?.name)));
    events.filter(|(subscriber, event)| has_no_key(*subscriber, event)).collect()
}

fn dead(world: &World) -> impl Iterator<Item = (Subscriber, String)> {
    Subscriber::with_shop().flat_map(|subscriber| {
        world.queue(subscriber).dead().into_iter().map(move |message| (subscriber, message.event.to_string()))
    })
}

/// Returns whether `subscriber` cannot apply an event until people have repaired something.
fn is_poison(world: &World, poison: Poison, subscriber: Subscriber) -> bool {
    match poison {
        _ if world.is_repaired.load(Ordering::Relaxed) => false,
        Poison::None => false,
        Poison::Refused => subscriber == Subscriber::Billing,
        Poison::Rejected => subscriber.topic() == Topic::Orders && subscriber != Subscriber::Shop,
        Poison::Deadly => subscriber == Subscriber::Archive,
    }
}

pub(crate) fn audit(world: &World) -> Audit {
    let (mut committed, effects) = (committed(world), effects(world));
    let fired = timer_audit::events(world);
    let timers_fired = fired.len();
    committed
        .extend(fired.into_iter().map(|(event, cents, at)| (event, Committed { cents, poison: Poison::None, at })));
    let (parked, waiting) = (parked(world), waiting(world));
    let mut audit = Audit { events: committed.len(), timers_fired, ..Audit::default() };
    let mut find = |problem, subscriber, event: &str| {
        audit.findings.push(Finding { problem, event: event.to_owned(), subscriber });
    };
    for (problem, event) in timer_audit::audit(world) {
        find(problem, Subscriber::Receipts, &event);
    }

    let mut applied: BTreeMap<(Subscriber, &str), Vec<&Effect>> = BTreeMap::new();
    let mut latest: BTreeMap<(Subscriber, &str), u64> = BTreeMap::new();
    for effect in &effects {
        applied.entry((effect.subscriber, &effect.event)).or_default().push(effect);
        if effect.subscriber.is_ordered() {
            let account = account(&effect.event);
            let latest = latest.entry((effect.subscriber, account)).or_default();
            let committed_at = |event: &str| committed.get(event).map(|event| event.at);
            // Effects without a version need the order of the queue. Without a head, that is not the order of a transaction
            // whose stream records were separated.
            let is_unordered = effect.subscriber == Subscriber::Statement
                && !world.has_heads()
                && committed_at(&effect.event) == committed_at(&format!("{account}-m{latest}"));
            if number(&effect.event) < *latest && !is_unordered {
                find(Problem::OutOfOrder, effect.subscriber, &effect.event);
            }
            *latest = number(&effect.event).max(*latest);
        }
    }
    for subscriber in [Subscriber::Billing, Subscriber::Statement].into_iter().filter(|_| world.has_totals()) {
        let n = |item: &Item| item["n"].as_n().unwrap().parse::<u64>().unwrap();
        let is_own = |item: &&Item| string(item, "id").starts_with(&format!("{}/", subscriber.name()));
        let counted: u64 = world.tables.items("effects").iter().filter(is_own).map(n).sum();
        let total = world.tables.item("totals", [subscriber.name()]).as_ref().map_or(0, n);
        if total != counted {
            find(if total < counted { Problem::Lost } else { Problem::AppliedTwice }, subscriber, "total");
        }
    }
    let calls = &lock(&world.provider).calls;
    for (event, details) in &committed {
        for subscriber in Subscriber::ALL.into_iter().filter(|subscriber| world.is_subscribed(*subscriber)) {
            let exists = match subscriber.topic() {
                Topic::Orders | Topic::Mails => event.contains("-o"),
                Topic::Billed => event.contains("-t") || applied.contains_key(&(Subscriber::Billing, event)),
                Topic::Ledger => event.contains("-m"),
            };
            let place = (subscriber, event.clone());
            let is_elsewhere = parked.contains(&place) || waiting.contains(&place);
            let effects = applied.get(&(subscriber, event)).map_or(&[][..], Vec::as_slice);
            let carried_out =
                calls.get(&(format!("/{}", subscriber.name()), event.clone())).copied().unwrap_or_default();
            // The status needs only the newest event.
            let is_outdated = subscriber == Subscriber::Status
                && latest.get(&(subscriber, account(event))).is_some_and(|latest| *latest > number(event));
            if effects.len() > 1 || carried_out > 1 {
                find(Problem::AppliedTwice, subscriber, event);
            }
            match effects.first() {
                None if exists && !is_elsewhere && !is_outdated => find(Problem::Lost, subscriber, event),
                Some(effect) if effect.cents != details.cents || (subscriber.calls_provider() && carried_out == 0) => {
                    find(Problem::Lost, subscriber, event);
                }
                _ => {}
            }
        }
    }
    let expired = &expired_calls(world) & &parked;
    for (subscriber, event) in parked.difference(&(&unresolved(world) | &expired)) {
        if committed.get(event).is_none_or(|committed| !is_poison(world, committed.poison, *subscriber)) {
            find(Problem::NeedlessQuarantine, *subscriber, event);
        }
    }
    for dry_run in lock(&world.dry_runs).iter() {
        let effects = applied.get(&(dry_run.subscriber, &dry_run.event)).into_iter().flatten();
        if !dry_run.agrees_with(&effects.map(|effect| effect.at).collect::<Vec<_>>()) {
            find(Problem::WrongDryRun, dry_run.subscriber, &dry_run.event);
        }
    }
    let handled = lock(&world.handled);
    for dead in dead(world).filter(|dead| !dead.1.is_empty() && !handled.contains(dead)) {
        find(Problem::DeadLetteredUnseen, dead.0, &dead.1);
    }
    audit.expired_calls = expired.len();
    let first = applied.values().filter_map(|effects| effects.first());
    audit.delays = first
        .filter_map(|effect| {
            let delay = effect.at.saturating_sub(committed.get(&effect.event)?.at);
            Some(Delay { subscriber: effect.subscriber, delay })
        })
        .collect();
    audit
}

/// Returns what the tables say about the events, for the journal.
pub(crate) fn history(world: &World) -> Vec<Entry> {
    let committed = committed(world).into_iter().map(|(event, committed)| Entry {
        at: committed.at,
        event,
        subscriber: None,
        what: "committed".to_owned(),
    });
    let effects = effects(world).into_iter().map(|effect| Entry {
        at: effect.at,
        event: effect.event,
        subscriber: Some(effect.subscriber),
        what: format!("EFFECT, {} cents", effect.cents),
    });
    let quarantined = world.tables.stream("quarantine").into_iter().filter_map(|record| {
        let row = record.new_image?;
        Some(Entry {
            at: since_start(world, record.written_at),
            event: fact(string(&row, "body"))?.name,
            subscriber: Subscriber::parse(string(&row, "owner")),
            what: format!("quarantined by {}: {}", string(&row, "owner"), string(&row, "detail")),
        })
    });
    committed.chain(effects).chain(quarantined).chain(timer_audit::history(world)).collect()
}

/// Reads the orders and what follows from each.
fn committed(world: &World) -> BTreeMap<String, Committed> {
    let mut committed = BTreeMap::new();
    for record in world.tables.stream("orders").iter().filter(|record| record.change == Change::Insert) {
        let order = record.new_image.as_ref().unwrap();
        let (name, cents) = (string(order, "id"), integer(order, "cents"));
        let at = since_start(world, record.written_at);
        let poison = match string(order, "poison") {
            "Refused" => Poison::Refused,
            "Rejected" => Poison::Rejected,
            "Deadly" => Poison::Deadly,
            _ => Poison::None,
        };
        committed.insert(name.to_owned(), Committed { cents, poison, at });
        let first = integer(order, "first_move");
        for number in first..first + integer(order, "moves") {
            let name = format!("{}-m{number}", account(name));
            committed.insert(name, Committed { cents, poison: Poison::None, at });
        }
    }
    committed
}

/// Reads every write to the table of effects, in order.
pub(crate) fn effects(world: &World) -> Vec<Effect> {
    let records = world.tables.stream("effects").into_iter();
    let effect = |record: oncebox_testing::StreamRecord| {
        let item = record.new_image?;
        let (owner, _) = string(&item, "id").split_once('/')?;
        Some(Effect {
            // A shared item has the subscriber that changed it.
            subscriber: Subscriber::parse(owner).or_else(|| Subscriber::parse(string(&item, "subscriber")))?,
            event: string(&item, "fact").to_owned(),
            cents: integer(&item, "cents"),
            at: since_start(world, record.written_at),
        })
    };
    let remaining =
        |(position, record)| effect(record).filter(|effect| !world.deployments.is_undone(position, effect.subscriber));
    records.enumerate().filter_map(remaining).collect()
}

pub(crate) fn since_start(world: &World, written_at: i64) -> u64 {
    let written_at = Timestamp::from_millisecond(written_at).unwrap() + AHEAD;
    u64::try_from(written_at.as_millisecond()).unwrap() - world.epoch()
}

fn account(event: &str) -> &str {
    event.split('-').next().unwrap_or_default()
}

pub(crate) fn string<'a>(item: &'a Item, name: &str) -> &'a str {
    item.get(name).and_then(|value| value.as_s().ok()).map_or("", String::as_str)
}

pub(crate) fn integer(item: &Item, name: &str) -> u64 {
    match item.get(name) {
        Some(AttributeValue::N(number)) => number.parse().unwrap(),
        _ => 0,
    }
}
