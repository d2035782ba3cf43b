//! The timers of a test of one consumer.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox_testing::{Given, Scenario};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::failure;

const HOUR: Duration = Duration::from_hours(1);

#[derive(Serialize, Deserialize)]
struct Lent {
    id: String,
    hours: u32,
}
oncebox::event!(Lent = "Lent", aggregate "Book", id id);

#[derive(Serialize, Deserialize)]
struct Overdue {
    id: String,
}
oncebox::event!(Overdue = "Overdue", aggregate "Book", id id);

async fn lend(lent: Message<Lent>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().emit_at(lent.hours * HOUR, Overdue { id: lent.id.clone() }))
}

async fn fine(overdue: Message<Overdue>, books: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(books.item(&overdue.id).add("fines", 1).or_create()))
}

fn lent(books: &[(&str, u32)]) -> Scenario<Consumer> {
    let library =
        |env: &'static Env| env.consumer("library", env.table("BOOKS_TABLE", ["id"])).on(lend).on(fine);
    let test = Given::new().strict().table("books", ["id"]).function(library);
    test.when_batch(&Vec::from_iter(books.iter().map(|&(id, hours)| Lent { id: id.into(), hours })))
}

#[test]
fn a_timer_that_a_wait_has_fired_still_counts() {
    let message = failure(|| lent(&[("a", 1)]).wait(2 * HOUR).then_no_timer());
    assert!(message.contains(r#"has fired ["Overdue of Book#a"]"#), "{message}");
}

#[test]
fn a_timer_that_fires_with_its_commit_counts_too() {
    let message = failure(|| lent(&[("a", 0)]).then_no_timer());
    assert!(message.contains(r#"has fired ["Overdue of Book#a"]"#), "{message}");
    lent(&[("a", 0)])
        .when_timer_fires()
        .then_has("books", "a", json!({"fines": 1}))
        .then_no_timer();
}

#[test]
fn a_fired_event_that_the_test_has_checked_is_no_slip() {
    lent(&[("a", 1)])
        .wait(2 * HOUR)
        .then_emitted(|_: &Overdue, _| ())
        .then_no_timer()
        .when_timer_fires();
}

#[test]
fn fired_events_are_delivered_by_their_due_times_and_before_the_next_timer() {
    let test = lent(&[("late", 9), ("second", 2), ("a", 1), ("b", 1)]).wait(3 * HOUR);
    let test = test.when_timer_fires().then_verdicts(["applied"; 2]).then_no_item("books", ["second"]);
    let test = test.when_timer_fires().then_has("books", "second", json!({"fines": 1}));
    let test = test.then_no_item("books", ["late"]).when_timer_fires();
    test.then_has("books", "late", json!({"fines": 1})).then_no_timer();
}

#[test]
fn a_timer_without_a_name_is_checked_by_its_type() {
    lent(&[("a", 2)])
        .then_emitted_at(|event: &Overdue, delay| assert_eq!((&*event.id, delay), ("a", 2 * HOUR)));
    for books in [&[][..], &[("a", 1), ("b", 1)]] {
        let message = failure(|| lent(books).then_emitted_at(|_: &Overdue, _| ()));
        assert!(message.contains("expected one timer of Overdue"), "{message}");
    }
}
