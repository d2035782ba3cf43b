//! "Conditions" of docs/how-to/tables.md: every line of its table, and what it says about names and times.

use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox_testing::{Given, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct SeatsRequested {
    booking_id: String,
    tour_id: String,
    seats: u32,
}
oncebox::event!(SeatsRequested = "SeatsRequested", aggregate "Booking", id booking_id);

#[derive(Serialize, Deserialize)]
struct SeatsRefused {
    booking_id: String,
}
oncebox::event!(SeatsRefused = "SeatsRefused", aggregate "Booking", id booking_id);

#[derive(Serialize, Deserialize)]
struct StatusChanged {
    tour_id: String,
    status: Status,
}
oncebox::event!(StatusChanged = "StatusChanged", aggregate "Tour", id tour_id);

/// The variants are in the order in which a tour passes them.
#[derive(Default, PartialEq, PartialOrd, Serialize, Deserialize)]
enum Status {
    #[default]
    Planned,
    Open,
    Confirmed,
    Ended,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Tour {
    booked: u32,
    status: Status,
}

async fn book(event: Message<SeatsRequested>, reads: Reads, tours: Table) -> Result<Effects, HandlerError> {
    let tour: Tour = reads.require(&tours, &event.tour_id).await?;
    // The request may have overtaken the event that opens the tour, so it waits for up to a day.
    let age = event.now().duration_since(event.occurred_at().unwrap_or(event.now()));
    if tour.status == Status::Planned && age.as_hours() < 24 {
        return Err(HandlerError::transient("the tour is not open yet"));
    }
    let is_open = [Status::Open, Status::Confirmed].contains(&tour.status);
    if is_open && tour.booked.saturating_add(event.seats) <= 10 {
        return Ok(Effects::new().apply(tours.item(&event.tour_id).add("booked", event.seats)));
    }
    Ok(Effects::new().emit(SeatsRefused { booking_id: event.booking_id.clone() }))
}

async fn advance(event: Message<StatusChanged>, reads: Reads, tours: Table) -> Result<Effects, HandlerError> {
    let tour: Tour = reads.require(&tours, &event.tour_id).await?;
    // A late event skips only the status, and keeps its other effects.
    let mut write = tours.item(&event.tour_id).add("changes", 1);
    if event.status > tour.status {
        write = write.set("status", &event.status);
    }
    Ok(Effects::new().apply(write))
}

async fn take(event: Message<SeatsRequested>, tours: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(tours.item(&event.tour_id).subtract("available", event.seats).leaving_at_least(0)))
}

fn tours(env: &Env) -> impl Function {
    env.consumer("tours", env.table("TOURS_TABLE", ["id"]))
        .on(book)
        .on(advance)
        .ignore(["SeatsRefused"])
}

/// `attributes` is `null` for a missing item.
fn given(mut attributes: Value) -> Given {
    let given = Given::new().strict().table("tours", ["id"]);
    if attributes.is_null() {
        return given;
    }
    attributes["id"] = "t".into();
    given.put("tours", attributes)
}

fn system(attributes: Value) -> System {
    given(attributes).system().function(tours, Subscription::all())
}

fn request(seats: u32) -> SqsMessage {
    SqsMessage::new(&SeatsRequested { booking_id: "b".into(), tour_id: "t".into(), seats })
}

fn changed(status: Status) -> SqsMessage {
    SqsMessage::new(&StatusChanged { tour_id: "t".into(), status })
}

#[test]
fn every_line_of_the_table_is_code_of_this_file() {
    let page = include_str!("../../docs/how-to/tables.md");
    let table = page.lines().skip_while(|line| !line.starts_with("| You want | Write")).skip(2);
    let lines = Vec::from_iter(table.take_while(|line| line.starts_with('|')));
    assert_eq!(lines.len(), 5);
    for line in lines {
        let code = line.split('|').nth(2).unwrap().split('`').nth(1).unwrap();
        assert!(include_str!("conditions.rs").contains(code), "{code}");
    }
}

#[test]
fn a_floor_lets_the_stock_reach_it_and_no_less() {
    for (stored, verdict, available) in [
        (json!(null), "transient", json!(null)),
        (json!({}), "transient", json!(null)),
        (json!({"available": 2}), "transient", json!(2)),
        (json!({"available": 3}), "applied", json!(0)),
    ] {
        let wire = |env: &Env| env.consumer("tours", env.table("TOURS_TABLE", ["id"])).on(take);
        let done = given(stored).function(wire).when(request(3)).then_verdicts([verdict]);
        assert_eq!(
            done.kit().memory().value::<Value>("tours", "t").unwrap_or_default()["available"],
            available
        );
    }
}

#[test]
fn a_ceiling_lets_the_bookings_reach_it_and_no_more() {
    for (stored, seats, booked) in [
        (json!({"status": "Open"}), 10, json!(10)),
        (json!({"status": "Open"}), 11, json!(null)),
        (json!({"status": "Open", "booked": 7}), 3, json!(10)),
        (json!({"status": "Open", "booked": 9}), 3, json!(9)),
        (json!({"status": "Open", "booked": 9}), u32::MAX, json!(9)),
    ] {
        system(stored).seeds([0]).run(|run| {
            run.publish(request(seats));
            run.settle();
            assert_eq!(run.item("tours", "t")["booked"], booked);
            assert_eq!(run.events::<SeatsRefused>().len(), usize::from(booked != 10));
        });
    }
}

#[test]
fn of_two_requests_that_cross_or_overtake_the_opening_only_one_gets_the_last_seats() {
    for stored in [json!({}), json!({"status": "Open"})] {
        system(stored).run(|run| {
            for message in [request(6), request(6), changed(Status::Open)] {
                run.publish(message);
            }
            run.settle();
            assert_eq!((&run.item("tours", "t")["booked"], run.events::<SeatsRefused>().len()), (&json!(6), 1));
        });
    }
}

#[test]
fn a_request_for_a_tour_that_never_opens_is_refused_instead_of_quarantined() {
    system(json!({})).seeds([0]).run(|run| {
        run.publish(request(1));
        run.settle();
        assert_eq!(run.events::<SeatsRefused>().len(), 1);
    });
}

#[test]
fn only_an_open_or_a_confirmed_tour_is_booked() {
    for (stored, verdict, is_booked) in [
        (json!(null), "transient", false),
        (json!({}), "transient", false),
        (json!({"status": "Planned"}), "transient", false),
        (json!({"status": "Open"}), "applied", true),
        (json!({"status": "Confirmed"}), "applied", true),
        (json!({"status": "Ended"}), "applied", false),
    ] {
        let done = given(stored).function(tours).when(request(1)).then_verdicts([verdict]);
        let tour = done.kit().memory().value::<Value>("tours", "t").unwrap_or_default();
        assert_eq!(tour["booked"] == 1, is_booked, "{tour}");
    }
}

#[test]
fn a_late_status_does_not_bring_back_a_deleted_tour() {
    let late = given(json!(null)).function(tours).when(changed(Status::Ended));
    late.then_transient("does not exist").then_nothing_written();
}

/// By its name, `Open` would come after `Confirmed` and `Ended`.
#[test]
fn a_status_only_advances_and_a_late_event_keeps_its_other_effects() {
    for (stored, status) in [
        (json!({}), "Confirmed"),
        (json!({"status": "Confirmed"}), "Confirmed"),
        (json!({"status": "Ended"}), "Ended"),
    ] {
        system(stored).run(|run| {
            run.publish(changed(Status::Open));
            run.publish(changed(Status::Confirmed));
            run.settle();
            assert_eq!(run.item("tours", "t"), json!({"id": "t", "status": status, "changes": 2}));
        });
    }
}

#[test]
fn the_newest_value_stays_although_an_older_one_is_higher() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Price {
        cents: u32,
        changed_at: Timestamp,
    }
    let reprice = async |event: Message<Price>, reads: Reads, tours: Table| {
        let tour: Price = reads.get_item(&tours, "t").await?.unwrap_or_default();
        let write = tours.item("t").set("cents", event.cents).set("changed_at", event.changed_at);
        let effects =
            if event.changed_at > tour.changed_at { Effects::new().apply(write) } else { Effects::new() };
        Ok::<_, HandlerError>(effects)
    };
    let wire = move |env: &'static Env| {
        env.consumer("tours", env.table("TOURS_TABLE", ["id"])).on_type("Priced", reprice)
    };
    given(json!(null)).system().function(wire, Subscription::all()).run(|run| {
        for (cents, changed_at) in [(20, "2027-01-15T07:00:00Z"), (10, "2027-01-15T07:00:00.5Z")] {
            run.publish(SqsMessage::json(
                "Priced",
                &json!({"cents": cents, "changed_at": changed_at}).to_string(),
            ));
        }
        run.settle();
        assert_eq!(run.item("tours", "t")["cents"], 10);
    });
}

#[test]
fn a_write_with_the_stored_name_changes_what_the_struct_reads() {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Credits {
        free_credits: u32,
    }
    let spend = async |_: Message<SeatsRequested>, reads: Reads, tours: Table| {
        let Credits { free_credits } = reads.get_item(&tours, "t").await?.unwrap();
        let write = tours.item("t").set("freeCredits", 0).add("spent", free_credits);
        Ok::<_, HandlerError>(Effects::new().apply(write))
    };
    let wire = move |env: &'static Env| env.consumer("tours", env.table("TOURS_TABLE", ["id"])).on(spend);
    given(json!({"freeCredits": 5}))
        .system()
        .function(wire, Subscription::all())
        .seeds([0, 2])
        .run(|run| {
            (0..2).for_each(|_| run.publish(request(1)));
            run.settle();
            assert_eq!(run.item("tours", "t"), json!({"id": "t", "freeCredits": 0, "spent": 5}));
        });
}

/// It is 08:00 UTC, so the offer has ended half an hour ago.
#[test]
fn a_time_with_an_offset_is_compared_rightly_once_it_is_a_timestamp() {
    let redeem = async |event: Message<SeatsRequested>, tours: Table| {
        let write = tours.item("t").set("is_used", true).if_gt("ends_at", event.now());
        Ok::<_, HandlerError>(
            Effects::new().apply_or(write, OnConditionFailed::Permanent("it has ended".into())),
        )
    };
    let in_berlin = "2027-01-15T08:30:00+01:00";
    for (stored, verdict) in
        [(json!(in_berlin), "applied"), (json!(in_berlin.parse::<Timestamp>().unwrap()), "permanent")]
    {
        let wire = |env: &Env| env.consumer("tours", env.table("TOURS_TABLE", ["id"])).on(redeem);
        given(json!({"ends_at": stored})).function(wire).when(request(1)).then_verdicts([verdict]);
    }
}
