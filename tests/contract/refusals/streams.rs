//! Counts the records in the streams of both tables. The workspace has no SDK client for streams.

use oncebox_testing::MemoryStore;
use serde_json::{Value, json};

use crate::store::{ROWS, SINGLES};

pub(super) const ACCOUNT: &str = "test";
const STREAMS: &str = "DynamoDBStreams_20120810";

pub(super) enum Streams {
    /// With the number of records that are already counted.
    Memory(MemoryStore, usize),
    /// With an iterator for each shard.
    Emulated(Emulator, Vec<Value>),
}

pub(super) struct Emulator(reqwest::Client, String);

impl Streams {
    pub(super) async fn open(endpoint: &str) -> Self {
        let emulator = Emulator(reqwest::Client::builder().no_proxy().build().unwrap(), endpoint.to_owned());
        let mut iterators = Vec::new();
        for table in [SINGLES, ROWS] {
            let table = emulator.call("DynamoDB_20120810", "DescribeTable", json!({ "TableName": table })).await;
            let arn = &table["Table"]["LatestStreamArn"];
            let stream = emulator.call(STREAMS, "DescribeStream", json!({ "StreamArn": arn })).await;
            for shard in stream["StreamDescription"]["Shards"].as_array().unwrap() {
                let start =
                    json!({ "StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON" });
                iterators.push(emulator.call(STREAMS, "GetShardIterator", start).await["ShardIterator"].take());
            }
        }
        Self::Emulated(emulator, iterators)
    }

    /// Returns the number of records since the last call.
    pub(super) async fn count_new(&mut self) -> usize {
        match self {
            Self::Memory(store, counted) => {
                let all = store.stream(SINGLES).len() + store.stream(ROWS).len();
                all - std::mem::replace(counted, all)
            }
            Self::Emulated(emulator, iterators) => {
                let mut count = 0;
                for iterator in iterators {
                    let mut page = emulator.call(STREAMS, "GetRecords", json!({ "ShardIterator": iterator })).await;
                    *iterator = page["NextShardIterator"].take();
                    count += page["Records"].as_array().unwrap().len();
                }
                count
            }
        }
    }
}

impl Emulator {
    /// The emulators take account and Region from the signature, and do not verify it.
    async fn call(&self, service: &str, operation: &str, body: Value) -> Value {
        let scope = format!("{ACCOUNT}/20270115/eu-central-1/dynamodb/aws4_request");
        let request = (self.0.post(&self.1).body(body.to_string()))
            .header("authorization", format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0"))
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-date", "20270115T080000Z")
            .header("x-amz-target", format!("{service}.{operation}"));
        request.send().await.unwrap().error_for_status().unwrap().json().await.unwrap()
    }
}
