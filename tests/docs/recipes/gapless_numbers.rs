//! The recipe "Number without gaps" of docs/how-to/tables.md.

use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct OrderPaid {
    order_id: String,
}
oncebox::event!(OrderPaid = "OrderPaid", aggregate "Order", id order_id);

#[derive(Clone)]
struct App {
    counters: Table,
    invoices: Table,
}

#[derive(Deserialize)]
struct Counter {
    last: u64,
}

#[derive(Serialize, Deserialize)]
struct Invoice {
    order_id: String,
    number: u64,
}

async fn issue(paid: Message<OrderPaid>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    let earlier: Option<Invoice> = reads.get_item(&app.invoices, &paid.order_id).await?;
    if earlier.is_some() {
        return Ok(Effects::new());
    }

    let counter: Option<Counter> = reads.get_item(&app.counters, "invoices").await?;
    let number = counter.map_or(1, |counter| counter.last + 1);
    Ok(Effects::new()
        .apply(app.counters.item("invoices").add("last", 1))
        .apply(app.invoices.insert(&Invoice { order_id: paid.order_id.clone(), number })))
}

fn invoicing(env: &Env) -> impl Function {
    let counters = env.table("COUNTERS_TABLE", ["id"]);
    let invoices = env.table("INVOICES_TABLE", ["order_id"]);
    env.consumer("invoicing", App { counters, invoices }).on(issue)
}

fn system() -> System {
    Given::new()
        .strict()
        .table("counters", ["id"])
        .table("invoices", ["order_id"])
        .system()
        .function(invoicing, Subscription::all())
}

/// Delivers one event for each of these orders at the same time, and returns the numbers of all invoices.
fn numbers_after(run: &mut Run, orders: &[&str]) -> Vec<u64> {
    for &order in orders {
        run.publish(&OrderPaid { order_id: order.into() });
    }
    run.settle();

    let mut numbers = Vec::from_iter(run.items("invoices").iter().map(|row| row["number"].as_u64().unwrap()));
    numbers.sort_unstable();
    assert_eq!(run.item("counters", "invoices")["last"], numbers.len());
    numbers
}

#[test]
fn concurrent_orders_get_one_number_each_even_if_they_are_paid_twice() {
    system().run(|run| {
        assert_eq!(numbers_after(run, &["o-1", "o-2", "o-1", "o-3"]), [1, 2, 3]);
        assert_eq!(numbers_after(run, &["o-2", "o-4", "o-5"]), [1, 2, 3, 4, 5]);
    });
}

#[test]
fn a_crash_neither_skips_nor_repeats_a_number() {
    system()
        .crash_at_every_request()
        .run(|run| assert_eq!(numbers_after(run, &["o-1", "o-2"]), [1, 2]));
}
