//! Mistakes that show only if one handler commits between two requests of another.

use oncebox::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::tests::{assert_has, failure};
use super::{Run, Subscription, System};
use crate::Given;

#[derive(Clone, Serialize, Deserialize)]
struct Asked {
    id: String,
    job: String,
}
oncebox::event!(Asked = "Asked", aggregate "Job", id id);

#[derive(Serialize, Deserialize)]
struct SoldOut {
    id: String,
}
oncebox::event!(SoldOut = "SoldOut", aggregate "Article", id id);

#[derive(Deserialize)]
struct Amount {
    amount: i64,
}

fn asked(job: &str) -> Asked {
    Asked { id: "j-1".into(), job: job.into() }
}

async fn amount(reads: &Reads, amounts: &Table, id: &str) -> Result<i64, HandlerError> {
    Ok(reads.get_item::<Amount>(amounts, id).await?.map_or(0, |item| item.amount))
}

/// Sums some accounts, or moves 10 from the last but one of them to the last.
fn bank(accounts: usize, has_checks: bool) -> System {
    let handle = move |event: Message<Asked>, reads: Reads, amounts: Table| async move {
        let (from, to) = ((accounts - 1).to_string(), accounts.to_string());
        let moved = Effects::new().apply(amounts.item(&from).subtract("amount", 10));
        let moved = moved.apply(amounts.item(&to).add("amount", 10));
        Ok::<_, HandlerError>(match &*event.job {
            "move" => moved,
            "read and move" if amount(&reads, &amounts, &from).await? > 0 => moved,
            "ask to move" => Effects::new().emit(asked("move")),
            _ => {
                let (mut sum, summed) = (0, if has_checks { amounts.clone() } else { amounts.unchecked() });
                for id in (1..=accounts).map(|account| account.to_string()) {
                    sum += amount(&reads, &summed, &id).await?;
                }
                Effects::new().apply(amounts.item("sum").set("amount", sum).or_create())
            }
        })
    };
    let put = |given: Given, account: usize| given.put("amounts", json!({ "id": account.to_string(), "amount": 100 }));
    let given = (1..=accounts).fold(Given::new().table("amounts", ["id"]), put);
    let wire = move |env: &'static Env| env.consumer("bank", env.table("AMOUNTS_TABLE", ["id"])).on(handle);
    given.system().function(wire, Subscription::all())
}

#[test]
fn a_sum_beside_a_transfer_is_wrong_unless_its_items_are_checked() {
    for accounts in [2, 5] {
        for transfer in ["move", "read and move", "ask to move"] {
            for jobs in [["sum", transfer], [transfer, "sum"]] {
                let test = |run: &mut Run| {
                    jobs.iter().for_each(|job| run.publish(&asked(job)));
                    run.settle();
                    assert_eq!(run.item("amounts", "sum")["amount"], 100 * accounts, "the sum is wrong");
                };
                assert_has(&failure(&bank(accounts, false), test), &["the sum is wrong"]);
                let paused = failure(&bank(accounts, false).seeds(110..150), test);
                assert_has(&paused, &[&format!("each handler pauses after its request {}", accounts - 1)]);
                bank(accounts, true).run(test);
            }
        }
    }
}

#[test]
fn an_event_that_depends_on_an_unchecked_number_with_a_floor_is_missed() {
    let shop = |stock: i64, has_floor: bool| {
        let sell = move |_: Message<Asked>, reads: Reads, amounts: Table| async move {
            let left = amount(&reads, &amounts.unchecked(), "stock").await?;
            let take = amounts.item("stock").subtract("amount", 1);
            let take = Effects::new().apply(if has_floor { take.leaving_at_least(0) } else { take });
            Ok::<_, HandlerError>(match left {
                0 => Effects::new(),
                1 => take.emit(SoldOut { id: "stock".into() }),
                _ => take,
            })
        };
        let given = Given::new().table("amounts", ["id"]).put("amounts", json!({ "id": "stock", "amount": stock }));
        let wire = move |env: &'static Env| env.consumer("shop", env.table("AMOUNTS_TABLE", ["id"])).on(sell);
        given.system().function(wire, ["Asked"])
    };
    for (stock, orders) in [(2, 2), (3, 10), (10, 10), (21, 21)] {
        let test = |run: &mut Run| {
            (0..orders).for_each(|_| run.publish(&asked("sell")));
            run.settle();
            assert_eq!(run.events::<SoldOut>().len(), 1, "one SoldOut");
        };
        assert_has(&failure(&shop(stock, true), test), &["one SoldOut"]);
        if stock < 10 {
            shop(stock, false).run(test);
        }
    }
}

#[test]
fn handlers_pause_only_where_messages_can_overlap() {
    let runs = |jobs: &[&str]| {
        let mut runs = 0;
        bank(2, true).run(|run| {
            runs += 1;
            jobs.iter().for_each(|job| run.publish(&asked(job)));
        });
        runs
    };
    // Three orders, one for each message, and ten random ones. Each gap between two requests adds two. A consumer that
    // can make calls also reads the pending call before its commit.
    assert_eq!([runs(&["sum"]), runs(&["move", "move"]), runs(&["sum", "move"])], [14, 17, 21]);
}
