//! The event types that the code of each consumer handles, which only its function knows.

use futures::stream::{self, StreamExt};
use serde::Deserialize;
use serde_json::{Value, json};

use super::dry_run;
use super::invoker::Invoker;
use crate::aws::Aws;
use crate::deployment::subscriptions::Subscription;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;

#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Handlers {
    #[serde(rename = "handlers")]
    pub(crate) types: Vec<String>,
    /// The types that it acknowledges by name.
    pub(crate) ignored: Vec<String>,
    /// Whether it retries the remaining types.
    pub(crate) retries_others: bool,
    /// With a decoder, it also reads the messages of other systems, and can give them types of its own.
    pub(crate) has_decoders: bool,
}

/// Asks the consumers that have a filter, or share a topic with another queue. Those in other languages cannot answer.
pub(crate) async fn read<'a>(
    aws: &Aws,
    system: &'a System,
    subscriptions: &[&Subscription],
) -> Vec<(&'a Function, Handlers)> {
    let mut asked = Vec::new();
    for consumer in system.consumers().filter(|consumer| !consumer.is_other_language) {
        let is_shared = |topic: &str| subscriptions.iter().any(|one| one.topic == topic && !consumer.reads(&one.queue));
        if subscriptions
            .iter()
            .any(|one| consumer.reads(&one.queue) && (one.filter.is_object() || is_shared(&one.topic)))
        {
            asked.push(ask(aws, consumer));
        }
    }
    stream::iter(asked).buffered(CONCURRENT_REQUESTS).collect::<Vec<_>>().await.into_iter().flatten().collect()
}

async fn ask<'a>(aws: &Aws, consumer: &'a Function) -> Option<(&'a Function, Handlers)> {
    match list(aws, None, consumer).await {
        Ok(handlers) => Some((consumer, handlers?)),
        Err(failure) => {
            aws.gaps.add_expected(format!(
                "the handlers of {} were not compared with its subscriptions: {failure}",
                consumer.owner()
            ));
            None
        }
    }
}

/// Returns whether the consumer says that it acknowledges events of this type without a handler.
pub(crate) async fn ignores(aws: &Aws, consumer: &Function, event_type: &String) -> bool {
    if event_type.is_empty() || consumer.is_other_language {
        return false;
    }
    let Ok(Some(handlers)) = list(aws, None, consumer).await else { return false };
    !handlers.types.contains(event_type) && (handlers.ignored.contains(event_type) || !handlers.retries_others)
}

/// Asks a consumer for its handlers. Returns `None` for a function that works, but cannot list them.
pub(crate) async fn list(
    aws: &Aws,
    invoker: Option<&Invoker>,
    consumer: &Function,
) -> Result<Option<Handlers>, Failure> {
    let request = json!({"Records": [], "list_handlers": true});
    // Other programs answer as they do to an empty batch.
    let read = |answer: Value| {
        let has_failed = ["errorType", "errorMessage"].iter().any(|field| answer.get(field).is_some());
        (!has_failed).then(|| serde_json::from_value(answer).ok())
    };
    dry_run::request_with(aws, invoker, consumer, &request, read).await
}
