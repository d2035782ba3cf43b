//! The handlers of the scenarios in which many events write one item.

use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use oncebox::consumer::HandlerError;
use oncebox::decode::{self, Decoder};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::{Envelope, Message};
use oncebox_testing::{number, text};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::events::{BalanceMoved, OrderBilled, OrderInvoiced};

/// How a handler changes the number `n` of its account. Its reads are `unchecked`, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    /// Adds 1 with a typed write.
    Typed,
    /// Adds 1 with the SDK's update.
    Sdk,
    /// Reads it, and sets it on the condition that it is unchanged.
    ReadThenSet,
    /// Reads it, and takes 1 with a floor. Emits `OrderBilled`, or `OrderInvoiced` if it is sold out.
    Sale,
    /// Reads the whole item, adds 1 to its field, and puts it without a condition.
    ReadThenPut,
    /// The same with a table whose writes all fold.
    FoldedPut,
    /// Reads it, and adds 1 without a floor unless it has reached a limit.
    ReadThenAdd,
    /// Adds 1, and also to one of 20 subtotals.
    Subtotals,
    /// Adds 1, and moves the timer of the account.
    Timer,
    /// Replaces the item with a typed put, without reading it.
    Put,
    /// The same with the SDK's put.
    SdkPut,
    /// Waits 150 ms, and adds 1. Every tenth event reads it first. The others also count themselves and their retries.
    BesideSlowReader,
    /// Only reads it, and inserts an item of its own.
    OnlyRead {
        /// Whether it reads through a checked table.
        is_checked: bool,
    },
    /// Inserts a row whose parent it is, so that the library adds 1.
    Row {
        /// Whether it lists rows first.
        lists: bool,
    },
    /// Leaves the account alone, and takes 1 with a floor from three of so many articles.
    Order(u64),
    /// The same after reading each of the three.
    ReadThenOrder(u64),
    /// Leaves the account alone, and moves money between two others. Without funds, the event is stale.
    Transfer(Bank),
    /// The same with the SDK's updates, which do not fold.
    SdkTransfer(Bank),
}

/// The accounts between which money moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bank {
    pub(crate) accounts: u64,
    /// How many of a hundred transfers ask for more than the bank has.
    pub(crate) unfunded_percent: u64,
}

impl Bank {
    /// The first balance of each account, which lasts for all funded transfers.
    pub(crate) const BALANCE: i64 = 1_000_000;

    /// Draws the payer, the payee and the amount of a transfer.
    pub(crate) fn transfer(self, name: &str) -> (String, String, i64) {
        let mut random = random_of(name);
        let payer = random.u64(..self.accounts);
        let payee = (payer + random.u64(1..self.accounts)) % self.accounts;
        let is_funded = random.u64(..100) >= self.unfunded_percent;
        (article(payer), article(payee), if is_funded { random.i64(1..=9) } else { 2 * Self::BALANCE })
    }
}

/// How many articles an order has.
pub(crate) const ARTICLES_PER_ORDER: u64 = 3;
const SLOW_HANDLER: Duration = Duration::from_millis(150);

#[derive(Deserialize)]
struct Account {
    n: u64,
}

#[derive(Serialize, Deserialize)]
struct WholeAccount {
    id: String,
    n: u64,
    last: String,
}

/// Reads a message with one CloudEvent in each line.
pub(crate) fn several_events() -> Decoder {
    decode::with(|message| Ok(message.body().lines().map(Envelope::parse).collect::<Result<Vec<_>, _>>()?))
}

pub(crate) fn article(number: u64) -> String {
    format!("article-{number}")
}

/// Returns a generator that is the same in every run of an event's handler.
fn random_of(event: &str) -> fastrand::Rng {
    fastrand::Rng::with_seed(event.bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())))
}

fn articles_of(order: &str, articles: u64) -> Vec<String> {
    let drawn = random_of(order).choose_multiple(0..articles, ARTICLES_PER_ORDER as usize);
    drawn.into_iter().map(article).collect()
}

pub(crate) async fn write(writes: Writes, event: Message<BalanceMoved>, reads: Reads) -> Result<Effects, HandlerError> {
    let (accounts, fact) = (Table::new("effects", ["id"]).unchecked(), &event.0);
    let account = accounts.item(&fact.account).or_create();
    let read =
        async || Ok::<_, HandlerError>(reads.get_item::<Account>(&accounts, &fact.account).await?.map(|found| found.n));
    let whole = |n| WholeAccount { id: fact.account.clone(), n, last: fact.name.clone() };
    Ok(match writes {
        Writes::ReadThenPut | Writes::FoldedPut => {
            let accounts = if writes == Writes::FoldedPut { accounts.clone().folding() } else { accounts.clone() };
            let before: Option<WholeAccount> = reads.get_item(&accounts, &fact.account).await?;
            Effects::new().apply(accounts.put(whole(before.map_or(0, |before| before.n) + 1)))
        }
        Writes::ReadThenAdd if read().await? == Some(u64::MAX) => Effects::new(),
        Writes::ReadThenAdd => Effects::new().apply(account.add("n", 1)),
        Writes::Subtotals => {
            let part = fact.name.bytes().fold(0, |hash, byte| (hash * 31 + u32::from(byte)) % 1_000_003) % 20;
            Effects::new()
                .apply(account.add("n", 1))
                .apply(accounts.item(format!("part-{part}")).add("n", 1).or_create())
        }
        Writes::Timer => {
            let idle = BalanceMoved(fact.clone());
            Effects::new().apply(account.add("n", 1)).schedule("idle", Duration::from_secs(86_400), idle)
        }
        Writes::BesideSlowReader if fact.name.ends_with('0') => {
            read().await?;
            tokio::time::sleep(SLOW_HANDLER).await;
            Effects::new().apply(account.add("n", 1))
        }
        Writes::BesideSlowReader => {
            tokio::time::sleep(SLOW_HANDLER).await;
            Effects::new().apply(account.add("n", 1).add("neighbours", 1).add("retries", event.receive_count() - 1))
        }
        Writes::Order(articles) | Writes::ReadThenOrder(articles) => {
            let mut effects = Effects::new();
            for id in articles_of(&fact.name, articles) {
                if matches!(writes, Writes::ReadThenOrder(_)) {
                    reads.get_item::<Account>(&accounts, &id).await?;
                }
                effects = effects.apply(accounts.item(&id).subtract("n", 1).leaving_at_least(0));
            }
            effects
        }
        Writes::Transfer(bank) => {
            let (payer, payee, amount) = bank.transfer(&fact.name);
            let debit = accounts.item(payer).subtract("n", amount).leaving_at_least(0);
            Effects::new().apply_or(debit, OnConditionFailed::Stale).apply(accounts.item(payee).add("n", amount))
        }
        Writes::SdkTransfer(bank) => {
            let (payer, payee, amount) = bank.transfer(&fact.name);
            let update = |id| {
                let update = Update::builder().table_name("effects").key("id", text(id));
                update.expression_attribute_values(":amount", number(amount))
            };
            let debit = update(payer).update_expression("SET n = n - :amount").condition_expression("n >= :amount");
            let debit = TransactWriteItem::builder().update(debit.build()?).build();
            let credit = update(payee).update_expression("ADD n :amount").build()?;
            Effects::new().write_or(debit, OnConditionFailed::Stale).update(credit)
        }
        Writes::OnlyRead { is_checked } => {
            let shared = if is_checked { accounts.checked() } else { accounts.clone() };
            let n = reads.get_item::<Account>(&shared, &fact.account).await?.map_or(0, |account| account.n);
            Effects::new().apply(accounts.insert(WholeAccount { id: fact.name.clone(), ..whole(n) }))
        }
        Writes::Row { lists } => {
            let rows = Table::new("listed", ["id", "line"]).guarded_by(&accounts, "n");
            if lists {
                reads.all::<IgnoredAny>(rows.list(&fact.account).begins_with(&fact.name)).await?;
            }
            Effects::new().apply(rows.insert(json!({ "id": fact.account, "line": fact.name }))).apply(account)
        }
        Writes::Put => Effects::new().apply(accounts.replace(whole(0))),
        Writes::SdkPut => {
            let put =
                Put::builder().table_name("effects").set_item(Some(oncebox::dynamodb::to_item(&whole(0))?)).build()?;
            Effects::new().write(TransactWriteItem::builder().put(put).build())
        }
        Writes::Typed => Effects::new().apply(account.add("n", 1)),
        Writes::Sdk => {
            let update = Update::builder().table_name("effects").key("id", text(&fact.account));
            let update = update.update_expression("ADD n :one").expression_attribute_values(":one", number(1));
            Effects::new().update(update.build()?)
        }
        Writes::ReadThenSet => {
            let before = read().await?;
            Effects::new().apply(account.set("n", before.unwrap_or_default() + 1).if_eq("n", before))
        }
        Writes::Sale if read().await? == Some(0) => Effects::new().emit(OrderInvoiced(fact.clone())),
        Writes::Sale => {
            Effects::new().apply(account.subtract("n", 1).leaving_at_least(0)).emit(OrderBilled(fact.clone()))
        }
    })
}
