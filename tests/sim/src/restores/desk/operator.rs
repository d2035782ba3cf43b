//! An operator who follows `docs/how-to/restore.md` for the desk, and remembers what the command has called lost or different.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use oncebox::dynamodb::{Item, Store};
use oncebox::inbox::InboxTable;
use oncebox::operations::restore::{
    Answer, Consumers, Decision, Doubt, Lost, LostWrite, Request, Restore, Spans, Wait,
};
use oncebox::time::Deadline;
use oncebox_testing::{item, text};

use super::handlers::{self, API, BROKEN, CONSUMERS, INVOICE, OF_API, Step, UNTOLD};
use super::{CONSUMER, Desk, Span, TABLE, TIMEOUT};
use crate::functions;
use crate::lambda::run;
use crate::producer::API_TIMEOUT;
use crate::restores::operator::PATIENCE;
use crate::world::{lock, pause};

/// What the operator has accepted, or was told to compare.
#[derive(Default)]
pub(super) struct Named {
    /// The item and the name of attributes.
    attributes: BTreeSet<(String, String)>,
    pub(super) requests: BTreeSet<String>,
}

impl Named {
    pub(super) fn has(&self, place: &(String, String)) -> bool {
        self.attributes.contains(place)
    }
}

struct Command<'a>(&'a Arc<Desk>);

impl Consumers for Command<'_> {
    type Error = ();

    async fn ask(&self, consumer: &str, request: &Request) -> Result<Vec<Answer>, ()> {
        for _ in 0..3 {
            let database = functions::database(&self.0.world);
            let process = handlers::consumer(self.0, &database, consumer);
            let answer = process.answer_restore(request, Deadline::after(database.now(), TIMEOUT));
            if let Some(Ok(answers)) = run(&self.0.world, CONSUMER, TIMEOUT, answer).await {
                return Ok(answers);
            }
            pause(1000..1001).await;
        }
        Err(())
    }
}

/// Repeats the command until its status is 0, or returns `None`. `old` is the table that the restore has replaced.
pub(super) async fn finish(desk: &Arc<Desk>, old: &BTreeMap<String, Item>) -> Option<Named> {
    let (world, mut named, mut decisions) = (&desk.world, Named::default(), BTreeMap::new());
    let (requests, mut writes) = losses(desk).await;
    let give_up_at = world.now().max(world.plan.end() * 1000) + PATIENCE;
    while world.now() < give_up_at {
        match command(desk, &writes, &decisions, &mut named).await {
            Ok(waiting) if waiting.is_empty() && writes.is_empty() => {
                return Some(Named { requests: requests.into_iter().map(|lost| lost.key).collect(), ..named });
            }
            // The first decision is to do without the API's writes.
            Ok(_) if !writes.is_empty() => {
                for order in writes.drain(..).map(|lost| lost.aggregate.unwrap().replace("Order#", "")) {
                    named.attributes.extend(OF_API.map(|name| (order.clone(), name.to_owned())));
                }
            }
            Ok(waiting) => {
                decisions.retain(|_, decision| decision.is_done);
                if let Some(event) = waiting.first().filter(|event| pay_by_hand(desk, old, event)) {
                    decisions.insert(event.answer.id.clone(), Decision { is_done: true, ..Decision::default() });
                }
                for event in &waiting {
                    if decisions.contains_key(&event.answer.id) {
                        continue;
                    }
                    let decision = decide(desk, old, event, &mut named).await;
                    decisions.extend(decision.map(|decision| (event.answer.id.clone(), decision)));
                }
            }
            Err(()) => {}
        }
        pause(1_000..20_000 + world.plan.end().saturating_sub(world.now() / 1000) * 200).await;
    }
    None
}

/// Returns the lost requests of the API, and its lost writes that have emitted an event.
async fn losses(desk: &Desk) -> (Vec<LostWrite>, Vec<LostWrite>) {
    let Span { from, uncertainty, until } = lock(&desk.span).unwrap();
    let spans: Spans = format!("{from}+-{}s/{until}", uncertainty.as_secs()).parse().unwrap();
    let (database, inbox) = (functions::without_network(&desk.world), InboxTable::new("inbox"));
    let requests = LostWrite::requests(&database, &inbox, (&spans, API_TIMEOUT)).await.unwrap();
    let writes = desk.kept().into_iter().filter_map(|(event, _)| LostWrite::of_event(&event, (&spans, API_TIMEOUT)));
    (requests, writes.filter(|lost| lost.writer == API).collect())
}

/// `oncebox replay --restore`.
async fn command(
    desk: &Arc<Desk>,
    losses: &[LostWrite],
    decisions: &BTreeMap<String, Decision>,
    named: &mut Named,
) -> Result<Vec<Lost>, ()> {
    let (command, kept, mut restore) = (Command(desk), desk.kept(), Restore::default());
    for consumer in CONSUMERS {
        let received = kept.iter().filter(|(_, step)| step.consumer() == Some(consumer));
        restore.find(&command, (consumer, false), received.map(|(event, _)| event.body.as_str().into())).await?;
    }
    restore.hold_behind(losses);
    let waiting = restore.redo(&command, |event| decisions.get(&event.answer.id).cloned()).await?;
    // The operator reads only the last command's list.
    for (event, _) in
        restore.doubts().into_iter().filter(|(_, doubt)| *doubt == Doubt::OtherWrites && waiting.is_empty())
    {
        named.attributes.insert((event.answer.aggregate.replace("Order#", ""), UNTOLD.to_owned()));
    }
    Ok(waiting)
}

/// Sometimes makes the writes of a payment whose handler is broken. It also repairs the handler, so a redo would succeed.
fn pay_by_hand(desk: &Desk, old: &BTreeMap<String, Item>, event: &Lost) -> bool {
    let is_broken = event.answer.error.as_ref().is_some_and(|error| error.contains(BROKEN));
    let kept = desk.kept().into_iter().find(|(kept, _)| kept.event_id == event.answer.id);
    let Some((_, step)) = kept.filter(|_| is_broken && fastrand::bool()) else { return false };
    copy_writes(desk, old, &step, &[INVOICE, "status"]);
    desk.is_broken.store(false, Ordering::Relaxed);
    true
}

/// Copies from the old table the item of a step, its counter in the order, and further attributes of the order.
fn copy_writes(desk: &Desk, old: &BTreeMap<String, Item>, step: &Step, names: &[&str]) {
    let tables = &desk.world.tables;
    let mut order = tables.item(TABLE, [&step.order]).unwrap_or_else(|| item([("id", text(&step.order))]));
    let is_own = |name: &str| name == step.counter() || names.contains(&name);
    order.extend(old[&step.order].clone().into_iter().filter(|(name, _)| is_own(name)));
    tables.put_item(TABLE, order);
    tables.put_item(TABLE, old[&step.item_id()].clone());
}

async fn decide(desk: &Desk, old: &BTreeMap<String, Item>, event: &Lost, named: &mut Named) -> Option<Decision> {
    let (_, step): (_, Step) = desk.kept().into_iter().find(|(kept, _)| kept.event_id == event.answer.id)?;
    let tables = &desk.world.tables;
    let is_in_order = tables.item(TABLE, [&step.order]).is_some_and(|order| order.contains_key(&step.counter()));
    let done = Decision { is_done: true, ..Decision::default() };
    if event.answer.wait == Some(Wait::Edge) && is_in_order {
        // The backup can have half of the commit.
        tables.put_item(TABLE, old[&step.item_id()].clone());
        return Some(done);
    }
    if event.behind.is_some() {
        return None;
    }
    match event.answer.wait {
        Some(Wait::Edge) => {
            tables.delete_batch(TABLE, vec![item([("id", text(step.item_id()))])]).await.unwrap();
            Some(Decision { is_lost: true, ..Decision::default() })
        }
        Some(Wait::Differs) if event.answer.is_overtaken => {
            // Only its consumer's attributes are copied, and the status stays.
            copy_writes(desk, old, &step, &[if step.name == "Paid" { INVOICE } else { "deadline" }]);
            Some(done)
        }
        Some(Wait::Differs) if step.name == "Paid" => {
            named.attributes.insert((step.order, INVOICE.to_owned()));
            Some(Decision { is_lost: true, accepts: true, ..Decision::default() })
        }
        // No other handler has a reason to differ, so the restore stays unfinished.
        Some(_) => None,
        None => {
            desk.is_broken.store(false, Ordering::Relaxed);
            None
        }
    }
}
