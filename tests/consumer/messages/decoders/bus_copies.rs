//! EventBridge gives the copy of an event in another Region a new id.

use oncebox::consumer::Verdict;
use oncebox::decode;
use oncebox::event::Envelope;
use oncebox::http::Response;
use oncebox_testing::{Fault, Operation, item, text};
use serde_json::{Value, json};

use super::deployments::{Kind, World};
use super::{decoding, message};
use crate::fixture::{builder, given, paid, pay};

const CREATED: &str = "Object Created";

fn on_bus(id: &str, source: &str, event_type: &str, detail: &Value) -> Value {
    json!({
        "version": "0", "id": id, "source": source, "detail-type": event_type, "time": "2027-01-15T07:59:00Z",
        "resources": ["arn:aws:events:::rule/nightly"], "detail": detail,
    })
}

fn upload(id: &str, sequencer: &str) -> Value {
    let detail = json!({"bucket": {"name": "uploads"}, "object": {"key": "in/a#1.csv", "sequencer": sequencer}});
    on_bus(id, "aws.s3", CREATED, &detail)
}

/// Adds the inbox row of a release that knows only EventBridge's id.
fn apply_by_bus_id(world: &World, id: &str) {
    let hash = Envelope::new("aws.s3", id, CREATED, &upload(id, "0A")["detail"]).unwrap().content_hash();
    world.memory.put_item("inbox", item([("pk", text(format!("payments#aws.s3#{id}"))), ("content_hash", text(hash))]));
}

#[tokio::test(start_paused = true)]
async fn an_upload_with_two_ids_is_applied_once() {
    let with_inbox =
        [Kind::Effects, Kind::Change, Kind::Insert, Kind::Upsert, Kind::CallWithKey].map(|kind| (kind, true));
    for (kind, has_inbox) in with_inbox.into_iter().chain([(Kind::Change, false)]) {
        let world = World { has_inbox, ..World::new(kind) };
        let consumer = world.deploy(decode::event_bridge(), CREATED);
        for (id, expected) in [("b-1", "applied"), ("b-2", "duplicate"), ("b-1", "duplicate"), ("b-2", "duplicate")] {
            assert_eq!(world.deliver(&consumer, &upload(id, "0A"), "").await.name(), expected, "{kind:?} {id}");
        }
        let bodies = [upload("b-3", "0A").to_string()];
        assert_eq!(consumer.dry_run(bodies.iter().map(String::as_str), world.soon()).await, [Verdict::Duplicate]);
    }
}

#[tokio::test(start_paused = true)]
async fn each_service_tells_a_copy_from_the_next_event() {
    let tags = |n| json!({"bucket": {"name": "b"}, "object": {"key": "k", "version-id": "v"}, "request-id": n});
    type Detail<'a> = &'a dyn Fn(u32) -> Value;
    let services: [(_, _, Detail<'_>); 7] = [
        ("aws.s3", CREATED, &|n| upload("", &n.to_string())["detail"].take()),
        ("aws.s3", "Object Tags Added", &tags),
        ("aws.iam", "AWS API Call via CloudTrail", &|n| json!({"eventID": n})),
        ("aws.ecs", "ECS Task State Change", &|n| json!({"taskArn": "t", "version": n})),
        ("aws.ec2", "EC2 Instance State-change Notification", &|n| json!({"instance-id": "i-1", "state": n})),
        ("aws.states", "Step Functions Execution Status Change", &|n| json!({"executionArn": n, "status": "FAILED"})),
        ("aws.cloudwatch", "CloudWatch Alarm State Change", &|n| json!({"state": {"timestamp": n}})),
    ];
    for (source, event_type, detail) in services {
        let world = World::new(Kind::Effects);
        let consumer = world.deploy(decode::event_bridge(), event_type);
        for (id, number, expected) in [("b-1", 1, "applied"), ("b-2", 1, "duplicate"), ("b-3", 2, "applied")] {
            let verdict = world.deliver(&consumer, &on_bus(id, source, event_type, &detail(number)), "").await;
            assert_eq!(verdict.name(), expected, "{event_type} {id}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_continues_the_call_of_the_first() {
    let world = World::new(Kind::CallWithKey);
    let consumer = world.deploy(decode::event_bridge(), CREATED);
    world.transport.on_send(Response::new(500, ""));
    assert_eq!(world.deliver(&consumer, &upload("b-1", "0A"), "").await.name(), "transient");
    assert!(world.memory.item("pending-calls", ["payments#aws.s3#b-1"]).is_some());
    assert_eq!(world.deliver(&consumer, &upload("b-2", "0A"), "").await, Verdict::Applied);
    assert_eq!(world.deliver(&consumer, &upload("b-1", "0A"), "").await, Verdict::Duplicate);
    let [first, second] = world.transport.requests().try_into().unwrap();
    assert_eq!((&first.headers()["idempotency-key"], world.paid()), (&second.headers()["idempotency-key"], 1));
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_repeat_a_call_without_a_key() {
    let world = World::new(Kind::CallWithoutKey);
    let consumer = world.deploy(decode::event_bridge(), CREATED);
    world.transport.on_send(Response::new(500, ""));
    for id in ["b-1", "b-2"] {
        assert_eq!(world.deliver(&consumer, &upload(id, "0A"), "").await.name(), "unknown", "{id}");
    }
    world.resolve().await;
    assert_eq!(world.deliver(&consumer, &upload("b-2", "0A"), "").await, Verdict::Applied);
    assert_eq!((world.transport.requests().len(), world.paid()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn what_was_applied_under_the_id_of_event_bridge_stays_applied() {
    let world = World::new(Kind::Effects);
    let consumer = world.deploy(decode::event_bridge(), CREATED);
    apply_by_bus_id(&world, "b-1");
    for id in ["b-1", "b-2"] {
        assert_eq!(world.deliver(&consumer, &upload(id, "0A"), "").await, Verdict::Duplicate, "{id}");
    }

    let world = World::new(Kind::CallWithKey);
    let consumer = world.deploy(decode::event_bridge(), CREATED);
    world.transport.on_send(Response::new(503, ""));
    assert_eq!(world.deliver(&consumer, &upload("b-1", "0A"), "").await.name(), "transient");
    apply_by_bus_id(&world, "b-2");
    for id in ["b-2", "b-1"] {
        assert_eq!(world.deliver(&consumer, &upload(id, "0A"), "").await, Verdict::Duplicate, "{id}");
    }
}

#[test]
fn copies_in_one_batch_are_applied_once_although_a_response_is_lost() {
    let handler =
        async |_: oncebox::event::Message<Value>| anyhow::Ok(oncebox::effect::Effects::new().update(pay("a")?));
    given()
        .consumer(|kit| builder(kit).decode(decode::event_bridge()).on_type(CREATED, handler).build())
        .with_fault_on(Operation::Transact, Fault::ResponseLost)
        .when_batch(["b-1", "b-2", "b-3"].map(|id| message(&upload(id, "0A"))))
        .then_retried([])
        .then_item("accounts", ["a"], paid(1));
}

#[tokio::test(start_paused = true)]
async fn a_missing_id_is_not_replaced_by_one_that_differs_between_copies() {
    let (logs, _guard) = oncebox_tests::Capture::start("warn");
    let world = World::new(Kind::Effects);
    let consumer = world.deploy(decode::event_bridge().id("/detail/paymentId"), CREATED);
    assert_eq!(world.deliver(&consumer, &upload("b-1", "0A"), "").await, Verdict::Applied);
    assert_eq!(world.deliver(&consumer, &upload("b-2", "0A"), "").await, Verdict::Duplicate);
    assert_eq!(logs.text().matches("found no id in /detail/paymentId").count(), 1);

    let verdict = world.deliver(&consumer, &on_bus("b-3", "aws.ssm", CREATED, &json!({})), "").await;
    assert!(verdict.error().unwrap().contains("add .decode(decode::event_bridge())"), "{verdict:?}");
}

#[test]
fn an_event_without_a_handler_needs_no_id_of_its_own() {
    let unhandled = message(&on_bus("b-4", "aws.ssm", "Parameter Store Change", &json!({})));
    decoding([decode::event_bridge().id("/detail/paymentId")]).when(unhandled).then_unhandled();
}
