//! The code ends a call that it no longer wants, with `withdraw_if` or `abandon_call`.

use std::sync::Arc;
use std::time::Duration;

use oncebox::call::{CallError, ClientCall};
use oncebox::consumer::{Builder, Consumer};
use oncebox::dynamodb::Database;
use oncebox::operations::PendingCalls;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{Given, MemoryStore, ProviderResult, Run, ScriptedTransport, SqsMessage, Subscription, database};
use oncebox_tests::{Capture, Paid};
use serde::Deserialize;
use serde_json::json;

use crate::consumer::{EVENT, KEY_LIFETIME, batch, without_credentials};
use crate::results::paid;

const HOUR: Duration = Duration::from_hours(1);

/// Its address is erased when it is paid by hand.
#[derive(Deserialize)]
struct Invoice {
    address: Option<String>,
    paid_by: Option<String>,
}

fn invoices() -> Table {
    Table::new("invoices", ["id"])
}

fn open_invoice(id: &str) -> serde_json::Value {
    json!({"id": id, "address": "ann"})
}

fn paid_invoice(id: &str) -> serde_json::Value {
    json!({"id": id, "paid_by": "transfer"})
}

async fn book(id: String, reads: Reads) -> Result<Effects, HandlerError> {
    let invoice: Invoice = reads.require(&invoices(), &id).await?;
    let item = invoices().item(&id);
    Ok(Effects::new().apply(if invoice.paid_by.is_none() {
        item.set("paid_by", "card")
    } else {
        item.add("refunds", 1)
    }))
}

async fn charge(due: Message<Paid>, reads: Reads) -> Result<HttpCall, HandlerError> {
    let invoice: Invoice = reads.require(&invoices().unchecked(), &due.account).await?;
    let request = Request::post("/charges").segment(invoice.address.unwrap_or_default());
    let call = HttpCall::idempotent(request, KEY_LIFETIME).operation("charge");
    Ok(call
        .withdraw_if(invoice.paid_by.is_some())
        .withdraw_if(false)
        .then(move |_, reads| book(due.account.clone(), reads)))
}

fn give_up(id: &str) -> Effects {
    Effects::new().apply(invoices().item(id).add("dropped", 1)).and(Effects::new().abandon_call())
}

async fn remind(due: Message<Paid>, reads: Reads) -> Result<Either<HttpCall, Effects>, HandlerError> {
    let invoice: Invoice = reads.require(&invoices(), &due.account).await?;
    Ok(match invoice.address {
        Some(address) => Either::Left(HttpCall::idempotent(Request::post("/reminders").segment(address), KEY_LIFETIME)),
        None => Either::Right(give_up(&due.account)),
    })
}

fn billing(env: &Env) -> impl Function {
    env.consumer("billing", ()).http(env.provider("BANK")).on(charge)
}

fn reminders(env: &Env) -> impl Function {
    env.consumer("reminders", ()).http(env.provider("BANK")).on(remind)
}

fn given() -> Given {
    Given::new().table("invoices", ["id"]).put("invoices", open_invoice("a")).setting("BANK_URL", "https://bank.test")
}

fn first_results() -> [ProviderResult; 4] {
    [ProviderResult::NotSent, Response::new(503, "").into(), ProviderResult::ResponseLost, ProviderResult::Hangs]
}

/// The first requests have this result. The customer then pays by hand, and the bank recovers. Returns the calls that the bank has
/// carried out, unless a crash has let the card pay first.
fn pay_by_hand_after(run: &mut Run, first: &ProviderResult) -> Option<usize> {
    let (bank, first) = (run.provider("BANK"), first.clone());
    bank.idempotent("Idempotency-Key").always(move |_| first.clone());
    run.publish(&paid());
    run.wait(Duration::ZERO);
    bank.always(|_| Response::new(200, ""));
    let is_open = run.item("invoices", "a")["paid_by"].is_null();
    if is_open {
        run.put("invoices", paid_invoice("a"));
    }
    run.settle();
    assert!(run.items("pending-calls").is_empty());
    is_open.then(|| bank.carried_out().len())
}

#[test]
fn a_withdrawn_charge_is_not_made_or_is_refunded_once() {
    for (first, expected) in first_results().into_iter().zip([0, 1, 1, 1]) {
        given().strict().system().function(billing, Subscription::all()).seeds([0]).run(|run| {
            assert_eq!(pay_by_hand_after(run, &first), Some(expected));
            assert_eq!(run.item("invoices", "a")["refunds"].as_u64().unwrap_or_default(), expected as u64);
        });
    }
}

#[test]
fn slow_every_second_payment_is_refunded_once_with_a_crash_at_every_request() {
    for first in first_results() {
        given().strict().system().function(billing, Subscription::all()).seeds([0]).crash_at_every_request().run(
            |run| {
                let charges = pay_by_hand_after(run, &first).unwrap_or_default() as u64;
                assert!(charges <= 1 && run.item("invoices", "a")["refunds"].as_u64().unwrap_or_default() == charges);
            },
        );
    }
}

#[test]
fn slow_an_abandoned_mail_sends_nothing_more_and_leaves_no_row_with_a_crash_at_every_request() {
    for first in first_results() {
        given().strict().system().function(reminders, Subscription::all()).seeds([0]).crash_at_every_request().run(
            |run| {
                let (bank, first) = (run.provider("BANK"), first.clone());
                bank.always(move |_| first.clone());
                run.publish(&paid());
                run.wait(Duration::ZERO);
                run.put("invoices", paid_invoice("a"));
                let sent = bank.requests().len();
                run.settle();
                assert_eq!((bank.requests().len(), &run.item("invoices", "a")["dropped"]), (sent, &json!(1)));
                assert!(run.items("pending-calls").is_empty());
            },
        );
    }
}

#[test]
fn each_event_of_one_message_ends_its_own_call() {
    fn decoder() -> oncebox::decode::Decoder {
        oncebox::decode::with(|message| {
            let event = |id| oncebox::event::Envelope::new("/test", id, "Paid", &json!({"account": id})).unwrap();
            Ok(Vec::from_iter(message.body().split(' ').map(event)))
        })
    }
    let billing = |env: &'static Env| env.consumer("calls", ()).http(env.provider("BANK")).decode(decoder()).on(charge);
    let reminders =
        |env: &'static Env| env.consumer("calls", ()).http(env.provider("BANK")).decode(decoder()).on(remind);
    let system =
        || given().strict().put("invoices", open_invoice("b")).put("invoices", paid_invoice("c")).system().seeds([0]);
    for (system, counter, expected) in [
        (system().function(billing, Subscription::none()), "refunds", [Some(1), None, None]),
        (system().function(reminders, Subscription::none()), "dropped", [Some(1), None, Some(1)]),
    ] {
        system.run(|run| {
            let bank = run.provider("BANK");
            bank.idempotent("Idempotency-Key").always(|_| ProviderResult::ResponseLost);
            run.send("calls", SqsMessage::body("a b c"));
            run.wait(Duration::ZERO);
            run.put("invoices", paid_invoice("a"));
            bank.always(|_| Response::new(200, ""));
            run.settle();
            assert_eq!(["a", "b", "c"].map(|id| run.item("invoices", id)[counter].as_u64()), expected);
            assert_eq!((bank.carried_out().len(), run.items("pending-calls").len()), (2, 0));
        });
    }
}

#[test]
fn a_withdrawn_client_call_is_finished_with_its_stored_input() {
    let inputs = Arc::<std::sync::Mutex<Vec<Option<String>>>>::default();
    let handler = async |_: Message<Paid>, reads: Reads, inputs: Arc<std::sync::Mutex<Vec<Option<String>>>>| {
        let invoice: Invoice = reads.require(&invoices().unchecked(), "a").await?;
        let call = ClientCall::idempotent("cards", KEY_LIFETIME, invoice.address, move |address, _key| async move {
            let mut inputs = inputs.lock().unwrap();
            inputs.push(address);
            if inputs.len() == 1 { Err(CallError::unknown("lost")) } else { Ok(()) }
        });
        Ok::<_, HandlerError>(call.withdraw_if(invoice.paid_by.is_some()).then(|_, reads| book("a".to_owned(), reads)))
    };
    let scenario = given().strict().function(|env| env.consumer("billing", inputs.clone()).on(handler));
    let scenario = scenario.when(&paid()).then_transient("lost");
    scenario.kit().memory().put_value("invoices", paid_invoice("a"));
    scenario.retried().then_applied().when(&paid()).then_applied().then_has("invoices", "a", json!({"refunds": 1}));
    assert_eq!(*inputs.lock().unwrap(), [Some("ann".to_owned()), Some("ann".to_owned())]);
}

#[test]
fn a_withdrawal_checks_the_handlers_reads() {
    let handler = async |_: Message<Paid>, reads: Reads| {
        let invoice: Invoice = reads.require(&invoices(), "a").await?;
        let call = HttpCall::idempotent(Request::post("/charges"), KEY_LIFETIME).withdraw_if(invoice.paid_by.is_some());
        Ok::<_, HandlerError>(call.then(|_, reads| book("a".to_owned(), reads)))
    };
    let given = given().put("invoices", paid_invoice("a")).setting("ALLOW_MISTAKES", "read-before-call");
    given
        .function(|env| env.consumer("billing", ()).http(env.provider("BANK")).on(handler))
        .before_commit(|memory| memory.put_value("invoices", open_invoice("a")))
        .when(&paid())
        .then_has("invoices", "a", json!({"paid_by": "card"}));
}

#[test]
fn a_withdrawal_that_could_not_undo_its_call_is_stopped_whatever_its_argument_is() {
    let calls: [fn() -> HttpCall; 2] = [
        || HttpCall::idempotent(Request::post("/mails"), KEY_LIFETIME),
        || {
            HttpCall::not_idempotent(Request::post("/mails"), OnUnknown::SendAgain)
                .then(async |_, _| Ok(Effects::new()))
        },
    ];
    for (call, is_unwanted) in calls.into_iter().flat_map(|call| [(call, false), (call, true)]) {
        let handler = move |_: Message<Paid>| async move { Ok::<_, HandlerError>(call().withdraw_if(is_unwanted)) };
        let scenario = given().function(|env| env.consumer("mail", ()).http(env.provider("BANK")).on(handler));
        let scenario = scenario.when(&paid()).then_transient("abandon_call");
        assert_eq!(
            (scenario.kit().mistakes(), scenario.kit().provider("BANK").requests().len()),
            (vec!["call-setting-ignored"], 0)
        );
    }
}

#[test]
fn abandoning_is_stopped_in_a_producer_and_beside_stale_and_does_nothing_in_then() {
    for effects in [give_up("a"), Effects::new().abandon_call()] {
        let producer =
            given().producer(|kit| kit.outbox()).when_called(async |outbox| outbox.commit(effects.into()).await);
        assert_eq!(producer.kit().mistakes(), ["argument-ignored"]);
    }

    let stale = || {
        Effects::new()
            .apply_or(invoices().item("a").set("n", 1).if_some("address"), OnConditionFailed::Stale)
            .abandon_call()
    };
    let scenario =
        given().function(|env| env.consumer("mail", ()).on(move |_: Message<Paid>| std::future::ready(Ok(stale()))));
    assert_eq!(scenario.when(&paid()).then_transient("Stale").kit().mistakes(), ["argument-ignored"]);

    let in_then = move |_: Message<Paid>| async move {
        Ok::<_, HandlerError>(
            HttpCall::idempotent(Request::post("/mails"), KEY_LIFETIME).then(async move |_, _| Ok(stale())),
        )
    };
    let scenario = given().strict().function(|env| env.consumer("mail", ()).http(env.provider("BANK")).on(in_then));
    scenario.when(&paid()).then_applied().then_has("invoices", "a", json!({"n": 1}));
}

/// Deploys another handler for each delivery of one event.
struct Deployments {
    memory: MemoryStore,
    database: Database,
    bank: ScriptedTransport,
}

impl Deployments {
    fn new() -> Self {
        let (memory, bank) = (MemoryStore::new().table("invoices", ["id"]), ScriptedTransport::default());
        memory.put_value("invoices", open_invoice("a"));
        bank.idempotent("Idempotency-Key");
        Self { database: database(memory.clone()), memory, bank }
    }

    /// The response to the charge is lost, and the customer pays by hand.
    async fn with_pending_charge() -> Self {
        let system = Self::new();
        system.bank.on_send(ProviderResult::ResponseLost);
        system.process(system.builder().on(charge)).await;
        system.memory.put_value("invoices", paid_invoice("a"));
        system
    }

    fn builder(&self) -> Builder {
        Consumer::new("payment", self.database.clone())
            .inbox("inbox")
            .http(without_credentials("https://bank.test", self.bank.clone()))
    }

    /// A restore has lost everything that was committed so far.
    async fn restored(&self) -> Builder {
        let now = self.database.now();
        tokio::time::sleep(2 * HOUR).await;
        self.builder().restore_span(now - HOUR, now + HOUR)
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    /// Returns the error or the name of a delivery's verdict, and checks that a dry run has foreseen it without changing anything.
    async fn process(&self, builder: Builder) -> String {
        let state = || (self.memory.items("pending-calls"), self.memory.items("invoices"), self.bank.requests().len());
        let (consumer, before) = (builder.build().unwrap(), state());
        let foreseen = consumer.dry_run([EVENT], self.deadline()).await.remove(0);
        assert_eq!(state(), before);
        let verdict = consumer.process(&batch(1), self.deadline()).await.unwrap().remove(0).verdict;
        assert!(
            verdict == foreseen || verdict.error().is_some_and(|error| error.contains("was lost")),
            "{foreseen:?}, {verdict:?}"
        );
        verdict.error().unwrap_or(verdict.name()).to_owned()
    }

    fn invoice(&self) -> serde_json::Value {
        self.memory.value("invoices", "a").unwrap()
    }
}

async fn only_give_up(_: Message<Paid>) -> Result<Effects, HandlerError> {
    Ok(give_up("a"))
}

#[tokio::test(start_paused = true)]
async fn the_error_of_none_names_both_methods_and_each_ends_the_call() {
    for abandons in [false, true] {
        let (log, _guard) = Capture::start("info");
        let system = Deployments::with_pending_charge().await;
        let error = system.process(system.builder().on(async |_: Message<Paid>| Ok(None::<HttpCall>))).await;
        assert!(["withdraw_if", "abandon_call", "--final"].iter().all(|name| error.contains(name)), "{error}");

        let fixed = if abandons { system.builder().on(only_give_up) } else { system.builder().on(charge) };
        assert_eq!(system.process(fixed).await, "applied");
        assert_eq!(system.invoice()[if abandons { "dropped" } else { "refunds" }], 1);
        assert_eq!((system.memory.items("pending-calls").len(), system.bank.carried_out().len()), (0, 1));
        assert_eq!(
            [r#""call_abandoned":true"#, r#""CallAbandoned":1"#].map(|text| log.text().contains(text)),
            [abandons; 2]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn neither_method_ends_a_call_that_an_operator_has_discarded() {
    let system = Deployments::with_pending_charge().await;
    let calls = PendingCalls::new(system.database.clone(), "pending-calls");
    calls.discard_call(&calls.find_by_key("payment", "/test#42").await.unwrap(), system.deadline()).await.unwrap();
    for builder in [system.builder().on(charge), system.builder().on(only_give_up)] {
        assert!(system.process(builder).await.contains("an operator has discarded"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_withdrawal_does_not_send_the_pending_call_again() {
    let system = Deployments::with_pending_charge().await;
    let without_then = async |_: Message<Paid>| {
        Ok(HttpCall::idempotent(Request::post("/charges"), KEY_LIFETIME).operation("charge").withdraw_if(true))
    };
    assert!(system.process(system.builder().on(without_then)).await.contains("call-setting-ignored"));
    assert_eq!(system.bank.requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_redo_ignores_the_withdrawal_and_repeats_an_abandoning_commit() {
    let system = Deployments::new();
    let count = |is_unwanted| {
        move |_: Message<Paid>| async move {
            let call = HttpCall::idempotent(Request::post("/charges"), KEY_LIFETIME).withdraw_if(is_unwanted);
            Ok::<_, HandlerError>(
                call.then(async |_, _| Ok(Effects::new().apply(invoices().item("a").add("charges", 1)))),
            )
        }
    };
    assert_eq!(system.process(system.builder().on(count(false))).await, "applied");
    system.memory.put_value("invoices", open_invoice("a"));
    assert_eq!(system.process(system.restored().await.on(count(true))).await, "applied");
    assert_eq!((&system.invoice()["charges"], system.bank.carried_out().len()), (&json!(1), 1));

    let system = Deployments::with_pending_charge().await;
    assert_eq!(system.process(system.builder().on(only_give_up)).await, "applied");
    system.memory.put_value("invoices", paid_invoice("a"));
    assert_eq!(system.process(system.restored().await.on(only_give_up)).await, "applied");
    assert_eq!((&system.invoice()["dropped"], system.bank.requests().len()), (&json!(1), 1));
}
