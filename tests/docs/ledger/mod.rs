//! The second service of examples/ledger/README.md.

mod book_order;
mod show_balance;

use oncebox_testing::{Given, HttpRequest, SqsMessage};
use serde_json::{Value, json};

#[test]
fn the_route_shows_what_the_consumer_has_booked() {
    let order = json!({ "order_id": "o-1", "account_id": "a-1", "amount_cents": 450 });
    let system = Given::new().strict().table("accounts", ["account_id"]).system();
    system
        .function(book_order::book_order, ["OrderPlaced"])
        .crash_at_every_request()
        .run(|ledger| {
            let request = || HttpRequest::get("/accounts/a-1");
            assert_eq!(ledger.request(show_balance::show_balance, request()).status(), 404);

            ledger.publish(SqsMessage::json("OrderPlaced", &order.to_string()));
            ledger.settle();

            let response = ledger.request(show_balance::show_balance, request());
            assert_eq!(response.json::<Value>().unwrap(), json!({ "balance_cents": -450 }));
        });
}
