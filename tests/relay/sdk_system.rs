//! An outbox that publishes through the real SDK clients, and shows their requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncebox::consumer::{Consumer, Verdict};
use oncebox::operations::Replay;
use oncebox::outbox::{Format, Routes};
use oncebox::prelude::*;
use oncebox::relay::{Publisher, Relay, Sweeper};
use oncebox_testing::{ScriptedTransport, SqsBatch, aws_config};
use oncebox_tests::Paid;
use serde_json::{Value, json};

use crate::fixture::Fixture;

pub(crate) const QUEUES: &str = "https://sqs.eu-central-1.amazonaws.com/000000000000/";
pub(crate) const TOPICS: &str = "arn:aws:sns:eu-central-1:000000000000:";

/// Sends every event to a fair, a FIFO and a plain destination of each service.
pub(crate) fn routes() -> Routes {
    let kinds = [("fair", true), ("ordered.fifo", true), ("plain", false)];
    let of = |service| kinds.map(|(name, fair)| json!({"to": format!("{service}{name}"), "fair": fair}));
    let destinations = [of(QUEUES), of(TOPICS)].concat();
    json!({"*": destinations}).to_string().parse().unwrap()
}

/// The only message of a request.
pub(crate) struct Sent {
    pub(crate) address: String,
    pub(crate) body: String,
    pub(crate) group: Option<String>,
    pub(crate) attributes: BTreeMap<String, String>,
}

impl Sent {
    fn of(request: &reqwest::Request) -> Self {
        let body = str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap();
        let mut attributes = BTreeMap::new();
        let [address, body, group] = if let Ok(json) = serde_json::from_str::<Value>(body) {
            for (name, value) in json["Entries"][0]["MessageAttributes"].as_object().into_iter().flatten() {
                attributes.insert(name.clone(), value["StringValue"].as_str().unwrap().to_owned());
            }
            ["/QueueUrl", "/Entries/0/MessageBody", "/Entries/0/MessageGroupId"]
                .map(|pointer| Some(json.pointer(pointer)?.as_str()?.to_owned()))
        } else {
            let form = reqwest::Url::parse(&format!("form:?{body}")).unwrap();
            let values = |end| {
                form.query_pairs().filter(move |(name, _)| name.ends_with(end)).map(|(_, value)| value.into_owned())
            };
            attributes.extend(values(".Name").zip(values(".StringValue")));
            ["TopicArn", ".Message", ".MessageGroupId"].map(|end| values(end).next())
        };
        Self { address: address.unwrap(), body: body.unwrap(), group, attributes }
    }
}

fn accept(request: &reqwest::Request) -> oncebox::http::Response {
    let body = if Sent::of(request).address.starts_with(TOPICS) {
        "<PublishBatchResponse><PublishBatchResult><Successful><member><Id>0</Id></member></Successful>\
         </PublishBatchResult></PublishBatchResponse>"
    } else {
        r#"{"Successful": [{"Id": "0", "MessageId": "m", "MD5OfMessageBody": "0"}], "Failed": []}"#
    };
    oncebox::http::Response::new(200, body)
}

pub(crate) struct System {
    pub(crate) fixture: Fixture,
    aws: ScriptedTransport,
    pub(crate) publisher: Arc<dyn Publisher>,
    pub(crate) outbox: Outbox,
    checked_requests: usize,
}

impl System {
    pub(crate) fn new() -> Self {
        let (mut fixture, aws) = (Fixture::new(), ScriptedTransport::default());
        aws.always(accept);
        let publisher = oncebox::aws::publisher(&aws_config(aws.clone()));
        fixture.memory = fixture.memory.table("timers", ["pk", "sk"]);
        fixture.relay = Relay::new(fixture.database.clone(), publisher.clone(), "outbox", routes()).keep_published(7);
        let outbox = Outbox::new(fixture.database.clone(), "outbox", "/test").timers("timers").format(Format::V10);
        Self { fixture, aws, publisher, outbox, checked_requests: 0 }
    }

    pub(crate) async fn emit(&self, event: Emit) {
        self.outbox.commit(Transaction::new().emit(event)).await.unwrap();
    }

    pub(crate) fn sweeper(&self) -> Sweeper {
        Sweeper::new(self.fixture.database.clone(), self.publisher.clone(), "outbox", routes())
    }

    pub(crate) fn replay(&self) -> Replay {
        Replay::new(self.fixture.database.clone(), self.publisher.clone(), "outbox", routes())
    }

    pub(crate) async fn deliver(&self, consumer: &Consumer, queue: &str, body: &str, group: Option<&str>) -> Verdict {
        let batch = SqsBatch::standard(queue).record(&self.fixture.database.new_id().to_string(), body);
        let batch = group.into_iter().fold(batch, SqsBatch::group).to_json();
        consumer.process(&batch, self.fixture.deadline(30)).await.unwrap().remove(0).verdict
    }

    /// Returns the messages since the last call.
    pub(crate) fn sent(&mut self) -> Vec<Sent> {
        let sent = Vec::from_iter(self.aws.requests()[self.checked_requests..].iter().map(Sent::of));
        self.checked_requests += sent.len();
        sent
    }
}

pub(crate) fn paid() -> Emit {
    Emit::new(&Paid { account: "a".into() })
}
