//! The page in Chromium, while AWS is slow or denies requests.

use std::process::Command;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::event::Envelope;
use oncebox_testing::{item, number, text};

use crate::support::account::{Account, Event, HOUR, now, topic};
use crate::support::browser::{has_browser, use_browser};
use crate::support::site::Site;
use crate::support::tool::Run;

const BILLING: &str = "shop-billing";
const QUARANTINE: &str = "shop-quarantine";

/// Starts again with this many messages in quarantine.
fn quarantine(account: &mut Account, messages: usize) {
    (account.tables, account.denied, account.delayed, account.requests, account.fails_again) = Default::default();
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

fn change(account: &mut Account, words: &[&str]) {
    match *words {
        ["quarantine", messages] => quarantine(account, messages.parse().unwrap()),
        ["unknown call"] => {
            quarantine(account, 1);
            add_unknown_call(account);
        }
        ["long names"] => {
            quarantine(account, 1);
            let (event, function) = (Event::new("e-0", "o-0"), "shop-loyalty_notification");
            account.add_consumer("shop", "loyalty_notification");
            account.subscribe(function, &topic("shop"));
            account.publish("shop", &event);
            account.quarantine(function, &event, function);
            account.record(function, "e-0", "resolve as not executed");
        }
        ["forget requests"] => account.requests.clear(),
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
