mod manual;

use std::collections::BTreeSet;
use std::time::Duration;

use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{
    Fault, Given, HttpRequest, ProviderResult, SqsMessage, Subscription, System,
};
use serde_json::{Value, json};
use tickets::events::{Area, HoldEnded, ReservationPaid, SeatsHeld, SeatsReserved, SoldOut};
use tickets::{inventory, mail, payments, reserve};

const HOLD: Duration = Duration::from_secs(900);

#[test]
fn the_whole_chain() {
    shop(3).crash_at_every_request().run(|shop| {
        let response = shop.request(reserve, post("key-1", order(2)));
        let response: Value = response.json().unwrap();
        let id = response["reservation_id"].as_str().unwrap();
        shop.send("payments", webhook(id));
        shop.wait(2 * HOLD);
        assert!(shop.events::<HoldEnded>().is_empty());
        assert_eq!(shop.item("reservations", id)["status"], "paid");
        assert_eq!(shop.item("concerts", "c-1")["available"], 1);
        assert_eq!(shop.item("accounts", "org-1")["balance_cents"], 9000);
        // After a crash around the call, an operator must ask the provider whether it got the mail.
        let unsure = shop.quarantined();
        assert!(unsure.iter().all(|mail| mail.reason == Reason::Unknown));
        let mails = shop.provider("MAIL").requests().len();
        assert!(mails == 1 || (mails == 0 && !unsure.is_empty()));
    });
}

#[test]
fn a_payment_that_races_the_end_of_its_hold_keeps_the_seats_or_is_refunded() {
    let mut statuses = BTreeSet::new();
    shop(3).crash_at_every_request().run(|shop| {
        let response: Value = shop
            .request(reserve, post("key-1", order(2)))
            .json()
            .unwrap();
        let id = response["reservation_id"].as_str().unwrap();
        shop.settle();
        shop.hold_back(HOLD);
        shop.send("payments", webhook(id));
        shop.race(reserve, [post("key-2", order(2))]);
        shop.settle();

        let status = shop.item("reservations", id)["status"].to_string();
        let is_paid = status == r#""paid""#;
        let is_credited = shop.item("accounts", "org-1")["balance_cents"] == 9000;
        let quarantined = shop.quarantined();
        let is_refunded = quarantined.iter().any(|one| one.detail.contains("refund"));
        assert_eq!((is_credited, is_refunded), (is_paid, !is_paid));
        let reservations = shop.items("reservations");
        let has_seats = |one: &&Value| one["status"] == "paid" || one["status"] == "held";
        let taken = 2 * reservations.iter().filter(has_seats).count();
        assert_eq!(shop.item("concerts", "c-1")["available"], 3 - taken);
        statuses.insert(status);
    });
    assert_eq!(statuses.len(), 2, "{statuses:?}");
}

#[test]
fn paid_seats_stay_sold_beside_a_second_consumer_of_the_timer() {
    let count = async |_: Message<HoldEnded>, counts: Table| {
        Ok(Effects::new().apply(counts.item("holds").add("ended", 1).or_create()))
    };
    let counter = move |env: &Env| {
        let counts = env.table("COUNTS_TABLE", ["id"]);
        env.consumer("counter", counts).on(count)
    };
    let backlog = Duration::from_hours(1);
    tables(3)
        .table("counts", ["id"])
        .system()
        .function(inventory, Subscription::all().delay(backlog))
        .function(payments, Subscription::none())
        .function(counter, ["HoldEnded"])
        .run(|shop| {
            let response = shop.request(reserve, post("key-1", order(2)));
            let response: Value = response.json().unwrap();
            let id = response["reservation_id"].as_str().unwrap();
            shop.wait(backlog + 2 * HOLD);
            shop.send("payments", webhook(id));
            shop.wait(2 * backlog);
            assert_eq!(shop.item("counts", "holds")["ended"], 1);
            assert_eq!(shop.item("reservations", id)["status"], "paid");
            assert_eq!(shop.item("concerts", "c-1")["available"], 1);
        });
}

/// The functions and subscriptions of `template.yaml`.
fn shop(available: u32) -> System {
    tables(available)
        .system()
        .function(inventory, Subscription::all())
        .function(payments, Subscription::none())
        .function(mail, Subscription::all())
}

fn tables(available: u32) -> Given {
    Given::new()
        .strict()
        .table("concerts", ["concert_id"])
        .table("reservations", ["reservation_id"])
        .table("accounts", ["account_id"])
        .setting("MAIL_URL", "https://mail.test")
        .put("concerts", concert(available))
}

fn concert(available: u32) -> Value {
    json!({ "concert_id": "c-1", "organiser_id": "org-1", "available": available })
}

fn post(key: &str, order: Value) -> HttpRequest {
    HttpRequest::post("/reservations", order).key(key)
}

fn order(quantity: u32) -> Value {
    json!({
        "concert_id": "c-1",
        "customer": { "name": "Ada", "email": "ada@example.com" },
        "seats": { "quantity": quantity, "area": { "seated": { "block": "B" } } },
    })
}

fn webhook(reference: &str) -> SqsMessage {
    charged("evt_1", "ch_1", 9000, reference)
}

fn charged(event_id: &str, charge_id: &str, amount: u64, reference: &str) -> SqsMessage {
    let body = json!({
        "id": event_id, "type": "charge.succeeded", "created": 1_800_000_000,
        "data": { "object": { "id": charge_id, "amount": amount, "reference": reference } },
    });
    SqsMessage::body(body.to_string())
}

/// The tables with the reservation `r-1` of two seats.
fn with_reservation(available: u32, status: &str) -> Given {
    let mut reservation = order(2);
    reservation["reservation_id"] = json!("r-1");
    reservation["status"] = json!(status);
    tables(available).put("reservations", reservation)
}

fn reserved() -> SeatsReserved {
    SeatsReserved {
        reservation_id: "r-1".into(),
        order: serde_json::from_value(order(2)).unwrap(),
    }
}

#[test]
fn the_last_seats_are_held_once_and_return_if_nobody_pays() {
    shop(3).run(|shop| {
        shop.request(reserve, post("key-1", order(2)));
        shop.request(reserve, post("key-2", order(2)));
        shop.wait(HOLD / 2);
        assert_eq!(shop.item("concerts", "c-1")["available"], 1);
        assert_eq!(shop.events::<SoldOut>().len(), 1);
        shop.wait(HOLD);
        assert_eq!(shop.item("concerts", "c-1")["available"], 3);
    });
}

#[test]
fn a_retry_of_the_client_reserves_once() {
    tables(3)
        .producer_function(reserve)
        .with_fault(Fault::ResponseLost)
        .when_requested(post("key-1", order(2)))
        .then_emitted(|event: &SeatsReserved, _| {
            assert!(matches!(&event.order.seats.area, Area::Seated { block } if block == "B"));
        })
        .when_requested(post("key-1", order(2)))
        .then_status(201)
        .then_nothing_written();
}

#[test]
fn invalid_requests_are_refused() {
    let for_concert = |id: &str| {
        let mut order = order(2);
        order["concert_id"] = json!(id);
        order
    };
    shop(3).run(|shop| {
        for (key, body, status) in [
            ("", order(2), 400),
            ("key-1", order(0), 400),
            ("key-1", json!({ "concert_id": "c-1" }), 400),
            ("key-1", for_concert("c-9"), 404),
            ("key-1", for_concert(""), 400),
            ("key-1", order(2), 201),
            ("key-1", order(1), 422),
        ] {
            assert_eq!(shop.request(reserve, post(key, body)).status(), status);
        }
        assert_eq!(shop.items("reservations").len(), 1);
    });
}

#[test]
fn an_invalid_quantity_is_named() {
    for quantity in [json!(-2), json!(0), json!(1.5), json!(u64::MAX)] {
        let mut order = order(2);
        order["seats"]["quantity"] = quantity;
        let api = tables(3)
            .producer_function(reserve)
            .when_requested(post("key-1", order))
            .then_status(400)
            .then_nothing_written();
        assert!(api.body()["detail"].to_string().contains("quantity"));
    }
}

#[test]
fn seats_are_held_once() {
    with_reservation(3, "reserved")
        .function(inventory)
        .when(&reserved())
        .then_emitted(|held: &SeatsHeld, _| assert_eq!(held.expires_at, 1_800_000_900))
        .redelivered()
        .then_duplicate()
        .then_has("concerts", "c-1", json!({ "available": 1 }));
}

#[test]
fn the_loser_of_a_race_is_sold_out() {
    with_reservation(2, "reserved")
        .function(inventory)
        .before_commit(|tables| tables.put_value("concerts", concert(1)))
        .when(&reserved())
        .then_emitted(|_: &SoldOut, _| ())
        .then_has("reservations", "r-1", json!({ "status": "sold_out" }));
}

#[test]
fn a_reservation_does_not_check_its_concert() {
    tables(3)
        .producer_function(reserve)
        .before_commit(|tables| tables.put_value("concerts", json!({ "concert_id": "c-1" })))
        .when_requested(post("key-1", order(2)))
        .then_status(201);
}

#[test]
fn a_payment_goes_to_the_organiser_at_its_commit() {
    let sold = json!({ "concert_id": "c-1", "organiser_id": "org-2" });
    with_reservation(3, "held")
        .function(payments)
        .before_commit(move |tables| tables.put_value("concerts", &sold))
        .when(webhook("r-1"))
        .then_has("accounts", "org-2", json!({ "balance_cents": 9000 }))
        .then_no_item("accounts", ["org-1"]);
}

#[test]
fn each_charge_is_credited_once_whatever_the_ids_of_its_events() {
    shop(4).run(|shop| {
        let [first, second] = ["key-1", "key-2"].map(|key| {
            let response: Value = shop.request(reserve, post(key, order(2))).json().unwrap();
            response["reservation_id"].as_str().unwrap().to_owned()
        });
        shop.send("payments", charged("evt_1", "ch_1", 9000, &first));
        shop.send("payments", charged("evt_2", "ch_1", 9000, &first));
        shop.wait(HOLD / 4);
        assert_eq!(shop.item("accounts", "org-1")["balance_cents"], 9000);
        assert!(shop.quarantined().is_empty());

        shop.send("payments", charged("evt_3", "ch_2", 9000, &second));
        shop.wait(HOLD / 4);
        assert_eq!(shop.item("accounts", "org-1")["balance_cents"], 18_000);
    });
}

#[test]
fn a_payment_of_nothing_pays_no_seats() {
    with_reservation(2, "held")
        .function(payments)
        .when(charged("evt_1", "ch_1", 0, "r-1"))
        .then_quarantined(Reason::Permanent, "amount 0")
        .then_has("reservations", "r-1", json!({ "status": "held" }));
}

#[test]
fn a_late_payment_needs_a_person() {
    with_reservation(2, "expired")
        .function(payments)
        .when(webhook("r-1"))
        .then_quarantined(Reason::Permanent, "refund");
}

#[test]
fn a_payment_for_something_unknown_is_retried_and_credits_nobody() {
    let reservation = json!({
        "reservation_id": "r-1", "concert_id": "c-9", "status": "held",
        "customer": order(2)["customer"], "seats": order(2)["seats"],
    });
    for (reference, table) in [("r-1", "concerts"), ("r-9", "reservations")] {
        tables(2)
            .put("reservations", &reservation)
            .function(payments)
            .when(webhook(reference))
            .then_transient(&format!("{table:?} does not exist"))
            .then_nothing_written();
    }
}

#[test]
fn an_unpaid_reservation_expires() {
    with_reservation(2, "reserved")
        .function(inventory)
        .when(&reserved())
        .then_scheduled("unpaid", |_: &HoldEnded, delay| assert_eq!(delay, HOLD))
        .when_timer_fires()
        .then_has("reservations", "r-1", json!({ "status": "expired" }))
        .then_has("concerts", "c-1", json!({ "available": 2 }));
}

#[test]
fn a_mail_is_not_sent_twice() {
    let test = tables(0).function(mail).timeout(Duration::from_secs(30));
    let provider = test.kit().provider("MAIL");
    provider.on_send(ProviderResult::ResponseLost);
    test.when(&ReservationPaid {
        reservation_id: "r-1".into(),
        email: "ada@example.com".into(),
    })
    .then_quarantined(Reason::Unknown, "lost")
    .redelivered();
    assert_eq!(provider.requests().len(), 1);
}

#[test]
fn a_concert_without_an_organiser_takes_no_reservation() {
    for concert in [
        json!({ "concert_id": "c-1", "version": 2 }),
        json!({ "concert_id": "c-1", "available": 3, "organiser_id": null }),
        json!({ "concert_id": "c-1", "available": 3, "organiser_id": "" }),
    ] {
        tables(3)
            .put("concerts", concert)
            .producer_function(reserve)
            .when_requested(post("key-1", order(2)))
            .then_status(404)
            .then_nothing_written();
    }
}

#[test]
fn a_balance_is_ignored_and_a_charge_without_a_reference_needs_a_person() {
    let webhook = |kind: &str, object: Value| {
        let body = json!({
            "id": "evt_1", "type": kind, "created": 1_800_000_000, "data": { "object": object },
        });
        SqsMessage::body(body.to_string())
    };
    let charge = json!({ "id": "ch_1", "amount": 9000, "reference": null });
    tables(3)
        .function(payments)
        .when(webhook("balance.available", json!({ "available": [] })))
        .then_unhandled()
        .then_retried([])
        .when(webhook("charge.succeeded", charge))
        .then_quarantined(Reason::Malformed, "reference");
}
