//! Events without an inbox row after a change of the system: a moved handler, a new queue, or another filter.

use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::account::{Account, Change, DAY, Event, HOUR, Served, now, replays, time, topic};

const BOOK: &str = "ledger-book";
const REFUND: &str = "ledger-refund";
const NO_ORDERS: &str = r#"{"type": ["Other"]}"#;

/// Returns two consumers that read a shop. `book` lacks the event `e-1`, which `refund` has applied.
fn ledger() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    for name in ["book", "refund"] {
        account.add_consumer("ledger", name);
        account.subscribe(&format!("ledger-{name}"), &topic("shop"));
    }
    account.handlers.insert(REFUND.into(), vec!["OrderPlaced"]);
    account.publish("shop", &Event::new("e-1", "o-1"));
    account.apply(REFUND, "e-1", now() - 2 * DAY);
    account
}

/// Runs a replay, and returns the ids that it has sent.
fn sent_by(aws: &Served, command: &Value) -> Vec<String> {
    aws.repair(&json!({"next": [command]})).into_iter().map(|(_, id)| id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_events_of_a_moved_handler_are_doubtful() {
    let moves: [Change; 5] = [
        |account| {
            account.links[1].filter = Some(NO_ORDERS.into());
            account.tables.remove("ledger-inbox");
            account.set(REFUND, "PENDING_CALLS_TABLE", "calls");
            let mut call = item(["content_hash", "lease", "idempotency_key", "provider"].map(|name| (name, text("x"))));
            call.extend(item(["started_at", "lease_until", "discarded_at"].map(|name| (name, number(1)))));
            call.insert("pk".into(), text("refund#api#e-1"));
            account.put("calls", call);
        },
        |account| account.links[1].filter = Some(NO_ORDERS.into()),
        |account| drop(account.handlers.insert(REFUND.into(), vec!["Other"])),
        |account| drop((account.links.pop(), account.admitted.remove(REFUND))),
        |account| {
            account.links[1].filter = Some(NO_ORDERS.into());
            account.tables.remove("ledger-inbox");
            account.record(REFUND, "e-1", "discard");
        },
    ];
    for change in moves {
        let mut account = ledger();
        change(&mut account);
        let aws = account.serve().await;
        for command in ["reconcile", "reconcile --stack ledger", "trace e-1 --stack ledger"] {
            let (status, told) = aws.tell(command);
            assert!(status == 1 && told.contains("moved from refund") && !told.contains("oncebox replay"), "{told}");
            let from = told.split_once("--from ").unwrap().1.split_whitespace().next().unwrap();
            assert_eq!(aws.ask(&format!("reconcile --stack ledger --from {from}")).0, 0);
        }
        assert_eq!(sent_by(&aws, &json!("oncebox replay --missing --consumer book")), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_replay_sends_moved_events_only_on_request_and_to_one_consumer() {
    let mut account = ledger();
    account.links[1].filter = Some(NO_ORDERS.into());
    let aws = account.serve().await;
    assert_eq!(aws.tell("replay --moved --yes").0, 2, "it needs a consumer");
    let [.., held] = ["replay --event e-1", "replay --consumer book", "replay"].map(|command| {
        let (status, held) = aws.ask(&format!("{command} --yes"));
        assert_eq!((status, &held["events"]), (1, &json!(0)), "{held}");
        assert_eq!(held["held_back"], json!([{"consumer": "book", "reason": "moved", "events": ["e-1"]}]));
        held
    });
    assert_eq!(
        aws.repair(&json!({"next": [held["conditional"][0]["command"]]})),
        [(BOOK.to_owned(), "e-1".to_owned())]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_catch_up_sends_what_is_older_than_the_consumer_and_it_lifts_no_other_doubt() {
    for new in [&[BOOK][..], &["ledger-inbox"], &["ledger-quarantine"], &[BOOK, "ledger-inbox", "ledger-quarantine"]] {
        let mut account = ledger();
        account.links[1].filter = Some(NO_ORDERS.into());
        account.created.extend(new.iter().map(|name| ((*name).to_owned(), now() - DAY)));
        for id in ["older", "discard", "edit", "forgotten"] {
            account.publish("shop", &Event::new(id, id));
        }
        ["discard", "edit"].into_iter().for_each(|action| account.record(BOOK, action, action));
        account.verdicts.insert("forgotten".into(), json!({"verdict": "too_old"}));
        account.publish("shop", &Event { written_at: now() - HOUR, ..Event::new("lost", "o-3") });
        let aws = account.serve().await;
        let sent = || {
            let mut ids = Vec::from_iter(aws.account().sent.drain(..).map(|(_, id)| id));
            ids.sort();
            ids
        };

        assert_eq!(aws.tell("replay --catch-up --yes").0, 2, "it needs a consumer");
        let (status, told) = aws.tell("replay --dry-run");
        assert!(status == 1 && told.contains("publishes 1 event") && told.contains("--catch-up"), "{told}");
        let (status, plain) = aws.ask("replay --consumer book --yes");
        assert_eq!((status, sent()), (1, vec!["lost".to_owned()]), "{plain}");

        let mut offered = plain["conditional"].as_array().unwrap().iter().map(|one| one["command"].as_str().unwrap());
        let catch_up = offered.find(|line| line.contains("--catch-up") && !line.contains("--moved")).unwrap();
        let (status, caught_up) = aws.ask(&format!("{} --yes", catch_up.strip_prefix("oncebox ").unwrap()));
        assert_eq!((status, sent()), (1, vec!["lost".to_owned(), "older".to_owned()]), "{caught_up}");
        let window = "it is older than the consumer's inbox window";
        let held = json!([
            {"consumer": "book", "reason": "discarded", "events": ["discard"]},
            {"consumer": "book", "reason": "edited", "events": ["edit"]},
            {"consumer": "book", "reason": "moved", "events": ["e-1"]},
            {"consumer": "book", "reason": "doubtful", "cause": window, "events": ["forgotten"]},
        ]);
        assert_eq!(caught_up["held_back"], held);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_handler_behind_a_new_queue_needs_both_flags() {
    let mut account = ledger();
    account.links[1].filter = Some(NO_ORDERS.into());
    account.created.insert(BOOK.into(), now() - DAY);
    let aws = account.serve().await;
    let [.., plain] = ["--moved", "--catch-up", ""].map(|flag| {
        let (status, held) = aws.ask(&format!("replay --consumer book {flag} --yes"));
        assert_eq!((status, &held["events"]), (1, &json!(0)), "{held}");
        held
    });
    assert_eq!(sent_by(&aws, &plain["conditional"][0]["command"]), ["e-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_consumers_row_is_no_doubt_while_it_has_the_handler() {
    let mut account = ledger();
    account.apply_earlier("shop", BOOK);
    account.apply(REFUND, "earlier", now());
    let aws = account.serve().await;
    assert_eq!(aws.repair(&aws.ask("reconcile").1), [(BOOK.to_owned(), "e-1".to_owned())]);
    assert!(!aws.account().requests.iter().any(|request| request.contains("refund#api#e-1")));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_if_a_move_cannot_be_ruled_out() {
    for denied in ["ledger-refund/invocations", "refund#api#e-1"] {
        let mut account = ledger();
        account.handlers.insert(REFUND.into(), vec!["Other"]);
        account.denied.push(denied.into());
        let aws = account.serve().await;
        let (status, comparison) = aws.ask("reconcile");
        assert!(status != 0 && replays(&comparison).is_empty(), "{comparison}");
        assert_eq!(aws.tell("replay --missing --consumer book --yes").0, 3);
        aws.account().denied.push("ledger-book/invocations".into());
        assert_eq!(aws.tell("replay --missing --consumer book --yes").0, 3);
        assert_eq!(aws.account().sent, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_replay_repairs_a_recreated_queue_and_skips_every_other_doubt() {
    for (selection, losses) in [("--stack ledger", 30), ("", 300)] {
        let mut account = ledger();
        account.links[1].filter = Some(NO_ORDERS.into());
        account.created.extend([(BOOK.into(), now() - DAY), ("ledger-inbox".into(), now() - 4 * DAY)]);
        let lost = Vec::from_iter((0..losses).map(|number| format!("lost-{number:03}")));
        for (id, shift) in lost.iter().zip([-HOUR, HOUR].into_iter().cycle()) {
            account.publish("shop", &Event { written_at: now() - 2 * DAY + shift, ..Event::new(id, id) });
        }
        for action in ["discard", "edit"] {
            account.publish("shop", &Event::new(action, "o-2"));
            account.record(BOOK, action, action);
        }
        account.publish("shop", &Event { occurred_at: now() - 100 * DAY, ..Event::new("forgotten", "o-2") });
        account.publish("shop", &Event { written_at: now() - 5 * DAY, ..Event::new("before-inbox", "o-2") });
        let aws = account.serve().await;

        let [trace, comparison] = ["trace lost-000", "reconcile"].map(|command| {
            let (status, report) = aws.ask(&format!("{command} {selection}"));
            assert_eq!(
                (status, replays(&report).len(), report["conditional"].as_array().unwrap().len()),
                (1, 0, 1),
                "{report}"
            );
            report["conditional"][0]["command"].clone()
        });
        assert_eq!(sent_by(&aws, &json!("oncebox replay --missing --consumer book")), [""; 0]);
        assert_eq!([sent_by(&aws, &trace), sent_by(&aws, &comparison)].concat(), lost);
        assert_eq!(sent_by(&aws, &json!("oncebox replay --missing --queue-recreated --consumer book")), [""; 0]);
        assert_eq!(aws.tell("replay --queue-recreated --consumer book --yes").0, 2, "it needs --missing");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replay_for_a_recreated_queue_stays_within_the_selection() {
    let mut account = ledger();
    account.created.insert(BOOK.into(), now() - HOUR);
    for (id, entity) in [("e-2", "o-1"), ("e-3", "o-3")] {
        account.publish("shop", &Event { written_at: now() - DAY, ..Event::new(id, entity) });
    }
    let aws = account.serve().await;
    let (_, comparison) = aws.ask(&format!("reconcile --aggregate Order#o-1 --from {}", time(now() - DAY - HOUR)));
    assert_eq!(sent_by(&aws, &comparison["conditional"][0]["command"]), ["e-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_without_its_queue_is_not_called_healthy() {
    let mut account = ledger();
    account.deleted_queues.insert(BOOK.into());
    let aws = account.serve().await;
    assert_eq!(aws.ask("reconcile --stack ledger").1["differences"][0]["event_id"], "e-1");
    for command in ["reconcile --stack ledger", "trace e-1 --stack ledger"] {
        let (status, told) = aws.tell(command);
        assert!(status == 1 && told.contains("its queue ledger-book does not exist"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_read_gives_a_subscriber_no_answer() {
    for denied in
        ["TopicArn=arn:aws:sns:us-east-1:1:shop", "GetSubscriptionAttributes", "GetQueueAttributes", "/functions "]
    {
        let mut account = ledger();
        account.add_outbox("ledger");
        account.denied.push(denied.into());
        let aws = account.serve().await;
        for command in ["reconcile --stack ledger", "trace api#e-1 --stack ledger"] {
            let (status, told) = aws.tell(command);
            assert_eq!(status, 3, "{denied}: {told}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_events_that_a_filter_refuses_are_counted_and_explained() {
    let mut account = ledger();
    account.links.iter_mut().for_each(|link| link.filter = Some(NO_ORDERS.into()));
    account.tables.remove("ledger-inbox");
    let aws = account.serve().await;
    for command in
        ["reconcile", "reconcile --stack ledger", "replay --consumer book", "replay --missing --consumer book"]
    {
        let (status, told) = aws.tell(command);
        assert!(status == 0 && told.contains("book: 1 event") && !told.contains("written exactly"), "{told}");
        assert_eq!(aws.ask(command).1["refused"]["book"], 1);
    }
    let (_, told) = aws.tell("trace e-1");
    for name in ["book", "refund"] {
        assert!(told.contains(&format!(r#"{name} refuses it by its filter  {{"type":["Other"]}}"#)), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_outbox_gives_no_answer_although_another_was_compared() {
    for reader in [BOOK, REFUND] {
        let mut account = ledger();
        account.add_outbox("ledger");
        account.subscribe(reader, &topic("ledger"));
        account.publish("ledger", &Event::new("e-2", "o-1"));
        account.apply(reader, "e-2", now());
        account.denied.push("shop-outbox".into());
        let aws = account.serve().await;
        for command in ["reconcile --stack ledger", "trace Order#o-1 --stack ledger"] {
            let (status, told) = aws.tell(command);
            assert!(status == 3 && told.contains("kms:Decrypt"), "{command}: {status} {told}");
        }
        assert_eq!(aws.tell("trace e-2 --stack ledger").0, 0);
    }
}
