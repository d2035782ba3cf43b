//! docs/how-to/send-a-reminder.md

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, ProviderResult, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

const DAY: Duration = Duration::from_hours(24);

#[derive(Serialize, Deserialize)]
struct Appointment {
    id: String,
    title: String,
    starts_at: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct ReminderDue {
    id: String,
    starts_at: Timestamp,
}
oncebox::event!(ReminderDue = "ReminderDue", aggregate "Appointment", id id);

/// Creates, edits or moves an appointment.
async fn save(commit: Commit, State(table): State<Table>, Json(new): Json<Appointment>) -> Response {
    let save = async |reads: Reads| {
        let old: Option<Appointment> = reads.get_item(&table, &new.id).await?;
        let saved = Transaction::new().apply(table.put(&new));
        // Setting the timer again would repeat a reminder that was already sent.
        if old.is_some_and(|old| old.starts_at == new.starts_at) {
            return Ok((saved, ()));
        }
        let due = ReminderDue { id: new.id.clone(), starts_at: new.starts_at };
        Ok((saved.schedule("reminder", new.starts_at.checked_sub(DAY)?, due), ()))
    };
    commit.run(save).await
}

async fn cancel(commit: Commit, State(table): State<Table>, Path(id): Path<String>) -> Response {
    let cancel = async |_| {
        let deleted = Transaction::new().apply(table.item(&id).delete());
        Ok((deleted.cancel::<ReminderDue>(&id, "reminder"), ()))
    };
    commit.run(cancel).await
}

async fn remind(
    due: Message<ReminderDue>,
    reads: Reads,
    table: Table,
) -> Result<Either<HttpCall, Effects>, HandlerError> {
    let found: Option<Appointment> = reads.get_item(&table, &due.id).await?;
    // After an outage, the appointment can be cancelled, moved or over.
    if found.is_none_or(|found| found.starts_at != due.starts_at) || due.starts_at <= due.now() {
        return Ok(Either::Right(Effects::new().abandon_call()));
    }
    Ok(Either::Left(HttpCall::idempotent(Request::post("/reminders").json(&*due)?, DAY)))
}

fn api(env: &Env) -> impl Function {
    let routes = Router::new()
        .route("/appointments", post(save))
        .route("/appointments/{id}/cancel", post(cancel));
    env.router("appointments", routes.with_state(env.table("APPOINTMENTS_TABLE", ["id"])))
}

fn reminders(env: &Env) -> impl Function {
    env.consumer("reminders", env.table("APPOINTMENTS_TABLE", ["id"]))
        .http(env.provider("EMAIL"))
        .on(remind)
}

const HOUR: Duration = Duration::from_hours(1);

fn system() -> System {
    system_with(Subscription::all())
}

fn system_with(subscription: Subscription) -> System {
    let given = Given::new()
        .strict()
        .table("appointments", ["id"])
        .setting("EMAIL_URL", "https://email.test");
    given.system().function(reminders, subscription)
}

/// The kit's clock starts at 2027-01-15 08:00.
fn book(run: &mut Run, day_of_january: u8, key: &str) {
    let starts_at = format!("2027-01-{day_of_january}T08:00:00Z");
    let appointment = json!({ "id": "a-1", "title": key, "starts_at": starts_at });
    assert_eq!(run.request(api, HttpRequest::post("/appointments", appointment).key(key)).status(), 200);
}

fn emails(run: &Run) -> usize {
    run.provider("EMAIL").carried_out().len()
}

#[test]
fn one_reminder_is_sent_also_after_a_lost_response_and_an_edit_of_the_title() {
    system().run(|run| {
        run.provider("EMAIL").idempotent("Idempotency-Key").on_send(ProviderResult::ResponseLost);
        book(run, 17, "first");
        run.wait_until("2027-01-16T07:00Z");
        assert_eq!(emails(run), 0);
        run.wait_until("2027-01-16T09:00Z");
        book(run, 17, "second");
        run.wait(2 * DAY);
        assert_eq!((emails(run), &run.item("appointments", "a-1")["title"]), (1, &json!("second")));
    });
}

#[test]
fn a_reminder_that_is_overdue_moves_with_its_appointment() {
    system().run(|run| {
        book(run, 17, "first");
        run.hold_back(DAY + HOUR);
        book(run, 20, "second");
        run.wait(2 * DAY);
        assert_eq!(emails(run), 0);
        run.wait(DAY);
        assert_eq!(emails(run), 1);
    });
}

#[test]
fn a_cancel_stops_a_reminder_that_has_fired_with_its_commit() {
    system().run(|run| {
        run.wait(HOUR);
        book(run, 16, "first");
        let cancel = HttpRequest::post("/appointments/a-1/cancel", ()).key("second");
        assert_eq!(run.request(api, cancel).status(), 200);
        run.wait(DAY);
        assert_eq!(emails(run), 0);
    });
}

#[test]
fn no_reminder_follows_its_appointment() {
    system().run(|run| {
        book(run, 17, "first");
        run.hold_back(2 * DAY + HOUR);
        run.settle();
        assert_eq!(emails(run), 0);
    });
}

#[test]
fn a_late_reminder_is_abandoned_also_if_it_may_have_been_sent() {
    for is_sent in [false, true] {
        system().seeds([0]).run(|run| {
            let email = run.provider("EMAIL");
            run.wait(HOUR);
            book(run, 16, "first");
            if is_sent {
                email.idempotent("Idempotency-Key").always(|_| ProviderResult::ResponseLost);
                run.wait(HOUR);
            }
            email.down_for(DAY);
            run.settle();
            assert_eq!(
                (email.carried_out().len(), run.items("pending-calls").len()),
                (usize::from(is_sent), 0)
            );
        });
    }
}

#[test]
fn a_cancel_or_a_move_stops_a_reminder_in_a_backlog_beside_a_second_consumer() {
    for is_cancelled in [true, false] {
        let system = system_with(Subscription::all().delay(HOUR));
        crate::timers::with_second_consumer::<ReminderDue>(system).seeds([0, 1]).run(|run| {
            book(run, 17, "first");
            run.wait(DAY + HOUR / 2);
            match is_cancelled {
                true => _ = run.request(api, HttpRequest::post("/appointments/a-1/cancel", ()).key("second")),
                false => book(run, 25, "second"),
            }
            run.wait(2 * DAY);
            assert_eq!((run.events::<ReminderDue>().len(), emails(run)), (1, 0));
        });
    }
}

/// A read can miss an item that DynamoDB is still applying.
#[test]
fn an_appointment_that_the_read_has_missed_gets_its_reminder() {
    let starts_at: Timestamp = "2027-01-16T07:00:00Z".parse().unwrap();
    let appointment = Appointment { id: "a-1".into(), title: "Dentist".into(), starts_at };
    let given = Given::new()
        .strict()
        .table("appointments", ["id"])
        .setting("EMAIL_URL", "https://email.test");
    let scenario = given
        .function(reminders)
        .before_commit(|memory| memory.put_value("appointments", appointment));
    let scenario = scenario.when(&ReminderDue { id: "a-1".into(), starts_at }).then_applied();
    assert_eq!(scenario.kit().provider("EMAIL").carried_out().len(), 1);
}
