//! The claim of a timer's event, delivery by delivery.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, Verdict};
use oncebox::dynamodb::{Item, Store};
use oncebox::effect::{Change, Insert};
use oncebox::event::Envelope;
use oncebox::operations::AppliedEvent;
use oncebox::outbox::{CommitError, Format};
use oncebox::prelude::*;
use oncebox::relay::Sweeper;
use oncebox_testing::{Fault, MemoryPublisher, Operation, SqsBatch, item, number, text};
use oncebox_tests::Capture;
use tokio::time::advance;

use super::{DAY, HoldEnded, MINUTE, SECOND, World, ended, event_of, unpaid};

fn world() -> World {
    let world = World::new();
    world.memory.clone().table("counts", ["id"]).put_item("counts", item([("id", text("all")), ("n", number(0))]));
    world
}

fn count() -> Effects {
    Effects::new().apply(Table::new("counts", ["id"]).item("all").add("n", 1).or_create())
}

fn change() -> Change {
    Change::once("counts", item([("id", text("all"))])).add("n", number(1))
}

fn cancel() -> Transaction {
    Transaction::new().cancel::<HoldEnded>("h", "unpaid")
}

impl World {
    /// Sets the timer, fires it, and returns its event.
    async fn fire(&self) -> String {
        self.outbox().commit(unpaid(MINUTE, ended("h", ""))).await.unwrap();
        self.fire_next().await
    }

    async fn fire_next(&self) -> String {
        advance(MINUTE).await;
        assert_eq!(self.firing().sweep(self.deadline()).await.unwrap().published, 1);
        self.last_event()
    }

    fn last_event(&self) -> String {
        let row = self.memory.stream("outbox").pop().unwrap().new_image.unwrap();
        row["body"].as_s().unwrap().clone()
    }

    fn builder(&self, name: &str) -> Builder {
        Consumer::new(name, self.database.clone()).inbox("inbox").quarantine("quarantine").timers("timers")
    }

    fn consumer(&self, name: &str, effects: fn() -> Effects) -> Consumer {
        let builder = self.builder(name).outbox(self.outbox());
        builder.on(move |_: Message<HoldEnded>| ready(Ok(effects()))).build().unwrap()
    }

    async fn deliver_all(&self, consumer: &Consumer, bodies: &[&str]) -> Vec<Verdict> {
        let record = |batch: SqsBatch, body: &&str| {
            batch.record(&self.database.new_id().to_string(), body).sent_at(self.database.now())
        };
        let batch = bodies.iter().fold(SqsBatch::standard("queue"), record).to_json();
        consumer.process(&batch, self.deadline()).await.unwrap().into_iter().map(|result| result.verdict).collect()
    }

    async fn deliver(&self, consumer: &Consumer, body: &str) -> Verdict {
        self.deliver_all(consumer, &[body]).await.remove(0)
    }

    fn count(&self) -> u64 {
        self.memory.item("counts", ["all"]).unwrap()["n"].as_n().unwrap().parse().unwrap()
    }

    fn row(&self) -> Option<Item> {
        self.memory.item("timers", ["Hold#h", "HoldEnded#unpaid"])
    }

    /// Commits a cancel just before the next transaction.
    fn cancel_before_commit(&self) {
        let outbox = Outbox::new(oncebox_testing::database(self.memory.clone()), "outbox", "/test")
            .timers("timers")
            .format(Format::V10);
        // A task of its own is outside of the handler's scope.
        let commit = async move { outbox.commit(cancel()).await.map(drop).unwrap() };
        self.store.before(Operation::Transact, async || tokio::spawn(commit).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_fired_row_has_no_payload_is_outside_the_index_and_outlives_the_check() {
    let world = world();
    let body = world.fire().await;
    let mut names = Vec::from_iter(world.row().unwrap().into_keys());
    names.sort();
    assert_eq!(names, ["event_type", "expires_at", "fired_at", "fired_id", "pk", "sk"]);
    assert_eq!(world.row().unwrap()["fired_id"], text(Envelope::parse(&body).unwrap().id));

    assert_eq!(world.deliver(&world.consumer("a", count), &body).await, Verdict::Applied);
    let expiry = number((world.database.now() + 91 * DAY).as_second());
    let expiries = Vec::from_iter(world.memory.items("timers").iter().map(|row| row["expires_at"].clone()));
    assert_eq!(expiries, [expiry.clone(), expiry]);
    assert_eq!(world.timers().of("Hold#h").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn copies_and_new_consumers_apply_a_claimed_event_once_and_a_cancelled_one_never() {
    let world = world();
    let claimed = world.fire().await;
    assert_eq!(world.deliver(&world.consumer("a", count), &claimed).await, Verdict::Applied);
    let cancelled = world.fire().await;
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&world.consumer("a", count), &cancelled).await, Verdict::Cancelled);

    advance(80 * DAY).await;
    let (new, bodies) = (world.consumer("new", count), [claimed.as_str(), &cancelled]);
    assert_eq!(new.dry_run(bodies, world.deadline()).await, [Verdict::Applied, Verdict::Cancelled]);
    assert_eq!(world.deliver_all(&new, &bodies).await, [Verdict::Applied, Verdict::Cancelled]);
    for name in ["a", "new"] {
        let verdicts = world.deliver_all(&world.consumer(name, count), &bodies).await;
        assert_eq!(verdicts, [Verdict::Duplicate, Verdict::Duplicate]);
    }
    assert_eq!(new.dry_run(bodies, world.deadline()).await, [Verdict::Duplicate, Verdict::Cancelled]);
    assert_eq!(world.count(), 2);
    for (body, is_cancelled) in [(claimed, false), (cancelled, true)] {
        let event = Envelope::parse(&body).unwrap();
        let row = AppliedEvent::find(&world.database, "inbox", "a", &event.key()).await.unwrap().unwrap();
        assert_eq!([row.is_cancelled, world.timers().is_cancelled(&event).await.unwrap()], [is_cancelled; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_redoes_a_claimed_event_and_leaves_a_cancelled_one_and_the_timer_alone() {
    let world = world();
    let renew = || count().schedule("unpaid", MINUTE, ended("h", ""));
    let backup = world.database.now();
    let first = world.fire().await;
    let second = {
        assert_eq!(world.deliver(&world.consumer("b", count), &first).await, Verdict::Applied);
        world.commit(cancel()).await;
        // Its receipt counts the scheduling that the commit leaves out.
        assert_eq!(world.deliver(&world.consumer("a", renew), &first).await, Verdict::Applied);
        world.fire().await
    };
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&world.consumer("a", renew), &second).await, Verdict::Cancelled);

    advance(DAY).await;
    world.memory.put_item("counts", item([("id", text("all")), ("n", number(0))]));
    let builder = world.builder("a").outbox(world.outbox()).restore_span(backup, world.database.now());
    let restored = builder.on(move |_: Message<HoldEnded>| ready(Ok(renew()))).build().unwrap();
    advance(MINUTE).await;
    let earlier = world.store.calls().len();
    assert_eq!(world.deliver_all(&restored, &[&first, &second]).await, [Verdict::Applied, Verdict::Duplicate]);
    assert_eq!((world.count(), world.row()), (1, None));
    assert!(world.store.calls()[earlier..].iter().all(|call| call.table != "timers" && call.actions.len() <= 2));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_event_claims_nothing_so_its_redrive_depends_on_the_timer() {
    for (is_cancelled, redriven) in [(false, Verdict::Applied), (true, Verdict::Cancelled)] {
        let world = world();
        let body = world.fire().await;
        let reject = |_: Message<HoldEnded>| ready(Err::<Effects, _>(HandlerError::permanent("a defect")));
        let verdict = world.deliver(&world.builder("a").on(reject).build().unwrap(), &body).await;
        assert_eq!(verdict, Verdict::Permanent("a defect".into()));
        if is_cancelled {
            world.commit(cancel()).await;
        }
        assert_eq!(world.deliver(&world.consumer("a", count), &body).await, redriven);
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_effects_claims_nothing() {
    let world = world();
    let body = world.fire().await;
    assert_eq!(world.deliver(&world.consumer("idle", Effects::new), &body).await, Verdict::Applied);
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&world.consumer("a", count), &body).await, Verdict::Cancelled);
}

#[tokio::test(start_paused = true)]
async fn a_cancel_between_the_read_and_the_commit_wins_for_every_kind_of_effect() {
    let insert = || Insert::once("counts", ["id"], item([("id", text("new"))]));
    let refused = || {
        let write = Table::new("counts", ["id"]).item("all").add("n", 1).if_eq("n", 7);
        Effects::new().apply_or(write, OnConditionFailed::Permanent("it has ended".into()))
    };
    for kind in 0..5 {
        let world = world();
        let body = world.fire().await;
        let builder = world.builder("a").pending_calls("pending-calls");
        let builder = match kind {
            0 => builder.on(|_: Message<HoldEnded>| ready(Ok(count()))),
            1 => builder.on(|_: Message<HoldEnded>| ready(Ok(change()))),
            2 => builder.on(move |_: Message<HoldEnded>| ready(Ok(insert()))),
            3 => builder.on(move |_: Message<HoldEnded>| ready(Ok(refused()))),
            _ => {
                let transport = Arc::new(oncebox_testing::ScriptedTransport::default());
                let provider = oncebox::http::Provider::new("pending-calls", "https://bank.test", transport).unwrap();
                let call = |_: Message<HoldEnded>| ready(Ok(HttpCall::idempotent(Request::post("/charges"), DAY)));
                builder.http(provider).on(call)
            }
        };
        world.cancel_before_commit();
        assert_eq!(world.deliver(&builder.build().unwrap(), &body).await, Verdict::Cancelled, "{kind}");
        assert_eq!((world.count(), world.memory.items("counts").len()), (0, 1));
        assert_eq!((world.memory.items("timers"), world.memory.items("pending-calls")), (vec![], vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_rejects_the_event_because_of_a_cancel_quarantines_nothing() {
    let world = world();
    let body = world.fire().await;
    let memory = world.memory.clone();
    let reject = move |_: Message<HoldEnded>| {
        let memory = memory.clone();
        async move {
            let key = item([("pk", text("Hold#h")), ("sk", text("HoldEnded#unpaid"))]);
            memory.delete_batch("timers", vec![key]).await.unwrap();
            Err::<Effects, _>(HandlerError::permanent("the hold does not exist"))
        }
    };
    assert_eq!(world.deliver(&world.builder("a").on(reject).build().unwrap(), &body).await, Verdict::Cancelled);
    assert_eq!(world.memory.items("quarantine"), []);
}

#[tokio::test(start_paused = true)]
async fn a_claim_does_not_fold_with_a_change_of_its_timer_in_the_same_batch() {
    let world = world();
    let body = world.fire().await;
    let stop = Envelope::new("/test", "stop", "Stopped", &()).unwrap().to_json().unwrap();
    let builder = world.builder("a").outbox(world.outbox());
    let builder = builder.on(|_: Message<HoldEnded>| ready(Ok(count().schedule("unpaid", MINUTE, ended("h", "")))));
    let stops = |_: Message<()>| ready(Ok::<_, HandlerError>(count().cancel::<HoldEnded>("h", "unpaid")));
    let consumer = builder.on_type("Stopped", stops).build().unwrap();
    let verdicts = world.deliver_all(&consumer, &[&stop, &body]).await;
    let is_applied = verdicts[1] == Verdict::Applied;
    assert!(is_applied || verdicts[1] == Verdict::Cancelled, "{verdicts:?}");
    assert_eq!((world.count(), world.row()), (1 + u64::from(is_applied), None));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_without_inbox_rows_applies_every_event_and_leaves_a_mark_if_it_changes_the_timer() {
    let world = world();
    let renew = |_: Message<HoldEnded>| ready(Ok(change().schedule("unpaid", MINUTE, ended("h", ""))));
    let builder = world.builder("items").remember_in_items_only().outbox(world.outbox());
    let consumer = builder.on(renew).build().unwrap();
    let first = world.fire().await;
    assert_eq!(world.deliver(&consumer, &first).await, Verdict::Applied);
    assert_eq!(world.deliver(&world.consumer("a", count), &first).await, Verdict::Applied);

    let second = world.fire_next().await;
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&consumer, &second).await, Verdict::Applied);
    assert_eq!(world.deliver(&world.consumer("a", count), &second).await, Verdict::Cancelled);
    assert_eq!((world.count(), world.row()), (3, None));
}

#[tokio::test(start_paused = true)]
async fn an_extension_of_another_event_another_table_or_long_ago_is_ignored() {
    let world = world();
    let body = world.fire().await;
    world.commit(cancel()).await;
    let counts = |_: Message<HoldEnded>| ready(Ok(count()));

    // In format 9, a handler has copied the extension to the events that it emitted.
    let mut emitted = Envelope::parse(&body).unwrap();
    emitted.id = "emitted".to_owned();
    assert_eq!(world.deliver(&world.consumer("a", count), &emitted.to_json().unwrap()).await, Verdict::Applied);

    let other = world.builder("other").timers("other-timers").on(counts).build().unwrap();
    assert_eq!(world.deliver(&other, &body).await, Verdict::Applied);
    let elsewhere = body.replace(r#"[\"\",\"\","#, r#"[\"111111111111\",\"eu-west-1\","#);
    let namesake = world.builder("namesake").timers("arn:aws:dynamodb:eu-west-1:222222222222:table/timers");
    assert_eq!(world.deliver(&namesake.on(counts).build().unwrap(), &elsewhere).await, Verdict::Applied);

    let event = Envelope::parse(&body).unwrap();
    advance(90 * DAY - SECOND).await;
    assert!(world.timers().is_cancelled(&event).await.unwrap());
    advance(SECOND).await;
    assert!(!world.timers().is_cancelled(&event).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn an_emitted_event_does_not_inherit_the_extension_and_needs_no_further_request() {
    let world = world();
    let body = world.fire().await;
    assert!(Envelope::parse(&body).unwrap().extensions.get("firedtimer").is_some());
    world.deliver(&world.consumer("a", || count().emit(ended("h", "emitted"))), &body).await;
    let emitted = world.last_event();
    assert_eq!(Envelope::parse(&emitted).unwrap().extensions.get("firedtimer"), None);

    let earlier = world.store.calls().len();
    assert_eq!(world.deliver(&world.consumer("b", count), &emitted).await, Verdict::Applied);
    let calls = &world.store.calls()[earlier..];
    assert_eq!((calls.len(), calls[0].actions.len()), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_stored_without_a_mark_continues_after_a_cancel() {
    let world = world();
    let body = world.fire().await;
    let bank = oncebox_testing::ScriptedTransport::default();
    let charges = |table: &str| {
        let provider = oncebox::http::Provider::new("pending-calls", "https://bank.test", Arc::new(bank.clone()));
        let call = |_: Message<HoldEnded>| {
            ready(Ok(HttpCall::idempotent(Request::post("/charges"), DAY).then(|_, _| ready(Ok(count())))))
        };
        world.builder("a").timers(table).http(provider.unwrap()).on(call).build().unwrap()
    };
    // As in format 9, this consumer does not check the timer.
    bank.on_send(oncebox_testing::ProviderResult::ResponseLost);
    assert!(matches!(world.deliver(&charges("none"), &body).await, Verdict::Transient(_)));
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&charges("timers"), &body).await, Verdict::Applied);
    assert_eq!((world.count(), world.memory.items("pending-calls")), (1, vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_event_whose_timer_cannot_be_read_is_retried() {
    let world = world();
    let body = world.fire().await;
    world.store.always(Operation::Get, Fault::Rejected);
    assert!(matches!(world.deliver(&world.consumer("a", count), &body).await, Verdict::Transient(_)));
    assert_eq!((world.count(), world.memory.items("inbox")), (0, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_timer_without_a_delay_can_be_cancelled_and_replaced() {
    let world = world();
    let mut bodies = Vec::new();
    for _ in 0..2 {
        world.outbox().commit(unpaid(Duration::ZERO, ended("h", ""))).await.unwrap();
        bodies.push(world.last_event());
    }
    let verdicts = world.deliver_all(&world.consumer("a", count), &[&bodies[0], &bodies[1]]).await;
    assert_eq!(verdicts, [Verdict::Cancelled, Verdict::Applied]);
}

/// Sets a timer whose event has about `bytes`, as an outbox does that knows this limit of its queue.
async fn set_large(world: &World, bytes: usize) {
    let routes = r#"{"*": [{"to": "https://q", "max_bytes": 400000}]}"#.parse().unwrap();
    world.outbox().routes(routes).commit(unpaid(MINUTE, ended("h", &"x".repeat(bytes)))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_timer_needs_room_for_the_extension_and_an_earlier_one_fires_without_it() {
    let (world, (logs, _guard)) = (world(), Capture::start("warn"));
    world.commit(unpaid(MINUTE, ended("h", ""))).await;
    let room = 256 * 1024 - world.row().unwrap()["body"].as_s().unwrap().len() - 100;
    let large = unpaid(MINUTE, ended("h", &"x".repeat(room)));
    assert!(matches!(world.outbox().commit(large).await, Err(CommitError::Invalid(_))));

    set_large(&world, room).await;
    advance(MINUTE).await;
    let routes = r#"{"*": ["arn:aws:sns:r:1:topic"]}"#.parse().unwrap();
    let firing = Sweeper::new(world.database.clone(), Arc::new(MemoryPublisher::default()), "outbox", routes);
    firing.fire_timers("timers").format(Format::V10).sweep(world.deadline()).await.unwrap();
    assert_eq!((event_of(&world.memory.items("outbox")[0]).extensions.get("firedtimer"), world.row()), (None, None));
    assert!(logs.text().contains("a timer fires without the extension firedtimer"));
    assert_eq!(world.deliver(&world.consumer("a", count), &world.last_event()).await, Verdict::Applied);
}

#[tokio::test(start_paused = true)]
async fn a_large_timer_can_be_cancelled_although_the_firing_function_has_no_routes() {
    let world = world();
    set_large(&world, 300_000).await;
    let body = world.fire_next().await;
    world.commit(cancel()).await;
    assert_eq!(world.deliver(&world.consumer("a", count), &body).await, Verdict::Cancelled);
}

#[tokio::test(start_paused = true)]
async fn a_claimed_tick_leaves_a_newer_timer_alone_and_logs_that() {
    let renew = || count().schedule("unpaid", MINUTE, ended("h", "old"));
    for (is_set_again, expected) in [(false, None), (true, Some("new"))] {
        let (world, (logs, _guard)) = (world(), Capture::start("warn"));
        let body = world.fire().await;
        assert_eq!(world.deliver(&world.consumer("b", count), &body).await, Verdict::Applied);
        world.commit(if is_set_again { unpaid(DAY, ended("h", "new")) } else { cancel() }).await;

        assert_eq!(world.deliver(&world.consumer("a", renew), &body).await, Verdict::Applied);
        let note = world.row().map(|row| serde_json::from_str::<HoldEnded>(event_of(&row).data.get()).unwrap().note);
        assert_eq!((world.count(), note.as_deref()), (2, expected));
        assert_eq!(logs.text().contains("change of its own timer was left out"), is_set_again);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_redoes_the_write_beside_an_emit_at_and_adds_no_timer() {
    let world = world();
    let later = || count().emit_at(DAY, ended("h", "later"));
    let (backup, body) = (world.database.now(), world.fire().await);
    assert_eq!(world.deliver(&world.consumer("a", later), &body).await, Verdict::Applied);
    let timers = world.memory.items("timers");

    advance(10 * MINUTE).await;
    world.memory.put_item("counts", item([("id", text("all")), ("n", number(0))]));
    let builder = world.builder("a").outbox(world.outbox()).restore_span(backup, world.database.now());
    let restored = builder.on(move |_: Message<HoldEnded>| ready(Ok(later()))).build().unwrap();
    advance(MINUTE).await;
    assert_eq!(world.deliver(&restored, &body).await, Verdict::Applied);
    assert_eq!((world.count(), world.waiting(), world.memory.items("timers")), (1, 1, timers));
}

#[tokio::test(start_paused = true)]
async fn an_operator_cancels_only_the_fired_timer_that_was_read() {
    let world = world();
    let timers = world.timers().including_fired();
    world.fire().await;
    let earlier = timers.of("Hold#h").await.unwrap().remove(0);
    let body = world.fire().await;
    assert!(!timers.cancel(&earlier, world.deadline()).await.unwrap());

    let fired = timers.get("Hold#h", "HoldEnded", "unpaid").await.unwrap().unwrap();
    assert_eq!(fired.fired_at, Some(world.database.now().as_millisecond()));
    assert!(!timers.fire_now(&fired, world.deadline()).await.unwrap());
    assert!(!timers.is_claimed(&fired.event_id).await.unwrap());
    assert!(timers.cancel(&fired, world.deadline()).await.unwrap());
    assert_eq!(world.deliver(&world.consumer("a", count), &body).await, Verdict::Cancelled);
}
