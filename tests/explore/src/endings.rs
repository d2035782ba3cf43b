//! A handler withdraws or abandons its call, beside a copy of its event and a route or an operator.
//!
//! The handler wants its call while an invoice is open. Whatever happens:
//!
//! * A withdrawn call never starts anew, and `.then` is committed exactly if the provider has carried out the call.
//! * An event ends without `.then` only while the invoice is paid, because that commit checks what the handler has read.
//! * Either `.then` or the abandoning effects are committed, and no pending call is left.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::Database;
use oncebox::http::Provider;
use oncebox::operations::{MistakeLog, PendingCalls, Resolution};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ProviderResult, ScriptedTransport, SqsBatch};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::mutants::Mutant;
use crate::rules::Breach;
use crate::turns::{History, Story};
use crate::world::{EFFECTS, INBOX, KEY_LIFETIME, OUTBOX, PENDING_CALLS, QUARANTINE};

const INVOICES: &str = "invoices";
const EVENT: &str = r#"{"specversion":"1.0","id":"e","source":"/shop","type":"Due","data":null}"#;
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    abandons: bool,
    earlier: Earlier,
    rival: Rival,
}

/// What a delivery has left before the history begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Earlier {
    Nothing,
    LostRequest,
    LostResponse,
}

/// Only `Pays` begins with an open invoice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rival {
    Pays,
    Reopens,
    Resolves,
}

#[derive(serde::Deserialize)]
struct Invoice {
    is_paid: bool,
}

impl Scenario {
    pub(crate) fn all() -> Vec<Self> {
        let starts = [
            (Earlier::Nothing, Rival::Pays),
            (Earlier::Nothing, Rival::Reopens),
            (Earlier::LostResponse, Rival::Reopens),
            (Earlier::LostResponse, Rival::Resolves),
            (Earlier::LostRequest, Rival::Resolves),
        ];
        let of_kind = |abandons| starts.map(|(earlier, rival)| Self { abandons, earlier, rival });
        [false, true].into_iter().flat_map(of_kind).collect()
    }

    /// Returns whether the message is acknowledged.
    async fn deliver(self, database: Database, bank: ScriptedTransport) -> bool {
        let handler = move |_: Message<Value>, reads: Reads| async move {
            let Invoice { is_paid } = reads.require(&Table::new(INVOICES, ["pk"]), "i").await?;
            let call =
                HttpCall::idempotent(Request::post("/charges"), KEY_LIFETIME).then(async |_, _| Ok(count("then")));
            Ok::<_, HandlerError>(match self.abandons {
                true if is_paid => Either::Right(count("abandoned").abandon_call()),
                true => Either::Left(call),
                false => Either::Left(call.withdraw_if(is_paid)),
            })
        };
        // Only a checked read shows whether the commit checks it, and only `.then` whether the call was finished.
        let mistakes = MistakeLog::new();
        mistakes.allow("read-before-call");
        let provider = Provider::new(PENDING_CALLS, "https://bank.test", Arc::new(bank)).unwrap();
        let builder =
            Consumer::new("billing", database.clone().with_mistake_log(&mistakes)).inbox(INBOX).quarantine(QUARANTINE);
        let consumer = builder.http(provider).on_type("Due", handler).build().unwrap();
        let batch = SqsBatch::standard("billing").record("message", EVENT).sent_at(database.now()).to_json();
        !consumer.process(&batch, Deadline::after(database.now(), TIMEOUT)).await.unwrap()[0].is_retried()
    }

    async fn run_rival(self, database: Database, bank: ScriptedTransport) {
        if self.rival != Rival::Resolves {
            let write = Table::new(INVOICES, ["pk"]).item("i").set("is_paid", self.rival == Rival::Pays);
            return drop(Outbox::new(database, OUTBOX, "/shop").commit(Transaction::new().apply(write)).await);
        }
        let calls = PendingCalls::new(database.clone(), PENDING_CALLS);
        let Ok(call) = calls.find_by_key("billing", "/shop#e").await else { return };
        let answer = if bank.carried_out().is_empty() {
            Resolution::NotExecuted
        } else {
            Resolution::Executed(Response::new(200, ""))
        };
        drop(calls.resolve(&call, answer, Deadline::after(database.now(), TIMEOUT)).await);
    }

    fn breaches(self, store: &MemoryStore, calls: usize) -> BTreeSet<Breach> {
        let commits = |name| {
            store.stream(EFFECTS).iter().filter(|record| record.new_image.as_ref().unwrap().contains_key(name)).count()
        };
        let (all, then) = (store.stream(EFFECTS).len(), commits("then"));
        let ended_at = store.stream(INBOX).into_iter().next().map(|record| record.sequence).unwrap_or_default();
        let invoice = store.stream(INVOICES).into_iter().rfind(|record| record.sequence < ended_at);
        let was_paid = invoice.and_then(|record| record.new_image?["is_paid"].as_bool().ok().copied());
        let starts = store.stream(PENDING_CALLS).iter().filter(|record| record.old_image.is_none()).count();
        let is_left = [PENDING_CALLS, QUARANTINE].iter().any(|table| !store.items(table).is_empty());
        let checks = [
            (all > 1, Breach::CommittedTwice),
            (calls > 1, Breach::CalledTwice),
            (then > calls || !self.abandons && then < calls, Breach::WronglyBooked),
            (then == 0 && was_paid != Some(true), Breach::NotSerial),
            (self.rival == Rival::Resolves && starts > 1, Breach::UnwantedCallStarted),
            (is_left || self.abandons && all == 0, Breach::Unfinished),
        ];
        checks.into_iter().filter_map(|(is_broken, breach)| is_broken.then_some(breach)).collect()
    }
}

fn count(name: &str) -> Effects {
    Effects::new().apply(Table::new(EFFECTS, ["id"]).item(name).add(name, 1).or_create())
}

impl Display for Scenario {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ending = if self.abandons { "abandoned" } else { "withdrawn" };
        let earlier = match self.earlier {
            Earlier::Nothing => "",
            Earlier::LostRequest => " after a lost request",
            Earlier::LostResponse => " after a lost response",
        };
        let rival = match self.rival {
            Rival::Pays => "a payment",
            Rival::Reopens => "a reopening",
            Rival::Resolves => "a resolution",
        };
        write!(f, "a call that is {ending}{earlier}, beside a copy and {rival}")
    }
}

impl Story for Scenario {
    type Outside = ScriptedTransport;

    fn tables(&self) -> MemoryStore {
        MemoryStore::new().table(EFFECTS, ["id"]).table(INVOICES, ["pk"])
    }

    fn weaken(mutant: Mutant, actions: &mut Vec<TransactWriteItem>) {
        let abandons = actions
            .iter()
            .filter_map(|action| action.update())
            .any(|update| format!("{:?}", update.key).contains("abandoned"));
        for action in actions {
            let (table, condition) = match action {
                TransactWriteItem { put: Some(put), .. } => (&put.table_name, put.condition_expression.as_mut()),
                TransactWriteItem { delete: Some(delete), .. } => {
                    (&delete.table_name, delete.condition_expression.as_mut())
                }
                TransactWriteItem { condition_check: Some(check), .. } => {
                    (&check.table_name, Some(&mut check.condition_expression))
                }
                _ => continue,
            };
            let also = match mutant {
                Mutant::WithdrawnStartsAnew if table == PENDING_CALLS => "attribute_not_exists(pk)",
                Mutant::NoGuards if table == INVOICES => "attribute_exists(pk)",
                Mutant::AbandonsBlindly if abandons && table != INVOICES => {
                    "attribute_exists(pk) OR attribute_not_exists(pk)"
                }
                _ => continue,
            };
            condition.into_iter().for_each(|condition| *condition = format!("{condition} OR {also}"));
        }
    }

    async fn start(&self, history: &mut History) -> ScriptedTransport {
        let (scenario, bank) = (*self, ScriptedTransport::default());
        bank.idempotent("Idempotency-Key");
        history.store.put_value(INVOICES, json!({"pk": "i", "is_paid": false}));
        if self.earlier != Earlier::Nothing {
            let is_lost = self.earlier == Earlier::LostResponse;
            bank.on_send(if is_lost { ProviderResult::ResponseLost } else { Response::new(503, "").into() });
            assert!(!self.deliver(history.database(false), bank.clone()).await);
        }
        history.store.put_value(INVOICES, json!({"pk": "i", "is_paid": self.rival != Rival::Pays}));
        for name in ["The message", "Its copy"] {
            history.spawn(name, |database| scenario.deliver(database, bank.clone()));
        }
        let rival = if self.rival == Rival::Resolves { "The operator" } else { "The route" };
        history.spawn(rival, |database| scenario.run_rival(database, bank.clone()));
        bank
    }

    async fn finish(&self, history: &mut History, bank: ScriptedTransport) -> BTreeSet<Breach> {
        // The lease of a call ends.
        sleep(2 * TIMEOUT).await;
        if !self.deliver(history.database(false), bank.clone()).await {
            return [Breach::Unfinished].into();
        }
        self.breaches(&history.store, bank.carried_out().len())
    }
}
