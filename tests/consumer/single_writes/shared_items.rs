//! Items that other consumers or the user's own code write too.

use oncebox::consumer::{Consumer, HandlerError, Verdict};
use oncebox::effect::{Insert, Upsert};
use oncebox::event::Message;
use oncebox_testing::{item, number, text};

use crate::fixture::Payment;
use crate::system::{System, assert_permanent, event, key};

/// Sets `attribute` to the event's sequence.
fn upserts(system: &System, name: &str, attribute: &'static str, version: Option<&'static str>) -> Consumer {
    let upsert = move |event: Message<Payment>| async move {
        let sequence = event.sequence().unwrap();
        let upsert = Upsert::if_newer("accounts", key(), sequence).set(attribute, number(sequence));
        Ok::<_, HandlerError>(version.into_iter().fold(upsert, Upsert::version_attribute))
    };
    system.builder(name).on(upsert).build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn two_consumers_with_their_own_attributes_need_their_own_versions() {
    let system = System::new();
    system.deliver(&upserts(&system, "billing", "billed", None), &event(2)).await;
    for sequence in [1, 2] {
        let shared = upserts(&system, "shipping", "shipped", None);
        assert_permanent(system.predict_and_deliver(&shared, &event(sequence)).await, "version_attribute");
    }
    let own = upserts(&system, "shipping", "shipped", Some("shipping.version"));
    for (sequence, verdict) in [(2, Verdict::Applied), (2, Verdict::Duplicate), (1, Verdict::Stale)] {
        assert_eq!(system.predict_and_deliver(&own, &event(sequence)).await, verdict);
    }
    assert_eq!([&system.account()["billed"], &system.account()["shipped"]], [&number(2); 2]);
}

#[tokio::test(start_paused = true)]
async fn consumers_that_keep_the_same_attribute_share_its_version() {
    let system = System::new();
    system.deliver(&upserts(&system, "status", "state", None), &event(2)).await;
    let renamed = upserts(&system, "order-status", "state", None);
    for (sequence, verdict) in [(2, Verdict::Duplicate), (1, Verdict::Stale), (3, Verdict::Applied)] {
        assert_eq!(system.predict_and_deliver(&renamed, &event(sequence)).await, verdict);
    }
}

#[tokio::test(start_paused = true)]
async fn the_insert_of_a_second_consumer_is_not_a_duplicate() {
    let system = System::new();
    let inserts = |name: &'static str| {
        let insert = move |_: Message<Payment>| async move {
            Ok::<_, HandlerError>(Insert::once("accounts", ["id"], item([("id", text("entry")), (name, number(1))])))
        };
        system.builder(name).inbox("inbox").on(insert).build().unwrap()
    };
    system.deliver(&inserts("billing"), &event(1)).await;
    assert_permanent(system.predict_and_deliver(&inserts("shipping"), &event(1)).await, "another consumer");
}

#[tokio::test(start_paused = true)]
async fn an_existing_version_is_continued_or_left_alone() {
    for (attribute, verdicts, version) in
        [("version", ["stale", "stale", "applied"], 6), ("sequence", ["applied"; 3], 5)]
    {
        let system = System::new();
        system.rewrite(|account| drop(account.insert("version".to_owned(), number(5))));
        let consumer = upserts(&system, "status", "state", Some(attribute));
        for (sequence, verdict) in (4..).zip(verdicts) {
            assert_eq!(system.predict_and_deliver(&consumer, &event(sequence)).await.name(), verdict);
        }
        assert_eq!(system.account()["version"], number(version));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_event_is_not_applied_after_other_code_has_replaced_the_item() {
    let system = System::new();
    let upsert = async |event: Message<Payment>| {
        Ok::<_, HandlerError>(Upsert::if_newer("accounts", key(), event.sequence().unwrap()))
    };
    let consumer = system.builder("status").inbox("inbox").on(upsert).build().unwrap();
    system.deliver(&consumer, &event(2)).await;
    assert_eq!(system.predict_and_deliver(&consumer, &event(1)).await, Verdict::Stale);
    system.memory.put_item("accounts", key());
    assert_eq!(system.predict_and_deliver(&consumer, &event(1)).await, Verdict::Duplicate);
}

#[tokio::test(start_paused = true)]
async fn an_addition_whose_turn_another_consumer_took_is_not_stale() {
    let system = System::new();
    let counts = |name: &'static str| {
        let count = move |event: Message<Payment>| async move {
            Ok::<_, HandlerError>(Upsert::next("accounts", key(), event.sequence().unwrap()).add(name, number(1)))
        };
        system.builder(name).on_unhandled(|_| None).on(count).build().unwrap()
    };
    system.deliver(&counts("billing"), &event(1)).await;
    system.deliver(&counts("shipping"), &event(2)).await;
    assert_permanent(system.predict_and_deliver(&counts("shipping"), &event(1)).await, "version_attribute");
}

#[tokio::test(start_paused = true)]
async fn the_version_attribute_can_be_named_after_the_struct() {
    let system = System::new();
    let upsert = async |_: Message<Payment>| {
        let upsert = Upsert::if_newer("accounts", key(), 8).set_all(&serde_json::json!({"version": 8, "seq": 8}))?;
        Ok::<_, HandlerError>(upsert.version_attribute("seq"))
    };
    assert_eq!(
        system.deliver(&system.builder("status").on(upsert).build().unwrap(), &event(8)).await,
        Verdict::Applied
    );
    assert_eq!([&system.account()["version"], &system.account()["seq"]], [&number(8); 2]);
}
