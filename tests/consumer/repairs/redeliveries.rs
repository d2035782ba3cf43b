//! The repair of an operator holds if the queue delivers a quarantined message again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError, RecordResult, Verdict};
use oncebox::dynamodb::{Database, Store};
use oncebox::effect::Insert;
use oncebox::event::Message;
use oncebox::operations::{Entry, Quarantine};
use oncebox::time::Deadline;
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore, SqsBatch, database, item, text};
use oncebox_tests::write_only;

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, event_json};

/// A consumer that rejects its event until the account is opened.
struct Bank {
    memory: MemoryStore,
    database: Database,
    consumer: Consumer,
    is_open: Arc<AtomicBool>,
}

impl Bank {
    fn new<S: Store>(store: impl FnOnce(MemoryStore) -> S) -> Self {
        let (memory, is_open) = (MemoryStore::new().table("ledger", ["id"]), Arc::new(AtomicBool::new(false)));
        let open = Arc::clone(&is_open);
        let handler = move |event: Message<Payment>| {
            let entry = open.load(Ordering::Relaxed).then(|| item([("id", text(&event.account))]));
            async move { entry.map(|entry| Insert::once("ledger", ["id"], entry)).ok_or(HandlerError::permanent("closed")) }
        };
        let consumer = Consumer::new("bank", database(store(memory.clone()))).quarantine("quarantine").on(handler);
        Self { database: database(memory.clone()), memory, consumer: consumer.build().unwrap(), is_open }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(5))
    }

    async fn deliver(&self, message_id: &str, receive_count: u32) -> RecordResult {
        let batch = SqsBatch::standard("q").record(message_id, &event_json("1", "a", Pay)).receive_count(receive_count);
        self.consumer.process(&batch.to_json(), self.deadline()).await.unwrap().remove(0)
    }

    /// Quarantines the message `m-1`, and then opens the account.
    async fn quarantined(&self) -> (Quarantine, Entry) {
        assert!(self.deliver("m-1", 1).await.quarantined);
        self.is_open.store(true, Ordering::Relaxed);
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let key = quarantine.summaries(None, None).await.unwrap().entries.remove(0).key;
        let entry = quarantine.load(&key).await.unwrap().unwrap();
        (quarantine, entry)
    }
}

#[tokio::test(start_paused = true)]
async fn a_discarded_message_is_not_applied_but_a_copy_is() {
    for bank in [Bank::new(|memory| memory), Bank::new(write_only)] {
        let (quarantine, entry) = bank.quarantined().await;
        quarantine.remove(&entry, bank.deadline()).await.unwrap();
        let again = bank.deliver("m-1", 2).await;
        assert_eq!((again.is_retried(), again.verdict), (false, Verdict::AlreadyQuarantined));
        assert!(bank.memory.items("ledger").is_empty());
        assert!(quarantine.summaries(None, None).await.unwrap().entries.is_empty());
        assert_eq!(bank.deliver("m-2", 2).await.verdict, Verdict::Applied);
    }
}

#[tokio::test(start_paused = true)]
async fn an_edited_message_is_not_applied_as_it_was_and_keeps_its_place() {
    let bank = Bank::new(|memory| memory);
    let (quarantine, entry) = bank.quarantined().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let mut edited = entry.message.clone();
    edited.body = event_json("1", "b", Pay);
    let key = quarantine.replace(&entry, &edited, bank.deadline()).await.unwrap();
    assert_eq!(bank.deliver("m-1", 2).await.verdict, Verdict::AlreadyQuarantined);
    assert!(bank.memory.items("ledger").is_empty());
    assert_eq!(quarantine.load(&key).await.unwrap().unwrap().first_failed_at, entry.first_failed_at);
}

#[tokio::test(start_paused = true)]
async fn a_redelivery_waits_while_a_repair_cannot_be_ruled_out() {
    let mut store = None;
    let bank = Bank::new(|memory| store.insert(ScriptedStore::new(memory)).clone());
    let (quarantine, entry) = bank.quarantined().await;
    quarantine.remove(&entry, bank.deadline()).await.unwrap();
    // A consumer without an inbox reads the row with a transaction.
    for _ in 0..100 {
        store.as_ref().unwrap().on(Operation::Transact, Fault::Throttled);
    }
    assert!(bank.deliver("m-1", 2).await.is_retried());
    assert!(bank.memory.items("ledger").is_empty());
}
