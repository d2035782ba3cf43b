//! The consumer of the generated handlers, which is wired as a user wires it.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Delete, Put, TransactWriteItem, Update};
use futures::FutureExt;
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use oncebox::config::Reader;
use oncebox::consumer::Consumer;
use oncebox::decode;
use oncebox::dynamodb::{Database, Item, Page, Query, Store, StoreError, WriteError};
use oncebox::event::Envelope;
use oncebox::operations::{EnvParts, Wired};
use oncebox::prelude::*;
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{ScriptedTransport, aws_config};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::SUBSCRIBER;
use super::case::{Case, EVENT_TYPE, SOURCE};
use super::handler::{self, Action, Change, DELAY, Effect, Method, Note, Tables, Task};
use super::row::{
    ACCOUNTS, Decimal, INDEX, Key, LINES, Status, TAGS, TOTALS, convert, from_item, to_attribute, to_item,
};
use crate::functions::{MAX_CLOCK_ERROR, MAX_RECEIVES, timeout};
use crate::latency::{self, about};
use crate::network::Network;
use crate::request_hash::Traced;
use crate::sqs::QueueClient;
use crate::topology::Topic;
use crate::world::{TIMERS, World, millis};

oncebox::event!(Note = "Noted", aggregate "Thing", id about);

/// An instance of the function.
pub(crate) struct Process {
    database: Database,
    consumer: Consumer,
}

impl Process {
    pub(crate) fn start(world: &Arc<World>, case: &Arc<Case>) -> Self {
        let error = if case.has_exact_clocks() { 0 } else { millis(MAX_CLOCK_ERROR).cast_signed() };
        let clock_error = SignedDuration::from_millis(fastrand::i64(-error..=error));
        let connection = Connection { world: Arc::downgrade(world), clock_error };
        let database = Database::new(connection.clone()).with_time(connection.clone(), world.ids.clone());
        let database = database.with_mistake_log(&world.mistakes);
        let parts = EnvParts::new(Reader::new(setting), database.clone(), aws_config(ScriptedTransport::default()));
        let wired = parts.wire(|env| {
            let tables = [
                env.table("ACCOUNTS_TABLE", ["id"]),
                env.table("TOTALS_TABLE", ["id"]),
                env.table("LINES_TABLE", ["pk", "sk"]),
            ];
            let tables = tables.map(|table| if case.folding.contains(&table.name()) { table.folding() } else { table });
            let (own_reads, outbox) = (Reads::new(env.database()), env.outbox());
            env.consumer("oracle", Arc::new(App { case: Arc::clone(case), tables, own_reads, outbox, connection }))
                .queue(Arc::new(QueueClient(Arc::clone(world), SUBSCRIBER)))
                .decode(decode::with(|message| Ok(several_events(message.body())?)))
                .on_type(EVENT_TYPE, handle)
        });
        let Wired::Consumer(consumer) = wired.now_or_never().unwrap().unwrap() else {
            unreachable!("it is a consumer")
        };
        Self { database, consumer }
    }

    /// Returns the ids of the messages that failed.
    pub(crate) async fn handle(&self, event: &str) -> HashSet<String> {
        let response = self.consumer.handle(event, Deadline::after(self.database.now(), timeout(SUBSCRIBER))).await;
        response.unwrap().batch_item_failures.into_iter().map(|failure| failure.item_identifier).collect()
    }
}

fn setting(name: &str) -> Option<String> {
    let value = match name {
        "EVENT_SOURCE" => SOURCE,
        "INBOX_TABLE" => "inbox",
        "QUARANTINE_TABLE" => "quarantine",
        "OUTBOX_TABLE" => "outbox",
        "TIMERS_TABLE" => TIMERS,
        "ACCOUNTS_TABLE" => ACCOUNTS,
        "TOTALS_TABLE" => TOTALS,
        "LINES_TABLE" => LINES,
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
    tasks.iter().map(|task| Envelope::new(SOURCE, task.number.to_string(), EVENT_TYPE, task)).collect()
}

struct App {
    case: Arc<Case>,
    tables: [Table; 3],
    /// Remembers nothing. In the mutant, it replaces the `Reads` of each run.
    own_reads: Reads,
    outbox: Outbox,
    connection: Connection,
}

async fn handle(task: Message<Task>, reads: Reads, app: Arc<App>) -> Result<Effects, HandlerError> {
    let tables = (&*app, if app.case.has_guards { &reads } else { &app.own_reads });
    let effects = handler::handle(&app.case.handlers[task.handler], *task, app.case.accounts, &tables).await?;
    let effects = effects.ok_or_else(|| HandlerError::permanent("the handler refuses the event"))?;
    Ok(effects.into_iter().fold(Effects::new(), |effects, effect| match effect {
        Effect::Write { action: Action::Check, .. } if !app.case.has_guards => effects,
        Effect::Write { key, action, is_sdk } if is_sdk && !matches!(action, Action::Check) => {
            sdk_write(effects, key, action)
        }
        Effect::Write { key, action, .. } => typed_write(effects, app.table(key), key, action),
        Effect::Emit(note) => effects.emit(note),
        Effect::Schedule { name, due: Some(due), note } => effects.schedule(name, due, note),
        Effect::Schedule { name, due: None, note } => effects.schedule(name, DELAY, note),
        Effect::Cancel { name, about } => effects.cancel::<Note>(about, name),
    }))
}

impl App {
    fn table(&self, key: Key) -> &Table {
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
        let plain = |item: Item| convert::<T>(&from_item(&item));
        if keys.len() == 1 {
            return Ok(vec![match method {
                Method::GetItem | Method::OwnReads => reads.get_item(table, key.attributes()).await?,
                Method::GetAs => reads.get_as(key.table(), to_item(&key.attributes())).await?,
                Method::Get => reads.get(key.table(), to_item(&key.attributes())).await?.map(plain),
                Method::Outbox => app.outbox.get_item(table, key.attributes()).await?,
                Method::OwnClient => app.connection.get(key.table(), to_item(&key.attributes())).await?.map(plain),
                Method::Index => unreachable!("an index has all lines"),
            }]);
        }
        let (list, query) = (table.list(key.partition()), reads.query(LINES, "pk", key.partition()));
        let mut lines: Vec<T> = match method {
            // The filter sees other attributes than most handlers, which must change no result and no report.
            Method::GetItem => reads.all(list.filter(|_: Status| true)).await?,
            Method::OwnReads => reads.all(list).await?,
            Method::GetAs => query.begins_with("sk", "line-").all_as().await?,
            Method::Get => query.all().await?.into_iter().map(plain).collect(),
            Method::Index => reads.all(list.index(INDEX.0, INDEX.1)).await?,
            Method::Outbox | Method::OwnClient => unreachable!("these read single items"),
        };
        let take = |key: &Key| {
            let position = lines.iter().position(|line| json!(line)["sk"] == key.attributes()["sk"])?;
            Some(lines.remove(position))
        };
        Ok(keys.iter().map(take).collect())
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

fn typed_write(effects: Effects, table: &Table, key: Key, action: Action) -> Effects {
    let (item, mut on_false) = (table.item(key.attributes()), OnConditionFailed::Rerun);
    let write = match action {
        Action::Put(row) => table.put(row),
        Action::PutMap(item) => table.put(item),
        Action::Delete => item.delete(),
        Action::Check => item,
        Action::Update(changes) => changes.into_iter().fold(item, |write, (name, change)| match change {
            Change::Set(value) if name == TAGS => write.set(&name, to_attribute(&name, &value)),
            Change::Set(value) => write.set(&name, value),
            Change::AddCents(cents) if cents < 0 => write.subtract(&name, Decimal(-cents)),
            Change::AddCents(cents) if cents % 100 == 0 => write.add(&name, cents / 100),
            Change::AddCents(cents) => write.add(&name, Decimal(cents)),
            Change::Take { amount, is_final } => {
                if is_final {
                    on_false = OnConditionFailed::Permanent("the stock is too low".to_owned());
                }
                write.subtract(&name, amount).leaving_at_least(0)
            }
            Change::Remove => write.remove(&name),
        }),
    };
    effects.apply_or(write, on_false)
}

fn sdk_write(effects: Effects, key: Key, action: Action) -> Effects {
    let (table, key) = (key.table(), Some(to_item(&key.attributes())));
    let changes = match action {
        Action::Put(row) => return effects.put_item(table, &row).unwrap(),
        Action::PutMap(item) => return effects.put_item(table, &item).unwrap(),
        Action::Delete => return effects.delete(Delete::builder().table_name(table).set_key(key).build().unwrap()),
        Action::Update(changes) => changes,
        Action::Check => unreachable!("the SDK's check needs a condition"),
    };
    let (mut update, mut clauses) = (Update::builder().table_name(table).set_key(key), BTreeMap::<_, Vec<_>>::new());
    // A guard must not use the same placeholders.
    for (alias, (name, change)) in changes.into_iter().enumerate() {
        let (clause, part, value) = match change {
            Change::Set(value) => ("SET", format!("#{alias} = :{alias}"), Some(value)),
            Change::AddCents(cents) => ("ADD", format!("#{alias} :{alias}"), Some(json!(cents as f64 / 100.0))),
            Change::Remove => ("REMOVE", format!("#{alias}"), None),
            Change::Take { .. } => unreachable!("only a typed write has a floor"),
        };
        clauses.entry(clause).or_default().push(part);
        update = update.expression_attribute_names(format!("#{alias}"), &name);
        if let Some(value) = value {
            update = update.expression_attribute_values(format!(":{alias}"), to_attribute(&name, &value));
        }
    }
    let clauses: Vec<String> = clauses.iter().map(|(clause, parts)| format!("{clause} {}", parts.join(", "))).collect();
    effects.update(update.update_expression(clauses.join(" ")).build().unwrap())
}

/// The network and the clock of a process. An `Env` is never dropped, so it must not keep the world of a finished run.
#[derive(Debug, Clone)]
struct Connection {
    world: Weak<World>,
    clock_error: SignedDuration,
}

impl Connection {
    fn network(&self) -> Network {
        Network(self.world.upgrade().unwrap())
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
        async move { self.network().transact(actions, token).await }.boxed()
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
        Box::pin(async move {
            let (index, values) = (&request.index_name, &request.expression_attribute_values);
            self.network().trace(|| ("list", index, &request.key_condition_expression, values.trace(), request.limit));
            let page = self.network().0.tables.list(request).await;
            about(latency::PAGE).await;
            page
        })
    }

    fn scan<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        unreachable!("a consumer does not scan")
    }

    fn delete_batch<'a>(&'a self, _: &'a str, _: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        unreachable!("only the relay deletes in batches")
    }
}
