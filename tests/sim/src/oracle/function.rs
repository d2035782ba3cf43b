//! The consumer of the generated handlers, which is wired as a user wires it.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Delete, Put, TransactWriteItem, Update};
use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};
use jiff::{SignedDuration, Timestamp};
use oncebox::call::{CallError, ClientCall};
use oncebox::config::Reader;
use oncebox::consumer::{Consumer, Verdict};
use oncebox::decode;
use oncebox::dynamodb::{self, CancelCode, Database, Item, Page, Query, Store, StoreError, Write, WriteError};
use oncebox::effect::{self, Insert, Upsert};
use oncebox::event::Envelope;
use oncebox::operations::{EnvParts, Wired};
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{ScriptedTransport, aws_config, number};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::SUBSCRIBER;
use super::case::{CALL_TYPE, Case, EVENT_TYPE, SOURCE};
use super::compare::{event_of, is_commit};
use super::handler::{
    self, Action, Call, Change, Condition, DELAY, Effect, Method, Note, OnFalse, Place, Shape, Tables, Task,
};
use super::observed::Invocation;
use super::row::{
    ACCOUNTS, Decimal, Field, Flat, HEAD, INDEX, Key, LINES, Numbers, Plain, Row, Status, TAGS, TOTALS, convert,
    from_item, parse, to_attribute, to_item,
};
use crate::functions::{MAX_CLOCK_ERROR, MAX_RECEIVES, timeout};
use crate::latency::{self, about};
use crate::network::Network;
use crate::provider::KEY_LIFETIME;
use crate::sqs::{self, QueueClient};
use crate::topology::Topic;
use crate::world::{TIMERS, World, lock, millis};

oncebox::event!(Note = "Noted", aggregate "Thing", id about);

/// Parts of the errors with which an event is retried because of its own writes.
const REFUSALS: [&str; 3] = ["a condition of the effects was false", "ValidationError", "does not exist"];

/// The shortest timeout of a call, which fits into that of the function.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// An instance of the function.
pub(crate) struct Process {
    database: Database,
    consumer: Consumer,
    connection: Connection,
}

impl Process {
    pub(crate) fn start(world: &Arc<World>, case: &Arc<Case>) -> Self {
        let (connection, database) = Connection::open(world, case);
        let parts = EnvParts::new(Reader::new(setting), database.clone(), aws_config(ScriptedTransport::default()));
        let wired = parts.wire(|env| {
            let consumer = env
                .consumer("oracle", App::new(case, &connection, env.database(), env.outbox()))
                .queue(Arc::new(QueueClient(Arc::clone(world), SUBSCRIBER)))
                .decode(decode::with(|message| Ok(several_events(message.body())?)))
                .on_type(EVENT_TYPE, handle)
                .on_type("Change", change)
                .on_type("Insert", insert)
                .on_type("Upsert", upsert);
            if case.tasks().values().any(|task| task.call.is_some()) {
                consumer.pending_calls("pending-calls").on_type(CALL_TYPE, call)
            } else {
                consumer
            }
        });
        let Wired::Consumer(consumer) = wired.now_or_never().unwrap().unwrap() else {
            unreachable!("it is a consumer")
        };
        Self { database, consumer, connection }
    }

    /// Returns the ids of the messages that failed.
    pub(crate) async fn handle(&self, batch: &[sqs::Message], event: &str) -> HashSet<String> {
        let events: Vec<Vec<u64>> = batch.iter().map(|message| events_of(&message.body)).collect();
        self.connection.begin(Invocation { events: events.concat(), ..Invocation::default() });
        let deadline = Deadline::after(self.database.now(), timeout(SUBSCRIBER));
        let results = self.consumer.process(event, deadline).await.unwrap();

        self.connection.observe(|invocation, now| {
            invocation.ended_at = now;
            for (result, events) in results.iter().zip(&events) {
                for (position, verdict) in result.events() {
                    let Verdict::Transient(error) = verdict else { continue };
                    if !invocation.note_stop(events[position], error)
                        && REFUSALS.iter().any(|words| error.contains(words))
                    {
                        invocation.refused.push((events[position], error.clone()));
                    }
                }
            }
        });
        batch.iter().zip(results).filter(|(_, result)| result.is_retried()).map(|(message, _)| message.id()).collect()
    }
}

fn setting(name: &str) -> Option<String> {
    let value = match name {
        "EVENT_SOURCE" => SOURCE,
        "INBOX_TABLE" => "inbox",
        "QUARANTINE_TABLE" => "quarantine",
        "OUTBOX_TABLE" => "outbox",
        "OUTBOX_FORMAT" => "10",
        "TIMERS_TABLE" => TIMERS,
        "ROUTES" => &json!({ Note::AGGREGATE_TYPE: [Topic::Billed.arn()] }).to_string(),
        "MAX_RECEIVE_COUNT" => &MAX_RECEIVES.to_string(),
        _ => return None,
    };
    Some(value.to_owned())
}

fn several_events(body: &str) -> serde_json::Result<Vec<Envelope>> {
    #[derive(Deserialize)]
    struct Body {
        tasks: Vec<Task>,
    }
    let Body { tasks } = serde_json::from_str(body)?;
    tasks.iter().map(|task| Envelope::new(SOURCE, task.number.to_string(), task.event_type(), task)).collect()
}

fn events_of(body: &str) -> Vec<u64> {
    let events = several_events(body).unwrap_or_else(|_| vec![Envelope::parse(body).unwrap()]);
    events.iter().map(|event| event.id.parse().unwrap()).collect()
}

pub(super) struct App {
    case: Arc<Case>,
    tables: [Table; 3],
    lines_without_parent: Table,
    /// Remembers nothing of an unchecked table. In the mutant, it replaces the `Reads` of each run.
    own_reads: Reads,
    pub(super) outbox: Outbox,
    pub(super) connection: Connection,
}

async fn handle(task: Message<Task>, reads: Reads, app: Arc<App>) -> Result<Effects, HandlerError> {
    Ok(to_effects(&app, app.run(*task, &reads).await?))
}

async fn call(task: Message<Task>, reads: Reads, app: Arc<App>) -> Result<ClientCall, HandlerError> {
    let (task, connection) = (*task, app.connection.clone());
    let send = move |event: u64, key| async move {
        lock(&connection.network().0.observed).calls.insert((event, key));
        about(latency::SNS).await;
        Ok::<_, CallError>(())
    };
    let call = ClientCall::idempotent("provider", Duration::from_millis(KEY_LIFETIME), task.number, send);
    let call = call.timeout(CALL_TIMEOUT);

    let reads_first = matches!(task.call, Some(Call::AfterReads | Call::WithoutThen));
    let decided = if reads_first { Some(app.run(task, &reads).await?) } else { None };
    let then = move |_, own: Reads| {
        let (app, decided) = (Arc::clone(&app), decided.clone());
        let reads = if task.call == Some(Call::WithOuterReads) { reads.clone() } else { own };
        async move {
            let effects = if let Some(effects) = decided { effects } else { app.run(task, &reads).await? };
            Ok(to_effects(&app, effects))
        }
    };
    Ok(if task.call == Some(Call::WithoutThen) { call } else { call.then(then) })
}

fn to_effects(app: &App, effects: Vec<Effect>) -> Effects {
    effects.into_iter().fold(Effects::new(), |effects, effect| match effect {
        Effect::Write { action: Action::Check, .. } if !app.case.has_guards => effects,
        Effect::Write { key, action, is_sdk, .. } if is_sdk && !matches!(action, Action::Check) => {
            effects.write(sdk_write(key, action))
        }
        Effect::Write { key, action, conditions, on_false, .. } => {
            let write = typed_write(app, key, action, conditions);
            effects.apply_or(write, meaning(on_false))
        }
        Effect::Emit(note) => effects.emit(note),
        Effect::Schedule { name, due: Some(due), note } => effects.schedule(name, due, note),
        Effect::Schedule { name, due: None, note } => effects.schedule(name, DELAY, note),
        Effect::Cancel { name, about } => effects.cancel::<Note>(about, name),
    })
}

async fn change(task: Message<Task>, app: Arc<App>) -> Result<effect::Change, HandlerError> {
    app.returning(*task)?;
    Ok(effect::Change::once(ACCOUNTS, account(*task)).add(Field::Stock.name(), number(task.amount)))
}

async fn insert(task: Message<Task>, app: Arc<App>) -> Result<Insert, HandlerError> {
    app.returning(*task)?;
    let item = account(*task).into_iter().chain([(Field::Stock.name(), number(task.amount))]);
    Ok(Insert::once(ACCOUNTS, ["id"], item.collect()))
}

async fn upsert(task: Message<Task>, app: Arc<App>) -> Result<Upsert, HandlerError> {
    app.returning(*task)?;
    Ok(Upsert::if_newer(ACCOUNTS, account(*task), task.number).set(Field::Stock.name(), number(task.amount)))
}

fn account(task: Task) -> Item {
    to_item(&Key::Account(task.account).attributes())
}

impl App {
    fn new(case: &Arc<Case>, connection: &Connection, database: Database, outbox: Outbox) -> Arc<Self> {
        let tables = [Table::new(ACCOUNTS, ["id"]), Table::new(TOTALS, ["id"]), Table::new(LINES, ["pk", "sk"])];
        let tables = tables.map(|table| if case.folding.contains(&table.name()) { table.folding() } else { table });
        let [accounts, totals, lines] = tables.map(|table| if case.is_checked { table } else { table.unchecked() });
        let guarded = match case.guarded_by {
            None => lines.clone(),
            Some(Place::Head) => lines.guarded_by(&lines, (HEAD, Field::Changes)),
            Some(_) => lines.guarded_by(&totals, Field::Changes),
        };
        Arc::new(Self {
            case: Arc::clone(case),
            tables: [accounts, totals, guarded],
            lines_without_parent: lines,
            own_reads: Reads::new(database),
            outbox,
            connection: connection.clone(),
        })
    }

    /// Starts a process that takes one request.
    pub(super) fn for_request(world: &Arc<World>, case: &Arc<Case>) -> Arc<Self> {
        let (connection, database) = Connection::open(world, case);
        connection.begin(Invocation::default());
        let outbox = Outbox::new(database.clone(), "outbox", SOURCE).timers(TIMERS).format(Format::V10).inbox("inbox");
        Self::new(case, &connection, database, outbox)
    }

    /// Runs the handler of an event, which returns `None` if it refuses the event.
    pub(super) async fn decide(&self, task: Task, reads: &Reads) -> Result<Option<Vec<Effect>>, HandlerError> {
        let tables = (self, if self.case.has_guards { reads } else { &self.own_reads });
        handler::handle(&self.case.handlers[task.handler], task, self.case.accounts, &tables).await
    }

    /// Does the same in a consumer, where a refusal is an error.
    async fn run(&self, task: Task, reads: &Reads) -> Result<Vec<Effect>, HandlerError> {
        let effects = self.decide(task, reads).await;
        self.returning(task)?;
        effects?.ok_or_else(|| HandlerError::permanent("the handler refuses the event"))
    }

    /// Notes that a handler returns now. It gives up on an event that was stopped or whose writes have failed, which could be retried
    /// for days.
    fn returning(&self, task: Task) -> Result<(), HandlerError> {
        self.connection.observe(|invocation, now| invocation.returns.push((task.number, now)));
        let gives_up = lock(&self.connection.network().0.observed).was_refused(task.number);
        if gives_up { Err(HandlerError::permanent("the handler gives up")) } else { Ok(()) }
    }

    pub(super) fn table(&self, key: Key) -> &Table {
        self.tables.iter().find(|table| table.name() == key.table()).unwrap()
    }
}

impl Tables for (&App, &Reads) {
    type Error = HandlerError;

    async fn read<T: DeserializeOwned + Serialize + Send>(
        &self,
        keys: &[Key],
        method: Method,
    ) -> Result<Vec<Option<T>>, HandlerError> {
        let (&(app, reads), key) = (self, keys[0]);
        let (table, reads) = (app.table(key), if method == Method::OwnReads { &app.own_reads } else { reads });
        let plain = |item: Item| parse::<T>(&from_item(&item));
        if let Key::Setting(_) = key {
            return try_join_all(keys.iter().map(|key| reads.get_item(table, key.attributes()))).await;
        }
        if keys.len() == 1 {
            return Ok(vec![match method {
                Method::GetItem | Method::Prefix | Method::OwnReads => reads.get_item(table, key.attributes()).await?,
                Method::Get => reads.get(table, to_item(&key.attributes())).await?.map(plain),
                Method::Outbox => app.outbox.get_item(table, key.attributes()).await?,
                Method::OwnClient => app.connection.get(key.table(), to_item(&key.attributes())).await?.map(plain),
                Method::Index | Method::Scan | Method::WithoutParent => unreachable!("these read all lines"),
            }]);
        }
        let list = if app.case.checks_parents { table.clone() } else { table.unchecked() }.list(key.partition());
        let mut lines: Vec<T> = match method {
            // The filter sees other attributes than most handlers, which must change no result and no report.
            Method::GetItem => reads.all(list.filter(|_: Status| true)).await?,
            Method::Get | Method::OwnReads => reads.all(list).await?,
            Method::Prefix => reads.all(list.begins_with("line-")).await?,
            Method::Index => reads.all(list.index(INDEX.0, INDEX.1)).await?,
            Method::Scan => reads.all(table.scan()).await?,
            Method::WithoutParent => reads.all(app.lines_without_parent.list(key.partition())).await?,
            Method::Outbox | Method::OwnClient => unreachable!("these read single items"),
        };
        let take = |key: &Key| {
            let has_key = |line: serde_json::Value| key.attributes().iter().all(|(name, value)| line[name] == *value);
            let position = lines.iter().position(|line| has_key(json!(line)))?;
            Some(lines.remove(position))
        };
        Ok(keys.iter().map(take).collect())
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

pub(super) fn typed_write(app: &App, key: Key, action: Action, conditions: Vec<Condition>) -> Write {
    let (table, item) = (app.table(key), app.table(key).item(key.attributes()));
    let item = if conditions.iter().any(|condition| matches!(condition, Condition::Implied)) {
        item
    } else {
        item.or_create()
    };
    let write = match action {
        Action::Put(item, _, Some(_)) if !app.case.merges_puts => table.replace(to_item(&item)),
        Action::Put(item, Shape::Row, _) => table.put(convert::<Row>(&item)),
        Action::Put(item, Shape::Numbers, _) => table.put(convert::<Numbers>(&item)),
        Action::Put(item, Shape::Status, _) => table.put(convert::<Status>(&item)),
        Action::Put(item, Shape::Plain, _) => table.put(convert::<Plain>(&item)),
        Action::Put(item, Shape::Map, _) => table.put(item),
        Action::Put(item, Shape::Flat, _) => table.put(convert::<Flat>(&item)),
        Action::Replace(item) => table.replace(convert::<Row>(&item)),
        Action::Delete => item.delete(),
        Action::Check => item,
        Action::Update(changes) => changes.into_iter().fold(item, |write, (name, change)| match change {
            Change::Set(value) if name == TAGS => write.set(&name, to_attribute(&name, &value)),
            Change::SetAsRead(value) if value.is_string() => write.set(&name, convert::<Decimal>(&value)),
            Change::Set(value) | Change::SetAsRead(value) => write.set(&name, value),
            Change::AddCents(cents) if cents < 0 => write.subtract(&name, Decimal(-cents)),
            Change::AddCents(cents) if cents % 100 == 0 => write.add(&name, cents / 100),
            Change::AddCents(cents) => write.add(&name, Decimal(cents)),
            Change::Take(amount) => write.subtract(&name, amount).leaving_at_least(0),
            Change::Remove => write.remove(&name),
        }),
    };
    conditions.into_iter().fold(write, require)
}

fn require(write: Write, condition: Condition) -> Write {
    match condition {
        Condition::Implied => write,
        Condition::Exists => write.if_exists(),
        Condition::Absent => write.if_absent(),
        Condition::IsSome(field) => write.if_some(&field.name()),
        Condition::IsNone(field) => write.if_none(&field.name()),
        Condition::Equals(field, number) => write.if_eq(&field.name(), number),
        Condition::Differs(field, number) => write.if_ne(&field.name(), number),
        Condition::Below(field, number) => write.if_lt(&field.name(), number),
        Condition::AtLeast(field, number) => write.if_ge(&field.name(), number),
    }
}

fn meaning(on_false: OnFalse) -> OnConditionFailed {
    match on_false {
        OnFalse::Rerun => OnConditionFailed::Rerun,
        OnFalse::Permanent => OnConditionFailed::Permanent("a condition is false".to_owned()),
        OnFalse::Stale => OnConditionFailed::Stale,
    }
}

pub(super) fn sdk_write(key: Key, action: Action) -> TransactWriteItem {
    let (table, key) = (key.table(), Some(to_item(&key.attributes())));
    let write = TransactWriteItem::builder();
    let put = |item: Result<Item, _>| Put::builder().table_name(table).set_item(item.ok()).build().unwrap();
    let changes = match action {
        Action::Put(item, Shape::Row, _) | Action::Replace(item) => {
            return write.put(put(dynamodb::to_item(&convert::<Row>(&item)))).build();
        }
        Action::Put(item, ..) => return write.put(put(dynamodb::to_item(&item))).build(),
        Action::Delete => {
            return write.delete(Delete::builder().table_name(table).set_key(key).build().unwrap()).build();
        }
        Action::Update(changes) => changes,
        Action::Check => unreachable!("the SDK's check needs a condition"),
    };
    let (mut update, mut clauses) = (Update::builder().table_name(table).set_key(key), BTreeMap::<_, Vec<_>>::new());
    // A guard must not use the same placeholders.
    for (alias, (name, change)) in changes.into_iter().enumerate() {
        let (clause, part, value) = match change {
            Change::Set(value) | Change::SetAsRead(value) => ("SET", format!("#{alias} = :{alias}"), Some(value)),
            Change::AddCents(cents) => ("ADD", format!("#{alias} :{alias}"), Some(json!(cents as f64 / 100.0))),
            Change::Remove => ("REMOVE", format!("#{alias}"), None),
            Change::Take(_) => unreachable!("only a typed write has a floor"),
        };
        clauses.entry(clause).or_default().push(part);
        update = update.expression_attribute_names(format!("#{alias}"), &name);
        if let Some(value) = value {
            update = update.expression_attribute_values(format!(":{alias}"), to_attribute(&name, &value));
        }
    }
    let clauses: Vec<String> = clauses.iter().map(|(clause, parts)| format!("{clause} {}", parts.join(", "))).collect();
    write.update(update.update_expression(clauses.join(" ")).build().unwrap()).build()
}

/// The network and the clock of a process. An `Env` is never dropped, so it must not keep the world of a finished run.
#[derive(Debug, Clone)]
pub(super) struct Connection {
    world: Weak<World>,
    clock_error: SignedDuration,
    /// The position of its latest invocation among those that were observed.
    invocation: Arc<AtomicUsize>,
}

impl Connection {
    fn open(world: &Arc<World>, case: &Case) -> (Self, Database) {
        let error = if case.has_exact_clocks() { 0 } else { millis(MAX_CLOCK_ERROR).cast_signed() };
        let clock_error = SignedDuration::from_millis(fastrand::i64(-error..=error));
        let connection = Self { world: Arc::downgrade(world), clock_error, invocation: Arc::default() };
        let database = Database::new(connection.clone()).with_time(connection.clone(), world.ids.clone());
        (connection, database.with_mistake_log(&world.mistakes))
    }

    fn network(&self) -> Network {
        Network(self.world.upgrade().unwrap())
    }

    fn begin(&self, invocation: Invocation) {
        let world = self.network().0;
        let invocations = &mut lock(&world.observed).invocations;
        self.invocation.store(invocations.len(), Ordering::Relaxed);
        invocations.push(invocation);
    }

    /// Adds to what is known about the running invocation. `note` also gets the time.
    pub(super) fn observe(&self, note: impl FnOnce(&mut Invocation, u64)) {
        let world = self.network().0;
        note(&mut lock(&world.observed).invocations[self.invocation.load(Ordering::Relaxed)], world.now());
    }
}

impl Clock for Connection {
    fn now(&self) -> Timestamp {
        self.network().0.time() + self.clock_error
    }
}

impl Store for Connection {
    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(async move {
            if let [TransactWriteItem { put: Some(row), .. }] = &actions[..] {
                lock(&self.network().0.observed).lone_rows.push(row.item.clone());
            }
            let rows = actions.iter().filter_map(|action| action.put()).filter(|put| put.table_name == "inbox");
            let events = Vec::from_iter(rows.filter(|row| is_commit(&row.item)).map(|row| event_of(&row.item)));
            let result = self.network().transact(actions, token).await;
            if result.is_ok() {
                self.observe(|invocation, _| invocation.committed.extend(events));
            }
            let is_own_fault =
                |code: &CancelCode| matches!(code, CancelCode::ConditionalCheckFailed | CancelCode::ValidationError);
            if result.is_ok()
                || matches!(&result, Err(WriteError::Cancelled(reasons)) if reasons.iter().any(|reason| is_own_fault(&reason.code)))
            {
                self.observe(|invocation, _| invocation.transactions += 1);
            }
            result
        })
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        async move { self.network().put(put).await }.boxed()
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        async move { self.network().update(update).await }.boxed()
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        async move { self.network().get(table, key).await }.boxed()
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        Box::pin(async move {
            let page = self.network().query(query, start).await;
            about(latency::PAGE).await;
            page
        })
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        async move { self.network().list(request).await }.boxed()
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        async move { self.network().transact_get(table, keys).await }.boxed()
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        async move { self.network().scan(table, index, start).await }.boxed()
    }

    fn query_due<'a>(&'a self, _: &'a str, _: u8, _: i64, _: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        unreachable!("a consumer does not fire timers")
    }

    fn delete_batch<'a>(&'a self, _: &'a str, _: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        unreachable!("only the relay deletes in batches")
    }
}
