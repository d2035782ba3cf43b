use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox_testing::{Given, Scenario, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct SeatsReserved {
    id: String,
}
#[derive(Serialize, Deserialize)]
struct PaymentReceived {
    id: String,
}
#[derive(Serialize, Deserialize)]
struct HoldEnded {
    id: String,
    ends_at: Timestamp,
}
oncebox::event!(SeatsReserved = "SeatsReserved", aggregate "Reservation", id id);
oncebox::event!(PaymentReceived = "PaymentReceived", aggregate "Reservation", id id);
oncebox::event!(HoldEnded = "HoldEnded", aggregate "Reservation", id id);

#[derive(Deserialize)]
struct Reservation {
    status: String,
    ends_at: Option<Timestamp>,
}

impl Reservation {
    /// A timer can be late, so the deadline counts too. In a route, pass `commit.now()`.
    fn is_held(&self, at: Timestamp) -> bool {
        self.status == "held" && Some(at) <= self.ends_at
    }
}

async fn hold(event: Message<SeatsReserved>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let at = event.occurred_at().unwrap_or(event.now());
    let ends_at = at + Duration::from_secs(15 * 60);
    // The payment, or a later event that extends the hold, can arrive first.
    let found: Option<Reservation> = reads.get_item(&table, &event.id).await?;
    if found.is_some_and(|found| !found.is_held(at) || found.ends_at >= Some(ends_at)) {
        return Ok(Effects::new());
    }
    let held = table.item(&event.id).set("status", "held").set("ends_at", ends_at);
    // A name has one timer for each entity, so this moves an earlier one.
    let ended = HoldEnded { id: event.id.clone(), ends_at };
    Ok(Effects::new().apply(held).schedule("unpaid", ends_at, ended))
}

async fn pay(event: Message<PaymentReceived>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let found: Option<Reservation> = reads.get_item(&table, &event.id).await?;
    if found.is_some_and(|found| !found.is_held(event.occurred_at().unwrap_or(event.now()))) {
        return Err(HandlerError::permanent("the hold has expired or is paid already, so refund the payment"));
    }
    let paid = table.item(&event.id).set("status", "paid");
    Ok(Effects::new().apply(paid).cancel::<HoldEnded>(&event.id, "unpaid"))
}

async fn expire(event: Message<HoldEnded>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let found: Option<Reservation> = reads.get_item(&table, &event.id).await?;
    if !found.is_some_and(|found| found.status == "held" && found.ends_at == Some(event.ends_at)) {
        return Ok(Effects::new());
    }
    // Store the result even if you mainly emit an event, or `pay` would still find the reservation held.
    Ok(Effects::new().apply(table.item(&event.id).set("status", "expired")))
}

fn holds(env: &Env) -> impl Function {
    env.consumer("holds", env.table("RESERVATIONS_TABLE", ["id"])).on(hold).on(pay).on(expire)
}

#[derive(Clone, Serialize, Deserialize)]
struct Tick {
    id: String,
}
oncebox::event!(Tick = "Tick", aggregate "Meter", id id);

const HOUR: Duration = Duration::from_secs(3600);

/// Adds a consumer that claims each event of a timer at once, so that no cancel drops it.
pub fn with_second_consumer<E: Event>(system: System) -> System {
    // It needs an effect, but no table and no event.
    let claim = async |_: Message<E>| Ok::<_, HandlerError>(Effects::new().cancel::<Tick>("nobody", "nothing"));
    system.function(move |env| env.consumer("second", ()).on(claim), [E::TYPE])
}

/// The end of a hold that begins with the kit's clock.
const ENDS_AT: &str = "2027-01-15T08:15:00Z";

fn held() -> Scenario<Consumer> {
    let reservation = json!({"id": "r-1", "status": "held", "ends_at": ENDS_AT});
    Given::new()
        .strict()
        .table("reservations", ["id"])
        .put("reservations", reservation)
        .function(holds)
}

#[test]
fn a_timer_that_has_fired_before_it_was_moved_or_cancelled_ends_no_hold() {
    for status in ["held", "paid"] {
        // The second event occurs in time, and waits in its queue until the timer has fired.
        let mut results = BTreeSet::new();
        system().run(|shop| {
            shop.publish(&SeatsReserved { id: "r-1".into() });
            shop.wait(HOUR / 6);
            match status {
                "held" => shop.publish(&SeatsReserved { id: "r-1".into() }),
                _ => shop.publish(&PaymentReceived { id: "r-1".into() }),
            }
            shop.hold_back(HOUR / 6);
            shop.wait(Duration::ZERO);
            let found = shop.item("reservations", "r-1")["status"].as_str().unwrap().to_owned();
            assert_eq!(shop.quarantined().is_empty(), found == status || status == "held");
            results.insert(found);
        });
        assert_eq!(results, [status, "expired"].map(String::from).into());
    }
}

#[test]
fn a_payment_or_an_extension_in_a_backlog_wins_beside_a_second_consumer() {
    for status in ["held", "paid"] {
        let system = Given::new().strict().table("reservations", ["id"]).system();
        let system = system.function(holds, Subscription::all().delay(HOUR));
        with_second_consumer::<HoldEnded>(system).seeds([0]).run(|shop| {
            shop.publish(&SeatsReserved { id: "r-1".into() });
            shop.wait(HOUR / 6);
            match status {
                "held" => shop.publish(&SeatsReserved { id: "r-1".into() }),
                _ => shop.publish(&PaymentReceived { id: "r-1".into() }),
            }
            // The first timer is overdue when it is set, and its event arrives another hour later.
            shop.wait(2 * HOUR - HOUR / 12);
            assert_eq!(shop.item("reservations", "r-1")["status"], status);
            shop.wait(HOUR);
            assert_eq!(shop.item("reservations", "r-1")["status"] == "expired", status == "held");
        });
    }
}

#[test]
fn a_late_timer_extends_no_hold_and_a_late_event_shortens_none() {
    let (reserved, paid) = (SeatsReserved { id: "r-1".into() }, PaymentReceived { id: "r-1".into() });
    held().wait(HOUR).when(&reserved).when(&paid).then_verdicts(["permanent"]);
    held().wait(HOUR).when(SqsMessage::new(&paid).age(HOUR)).then_applied();
    let late = held().when(SqsMessage::new(&reserved).age(HOUR / 6));
    late.then_has("reservations", "r-1", json!({"ends_at": ENDS_AT}));
}

#[test]
fn an_unpaid_hold_expires() {
    Given::new()
        .strict()
        .table("reservations", ["id"])
        .function(holds)
        .when(&SeatsReserved { id: "r-1".into() })
        .when_timer_fires()
        .then_has("reservations", "r-1", json!({ "status": "expired" }));
}

#[test]
fn a_payment_cancels_the_timer() {
    Given::new()
        .strict()
        .table("reservations", ["id"])
        .function(holds)
        .when(&SeatsReserved { id: "r-1".into() })
        .when(&PaymentReceived { id: "r-1".into() })
        .then_no_timer()
        .then_has("reservations", "r-1", json!({ "status": "paid" }));
}

#[test]
fn a_second_payment_is_quarantined() {
    let given = Given::new().strict().table("reservations", ["id"]);
    let paid = given.function(holds).when(&PaymentReceived { id: "r-1".into() }).then_applied();
    paid.when(&PaymentReceived { id: "r-1".into() }).then_verdicts(["permanent"]);
}

/// The kit filters only by type, so this looks at the event that waits.
#[test]
fn a_repeating_timer_from_before_gets_an_attribute_only_from_its_handler() {
    for sets_attribute in [false, true] {
        let renew = move |event: Message<Tick>| async move {
            let tick = Tick::clone(&event);
            let next =
                if sets_attribute { Emit::new(&tick).attribute("tenant", "acme") } else { Emit::new(&tick) };
            Ok::<_, HandlerError>(Effects::new().schedule("hourly", HOUR, next))
        };
        let system = Given::new()
            .strict()
            .system()
            .function(move |env| env.consumer("ticks", ()).on(renew), ["Tick"]);
        system.seeds([0]).run(|shop| {
            shop.publish(&Tick { id: "m-1".into() });
            shop.wait(3 * HOUR);
            let waiting: serde_json::Value = serde_json::from_str(&shop.kit().timers()[0].body).unwrap();
            assert_eq!(waiting["messageattributes"] == "tenant", sets_attribute);
        });
    }
}

fn system() -> System {
    Given::new()
        .strict()
        .table("reservations", ["id"])
        .system()
        .function(holds, Subscription::all())
}

#[test]
fn a_payment_counts_also_if_it_overtakes_its_hold() {
    system().crash_at_every_request().run(|shop| {
        shop.publish(&SeatsReserved { id: "r-1".into() });
        shop.publish(&PaymentReceived { id: "r-1".into() });
        shop.wait(Duration::from_secs(3600));
        assert_eq!(shop.item("reservations", "r-1")["status"], "paid");
    });
}

#[test]
fn an_item_without_a_status_is_an_error_and_stays_as_it_is() {
    Given::new()
        .strict()
        .table("reservations", ["id"])
        .put("reservations", json!({ "id": "r-1", "version": 2 }))
        .function(holds)
        .when(&SeatsReserved { id: "r-1".into() })
        .then_transient("it has no `status`")
        .when(&PaymentReceived { id: "r-1".into() })
        .then_transient("it has no `status`")
        .then_item("reservations", ["r-1"], |item| assert!(!item.contains_key("status")));
}

/// The timer of the auction is late, so only the stored deadline refuses a bid.
#[test]
fn a_stored_deadline_refuses_what_has_happened_after_it_and_no_late_delivery() {
    #[derive(Deserialize)]
    struct Auction {
        ends_at: Timestamp,
    }
    async fn bid(
        event: Message<PaymentReceived>,
        reads: Reads,
        auctions: Table,
    ) -> Result<Effects, HandlerError> {
        let Auction { ends_at } = reads.get_item(&auctions, "a").await?.unwrap();
        if event.occurred_at().unwrap_or(event.now()) > ends_at {
            return Ok(Effects::new());
        }
        Ok(Effects::new().apply(auctions.item("a").set("winner", &event.id)))
    }
    let wire = |env: &Env| env.consumer("bids", env.table("AUCTIONS_TABLE", ["id"])).on(bid);
    let auction = json!({"id": "a", "ends_at": "2027-01-15T08:01:00Z"});
    let given = Given::new().strict().table("auctions", ["id"]).put("auctions", auction);
    given.system().function(wire, Subscription::all()).run(|run| {
        run.publish(&PaymentReceived { id: "in time".into() });
        run.hold_back(Duration::from_secs(100));
        run.publish(&PaymentReceived { id: "late".into() });
        run.settle();
        assert_eq!(run.item("auctions", "a")["winner"], "in time");
    });
}
