//! The handlers. Each effect names its event, so that the audit needs none of the library's tables.

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_sdk_dynamodb::types::Update;
use futures::future::Either;
use oncebox::call::{CallError, ClientCall};
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::{Item, Table};
use oncebox::effect::{Change, Effects, Insert, Upsert, UpsertNext};
use oncebox::event::{Emit, Message};
use oncebox::http::{HttpCall, Method, OnUnknown, Request};
use oncebox_testing::{item, number, text};
use tokio::sync::Notify;

use crate::clients;
use crate::events::{self, BalanceMoved, Fact, OrderBilled, OrderBilled2, OrderInvoiced, OrderPlaced, Poison};
use crate::plan::{Failure, Target};
use crate::provider::{KEY_LIFETIME, REFUSES_IN_BODY};
use crate::timers::{Command, Sender};
use crate::topology::Subscriber;
use crate::world::{World, lock, pause};

type Result<T> = std::result::Result<T, HandlerError>;

/// The beginnings of accounts whose HTTP calls have an idempotency key, have none, or go to a provider that never fails.
pub(crate) const WITH_KEY: &str = "a";
pub(crate) const WITHOUT_KEY: &str = "keyless";
pub(crate) const HEALTHY: &str = "healthy";

/// The state of a consumer function.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) world: Arc<World>,
    pub(crate) subscriber: Subscriber,
    /// The version of the function.
    pub(crate) version: u32,
    /// Whether the handlers only answer a dry run, which has no faults.
    pub(crate) is_dry_run: bool,
    /// Stops the process.
    pub(crate) killed: Arc<Notify>,
}

impl App {
    /// Returns effects that count the event in the one item of this subscriber.
    fn total(&self) -> Effects {
        let add = Table::new("totals", ["id"]).item(self.subscriber.name()).add("n", 1).leaving_at_least(1).or_create();
        self.world.has_totals().then_some(add).into_iter().fold(Effects::new(), Effects::apply)
    }

    /// Adds what this subscriber does with a timer for an order.
    fn with_timer(&self, effects: Effects, sender: Sender, order: &Fact) -> Effects {
        Command::draw(&self.world, sender, self.version, order).into_iter().fold(effects, Command::add_to_effects)
    }

    /// Remembers that a handler has received the event, and fails if the plan says so.
    async fn receive(&self, fact: &Fact) -> Result<()> {
        if self.is_dry_run {
            return Ok(());
        }
        lock(&self.world.handled).insert((self.subscriber, fact.name.clone()));
        match (fact.poison, self.subscriber) {
            (Poison::Refused, Subscriber::Billing) if !self.world.is_repaired.load(Ordering::Relaxed) => {
                return Err(HandlerError::permanent("the order is refused"));
            }
            (Poison::Deadly, Subscriber::Archive) => {
                self.killed.notify_one();
                pending::<()>().await;
            }
            _ => {}
        }
        match self.world.failure(Target::Consumer(self.subscriber)) {
            Some(Failure::Refuses) => return Err(HandlerError::transient("a dependency is down")),
            Some(Failure::IsSlow) => pause(1_000..20_000).await,
            _ => {}
        }
        Ok(())
    }
}

/// Returns the key of an effect, which begins with the subscriber.
pub(crate) fn key(subscriber: Subscriber, id: &str) -> Item {
    item([("id", text(format!("{}/{id}", subscriber.name())))])
}

/// Counts the event in an item.
pub(crate) fn count(subscriber: Subscriber, id: &str, fact: &Fact) -> Update {
    Update::builder()
        .table_name("effects")
        .set_key(Some(key(subscriber, id)))
        .update_expression("SET fact = :fact, cents = :cents ADD n :one")
        .expression_attribute_values(":fact", text(&fact.name))
        .expression_attribute_values(":cents", number(fact.cents))
        .expression_attribute_values(":one", number(1))
        .build()
        .unwrap()
}

/// Returns the key of the item that several subscribers change, which exists from the beginning.
pub(crate) fn shared_key(account: &str) -> Item {
    item([("id", text(format!("shared/{account}")))])
}

/// Returns the key of the item in which several subscribers keep a version each.
fn versioned_key(fact: &Fact) -> Item {
    item([("id", text(format!("versioned/{}", fact.account)))])
}

/// Counts the event in the shared item of its account.
fn change(subscriber: Subscriber, fact: &Fact) -> Change {
    let change = Change::once("effects", shared_key(&fact.account)).add("n", number(1));
    let change = change.set("subscriber", text(subscriber.name()));
    change.set("fact", text(&fact.name)).set("cents", number(fact.cents))
}

/// Returns `Effects` for every second order, and `Change` for the others. Each version swaps the two.
pub(crate) async fn bill(event: Message<OrderPlaced>, app: App) -> Result<Either<Effects, Change>> {
    app.receive(&event.0).await?;
    // Until all processes of receipts have the new version, some cannot read this event.
    let billed = match app.version {
        1 => Emit::new(&OrderBilled(event.0.clone())),
        2 => Emit::new(&OrderBilled2(event.0.clone())),
        _ => Emit::new(&OrderInvoiced(event.0.clone())),
    };
    Ok(if (events::number(&event.0.name) + u64::from(app.version)).is_multiple_of(2) {
        let effects = app.total().update(count(app.subscriber, &event.0.name, &event.0)).emit(billed);
        Either::Left(app.with_timer(effects, Sender::Billing, &event.0))
    } else {
        Either::Right(change(app.subscriber, &event.0).emit(billed))
    })
}

pub(crate) async fn update_status(event: Message<OrderPlaced>, app: App) -> Result<Upsert> {
    app.receive(&event.0).await?;
    let upsert = Upsert::if_newer("effects", versioned_key(&event.0), event.sequence().unwrap());
    let upsert = upsert.version_attribute(app.subscriber.name()).set("subscriber", text(app.subscriber.name()));
    Ok(upsert.set("fact", text(&event.0.name)).set("cents", number(event.0.cents)))
}

pub(crate) async fn archive(event: Message<OrderPlaced>, app: App) -> Result<Either<Effects, Insert>> {
    app.receive(&event.0).await?;
    if app.version == 2 {
        return Ok(Either::Left(Effects::new().update(count(app.subscriber, &event.0.name, &event.0))));
    }
    let mut archived = key(app.subscriber, &event.0.name);
    archived.extend(item([("fact", text(&event.0.name)), ("cents", number(event.0.cents))]));
    Ok(Either::Right(Insert::once("effects", ["id"], archived)))
}

pub(crate) async fn call_provider(event: Message<OrderPlaced>, app: App) -> Result<HttpCall> {
    app.receive(&event.0).await?;
    let request =
        Request::with_encoded_path(Method::POST, format!("/?{REFUSES_IN_BODY}")).segment(app.subscriber.name());
    let request = request.body(event.0.name.as_str());
    let lifetime = Duration::from_millis(KEY_LIFETIME);
    let call = match event.0.account.trim_end_matches(char::is_numeric) {
        WITHOUT_KEY => HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([429, 503]),
        HEALTHY => HttpCall::idempotent(request, lifetime).provider(HEALTHY),
        _ => HttpCall::idempotent(request, lifetime),
    };
    let call = call.check_response(|response| match response.body() {
        b"busy" => Err(CallError::not_executed("the provider is busy")),
        _ => Ok(()),
    });
    Ok(call.then(move |_response, _reads| {
        let effects = Effects::new().update(count(app.subscriber, &event.0.name, &event.0));
        ready(Ok(app.with_timer(effects, Sender::Payment, &event.0)))
    }))
}

pub(crate) async fn send_mail(event: Message<OrderPlaced>, app: App) -> Result<ClientCall> {
    app.receive(&event.0).await?;
    Ok(clients::mail(Arc::clone(&app.world), event.0.name.clone()).then(move |_response, _reads| {
        let update = count(app.subscriber, &event.0.name, &event.0);
        async move { Ok(Effects::new().update(update)) }
    }))
}

pub(crate) async fn write_receipt<E: AsRef<Fact>>(event: Message<E>, app: App) -> Result<Either<Effects, Change>> {
    let fact = E::as_ref(&event);
    app.receive(fact).await?;
    Ok(match app.version {
        2 => Either::Left(Effects::new().update(count(app.subscriber, &fact.name, fact))),
        _ => Either::Right(change(app.subscriber, fact)),
    })
}

pub(crate) async fn update_balance(event: Message<BalanceMoved>, app: App) -> Result<UpsertNext> {
    app.receive(&event.0).await?;
    let next = Upsert::next("effects", versioned_key(&event.0), event.sequence().unwrap());
    let next = next.version_attribute(app.subscriber.name()).set("subscriber", text(app.subscriber.name()));
    Ok(next.set("fact", text(&event.0.name)).set("cents", number(event.0.cents)).add("n", number(1)))
}

pub(crate) async fn add_to_statement(event: Message<BalanceMoved>, app: App) -> Result<Effects> {
    app.receive(&event.0).await?;
    Ok(app.total().update(count(app.subscriber, &event.0.account, &event.0)))
}
