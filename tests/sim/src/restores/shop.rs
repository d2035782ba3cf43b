//! The service that is restored while it runs. What its handlers decide depends on the order of its events.
//!
//! | Event | Handler |
//! |---|---|
//! | `OrderPlaced`, and billing's event | A saga: the later of the two emits `Shipped`. Billing's event can also add to the stock. |
//! | `BalanceMoved` | A sale: it takes from the stock, emits `Sold` and sets a timer, or it emits `SoldOut`. |
//! | `Tick` | A chain of timers. |
//! | `Beat` | A timer that repeats at fixed times, which the first order starts. |
//! | `Shipped` | A call with a key, with its second key, or without one. |

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use oncebox::consumer::{Builder, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::{Event, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response, Transport, TransportError};
use serde::Deserialize;

use super::beats;
use crate::clients::has_no_key;
use crate::events::{
    BalanceMoved, Fact, OrderBilled, OrderBilled2, OrderExpired, OrderInvoiced, OrderPlaced, Poison, Shipped, Sold,
    SoldOut, Tick, number,
};
use crate::handlers::App;
use crate::provider::{KEY_LIFETIME, ProviderApi};
use crate::topology::Subscriber;
use crate::world::{World, lock};

type Result<T> = std::result::Result<T, HandlerError>;

pub(crate) const TABLE: &str = "shop";
/// The timers of one chain. A tick has the number of those after it in `cents`.
const TICKS: u64 = 3;
const TICK: Duration = Duration::from_secs(20);
/// After this time, a sale adds or removes `unchecked`, so that restores cross such deployments.
const CHECKED_MILLIS: u64 = 150_000;

/// What else happens to the stock of an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stock {
    OnlyEvents,
    /// People add to it, and a restore loses that.
    FilledByHand,
    /// A refusal is written too, so it is redone, and can then find what came just after it.
    RecordsRefusals,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Row {
    n: i64,
}

impl Stock {
    pub(super) fn of(account: &str) -> Self {
        [Self::FilledByHand, Self::OnlyEvents, Self::RecordsRefusals][account[1..].parse::<usize>().unwrap() % 3]
    }
}

fn table() -> Table {
    Table::new(TABLE, ["id"])
}

pub(super) fn stock_id(account: &str) -> String {
    format!("stock/{account}")
}

/// Returns the item that counts the effects of an event.
pub(super) fn counter_id(event_type: &str, fact: &Fact) -> String {
    format!("{event_type}/{}/{}", fact.name, fact.cents)
}

/// Returns whether billing's event for this order adds one to the stock.
pub(super) fn fills_stock(fact: &Fact) -> bool {
    number(&fact.name).is_multiple_of(2)
}

pub(super) fn count<E: Event + AsRef<Fact>>(event: &Message<E>) -> Effects {
    Effects::new().apply(table().item(counter_id(E::TYPE, E::as_ref(event))).add("n", 1).or_create())
}

/// Returns the data for an event of the shop, which every topic and handler accepts.
fn own(fact: &Fact) -> Fact {
    Fact { poison: Poison::None, ..fact.clone() }
}

pub(crate) fn wire(builder: Builder<App>, world: &Arc<World>) -> Builder<App> {
    let provider = Provider::new("pending-calls", "https://provider.test", Arc::new(BusyAtFirst(Arc::clone(world))));
    builder
        .http(provider.unwrap())
        .ignore([OrderExpired::TYPE, Sold::TYPE, SoldOut::TYPE])
        .on(join::<OrderPlaced>)
        .on(join::<OrderBilled>)
        .on(join::<OrderBilled2>)
        .on(join::<OrderInvoiced>)
        .on(sell)
        .on(tick)
        .on(beats::beat)
        .on(ship)
}

async fn join<E: Event + AsRef<Fact>>(event: Message<E>, reads: Reads, app: App) -> Result<Effects> {
    let fact = E::as_ref(&event);
    let saga = format!("saga/{}", fact.name);
    let Row { n } = reads.get_item(&table(), &saga).await?.unwrap_or_default();
    let mut effects = count(&event).apply(table().item(&saga).set("n", n + 1).or_create());
    if E::TYPE != OrderPlaced::TYPE && fills_stock(fact) {
        effects = effects.apply(table().item(stock_id(&fact.account)).add("n", 1).or_create());
    }
    if E::TYPE == OrderPlaced::TYPE && fact.name == beats::FIRST_ORDER {
        effects = beats::set_next(effects, &app.world, 0, app.world.time_at(0));
    }
    Ok(if n == 1 { effects.emit(Shipped(own(fact))) } else { effects })
}

async fn sell(event: Message<BalanceMoved>, reads: Reads, app: App) -> Result<Effects> {
    let (fact, stock) = (&event.0, stock_id(&event.0.account));
    let is_checked = (app.world.now() / CHECKED_MILLIS).is_multiple_of(2);
    let Row { n } =
        reads.get_item(&if is_checked { table() } else { table().unchecked() }, &stock).await?.unwrap_or_default();
    if n < 1 {
        let effects = if Stock::of(&fact.account) == Stock::RecordsRefusals { count(&event) } else { Effects::new() };
        return Ok(effects.emit(SoldOut(own(fact))));
    }
    let effects = count(&event).apply(table().item(&stock).subtract("n", 1).leaving_at_least(0));
    Ok(effects.emit(Sold(own(fact))).schedule(&fact.name, TICK, Tick(Fact { cents: TICKS - 1, ..own(fact) })))
}

async fn tick(event: Message<Tick>) -> Result<Effects> {
    let next = event.0.cents.checked_sub(1).map(|cents| Tick(Fact { cents, ..event.0.clone() }));
    Ok(next.into_iter().fold(count(&event), |effects, next| effects.schedule(&event.0.name, TICK, next)))
}

async fn ship(event: Message<Shipped>) -> Result<HttpCall> {
    let request = Request::post("/shop").body(event.0.name.as_str());
    let call = if has_no_key(Subscriber::Shop, &event.0.name) {
        HttpCall::not_idempotent(request, OnUnknown::Quarantine)
    } else {
        HttpCall::idempotent(request, Duration::from_millis(KEY_LIFETIME))
    };
    Ok(call.not_executed_status([429, 503]).then(move |_response, _reads| ready(Ok(count(&event)))))
}

/// Refuses the first request for every third order, so that its call starts again with another key.
#[derive(Debug)]
struct BusyAtFirst(Arc<World>);

impl Transport for BusyAtFirst {
    fn send(
        &self,
        request: reqwest::Request,
        max_body: usize,
    ) -> BoxFuture<'_, std::result::Result<Response, TransportError>> {
        let name = str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap();
        if number(name).is_multiple_of(3) && lock(&self.0.restores.refused).insert(name.to_owned()) {
            return Box::pin(ready(Ok(Response::new(429, ""))));
        }
        Box::pin(async move { ProviderApi(Arc::clone(&self.0)).send(request, max_body).await })
    }
}
