//! Runs the plain loop in the order of the commits, and compares it with what the library has left in the tables.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;

use serde_json::{Value, json};

use super::SUBSCRIBER;
use super::case::Case;
use super::handler::{DELAY, FIRST_DUE, Note, Step};
use super::mistakes::READ_BEFORE_CALL;
use super::observed::Observed;
use super::plain_loop::{Cause, PlainLoop, Version};
use super::refusals::{Refusal, State, Verdict, commits_before, endless_batch};
use super::row::{Attributes, Item, Key, LINES_OF_ACCOUNT, TABLES, TAGS, convert, from_item};
use crate::audit::{integer, since_start, string};
use crate::world::{TIMERS, World, millis};

/// The milliseconds that can pass between the start of a timer's duration and its commit.
const COMMIT_TIME: u64 = 250;

/// An event whose message has been in quarantine. Times are milliseconds since the start.
struct Quarantined {
    /// When it was sent, or when the last earlier message of its FIFO group was applied.
    started_at: u64,
    quarantined_at: u64,
    detail: String,
}

/// The inbox row of an event. Those of a folded transaction have the order of its members.
struct Commit {
    event: u64,
    at: u64,
    is_stale: bool,
}

#[derive(Default)]
pub(super) struct Findings {
    pub(super) differences: Vec<String>,
    pub(super) known_limits: usize,
}

pub(super) fn findings(case: &Case, world: &World, observed: &Observed) -> Findings {
    let commits = commits(case, world, observed);
    let mut quarantined = quarantined(case, world);
    if case.plan.is_fifo(SUBSCRIBER) {
        wait_for_groups(case, &commits, &mut quarantined);
    }
    let refusals = refusals(case, observed, &commits, &quarantined);
    let (plain, Findings { differences: mut found, known_limits }) = run_loop(case, &commits, refusals);
    let has_ended = |event: &u64| {
        quarantined.contains_key(event)
            || commits.iter().any(|commit| commit.event == *event)
            || case.is_request(*event) && observed.was_refused(*event)
    };
    let open = case.tasks().into_keys().filter(|event| !has_ended(event));
    found.extend(open.map(|event| format!("event {event} is neither applied nor in quarantine")));
    found.extend(endless_batch(case, observed));
    let stopped = observed.invocations.iter().filter_map(|invocation| invocation.committed_stop());
    found.extend(stopped.map(|event| format!("event {event} is committed by the run that is stopped")));
    found.extend(wrong_calls(case, &commits, observed));
    found.extend(has_lost_set(world).then(|| "a set has become a list".to_owned()));
    let waiting = world.queue(SUBSCRIBER).waiting().len();
    found.extend((waiting > 0).then(|| format!("{waiting} messages are still in the queue")));
    if case.plan.is_fifo(SUBSCRIBER) {
        found.extend(out_of_order(case, &commits, &quarantined));
    }
    found.extend(different_items(case, world, &plain));
    let note = |row: &Item| convert::<Note>(&string(row, "body").parse::<Value>().unwrap()["data"]);
    found.extend(different("events", world.tables.items("outbox").iter().map(note).collect(), plain.emitted));
    let timers = world.tables.items(TIMERS).into_iter().map(|row| (note(&row), fixed_time(&row)));
    found.extend(different("timers", timers.collect(), plain.timers.into_values().collect()));
    found.extend(early_timer(world).filter(|_| case.has_exact_clocks()));
    Findings { differences: found, known_limits }
}

/// Returns whether the string set of an item has been a list.
fn has_lost_set(world: &World) -> bool {
    let mut versions = TABLES.iter().flat_map(|table| world.tables.stream(table)).filter_map(|record| record.new_image);
    versions.any(|item| item.get(TAGS).is_some_and(|tags| !tags.is_ss()))
}

/// Checks that each applied event has made its call with one key, and that a stopped call was not sent.
fn wrong_calls(case: &Case, commits: &[Commit], observed: &Observed) -> Vec<String> {
    let difference = |event: u64| {
        let allowed = if commits.iter().any(|commit| commit.event == event) {
            1..=1
        } else {
            0..=usize::from(observed.stops().all(|(stopped, name)| *stopped != event || name != READ_BEFORE_CALL))
        };
        let keys = observed.calls.iter().filter(|(caller, _)| *caller == event).count();
        (!allowed.contains(&keys)).then(|| format!("event {event} has called with {keys} keys"))
    };
    let callers = case.tasks().into_values().filter(|task| task.call.is_some() && !case.is_request(task.number));
    callers.map(|task| task.number).filter_map(difference).collect()
}

/// Returns whether an inbox row is not that of a refused request.
pub(super) fn is_commit(row: &Item) -> bool {
    !row.contains_key("oncebox_refused_at")
}

/// Returns the event of an inbox row.
pub(super) fn event_of(row: &Item) -> u64 {
    string(row, "pk").rsplit('#').next().unwrap().parse().unwrap()
}

/// Returns the due time of a timer, unless it was set for a duration.
fn fixed_time(timer: &Item) -> Option<i64> {
    Some(integer(timer, "due_at").cast_signed()).filter(|due| *due >= FIRST_DUE.as_millisecond())
}

fn early_timer(world: &World) -> Option<String> {
    world.tables.stream(TIMERS).into_iter().find_map(|record| {
        let timer = record.new_image.filter(|timer| fixed_time(timer).is_none())?;
        let due_at = world.epoch() + since_start(world, record.written_at) + millis(DELAY);
        let early = due_at.saturating_sub(integer(&timer, "due_at"));
        (early > COMMIT_TIME).then(|| format!("the timer {} is due {early} ms early", string(&timer, "sk")))
    })
}

fn commits(case: &Case, world: &World, observed: &Observed) -> Vec<Commit> {
    let commit = |row: Item, at| Commit {
        event: event_of(&row),
        at: since_start(world, at),
        is_stale: case.has_conditions && observed.lone_rows.contains(&row),
    };
    world
        .tables
        .stream("inbox")
        .into_iter()
        .map(|record| (record.new_image.unwrap(), record.written_at))
        .filter(|(row, _)| is_commit(row))
        .map(|(row, at)| commit(row, at))
        .collect()
}

fn quarantined(case: &Case, world: &World) -> HashMap<u64, Quarantined> {
    let mut events = HashMap::new();
    for record in world.tables.stream("quarantine") {
        let Some(row) = record.new_image.filter(|row| row.contains_key("body")) else { continue };
        let message = case.messages.iter().find(|message| message.body() == string(&row, "body")).unwrap();
        for task in &message.tasks {
            let (quarantined_at, detail) = (since_start(world, record.written_at), string(&row, "detail").to_owned());
            events.insert(task.number, Quarantined { started_at: message.sent_at, quarantined_at, detail });
        }
    }
    events
}

/// Lets each quarantined event start after the earlier ones of its group, whose writes its handler must have seen.
fn wait_for_groups(case: &Case, commits: &[Commit], quarantined: &mut HashMap<u64, Quarantined>) {
    let applied_at: HashMap<_, _> = commits.iter().map(|commit| (commit.event, commit.at)).collect();
    let (mut originals, mut free_at) = (BTreeSet::new(), HashMap::new());
    for message in case.messages.iter().filter(|message| originals.insert(message.tasks[0].number)) {
        let free_at: &mut u64 = free_at.entry(message.group).or_default();
        for task in &message.tasks {
            match (quarantined.get_mut(&task.number), applied_at.get(&task.number)) {
                (Some(entry), _) => entry.started_at = entry.started_at.max(*free_at),
                (None, at) => *free_at = at.map_or(*free_at, |at| at + 1),
            }
        }
    }
}

/// Returns the stale events, the deliveries that were retried because of their own writes, and the events that have stayed in
/// quarantine.
fn refusals(
    case: &Case,
    observed: &Observed,
    commits: &[Commit],
    quarantined: &HashMap<u64, Quarantined>,
) -> Vec<Refusal> {
    let (tasks, events) = (case.tasks(), Vec::from_iter(commits.iter().map(|commit| commit.event)));
    let before = commits_before(case, observed, &events);
    let refusal = |event: u64, verdict, decided_at| Refusal {
        task: tasks[&event],
        verdict,
        started_at: 0,
        returned_at: observed.returned_at(event),
        decided_at,
        after_commits: before[&event],
    };
    let stale = commits.iter().filter(|commit| commit.is_stale);
    let mut refusals: Vec<_> = stale.map(|commit| refusal(commit.event, Verdict::Stale, commit.at)).collect();
    for invocation in &observed.invocations {
        refusals.extend(invocation.refused.iter().map(|(event, error)| Refusal {
            returned_at: invocation.returned_at(*event).unwrap(),
            ..refusal(*event, Verdict::Retried(error.clone()), invocation.ended_at)
        }));
    }
    // After a stop, or a retry that is checked above, the handler gives up.
    for event in tasks.keys().filter(|event| !events.contains(event) && !observed.was_refused(**event)) {
        refusals.extend(quarantined.get(event).map(|entry| Refusal {
            started_at: entry.started_at,
            ..refusal(*event, Verdict::Quarantined(entry.detail.clone()), entry.quarantined_at)
        }));
    }
    refusals
}

/// Runs the applied events, and looks in the states between them for the cause of each refusal.
fn run_loop<'a>(case: &'a Case, commits: &[Commit], mut refusals: Vec<Refusal>) -> (PlainLoop<'a>, Findings) {
    let (mut plain, mut findings, mut open, mut since) = (PlainLoop::new(case), Findings::default(), case.tasks(), 0);
    let mut excused = BTreeSet::new();
    let key = |refusal: &Refusal| (refusal.task.number, refusal.decided_at);
    for position in 0..=commits.len() {
        let next = commits.get(position);
        let state = State { plain: &plain, commits: position, since, until: next.map_or(u64::MAX, |next| next.at) };
        refusals.retain(|refusal| !refusal.is_justified_by(&state));
        excused.extend(refusals.iter().filter(|refusal| refusal.has_met_new_null(&state)).map(key));

        let Some(&Commit { event, at, is_stale }) = next else { break };
        since = at;
        let Some(task) = open.remove(&event) else {
            findings.differences.push(format!("event {event} is applied twice"));
            continue;
        };
        match if is_stale { Ok(Vec::new()) } else { plain.effects(task) } {
            Ok(effects) => plain.commit(event, effects),
            // A known limit: DynamoDB sees only the size of the item after all writes of a transaction.
            Err(causes) if causes.iter().all(|cause| *cause == Cause::TooLarge) => {
                findings.known_limits += 1;
                plain.commit(event, plain.intended(task).unwrap());
            }
            Err(causes) => {
                findings.differences.push(format!("event {event} is applied, but the loop refuses it: {causes:?}"))
            }
        }
    }
    let (known, wrong): (Vec<_>, Vec<_>) = refusals.iter().partition(|refusal| excused.contains(&key(refusal)));
    findings.known_limits += known.len();
    findings.differences.extend(wrong.into_iter().map(Refusal::describe));
    (plain, findings)
}

/// Finds an event that has overtaken an earlier one of its FIFO group.
///
/// A group continues after an event that is refused. That event can still be applied later: from a copy, or when the other
/// events of its message have ended and its handler runs once more.
fn out_of_order(case: &Case, commits: &[Commit], quarantined: &HashMap<u64, Quarantined>) -> Option<String> {
    let mut positions: Vec<(u64, u64)> = Vec::new();
    for message in &case.messages {
        for task in &message.tasks {
            let can_be_refused = case.has_conditions || case.handlers[task.handler].iter().any(Step::can_refuse);
            let can_be_late = message.tasks.len() > 1 && can_be_refused;
            if !can_be_late && !quarantined.contains_key(&task.number) {
                positions.push((task.number, message.group));
            }
        }
    }
    let mut last = HashMap::new();
    commits.iter().find_map(|Commit { event, .. }| {
        let position = positions.iter().position(|(sent, _)| sent == event)?;
        let later = last.insert(positions[position].1, position).filter(|later| *later > position)?;
        Some(format!("event {} is applied before event {event} of its group", positions[later].0))
    })
}

fn different_items(case: &Case, world: &World, plain: &PlainLoop<'_>) -> Vec<String> {
    let mut streams = HashMap::<_, Vec<Option<Attributes>>>::new();
    for table in TABLES {
        for record in world.tables.stream(table) {
            streams.entry((table, from_item(&record.keys))).or_default().push(record.new_image.as_ref().map(from_item));
        }
    }
    let of_account = |account| {
        (0..LINES_OF_ACCOUNT).map(move |line| Key::Line(account, line)).chain([
            Key::Account(account),
            Key::Parent(account),
            Key::Head(account),
        ])
    };
    let difference = |key: Key| {
        let mut stream = streams.remove(&(key.table(), key.attributes())).unwrap_or_default();
        if !case.items.contains_key(&key) {
            stream.insert(0, None);
        }
        // The library can change only its markers.
        stream.dedup();
        let (stored, expected) = (stream.last().unwrap().as_ref(), plain.item(key));
        if stored != expected {
            return Some(format!("{key:?} is {}, but the loop leaves {}", json!(stored), json!(expected)));
        }
        let problem = follow(&stream, plain.history.get(&key).map_or(&[], Vec::as_slice)).err()?;
        Some(format!("the stream of {key:?} {problem}"))
    };
    (0..=case.accounts).flat_map(of_account).chain([Key::Total]).filter_map(difference).collect()
}

/// Checks that the stream of an item, which begins with its first version, shows the versions of the loop and no others.
/// It can skip those that fold, and has no record of a write that changes nothing.
fn follow(stream: &[Option<Attributes>], versions: &[Version]) -> Result<(), String> {
    // An item can have the same version twice, so several records can be the latest one.
    let mut latest = BTreeSet::from([0]);
    for Version { event, item, can_fold } in versions {
        let shows = |record: &usize| stream.get(*record) == Some(item);
        let stays = latest.iter().copied().filter(|record| *can_fold || shows(record));
        latest = stays.chain(latest.iter().map(|record| record + 1).filter(shows)).collect();
        if latest.is_empty() {
            return Err(format!("does not continue with what event {event} writes in the loop: {}", json!(item)));
        }
    }
    match stream.get(latest.last().unwrap() + 1) {
        Some(item) => Err(format!("has a version that the loop does not have there: {}", json!(item))),
        None => Ok(()),
    }
}

fn different<T: Ord + Debug>(what: &str, mut stored: Vec<T>, mut expected: Vec<T>) -> Option<String> {
    stored.sort();
    expected.sort();
    let first = (0..stored.len().max(expected.len())).find(|at| stored.get(*at) != expected.get(*at))?;
    Some(format!(
        "there are {} {what} and the loop has {}; the first that differ are {:?} and {:?}",
        stored.len(),
        expected.len(),
        stored.get(first),
        expected.get(first)
    ))
}
