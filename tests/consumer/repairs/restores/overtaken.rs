//! Two consumers set the status of one order. It must not go back, whatever makes the earlier event late.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::inbox::IdempotentRequest;
use oncebox::operations::StoredEvent;
use oncebox::operations::restore::{Answers, Consumers, Decision, Lost, LostWrite, Request, Restore, Spans, Wait};
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox_testing::SqsBatch;
use oncebox_tests::Paid;
use serde_json::{Value, json};

use super::shop::{Shop, TIMEOUT, dated, wait};
use super::{accept, done, lost};

struct Service {
    shop: Shop,
    /// The consumer and the body of each kept event.
    kept: Vec<(&'static str, String)>,
    /// How many more runs of the handler fail for `paid`.
    failures: Arc<AtomicU32>,
}

impl Service {
    fn new() -> Self {
        Self { shop: Shop::new(), kept: Vec::new(), failures: Arc::default() }
    }

    fn consumer(&self, name: &str) -> Consumer {
        let (failures, is_restored) = (Arc::clone(&self.failures), !self.shop.spans.is_empty());
        let set_status = move |event: Message<Value>| {
            let fails = event.id() == "paid"
                && failures.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
            let item = Table::new("data", ["id"]).item(event["item"].as_str().unwrap_or("order")).or_create();
            let fails = fails || (event["breaks"] == true && is_restored);
            let write = if event["adds"] == true { item.add("n", 1) } else { item.set("status", event.id()) };
            let effects = Effects::new().apply(write);
            std::future::ready(if fails { Err(HandlerError::transient("not now")) } else { Ok(effects) })
        };
        let builder = self.shop.builder(name).on_type("Status", set_status);
        if name == "rowless" { builder.remember_in_items_only() } else { builder }.build().unwrap()
    }

    async fn deliver(&self, consumer: &str, body: &str) -> &'static str {
        let batch = SqsBatch::standard(consumer).record("m-1", body).to_json();
        self.consumer(consumer).process(&batch, self.shop.deadline()).await.unwrap()[0].verdict.name()
    }

    /// Applies an event of the order, and lets time pass.
    async fn send(&mut self, consumer: &'static str, id: &str, data: Value, seconds: u64) {
        let body = json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Status",
            "aggregatetype": "Account", "subject": "o-1", "data": data});
        assert_eq!(self.deliver(consumer, &body.to_string()).await, "applied");
        self.kept.push((consumer, body.to_string()));
        wait(Duration::from_secs(seconds)).await;
    }

    async fn pay_and_ship(&mut self, seconds_between: u64) {
        self.send("payments", "paid", json!({}), seconds_between).await;
        self.send("shipping", "shipped", json!({}), 1).await;
    }

    async fn find(&self) -> Restore {
        let mut restore = Restore::default();
        for (consumer, body) in &self.kept {
            restore.find(self, (consumer, false), [json!(body)]).await.unwrap();
        }
        restore
    }

    /// Runs the command with a decision for `paid`, and returns what waits.
    async fn run(&self, decision: Option<Decision>) -> Vec<String> {
        let decide = |event: &Lost| decision.clone().filter(|_| event.answer.id == "paid");
        self.find().await.run(self, decide).await.unwrap().iter().map(describe).collect()
    }

    fn status(&self) -> String {
        self.shop.memory.item("data", ["order"]).map_or_else(String::new, |row| row["status"].as_s().unwrap().clone())
    }

    fn spans(&self) -> Spans {
        format!("{}/{}", self.shop.spans[0].0, self.shop.spans[0].1).parse().unwrap()
    }
}

fn describe(Lost { answer, behind, .. }: &Lost) -> String {
    let reason = match (behind, answer.wait) {
        (Some(earlier), _) => format!("behind {earlier}"),
        _ if answer.is_overtaken => "overtaken".to_owned(),
        (None, Some(Wait::Edge)) => "edge".to_owned(),
        (None, _) => "open".to_owned(),
    };
    format!("{}: {reason}", answer.id)
}

impl Consumers for Service {
    type Error = String;

    async fn ask(&self, consumer: &str, request: &Request) -> Answers {
        self.consumer(consumer).answer_restore(request, self.shop.deadline()).await
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_at_the_edge_holds_back_its_aggregate_in_every_consumer() {
    for seconds in [7, 60] {
        let mut service = Service::new();
        let backup = service.shop.backup_now();
        service.pay_and_ship(seconds).await;
        service.shop.restore(&backup).await;
        let expected = ["paid: edge", "shipped: behind paid"];
        assert_eq!(Vec::from_iter(service.find().await.forecast().iter().map(describe)), expected);
        assert_eq!(service.run(None).await, expected);
        assert_eq!((service.run(Some(lost())).await, service.status()), (vec![], "shipped".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_fails_holds_back_its_aggregate_in_every_consumer() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.pay_and_ship(60).await;
    service.shop.restore(&backup).await;
    service.failures.store(1000, Ordering::Relaxed);
    assert_eq!(service.run(None).await, ["paid: open", "shipped: behind paid"]);
    service.failures.store(0, Ordering::Relaxed);
    assert_eq!((service.run(None).await, service.status()), (vec![], "shipped".into()));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_fails_again_after_its_neighbour_has_passed_it_is_not_redone_unasked() {
    // The forecast, three tries in its place and one after the neighbour fail. The next is in this command, or in the next.
    for (failures, decision, status) in [(5, done(), "shipped"), (1000, done(), "shipped"), (1000, accept(), "paid")] {
        let mut service = Service::new();
        let backup = service.shop.backup().await;
        service.pay_and_ship(1).await;
        service.shop.restore(&backup).await;
        service.failures.store(failures, Ordering::Relaxed);
        assert_eq!((service.run(None).await.len(), service.status()), (1, "shipped".into()));
        service.failures.store(0, Ordering::Relaxed);
        assert_eq!(Vec::from_iter(service.find().await.forecast().iter().map(describe)), ["paid: overtaken"]);
        assert_eq!((service.run(None).await, service.status()), (vec!["paid: overtaken".into()], "shipped".into()));
        assert_eq!((service.run(Some(decision)).await, service.status()), (vec![], status.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_the_queue_has_overtaken_waits_only_if_the_order_matters() {
    let (set, add) = (json!({}), json!({"adds": true}));
    for (earlier, later, waits) in
        [(&set, &set, true), (&add, &set, true), (&add, &add, false), (&set, &json!({"item": "other"}), false)]
    {
        for is_new in [false, true] {
            let mut service = Service::new();
            let backup = service.shop.backup().await;
            service.send("payments", "paid", earlier.clone(), 60).await;
            if is_new {
                service.shop.restore(&backup).await;
            }
            service.send("shipping", "shipped", later.clone(), 1).await;
            if !is_new {
                service.shop.restore(&backup).await;
                assert_eq!(service.deliver("shipping", &service.kept[1].1).await, "applied");
            }
            assert_eq!(
                service.run(None).await,
                Vec::from_iter(waits.then_some("paid: overtaken")),
                "{earlier} {later}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_is_left_out_still_holds_back_the_others() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.pay_and_ship(1).await;
    service.shop.restore(&backup).await;
    for (consumer, left, status) in [("shipping", 2, ""), ("payments", 1, "paid"), ("shipping", 0, "shipped")] {
        let mut restore = service.find().await;
        restore.only(consumer);
        assert_eq!((restore.run(&service, |_| None).await.unwrap().len(), service.status()), (left, status.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_message_holds_back_its_aggregate() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.pay_and_ship(60).await;
    let (_, webhook) = service.kept.remove(0);
    service.shop.restore(&backup).await;
    let Service { shop, .. } = &service;
    let mut restore = service.find().await;
    let missing = restore.missing_events(&shop.database, &shop.inbox, "payments", (&service.spans(), TIMEOUT)).await;
    restore.hold_behind(&missing.unwrap());
    let left = restore.run(&service, |_| None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(describe)), ["shipped: behind a lost write of payments"]);
    assert_eq!(service.deliver("payments", &webhook).await, "applied");
    assert_eq!((service.run(None).await, service.status()), (vec![], "shipped".into()));
}

#[tokio::test(start_paused = true)]
async fn a_lost_request_is_listed_and_refused_and_holds_back_its_aggregate() {
    let mut service = Service::new();
    let api = Outbox::new(service.shop.database.clone(), "outbox", "/api").inbox("inbox");
    let post = async |api: &Outbox, key: &str, order: &str| {
        let request = IdempotentRequest::new("api", "client", &key.parse().unwrap(), "").response("created");
        api.commit(Transaction::new().emit(Paid { account: order.to_owned() }).idempotent(request)).await
    };
    post(&api, "kept", "o-0").await.unwrap();
    let backup = service.shop.backup().await;
    service.send("payments", "paid", json!({}), 60).await;
    post(&api, "lost", "o-1").await.unwrap();
    service.send("shipping", "shipped", json!({}), 1).await;
    service.shop.restore(&backup).await;

    let (Service { shop, .. }, spans) = (&service, service.spans());
    let api = api.restore_span(shop.spans[0].0, shop.spans[0].1);
    wait(Duration::from_secs(1)).await;
    post(&api, "new", "o-2").await.unwrap();
    assert!(matches!(post(&api, "lost", "o-1").await, Err(CommitError::RequestLost)));
    for key in ["kept", "new"] {
        assert!(matches!(post(&api, key, "o-1").await, Err(CommitError::AlreadyCommitted { .. })), "{key}");
    }
    let requests = LostWrite::requests(&shop.database, &shop.inbox, (&spans, TIMEOUT)).await.unwrap();
    assert_eq!(Vec::from_iter(requests.iter().map(|lost| (&*lost.writer, &*lost.key))), [("api", "client#lost")]);

    let events = shop.memory.items("outbox").into_iter().filter_map(|row| StoredEvent::read(&row));
    let mut losses = Vec::from_iter(events.filter_map(|event| LostWrite::of_event(&event, (&spans, TIMEOUT))));
    assert_eq!(Vec::from_iter(losses.iter().map(|lost| lost.aggregate.as_deref())), [Some("Account#o-1")]);
    let mut restore = service.find().await;
    restore.note_earlier_events(&mut losses);
    assert!(losses[0].follows_lost_event && losses[0].follows_event);
    restore.hold_behind(&losses);
    let left = restore.run(&service, |_| None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(describe)), ["shipped: behind a lost write of /api"]);
    service.find().await.note_earlier_events(&mut losses);
    assert!(!losses[0].follows_lost_event && losses[0].follows_event);
    assert_eq!(service.status(), "paid");
}

#[tokio::test(start_paused = true)]
async fn a_decision_does_not_cover_an_event_that_passes_in_the_same_command() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.pay_and_ship(1).await;
    service.shop.restore(&backup).await;
    service.failures.store(5, Ordering::Relaxed);
    assert_eq!(
        (service.run(Some(accept())).await, service.status()),
        (vec!["paid: overtaken".into()], "shipped".into())
    );
}

#[tokio::test(start_paused = true)]
async fn an_event_that_the_operator_has_finished_overtakes_earlier_ones() {
    // A handler that fails does not show its writes.
    for (later, waits) in [(json!({}), true), (json!({"breaks": true}), true), (json!({"item": "other"}), false)] {
        for failures in [0, 1000] {
            let mut service = Service::new();
            let backup = service.shop.backup().await;
            service.send("payments", "paid", json!({}), 60).await;
            service.send("shipping", "shipped", later.clone(), 1).await;
            service.shop.restore(&backup).await;
            service.failures.store(failures, Ordering::Relaxed);
            let decide = |event: &Lost| (event.answer.id == "shipped").then(done);
            service.find().await.run(&service, decide).await.unwrap();
            service.failures.store(0, Ordering::Relaxed);
            let expected = Vec::from_iter(waits.then_some("paid: overtaken"));
            assert_eq!(service.run(None).await, expected, "{later} {failures}");
            assert_eq!((service.run(Some(accept())).await, service.status()), (vec![], "paid".into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_may_be_in_its_queue_holds_back_only_conflicting_writes_of_other_consumers() {
    for (item, left) in [("order", 2), ("stock", 3)] {
        let mut service = Service::new();
        service.shop.set("stock", 0);
        let backup = service.shop.backup().await;
        for (id, data) in [("timer", json!({"timer": true})), ("next", json!({}))] {
            let body = json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Change",
                "aggregatetype": "Account", "subject": "o-1", "data": data});
            service.kept.push(("rowless", dated(&body.to_string(), service.shop.database.now())));
            wait(Duration::from_secs(1)).await;
        }
        service.send("shipping", "shipped", json!({"item": item}), 1).await;
        service.shop.restore(&backup).await;
        let expected = ["timer: open", "next: behind timer", "shipped: behind timer"];
        assert_eq!(service.run(None).await, expected[..left]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_forecast_names_the_tables_that_an_event_writes() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.send("payments", "paid", json!({}), 1).await;
    service.shop.restore(&backup).await;
    let mut restore = service.find().await;
    let event = &restore.forecast()[0];
    assert!(event.may_write("data") && !event.may_write("ledger"));
}

#[tokio::test(start_paused = true)]
async fn an_event_in_an_exact_backup_overtakes_no_lost_one() {
    let mut shop = Shop::new();
    shop.send("Set", "1").await;
    let backup = shop.backup_now();
    shop.send("Set", "2").await;
    shop.shift_receipt("1", 3);
    shop.restore(&backup).await;
    shop.decide("1", done()).await;
    assert_eq!((shop.decide("2", lost()).await, shop.n("last")), (vec![], 2));
}

#[tokio::test(start_paused = true)]
async fn an_event_is_not_overtaken_by_the_one_before_it_with_the_same_time() {
    let mut service = Service::new();
    let backup = service.shop.backup().await;
    service.pay_and_ship(0).await;
    service.shop.restore(&backup).await;
    assert_eq!(service.deliver("payments", &service.kept[0].1).await, "applied");
    assert_eq!((service.run(None).await, service.status()), (vec![], "shipped".into()));
}
