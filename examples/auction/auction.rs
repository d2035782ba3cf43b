//! An auction whose lots take many bids at once. No route writes a lot that is open.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::post;
use jiff::Timestamp;
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

/// Among how many items a lot's accepted bids are counted. Never lower it while a lot is open.
const TALLIES: u64 = 50;
/// Longer than the API's timeout, so that no bid is still being committed when its lot closes.
const GRACE: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub struct Tables {
    pub lots: Table,
    pub tallies: Table,
}

#[derive(Default, Serialize, Deserialize)]
struct Lot {
    id: String,
    ends_at: Timestamp,
    /// How many bids the consumer has counted. The other fields are those of the highest.
    bids: u64,
    bid_id: String,
    bidder: Option<String>,
    cents: u64,
}

#[derive(Deserialize)]
struct Tally {
    bids: u64,
}

#[derive(Serialize, Deserialize)]
pub struct BidPlaced {
    pub bid_id: String,
    pub lot_id: String,
    pub bidder: String,
    pub cents: u64,
}
// With the lot as its aggregate, all outbox rows would share one partition.
oncebox::event!(BidPlaced = "BidPlaced", aggregate "Bid", id bid_id);

#[derive(Serialize, Deserialize)]
pub struct BiddingEnded {
    pub lot_id: String,
}
oncebox::event!(BiddingEnded = "BiddingEnded", aggregate "Lot", id lot_id);

#[derive(Serialize, Deserialize)]
pub struct LotClosed {
    pub lot_id: String,
    pub winner: Option<String>,
    pub cents: u64,
}
oncebox::event!(LotClosed = "LotClosed", aggregate "Lot", id lot_id);

fn tables(env: &Env) -> Tables {
    let lots = env.table("LOTS_TABLE", ["id"]).folding();
    Tables { lots, tallies: env.table("TALLIES_TABLE", ["id"]) }
}

pub fn api(env: &Env) -> impl Function {
    env.router("auction-api", routes(tables(env)))
}

pub fn routes(tables: Tables) -> Router {
    Router::new().route("/lots", post(open)).route("/bids", post(bid)).with_state(tables)
}

pub fn auction(env: &Env) -> impl Function {
    env.consumer("auction", tables(env)).on(count).on(close).ignore(["LotClosed"])
}

#[derive(Deserialize)]
struct NewLot {
    lot_id: String,
    ends_at: Timestamp,
}

async fn open(commit: Commit, State(tables): State<Tables>, JsonBody(new): JsonBody<NewLot>) -> Response {
    let open = async |_| {
        let closes_at =
            new.ends_at.checked_add(GRACE).map_err(|_| ApiError::new(400, "ends_at is too late"))?;
        let lot = Lot { id: new.lot_id.clone(), ends_at: new.ends_at, ..Lot::default() };
        let ended = BiddingEnded { lot_id: new.lot_id.clone() };
        Ok((Transaction::new().apply(tables.lots.insert(&lot)).emit_at(closes_at, ended), StatusCode::CREATED))
    };
    commit.run(open).await
}

#[derive(Deserialize)]
struct NewBid {
    lot_id: String,
    bidder: String,
    cents: u64,
}

/// Accepts a bid by its time alone. The consumer decides whether it is the highest.
async fn bid(commit: Commit, State(tables): State<Tables>, JsonBody(new): JsonBody<NewBid>) -> Response {
    let accept = async |reads: Reads| {
        // The deadline never changes, and a check would make the lot busy.
        let lot: Lot = reads.require(&tables.lots.unchecked(), &new.lot_id).await?;
        if commit.now() >= lot.ends_at {
            return Err(ApiError::new(409, "the bidding has ended"));
        }
        if new.cents == 0 {
            return Err(ApiError::new(400, "cents must be at least 1"));
        }

        let bid_id = commit.new_id();
        let tally = BuildHasherDefault::<DefaultHasher>::new().hash_one(&bid_id) % TALLIES;
        let tally = tables.tallies.item(format!("{}#{tally}", lot.id)).add("bids", 1).or_create();
        let placed = BidPlaced { bid_id, lot_id: lot.id, bidder: new.bidder.clone(), cents: new.cents };
        Ok((Transaction::new().apply(tally).emit(placed), StatusCode::ACCEPTED))
    };
    commit.run(accept).await
}

/// Counts a bid, however late it arrives. Of equal bids, the earlier one wins, whose id is lower.
pub async fn count(bid: Message<BidPlaced>, reads: Reads, tables: Tables) -> Result<Effects, HandlerError> {
    let mut lot: Lot = reads.require(&tables.lots, &bid.lot_id).await?;
    lot.bids += 1;
    if bid.cents > lot.cents || (bid.cents == lot.cents && bid.bid_id < lot.bid_id) {
        lot = Lot { bid_id: bid.bid_id.clone(), bidder: Some(bid.bidder.clone()), cents: bid.cents, ..lot };
    }
    Ok(Effects::new().apply(tables.lots.put(&lot)))
}

/// Names the winner. A timer can overtake bids in the queue, so this is retried until all accepted ones are counted.
pub async fn close(
    ended: Message<BiddingEnded>,
    reads: Reads,
    tables: Tables,
) -> Result<Effects, HandlerError> {
    let mut accepted = 0;
    for tally in 0..TALLIES {
        let key = format!("{}#{tally}", ended.lot_id);
        let tally: Option<Tally> = reads.get_item(&tables.tallies.unchecked(), key).await?;
        accepted += tally.map_or(0, |tally| tally.bids);
    }

    let lot: Lot = reads.require(&tables.lots, &ended.lot_id).await?;
    if lot.bids < accepted {
        return Err(HandlerError::transient("accepted bids have not been counted yet"));
    }
    Ok(Effects::new().emit(LotClosed { lot_id: lot.id, winner: lot.bidder, cents: lot.cents }))
}
