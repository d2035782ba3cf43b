//! Which events of a message get a row.

use oncebox::decode::{self, attribute, constant, sqs};
use oncebox::event::Envelope;
use oncebox_testing::Fault;

use super::*;
use crate::fixture::Does::FailPermanently;
use crate::fixture::pay;

/// Starts a consumer whose messages have one event in each line.
fn with_lines(bank: &Bank) -> Builder {
    bank.builder().decode(decode::with(|message| {
        Ok(message.body().lines().map(Envelope::parse).collect::<Result<Vec<_>, _>>()?)
    }))
}

fn payments(count: u32) -> String {
    Vec::from_iter((1..=count).map(|id| event_json(&id.to_string(), "a", Pay))).join("\n")
}

/// Returns a copy of one upload, with this id of EventBridge.
fn upload(id: &str) -> String {
    let detail = json!({"bucket": {"name": "uploads"}, "object": {"key": "a.csv", "sequencer": "0A"}});
    let time = "2027-01-15T07:59:00Z";
    json!({"version": "0", "id": id, "source": "aws.s3", "detail-type": "Object Created", "time": time, "detail": detail})
            .to_string()
}

#[tokio::test(start_paused = true)]
async fn a_message_that_does_not_identify_its_event_is_refused() {
    let bank = Bank::new();
    let (consumer, message) = (bank.paying(), bank.rejected(bank.builder(), &payment()).await);
    type Edit = fn(&mut QuarantinedMessage);
    let cases: [(Edit, Cause); 5] = [
        (|message| message.body = event_json("2", "a", Pay), Cause::Edited),
        (|message| message.body = "no event".to_owned(), Cause::Undecodable),
        (|message| message.event_key = None, Cause::Undecodable),
        (|message| message.owner = "shipping".to_owned(), Cause::OtherConsumer),
        (|message| message.destinations = vec!["topic".to_owned()], Cause::Relay),
    ];
    for (edit, cause) in cases {
        let mut message = message.clone();
        edit(&mut message);
        assert_eq!(bank.refusal(&consumer, &message).await, cause);
    }
    assert_eq!(bank.deliver(&consumer, &payment().replace("Pay\"", "PaySlowly\"")).await, "applied");
    assert_eq!(bank.refusal(&consumer, &message).await, Cause::IdReused);
}

#[tokio::test(start_paused = true)]
async fn an_event_with_invalid_data_can_be_discarded() {
    let (bank, body) = (Bank::new(), payment().replace("account", "acount"));
    assert_eq!(bank.deliver(&bank.paying(), &body).await, "malformed");
    bank.discard(&bank.paying(), &bank.quarantined().await).await.unwrap();
    assert_eq!(bank.deliver(&bank.paying(), &body).await, "duplicate");
}

#[tokio::test(start_paused = true)]
async fn a_decoder_finds_its_id_in_the_attributes() {
    let bank = Bank::new();
    let decoder =
        || decode::json("/till").id(attribute("id")).event_type(constant("Payment")).time(sqs("SentTimestamp"));
    let batch =
        SqsBatch::standard("q").record("m", r#"{"account":"a","handler":"Pay"}"#).message_attribute("id", "e-1");
    let batch = batch.sent_at(bank.database.now()).to_json();
    bank.builder().decode(decoder()).on(reject).build().unwrap().process(&batch, bank.deadline()).await.unwrap();
    let (consumer, message) = (bank.builder().decode(decoder()).on(handle).build().unwrap(), bank.quarantined().await);

    let mut edited = message.clone();
    edited.body = edited.body.replace("\"a\"", "\"b\"");
    assert_eq!(bank.refusal(&consumer, &edited).await, Cause::Edited);
    assert_eq!(bank.discard(&consumer, &message).await.unwrap().events[0].key, "/till#e-1");
    assert_eq!(consumer.process(&batch, bank.deadline()).await.unwrap()[0].verdict.name(), "duplicate");
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_services_event_is_a_duplicate_under_any_id_of_the_bus() {
    for first in [None, Some("b-0"), Some("b-1")] {
        let bank = Bank::new();
        let builder = || bank.builder().decode(decode::event_bridge());
        if let Some(id) = first {
            let waits = async |_: Message<Value>| Err::<Effects, _>(HandlerError::transient("the bank is closed"));
            bank.deliver(&builder().on_type("Object Created", waits).build().unwrap(), &upload(id)).await;
        }
        // An event with invalid data does not get as far as the extra row.
        let broken = builder().on_type("Object Created", handle).build().unwrap();
        assert_eq!(bank.deliver(&broken, &upload("b-1")).await, "malformed");
        bank.discard(&broken, &bank.quarantined().await).await.unwrap();
        assert!(bank.discard(&broken, &bank.quarantined().await).await.unwrap().events[0].was_discarded);

        let pays = async |_: Message<Value>| anyhow::Ok(Effects::new().update(pay("a")?));
        let consumer = builder().on_type("Object Created", pays).build().unwrap();
        for id in ["b-2", "b-1", "b-0"] {
            assert_eq!((bank.deliver(&consumer, &upload(id)).await, bank.paid()), ("duplicate", 0), "{first:?}");
            assert_eq!(bank.dry_run(&consumer, &upload(id)).await["discarded"], true);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_in_quarantine_under_the_first_key_is_discarded_once_the_inbox_can_be_read() {
    let bank = Bank::new();
    let builder = || bank.builder().decode(decode::event_bridge());
    let waits = async |_: Message<Value>| Err::<Effects, _>(HandlerError::transient("the bank is closed"));
    bank.deliver(&builder().on_type("Object Created", waits).build().unwrap(), &upload("b-0")).await;
    let rejects = async |_: Message<Value>| Err::<Effects, _>(HandlerError::permanent("the account is blocked"));
    let consumer = builder().on_type("Object Created", rejects).build().unwrap();
    bank.deliver(&consumer, &upload("b-1")).await;
    let message = bank.quarantined().await;

    bank.store.always(Operation::Get, Fault::Throttled);
    assert_eq!(bank.refusal(&consumer, &message).await, Cause::Unavailable);
    bank.store.always(Operation::Get, Fault::Pass);
    assert_eq!(bank.discard(&consumer, &message).await.unwrap().events[0].key, "aws.s3#b-0");
    assert_eq!(bank.deliver(&consumer, &upload("b-0")).await, "duplicate");
}

#[tokio::test(start_paused = true)]
async fn each_unfinished_event_of_a_message_gets_a_row() {
    let (bank, fails) = (Bank::new(), |id| event_json(id, "a", FailPermanently));
    let body = [payment(), fails("2"), fails("3").replace("Payment", "Other"), fails("4"), fails("2")].join("\n");
    let consumer = with_lines(&bank).on(handle).build().unwrap();
    bank.deliver(&consumer, &body).await;
    let report = bank.discard(&consumer, &bank.quarantined().await).await.unwrap();
    assert_eq!((Vec::from_iter(report.events.iter().map(|event| &*event.id)), report.finished), (vec!["2", "4"], 2));
    assert_eq!((bank.deliver(&consumer, &body).await, bank.memory.items("inbox").len()), ("duplicate", 3));
    assert_eq!(bank.dry_run(&consumer, &payment()).await, json!({"verdict": "duplicate"}));
    assert_eq!(bank.dry_run(&consumer, &body).await["discarded"], true);
}

#[tokio::test(start_paused = true)]
async fn one_event_that_cannot_be_discarded_refuses_its_whole_message() {
    let bank = Bank::new();
    let message = bank.rejected(with_lines(&bank), &[payments(2), event_json("2", "b", Pay)].join("\n")).await;
    let consumer = with_lines(&bank).on(handle).build().unwrap();
    assert_eq!(bank.refusal(&consumer, &message).await, Cause::IdReused);
    bank.deliver(&consumer, &payment()).await;
    assert!(bank.discard(&consumer, &message).await.unwrap_err().error.contains("redrive the message"));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_continues_with_the_remaining_events() {
    let bank = Bank::new();
    let message = bank.rejected(with_lines(&bank), &payments(150)).await;
    let consumer = with_lines(&bank).on(handle).build().unwrap();
    bank.store.on(Operation::Transact, Fault::Pass);
    bank.race(&consumer, event_json("2", "a", Pay), "applied");
    let error = bank.commit(&consumer, &message).await.unwrap_err().error;
    assert!(["some events", "\"2\"", "applied meanwhile", "repeat"].iter().all(|part| error.contains(part)), "{error}");

    let report = bank.discard(&consumer, &message).await.unwrap();
    assert_eq!((report.events.len(), report.finished), (149, 1));
    assert_eq!((bank.deliver(&consumer, &payments(150)).await, bank.paid()), ("duplicate", 1));
}

#[tokio::test(start_paused = true)]
async fn an_event_whose_row_cannot_be_written_is_not_reported_as_applied() {
    let bank = Bank::new();
    let message = bank.rejected(with_lines(&bank), &payments(2)).await;
    bank.store.always(Operation::Transact, Fault::Throttled);
    let refusal = bank.commit(&with_lines(&bank).on(handle).build().unwrap(), &message).await.unwrap_err();
    assert_eq!(refusal.cause, Cause::Unavailable);
    assert!(!refusal.error.contains("has been applied"), "{refusal}");
}
