//! A handler chooses its provider, or no call. A read or a deployment can change that choice between two deliveries.

use std::sync::Arc;
use std::time::Duration;

use oncebox::call::{CallError, ClientCall};
use oncebox::consumer::{Builder, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Table;
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Change, Effects, Insert, Reads, Upsert};
use oncebox::event::Message;
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::operations::{PendingCalls, Resolution};
use oncebox::time::Deadline;
use oncebox_testing::{
    MemoryStore, Operation, ProviderResult, ScriptedStore, ScriptedTransport, database, item, number, text,
};
use oncebox_tests::Paid;

use crate::consumer::{EVENT, batch, provider};

#[derive(Debug, Clone, Copy)]
enum Choice {
    Http(&'static str),
    Client(&'static str),
    /// Calls `mail` unless the account has opted out.
    ByRead,
    Effects,
    Change,
    Insert,
    Upsert,
}

const WITHOUT_CALL: [Choice; 4] = [Choice::Effects, Choice::Change, Choice::Insert, Choice::Upsert];

fn key(id: &str) -> Item {
    item([("id", text(id))])
}

fn call() -> HttpCall {
    HttpCall::not_idempotent(Request::post("/send"), OnUnknown::SendAgain)
}

async fn mail_unless_opted_out(_: Message<Paid>, reads: Reads) -> Result<Option<HttpCall>, HandlerError> {
    Ok(reads
        .get(&Table::new("items", ["id"]).unchecked(), key("opted out"))
        .await?
        .is_none()
        .then(|| call().provider("mail")))
}

fn returning<O>(output: impl Fn() -> O) -> impl Fn(Message<Paid>) -> std::future::Ready<Result<O, HandlerError>> {
    move |_| std::future::ready(Ok(output()))
}

struct System {
    memory: MemoryStore,
    store: ScriptedStore,
    database: Database,
    transport: ScriptedTransport,
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("items", ["id"]);
        memory.put_item("items", key("account"));
        let store = ScriptedStore::new(memory.clone());
        Self { memory, database: database(store.clone()), store, transport: ScriptedTransport::default() }
    }

    async fn with_pending_mail() -> Self {
        let system = Self::new();
        system.transport.on_send(ProviderResult::ResponseLost);
        assert_eq!(system.deliver(Choice::ByRead).await, "transient");
        system
    }

    fn provider(&self, host: &str) -> Provider {
        provider(&format!("https://{host}.test"), self.transport.clone())
    }

    fn builder(&self) -> Builder {
        Consumer::new("payment", self.database.clone()).inbox("inbox")
    }

    fn deploy(&self, choice: Choice) -> Builder {
        let builder = self.builder().http(self.provider("mail").named("mail")).http(self.provider("sms").named("sms"));
        let lost = || async { Err::<(), _>(CallError::unknown("lost")) };
        match choice {
            Choice::Http(name) => builder.on(returning(move || call().provider(name))),
            Choice::Client(name) => {
                builder.on(returning(move || ClientCall::not_idempotent(name, OnUnknown::SendAgain, lost)))
            }
            Choice::ByRead => builder.on(mail_unless_opted_out),
            Choice::Effects => builder.on(returning(Effects::new)),
            Choice::Change => builder.on(returning(|| Change::once("items", key("account")).add("n", number(1)))),
            Choice::Insert => builder.on(returning(|| Insert::once("items", ["id"], key("new")))),
            Choice::Upsert => builder.on(returning(|| Upsert::if_newer("items", key("new"), 1))),
        }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    async fn process(&self, builder: Builder) -> Verdict {
        builder.build().unwrap().process(&batch(1), self.deadline()).await.unwrap().remove(0).verdict
    }

    /// Delivers the event, and checks that a dry run has foreseen every result but a failed attempt.
    async fn deliver(&self, choice: Choice) -> &'static str {
        let foreseen = self.deploy(choice).build().unwrap().dry_run([EVENT], self.deadline()).await.remove(0);
        let verdict = self.process(self.deploy(choice)).await;
        assert!(verdict == foreseen || verdict.name() == "transient", "{choice:?}: {foreseen:?}, {verdict:?}");
        verdict.name()
    }

    async fn resolve(&self, resolution: Resolution) {
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        calls
            .resolve(&calls.find_by_key("payment", "/test#42").await.unwrap(), resolution, self.deadline())
            .await
            .unwrap();
    }

    fn hosts(&self) -> Vec<String> {
        self.transport.requests().iter().map(|request| request.url().host_str().unwrap().to_owned()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_goes_to_the_provider_that_it_names_and_to_no_other() {
    for name in ["mail", "sms"] {
        let system = System::new();
        let misspelt = system.process(system.deploy(Choice::Http("email"))).await;
        assert!(misspelt.error().unwrap().contains(r#""email", but the consumer has ["mail", "sms"]"#), "{misspelt:?}");
        assert_eq!(system.deliver(Choice::Http(name)).await, "applied");
        assert_eq!(system.hosts(), [format!("{name}.test")]);
    }
}

#[test]
fn providers_that_cannot_be_told_apart_fail_at_startup() {
    let system = System::new();
    let build = |second| system.builder().http(system.provider("mail")).http(second).on(returning(call)).build();
    assert!(build(system.provider("sms")).unwrap_err().to_string().contains("two providers without a name"));
    let other_table = Provider::new("other", "https://sms.test", Arc::new(system.transport.clone())).unwrap();
    assert!(build(other_table.named("sms")).unwrap_err().to_string().contains("two tables"));
    assert!(build(system.provider("mail")).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_pending_call_continues_after_its_provider_has_got_a_name() {
    let system = System::new();
    system.transport.on_send(ProviderResult::ResponseLost);
    system.process(system.builder().http(system.provider("mail")).on(returning(call))).await;
    assert_eq!(system.deliver(Choice::Http("sms")).await, "unknown");
    assert_eq!(system.deliver(Choice::Http("mail")).await, "applied");
}

#[tokio::test(start_paused = true)]
async fn a_pending_call_is_not_given_to_another_provider_or_client() {
    let calls = [Choice::Http("mail"), Choice::Http("sms"), Choice::Client("mail"), Choice::Client("sms")];
    for (index, first) in calls.into_iter().enumerate() {
        let system = System::new();
        system.transport.on_send(ProviderResult::ResponseLost);
        assert_eq!(system.deliver(first).await, "transient");
        for (_, second) in calls.into_iter().enumerate().filter(|(other, _)| *other != index) {
            assert_eq!(system.deliver(second).await, "unknown", "{first:?}, {second:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_effect_waits_until_the_pending_call_is_known_not_to_be_executed() {
    for choice in WITHOUT_CALL.into_iter().chain([Choice::ByRead]) {
        let system = System::with_pending_mail().await;
        system.memory.put_item("items", key("opted out"));
        assert_eq!(system.deliver(choice).await, "unknown", "{choice:?}");
        system.resolve(Resolution::NotExecuted).await;
        assert_eq!(system.deliver(choice).await, "applied", "{choice:?}");
        assert_eq!(system.deliver(Choice::Http("mail")).await, "duplicate", "{choice:?}");
        assert_eq!(system.hosts().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_executed_call_gets_no_other_effect_and_is_finished_after_a_rollback() {
    for choice in WITHOUT_CALL {
        let system = System::with_pending_mail().await;
        system.resolve(Resolution::Executed(Response::new(200, ""))).await;
        assert_eq!(system.deliver(choice).await, "permanent", "{choice:?}");
        assert_eq!(system.deliver(Choice::Http("mail")).await, "applied");
        assert_eq!(system.deliver(choice).await, "duplicate", "{choice:?}");
        assert_eq!((system.hosts().len(), system.memory.items("items")), (1, vec![key("account")]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_against_the_call_loses_to_a_concurrent_call() {
    let system = System::new();
    system.memory.put_item("items", key("opted out"));
    let memory = system.memory.clone();
    system.store.before(Operation::Transact, || async move {
        memory.put_item("pending-calls", item([("pk", text("payment#/test#42"))]));
    });
    assert_eq!(system.deliver(Choice::ByRead).await, "transient");
    assert_eq!(system.memory.items("inbox"), []);
}
