//! What docs/concurrency.md says about a row that is absent from an unchecked list.

use std::panic::{AssertUnwindSafe, catch_unwind};

use oncebox::prelude::*;
use oncebox_testing::{Given, Subscription};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct Asked {
    user: String,
    show: String,
    seat: String,
}
oncebox::event!(Asked = "Asked", aggregate "User", id user);

#[derive(Serialize, Deserialize)]
struct Granted {
    user: String,
}
oncebox::event!(Granted = "Granted", aggregate "User", id user);

#[derive(Deserialize)]
struct Hold {
    seat: String,
    expires_at: i64,
}

#[derive(Clone, Copy)]
enum Decides {
    ByTheList,
    AsTheManualSays,
}

async fn hold(asked: Message<Asked>, reads: Reads, decides: Decides) -> Result<Effects, HandlerError> {
    let (Asked { user, show, seat }, now) = (&*asked, asked.now().as_second());
    let seats = Table::new("seats", ["show", "seat"]);
    let live: Vec<Hold> = reads
        .all(seats.unchecked().list(show).filter(move |hold: Hold| hold.expires_at > now))
        .await?;
    if live.iter().any(|hold| hold.seat == *seat) {
        return Ok(Effects::new());
    }

    if let Decides::AsTheManualSays = decides {
        let hold: Option<Hold> = reads.get_item(&seats, (show, seat)).await?;
        if hold.is_some_and(|hold| hold.expires_at > now) {
            return Ok(Effects::new());
        }
    }
    let take = seats.item((show, seat)).set("holder", user).set("expires_at", now + 900).or_create();
    Ok(Effects::new().apply(take).emit(Granted { user: user.clone() }))
}

/// Lets people ask for a seat whose row is missing, or has an expired hold that the filter skips.
fn ask_for_one_seat(decides: Decides, has_row: bool, people: usize, subscription: Subscription) {
    let mut given = Given::new().strict().table("seats", ["show", "seat"]);
    if has_row {
        given = given.put("seats", json!({ "show": "s-1", "seat": "A", "expires_at": 0 }));
    }
    given
        .system()
        .function(move |env| env.consumer("holds", decides).on(hold), subscription)
        .run(|run| {
            for number in 0..people {
                run.publish(&Asked { user: format!("u-{number}"), show: "s-1".into(), seat: "A".into() });
            }
            run.settle();

            let granted = run.events::<Granted>();
            assert_eq!(granted.len(), 1, "grants of one seat");
            assert_eq!(run.item("seats", ("s-1", "A"))["holder"], granted[0].user);
        });
}

#[test]
fn the_kit_exposes_a_handler_that_writes_a_row_because_the_list_lacks_it() {
    for has_row in [true, false] {
        let test = || ask_for_one_seat(Decides::ByTheList, has_row, 2, Subscription::to(["Asked"]));
        let failure = catch_unwind(AssertUnwindSafe(test)).unwrap_err().downcast::<String>().unwrap();
        assert!(failure.contains("grants of one seat\n  left: 2"), "{failure}");
    }
}

#[test]
fn a_seat_that_is_read_by_its_key_is_granted_once_whether_its_row_is_skipped_or_missing() {
    for has_row in [true, false] {
        ask_for_one_seat(Decides::AsTheManualSays, has_row, 2, Subscription::to(["Asked"]));
        ask_for_one_seat(Decides::AsTheManualSays, has_row, 5, Subscription::to(["Asked"]).fifo());
    }
}
