//! What the tool says about a row that is still in the outbox.

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Item;
use oncebox_testing::{item, text};
use serde_json::{Value, json};

use crate::support::account::{Account, Event, HOUR, now, time, topic};

const MINUTE: i64 = 60_000;
const DENIED: &str = "PROBLEM: internal Lambda error. The function's role may not read the stream";

fn shop(topic_name: &str) -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.route("shop", json!({"*": [topic(topic_name)]}));
    account.add_consumer("shop", "billing");
    account.subscribe("shop-billing", &topic(topic_name));
    account
}

/// Returns an unpublished row with some of the attributes that order it.
fn row(id: &str, written_at: i64, attributes: &str) -> Item {
    let mut row = Event { written_at, occurred_at: written_at, ..Event::new(id, id) }.unpublished();
    row.retain(|name, _| name != "sequence" || attributes.contains("sequence"));
    let optional = item([
        ("commit_position", text(format!("{id}.00"))),
        ("stream_position", text(format!("{:040}{}", 1, if attributes.contains("commit") { ".00" } else { "" }))),
        ("accepted", AttributeValue::L(Vec::new())),
    ]);
    row.extend(optional.into_iter().filter(|(name, _)| attributes.contains(name.as_str())));
    row
}

fn shown(millis: i64) -> String {
    time(millis)[..19].replace('T', " ")
}

fn relay_step(trace: &Value) -> &Value {
    &trace["steps"][1]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_says_who_publishes_a_row_in_each_order_and_when() {
    let (recent, old, lost) = (now() - 2 * MINUTE, now() - HOUR, now() - 23 * HOUR - MINUTE);
    let every_minute = "the sweeper retries the event every minute";
    let cases = [
        (
            "shop.fifo",
            "",
            old,
            "commit_position sequence",
            format!("no FIFO destination until {}", shown(old + 23 * HOUR)),
        ),
        ("shop.fifo", "", lost, "commit_position", format!("{every_minute} without waiting for the relay")),
        ("shop.fifo", "0", old, "commit_position", format!("{every_minute} without waiting for the relay")),
        ("shop.fifo", "", old, "commit_position accepted", format!("{every_minute}; the relay has passed it")),
        (
            "shop.fifo",
            "",
            old,
            "commit_position stream_position",
            format!("{every_minute}, in the order that the relay"),
        ),
        ("shop.fifo", "", old, "stream_position", format!("{every_minute}, in the order that the relay")),
        ("shop.fifo", "", old, "sequence", format!("{every_minute}, in the order of the sequences")),
        ("shop.fifo", "", old, "", format!("{every_minute}, in the order of the event ids")),
        ("shop.fifo", "", recent, "accepted", format!("{every_minute} from {}", shown(recent + 5 * MINUTE))),
        ("shop", "600", recent, "", format!("{every_minute} from {}", shown(recent + 10 * MINUTE))),
        ("shop", "", recent, "accepted", format!("{every_minute}; fix")),
        ("shop", "", old, "commit_position", format!("{every_minute}; fix")),
    ];
    for (topic_name, sweep_after, written_at, attributes, expected) in cases {
        let mut account = shop(topic_name);
        account.functions.insert("shop-sweeper".to_owned(), account.functions["shop-relay"].clone());
        account.set("shop-sweeper", "SWEEP_AFTER_SECONDS", sweep_after);
        account.put("shop-outbox", row("e-1", written_at, attributes));
        let (status, trace) = account.serve().await.ask("trace e-1");
        let advice = relay_step(&trace)["next"][0].as_str().unwrap();
        assert!(status == 1 && advice.contains(&expected), "{topic_name} {attributes}: {advice}");
        assert_eq!(advice.contains("every minute"), !expected.contains("until"), "{advice}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_row_is_being_published_unless_something_is_known_to_hold_it() {
    for (attributes, problem, is_usual) in [
        ("commit_position", None, true),
        ("", None, true),
        ("", Some("OK"), true),
        ("", Some(DENIED), false),
        ("accepted", None, false),
        ("commit_position stream_position", None, false),
    ] {
        let mut account = shop("shop.fifo");
        account.last_result = problem;
        // It stays new, however long the test takes.
        account.put("shop-outbox", row("e-1", now() + MINUTE, attributes));
        let (status, trace) = account.serve().await.ask("trace e-1");
        let expected = if is_usual { (0, "being published") } else { (1, "not published") };
        assert_eq!((status, relay_step(&trace)["what"].as_str().unwrap()), expected, "{attributes} {problem:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_of_the_backlog_leads_to_a_mapping_that_cannot_read_its_stream_in_two_commands() {
    let mut account = shop("shop.fifo");
    account.last_result = Some(DENIED);
    account.put("shop-outbox", row("e-1", now() - HOUR, "commit_position"));
    let aws = account.serve().await;

    let (_, status) = aws.ask("status");
    let suggested = status["concerns"][0]["next"].as_array().unwrap();
    assert_eq!(suggested.len(), 2, "{status}");
    for command in suggested {
        let (status, report) = aws.ask(command.as_str().unwrap().strip_prefix("oncebox ").unwrap());
        assert!(status == 1 && report.to_string().contains(DENIED), "{command}: {report}");
    }
}
