//! `trace` tells an event whose call was abandoned from one whose call was finished.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::Provider;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ProviderResult, ScriptedTransport, SqsBatch, database};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::support::account::{Account, Event, HOUR, now, topic};

/// Returns what the library logs when the second delivery of the event `e-1` abandons its call.
async fn log_of_abandonment() -> Vec<Value> {
    let (database, transport) = (database(MemoryStore::new()), ScriptedTransport::default());
    transport.on_send(ProviderResult::ResponseLost);
    let provider = Provider::new("pending-calls", "https://mail.test", Arc::new(transport)).unwrap();
    let event = json!({"specversion": "1.0", "id": "e-1", "source": "shop", "type": "Paid", "data": {}});
    let batch = SqsBatch::standard("mail").record("m-1", &event.to_string()).to_json();
    let (log, _guard) = Capture::start("info");
    for is_wanted in [true, false] {
        let send = move |_: Message<Value>| async move {
            let call = HttpCall::idempotent(Request::post("/messages"), Duration::from_hours(24));
            Ok::<_, HandlerError>(if is_wanted {
                Either::Left(call)
            } else {
                Either::Right(Effects::new().abandon_call())
            })
        };
        let consumer =
            Consumer::new("mail", database.clone()).inbox("inbox").http(provider.clone()).on_type("Paid", send);
        consumer
            .build()
            .unwrap()
            .process(&batch, Deadline::after(database.now(), Duration::from_secs(30)))
            .await
            .unwrap();
    }
    log.with_message("the handler has abandoned a call that may have been carried out")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_event_whose_call_was_abandoned_says_so() {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "mail");
    account.subscribe("shop-mail", &topic("shop"));
    account.set("shop-mail", "PENDING_CALLS_TABLE", "shop-pending-calls");
    for id in ["e-1", "e-2"] {
        account.publish("shop", &Event { written_at: now() - HOUR, ..Event::new(id, id) });
        account.apply("shop-mail", id, now() - 1000);
    }
    account.log.extend(log_of_abandonment().await);

    let aws = account.serve().await;
    for (id, is_abandoned) in [("e-1", true), ("e-2", false)] {
        let (status, story) = aws.tell(&format!("trace Order#{id}"));
        assert_eq!((status, story.contains("call abandoned")), (0, is_abandoned), "{story}");
    }
}
