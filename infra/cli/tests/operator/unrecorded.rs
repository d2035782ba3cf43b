//! The advice for every state of an event of which a consumer's tables have no record.
//!
//! After a change of advice, run the test with `INSTA_UPDATE=always`, and read the diff of `snapshots/`.

#[path = "../../src/commands/trace/tests/states.rs"]
mod states;

use serde_json::{Value, json};

use self::states::Property;
use crate::support::account::{Account, DAY, Event, HOUR, now, queue, topic};

const BILLING: &str = "shop-billing";
const PROPERTIES: [Property; 4] = [
    (
        "consumer",
        &["works", "paused", "paused for a redo", "one of two queues paused", "not subscribed", "without inbox"],
    ),
    ("queue", &["empty", "busy", "deleted"]),
    ("event", &["kept", "just written", "older than the queue", "known to another consumer", "only in the log"]),
    ("last failure", &["none", "transient", "permanent", "quarantined"]),
];

type State = [&'static str; PROPERTIES.len()];

fn account([consumer, messages, ..]: State) -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe(BILLING, &topic("shop"));
    account.created.extend([BILLING, "shop-billing-old"].map(|name| (name.to_owned(), now() - 3 * DAY)));
    account.add_consumer("shop", "mail");

    match consumer {
        "paused" => account.is_paused = true,
        "paused for a redo" => {
            account.is_paused = true;
            account.set(BILLING, "RESTORE_SPAN", "2020-01-01T03:00:00Z/2020-01-01T09:00:00Z");
        }
        "one of two queues paused" => {
            account.add_queue(BILLING, "-old");
            account.disabled.insert(queue("shop-billing-old"));
        }
        "not subscribed" => account.links.clear(),
        "without inbox" => account.set(BILLING, "INBOX_TABLE", ""),
        _ => {}
    }
    account.in_flight = usize::from(messages == "busy");
    account.deleted_queues.extend((messages == "deleted").then(|| BILLING.to_owned()));
    account
}

fn id([.., event, failure]: State) -> String {
    format!("{event} {failure}").replace(' ', "-")
}

fn add_event(account: &mut Account, state @ [.., kind, failure]: State) {
    let event = Event::new(&id(state), "o-1");
    match kind {
        "kept" => account.publish("shop", &event),
        // It stays new, however long the test takes.
        "just written" => account.publish("shop", &Event { written_at: now() + HOUR, ..event }),
        "older than the queue" => account.publish("shop", &Event { written_at: now() - 4 * DAY, ..event }),
        "known to another consumer" => account.quarantine("shop-mail", &event, "shop-mail"),
        _ => {}
    }
    if failure != "none" {
        let verdict = if failure == "transient" { "transient" } else { "permanent" };
        let span =
            json!({"consumer": "billing", "event_id": id(state), "event_type": "OrderPlaced", "aggregate_id": "o-1"});
        account.log.push(
            json!({"error": "ERROR", "verdict": verdict, "quarantined": failure == "quarantined", "spans": [span]}),
        );
    }
}

/// Returns the steps of billing, each with its advice.
fn advice(trace: &Value, id: &str) -> String {
    let mut story = trace["story"].as_array().unwrap().iter();
    let Some(event) = story.find(|event| event["event_id"].as_str().unwrap().ends_with(id)) else {
        return "(the event is not found)\n".to_owned();
    };
    let mut advice = String::new();
    for step in event["steps"].as_array().unwrap().iter().filter(|step| step["who"] == "billing") {
        advice += &format!("{}: {}\n", step["what"].as_str().unwrap(), step["detail"].as_str().unwrap());
        let next = step["next"].as_array().into_iter().flatten();
        advice.extend(next.map(|line| format!("  {}\n", line.as_str().unwrap())));
    }
    if advice.is_empty() { "(billing is not listed)\n".to_owned() } else { advice.replace(id, "e-1") }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_for_an_event_without_a_record_is_as_stored() {
    let mut advised = Vec::new();
    for of_account in states::all(&PROPERTIES).chunk_by(|one, other| one[..2] == other[..2]) {
        let mut account = account(of_account[0]);
        of_account.iter().for_each(|state| add_event(&mut account, *state));
        let (_, trace) = account.serve().await.ask("trace Order#o-1");
        advised.extend(of_account.iter().map(|state| (*state, advice(&trace, &id(*state)))));
    }

    for (state @ [_, messages, _, failure], advice) in &advised {
        let can_be_retried = *failure == "transient" && *messages == "busy";
        assert!(can_be_retried || !advice.contains("retrie"), "{state:?}: {advice}");
        // Without a message, no body can be saved, and no discard can precede work by hand.
        assert!(!advice.contains("quarantine discard") && !advice.contains("by hand"), "{state:?}: {advice}");
    }
    insta::assert_snapshot!("advice", states::by_advice(&PROPERTIES, &advised));
}
