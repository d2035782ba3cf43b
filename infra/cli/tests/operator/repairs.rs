//! A printed replay sends what is lost, and nothing else.

use std::collections::BTreeSet;

use oncebox_testing::text;
use serde_json::json;

use crate::support::account::{Account, BUS, DAY, Event, HOUR, Served, now, replays, time, topic};

const BILLING: &str = "shop-billing";

/// What has happened to an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Unpublished,
    NotRouted,
    Refused,
    Applied,
    AppliedAfterEdit,
    AppliedWithoutAnswer,
    Stale,
    Unhandled,
    LostInRestore,
    Quarantined,
    QuarantinedAgain,
    Discarded,
    OfUnreadTopic,
    OfUnknownFilter,
    Transformed,
    Edited,
    OlderThanConsumer,
    OlderThanWindow,
    Fails,
    Unanswered,
    Lost,
}

/// Each case with the exit status, the consumer's last step in a trace, the count of `reconcile` that has it, and whether a
/// printed replay sends it.
const TABLE: [(Case, i32, &str, &str, bool); 21] = [
    (Case::Unpublished, 1, "", "", false),
    (Case::NotRouted, 0, "", "", false),
    (Case::Refused, 0, "", "", false),
    (Case::Applied, 0, "applied", "applied", false),
    (Case::AppliedAfterEdit, 0, "applied", "applied", false),
    (Case::AppliedWithoutAnswer, 0, "applied", "applied", false),
    (Case::Stale, 0, "applied", "applied", false),
    (Case::Unhandled, 0, "", "", false),
    (Case::LostInRestore, 1, "lost in a restore", "missing", false),
    (Case::Quarantined, 1, "quarantined", "quarantined", false),
    (Case::QuarantinedAgain, 1, "quarantined", "quarantined", false),
    (Case::Discarded, 0, "discarded", "discarded", false),
    (Case::OfUnreadTopic, 3, "doubtful", "doubtful", false),
    (Case::OfUnknownFilter, 3, "doubtful", "doubtful", false),
    (Case::Transformed, 3, "doubtful", "doubtful", false),
    (Case::Edited, 1, "doubtful", "doubtful", false),
    (Case::OlderThanConsumer, 1, "doubtful", "doubtful", false),
    (Case::OlderThanWindow, 1, "doubtful", "doubtful", false),
    (Case::Fails, 1, "no record", "unknown", true),
    (Case::Unanswered, 3, "no record", "unknown", true),
    (Case::Lost, 1, "no record", "missing", true),
];

/// Returns a service whose consumer takes the events of one tenant. Each route leads to another kind of subscription.
fn shop() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe(BILLING, &topic("shop")).filter = Some(r#"{"data": {"tenant": ["acme"]}}"#.into());
    account.subscribe(BILLING, &topic("odd")).filter =
        Some(r#"{"data": {"tenant": [{"sounds-like": "acme"}]}}"#.into());
    account.subscribe(BILLING, BUS).transforms = true;
    let routes = json!({
        "Order": [topic("shop")], "Odd": [topic("odd")], "Bus": [BUS], "Other": [topic("other")],
        "Abroad": ["arn:aws:sns:us-east-1:2:abroad"],
    });
    account.route("shop", routes);
    account
}

fn plant(account: &mut Account, case: Case, mut event: Event) {
    let id = &event.id.clone();
    let mut answer =
        |verdict, error| drop(account.verdicts.insert(id.clone(), json!({"verdict": verdict, "error": error})));
    match case {
        Case::NotRouted => event.route = "Other",
        Case::Refused => event.tenant = "other",
        Case::AppliedAfterEdit => answer("permanent", "another event with this id has been applied"),
        Case::Stale => answer("stale", ""),
        Case::Unhandled => answer("unhandled", ""),
        Case::LostInRestore => answer("applied", ""),
        Case::OfUnreadTopic => event.route = "Abroad",
        Case::OfUnknownFilter => event.route = "Odd",
        Case::Transformed => event.route = "Bus",
        Case::OlderThanConsumer => event.written_at -= 2 * DAY,
        Case::OlderThanWindow => event.occurred_at -= 100 * DAY,
        Case::Fails => answer("transient", "the event before it is missing"),
        Case::Unanswered | Case::AppliedWithoutAnswer => answer("no_answer", "other languages never do"),
        _ => {}
    }
    match case {
        Case::Applied | Case::AppliedAfterEdit | Case::AppliedWithoutAnswer => {
            account.apply(BILLING, id, now() - DAY / 2)
        }
        Case::LostInRestore => account.apply(BILLING, id, now() - 2 * HOUR),
        Case::Quarantined | Case::QuarantinedAgain => account.quarantine(BILLING, &event, BILLING),
        _ => {}
    }
    match case {
        Case::Discarded | Case::QuarantinedAgain => account.record(BILLING, id, "discard"),
        Case::Edited | Case::AppliedAfterEdit => account.record(BILLING, id, "edit"),
        _ => {}
    }

    let mut row = event.row();
    if case == Case::Unpublished {
        row.remove("published_at");
        row.insert("pending".into(), text("Order"));
    }
    account.put("shop-outbox", row);
}

/// Returns a shop with every case as event `e-0` and so on, and `more` random ones. They share entities and one period.
/// `youngest` is the consumer's newest part.
async fn mixed(seed: u64, more: usize, youngest: &str) -> (Served, BTreeSet<String>) {
    let (mut account, mut random, mut lost) = (shop(), fastrand::Rng::with_seed(seed), BTreeSet::new());
    account.created.insert(youngest.to_owned(), now() - 3 * DAY);
    account.set(BILLING, "RESTORE_SPAN", &format!("{}/{}", time(now() - 3 * HOUR), time(now() - HOUR)));
    account.apply_earlier("shop", BILLING);
    for number in 0..TABLE.len() + more {
        let (case, .., is_sent) = TABLE[if number < TABLE.len() { number } else { random.usize(..TABLE.len()) }];
        let mut event = Event::new(&format!("e-{number}"), &format!("o-{}", random.usize(..4 + more / 3)));
        event.written_at += random.i64(0..HOUR);
        lost.extend(is_sent.then(|| event.id.clone()));
        plant(&mut account, case, event);
    }
    (account.serve().await, lost)
}

fn ids(sent: Vec<(String, String)>) -> Vec<String> {
    sent.into_iter().map(|(_, id)| id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn trace_and_reconcile_agree_on_every_state() {
    let (aws, _) = mixed(1, 0, BILLING).await;
    for (number, (case, status, step, count, is_sent)) in TABLE.into_iter().enumerate() {
        let (compared, comparison) = aws.ask(&format!("reconcile --event e-{number}"));
        let counts = comparison["consumers"]["billing"].as_object().unwrap();
        let counted = counts.iter().find(|(name, events)| *name != "received" && **events == 1);
        assert_eq!((compared, counted.map_or("", |(name, _)| name)), (status, count), "{case:?}: {comparison}");

        let (traced, trace) = aws.ask(&format!("trace e-{number}"));
        let mut steps = trace["steps"].as_array().unwrap().iter().filter(|step| step["who"] == "billing");
        let last = steps.next_back().map_or("", |step| step["what"].as_str().unwrap());
        // A trace takes an event without an inbox row for a problem, also if the consumer does not answer.
        assert_eq!((traced, last), (if is_sent { 1 } else { status }, step), "{case:?}: {trace}");

        for report in [comparison, trace] {
            assert_eq!(replays(&report).len(), usize::from(is_sent), "{case:?}: {report}");
            assert_eq!(report["next"].to_string().contains("--restore"), case == Case::LostInRestore, "{report}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_replays_send_exactly_the_lost_events() {
    for (seed, more, youngest, selector) in
        [(1, 0, BILLING, "--aggregate"), (2, 30, "shop-inbox", "--aggregate"), (3, 400, "shop-quarantine", "--from")]
    {
        let (aws, lost) = mixed(seed, more, youngest).await;
        let (_, comparison) = aws.ask("reconcile");
        assert!(replays(&comparison).iter().all(|replay| replay.contains(selector)), "{comparison}");
        let mut sent = ids(aws.repair(&comparison));
        sent.sort();
        assert_eq!(sent, Vec::from_iter(lost), "seed {seed}");

        assert_eq!(aws.repair(&comparison), [], "the same commands again");
        assert_eq!(replays(&aws.ask("reconcile").1), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replay_of_a_trace_is_printed_once_for_an_entity() {
    let (aws, lost) = mixed(4, 0, BILLING).await;
    let mut sent = Vec::new();
    for entity in 0..4 {
        let (_, trace) = aws.ask(&format!("trace Order#o-{entity}"));
        assert!(replays(&trace).len() <= 1, "{trace}");
        sent.extend(ids(aws.repair(&trace)));
    }
    sent.sort();
    assert_eq!(sent, Vec::from_iter(lost));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_without_the_flag_holds_back_discarded_and_doubtful_events() {
    let (aws, _) = mixed(5, 0, BILLING).await;
    let (status, told) = aws.tell("replay --consumer billing");
    assert!(status == 2 && told.contains("Held back") && !told.contains("ALSO SENT"), "{told}");

    let (status, replayed) = aws.ask("replay --consumer billing --yes");
    assert_eq!((status, replayed["conditional"].as_array().unwrap().len()), (1, 9), "{replayed}");
    let mut held = vec![Case::LostInRestore, Case::QuarantinedAgain, Case::Discarded];
    held.extend(TABLE.iter().filter(|row| row.2 == "doubtful").map(|row| row.0));
    let is_sent = |case| ![Case::Unpublished, Case::NotRouted, Case::Refused].contains(&case) && !held.contains(&case);
    let expected = TABLE.iter().enumerate().filter(|(_, row)| is_sent(row.0)).map(|(number, _)| format!("e-{number}"));
    assert_eq!(BTreeSet::from_iter(ids(aws.account().sent.clone())), expected.chain(["earlier".into()]).collect());
    assert_eq!(aws.tell("replay --missing").0, 2, "it needs a consumer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_printed_replay_stays_within_the_selection() {
    let mut account = shop();
    let late = Event { written_at: now() - DAY, ..Event::new("late", "o-1") };
    let applied = Event { written_at: late.written_at - 1, ..Event::new("applied", "o-2") };
    [Event::new("early", "o-1"), applied, late].iter().for_each(|event| account.publish("shop", event));
    account.apply(BILLING, "applied", now());
    let aws = account.serve().await;
    let (_, comparison) = aws.ask(&format!("reconcile --from {}", time(now() - DAY - HOUR)));
    assert!(comparison["caution"].as_str().unwrap().contains("set --from to the time of that change"), "{comparison}");
    assert_eq!(ids(aws.repair(&comparison)), ["late"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_is_discarded_after_the_forecast_is_not_sent() {
    let mut account = shop();
    ["e-1", "e-2"].iter().for_each(|id| account.publish("shop", &Event::new(id, "o-1")));
    // The tool asks who the operator is between its forecast and the first message.
    account.before = Some(("GetCallerIdentity", |account| account.record(BILLING, "e-1", "discard")));
    let aws = account.serve().await;
    let (_, replayed) = aws.ask("replay --missing --consumer billing --yes");
    assert_eq!((&replayed["events"], ids(aws.account().sent.clone())), (&json!(2), vec!["e-2".to_owned()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_as_missing_if_the_records_cannot_be_read() {
    for denied in ["audit#billing", "DescribeTable", "GetSubscriptionAttributes"] {
        let mut account = shop();
        account.publish("shop", &Event::new("e-1", "o-1"));
        account.denied.push(denied.to_owned());
        let aws = account.serve().await;
        let (status, comparison) = aws.ask("reconcile");
        assert_eq!((status, replays(&comparison).len()), (3, 0), "{denied}: {comparison}");
        assert_eq!(aws.tell("replay --missing --consumer billing --yes").0, 3, "{denied}");
        assert_eq!(aws.account().sent, [], "{denied}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_discarded_event_is_discarded_again_before_anything_else() {
    let mut account = shop();
    plant(&mut account, Case::QuarantinedAgain, Event::new("e-1", "o-1"));
    let (_, trace) = account.serve().await.ask("trace e-1");
    assert!(trace["next"][0].as_str().unwrap().contains("discarded before"), "{trace}");
    assert_eq!(trace["next"][1], "oncebox quarantine show e-1 --consumer billing --body --json");
    assert_eq!(trace["next"][2], "oncebox quarantine discard e-1 --consumer billing");
    assert_eq!(trace["next"][3], "oncebox quarantine redrive e-1 --consumer billing");
    assert!(trace["captions"][0].is_null(), "{trace}");
    assert_eq!(trace["captions"][2], "2. remove it from quarantine");
    assert_eq!(trace["captions"][3], "OR send it back, but only if the event must be applied after all");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_event_is_lost_if_its_queue_is_empty() {
    let mut account = shop();
    account.publish("shop", &Event::new("e-1", "o-1"));
    account.log.push(json!({"error": "down", "spans": [{"event_id": "e-1"}]}));
    let aws = account.serve().await;
    for (in_flight, expected) in [(1, 0), (0, 1)] {
        aws.account().in_flight = in_flight;
        assert_eq!(replays(&aws.ask("trace e-1").1).len(), expected);
    }
}

fn fifo_shop() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.route("shop", json!({"*": [topic("shop.fifo")]}));
    account.add_consumer("shop", "billing");
    account.add_queue(BILLING, ".fifo");
    account.admitted.insert(BILLING.to_owned(), vec![topic("shop")]);
    account.subscribe("shop-billing.fifo", &topic("shop.fifo"));
    account
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_events_of_a_fifo_queue_return_in_their_order_whatever_their_ids() {
    let order = ["e", "c", "f", "a", "g", "b", "d"];
    for command in ["reconcile", "reconcile --limit 0", "trace Order#o-1", "trace a"] {
        let mut account = fifo_shop();
        for (index, id) in order.into_iter().enumerate() {
            account.publish("shop", &Event { sequence: index + 1, ..Event::new(id, "o-1") });
        }
        account.apply(BILLING, "e", now());
        let aws = account.serve().await;
        let sent = aws.repair(&aws.ask(command).1);
        assert!(sent.iter().all(|(queue, _)| queue == "shop-billing.fifo"), "{sent:?}");
        assert_eq!(ids(sent), ["c", "f", "a", "g", "b", "d"], "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_says_what_waits_in_a_fifo_queue_and_what_does_not() {
    let mut account = fifo_shop();
    let [lost, poison, retried, behind] = [(1, "lost"), (2, "poison"), (3, "retried"), (4, "behind")]
        .map(|(sequence, id)| Event { sequence, ..Event::new(id, "o-1") });
    [&lost, &poison, &retried, &behind].iter().for_each(|event| account.publish("shop", event));
    account.quarantine(BILLING, &poison, "shop-billing.fifo");
    account.log.push(json!({"error": "down", "spans": [{"event_id": "retried", "aggregate_id": "o-1"}]}));
    account.in_flight = 2;
    let aws = account.serve().await;

    assert!(aws.tell("trace poison").1.contains("with Upsert::next, later events of this entity wait"));
    let (status, told) = aws.tell("trace behind");
    assert!(status == 1 && told.contains("oncebox trace retried") && !told.contains("crashes"), "{told}");
    assert_eq!(replays(&aws.ask("trace lost").1).len(), 1, "it does not wait behind a later event");
    aws.account().apply(BILLING, "retried", now());
    assert_eq!(replays(&aws.ask("trace behind").1).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_caution_stands_once_above_the_replays_and_their_question() {
    let mut account = fifo_shop();
    [Event::new("e-1", "o-1"), Event::new("e-2", "o-1"), Event::new("e-3", "o-2")]
        .iter()
        .for_each(|event| account.publish("shop", event));
    account.apply_earlier("shop", BILLING);
    account.dead_letters = Some(2);
    let aws = account.serve().await;
    let cautions = ["2 dead letters", "time of that change", "earlier name"];
    for (command, end) in [
        ("reconcile", "Next:"),
        ("trace Order#o-1", "Next:"),
        ("replay --missing --consumer billing", "again?"),
        ("replay", "again?"),
    ] {
        let (_, told) = aws.tell(command);
        let (above, below) = told.split_once(end).unwrap();
        assert!(
            cautions.iter().all(|caution| above.matches(caution).count() == 1 && !below.contains(caution)),
            "{told}"
        );
    }

    aws.account().is_paused = true;
    assert!(["reconcile", "trace e-1"].iter().all(|command| aws.tell(command).1.contains("oncebox resume billing")));
    aws.repair(&aws.ask("reconcile").1);
    for command in ["reconcile", "trace e-1", "replay --dry-run"] {
        assert_eq!(aws.ask(command).1["before_replay"], json!([]), "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finally_discarded_event_is_neither_applied_nor_a_risk() {
    let mut account = shop();
    account.publish("shop", &Event::new("e-1", "o-1"));
    account.apply(BILLING, "e-1", now());
    let receipt = json!({"at": now() * 1000, "within": 1, "no_writes": true, "discarded": true});
    account.tables.get_mut("shop-inbox").unwrap()[0].insert("oncebox_receipt".into(), text(receipt.to_string()));
    let aws = account.serve().await;
    for answer in [json!({"verdict": "duplicate", "discarded": true}), json!({"verdict": "no_answer"})] {
        aws.account().verdicts.insert("e-1".into(), answer);
        let (status, comparison) = aws.ask("reconcile");
        assert_eq!((status, &comparison["consumers"]["billing"]["discarded"]), (0, &json!(1)), "{comparison}");
        assert_eq!(aws.ask("trace e-1").1["steps"][2]["what"], "discarded");
        let (_, forecast) = aws.ask("replay --dry-run");
        assert_eq!((&forecast["forecasts"][0]["result"], &forecast["cautions"]), (&json!("discarded"), &json!([])));
    }

    aws.account().quarantine(BILLING, &Event::new("e-1", "o-1"), BILLING);
    assert_eq!(aws.ask("trace e-1").1["next"][1], "oncebox quarantine discard e-1 --consumer billing --final");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_reconcile_reads_only_its_queues_beside_outbox_and_subscriptions() {
    let mut account = fifo_shop();
    account.links[0].filter = Some(r#"{"data": {"tenant": ["acme"]}}"#.into());
    for number in 0..150 {
        let case = if number % 2 == 0 { Case::Applied } else { Case::Refused };
        plant(&mut account, case, Event::new(&format!("e-{number}"), "o-1"));
    }
    let aws = account.serve().await;
    assert_eq!(aws.ask("reconcile --stack shop").0, 0);
    let requests = aws.account().requests.clone();
    let of = |part: &str| requests.iter().filter(|request| request.contains(part)).count();
    assert_eq!([of("GetQueue"), of("GetItem"), of("shop-quarantine"), requests.len()], [3, 0, 0, 14], "{requests:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_asks_about_a_refused_event_only_if_it_has_an_inbox_row() {
    let mut account = shop();
    account.set(BILLING, "RESTORE_SPAN", &format!("{}/{}", time(now() - 3 * HOUR), time(now() - HOUR)));
    for id in ["once-taken", "never-taken"] {
        plant(&mut account, Case::Refused, Event::new(id, "o-1"));
    }
    account.apply(BILLING, "once-taken", now() - 2 * HOUR);
    let aws = account.serve().await;
    aws.ask("replay --restore --dry-run");
    let asked = String::from_iter(aws.account().requests.iter().filter(|one| one.contains("find_lost")).cloned());
    assert!(asked.contains("once-taken") && !asked.contains("never-taken"), "{asked}");
}
