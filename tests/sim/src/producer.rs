//! The API that places orders, and its clients, which try again until an order exists.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox::event::Emit;
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::{CommitError, Transaction};
use oncebox_testing::{item, number, text};

use crate::events::{BalanceMoved, Fact, OrderPlaced, Poison};
use crate::functions;
use crate::lambda::run;
use crate::naive;
use crate::plan::{Plan, Target};
use crate::requests;
use crate::sns_attributes::TENANTS;
use crate::timers::{Command, Sender};
use crate::topology::Topic;
use crate::world::{World, pause};

pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(10);

/// An order, which follows from its number, so that every attempt is the same.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) fact: Fact,
    /// The first of its movements on the account, and how many there are.
    first_move: u64,
    moves: u64,
}

/// Places the orders of one account, one after the other.
pub(crate) async fn place_orders(world: Arc<World>, account: u64) {
    let orders = world.plan.orders_of(account);
    let interval = world.plan.seconds * 1000 / orders;
    let mut next_move = 1;
    for number in 1..=orders {
        let due = (number - 1) * interval + fastrand::u64(0..interval.max(1));
        tokio::time::sleep(Duration::from_millis(due.saturating_sub(world.now()))).await;
        let order = Order::new(&world.plan, account, number, next_move);
        next_move += order.moves;
        if let Some(route) = requests::Route::of(&world, &order) {
            requests::send_copies(&world, route, &order).await;
            continue;
        }
        while run(&world, Target::Api, API_TIMEOUT, place(&world, &order)).await != Some(true) {
            pause(100..5_000).await;
        }
    }
}

/// Returns whether the order exists.
async fn place(world: &Arc<World>, order: &Order) -> bool {
    if world.mutant.is_some_and(|mutant| mutant.replaces_producer()) {
        return naive::place(world, order).await;
    }
    let (outbox, mut transaction) = (functions::outbox(world), order.with_timer(world));
    if order.is_idempotent_request() {
        let key = order.fact.name.parse().unwrap();
        transaction = transaction.idempotent(IdempotentRequest::new("orders", &order.fact.account, &key, ""));
    }
    match outbox.commit(transaction).await {
        Ok(_) | Err(CommitError::ConditionFailed { .. } | CommitError::AlreadyCommitted { .. }) => true,
        Err(_) => false,
    }
}

impl Order {
    fn new(plan: &Plan, account: u64, number: u64, first_move: u64) -> Self {
        let poison = match (account * plan.orders + number) % 97 {
            13 => Poison::Refused,
            31 => Poison::Rejected,
            53 if plan.has_deadly_orders => Poison::Deadly,
            _ => Poison::None,
        };
        let account = format!("a{account}");
        let cents = number % 4 * 100 + 100;
        let fact = Fact { name: format!("{account}-o{number}"), account, cents, poison };
        Self { number, fact, first_move, moves: [1, 0, 2, 0, 1][usize::try_from(number % 5).unwrap()] }
    }

    /// Returns the row of the order, from which the audit learns which events exist.
    pub(crate) fn put(&self) -> Put {
        let row = item([
            ("id", text(&self.fact.name)),
            ("cents", number(self.fact.cents)),
            ("poison", text(format!("{:?}", self.fact.poison))),
            ("first_move", number(self.first_move)),
            ("moves", number(self.moves)),
        ]);
        // An idempotent request needs no condition.
        let condition = (!self.is_idempotent_request()).then(|| "attribute_not_exists(id)".to_owned());
        let put = Put::builder().table_name("orders").set_item(Some(row)).set_condition_expression(condition);
        put.build().unwrap()
    }

    /// Returns topic, sequence and data of each event.
    pub(crate) fn events(&self) -> Vec<(Topic, u64, Fact)> {
        let moves = (self.first_move..self.first_move + self.moves).map(|number| {
            let name = format!("{}-m{number}", self.fact.account);
            (Topic::Ledger, number, Fact { name, poison: Poison::None, ..self.fact.clone() })
        });
        [(Topic::Orders, self.number, self.fact.clone())].into_iter().chain(moves).collect()
    }

    /// Returns the order's transaction, which can also change a timer.
    pub(crate) fn with_timer(&self, world: &World) -> Transaction {
        let command = world.has_timers().then(|| Command::draw(world, Sender::Api, world.version(), &self.fact));
        command.into_iter().flatten().fold(self.transaction(world), Command::add_to_transaction)
    }

    fn transaction(&self, world: &World) -> Transaction {
        let account = item([("id", text(&self.fact.account)), ("cents", number(self.fact.cents))]);
        let account = Put::builder().table_name("accounts").set_item(Some(account)).build().unwrap();
        let action = |put| TransactWriteItem::builder().put(put).build();
        let mut transaction = Transaction::new().write(action(self.put())).write(action(account));
        for (topic, sequence, fact) in self.events() {
            let event =
                if topic == Topic::Orders { Emit::new(&OrderPlaced(fact)) } else { Emit::new(&BalanceMoved(fact)) };
            let tenant = TENANTS[usize::try_from(self.number).unwrap() % TENANTS.len()];
            let event = if world.has_tenants() {
                event.extension("fairgroup", &self.fact.account).attribute("tenant", tenant)
            } else {
                event
            };
            transaction = transaction.emit(event.sequence(sequence));
        }
        transaction
    }

    fn is_idempotent_request(&self) -> bool {
        self.number.is_multiple_of(3)
    }
}
