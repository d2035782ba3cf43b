//! The page in Chromium, while AWS is slow or denies requests.

use std::process::Command;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::event::Envelope;
use oncebox_testing::{item, number, text};

use crate::support::account::{Account, Event, HOUR, now, topic};
use crate::support::browser::{has_browser, use_browser};
use crate::support::rows::timer;
use crate::support::site::Site;
use crate::support::tool::Run;

const BILLING: &str = "shop-billing";
const QUARANTINE: &str = "shop-quarantine";

/// Starts again with this many messages in quarantine.
fn quarantine(account: &mut Account, messages: usize) {
    (account.tables, account.denied, account.delayed, account.requests, account.fails_again) = Default::default();
    (account.unanswered, account.is_paused) = (None, false);
    for number in 0..messages {
        account.quarantine(BILLING, &Event::new(&format!("e-{number}"), &format!("o-{number}")), BILLING);
    }
}

fn add_unknown_call(account: &mut Account) {
    let message = &mut account.tables.get_mut(QUARANTINE).unwrap()[0];
    message.insert("reason".to_owned(), text("unknown"));
    let hash = Envelope::parse(message["body"].as_s().unwrap()).unwrap().content_hash();

    let mut call = item([("pk", message["pk"].clone()), ("content_hash", text(hash)), ("provider", text("bank"))]);
    call.extend(item(["lease", "idempotency_key", "last_error"].map(|name| (name, text("x")))));
    call.extend(item(["started_at", "lease_until"].map(|name| (name, number(now() - HOUR)))));
    call.extend(item([("method", text("POST")), ("path", text("/")), ("headers", AttributeValue::L(Vec::new()))]));
    call.insert("body".to_owned(), AttributeValue::B(Vec::new().into()));
    account.put("calls", call);
}

/// The handler has rejected the response that an operator has given to the call.
fn add_response(account: &mut Account, status: &str) {
    account.tables.get_mut(QUARANTINE).unwrap()[0].insert("reason".to_owned(), text("permanent"));
    account.tables.get_mut("calls").unwrap()[0].extend(item([
        ("response_status", number(status.parse::<i64>().unwrap())),
        ("response_headers", AttributeValue::L(Vec::new())),
        ("response_body", AttributeValue::B(Vec::new().into())),
        ("response_truncated", AttributeValue::Bool(false)),
    ]));
}

fn change(account: &mut Account, words: &[&str]) {
    match *words {
        ["quarantine", messages] => quarantine(account, messages.parse().unwrap()),
        ["unknown call"] => {
            quarantine(account, 1);
            add_unknown_call(account);
        }
        ["response", status] => add_response(account, status),
        ["write event", seconds_ago] => {
            quarantine(account, 0);
            let written_at = now() - 1000 * seconds_ago.parse::<i64>().unwrap();
            account.put(
                "shop-outbox",
                Event { written_at, occurred_at: written_at, ..Event::new("e-0", "o-0") }.unpublished(),
            );
        }
        ["apply event"] => account.apply(BILLING, "e-0", now()),
        ["mark as published"] => {
            account.tables.get_mut("shop-outbox").unwrap()[0].insert("published_at".to_owned(), number(now()));
        }
        // The scripted consumer applies all that it gets.
        ["forget the inbox"] => drop(account.tables.remove("shop-inbox")),
        ["quarantine again", id] => account.quarantine(BILLING, &Event::new(id, "o-0"), BILLING),
        ["pause"] => account.is_paused = true,
        ["timer"] => {
            quarantine(account, 0);
            account.set(BILLING, "TIMERS_TABLE", "timers");
            account.put("timers", timer("Order#o-1", "unpaid", 3600));
        }
        // A commit cancels a timer by deleting its row.
        ["a consumer cancels"] => account.tables.get_mut("timers").unwrap().clear(),
        ["no timers"] => account.set(BILLING, "TIMERS_TABLE", ""),
        ["lose answer", request] => account.unanswered = Some(request.to_owned()),
        ["expect request", part] => assert!(account.requests.iter().any(|one| one.contains(part)), "{part}"),
        ["expect sent", id] => assert!(account.sent.drain(..).any(|(_, sent)| sent == id)),
        ["long names"] => {
            quarantine(account, 1);
            let (event, function) = (Event::new("e-0", "o-0"), "shop-loyalty_notification");
            account.add_consumer("shop", "loyalty_notification");
            account.subscribe(function, &topic("shop"));
            account.publish("shop", &event);
            account.quarantine(function, &event, function);
            account.record(function, "e-0", "resolve as not executed");
        }
        ["forget requests"] => (account.requests, account.sent) = Default::default(),
        ["fail again"] => account.fails_again = true,
        ["deny", request] => account.denied = vec![request.to_owned()],
        ["delay", request, millis] => {
            account.delayed = Some((request.to_owned(), Duration::from_millis(millis.parse().unwrap())));
        }
        ["expect writes", "0"] => {
            assert!(!account.requests.iter().any(|one| one.starts_with("PutItem") || one.starts_with("Transact")));
        }
        ["expect messages", left] => {
            assert_eq!(
                account.tables[QUARANTINE].iter().filter(|row| row.contains_key("owner")).count().to_string(),
                left
            );
        }
        _ => panic!("{words:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_asks_first_and_shows_only_what_has_happened() {
    if !has_browser() {
        return;
    }
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe(BILLING, &topic("shop"));
    account.set(BILLING, "PENDING_CALLS_TABLE", "calls");
    let aws = account.serve().await;

    let site = Site::open(&aws, &["ui", "--allow-writes"]).await;
    let system = async |words: &[&str]| match *words {
        ["expect error", command, error] => {
            let told = String::from_utf8(aws.paste(command, "").stderr).unwrap();
            assert!(Vec::from_iter(told.split_whitespace()).join(" ").contains(error), "{told}");
        }
        ["end the tool"] => {
            let kill = format!("kill -INT {}", site.process.id());
            assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        }
        _ => change(&mut aws.account(), words),
    };
    use_browser("incidents.js", &site, system).await;
}
