//! The scenarios, their handlers, and what these leave if they run one at a time.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, Table};
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::operations::MistakeLog;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, SqsBatch};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::Api;
use crate::code::CONSUMER;
use crate::message::{EVENTS, HANDLED, cloud_event};
use crate::mutants::Mutant;
use crate::search::Bounds;
use crate::world::{EFFECTS, INBOX, QUARANTINE};

pub(super) const CART: &str = "cart";
/// The table that has a row for each event in the cart.
const ROWS: &str = "rows";
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a slow handler waits. It is back before the next request of the history.
const SLOW: Duration = Duration::from_millis(30);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    /// The events of each delivery.
    pub(super) batches: [&'static [usize]; 2],
    handler: Handler,
    is_checked: bool,
    mutant: Option<Mutant>,
}

#[derive(Debug, Clone, Copy)]
enum Handler {
    /// Reads the cart, appends its event to the lines, and puts the cart.
    Put { is_folding: bool },
    /// Reads the cart and adds 1 to its count. Also puts an item with the count that it has read.
    Add,
    /// Does the same, but takes that count from a second read, which passes `Reads`.
    AddWithOtherSource,
    /// Does what `Add` does, but reads only with another `Reads`.
    AddWithOtherReads,
    /// Does what `Add` does, but counts a list, to which it adds a row. The cart is the parent.
    AddRow,
    /// Does the same, but the library increments the count. The first two events do not list, so they can share a transaction.
    AddRowsTogether,
    /// Does what `AddRow` does. But until the last delivery, the first event lists without `guarded_by`.
    AddRowByMistake,
    /// Does what `Put` does. The second event only sets an attribute that the struct lacks.
    PutBesideMark { is_folding: bool },
    /// Does what `Add` does, and waits after its read. The second event only adds, so it goes first after a false guard.
    SlowAdd,
    /// Reads the cart of a folding table as a map, and puts it with a new attribute that has the name of its event.
    Mark,
    /// The first event reads the cart twice, and puts an item with the second count. The others change the count and reset it.
    ReadTwice,
    /// Does what `Add` does if the count is 0, which only the filter of a list sees.
    AddIfListed,
    /// Reads the items of the other events, and gives its own a higher count than all of them.
    Outbid,
    /// Gets each event as a request, and does what `Put` does.
    Api(Api),
}

/// An event that a process has acknowledged, or whose request it has answered without the advice to repeat it.
pub(super) struct Answer {
    pub(super) event: usize,
    /// The body of the response to a request.
    pub(super) response: Option<String>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Cart {
    id: String,
    pub(super) lines: Vec<String>,
    count: usize,
}

impl Scenario {
    pub(crate) fn all(mutant: Option<Mutant>) -> Vec<Self> {
        let handlers = [
            Handler::Put { is_folding: false },
            Handler::Put { is_folding: true },
            Handler::Add,
            Handler::AddWithOtherSource,
            Handler::SlowAdd,
        ];
        // One event each, two that can fold, and a copy of the first of these two.
        let batches: [[&[usize]; 2]; 3] = [[&[0], &[1]], [&[0, 1], &[2]], [&[0, 1], &[0]]];
        let deliveries = batches.into_iter().flat_map(|batches| handlers.map(|handler| (batches, handler)));
        let deliveries = deliveries.chain([([&[0][..], &[1, 2]], Handler::ReadTwice)]);
        let beside_mark = [false, true].map(|is_folding| Handler::PutBesideMark { is_folding });
        let deliveries =
            deliveries.chain(batches[..2].iter().flat_map(|batches| beside_mark.map(|handler| (*batches, handler))));
        // Two keys, two copies of one request, and a copy that can come after a later request.
        let requests: [[&[usize]; 2]; 3] = [[&[0], &[1]], [&[0], &[0]], [&[0, 1], &[0]]];
        let requests = requests.into_iter().flat_map(|batches| Api::ALL.map(|api| (batches, Handler::Api(api))));
        let requests = requests.chain([([&[0][..], &[0]], Handler::Api(Api::EndsOffer))]);
        let either = Vec::from_iter(deliveries.chain(requests));

        // No guard covers a new attribute, so the other process has only a copy.
        let unchecked = [([&[0, 1][..], &[0]], Handler::Mark), ([&[0, 1], &[2]], Handler::AddIfListed)];
        let checked = [
            Handler::Outbid,
            Handler::AddWithOtherReads,
            Handler::AddRow,
            Handler::AddRowsTogether,
            Handler::AddRowByMistake,
        ];
        let checked = batches.into_iter().flat_map(|batches| checked.map(|handler| (batches, handler)));
        let scenario = |is_checked| move |(batches, handler)| Self { batches, handler, is_checked, mutant };
        let unchecked = either.iter().copied().chain(unchecked).map(scenario(false));
        unchecked.chain(either.iter().copied().chain(checked).map(scenario(true))).collect()
    }

    /// Returns how many interruptions and faults a history can have. An interruption counts as two steps.
    pub(super) fn limits(self, bounds: &Bounds) -> (usize, usize) {
        // A value needs so many to change between two reads, and to return before the commit.
        const FOR_RETURN: usize = 3;
        match (self.handler, bounds.depth / 2) {
            (Handler::ReadTwice, ..FOR_RETURN) => (FOR_RETURN, 0),
            (_, interruptions) => (interruptions, bounds.faults),
        }
    }

    /// Creates the tables. A cart that is missing would be guarded as a whole, so some handlers begin with one.
    pub(super) fn store(self) -> MemoryStore {
        let store = MemoryStore::new().table(EFFECTS, ["id"]).table(ROWS, ["id", "event"]);
        if matches!(
            self.handler,
            Handler::Mark
                | Handler::PutBesideMark { .. }
                | Handler::ReadTwice
                | Handler::AddIfListed
                | Handler::AddRowsTogether
        ) {
            store.put_value(EFFECTS, Cart::new(CART, 0));
        }
        store
    }

    /// Returns whether the cart has the attribute of each of these events, if the handler adds one.
    pub(super) fn has_marks(self, store: &MemoryStore, events: &[usize]) -> bool {
        let is_marked = |event: &usize| store.item(EFFECTS, [CART]).unwrap().contains_key(EVENTS[*event]);
        match self.handler {
            Handler::Mark => events.iter().all(is_marked),
            Handler::PutBesideMark { .. } => is_marked(&1),
            _ => true,
        }
    }

    /// Gives events to a new process. The processes 0 and 1 overlap, and a later one gets all events again.
    pub(super) async fn start(self, process: usize, events: Vec<usize>, database: Database) -> Vec<Answer> {
        let log = MistakeLog::new();
        log.allow(match (self.mutant, self.handler) {
            (Some(Mutant::NoGuards), _) => "unguarded-put",
            (Some(Mutant::NoStops), _) => "unchecked-read",
            _ => "",
        });
        let database = database.with_mistake_log(&log);
        if let Handler::Api(api) = self.handler {
            return api
                .request(process, &events, self.own_reads(&database), self.table(EFFECTS, ["id"]), database)
                .await;
        }
        let receives = if process < self.batches.len() { 1 } else { 2 };
        let acknowledged = self.deliver(&events, receives, database).await;
        acknowledged.into_iter().map(|event| Answer { event, response: None }).collect()
    }

    /// Returns the `Reads` that replaces that of each run in the mutant. It remembers nothing of an unchecked table.
    fn own_reads(self, database: &Database) -> Option<Reads> {
        (self.mutant == Some(Mutant::NoGuards)).then(|| Reads::new(database.clone()))
    }

    fn table<const N: usize>(self, name: &str, keys: [&str; N]) -> Table {
        let table = Table::new(name, keys);
        if self.is_checked && self.mutant != Some(Mutant::NoGuards) { table } else { table.unchecked() }
    }

    /// Delivers a batch, and returns the events that the consumer acknowledges.
    fn deliver(self, events: &[usize], receives: u32, database: Database) -> impl Future<Output = Vec<usize>> + use<> {
        let add = |batch: SqsBatch, event: &usize| {
            let batch = batch.record(EVENTS[*event], &cloud_event(*event).to_string());
            batch.receive_count(receives).sent_at(database.now())
        };
        let (batch, events) = (events.iter().fold(SqsBatch::standard(CONSUMER), add).to_json(), events.to_vec());
        let own_reads = self.own_reads(&database);
        let other = Reads::new(database.clone());
        let handle = move |event: Message<Value>, reads: Reads| {
            self.handle(event, own_reads.clone().unwrap_or(reads), other.clone())
        };
        let consumer = Consumer::new(CONSUMER, database.clone()).inbox(INBOX).quarantine(QUARANTINE);
        let consumer = consumer.on_type(HANDLED, handle).build().unwrap();
        async move {
            let results = consumer.process(&batch, Deadline::after(database.now(), TIMEOUT)).await.unwrap();
            events.into_iter().zip(results).filter(|(_, result)| !result.is_retried()).map(|(event, _)| event).collect()
        }
    }

    async fn handle(self, event: Message<Value>, reads: Reads, other: Reads) -> Result<Effects, HandlerError> {
        let carts = self.table(EFFECTS, ["id"]);
        let carts = if matches!(
            self.handler,
            Handler::Put { is_folding: true } | Handler::PutBesideMark { is_folding: true }
        ) {
            carts.folding()
        } else {
            carts
        };
        let read = async |reads: &Reads| {
            Ok::<_, HandlerError>(reads.get_item(&carts, CART).await?.unwrap_or_else(|| Cart::new(CART, 0)))
        };
        let add = || Effects::new().apply(carts.item(CART).add("count", 1).or_create());
        let add_and_note = |cart: Cart| add().apply(carts.replace(Cart::new(event.id(), cart.count)));
        Ok(match self.handler {
            Handler::PutBesideMark { .. } if event.id() == EVENTS[1] => {
                Effects::new().apply(carts.item(CART).set(event.id(), true))
            }
            Handler::Put { .. } | Handler::PutBesideMark { .. } | Handler::Api(_) => {
                let mut cart = read(&reads).await?;
                cart.lines.push(event.id().to_owned());
                Effects::new().apply(carts.put(&cart))
            }
            Handler::Add => add_and_note(read(&reads).await?),
            Handler::AddWithOtherSource => {
                read(&reads).await?;
                add_and_note(read(&other).await?)
            }
            Handler::AddWithOtherReads => add_and_note(read(&other).await?),
            Handler::AddRow | Handler::AddRowByMistake => {
                let plain = self.table(ROWS, ["id", "event"]);
                let rows = plain.guarded_by(&carts, "count");
                let is_mistaken = matches!(self.handler, Handler::AddRowByMistake)
                    && event.id() == EVENTS[0]
                    && event.receive_count() == 1;
                let listed: Vec<IgnoredAny> = reads.all(if is_mistaken { &plain } else { &rows }.list(CART)).await?;
                add_and_note(Cart::new(CART, listed.len()))
                    .apply(rows.insert(json!({ "id": CART, "event": event.id() })))
            }
            Handler::AddRowsTogether => {
                let rows = self.table(ROWS, ["id", "event"]).guarded_by(&carts, "count");
                let insert = Effects::new().apply(rows.insert(json!({ "id": CART, "event": event.id() })));
                if event.id() != EVENTS[2] {
                    return Ok(insert);
                }
                let listed: Vec<IgnoredAny> = reads.all(rows.list(CART)).await?;
                insert.apply(carts.replace(Cart::new(event.id(), listed.len())))
            }
            Handler::SlowAdd if event.id() == EVENTS[1] => {
                tokio::time::sleep(SLOW).await;
                add()
            }
            Handler::SlowAdd => {
                let cart = read(&reads).await?;
                tokio::time::sleep(SLOW).await;
                add_and_note(cart)
            }
            Handler::ReadTwice if event.id() == EVENTS[0] => {
                read(&reads).await?;
                let note = Cart::new(event.id(), read(&reads).await?.count);
                Effects::new().apply(carts.item(CART)).apply(carts.replace(note))
            }
            Handler::ReadTwice => {
                Effects::new().apply(carts.item(CART).set("count", usize::from(event.id() == EVENTS[1])))
            }
            Handler::AddIfListed => {
                let unused = reads.all::<IgnoredAny>(carts.list(CART).filter(|cart: Cart| cart.count == 0)).await?;
                if unused.is_empty() { Effects::new() } else { add_and_note(Cart::new(CART, 0)) }
            }
            Handler::Outbid => {
                let mut highest = 0;
                for other in EVENTS.iter().filter(|other| **other != event.id()) {
                    let bid: Option<Cart> = reads.get_item(&carts, other).await?;
                    highest = highest.max(bid.map_or(0, |bid| bid.count));
                }
                Effects::new().apply(carts.replace(Cart::new(event.id(), highest + 1)))
            }
            Handler::Mark => {
                let mut cart: Value = reads.get_item(&carts, CART).await?.unwrap();
                cart[event.id()] = true.into();
                Effects::new().apply(carts.clone().folding().put(&cart))
            }
        })
    }

    /// Returns the items after these events, in the order of their keys.
    pub(super) fn one_at_a_time(self, events: &[usize]) -> Vec<Cart> {
        let names = events.iter().map(|event| EVENTS[*event]);
        let mut items = match self.handler {
            Handler::Put { .. } | Handler::PutBesideMark { .. } | Handler::Api(_) => {
                let only_marks = |id: &str| matches!(self.handler, Handler::PutBesideMark { .. }) && id == EVENTS[1];
                vec![Cart {
                    lines: names.filter(|id| !only_marks(id)).map(str::to_owned).collect(),
                    ..Cart::new(CART, 0)
                }]
            }
            Handler::Add
            | Handler::AddWithOtherSource
            | Handler::AddWithOtherReads
            | Handler::AddRow
            | Handler::AddRowByMistake
            | Handler::SlowAdd => {
                let only_adds = |id: &str| matches!(self.handler, Handler::SlowAdd) && id == EVENTS[1];
                let counts = names.chain([CART]).zip(0..).filter(|(id, _)| !only_adds(id));
                counts.map(|(id, count)| Cart::new(id, count)).collect()
            }
            Handler::AddRowsTogether => {
                let counts = names.chain([CART]).zip(0..).filter(|(id, _)| [EVENTS[2], CART].contains(id));
                counts.map(|(id, count)| Cart::new(id, count)).collect()
            }
            Handler::AddIfListed => {
                names.take(1).chain([CART]).zip(0..).map(|(id, count)| Cart::new(id, count)).collect()
            }
            Handler::Outbid => names.zip(1..).map(|(id, count)| Cart::new(id, count)).collect(),
            Handler::Mark => vec![Cart::new(CART, 0)],
            Handler::ReadTwice => {
                let before_reader = events.iter().take_while(|event| **event != 0).last();
                let last_writer = events.iter().rfind(|event| **event != 0);
                let count_after = |writer| usize::from(writer == Some(&1));
                vec![Cart::new(EVENTS[0], count_after(before_reader)), Cart::new(CART, count_after(last_writer))]
            }
        };
        items.sort_by(|one, other| one.id.cmp(&other.id));
        items
    }
}

impl Cart {
    pub(super) fn new(id: &str, count: usize) -> Self {
        Self { id: id.to_owned(), lines: Vec::new(), count }
    }
}

impl Display for Scenario {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let [first, second] =
            self.batches.map(|batch| Vec::from_iter(batch.iter().map(|event| EVENTS[*event])).join(" and "));
        let tables = if self.is_checked { "checked" } else { "unchecked" };
        let handler = match self.handler {
            Handler::Put { is_folding: false } => "read and put",
            Handler::Put { is_folding: true } => "read and put in a folding table",
            Handler::Add => "read and add",
            Handler::AddWithOtherSource => "read, read without Reads, and add",
            Handler::AddWithOtherReads => "read with another Reads, and add",
            Handler::AddRow => "list with guarded_by, and add a row",
            Handler::AddRowsTogether => "add rows in one transaction, beside a list",
            Handler::AddRowByMistake => "list without guarded_by until a deployment, and add a row",
            Handler::PutBesideMark { is_folding: false } => "read and put, beside a new attribute",
            Handler::PutBesideMark { is_folding: true } => "read and put in a folding table, beside a new attribute",
            Handler::SlowAdd => "read, wait and add, beside an addition",
            Handler::Mark => "read a map and put a new attribute",
            Handler::ReadTwice => "read twice, beside a value that returns",
            Handler::AddIfListed => "list with a filter, and add",
            Handler::Outbid => "read other items, and put",
            Handler::Api(api) => {
                return write!(f, "overlapping requests for {first} and for {second}, {tables}, {api}");
            }
        };
        write!(f, "overlapping deliveries of {first} and of {second}, {tables}, {handler}")
    }
}
