//! A scripted system with a week of orders, whose rows resemble those of the starter.
//!
//! Each order has one kept event, and three inbox rows: the request of `api`, and the event in `c0` and in `c1`. These consumers
//! answer from the inbox, and apply what is sent to their queues.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::fake::{Answer, Call, FUNCTION, FakeAws};
use crate::support::rows::quarantined;
use crate::support::tables::{Tables, number_in};

pub(crate) const CONSUMERS: [&str; 2] = ["c0", "c1"];
const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

pub(crate) struct Shop {
    pub(crate) tables: Tables,
    /// All requests to AWS, and those that have invoked a consumer.
    pub(crate) requests: AtomicUsize,
    pub(crate) invocations: AtomicUsize,
    orders: usize,
    started_at: i64,
    is_restored: AtomicBool,
}

/// Why an event is not applied.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Loss {
    /// It has not reached `c1`.
    OfOne,
    /// It has reached no consumer.
    OfAll,
    /// `c1` has rejected it.
    Quarantined,
}

pub(crate) struct Order {
    pub(crate) id: String,
    /// `TYPE#ID`.
    pub(crate) entity: String,
    /// The id of its event.
    pub(crate) event: String,
    placed_at: i64,
}

impl Shop {
    pub(crate) fn new(orders: usize) -> Arc<Self> {
        let started_at = SystemClock.now().as_millisecond();
        let tables = Tables::default()
            .with("outbox", orders, move |number| vec![Order::new(number, started_at).kept()])
            .with("inbox", orders, move |number| Order::new(number, started_at).inbox_rows());
        let (requests, invocations, is_restored) = Default::default();
        Arc::new(Self { tables, requests, invocations, orders, started_at, is_restored })
    }

    pub(crate) async fn serve(self: &Arc<Self>) -> FakeAws {
        let shop = Arc::clone(self);
        FakeAws::start(CONSUMERS.len(), move |call, answer| shop.answer(call, answer)).await
    }

    pub(crate) fn order(&self, number: usize) -> Order {
        Order::new(number, self.started_at)
    }

    /// Loses the event of one of the orders that a scan reads last.
    pub(crate) fn plant(&self, loss: Loss) -> Order {
        let order = self.order(self.orders - 1 - loss as usize);
        self.tables.delete("inbox", &order.key("c1"));
        match loss {
            Loss::OfOne => {}
            Loss::OfAll => self.tables.delete("inbox", &order.key("c0")),
            Loss::Quarantined => self.tables.put("quarantine", order.rejected("c1")),
        }
        order
    }

    /// Pauses the consumers, and deploys the last hour as `RESTORE_SPAN`. It has lost two orders, and the outbox lacks the
    /// event of the second.
    pub(crate) fn restore(&self) {
        let lost = [1, 2].map(|number| Order { placed_at: self.started_at - HOUR / 2, ..self.order(number) });
        lost.iter().flat_map(Order::inbox_rows).for_each(|row| self.tables.put("inbox", row));
        self.tables.put("outbox", lost[0].kept());
        self.tables.delete("outbox", &lost[1].kept());
        self.is_restored.store(true, Ordering::Relaxed);
    }

    pub(crate) fn answer(&self, call: &Call, answer: &mut Answer) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.tables.answer(call, answer);
        if let Some(Value::Array(functions)) = answer.output.get_mut("Functions") {
            self.deploy(functions);
        } else if let Some(Value::Array(mappings)) = answer.output.get_mut("EventSourceMappings") {
            if self.is_restored.load(Ordering::Relaxed) {
                mappings
                    .iter_mut()
                    .filter(|one| one["UUID"] != "relay")
                    .for_each(|one| one["State"] = json!("Disabled"));
            }
        } else if let Some(function) = call.name.strip_suffix("/invocations") {
            self.invocations.fetch_add(1, Ordering::Relaxed);
            answer.output = self.invoke(last_part(function), &call.input);
        } else if call.name == "GetQueueUrl" {
            answer.output["QueueUrl"] =
                json!(format!("http://127.0.0.1/1/{}", call.input["QueueName"].as_str().unwrap()));
        } else if call.name == "SendMessageBatch" {
            let consumer = last_part(call.input["QueueUrl"].as_str().unwrap());
            let sent = call.input["Entries"].as_array().unwrap().iter().map(|entry| self.deliver(consumer, entry));
            answer.output = json!({"Successful": Value::from_iter(sent), "Failed": []});
        } else if call.form.starts_with("Action=GetCallerIdentity") {
            let result = "<GetCallerIdentityResult><Arn>arn:aws:iam::1:user/operator</Arn></GetCallerIdentityResult>";
            answer.output = json!(format!("<GetCallerIdentityResponse>{result}</GetCallerIdentityResponse>"));
        }
    }

    fn deploy(&self, functions: &mut Vec<Value>) {
        functions.push(json!({
            "FunctionName": "api", "FunctionArn": format!("{FUNCTION}:api"), "Timeout": 30,
            "Environment": {"Variables": {"OUTBOX_TABLE": "outbox", "INBOX_TABLE": "inbox", "EVENT_SOURCE": "api"}},
        }));
        if self.is_restored.load(Ordering::Relaxed) {
            let span = format!("{}/{}", time(self.started_at - HOUR), time(self.started_at));
            functions
                .iter_mut()
                .for_each(|function| function["Environment"]["Variables"]["RESTORE_SPAN"] = json!(span));
        }
    }

    fn deliver(&self, consumer: &str, entry: &Value) -> Value {
        let order = self.order_in(&entry["MessageBody"]).unwrap();
        if self.applied_at(consumer, &order).is_none() {
            self.apply(consumer, &order);
        }
        json!({"Id": entry["Id"], "MessageId": order.event})
    }

    /// Answers a dry run, or a request of a restore.
    fn invoke(&self, consumer: &str, request: &Value) -> Value {
        if let Some(messages) = request["dry_run"].as_array() {
            let verdict = |message| match self.applied_at(consumer, &self.order_in(message).unwrap()) {
                Some(_) => json!({"verdict": "duplicate"}),
                None => json!({"verdict": "applied"}),
            };
            return json!({"dry_run": Value::from_iter(messages.iter().map(verdict))});
        }

        if request["list_handlers"] == true {
            return json!({"handlers": ["OrderPlaced"], "ignored": [], "retries_others": false, "has_decoders": false});
        }

        let is_redo = request["redo"].is_array();
        let lost = |(position, message): (usize, &Value)| {
            let order = self.order_in(if is_redo { &message["message"] } else { message })?;
            let at = self.applied_at(consumer, &order).filter(|at| (0..HOUR).contains(&(self.started_at - at)))?;
            if is_redo {
                self.apply(consumer, &order);
            }
            Some(json!({
                "position": [position, 0], "key": format!("api#{}", order.event), "id": order.event,
                "event_type": "OrderPlaced", "aggregate": order.entity, "at": time(at), "first_at": time(at),
                "has_row": true, "is_outage": false, "items": [],
            }))
        };
        let messages = request[if is_redo { "redo" } else { "find_lost" }].as_array().unwrap();
        json!({"Ok": Value::from_iter(messages.iter().enumerate().filter_map(lost))})
    }

    /// Returns the order of a body or of an SQS record.
    fn order_in(&self, message: &Value) -> Option<Order> {
        let (until_id, _) = message.get("body").unwrap_or(message).as_str()?.split_once(r#"","source""#)?;
        Some(self.order(number_in(until_id)))
    }

    /// Commits an event now. That is after the span, so the row has the mark of the restored tables.
    fn apply(&self, consumer: &str, order: &Order) {
        let mut row = order.applied(consumer, SystemClock.now().as_millisecond());
        row.insert("oncebox_restore".to_owned(), number(self.started_at));
        self.tables.put("inbox", row);
    }

    fn applied_at(&self, consumer: &str, order: &Order) -> Option<i64> {
        self.tables.get("inbox", &order.key(consumer))?["processed_at"].as_n().ok()?.parse().ok()
    }
}

impl Order {
    fn new(number: usize, now: i64) -> Self {
        // A scan does not return rows in the order of their times.
        const SCATTER: i64 = 2_654_435_761;
        let placed_at = now - 2 * HOUR - i64::try_from(number).unwrap() * SCATTER % (6 * DAY);
        let uuid = |kind| format!("{:08x}-{:04x}-7000-{kind}-{number:012}", placed_at >> 16, placed_at & 0xffff);
        let id = uuid("8000");
        Self { entity: format!("Order#{id}"), id, event: uuid("9000"), placed_at }
    }

    fn body(&self) -> String {
        format!(
            concat!(
                r#"{{"specversion":"1.0","id":"{event}","source":"api","type":"OrderPlaced","subject":"{id}","time":"{time}","#,
                r#""datacontenttype":"application/json","aggregatetype":"Order","sequence":"1","schemaversion":"1","#,
                r#""traceparent":"00-{trace:032x}-{trace:016x}-01","#,
                r#""data":{{"order_id":"{id}","account_id":"account-0001","amount_cents":450}}}}"#,
            ),
            event = self.event,
            id = self.id,
            time = time(self.placed_at),
            trace = self.placed_at,
        )
    }

    fn kept(&self) -> Item {
        item([
            ("pk", text(&self.entity)),
            ("sk", text(&self.event)),
            ("body", text(self.body())),
            ("route", text("Order")),
            ("event_type", text("OrderPlaced")),
            ("region", text("us-east-1")),
            ("created_at", number(self.placed_at)),
            ("published_at", number(self.placed_at + 50)),
            ("expires_at", number((self.placed_at + 7 * DAY) / 1000)),
        ])
    }

    fn inbox_rows(&self) -> Vec<Item> {
        let mut request = self.applied("api", self.placed_at);
        request.extend([
            ("pk".to_owned(), text(format!("api#client#{}", self.id))),
            ("response".to_owned(), text(format!(r#"{{"order_id":"{}"}}"#, self.id))),
            ("oncebox_request_hash".to_owned(), text("0".repeat(64))),
        ]);
        vec![request, self.applied("c0", self.placed_at + 100), self.applied("c1", self.placed_at + 100)]
    }

    fn key(&self, consumer: &str) -> Item {
        item([("pk", text(format!("{consumer}#api#{}", self.event)))])
    }

    fn applied(&self, consumer: &str, at: i64) -> Item {
        let receipt = format!(r#"{{"at":{at}000,"within":30,"now":{at}000000,"of":1234567890,"wrote":1234567890}}"#);
        item([
            ("pk", text(format!("{consumer}#api#{}", self.event))),
            ("content_hash", text(format!("1:{:064x}", self.placed_at))),
            ("event_type", text("OrderPlaced")),
            ("processed_at", number(at)),
            ("expires_at", number((at + 90 * DAY) / 1000)),
            ("oncebox_receipt", text(receipt)),
        ])
    }

    fn rejected(&self, consumer: &str) -> Item {
        let mut row = quarantined(consumer, usize::try_from(self.placed_at + 100).unwrap());
        row.extend(self.key(consumer));
        row.extend(item([
            ("owner", text(consumer)),
            ("received_from", text(format!("arn:aws:sqs:us-east-1:1:{consumer}"))),
            ("event_key", text(format!("api#{}", self.event))),
            ("aggregate_id", text(&self.id)),
            ("body", text(self.body())),
        ]));
        row
    }
}

fn time(millis: i64) -> Timestamp {
    Timestamp::from_millisecond(millis).unwrap()
}

fn last_part(path: &str) -> &str {
    path.rsplit('/').next().unwrap()
}
