//! A small consumer, relay and producer that make the mistake of a [`Mutant`], and no other.

use std::collections::HashSet;
use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem, Update};
use oncebox::dynamodb::{CancelCode, Item, Store, StoreError, WriteError};
use oncebox::relay::PublishError;
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::events::{Fact, fact};
use crate::functions::topic;
use crate::handlers::{count, key};
use crate::mutants::Mutant;
use crate::network::Network;
use crate::producer::Order;
use crate::sns::{Outgoing, publish};
use crate::sns_attributes::Treatment;
use crate::sqs::Message;
use crate::streams::Record;
use crate::topology::{Subscriber, Topic};
use crate::world::{World, lock, pause};

/// How long [`Mutant::ShortRetention`] remembers a key, in milliseconds.
const SHORT_RETENTION: u64 = 60_000;

/// What the naive parts store outside of DynamoDB.
#[derive(Debug, Default)]
pub(crate) struct NaiveState {
    keys: HashSet<String>,
    /// The creation time of the newest row that was published.
    watermark: u64,
}

/// A request that failed, after which the message or row is tried again.
struct Failed;

impl From<WriteError> for Failed {
    fn from(_: WriteError) -> Self {
        Self
    }
}

impl From<StoreError> for Failed {
    fn from(_: StoreError) -> Self {
        Self
    }
}

pub(crate) struct NaiveConsumer {
    world: Arc<World>,
    subscriber: Subscriber,
    mutant: Mutant,
    store: Network,
}

impl NaiveConsumer {
    pub(crate) fn new(world: &Arc<World>, subscriber: Subscriber, mutant: Mutant) -> Self {
        Self { world: Arc::clone(world), subscriber, mutant, store: Network(Arc::clone(world)) }
    }

    /// Returns the ids of the messages that failed.
    pub(crate) async fn handle(&self, batch: &[Message]) -> HashSet<String> {
        let mut failed = HashSet::new();
        for message in batch {
            if let Some(fact) = fact(&message.body)
                && self.process(message, &fact).await.is_err()
            {
                failed.insert(message.id());
            }
        }
        failed
    }

    async fn process(&self, message: &Message, fact: &Fact) -> Result<(), Failed> {
        let consumer = self.subscriber.name();
        let id = serde_json::from_str::<Value>(&message.body).map_err(|_| Failed)?["id"].to_string();
        let key = match self.mutant {
            Mutant::SharedKey => id,
            Mutant::PayloadHash => format!("{consumer}/{}/{}", fact.account, fact.cents),
            Mutant::MessageId => format!("{consumer}/{}", message.id()),
            _ => format!("{consumer}/{id}"),
        };
        match self.mutant {
            Mutant::AcknowledgeFirst => {
                self.world.queue(self.subscriber).delete(&message.receipt_handle());
                self.store.update(self.effect(fact)).await?;
            }
            Mutant::CheckThenInsert => {
                if self.store.get("inbox", item([("pk", text(&key))])).await?.is_none() {
                    self.store.update(self.effect(fact)).await?;
                    self.store.put(self.inbox_row(&key)).await?;
                }
            }
            Mutant::KeyElsewhereBefore => {
                pause(1..5).await;
                if lock(&self.world.naive).keys.insert(key) {
                    self.store.update(self.effect(fact)).await?;
                }
            }
            Mutant::KeyElsewhereAfter => {
                if !lock(&self.world.naive).keys.contains(&key) {
                    self.store.update(self.effect(fact)).await?;
                    pause(1..5).await;
                    lock(&self.world.naive).keys.insert(key);
                }
            }
            Mutant::CurrentMonth => {
                let month = format!("month_{}", self.world.now() / 60_000);
                let mut update = self.effect(fact);
                update.update_expression += &format!(", {month} :keys");
                update.condition_expression = Some(format!("NOT contains({month}, :key)"));
                let values = update.expression_attribute_values.get_or_insert_default();
                values.extend(item([(":key", text(&key)), (":keys", AttributeValue::Ss(vec![key]))]));
                match self.store.update(update).await {
                    // It is a duplicate.
                    Err(WriteError::Cancelled(_)) => {}
                    result => result?,
                }
            }
            Mutant::NoVersion => self.store.update(self.effect(fact)).await?,
            _ => {
                let actions = [
                    TransactWriteItem::builder().put(self.inbox_row(&key)).build(),
                    TransactWriteItem::builder().update(self.effect(fact)).build(),
                ];
                let token = format!("{}-{}-{}", self.subscriber.name(), message.id(), message.receives);
                match self.store.transact(actions.into(), &token).await {
                    // It is a duplicate, or the item has a newer state.
                    Err(WriteError::Cancelled(reasons))
                        if reasons.iter().any(|reason| reason.code == CancelCode::ConditionalCheckFailed) => {}
                    result => result?,
                }
            }
        }
        Ok(())
    }

    fn inbox_row(&self, key: &str) -> Put {
        let now = self.world.now();
        let put =
            Put::builder().table_name("inbox").item("pk", text(key)).item("forget_at", number(now + SHORT_RETENTION));
        if self.mutant == Mutant::ShortRetention {
            let put = put.condition_expression("attribute_not_exists(pk) OR forget_at < :now");
            return put.expression_attribute_values(":now", number(now)).build().unwrap();
        }
        put.condition_expression("attribute_not_exists(pk)").build().unwrap()
    }

    fn effect(&self, fact: &Fact) -> Update {
        if self.subscriber != Subscriber::Status {
            return count(self.subscriber, &fact.name, fact);
        }
        let update = Update::builder()
            .table_name("effects")
            .set_key(Some(key(self.subscriber, &fact.account)))
            .update_expression("SET fact = :fact, cents = :cents, latest = :latest")
            .expression_attribute_values(":fact", text(&fact.name))
            .expression_attribute_values(":cents", number(fact.cents))
            .expression_attribute_values(":latest", number(crate::events::number(&fact.name)));
        let condition = "attribute_not_exists(latest) OR latest < :latest".to_owned();
        update.set_condition_expression((self.mutant != Mutant::NoVersion).then_some(condition)).build().unwrap()
    }
}

pub(crate) struct NaiveRelay {
    world: Arc<World>,
    is_fifo: bool,
    mutant: Mutant,
    store: Network,
}

impl NaiveRelay {
    pub(crate) fn new(world: &Arc<World>, is_fifo: bool, mutant: Mutant) -> Self {
        Self { world: Arc::clone(world), is_fifo, mutant, store: Network(Arc::clone(world)) }
    }

    /// Returns the sequence number of the first record that failed.
    pub(crate) async fn handle(&self, batch: &[Record]) -> Option<usize> {
        if matches!(self.mutant, Mutant::Control | Mutant::Watermark | Mutant::MarkFirst) && !self.is_fifo {
            return if self.poll().await.is_ok() { None } else { Some(batch[0].sequence_number) };
        }
        for record in batch {
            if self.publish(&record.row, record.sequence_number).await.is_err() {
                return Some(record.sequence_number);
            }
        }
        None
    }

    /// Reads the table instead of the stream, and publishes what is new.
    async fn poll(&self) -> Result<(), Failed> {
        let created_at = |row: &Item| row["created_at"].as_n().unwrap().parse::<u64>().unwrap();
        let mut rows = self.store.scan("outbox", None, None).await?.items;
        let watermark = if self.mutant == Mutant::Watermark { lock(&self.world.naive).watermark } else { 0 };
        rows.retain(|row| created_at(row) > watermark && topic(string(row, "route")) != Topic::Ledger);
        rows.sort_by_key(created_at);
        for row in rows {
            self.publish(&row, 0).await?;
            let mut state = lock(&self.world.naive);
            state.watermark = state.watermark.max(created_at(&row));
        }
        Ok(())
    }

    async fn publish(&self, row: &Item, position: usize) -> Result<(), Failed> {
        if self.mutant == Mutant::MarkFirst {
            self.delete(row).await?;
        }
        let mut body: Value = serde_json::from_str(string(row, "body")).map_err(|_| Failed)?;
        match self.mutant {
            Mutant::MintedId => body["id"] = json!(format!("minted-{}", fastrand::u64(..))),
            Mutant::StreamPosition => body["id"] = json!(position.to_string()),
            Mutant::LatePayload => {
                let account = item([("id", text(body["data"]["account"].as_str().unwrap()))]);
                if let Some(account) = self.store.get("accounts", account).await? {
                    body["data"]["cents"] = json!(account["cents"].as_n().unwrap().parse::<u64>().unwrap());
                }
            }
            _ => {}
        }
        let message = Outgoing {
            treatment: Treatment::Delivers,
            body: body.to_string().into(),
            group_id: string(row, "pk").to_owned(),
            deduplication_id: string(row, "sk").to_owned(),
        };
        match publish(&self.world, topic(string(row, "route")), vec![message]).await.remove(0) {
            Err(PublishError::Rejected(_)) if self.mutant != Mutant::PoisonBlocks => {
                let mut case = row.clone();
                case.insert("owner".to_owned(), text("naive-relay"));
                self.store.put(Put::builder().table_name("quarantine").set_item(Some(case)).build().unwrap()).await?;
            }
            result => result.map_err(|_| Failed)?,
        }
        if self.mutant == Mutant::MarkFirst { Ok(()) } else { self.delete(row).await }
    }

    async fn delete(&self, row: &Item) -> Result<(), Failed> {
        let key = item([("pk", row["pk"].clone()), ("sk", row["sk"].clone())]);
        if self.store.delete_batch("outbox", vec![key]).await?.is_empty() { Ok(()) } else { Err(Failed) }
    }
}

/// Writes the order, then publishes its events. Returns whether the order exists.
pub(crate) async fn place(world: &Arc<World>, order: &Order) -> bool {
    match Network(Arc::clone(world)).put(order.put()).await {
        Ok(()) => {}
        Err(WriteError::Cancelled(_)) => return true,
        Err(_) => return false,
    }
    for (topic, sequence, fact) in order.events() {
        let event_type = if topic == Topic::Orders { "OrderPlaced" } else { "BalanceMoved" };
        let body = json!({
            "specversion": "1.0", "id": fact.name, "source": "/naive", "type": event_type, "subject": fact.account,
            "sequence": sequence.to_string(), "data": fact,
        });
        let message = Outgoing {
            treatment: Treatment::Delivers,
            body: body.to_string().into(),
            group_id: fact.account.clone(),
            deduplication_id: fact.name.clone(),
        };
        // The client has tried, and the order exists.
        let _ = publish(world, topic, vec![message]).await;
    }
    true
}

fn string<'a>(row: &'a Item, name: &str) -> &'a str {
    row[name].as_s().unwrap()
}
