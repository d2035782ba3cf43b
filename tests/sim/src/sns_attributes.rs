//! What SNS does with the message attributes that the library's own publisher sends.
//!
//! The SDK is too slow for every request of a simulation, so each set of attributes passes it only once.

use std::collections::BTreeMap;
use std::sync::Mutex;

use oncebox::http::Response;
use oncebox::outbox::Destination;
use oncebox::relay::OutboundMessage;
use oncebox_testing::{ScriptedTransport, aws_config};

use crate::world::lock;

/// The values that producers give the attribute `tenant`.
pub(crate) const TENANTS: [&str; 5] = ["Müller", "Bar \"Zum Anker\"", "north\\west\t1", "Pizza 🍕", r#"a \"b\""#];

/// What a topic does with a message. Every subscription has a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Treatment {
    Delivers,
    Drops,
    Refuses,
}

impl Treatment {
    pub(crate) fn of(topic: &Destination, message: &OutboundMessage) -> Self {
        static KNOWN: Mutex<BTreeMap<Vec<(String, String)>, Treatment>> = Mutex::new(BTreeMap::new());
        *lock(&KNOWN).entry(message.extensions.clone()).or_insert_with(|| {
            // On another thread, the SDK draws none of this run's random numbers.
            let values = std::thread::scope(|scope| scope.spawn(|| sent_values(topic, message)).join().unwrap());
            assert_eq!(values.len(), message.message_attributes().count());
            if values.iter().any(|value| value.chars().any(|character| character.len_utf16() > 1)) {
                Self::Refuses
            } else if values.iter().any(|value| serde_json::from_str::<String>(&format!("\"{value}\"")).is_err()) {
                Self::Drops
            } else {
                Self::Delivers
            }
        })
    }
}

#[tokio::main(flavor = "current_thread")]
async fn sent_values(topic: &Destination, message: &OutboundMessage) -> Vec<String> {
    let sns = ScriptedTransport::default();
    sns.on_send(Response::new(200, "<PublishBatchResponse><PublishBatchResult/></PublishBatchResponse>"));
    oncebox::aws::publisher(&aws_config(sns.clone())).publish(topic, std::slice::from_ref(message)).await;
    let request = sns.requests().remove(0);
    let form = str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap();
    let form = reqwest::Url::parse(&format!("form:?{form}")).unwrap();
    form.query_pairs().filter(|(name, _)| name.ends_with(".StringValue")).map(|(_, value)| value.into_owned()).collect()
}
