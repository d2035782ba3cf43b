//! The printed advice can be pasted, and is safe to follow.

use oncebox_testing::text;
use serde_json::{Value, json};

use crate::support::account::{Account, DAY, Event, now, queue, topic};
use crate::support::tool::Run;

const BILLING: &str = "shop-billing";

fn shop() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe(BILLING, &topic("shop"));
    account
}

/// Returns the first printed command that begins with these words.
#[track_caller]
fn printed<'a>(told: &'a str, words: &str) -> &'a str {
    told.lines().find(|line| line.trim().starts_with(&format!("oncebox {words}"))).unwrap_or_else(|| panic!("{told}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn pasted_commands_repair_an_entity_with_any_id() {
    for id in ["a b", "it's \"a\"", "a   # b", "a: b", "-a"] {
        let mut account = shop();
        let lost = Event::new("lost", id);
        account.publish("shop", &Event { written_at: lost.written_at - 1, ..Event::new("applied", "o-1") });
        account.apply(BILLING, "applied", now());
        account.publish("shop", &lost);
        let aws = account.serve().await;

        let trace = aws.paste(printed(&aws.text(&["reconcile"]), "trace"), "");
        let replay = aws.paste(printed(&String::from_utf8_lossy(&trace.stdout), "replay"), "--yes");
        assert_eq!(aws.account().sent, [(BILLING.to_owned(), "lost".to_owned())], "{replay:?}");
    }
}

fn with_quarantined(id: &str, reason: &str) -> Account {
    let (mut account, event) = (shop(), Event::new(id, "o-1"));
    account.publish("shop", &event);
    account.quarantine(BILLING, &event, BILLING);
    account.tables.get_mut("shop-quarantine").unwrap()[0].insert("reason".into(), text(reason));
    account
}

fn has_discard_under_next(trace: &Value) -> bool {
    trace["next"].to_string().contains("oncebox quarantine discard")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_event_is_saved_and_finally_discarded_before_any_work_by_hand() {
    let aws = with_quarantined("-it's old", "too_old").serve().await;
    let (status, trace) = aws.ask("trace Order#o-1");
    assert!(status == 1 && !has_discard_under_next(&trace), "{trace}");

    let (_, told) = aws.tell("trace Order#o-1");
    let by_hand = Vec::from_iter(told.lines().skip_while(|line| !line.contains("work by hand")).skip(1));
    assert!(String::from_utf8_lossy(&aws.paste(by_hand[1], "").stdout).contains("acme"), "{told}");
    assert!(by_hand[3].contains("--final") && by_hand[4].contains("only after"), "{told}");
}

/// An inbox row from before the failure can be that of another event with the same id.
#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_event_that_was_applied_since_has_not_stopped() {
    for (applied_at, is_since) in [(now() + DAY, true), (now() - 3 * DAY, false)] {
        let mut account = with_quarantined("e-1", "permanent");
        account.apply(BILLING, "e-1", applied_at);
        let aws = account.serve().await;
        let (status, told) = aws.tell("trace e-1");
        assert_eq!((status, told.contains("has been applied since")), (1, is_since), "{told}");
        for words in ["STOPPED HERE", "chain stopped", "fix the cause"] {
            assert_eq!(told.contains(words), !is_since, "{told}");
        }
        let redrive = aws.paste(printed(&told, "quarantine redrive"), "--yes");
        assert_eq!(aws.account().sent, [(BILLING.to_owned(), "e-1".to_owned())], "{redrive:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edited_message_is_never_offered_a_final_discard() {
    let mut account = with_quarantined("e-1", "too_old");
    account.record(BILLING, "e-1", "edit");
    let aws = account.serve().await;
    let (_, told) = aws.tell("trace e-1");
    assert!(told.contains("#a-final-discard-is-refused") && !told.contains("--final"), "{told}");

    aws.account().apply(BILLING, "e-1", now());
    let receipt = json!({"at": now() * 1000, "within": 1, "no_writes": true, "discarded": true}).to_string();
    aws.account().tables.get_mut("shop-inbox").unwrap()[0].insert("oncebox_receipt".into(), text(receipt));
    let (_, trace) = aws.ask("trace e-1");
    assert!(!has_discard_under_next(&trace), "{trace}");
    let discard = aws.paste(trace["discards"][0]["command"].as_str().unwrap(), "--yes");
    assert!(discard.status.success(), "{discard:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_can_wait_for_a_sequence_leads_to_the_runbook() {
    let aws = with_quarantined("second", "exhausted").serve().await;
    let has_link = |entity| aws.tell(&format!("trace Order#{entity}")).1.contains("operations.md#book-a-sequence");
    aws.account().publish("shop", &Event { written_at: now() - 3 * DAY, ..Event::new("first", "o-1") });
    assert!(!has_link("o-1"));
    aws.account().record(BILLING, "first", "discard");
    assert!(has_link("o-1"));

    let ordered = Event::new("ordered", "o-2");
    aws.account().publish("shop", &ordered);
    aws.account().quarantine(BILLING, &ordered, "shop-billing.fifo");
    assert!(has_link("o-2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_disabled_mapping_of_two_is_found_and_resumed() {
    let mut account = shop();
    account.add_queue(BILLING, ".fifo");
    account.disabled.insert(queue("shop-billing.fifo"));
    let aws = account.serve().await;
    let (status, health) = aws.ask("status");
    assert!(status == 1 && health["concerns"][0]["text"].to_string().contains("shop-billing.fifo"), "{health}");
    assert_eq!([&health["consumers"][0]["is_paused"], &health["consumers"][1]["is_paused"]], [false, true]);

    aws.paste(printed(&aws.text(&["status"]), "resume"), "--yes");
    assert_eq!(aws.ask("status").0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_subscription_or_queue_gets_the_steps_that_aws_needs() {
    let mut account = shop();
    account.publish("shop", &Event::new("e-1", "o-1"));
    let subscriptions = std::mem::take(&mut account.links);
    let aws = account.serve().await;
    for command in ["doctor", "reconcile", "trace e-1", "replay --missing --consumer billing"] {
        let (_, told) = aws.tell(command);
        assert!(told.contains("\"Restore a subscription\" in docs/how-to/changes.md"), "{command}: {told}");
    }

    aws.account().links = subscriptions;
    aws.account().deleted_queues.insert(BILLING.into());
    for command in ["doctor", "reconcile", "trace e-1", "status"] {
        let (_, told) = aws.tell(command);
        assert!(told.contains("oncebox resume billing\n"), "{command}: {told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_paused_queue_does_not_hide_the_replay_of_a_lost_event() {
    let mut account = shop();
    account.add_queue(BILLING, "-old");
    account.disabled.insert(queue("shop-billing-old"));
    account.publish("shop", &Event::new("lost", "o-1"));
    let aws = account.serve().await;

    let told = aws.text(&["trace", "lost"]);
    assert!(told.contains("billing no record"), "{told}");
    aws.paste(printed(&told, "resume"), "--yes");
    aws.paste(printed(&told, "replay"), "--yes");
    assert_eq!(aws.account().sent, [(BILLING.to_owned(), "lost".to_owned())]);
    assert_eq!(aws.ask("status").0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_two_paused_consumers_with_one_name_is_resumed() {
    let mut account = shop();
    account.add_consumer("ledger", "billing");
    account.disabled.extend([BILLING, "ledger-billing"].map(queue));
    let aws = account.serve().await;

    let told = aws.text(&["status"]);
    for line in told.lines().filter(|line| line.contains("oncebox resume")) {
        assert!(aws.paste(line, "--yes").status.success(), "{line}");
    }
    assert!(aws.account().disabled.is_empty(), "{told}");
}
