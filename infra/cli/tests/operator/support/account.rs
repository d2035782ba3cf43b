//! A scripted account with several services, their topics, rules, queues and small tables.
//!
//! A service `S` has the tables `S-outbox`, `S-inbox` and `S-quarantine`, the topic `S`, and the stack and namespace `S`. A
//! consumer answers dry runs from its inbox, and applies at once what is sent to its queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::http::StatusCode;
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::fake::{Answer, Call, FUNCTION, FakeAws, item_of, json_of, page_of};
use crate::support::tool::Run;

pub(crate) const HOUR: i64 = 3_600_000;
pub(crate) const DAY: i64 = 24 * HOUR;
pub(crate) const BUS: &str = "arn:aws:events:us-east-1:1:event-bus/shared";

pub(crate) type Change = fn(&mut Account);

#[derive(Default)]
pub(crate) struct Account {
    /// The settings of each function.
    pub(crate) functions: BTreeMap<String, Value>,
    /// The function and the ARN of each event source mapping.
    mappings: Vec<(String, String)>,
    /// The ARNs that each queue's policy admits, by the queue's name.
    pub(crate) admitted: BTreeMap<String, Vec<String>>,
    /// When queues and tables were created. The others are very old.
    pub(crate) created: BTreeMap<String, i64>,
    pub(crate) links: Vec<Link>,
    pub(crate) deleted_topics: BTreeSet<String>,
    pub(crate) deleted_queues: BTreeSet<String>,
    /// The event types that a function lists as handled. Other functions cannot list theirs.
    pub(crate) handlers: BTreeMap<String, Vec<&'static str>>,
    pub(crate) is_paused: bool,
    /// The `LastProcessingResult` of every mapping.
    pub(crate) last_result: Option<&'static str>,
    /// When every function was last updated.
    pub(crate) deployed_at: Option<jiff::Timestamp>,
    /// The ARNs of the queues whose mappings Lambda has disabled.
    pub(crate) disabled: BTreeSet<String>,
    /// The messages in the dead-letter queue that all queues then share.
    pub(crate) dead_letters: Option<usize>,
    pub(crate) tables: BTreeMap<String, Vec<Item>>,
    /// Replaces the answer of a dry run, by the id of the event.
    pub(crate) verdicts: BTreeMap<String, Value>,
    /// The answer of every consumer to a final discard.
    pub(crate) discard_answer: Option<Value>,
    /// The lines in the logs of all consumers.
    pub(crate) log: Vec<Value>,
    /// The messages in flight in every queue.
    pub(crate) in_flight: usize,
    /// Requests that contain one of these texts are denied.
    pub(crate) denied: Vec<String>,
    /// Requests that contain this text are carried out, but answered with a server error.
    pub(crate) unanswered: Option<String>,
    /// Whether a redriven message is back in quarantine before its removal, whose condition is then false.
    pub(crate) fails_again: bool,
    /// Requests that contain this text are answered after this time.
    pub(crate) delayed: Option<(String, Duration)>,
    /// Changes the account before the first request that contains this text.
    pub(crate) before: Option<(&'static str, Change)>,
    /// The name and the body of every request.
    pub(crate) requests: Vec<String>,
    /// The queue and the event's id of every message that was sent.
    pub(crate) sent: Vec<(String, String)>,
}

/// A subscription, or a rule of the event bus.
#[derive(Clone, Default)]
pub(crate) struct Link {
    pub(crate) topic: String,
    pub(crate) endpoint: String,
    /// A filter of the body, or the rule's pattern.
    pub(crate) filter: Option<String>,
    pub(crate) transforms: bool,
}

/// A published event of the source `api`.
#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) id: String,
    pub(crate) entity: String,
    pub(crate) route: &'static str,
    pub(crate) sequence: usize,
    pub(crate) written_at: i64,
    pub(crate) occurred_at: i64,
    pub(crate) tenant: &'static str,
}

pub(crate) struct Served {
    account: Arc<Mutex<Account>>,
    aws: FakeAws,
}

pub(crate) fn now() -> i64 {
    SystemClock.now().as_millisecond()
}

pub(crate) fn time(millis: i64) -> String {
    Timestamp::from_millisecond(millis).unwrap().to_string()
}

pub(crate) fn topic(name: &str) -> String {
    format!("arn:aws:sns:us-east-1:1:{name}")
}

pub(crate) fn queue(name: &str) -> String {
    format!("arn:aws:sqs:us-east-1:1:{name}")
}

impl Event {
    /// Returns an event of the day before yesterday.
    pub(crate) fn new(id: &str, entity: &str) -> Self {
        let (id, entity, at) = (id.to_owned(), entity.to_owned(), now() - 2 * DAY);
        Self { id, entity, route: "Order", sequence: 1, written_at: at, occurred_at: at, tenant: "acme" }
    }

    fn body(&self) -> String {
        let event = json!({
            "specversion": "1.0", "id": self.id, "source": "api", "type": "OrderPlaced", "subject": self.entity,
            "time": time(self.occurred_at), "aggregatetype": "Order", "sequence": self.sequence.to_string(),
            "data": {"tenant": self.tenant},
        });
        event.to_string()
    }

    pub(crate) fn unpublished(&self) -> Item {
        let mut row = self.row();
        row.remove("published_at");
        row.insert("pending".to_owned(), row["pk"].clone());
        row
    }

    pub(crate) fn row(&self) -> Item {
        item([
            ("pk", text(format!("Order#{}", self.entity))),
            ("sk", text(&self.id)),
            ("body", text(self.body())),
            ("route", text(self.route)),
            ("event_type", text("OrderPlaced")),
            ("sequence", number(self.sequence)),
            ("created_at", number(self.written_at)),
            ("published_at", number(self.written_at + 50)),
        ])
    }
}

impl Account {
    /// Adds the outbox of a service, which keeps events for 7 days and publishes them to its topic.
    pub(crate) fn add_outbox(&mut self, service: &str) {
        let relay = json!({
            "OUTBOX_TABLE": format!("{service}-outbox"), "QUARANTINE_TABLE": format!("{service}-quarantine"),
            "METRICS_NAMESPACE": service, "OUTBOX_KEEP_DAYS": "7",
        });
        self.functions.insert(format!("{service}-relay"), relay);
        let stream = format!("arn:aws:dynamodb:us-east-1:1:table/{service}-outbox/stream/1");
        self.mappings.push((format!("{service}-relay"), stream));
        self.route(service, json!({"*": [topic(service)]}));
    }

    pub(crate) fn route(&mut self, service: &str, routes: Value) {
        self.set(&format!("{service}-relay"), "ROUTES", &routes.to_string());
    }

    pub(crate) fn set(&mut self, function: &str, setting: &str, value: &str) {
        self.functions.get_mut(function).unwrap()[setting] = json!(value);
    }

    /// Adds a consumer, whose function and queue are named `SERVICE-NAME`.
    pub(crate) fn add_consumer(&mut self, service: &str, name: &str) {
        let settings = json!({
            "CONSUMER_NAME": name, "INBOX_TABLE": format!("{service}-inbox"),
            "QUARANTINE_TABLE": format!("{service}-quarantine"), "METRICS_NAMESPACE": service,
        });
        self.functions.insert(format!("{service}-{name}"), settings);
        self.add_queue(&format!("{service}-{name}"), "");
    }

    pub(crate) fn add_queue(&mut self, function: &str, suffix: &str) {
        self.mappings.push((function.to_owned(), queue(&format!("{function}{suffix}"))));
    }

    /// Subscribes a queue to a topic or the event bus, and admits that in its policy.
    pub(crate) fn subscribe(&mut self, name: &str, topic: &str) -> &mut Link {
        let sender = topic.replace("event-bus/shared", &format!("rule/shared/{}", self.links.len()));
        self.admitted.entry(name.to_owned()).or_default().push(sender);
        self.links.push(Link { topic: topic.to_owned(), endpoint: queue(name), ..Link::default() });
        self.links.last_mut().unwrap()
    }

    pub(crate) fn put(&mut self, table: &str, row: Item) {
        self.tables.entry(table.to_owned()).or_default().push(row);
    }

    pub(crate) fn publish(&mut self, service: &str, event: &Event) {
        self.put(&format!("{service}-outbox"), event.row());
    }

    /// Gives an event its inbox row.
    pub(crate) fn apply(&mut self, function: &str, id: &str, at: i64) {
        let row = item([("pk", text(self.key(function, id))), ("processed_at", number(at))]);
        self.put(&self.setting(function, "INBOX_TABLE"), row);
    }

    /// Adds an applied event from before all others, which shows that the consumer has always had its handler.
    pub(crate) fn apply_earlier(&mut self, service: &str, function: &str) {
        let at = now() - 6 * DAY;
        self.publish(service, &Event { written_at: at, occurred_at: at, ..Event::new("earlier", "o-earlier") });
        self.apply(function, "earlier", at);
    }

    pub(crate) fn quarantine(&mut self, function: &str, event: &Event, queue_name: &str) {
        let row = item([
            ("pk", text(self.key(function, &event.id))),
            ("sk", text("hash")),
            ("owner", text(self.setting(function, "CONSUMER_NAME"))),
            ("first_failed_at", number(now() - HOUR)),
            ("last_failed_at", number(now() - HOUR)),
            ("received_from", text(queue(queue_name))),
            ("event_key", text(format!("api#{}", event.id))),
            ("message_id", text(format!("message-{}", event.id))),
            ("event_type", text("OrderPlaced")),
            ("aggregate_id", text(&event.entity)),
            ("reason", text("permanent")),
            ("detail", text("the account does not exist")),
            ("receive_count", number(1)),
            ("body", text(event.body())),
        ]);
        self.put(&self.setting(function, "QUARANTINE_TABLE"), row);
    }

    /// Records what an operator did with an event yesterday.
    pub(crate) fn record(&mut self, function: &str, id: &str, action: &str) {
        let row = item([
            ("pk", text(format!("audit#{}", self.key(function, id)))),
            ("sk", text(action)),
            ("at", number(now() - DAY)),
            ("user", text("operator")),
            ("action", text(action)),
        ]);
        self.put(&self.setting(function, "QUARANTINE_TABLE"), row);
    }

    pub(crate) async fn serve(self) -> Served {
        let account = Arc::new(Mutex::new(self));
        let shared = Arc::clone(&account);
        let aws = FakeAws::start(0, move |call, answer| shared.lock().unwrap().answer(call, answer)).await;
        Served { account, aws }
    }

    fn setting(&self, function: &str, name: &str) -> String {
        self.functions[function][name].as_str().unwrap().to_owned()
    }

    fn key(&self, function: &str, id: &str) -> String {
        format!("{}#api#{id}", self.setting(function, "CONSUMER_NAME"))
    }

    fn rows(&self, table: &Value) -> impl Iterator<Item = &Item> {
        self.tables.get(table.as_str().unwrap()).into_iter().flatten()
    }

    fn answer(&mut self, call: &Call, answer: &mut Answer) {
        let request = format!("{} {}", call.name, call.form.replace("%3A", ":"));
        if let Some((_, change)) = self.before.take_if(|(text, _)| request.contains(*text)) {
            change(self);
        }
        answer.is_denied = self.denied.iter().any(|text| request.contains(text));
        answer.delay = self.delayed.iter().filter(|(text, _)| request.contains(text)).map(|(_, delay)| *delay).sum();
        let is_unanswered = self.unanswered.as_ref().is_some_and(|text| request.contains(text));
        self.requests.push(request);
        if answer.is_denied {
            return;
        }
        if call.input["QueueName"].as_str().is_some_and(|name| self.deleted_queues.contains(name)) {
            answer.status = Some(StatusCode::BAD_REQUEST);
            answer.output = json!(r#"{"__type": "AWS.SimpleQueueService.NonExistentQueue"}"#);
            return;
        }
        if self.fails_again && call.name == "TransactWriteItems" {
            let reasons = [json!({"Code": "ConditionalCheckFailed"})];
            answer.status = Some(StatusCode::BAD_REQUEST);
            answer.output =
                json!({"__type": "TransactionCanceledException", "CancellationReasons": reasons}).to_string().into();
            return;
        }
        let output = match call.form.strip_prefix("Action=") {
            Some(form) => self.answer_form(&form.replace("%3A", ":"), answer),
            None if call.name.starts_with('/') => self.answer_lambda(call),
            None => self.answer_json(call),
        };
        answer.output = output.unwrap_or(answer.output.take());
        if is_unanswered {
            answer.status = Some(StatusCode::INTERNAL_SERVER_ERROR);
            answer.output = json!(r#"{"__type": "InternalServerError"}"#);
        }
    }

    fn answer_lambda(&mut self, call: &Call) -> Option<Value> {
        let function = |(name, settings): (&String, &Value)| {
            let (arn, environment) = (format!("{FUNCTION}:{name}"), json!({"Variables": settings}));
            let modified = self.deployed_at.map(|at| at.strftime("%FT%T%.3f+0000").to_string());
            json!({"FunctionName": name, "FunctionArn": arn, "Timeout": 30, "Environment": environment, "LastModified": modified})
        };
        let state =
            |source: &str| if self.is_paused || self.disabled.contains(source) { "Disabled" } else { "Enabled" };
        let mapping = |(name, source): &(String, String)| json!({"UUID": source, "FunctionArn": format!("{FUNCTION}:{name}"), "EventSourceArn": source, "State": state(source), "LastProcessingResult": self.last_result});
        let path = Vec::from_iter(call.name.split('?').next()?.trim_matches('/').split('/'));
        Some(match path[..] {
            [_, "functions"] => json!({"Functions": Value::from_iter(self.functions.iter().map(function))}),
            [_, "functions", name] => json!({"Configuration": function(self.functions.get_key_value(name)?)}),
            [_, "event-source-mappings"] => {
                json!({"EventSourceMappings": Value::from_iter(self.mappings.iter().map(mapping))})
            }
            [_, "event-source-mappings", id] if call.input["Enabled"] == true => {
                self.disabled.remove(&id.replace("%3A", ":"));
                json!({})
            }
            [_, "functions", name, "invocations"] => match call.input["dry_run"].as_array() {
                Some(bodies) => {
                    json!({"dry_run": Value::from_iter(bodies.iter().map(|body| self.verdict(name, body)))})
                }
                None if call.input["final_discard"].is_object() && self.discard_answer.is_some() => {
                    self.discard_answer.clone()?
                }
                None if call.input["find_lost"].is_array() => json!({"Ok": []}),
                None if self.handlers.contains_key(name) => {
                    json!({"handlers": self.handlers[name], "ignored": [], "retries_others": false, "has_decoders": false})
                }
                None => json!({"batchItemFailures": []}),
            },
            _ => return None,
        })
    }

    fn verdict(&self, function: &str, body: &Value) -> Value {
        let id = id_in(body);
        let key = text(self.key(function, &id));
        let has_row = self.rows(&self.functions[function]["INBOX_TABLE"]).any(|row| row["pk"] == key);
        self.verdicts.get(&id).cloned().unwrap_or(json!({"verdict": if has_row { "duplicate" } else { "applied" }}))
    }

    fn answer_json(&mut self, Call { name, input, .. }: &Call) -> Option<Value> {
        let table = &input["TableName"];
        let created = |name: &str| self.created.get(name).map_or(0, |millis| millis / 1000);
        let has_key = |row: &Item, key: &Value| item_of(key).iter().all(|(name, value)| row.get(name) == Some(value));
        let rule =
            || &self.links[input.get("Name").unwrap_or(&input["Rule"]).as_str().unwrap().parse::<usize>().unwrap()];
        let rules = || self.links.iter().enumerate().filter(|(_, link)| link.topic == BUS);
        Some(match name.as_str() {
            "Scan" | "Query" => {
                let index = input["IndexName"].as_str().map(|name| name.trim_start_matches("by_"));
                let key = input["ExpressionAttributeValues"].as_object().filter(|_| name == "Query");
                let key = key.map(|values| text(values.values().next().unwrap()["S"].as_str().unwrap()));
                let is_read =
                    |row: &&Item| row.get(index.unwrap_or("pk")).is_some_and(|one| key.iter().all(|key| key == one));
                let mut rows = Vec::from_iter(self.rows(table).filter(is_read).cloned());
                rows.sort_by_key(|row| ["pk", "sk"].map(|name| row.get(name).map(|key| key.as_s().unwrap().clone())));
                page_of(rows)
            }
            "GetItem" => {
                json!({"Item": self.rows(table).find(|row| has_key(row, &input["Key"])).cloned().map(json_of)})
            }
            "BatchGetItem" => {
                let (table, request) = input["RequestItems"].as_object()?.iter().next()?;
                let is_asked = |row: &&Item| request["Keys"].as_array().unwrap().iter().any(|key| has_key(row, key));
                let rows = Value::from_iter(self.rows(&json!(table)).filter(is_asked).cloned().map(json_of));
                json!({"Responses": {table: rows}})
            }
            "PutItem" => {
                let row = item_of(&input["Item"]);
                let rows = self.tables.entry(table.as_str()?.to_owned()).or_default();
                rows.retain(|old| ["pk", "sk"].iter().any(|name| old.get(*name) != row.get(*name)));
                rows.push(row);
                json!({})
            }
            "TransactWriteItems" => {
                for delete in input["TransactItems"].as_array()?.iter().filter_map(|action| action.get("Delete")) {
                    self.tables.get_mut(delete["TableName"].as_str()?)?.retain(|row| !has_key(row, &delete["Key"]));
                }
                return None;
            }
            "DescribeTable" => json!({"Table": {"CreationDateTime": created(table.as_str()?)}}),
            "GetQueueUrl" => json!({"QueueUrl": format!("http://127.0.0.1/1/{}", input["QueueName"].as_str()?)}),
            "GetQueueAttributes" => {
                let name = input["QueueUrl"].as_str()?.rsplit('/').next()?;
                let allow = |arn| json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Condition": {"ArnLike": {"aws:SourceArn": arn}}});
                let policy =
                    json!({"Statement": Value::from_iter(self.admitted.get(name).into_iter().flatten().map(allow))});
                json!({"Attributes": {
                    "Policy": policy.to_string(), "CreatedTimestamp": created(name).to_string(),
                    "ApproximateNumberOfMessagesNotVisible": self.in_flight.to_string(),
                    "ApproximateNumberOfMessages": self.dead_letters.filter(|_| name == "dead").unwrap_or(0).to_string(),
                    "RedrivePolicy": json!({"deadLetterTargetArn": self.dead_letters.map(|_| queue("dead"))}).to_string(),
                }})
            }
            "SendMessageBatch" => {
                let name = input["QueueUrl"].as_str()?.rsplit('/').next()?;
                let entries = input["Entries"].as_array()?.iter().map(|entry| self.deliver(name, entry));
                json!({"Successful": Value::from_iter(entries), "Failed": []})
            }
            "ListRuleNamesByTarget" => {
                let own = rules().filter(|(_, link)| input["TargetArn"] == link.endpoint);
                json!({"RuleNames": Value::from_iter(own.map(|(index, _)| index.to_string()))})
            }
            "ListRules" => {
                json!({"Rules": Value::from_iter(rules().map(|(index, link)| link.rule(&index.to_string())))})
            }
            "DescribeRule" => rule().rule(input["Name"].as_str()?),
            "ListTargetsByRule" => {
                let path = rule().transforms.then_some("$.detail.data");
                json!({"Targets": [{"Id": "queue", "Arn": rule().endpoint, "InputPath": path}]})
            }
            "FilterLogEvents" => {
                let searched = input["filterPattern"].as_str()?.trim_matches('"');
                let lines = self.log.iter().map(Value::to_string).filter(|line| line.contains(searched));
                let lines = lines.map(|line| json!({"timestamp": input["endTime"], "message": line}));
                json!({"events": Value::from_iter(lines)})
            }
            _ => return None,
        })
    }

    fn deliver(&mut self, queue: &str, entry: &Value) -> Value {
        let id = id_in(&entry["MessageBody"]);
        self.verdicts.remove(&id);
        self.apply(queue.trim_end_matches(".fifo"), &id, now());
        self.sent.push((queue.to_owned(), id));
        json!({"Id": entry["Id"], "MessageId": "sent"})
    }

    /// Answers SNS, STS and CloudFormation.
    fn answer_form(&self, form: &str, answer: &mut Answer) -> Option<Value> {
        let action = form.split('&').next()?;
        let field = |name: &str| form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        if field("TopicArn").is_some_and(|arn| self.deleted_topics.contains(arn)) {
            answer.status = Some(StatusCode::NOT_FOUND);
            return Some(json!("<ErrorResponse><Error><Code>NotFound</Code></Error></ErrorResponse>"));
        }

        let result = match action {
            "ListSubscriptions" | "ListSubscriptionsByTopic" => {
                let is_listed =
                    |link: &Link| link.topic != BUS && field("TopicArn").is_none_or(|arn| arn == link.topic);
                let members = self.links.iter().enumerate().filter(|(_, link)| is_listed(link)).map(|(index, link)| {
                    let Link { topic, endpoint, .. } = link;
                    let protocol = if endpoint.starts_with("arn:") { "sqs" } else { "https" };
                    format!(
                        "<member><SubscriptionArn>{topic}:{index}</SubscriptionArn><TopicArn>{topic}</TopicArn>\
                         <Protocol>{protocol}</Protocol><Endpoint>{endpoint}</Endpoint></member>"
                    )
                });
                format!("<Subscriptions>{}</Subscriptions>", String::from_iter(members))
            }
            "GetSubscriptionAttributes" => {
                let link = &self.links[field("SubscriptionArn")?.rsplit(':').next()?.parse::<usize>().unwrap()];
                let entries = [
                    ("FilterPolicy", link.filter.as_deref().unwrap_or_default()),
                    ("FilterPolicyScope", "MessageBody"),
                ];
                let entries =
                    entries.map(|(key, value)| format!("<entry><key>{key}</key><value>{value}</value></entry>"));
                format!("<Attributes>{}</Attributes>", entries.concat())
            }
            "ListStackResources" => {
                let own = self
                    .functions
                    .iter()
                    .filter(|(_, settings)| settings["METRICS_NAMESPACE"].as_str() == field("StackName"));
                let members = own.map(|(name, _)| {
                    format!(
                        "<member><PhysicalResourceId>{name}</PhysicalResourceId>\
                         <ResourceType>AWS::Lambda::Function</ResourceType></member>"
                    )
                });
                format!("<StackResourceSummaries>{}</StackResourceSummaries>", String::from_iter(members))
            }
            "GetCallerIdentity" => "<Arn>arn:aws:iam::1:user/operator</Arn>".to_owned(),
            _ => String::new(),
        };
        Some(json!(format!("<{action}Response><{action}Result>{result}</{action}Result></{action}Response>")))
    }
}

impl Link {
    fn rule(&self, name: &str) -> Value {
        let pattern = self.filter.as_deref().unwrap_or(r#"{"detail-type": ["OrderPlaced"]}"#);
        let arn = format!("arn:aws:events:us-east-1:1:rule/shared/{name}");
        json!({"Name": name, "Arn": arn, "State": "ENABLED", "EventPattern": pattern})
    }
}

impl Served {
    pub(crate) fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().unwrap()
    }

    /// Runs a command whose words have no spaces, and returns its exit status and its JSON.
    pub(crate) fn ask(&self, command: &str) -> (i32, Value) {
        self.json(&words(command))
    }

    /// Runs a command, and returns its exit status and all that it has printed.
    pub(crate) fn tell(&self, command: &str) -> (i32, String) {
        let output = self.run(&words(command));
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    /// Runs the replays that a report advises, and returns what they have sent.
    pub(crate) fn repair(&self, report: &Value) -> Vec<(String, String)> {
        for replay in replays(report) {
            let (status, told) = self.tell(&format!("{replay} --yes"));
            assert_eq!(status, 0, "{replay}: {told}");
        }
        std::mem::take(&mut self.account().sent)
    }
}

impl Run for Served {
    fn command(&self, arguments: &[&str]) -> std::process::Command {
        self.aws.command(arguments)
    }
}

/// Returns the replays that a report advises for losses.
pub(crate) fn replays(report: &Value) -> Vec<&str> {
    let commands = report["next"].as_array().unwrap().iter().filter_map(|line| line.as_str()?.strip_prefix("oncebox "));
    commands.filter(|command| command.starts_with("replay") && !command.contains("--restore")).collect()
}

fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().map(|word| word.trim_matches('\'')).collect()
}

fn id_in(body: &Value) -> String {
    serde_json::from_str::<Value>(body.as_str().unwrap()).unwrap()["id"].as_str().unwrap().to_owned()
}
