//! Back, a reload and an older tab of `oncebox ui` repeat nothing, and change no other message.

use oncebox::dynamodb::Item;
use oncebox_testing::{number, text};
use serde_json::json;

use crate::support::account::{Account, Event, Served, now, topic};
use crate::support::site::{Site, UNTOUCHED, hidden_fields};

const QUARANTINE: &str = "shop-quarantine";
const MESSAGE: &str = "/message?event=api%23e-1&consumer=billing";

/// Returns a shop in which billing has rejected these events, and its page.
async fn shop(events: &[&str]) -> (Served, Site) {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe("shop-billing", &topic("shop"));
    for id in events {
        account.quarantine("shop-billing", &Event::new(id, "o-1"), "shop-billing");
    }
    account.discard_answer = Some(json!({"Ok": {"events": [{"key": "api#e-1", "id": "e-1"}], "finished": 0}}));
    let aws = account.serve().await;
    let site = Site::open(&aws, &["ui", "--allow-writes"]).await;
    (aws, site)
}

fn in_quarantine(aws: &Served) -> Vec<String> {
    let rows = aws.account().tables[QUARANTINE].clone();
    rows.iter().filter_map(|row| row.get("event_key")).map(|key| key.as_s().unwrap().clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tick_belongs_to_its_message_and_not_to_its_row() {
    let (aws, site) = shop(&["e-1", "e-2", "e-3", "e-4"]).await;
    let (page, _) = site.read_until("/quarantine", "</html>").await;
    assert!(page.contains("Remove 4 messages (api#e-1, api#e-2, api#e-3, …) for ever"), "{page}");
    let form = site.select("/quarantine", &["api#e-1"]).await;
    site.post("/selection", &format!("{form}&verb=discard&{UNTOUCHED}"), &site.origin).await;

    // After Back, a browser gets a new list, and restores the tick.
    let (page, _) = site.read_until("/quarantine", "</html>").await;
    let restored = format!("{}&{}", hidden_fields(&page, "selection"), form.split_once('&').unwrap().1);
    let (_, answer) = site.post("/selection", &format!("{restored}&verb=discard&{UNTOUCHED}"), &site.origin).await;
    assert!(answer.contains("Nothing was done"), "{answer}");
    assert_eq!(in_quarantine(&aws), ["api#e-2", "api#e-3", "api#e-4"]);
}

/// Counts the requests to AWS that write. Each action of a person starts or ends with its record.
fn writes(aws: &Served) -> usize {
    let is_write = |request: &&String| {
        ["PutItem", "DeleteItem", "TransactWriteItems", "SendMessage"].iter().any(|name| request.starts_with(name))
    };
    aws.account().requests.iter().filter(is_write).count()
}

/// Returns the path and the form of each button that changes the only message, except those for calls.
async fn buttons(site: &Site) -> Vec<(&'static str, String)> {
    let mut buttons = Vec::new();
    for page in [MESSAGE, "/trace?event=api%23e-1", "/quarantine"] {
        let form = site.form(page, "act").await;
        let (_, question) = site.post("/final-discard", &form, &site.origin).await;
        buttons.push(("/final-discard", hidden_fields(&question, "final-discard") + "&confirmed=true"));
        buttons.extend(["redrive", "discard"].map(|verb| ("/act", format!("{form}&verb={verb}"))));
    }
    let form = site.select("/quarantine", &["api#e-1"]).await + "&find=acme&replacement=other&status=200&response=";
    buttons.extend(["redrive", "discard"].map(|verb| ("/selection", format!("{form}&verb={verb}"))));
    let (_, question) = site.post("/selection", &format!("{form}&verb=edit"), &site.origin).await;
    buttons.push(("/replace", hidden_fields(&question, "replace")));
    buttons.push(("/edit", site.form(&format!("{MESSAGE}&body=true"), "edit").await + "&body={}"));
    buttons
}

fn set_message(aws: &Served, row: &Item) {
    aws.account().tables.insert(QUARANTINE.to_owned(), vec![row.clone()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_tab_leaves_a_message_alone_that_was_edited_or_has_failed_again() {
    for (name, value) in [("sk", text("edited")), ("last_failed_at", number(now()))] {
        let (aws, site) = shop(&["e-1"]).await;
        let buttons = buttons(&site).await;
        let mut row = aws.account().tables[QUARANTINE][0].clone();
        row.insert(name.to_owned(), value);
        set_message(&aws, &row);
        let before = writes(&aws);
        for (path, form) in buttons {
            let (_, answer) = site.post(path, &form, &site.origin).await;
            assert!(answer.contains("failed again or was edited") && writes(&aws) == before, "{form}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_shows_the_answer_and_repeats_nothing() {
    let (aws, site) = shop(&["e-1"]).await;
    let row = aws.account().tables[QUARANTINE][0].clone();
    for (path, form) in buttons(&site).await {
        set_message(&aws, &row);
        let before = writes(&aws);
        let response = site.submit(path, &form, &site.origin).await;
        assert_eq!(response.status(), 303, "{form}");
        let result = format!("/{}", response.headers()["location"].to_str().unwrap());
        let (answer, _) = site.read_until(&result, "</html>").await;
        let after = writes(&aws);
        assert!(answer.contains("1 of 1 message") && after > before, "{form}: {answer}");

        // Even the same message would be left alone.
        set_message(&aws, &row);
        let (again, _) = site.read_until(&result, "</html>").await;
        assert!(again.contains("Nothing was repeated") && again.contains("1 of 1 message"), "{form}: {again}");
        assert_eq!(writes(&aws), after, "{form}");
    }
    site.read_until("/result?number=999", "This page is too old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_tabs_at_the_same_time_send_a_message_once() {
    let (aws, site) = shop(&["e-1", "e-2"]).await;
    let form = site.form(MESSAGE, "act").await + "&verb=redrive";
    futures::join!(site.post("/act", &form, &site.origin), site.post("/act", &form, &site.origin));
    assert_eq!(aws.account().sent.len(), 1);
    assert_eq!(in_quarantine(&aws), ["api#e-2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_button_changes_only_the_copy_that_it_stands_beside() {
    let (aws, site) = shop(&["e-1"]).await;
    let form = site.form(MESSAGE, "act").await + "&verb=discard";
    let mut copy = aws.account().tables[QUARANTINE][0].clone();
    copy.insert("sk".to_owned(), text("copy"));
    aws.account().put(QUARANTINE, copy.clone());
    site.post("/act", &form, &site.origin).await;
    assert_eq!(in_quarantine(&aws).len(), 1);
    assert!(aws.account().tables[QUARANTINE].contains(&copy));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_is_not_paused_or_resumed_twice() {
    let (aws, site) = shop(&[]).await;
    for (is_paused, refusal) in [(true, "billing is already paused"), (false, "billing is not paused")] {
        aws.account().is_paused = is_paused;
        let (_, answer) = site.post("/switch", &format!("consumer=billing&enable={}", !is_paused), &site.origin).await;
        assert!(answer.contains(refusal) && writes(&aws) == 0, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tab_whose_list_is_no_longer_kept_says_that_it_is_too_old() {
    let (aws, site) = shop(&["e-1"]).await;
    let (all, selected) = (site.form("/quarantine", "act").await, site.select("/quarantine", &["api#e-1"]).await);
    for _ in 0..25 {
        site.read_until("/quarantine", "</html>").await;
    }
    for (path, form) in [("/act", &all), ("/final-discard", &all), ("/selection", &selected)] {
        let (_, answer) = site.post(path, &format!("{form}&verb=discard&{UNTOUCHED}"), &site.origin).await;
        assert!(answer.contains("This page is too old") && writes(&aws) == 0, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_without_an_id_finds_no_message_that_lacks_an_entity() {
    let (aws, site) = shop(&["e-1"]).await;
    let mut row = aws.account().tables[QUARANTINE][0].clone();
    row.remove("aggregate_id");
    set_message(&aws, &row);
    for search in ["Order%23", "%23"] {
        site.read_until(&format!("/trace?event={search}"), "Nothing was found").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_links_its_story_and_is_green_only_if_all_was_done() {
    let (_aws, site) = shop(&["e-1"]).await;
    // A discard does not need the status.
    let form = site.select("/quarantine", &["api#e-1"]).await + "&verb=discard&find=&replacement=&status=&response=";
    for (headline, tone) in [("1 of 1", "banner good"), ("0 of 1", "banner warning")] {
        let (_, answer) = site.post("/selection", &form, &site.origin).await;
        assert!([headline, tone, "trace?event=api%23e-1"].iter().all(|text| answer.contains(text)), "{answer}");
    }
}
