//! The inbox row of a single event.

use oncebox::consumer::InvocationError;
use oncebox::effect::{Change, Insert, Upsert, UpsertNext};
use oncebox::inbox::InboxLayout::{Both, Plain, Prefixed, Spread};
use oncebox::inbox::InboxTable;
use oncebox::operations::AppliedEvent;
use oncebox::operations::restore::{LostWrite, Spans};
use oncebox_testing::Fault;
use tokio::time::sleep;

use super::*;
use crate::system::{event, key};

async fn count(event: Message<Payment>) -> anyhow::Result<UpsertNext> {
    Ok(Upsert::next("accounts", key(), event.sequence().unwrap()).add("paid", number(1)))
}

fn in_sequence(builder: Builder) -> Builder {
    builder.try_on(count).on_unhandled(|event| Some(Upsert::next("accounts", key(), event.sequence?)))
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_a_duplicate_in_every_layout() {
    let own =
        [Plain, Prefixed, Both, Spread].map(|layout| InboxTable::new("app").keys("PK", "SK").ttl("ttl").layout(layout));
    let (inbox, old) = (InboxTable::new("inbox"), InboxTable::new("old"));
    for table in
        own.into_iter().chain([inbox.clone(), inbox.replacing_format_1("old"), old.clone(), old.keys("pk", "sk")])
    {
        let bank = Bank::new();
        let message = bank.rejected(bank.builder().inbox_in(table.clone()), &payment()).await;
        let consumer = bank.builder().inbox_in(table.clone()).on(handle).build().unwrap();
        for was_discarded in [false, true] {
            let [event] = bank.discard(&consumer, &message).await.unwrap().events.try_into().unwrap();
            assert_eq!((event.was_discarded, event.warnings().len()), (was_discarded, 0), "{table:?}");
        }
        assert_eq!((bank.deliver(&consumer, &payment()).await, bank.paid()), ("duplicate", 0), "{table:?}");
        assert_eq!(bank.dry_run(&consumer, &payment()).await, json!({"verdict": "duplicate", "discarded": true}));

        assert_eq!(bank.deliver(&consumer, &event(2)).await, "applied");
        assert_eq!(bank.dry_run(&consumer, &event(2)).await, json!({"verdict": "duplicate"}));
        for (key, is_discarded) in [("/test#1", true), ("/test#2", false)] {
            let found = AppliedEvent::find_in(&bank.database, &table, "payments", key).await.unwrap().unwrap();
            assert_eq!(found.is_discarded, is_discarded, "{table:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_a_duplicate_whatever_the_handler_becomes() {
    let bank = Bank::new();
    let message = bank.rejected(bank.builder(), &event(1)).await;
    let panics = async |_: Message<Payment>| -> anyhow::Result<Effects> { panic!("a discard runs no handler") };
    bank.discard(&bank.builder().try_on(panics).build().unwrap(), &message).await.unwrap();

    let change = async |_: Message<Payment>| anyhow::Ok(Change::once("accounts", key()).add("paid", number(1)));
    let insert = async |_: Message<Payment>| anyhow::Ok(Insert::once("accounts", ["id"], item([("id", text("b"))])));
    let before = bank.memory.items("accounts");
    for version in [
        bank.builder().on(reject),
        bank.builder().try_on(change),
        bank.builder().try_on(change).remember_in_items_only(),
        bank.builder().try_on(insert),
        bank.builder().on_type("Other", handle).ignore([]),
        in_sequence(bank.builder()),
    ] {
        assert_eq!(bank.deliver(&version.build().unwrap(), &event(1)).await, "duplicate");
    }
    assert_eq!(bank.memory.items("accounts"), before);
}

#[tokio::test(start_paused = true)]
async fn the_mark_is_in_the_receipt_of_an_ordinary_row() {
    let bank = Bank::new();
    bank.discard(&bank.paying(), &bank.rejected(bank.builder(), &payment()).await).await.unwrap();
    let [row] = bank.memory.items("inbox").try_into().unwrap();
    let mut names = Vec::from_iter(row.keys());
    names.sort();
    assert_eq!(names, ["content_hash", "event_type", "expires_at", "oncebox_receipt", "pk", "processed_at"]);
    assert_eq!(
        row["oncebox_receipt"],
        text(r#"{"at":1800000000000000,"within":30,"no_writes":true,"discarded":true}"#)
    );
    // Released roles allow no `ConditionCheckItem` to a consumer without calls.
    let [action] = bank.store.calls().pop().unwrap().actions.try_into().unwrap();
    assert!(action.put.is_some());
}

#[tokio::test(start_paused = true)]
async fn the_request_is_no_batch_and_its_debug_form_has_no_payload() {
    let bank = Bank::new();
    let request = Request::commit(&bank.rejected(bank.builder(), &payment()).await).unwrap();
    let response = bank.paying().handle(&json!(request).to_string(), bank.deadline()).await;
    assert!(matches!(response, Err(InvocationError::NotABatch(_))));
    assert!(!format!("{request:?}").contains("account"));
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_commits_first_refuses_the_discard() {
    let bank = Bank::new();
    let (consumer, message) = (bank.paying(), bank.rejected(bank.builder(), &payment()).await);
    bank.race(&consumer, payment(), "applied");
    assert_eq!(bank.commit(&consumer, &message).await.unwrap_err().cause, Cause::Applied);
    assert_eq!((bank.refusal(&consumer, &message).await, bank.paid()), (Cause::Applied, 1));
}

#[tokio::test(start_paused = true)]
async fn a_discard_succeeds_only_with_its_row_and_a_repeat_finishes_it() {
    for operation in [Operation::Get, Operation::Transact] {
        for fault in [Fault::ResponseLost, Fault::RequestLost, Fault::Throttled, Fault::Rejected] {
            let bank = Bank::new();
            let (consumer, message) = (bank.paying(), bank.rejected(bank.builder(), &payment()).await);
            bank.store.always(operation, fault);
            match bank.commit(&consumer, &message).await {
                Ok(_) => assert_eq!(bank.memory.items("inbox").len(), 1),
                Err(refusal) => assert_eq!(refusal.cause, Cause::Unavailable),
            }
            bank.store.always(operation, Fault::Pass);
            bank.discard(&consumer, &message).await.unwrap();
            assert_eq!((bank.deliver(&consumer, &payment()).await, bank.paid()), ("duplicate", 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_discard_whose_responses_are_lost_finds_its_row() {
    let bank = Bank::new();
    let message = bank.rejected(bank.builder(), &payment()).await;
    bank.store.always(Operation::Transact, Fault::ResponseLost);
    assert!(bank.commit(&bank.paying(), &message).await.unwrap().events[0].was_discarded);
}

#[tokio::test(start_paused = true)]
async fn an_event_whose_handler_was_removed_stays_discarded_when_the_handler_returns() {
    let bank = Bank::new();
    let message = bank.rejected(bank.builder(), &payment()).await;
    bank.discard(&bank.builder().on_type("Other", handle).build().unwrap(), &message).await.unwrap();
    assert_eq!((bank.deliver(&bank.paying(), &payment()).await, bank.paid()), ("duplicate", 0));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_whose_commits_write_no_row_refuses() {
    let bank = Bank::new();
    let message = bank.rejected(bank.builder(), &event(1)).await;
    let advances = bank.builder().on_unhandled(|_| Some(Upsert::next("accounts", key(), 1)));
    for version in [
        in_sequence(bank.builder().without_inbox()),
        in_sequence(bank.builder().remember_in_items_only()),
        advances.on_type("Other", count),
    ] {
        assert_eq!(bank.refusal(&version.build().unwrap(), &message).await, Cause::NoInboxRows);
    }
}

#[tokio::test(start_paused = true)]
async fn the_successors_of_an_ordered_event_continue_after_the_advised_repair() {
    let bank = Bank::new();
    let consumer = in_sequence(bank.builder()).build().unwrap();
    assert_eq!(bank.deliver(&consumer, &event(1)).await, "applied");
    let report = bank.discard(&consumer, &bank.rejected(bank.builder(), &event(2)).await).await.unwrap();
    let warning = &report.events[0].warnings()[0];
    assert!(warning.contains("wait for sequence 2") && warning.ends_with("#book-a-sequence"), "{warning}");
    assert_eq!(bank.deliver(&consumer, &event(3)).await, "transient");

    let mut account = bank.memory.item("accounts", ["a"]).unwrap();
    account.extend(item([("version", number(2)), ("event_id", text("by-hand"))]));
    account.remove("event_hash");
    bank.memory.put_item("accounts", account);
    assert_eq!(bank.deliver(&consumer, &event(2)).await, "duplicate");
    assert_eq!((bank.deliver(&consumer, &event(3)).await, bank.paid()), ("applied", 2));
}

#[tokio::test(start_paused = true)]
async fn an_event_beyond_the_inbox_window_may_have_been_applied() {
    let dated = |time: &str| payment().replacen('{', &format!(r#"{{"time":"{time}T00:00:00Z","#), 1);
    for (body, days_in_quarantine) in [(dated("2026-01-01"), 0), (dated("2027-01-15"), 91), (payment(), 91)] {
        let bank = Bank::new();
        let message = bank.rejected(bank.builder(), &body).await;
        sleep(HOUR * 24 * days_in_quarantine).await;
        let report = bank.discard(&bank.paying(), &message).await.unwrap();
        assert!(report.events[0].warnings()[0].contains("may have been applied"));
        assert_eq!(bank.deliver(&bank.paying(), &body).await, "duplicate");
        assert_eq!(bank.memory.items("inbox")[0]["expires_at"], number(bank.database.now().as_second() + 90 * 86_400));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_lists_the_discards_of_its_span_and_redoes_none() {
    // The span begins and ends this many hours after the message was quarantined. The discard follows after 3 hours.
    for (from, until, has_span, is_listed) in [(2, 4, false, true), (4, 5, false, false), (1, 2, true, false)] {
        let bank = Bank::new();
        let message = bank.rejected(bank.builder(), &payment()).await;
        let [from, until] = [from, until].map(|hours| bank.database.now() + HOUR * hours);
        let restored = || bank.builder().on(handle).restore_span(from, until).build().unwrap();
        sleep(HOUR * 3).await;
        bank.discard(&if has_span { restored() } else { bank.paying() }, &message).await.unwrap();
        sleep(HOUR * 3).await;

        assert_eq!((bank.deliver(&restored(), &payment()).await, bank.paid()), ("duplicate", 0));
        assert_eq!(bank.dry_run(&restored(), &payment()).await["discarded"], true);
        assert_eq!(ask(&restored(), &json!({"find_lost": [payment()]}), bank.deadline()).await, json!({"Ok": []}));
        assert!(bank.discard(&restored(), &message).await.unwrap().events[0].was_discarded);
        let spans: Spans = format!("{from}/{until}").parse().unwrap();
        let listed = LostWrite::of_discard(
            &bank.memory.items("inbox")[0],
            &InboxTable::new("inbox"),
            "payments",
            (&spans, HOUR),
        );
        assert_eq!(listed.map(|discard| discard.key).as_deref(), is_listed.then_some("/test#1"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_a_restore_may_have_lost_refuses_the_discard() {
    let bank = Bank::new();
    let (message, applied_at) = (bank.rejected(bank.builder(), &payment()).await, bank.database.now());
    bank.deliver(&bank.paying(), &payment()).await;
    sleep(HOUR).await;
    for backup in [applied_at - HOUR, applied_at] {
        let restored = bank.builder().on(handle).restore_span(backup, applied_at + HOUR).build().unwrap();
        assert_eq!(bank.refusal(&restored, &message).await, Cause::Lost);
    }
}
