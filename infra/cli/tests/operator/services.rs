//! Events between services: who finds a loss, who repairs it, and what an answer leaves out.

use serde_json::{Value, json};

use crate::support::account::{Account, BUS, Change, DAY, Event, Link, Served, now, queue, replays, time, topic};
use crate::support::site::Site;

const BOOK: &str = "ledger-book";

/// Returns a shop with two orders, and a ledger without an outbox, which has not applied the second one.
fn unconnected() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "charge");
    account.subscribe("shop-charge", &topic("shop"));
    account.add_consumer("ledger", "book");
    for (id, entity) in [("e-1", "o-1"), ("e-2", "o-2")] {
        account.publish("shop", &Event::new(id, entity));
        account.apply("shop-charge", id, now() - 2 * DAY);
    }
    account.apply(BOOK, "e-1", now() - 2 * DAY);
    account
}

fn connected() -> Account {
    let mut account = unconnected();
    account.subscribe(BOOK, &topic("shop"));
    account
}

fn sent(queue: &str, id: &str) -> Vec<(String, String)> {
    vec![(queue.to_owned(), id.to_owned())]
}

/// Checks that a command finds a loss, that its replay sends this message, and that all is well afterwards.
fn finds_and_repairs(aws: &Served, command: &str, queue: &str, id: &str) {
    let (status, report) = aws.ask(command);
    assert_eq!((status, aws.repair(&report)), (1, sent(queue, id)), "{command}: {report}");
    let (status, report) = aws.ask(command);
    assert_eq!(status, 0, "{command}: {report}");
}

fn requests_with(aws: &Served, parts: &[&str]) -> usize {
    aws.account().requests.iter().filter(|request| parts.iter().all(|part| request.contains(part))).count()
}

fn connection_findings(report: &Value, list: &str) -> Vec<String> {
    let all = report[list].as_array().unwrap().iter().filter(|one| one["check"] == "connection");
    all.map(|one| format!("{} {}", one["problem"], one["fix"])).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_finds_and_repairs_its_loss_without_touching_the_publisher() {
    for selection in ["--stack ledger", "--system ledger", "--function ledger-book"] {
        for command in ["reconcile", "trace Order#o-2", "trace e-2"] {
            let aws = connected().serve().await;
            finds_and_repairs(&aws, &format!("{command} {selection}"), BOOK, "e-2");
            assert_eq!(requests_with(&aws, &["PutItem", "ledger-quarantine", "replay#shop-outbox"]), 1);
            let foreign = [&["PutItem", "shop-quarantine"][..], &["Action=Publish"], &["shop-charge/invocations"]];
            assert_eq!(foreign.map(|parts| requests_with(&aws, parts)), [0; 3]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_replay_runs_with_every_selection_of_several_outboxes() {
    for selection in ["", "--stack shop --stack ledger", "--system shop,ledger", "--stack shop --function ledger-book"]
    {
        let mut account = connected();
        account.add_outbox("ledger");
        let aws = account.serve().await;
        finds_and_repairs(&aws, &format!("reconcile {selection}"), BOOK, "e-2");
        assert_eq!(aws.ask(&format!("status {selection}")).1["unread"], json!([]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_names_the_subscribers_that_it_has_not_checked() {
    let mut account = connected();
    for endpoint in [&queue("legacy"), "arn:aws:sqs:us-east-1:2:partner", "https://user:secret@example.com"] {
        account.links.push(Link { topic: topic("shop"), endpoint: endpoint.to_owned(), ..Link::default() });
    }
    let aws = account.serve().await;
    for command in ["trace Order#o-2", "reconcile", "replay --dry-run"] {
        let (status, report) = aws.ask(&format!("{command} --stack shop"));
        assert_eq!((status, report["left_out"].as_array().unwrap().len(), &report["unread"]), (0, 4, &json!([])));
        let (_, told) = aws.tell(&format!("{command} --stack shop"));
        for name in ["add --function ledger-book", "legacy", "2:partner", "by https"] {
            assert!(told.contains(name) && !told.contains("every consumer") && !told.contains("secret"), "{told}");
        }
    }
    assert_eq!(aws.ask("trace Order#o-2 --stack shop --function ledger-book").0, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_service_of_a_chain_reads_only_the_outbox_before_it() {
    let mut account = connected();
    account.add_outbox("ledger");
    account.add_consumer("mail", "send");
    account.subscribe("mail-send", &topic("ledger"));
    account.publish("ledger", &Event::new("booked", "o-1"));
    let aws = account.serve().await;
    finds_and_repairs(&aws, "trace Order#o-1 --stack mail", "mail-send", "booked");
    assert_eq!(requests_with(&aws, &["shop-outbox"]), 0);
    finds_and_repairs(&aws, "reconcile --stack ledger", BOOK, "e-2");
    assert_eq!(aws.ask("reconcile").0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_to_a_queue_an_event_bus_a_fifo_topic_and_a_wildcard_connect_services() {
    let ways: [(&str, Change); 4] = [
        (BOOK, |account| account.route("shop", json!({"*": ["https://sqs.us-east-1.amazonaws.com/1/ledger-book"]}))),
        (BOOK, |account| {
            account.route("shop", json!({"*": [BUS]}));
            account.subscribe(BOOK, BUS);
        }),
        ("ledger-book.fifo", |account| {
            account.route("shop", json!({"*": [topic("shop.fifo")]}));
            account.add_queue(BOOK, ".fifo");
            account.subscribe("ledger-book.fifo", &topic("shop.fifo"));
        }),
        (BOOK, |account| {
            account.subscribe(BOOK, &topic("shop"));
            account.admitted.insert(BOOK.to_owned(), vec![topic("*")]);
        }),
    ];
    for (queue, connect) in ways {
        let mut account = unconnected();
        connect(&mut account);
        let aws = account.serve().await;
        finds_and_repairs(&aws, "reconcile --stack ledger", queue, "e-2");
        let (_, trace) = aws.ask("trace e-2 --stack shop");
        assert!(trace["left_out"].to_string().contains("--function ledger-book"), "{trace}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_of_the_same_name_in_another_account_or_region_is_another_queue() {
    for url in
        ["https://sqs.us-east-1.amazonaws.com/2/ledger-book", "https://sqs.eu-west-1.amazonaws.com/1/ledger-book"]
    {
        let mut account = unconnected();
        account.route("shop", json!({"*": [url]}));
        let aws = account.serve().await;
        assert_eq!(aws.ask("reconcile").0, 0);
        assert_eq!(aws.tell("replay --stack ledger --consumer book --outbox shop-outbox --yes").0, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_with_the_same_name_stay_apart() {
    for selection in ["", "--stack shop --stack ledger", "--system shop,ledger", "--stack ledger"] {
        let mut account = connected();
        account.set(BOOK, "CONSUMER_NAME", "charge");
        account.apply(BOOK, "e-1", now());
        let aws = account.serve().await;
        finds_and_repairs(&aws, &format!("reconcile {selection}"), BOOK, "e-2");

        let poison = Event::new("e-3", "o-3");
        aws.account().publish("shop", &poison);
        [BOOK, "shop-charge"].iter().for_each(|function| aws.account().quarantine(function, &poison, function));
        let (_, trace) = aws.ask(&format!("trace e-3 {selection}"));
        let redrive = trace["next"][1].as_str().unwrap().trim_start_matches("oncebox");
        assert_eq!(aws.ask(&format!("{redrive} --dry-run")).1["selected"], 1, "{redrive}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_reads_the_tables_of_another_stage() {
    let mut account = connected();
    account.add_outbox("dev-shop");
    account.add_consumer("dev-ledger", "book");
    account.subscribe("dev-ledger-book", &topic("dev-shop"));
    account.publish("dev-shop", &Event::new("e-3", "o-2"));
    let aws = account.serve().await;
    for selection in ["--stack ledger", "--system ledger", "--system shop"] {
        for command in ["reconcile", "trace o-2", "doctor", "replay --consumer book --outbox dev-shop-outbox --yes"] {
            aws.tell(&format!("{command} {selection}"));
        }
    }
    assert_eq!((requests_with(&aws, &["dev-"]), aws.account().sent.len()), (0, 0));
    assert!(aws.ask("status").1["unread"].to_string().contains("choose with --system"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_cannot_be_compared_is_named_and_gives_no_answer_if_it_is_an_outbox_or_the_only_one() {
    let sources: [(&str, [i32; 2], Change); 4] = [
        ("KeepDays", [3, 3], |account| account.set("shop-relay", "OUTBOX_KEEP_DAYS", "0")),
        ("kms:Decrypt", [3, 3], |account| account.denied.push("shop-outbox".into())),
        ("no outbox was found", [0, 0], |account| drop(account.functions.remove("shop-relay"))),
        ("another account", [0, 0], |account| {
            account.links.pop();
            account.admitted.insert(BOOK.to_owned(), vec!["arn:aws:sns:us-east-1:2:shop".into()]);
        }),
    ];
    for (remedy, [beside_read_outbox, beside_unread_outbox], change) in sources {
        for (has_outbox, reads_it, expected) in
            [(true, true, beside_read_outbox), (true, false, beside_unread_outbox), (false, false, 3)]
        {
            let mut account = connected();
            change(&mut account);
            if has_outbox {
                account.add_outbox("ledger");
            }
            if reads_it {
                account.subscribe(BOOK, &topic("ledger"));
            }
            let aws = account.serve().await;
            let (status, comparison) = aws.ask("reconcile --stack ledger");
            assert!(status == expected && comparison["left_out"].to_string().contains(remedy), "{status} {comparison}");
            assert!(aws.tell("trace api#e-1 --stack ledger").1.contains(remedy), "{remedy}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_period_that_another_service_no_longer_keeps_changes_no_status() {
    let mut account = connected();
    account.apply(BOOK, "e-2", now());
    let (status, comparison) =
        account.serve().await.ask(&format!("reconcile --stack ledger --from {}", time(now() - 9 * DAY)));
    assert!(status == 0 && comparison["left_out"].to_string().contains("keeps events for 7 days"), "{comparison}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_event_is_found_without_the_outbox_of_its_service() {
    let mut account = connected();
    account.functions.remove("shop-relay");
    account.quarantine(BOOK, &Event::new("e-2", "o-2"), BOOK);
    let aws = account.serve().await;
    assert!(aws.tell("trace Order#o-2 --stack ledger").1.contains("oncebox quarantine redrive"));
    assert!(aws.tell("replay --stack ledger --dry-run").1.contains("none feeds the selected consumers"));
    assert!(aws.tell("trace Invoice#o-2 --stack ledger").1.contains("Nothing was found"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_service_has_no_loss_and_can_catch_up() {
    for parts in [&[BOOK, "ledger-inbox", "ledger-quarantine"][..], &["ledger-inbox"], &["ledger-quarantine"]] {
        let mut account = connected();
        account.created.extend(parts.iter().map(|part| (part.to_string(), now() - DAY)));
        let aws = account.serve().await;
        for (selection, expected) in [("--stack ledger", 0), ("--stack ledger --stack shop", 1)] {
            let (status, comparison) = aws.ask(&format!("reconcile {selection}"));
            assert_eq!((status, &comparison["doubts"][0]["example"]), (expected, &json!("e-2")), "{comparison}");
            let (status, trace) = aws.ask(&format!("trace e-2 {selection}"));
            assert_eq!((status, replays(&trace).len() + replays(&comparison).len()), (expected, 0), "{trace}");
        }

        let (status, told) = aws.tell("replay --stack ledger --consumer book --yes");
        assert!(status == 2 && told.contains("--outbox shop-outbox"), "{told}");
        assert_eq!(aws.tell("replay --stack ledger --outbox shop-outbox --yes").0, 2, "it needs a consumer");
        let replay = "replay --stack ledger --consumer book --outbox shop-outbox --yes";
        let (status, plain) = aws.ask(replay);
        assert_eq!((status, &plain["held_back"][0]["events"]), (1, &json!(["e-2"])), "{plain}");
        let (status, caught_up) = aws.ask(&format!("{replay} --catch-up"));
        assert_eq!((status, &caught_up["published"]), (0, &json!(2)), "{caught_up}");
        assert_eq!(aws.ask("reconcile --stack ledger --stack shop").0, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_without_the_flag_reads_only_the_selected_outbox() {
    let mut account = connected();
    account.add_outbox("ledger");
    let aws = account.serve().await;
    let (status, replayed) = aws.ask("replay --stack ledger --consumer book --yes");
    assert_eq!((status, &replayed["published"]), (0, &json!(0)));
    assert!(replayed["left_out"].to_string().contains("--outbox shop-outbox"), "{replayed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_services_events_are_sent_only_if_the_subscription_is_known_to_take_them() {
    let replay = |aws: &Served, options: &str| {
        aws.ask(&format!("replay --stack ledger --consumer book --outbox shop-outbox --yes {options}"));
        Vec::from_iter(std::mem::take(&mut aws.account().sent).into_iter().map(|(_, id)| id))
    };
    let mut account = connected();
    account.publish("shop", &Event { tenant: "other", ..Event::new("other", "o-3") });
    account.publish("shop", &Event { occurred_at: now() - 100 * DAY, ..Event::new("old", "o-4") });
    account.links[1].filter = Some(r#"{"data": {"tenant": ["acme"]}}"#.into());
    let aws = account.serve().await;
    assert_eq!(replay(&aws, ""), ["e-1", "e-2"]);
    assert_eq!([replay(&aws, "--event other"), replay(&aws, "--event old")].concat(), [""; 0]);
    assert_eq!(aws.ask("reconcile --stack ledger").0, 0);

    aws.account().links[1].filter = Some(r#"{"data": {"tenant": [{"sounds-like": "acme"}]}}"#.into());
    assert_eq!([replay(&aws, ""), replay(&aws, "--event e-2")].concat(), ["e-2"]);
    let (_, with_both) = aws.ask("replay --stack shop --stack ledger --consumer book --yes");
    assert!(aws.account().sent.is_empty() && with_both["left_out"].to_string().contains("filter"), "{with_both}");

    aws.account().route("shop", json!({"*": [BUS]}));
    aws.account().subscribe(BOOK, BUS).transforms = true;
    assert_eq!([replay(&aws, ""), replay(&aws, "--event e-2")].concat(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_subscription_is_found_and_repaired_after_subscribing_again() {
    let mut account = connected();
    let subscription = account.links.pop().unwrap();
    let aws = account.serve().await;
    assert_eq!(connection_findings(&aws.ask("doctor --stack ledger").1, "findings").len(), 1);
    for command in ["trace e-1 --stack ledger", "trace e-2", "reconcile --stack shop --stack ledger"] {
        let (status, told) = aws.tell(command);
        assert!(status == 1 && told.contains("subscribe its queue to shop"), "{command}: {told}");
    }

    let (status, comparison) = aws.ask("reconcile --stack ledger");
    let (refusal, told) = aws.tell(&format!("{} --yes", replays(&comparison)[0]));
    assert!((status, refusal) == (1, 2) && told.contains("first subscribe"), "{told}");
    aws.account().links.push(subscription);
    assert_eq!(aws.repair(&comparison), sent(BOOK, "e-2"));
    assert_eq!(connection_findings(&aws.ask("doctor --stack ledger").1, "findings"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_that_has_switched_to_fifo_leaves_its_subscriber_unconnected() {
    let mut account = connected();
    account.route("shop", json!({"*": [topic("shop.fifo")]}));
    let aws = account.serve().await;
    let findings = connection_findings(&aws.ask("doctor --stack ledger").1, "findings");
    assert!(findings.len() == 1 && findings[0].contains("FIFO queue to shop.fifo"), "{findings:?}");
    assert_eq!([aws.ask("reconcile --stack ledger").0, aws.ask("trace Order#o-2 --stack ledger").0], [1, 1]);

    aws.account().add_queue(BOOK, ".fifo");
    aws.account().subscribe("ledger-book.fifo", &topic("shop.fifo"));
    assert_eq!(connection_findings(&aws.ask("doctor --stack ledger").1, "findings"), [""; 0]);
    finds_and_repairs(&aws, "reconcile --stack ledger", "ledger-book.fifo", "e-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_route_that_has_switched_to_fifo_is_missed_by_those_whose_filter_takes_it() {
    for (tenant, expected) in [("acme", 1), ("other", 0)] {
        let mut account = connected();
        account.route("shop", json!({"Order": [topic("shop.fifo")], "*": [topic("shop")]}));
        account.links[1].filter = Some(json!({"data": {"tenant": [tenant]}}).to_string());
        assert_eq!(account.serve().await.ask("reconcile --stack ledger").0, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_story_in_another_service_changes_no_status() {
    let mut account = connected();
    for id in (0..55).map(|number| format!("more-{number}")) {
        account.publish("shop", &Event::new(&id, "o-1"));
        account.apply(BOOK, &id, now() - 3 * DAY);
    }
    let (status, trace) = account.serve().await.ask("trace Order#o-1 --stack ledger");
    assert!(status == 0 && trace["left_out"].to_string().contains("reconcile --aggregate"), "{trace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_of_a_renamed_topic_is_not_called_healthy() {
    let mut account = unconnected();
    account.admitted.insert(BOOK.to_owned(), vec![topic("old")]);
    account.deleted_topics.insert(topic("old"));
    let aws = account.serve().await;
    for command in ["reconcile --stack ledger", "reconcile", "trace Order#o-2"] {
        let (status, told) = aws.tell(command);
        assert!(status == 1 && told.contains("present topic") && !told.contains("applied by"), "{command}: {told}");
    }
}

/// Returns three services on one event bus, each with its own source. The ledger has a rule for the shop, and one for the till.
fn on_one_bus() -> Account {
    let mut account = unconnected();
    for (service, source) in [("shop", "api"), ("till", "till"), ("dev-shop", "dev")] {
        account.add_outbox(service);
        account.route(service, json!({"*": [BUS]}));
        let producer = json!({"OUTBOX_TABLE": format!("{service}-outbox"), "EVENT_SOURCE": source});
        account.functions.insert(format!("{service}-api"), producer);
    }
    for source in ["till", "api"] {
        account.subscribe(BOOK, BUS).filter = Some(json!({"source": [source]}).to_string());
    }
    account
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_shared_event_bus_only_the_sources_of_the_rules_are_read() {
    let aws = on_one_bus().serve().await;
    finds_and_repairs(&aws, "reconcile --stack ledger", BOOK, "e-2");
    assert_eq!(requests_with(&aws, &["dev-shop-outbox"]), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_bus_behind_a_forwarding_rule_gives_no_answer() {
    const SECOND: &str = "arn:aws:events:us-east-1:1:event-bus/second";
    for selection in ["--stack ledger", "--stack ledger --stack shop"] {
        for (admitted, is_forwarded, expected) in [("second", true, 3), ("second", false, 0), ("third", true, 0)] {
            let mut account = on_one_bus();
            account.apply(BOOK, "e-2", now());
            account.admitted.get_mut(BOOK).unwrap().push(format!("arn:aws:events:us-east-1:1:rule/{admitted}/book"));
            account.links.extend(is_forwarded.then(|| Link {
                topic: BUS.into(),
                endpoint: SECOND.into(),
                ..Link::default()
            }));
            let (status, comparison) = account.serve().await.ask(&format!("reconcile {selection}"));
            assert_eq!(status, expected, "{comparison}");
            assert_eq!(comparison["unread"].to_string().contains("forwards events"), expected == 3, "{comparison}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_rule_is_found_beside_one_that_works() {
    let mut account = on_one_bus();
    let rule = account.links.pop().unwrap();
    let aws = account.serve().await;
    assert_eq!(connection_findings(&aws.ask("doctor --stack ledger").1, "warnings").len(), 1);
    let (status, comparison) = aws.ask("reconcile --stack ledger");
    aws.account().links.push(rule);
    assert_eq!((status, aws.repair(&comparison)), (1, sent(BOOK, "e-2")), "{comparison}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_of_a_trace_stays_about_the_selections_own_event() {
    let mut account = connected();
    account.add_outbox("ledger");
    account.publish("ledger", &Event::new("booked", "o-1"));
    let (status, trace) = account.serve().await.ask("trace Order#o-1 --stack ledger");
    assert_eq!((status, &trace["event_id"], trace["story"].as_array().unwrap().len()), (0, &json!("booked"), 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_checks_deleted_topics_and_those_of_other_accounts() {
    const ABROAD: &str = "arn:aws:sns:us-east-1:2:till";
    let mut account = unconnected();
    account.subscribe(BOOK, ABROAD);
    let aws = account.serve().await;
    let found = || {
        let (_, diagnosis) = aws.ask("doctor --stack ledger");
        let is_denied = diagnosis["unread"].to_string().contains("sns:ListSubscriptionsByTopic");
        (
            connection_findings(&diagnosis, "findings").len(),
            connection_findings(&diagnosis, "warnings").len(),
            is_denied,
        )
    };
    assert_eq!(found(), (0, 0, false));
    aws.account().links.pop();
    assert_eq!(found(), (1, 0, false));
    aws.account().deleted_topics.insert(ABROAD.to_owned());
    assert_eq!(found(), (1, 0, false));
    aws.account().subscribe(BOOK, &topic("shop"));
    assert_eq!(found(), (0, 1, false));
    aws.account().denied.push(ABROAD.to_owned());
    assert_eq!(found(), (0, 0, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_services_cost_only_listings() {
    let mut requests = Vec::new();
    for unrelated in [0, 50] {
        let mut account = connected();
        for service in (0..unrelated).map(|number| format!("team{number}")) {
            account.add_outbox(&service);
            account.add_consumer(&service, "charge");
            account.subscribe(&format!("{service}-charge"), &topic(&service));
        }
        let aws = account.serve().await;
        assert_eq!(aws.ask("trace Order#o-2 --stack ledger").0, 1);
        requests.push(requests_with(&aws, &[]) - requests_with(&aws, &["Action=ListSubscriptions&"]));
    }
    assert_eq!(requests[0], requests[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_shows_the_feeding_topic_and_the_subscriber_that_it_leaves_out() {
    let aws = connected().serve().await;
    let ledger = Site::open(&aws, &["ui", "--stack", "ledger"]).await;
    ledger.read_until("/live", &format!("channel-{}", topic("shop"))).await;
    ledger.read_until("/trace?event=e-2", "oncebox replay --missing --consumer book --outbox shop-outbox").await;

    let shop = Site::open(&aws, &["ui", "--stack", "shop"]).await;
    for page in ["/live", "/trace?event=e-2"] {
        shop.read_until(page, "Left out: book also reads shop").await;
    }
}
