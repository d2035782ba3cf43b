//! A producer that writes what format 10 adds to the outbox: the head of an aggregate, and the positions of its rows.

use std::sync::Arc;
use std::time::Duration;

use oncebox::event::Envelope;
use oncebox::outbox::{Format, Routes};
use oncebox::prelude::*;
use oncebox::relay::{Relay, Sweeper};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, database};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::scenarios::Tables;

#[derive(Serialize, Deserialize)]
struct Moved {
    account: String,
    number: u32,
}
oncebox::event!(Moved = "Moved", aggregate "Account", id account);

fn routes() -> Routes {
    r#"{"Account": ["arn:aws:sns:eu-central-1:000000000000:ledger.fifo"]}"#.parse().unwrap()
}

pub(crate) async fn write() -> Tables {
    let memory = MemoryStore::new();
    let outbox = Outbox::new(database(memory.clone()), "outbox", "/bank").routes(routes()).format(Format::V10);
    let moves = (1..=3).map(|number| Moved { account: "a".to_owned(), number });
    outbox.commit(moves.fold(Transaction::new(), Transaction::emit)).await.unwrap();
    [("outbox", memory.items("outbox"))].into()
}

/// The relay needs only the record of the head, and the sweeper no record.
pub(crate) async fn open(tables: Tables) {
    for is_swept in [false, true] {
        let (memory, publisher) = (MemoryStore::new(), MemoryPublisher::default());
        tables["outbox"].iter().for_each(|row| memory.put_item("outbox", row.clone()));
        let (database, topics) = (database(memory.clone()), Arc::new(publisher.clone()));
        let deadline = Deadline::after(database.now(), Duration::from_secs(30));
        if is_swept {
            let sweeper = Sweeper::new(database, topics, "outbox", routes()).sweep_after(Duration::ZERO);
            sweeper.sweep(deadline).await.unwrap();
        } else {
            let head = serde_dynamo::Item::from(memory.item("outbox", ["Account#a", "#head"]).unwrap());
            let record = json!({"eventName": "MODIFY", "dynamodb": {"SequenceNumber": "1", "NewImage": head}});
            let relay = Relay::new(database, topics, "outbox", routes());
            relay.handle(&json!({"Records": [record]}).to_string(), deadline).await.unwrap();
        }

        let events = publisher.accepted().into_iter().map(|(_, message)| Envelope::parse(&message.body).unwrap());
        let numbers = events.map(|event| serde_json::from_str::<Moved>(event.data.get()).unwrap().number);
        assert_eq!((Vec::from_iter(numbers), memory.items("outbox")), (vec![1, 2, 3], vec![]));
    }
}
