//! The sample for a busy route.

#[path = "../../../examples/auction/auction.rs"]
mod sample;

use std::time::Duration;

use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde_json::json;

use self::sample::{LotClosed, api, auction};

const HOUR: Duration = Duration::from_hours(1);

fn system() -> System {
    let given = Given::new().strict().table("lots", ["id"]).table("tallies", ["id"]);
    given.system().function(auction, Subscription::all())
}

/// Opens a lot that ends in an hour.
fn open(run: &mut Run, lot: &str) {
    let request = HttpRequest::post("/lots", json!({"lot_id": lot, "ends_at": run.now() + HOUR}));
    assert_eq!(run.request(api, request.key(lot)).status(), 201);
}

fn bid(run: &mut Run, lot: &str, bidder: &str, cents: u64) -> u16 {
    let request = HttpRequest::post("/bids", json!({"lot_id": lot, "bidder": bidder, "cents": cents}));
    run.request(api, request.key(format!("{lot}-{bidder}-{cents}"))).status()
}

fn winners(run: &Run) -> Vec<(Option<String>, u64)> {
    let mut closed = run.events::<LotClosed>();
    closed.sort_by(|one, other| one.lot_id.cmp(&other.lot_id));
    closed.into_iter().map(|closed| (closed.winner, closed.cents)).collect()
}

fn the_highest_accepted_bid_wins_after_an_outage(run: &mut Run) {
    open(run, "vase");
    assert_eq!(bid(run, "vase", "ann", 100), 202);
    run.hold_back(HOUR - Duration::from_millis(1));
    assert_eq!([bid(run, "vase", "bob", 300), bid(run, "vase", "cyd", 300)], [202, 202]);
    run.hold_back(Duration::from_millis(1));
    // The repeat of an accepted bid keeps its answer.
    assert_eq!([bid(run, "vase", "dan", 900), bid(run, "vase", "bob", 300)], [409, 202]);
    run.hold_back(24 * HOUR);
    run.settle();
    assert_eq!(winners(run), [(Some("bob".into()), 300)]);
    assert_eq!(run.item("lots", "vase")["bids"], 3);
}

#[test]
fn no_accepted_bid_is_lost_when_the_deadline_overtakes_it() {
    system()
        .seeds([0, 1, 2, 3, 4, 5, 100, 101, 110, 111])
        .run(the_highest_accepted_bid_wins_after_an_outage);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn no_accepted_bid_is_lost_in_a_crash() {
    system()
        .seeds([0])
        .crash_at_every_request()
        .run(the_highest_accepted_bid_wins_after_an_outage);
}

#[test]
fn each_lot_closes_by_its_own_bids() {
    system().seeds([0, 1]).run(|run| {
        open(run, "clock");
        open(run, "vase");
        assert_eq!([bid(run, "vase", "ann", 5), bid(run, "vase", "bob", 0)], [202, 400]);
        assert_eq!(bid(run, "chair", "ann", 5), 404);
        run.wait(2 * HOUR);
        assert_eq!(winners(run), [(None, 0), (Some("ann".into()), 5)]);
    });
}
