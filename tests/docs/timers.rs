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
#[derive(Serialize, Deserialize)]
struct RefundDue {
    id: String,
}
oncebox::event!(RefundDue = "RefundDue", aggregate "Reservation", id id);
oncebox::event!(SeatsReserved = "SeatsReserved", aggregate "Reservation", id id);
oncebox::event!(PaymentReceived = "PaymentReceived", aggregate "Reservation", id id);
oncebox::event!(HoldEnded = "HoldEnded", aggregate "Reservation", id id);

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    /// The event `SeatsReserved` has not arrived yet.
    #[default]
    New,
    Held,
    Paid,
    Expired,
}

#[derive(Default, Serialize, Deserialize)]
struct Reservation {
    id: String,
    status: Status,
    ends_at: Option<Timestamp>,
    paid_at: Option<Timestamp>,
}

impl Reservation {
    async fn read(id: &str, reads: &Reads, table: &Table) -> Result<Self, HandlerError> {
        Ok(reads.get_item(table, id).await?.unwrap_or(Self { id: id.into(), ..Self::default() }))
    }

    fn is_held(&self, at: Timestamp) -> bool {
        self.status == Status::Held && Some(at) <= self.ends_at
    }

    fn save(&self, table: &Table) -> Effects {
        let saved = Effects::new().apply(table.put(self));
        match self.ends_at.filter(|_| self.status == Status::Held) {
            Some(ends_at) => saved.schedule("unpaid", ends_at, HoldEnded { id: self.id.clone(), ends_at }),
            None => saved.cancel::<HoldEnded>(&self.id, "unpaid"),
        }
    }

    /// Whichever of reservation and payment arrives second calls this.
    fn decide(mut self, paid_at: Timestamp, table: &Table) -> Effects {
        if !self.is_held(paid_at) {
            return self.save(table).emit(RefundDue { id: self.id });
        }
        self.status = Status::Paid;
        self.save(table)
    }
}

async fn hold(event: Message<SeatsReserved>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let at = event.occurred_at().unwrap_or(event.now());
    let ends_at = Some(at + Duration::from_mins(15));
    let mut reservation = Reservation::read(&event.id, &reads, &table).await?;
    let is_new = reservation.status == Status::New;
    // A second event extends the hold, and can arrive first.
    if !is_new && (!reservation.is_held(at) || reservation.ends_at >= ends_at) {
        return Ok(Effects::new());
    }
    (reservation.status, reservation.ends_at) = (Status::Held, ends_at);
    Ok(match reservation.paid_at {
        Some(paid_at) if is_new => reservation.decide(paid_at, &table),
        _ => reservation.save(&table),
    })
}

async fn pay(event: Message<PaymentReceived>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let at = event.occurred_at().unwrap_or(event.now());
    let mut reservation = Reservation::read(&event.id, &reads, &table).await?;
    if reservation.paid_at.replace(at).is_some() {
        return Err(HandlerError::permanent("the reservation has a second payment"));
    }
    Ok(match reservation.status {
        Status::New => reservation.save(&table),
        _ => reservation.decide(at, &table),
    })
}

async fn expire(event: Message<HoldEnded>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let mut reservation = Reservation::read(&event.id, &reads, &table).await?;
    if reservation.status != Status::Held || reservation.ends_at != Some(event.ends_at) {
        return Ok(Effects::new());
    }
    reservation.status = Status::Expired;
    Ok(reservation.save(&table))
}

fn holds(env: &Env) -> impl Function {
    let table = env.table("RESERVATIONS_TABLE", ["id"]);
    env.consumer("holds", table).on(hold).on(pay).on(expire).ignore(["RefundDue"])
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
            assert_eq!(shop.events::<RefundDue>().len(), usize::from(status == "paid" && found == "expired"));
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
    held()
        .wait(HOUR)
        .when(&reserved)
        .when(&paid)
        .then_emitted(|refund: &RefundDue, _| assert_eq!(refund.id, "r-1"));
    let punctual = held().wait(HOUR).when(SqsMessage::new(&paid).age(HOUR));
    punctual.then_has("reservations", "r-1", json!({"status": "paid"}));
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
fn a_late_payment_is_refunded_once_in_any_order_of_events() {
    system().run(|shop| {
        shop.publish(&SeatsReserved { id: "r-1".into() });
        shop.hold_back(HOUR);
        shop.publish(&PaymentReceived { id: "r-1".into() });
        shop.wait(HOUR);
        assert_eq!(shop.item("reservations", "r-1")["status"], "expired");
        assert_eq!(shop.events::<RefundDue>().len(), 1);
    });
}

#[test]
fn a_payment_that_overtakes_its_reservation_after_an_outage_is_judged_by_its_own_time() {
    for (minutes, status, refunds) in [(14, "paid", 0), (60, "expired", 1)] {
        system().seeds([0, 1]).run(|shop| {
            let paid = SqsMessage::new(&PaymentReceived { id: "r-1".into() });
            shop.publish(paid.age(3 * HOUR - Duration::from_mins(minutes)));
            shop.wait(Duration::ZERO);
            shop.publish(SqsMessage::new(&SeatsReserved { id: "r-1".into() }).age(3 * HOUR));
            shop.wait(HOUR);
            assert_eq!(shop.item("reservations", "r-1")["status"], status);
            assert_eq!(shop.events::<RefundDue>().len(), refunds);
        });
    }
}

/// The changelog's step keeps such rows.
#[test]
fn a_reservation_that_is_paid_without_a_time_stays_paid_and_its_second_payment_is_refunded() {
    let given = Given::new().strict().table("reservations", ["id"]);
    given
        .put("reservations", json!({"id": "r-1", "status": "paid"}))
        .function(holds)
        .when(&SeatsReserved { id: "r-1".into() })
        .when(&PaymentReceived { id: "r-1".into() })
        .then_emitted(|refund: &RefundDue, _| assert_eq!(refund.id, "r-1"))
        .then_has("reservations", "r-1", json!({"status": "paid"}));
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
