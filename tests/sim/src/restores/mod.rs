//! Restores the tables of one service to an earlier moment, while inbox, outbox, timers, other services and the provider keep
//! their state.
//!
//! * The [`shop`] is restored once or twice during a run, with its faults.
//! * The [`VIEWS`] are restored at the end. They have the other kinds of effect, and the FIFO queues.
//! * The [`desk`] is restored after the run. Its handlers and its API can make a redo differ from the first commit.
//! * [`operator`] follows `docs/how-to/restore.md`, and [`audit`] checks the shop.

pub(crate) mod audit;
pub(crate) mod beats;
pub(crate) mod desk;
mod operator;
pub(crate) mod shop;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::Update;
use jiff::Timestamp;
use oncebox::consumer::Builder;
use oncebox::dynamodb::{Item, Store};
use oncebox_testing::{item, number, text};
use tokio::time::sleep;

use crate::audit::{Finding, integer, since_start, string};
use crate::handlers::App;
use crate::mutants::Mutant;
use crate::topology::Subscriber;
use crate::world::{World, lock, pause};
use operator::Operator;
use shop::{Stock, stock_id};

/// The consumers that emit nothing, and share no item with one that does.
const VIEWS: [Subscriber; 5] =
    [Subscriber::Status, Subscriber::Archive, Subscriber::Mail, Subscriber::Balance, Subscriber::Statement];
/// Longer than an invocation and its late requests.
pub(crate) const UNTIL_QUIET: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Restores {
    pub(crate) count: AtomicU64,
    /// The setting `RESTORE_SPAN` of each consumer.
    spans: Mutex<BTreeMap<Subscriber, Vec<(Timestamp, Timestamp)>>>,
    is_shop_paused: AtomicBool,
    /// Whether some rows of the shop have no receipt.
    has_old_rows: AtomicBool,
    /// What people have added to the stock of each account.
    filled: Mutex<BTreeMap<String, u64>>,
    /// The calls whose first request was refused.
    refused: Mutex<BTreeSet<String>>,
    /// The events that have needed an operator without a reason.
    findings: Mutex<Vec<Finding>>,
}

impl Restores {
    pub(crate) fn is_paused(&self, subscriber: Subscriber) -> bool {
        subscriber == Subscriber::Shop && self.is_shop_paused.load(Ordering::Relaxed)
    }

    /// Returns a value that changes when a restore deploys the consumer.
    pub(crate) fn deployed(&self, subscriber: Subscriber) -> Option<Timestamp> {
        lock(&self.spans).get(&subscriber)?.last().map(|(_, until)| *until)
    }

    pub(crate) fn configure(&self, builder: Builder<App>, subscriber: Subscriber) -> Builder<App> {
        let spans = lock(&self.spans).get(&subscriber).cloned().unwrap_or_default();
        spans.into_iter().fold(builder, |builder, (from, until)| builder.restore_span(from, until))
    }
}

/// Restores the shop while orders are placed.
pub(crate) async fn restore_shop(world: Arc<World>) {
    let (restores, end) = (&world.restores, world.plan.seconds * 1000 + 60_000);
    let count = fastrand::u64(1..=2);
    for left in (0..count).rev() {
        for _ in 0..4 {
            pause(0..end / 3 / count).await;
            fill_by_hand(&world).await;
        }
        restores.is_shop_paused.store(true, Ordering::Relaxed);
        sleep(UNTIL_QUIET).await;
        let moment = fastrand::u64(0..world.now());
        roll_back(&world, shop::TABLE, "id", moment, |_| true).await;
        if world.mutant == Some(Mutant::NoReceipts) {
            roll_back(&world, "inbox", "pk", moment, |pk| pk.starts_with("shop#")).await;
            restores.is_shop_paused.store(false, Ordering::Relaxed);
            return operator::replay(&world).await;
        }
        if fastrand::u8(..3) == 0 {
            remove_receipts(&world, world.time_at(fastrand::u64(0..world.now())));
        }
        let operator = deploy(&world, &[Subscriber::Shop], moment).await;
        if left > 0 && fastrand::bool() {
            // The second restore begins before the first is finished.
            drop(tokio::time::timeout(Duration::from_secs(2), operator.finish()).await);
            continue;
        }
        futures::join!(operator.finish(), operator.deliver_copies());
        repeat_writes_by_hand(&world).await;
        restores.is_shop_paused.store(false, Ordering::Relaxed);
        sleep(UNTIL_QUIET).await;
        operator.redrive_copies().await;
    }
}

/// Restores the items of the [`VIEWS`], at a time when nothing is on its way.
pub(crate) async fn restore_views(world: &Arc<World>) {
    sleep(UNTIL_QUIET).await;
    let effects = world.tables.stream("effects");
    let moment = since_start(world, effects[fastrand::usize(..effects.len())].written_at);
    let is_restored = |id: &str| {
        let owner = id.split('/').next().unwrap();
        owner == "versioned" || VIEWS.iter().any(|subscriber| subscriber.name() == owner)
    };
    roll_back(world, "effects", "id", moment, is_restored).await;
    roll_back(world, "totals", "id", moment, is_restored).await;
    let first = effects.partition_point(|record| since_start(world, record.written_at) <= moment);
    world.deployments.undo(&VIEWS, first..world.tables.stream("effects").len());
    lock(&world.dry_runs).clear();
    deploy(world, &VIEWS, moment).await.finish().await;
}

/// Deploys the span from `moment` until now.
async fn deploy<'a>(world: &'a Arc<World>, service: &'a [Subscriber], moment: u64) -> Operator<'a> {
    // The next backup is then either of these tables or of the earlier ones.
    let (from, until) = (world.time_at(moment), world.time() + Duration::from_millis(1));
    for subscriber in service {
        let mut spans = lock(&world.restores.spans);
        let spans = spans.entry(*subscriber).or_default();
        spans.retain(|(_, end)| *end <= from);
        spans.push((from, until));
    }
    let earlier = world.restores.count.fetch_add(1, Ordering::Relaxed);
    sleep(Duration::from_secs(1)).await;
    Operator { world, service, backup: from, is_first: earlier == 0 || service == VIEWS }
}

/// Gives the selected items of a table the values that they had at `moment`.
pub(crate) async fn roll_back(world: &World, table: &str, key: &str, moment: u64, is_selected: impl Fn(&str) -> bool) {
    let (mut backup, mut changed) = (BTreeMap::<String, Option<Item>>::new(), BTreeSet::new());
    for record in world.tables.stream(table).into_iter().filter(|record| is_selected(string(&record.keys, key))) {
        let id = string(&record.keys, key).to_owned();
        if since_start(world, record.written_at) <= moment {
            backup.insert(id, record.new_image);
        } else {
            changed.insert(id);
        }
    }
    for id in changed {
        match backup.remove(&id).flatten() {
            Some(old) => world.tables.put_item(table, old),
            None => drop(world.tables.delete_batch(table, vec![item([(key, text(id))])]).await.unwrap()),
        }
    }
}

/// Gives the shop's rows from before `upgrade` the form of the release without receipts. Sales keep theirs, because without
/// one, only the operator's own writes could finish a sale that ends differently.
fn remove_receipts(world: &World, upgrade: Timestamp) {
    world.restores.has_old_rows.store(true, Ordering::Relaxed);
    for mut row in world.tables.items("inbox") {
        let is_old = integer(&row, "processed_at") < upgrade.as_millisecond().unsigned_abs()
            && !row.contains_key("oncebox_restore");
        if is_old && string(&row, "pk").starts_with("shop#") && string(&row, "event_type") != "BalanceMoved" {
            row.remove("oncebox_receipt");
            world.tables.put_item("inbox", row);
        }
    }
}

async fn fill_by_hand(world: &World) {
    let accounts = (1..=world.plan.accounts).map(|account| format!("a{account}"));
    for account in accounts.filter(|account| Stock::of(account) == Stock::FilledByHand) {
        *lock(&world.restores.filled).entry(account).or_default() += 1;
    }
    repeat_writes_by_hand(world).await;
}

/// Adds to each stock what people have brought and the table lacks. Returns whether it has lacked anything.
async fn repeat_writes_by_hand(world: &World) -> bool {
    let (filled, mut has_lacked) = (lock(&world.restores.filled).clone(), false);
    for (account, brought) in filled {
        let stored = world.tables.item(shop::TABLE, [&stock_id(&account)]).map_or(0, |row| integer(&row, "by_hand"));
        if brought > stored {
            let update = Update::builder()
                .table_name(shop::TABLE)
                .key("id", text(stock_id(&account)))
                .update_expression("ADD n :more, by_hand :more")
                .expression_attribute_values(":more", number(brought - stored));
            world.tables.update(update.build().unwrap()).await.unwrap();
            has_lacked = true;
        }
    }
    has_lacked
}
