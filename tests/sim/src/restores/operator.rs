//! An operator who follows `docs/how-to/restore.md`, and notes each decision that should not have been needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use oncebox::dynamodb::Item;
use oncebox::event::Envelope;
use oncebox::operations::restore::{Answer, Consumers, Decision, Lost, Request, Restore, Wait};
use oncebox::operations::{Quarantine, Replay, Selection};
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::SqsBatch;

use super::repeat_writes_by_hand;
use super::shop::{self, Stock, counter_id};
use crate::audit::{self, Finding, Problem, string};
use crate::clients::has_no_key;
use crate::events::{Fact, fact};
use crate::functions;
use crate::lambda::run;
use crate::plain_json::body_for;
use crate::plan::Target;
use crate::sns::Topics;
use crate::topology::{Subscriber, Topic};
use crate::world::{World, lock, pause};

/// The longest timeout of a consumer, the margins of the library, and the error of a clock.
const EDGE: SignedDuration = SignedDuration::from_secs(30 + 15 + 3);
/// How long after the last fault the operator gives up, in milliseconds.
pub(super) const PATIENCE: u64 = 3_600_000;

pub(super) struct Operator<'a> {
    pub(super) world: &'a Arc<World>,
    pub(super) service: &'a [Subscriber],
    pub(super) backup: Timestamp,
    /// Whether the service was never restored before, so that each event has had one commit.
    pub(super) is_first: bool,
}

/// The events that the outbox keeps, and the orders that a topic has rejected, by their ids.
type Kept = BTreeMap<String, (Topic, Arc<str>)>;

fn kept(world: &World) -> Kept {
    let event = |row: Item| {
        let body = string(&row, "body");
        (
            Envelope::parse(body).unwrap().id,
            (row.get("route").map_or(Topic::Orders, |_| functions::topic(string(&row, "route"))), Arc::from(body)),
        )
    };
    let rejected =
        world.tables.items("quarantine").into_iter().filter(|row| string(row, "owner").starts_with("outbox-"));
    world
        .tables
        .items("outbox")
        .into_iter()
        .filter(|item| !crate::streams::is_head(item))
        .chain(rejected)
        .map(event)
        .collect()
}

fn replayer(world: &Arc<World>) -> Replay {
    let topics = Arc::new(Topics(Arc::clone(world)));
    Replay::new(functions::without_network(world), topics, "outbox", functions::routes(world)).rows_per_second(1000)
}

/// Publishes all kept events again.
pub(super) async fn replay(world: &Arc<World>) {
    replayer(world).rows(&Selection::default(), None, Duration::from_secs(600)).await.unwrap();
}

impl Consumers for Operator<'_> {
    type Error = ();

    /// Tries three times, as the tool does.
    async fn ask(&self, consumer: &str, request: &Request) -> Result<Vec<Answer>, ()> {
        let (world, subscriber) = (self.world, Subscriber::parse(consumer).unwrap());
        for _ in 0..3 {
            let (consumer, deadline) = functions::invoked(world, subscriber);
            let answer = consumer.answer_restore(request, deadline);
            if let Some(Ok(answers)) =
                run(world, Target::Consumer(subscriber), functions::timeout(subscriber), answer).await
            {
                return Ok(answers);
            }
            pause(1000..1001).await;
        }
        Err(())
    }
}

impl Operator<'_> {
    /// Repeats the command until no event waits.
    pub(super) async fn finish(&self) {
        let (world, mut decisions) = (self.world, BTreeMap::new());
        let give_up_at = world.now().max(world.plan.end() * 1000) + PATIENCE;
        while world.now() < give_up_at {
            let kept = kept(world);
            match self.command(&kept, &decisions).await {
                Ok(waiting) if waiting.is_empty() => return,
                Ok(waiting) => self.decide(&kept, &waiting, &mut decisions).await,
                Err(()) => {}
            }
            pause(1_000..20_000 + world.plan.end().saturating_sub(world.now() / 1000) * 200).await;
        }
        self.note(Problem::Stuck, "the restore", self.service[0]);
    }

    /// `oncebox replay --restore`.
    async fn command(&self, kept: &Kept, decisions: &BTreeMap<(String, String), Decision>) -> Result<Vec<Lost>, ()> {
        let mut restore = Restore::default();
        for &subscriber in self.service {
            let received =
                kept.values().filter(|(topic, _)| subscriber == Subscriber::Shop || *topic == subscriber.topic());
            let bodies = received.map(|(_, body)| serde_json::Value::from(&*body_for(self.world, subscriber, body)));
            restore.find(self, (subscriber.name(), self.world.plan.is_fifo(subscriber)), bodies).await?;
        }
        restore.run(self, |event| decisions.get(&(event.consumer.clone(), event.answer.id.clone())).cloned()).await
    }

    /// Answers the waits that no other event can end. A result that differs counts only when nothing else is left.
    async fn decide(&self, kept: &Kept, waiting: &[Lost], decisions: &mut BTreeMap<(String, String), Decision>) {
        let world = self.world;
        let only_differs =
            waiting.iter().all(|event| event.behind.is_some() || event.answer.wait == Some(Wait::Differs));
        if only_differs && repeat_writes_by_hand(world).await {
            return;
        }
        let has_old_rows = world.restores.has_old_rows.load(Ordering::Relaxed);
        let effects = audit::effects(world);
        let is_old = |event: &Lost| {
            has_old_rows && event.consumer == Subscriber::Shop.name() && event.answer.event_type != "BalanceMoved"
        };
        let has_cause = |event: &Lost| {
            is_old(event) || can_differ(&event.answer.event_type, &fact(&kept[&event.answer.id].1).unwrap())
        };
        // Without a known cause, an event may only lack the writes of another one that differs, so it is decided last.
        let knows_a_cause = waiting.iter().any(|event| event.behind.is_none() && has_cause(event));
        let unexplained = waiting.iter().position(|event| event.behind.is_none()).filter(|_| !knows_a_cause);
        for (position, event @ Lost { consumer, answer, behind, .. }) in waiting.iter().enumerate() {
            let (subscriber, fact) = (Subscriber::parse(consumer).unwrap(), fact(&kept[&answer.id].1).unwrap());
            let decision = decisions.entry((consumer.clone(), answer.id.clone())).or_default();
            let is_needed = match answer.wait {
                Some(Wait::Edge) => {
                    decision.is_done = match subscriber {
                        Subscriber::Shop => {
                            world.tables.item(shop::TABLE, [&counter_id(&answer.event_type, &fact)]).is_some()
                        }
                        _ => effects.iter().any(|effect| effect.subscriber == subscriber && effect.event == fact.name),
                    };
                    decision.is_lost = !decision.is_done;
                    !self.is_first || answer.at.duration_since(self.backup).abs() <= EDGE
                }
                Some(Wait::Response) => {
                    decision.response = Some((200, String::new()));
                    is_old(event) || has_no_key(subscriber, &fact.name)
                }
                Some(Wait::NoReceipt) => {
                    decision.accepts = true;
                    is_old(event)
                }
                Some(Wait::Differs) if only_differs && behind.is_none() => {
                    decision.accepts |= has_cause(event) || unexplained == Some(position);
                    unexplained != Some(position)
                }
                Some(Wait::Differs) | None => true,
            };
            world.note(&fact.name, Some(subscriber), || format!("{} waits: {:?}", answer.event_type, answer.error));
            if !is_needed {
                self.note(Problem::NeedlessQuarantine, &fact.name, subscriber);
            }
        }
    }

    /// Gives copies to a process of the shop, in any order, and leaves others in its queue.
    pub(super) async fn deliver_copies(&self) {
        let (world, shop, kept) = (self.world, Subscriber::Shop, kept(self.world));
        let is_applied = |id: &String| world.tables.item("inbox", [&format!("shop#/sim#{id}")]).is_some();
        let bodies: Vec<_> = kept.iter().filter(|(id, _)| is_applied(id)).map(|(_, (_, body))| body).collect();
        for copy in 0..bodies.len().min(20) {
            let (body, id) = (bodies[fastrand::usize(..bodies.len())], format!("copy-{}-{copy}", world.now()));
            let batch = SqsBatch::standard(shop.name()).record(&id, body).to_json();
            let (consumer, deadline) = functions::invoked(world, shop);
            run(world, Target::Consumer(shop), functions::timeout(shop), consumer.handle(&batch, deadline)).await;
            world.queue(shop).send(body, "copies", &id, world.now());
            pause(0..500).await;
        }
    }

    /// Redrives the copies that have met a waiting event.
    pub(super) async fn redrive_copies(&self) {
        let world = self.world;
        let (quarantine, mut start) = (Quarantine::new(functions::without_network(world), "quarantine"), None);
        loop {
            let page = quarantine.summaries(Some(Subscriber::Shop.name()), start).await.unwrap();
            for summary in page.entries.iter().filter(|summary| summary.reason == Some(Reason::Permanent)) {
                let entry = quarantine.load(&summary.key).await.unwrap().unwrap();
                let (queue, time) = (functions::queue_url(world, Subscriber::Shop), Duration::from_secs(600));
                replayer(world)
                    .redrive(&quarantine, &entry, &queue, Deadline::after(world.time(), time))
                    .await
                    .unwrap();
            }
            start = page.next;
            if start.is_none() {
                return;
            }
        }
    }

    fn note(&self, problem: Problem, event: &str, subscriber: Subscriber) {
        lock(&self.world.restores.findings).push(Finding { problem, event: event.to_owned(), subscriber });
    }
}

fn can_differ(event_type: &str, fact: &Fact) -> bool {
    event_type == "BalanceMoved" && Stock::of(&fact.account) == Stock::RecordsRefusals
}
