use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox_testing::Given;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct Moved {
    id: String,
    city: String,
    at: Timestamp,
}
oncebox::event!(Moved = "Moved", aggregate "Customer", id id);

#[derive(Serialize, Deserialize)]
struct Customer {
    id: String,
    address: Address,
}

#[derive(Serialize, Deserialize)]
struct Address {
    city: String,
    /// Events can arrive in any order. If two can have the same time, compare a version instead.
    changed_at: Option<Timestamp>,
    /// What other programs store in an address, such as `verified_by`. A new address has none of it.
    #[serde(flatten)]
    rest: Rest,
}

async fn relocate(event: Message<Moved>, reads: Reads, customers: Table) -> Result<Effects, HandlerError> {
    let mut customer: Customer = reads.require(&customers, &event.id).await?;
    if customer.address.changed_at < Some(event.at) {
        customer.address =
            Address { city: event.city.clone(), changed_at: Some(event.at), rest: Rest::default() };
    }
    Ok(Effects::new().apply(customers.put(&customer)))
}

#[test]
fn the_later_move_counts_in_every_order_and_a_new_address_is_not_verified() {
    let customer = |address| json!({"id": "c", "address": address, "since": "2020-01-01T00:00:00.000Z"});
    Given::new()
        .table("customers", ["id"])
        .put("customers", customer(json!({"city": "Bonn", "verified_by": "post"})))
        .system()
        .function(|env| env.consumer("moves", Table::new("customers", ["id"])).on(relocate), ["Moved"])
        .run(|shop| {
            for (city, at) in [("Ulm", "2027-01-02T00:00:00Z"), ("Kiel", "2027-01-01T00:00:00Z")] {
                shop.publish(&Moved { id: "c".into(), city: city.into(), at: at.parse().unwrap() });
            }
            shop.settle();
            let moved = json!({"city": "Ulm", "changed_at": "2027-01-02T00:00:00Z"});
            assert_eq!(shop.item("customers", "c"), customer(moved));
        });
}

#[derive(Serialize, Deserialize)]
struct PageViewed {
    path: String,
}
oncebox::event!(PageViewed = "PageViewed", aggregate "Page", id path);

async fn count_view(view: Message<PageViewed>, pages: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(pages.item(&view.path).add("views", 1).or_create()))
}

#[test]
fn a_counter_starts_from_nothing_and_counts_each_event_once() {
    let view = || PageViewed { path: "/".into() };
    Given::new()
        .strict()
        .table("pages", ["path"])
        .function(|env| env.consumer("views", Table::new("pages", ["path"])).on(count_view))
        .when(&view())
        .redelivered()
        .when(&view())
        .then_has("pages", "/", json!({"views": 2}));
}
