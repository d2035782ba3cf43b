//! `Env` wires a function from its settings, and lists every mistake in one error.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oncebox::call::ClientCall;
use oncebox::config::Reader;
use oncebox::consumer::{self, Consumer, Verdict};
use oncebox::effect::Upsert;
use oncebox::inbox::IdempotentRequest;
use oncebox::operations::{EnvParts, Invoke, Wired};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{
    MemoryPublisher, MemoryStore, ScriptedTransport, SqsBatch, aws_config, database, item, number, text,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
pub(crate) struct Credited {
    pub(crate) account_id: String,
    pub(crate) cents: i64,
}
oncebox::event!(Credited = "Credited", aggregate "Account", id account_id);

pub(crate) const TABLES: [(&str, &str); 2] = [("INBOX_TABLE", "inbox"), ("QUARANTINE_TABLE", "quarantine")];
const OUTBOX: [(&str, &str); 2] =
    [("OUTBOX_TABLE", "outbox"), ("ROUTES", r#"{"Account": ["arn:aws:sns:eu-central-1:000000000000:accounts"]}"#)];
pub(crate) const ACCOUNTS: [(&str, &str); 1] = [("ACCOUNTS_TABLE", "accounts")];

fn reader(settings: &[&[(&'static str, &'static str)]]) -> Reader {
    let settings: HashMap<_, _> = settings.concat().into_iter().collect();
    Reader::new(move |name| settings.get(name).map(|value| (*value).to_owned()))
}

pub(crate) fn parts(settings: &[&[(&'static str, &'static str)]]) -> (EnvParts, MemoryStore) {
    let store = MemoryStore::new().table("accounts", ["account_id"]);
    let mut parts = EnvParts::new(reader(settings), database(store.clone()), aws_config(ScriptedTransport::default()));
    parts.transport = Some(Arc::new(ScriptedTransport::default()));
    parts.publisher = Some(Arc::new(MemoryPublisher::default()));
    (parts, store)
}

pub(crate) async fn producer<F: Function>(parts: EnvParts, wire: impl FnOnce(&'static Env) -> F) -> Invoke {
    let Wired::Producer(invoke) = parts.wire(wire).await.unwrap() else { panic!("it is not a producer") };
    invoke
}

async fn mistakes<F: Function<M>, M>(
    settings: &[&[(&'static str, &'static str)]],
    wire: impl FnOnce(&'static Env) -> F,
) -> String {
    parts(settings).0.wire(wire).await.unwrap_err().to_string()
}

/// Wires a consumer and returns its verdicts for two deliveries of one event.
async fn deliver_twice<F: Function<M>, M>(
    parts: EnvParts,
    event_type: &str,
    wire: impl FnOnce(&'static Env) -> F,
) -> Vec<Verdict> {
    let now = parts.database.now();
    let Wired::Consumer(consumer) = parts.wire(wire).await.unwrap() else { panic!("it is not a consumer") };
    let event = json!({
        "specversion": "1.0", "id": "e-1", "source": "/bank", "type": event_type, "time": now.to_string(),
        "subject": "a-1", "aggregatetype": "Account", "data": {"account_id": "a-1", "cents": 450},
    });
    let batch = SqsBatch::standard("q").record("m-1", &event.to_string()).sent_at(now).to_json();
    let mut verdicts = Vec::new();
    for _ in 0..2 {
        let results = consumer.process(&batch, Deadline::after(now, Duration::from_secs(30))).await.unwrap();
        verdicts.extend(results.into_iter().map(|result| result.verdict));
    }
    verdicts
}

async fn credit(event: Message<Credited>, accounts: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(accounts.item(&event.account_id).add("cents", event.cents).or_create()))
}

fn ledger(env: &Env) -> impl Function {
    env.consumer("ledger", env.table("ACCOUNTS_TABLE", ["account_id"])).on(credit)
}

async fn forward(event: Message<Credited>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().emit(Emit::new(&*event)))
}

async fn upsert(event: Message<Credited>) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("accounts", item([("account_id", text(&event.account_id))]), 1).set("cents", number(1)))
}

async fn notify(_: Message<Credited>) -> Result<HttpCall, HandlerError> {
    Ok(HttpCall::not_idempotent(Request::post("/messages"), OnUnknown::Quarantine))
}

#[tokio::test(start_paused = true)]
async fn a_consumer_needs_only_its_inbox_and_its_quarantine() {
    let (parts, store) = parts(&[&TABLES, &ACCOUNTS]);
    assert_eq!(deliver_twice(parts, "Credited", ledger).await, [Verdict::Applied, Verdict::Duplicate]);
    assert_eq!(store.item("accounts", ["a-1"]).unwrap()["cents"], number(450));
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_handler_is_retried_unless_the_consumer_opts_out() {
    let verdicts = deliver_twice(parts(&[&TABLES, &ACCOUNTS]).0, "Debited", ledger).await;
    assert!(matches!(&verdicts[0], Verdict::Transient(reason) if reason.contains("no handler")), "{verdicts:?}");
    let opted_out = |env: &Env| env.consumer("ledger", ()).on(forward).acknowledge_unhandled();
    assert_eq!(deliver_twice(parts(&[&TABLES]).0, "Debited", opted_out).await[0], Verdict::Unhandled);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_emits_under_its_own_name_unless_the_settings_have_a_source() {
    let sources = [(&[][..], "ledger"), (&[("EVENT_SOURCE", "/bank/ledger")], "/bank/ledger")];
    for ((settings, source), requires_outbox) in sources.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let (parts, store) = parts(&[&TABLES, &OUTBOX, settings]);
        let wire = |env: &Env| {
            let consumer = env.consumer("ledger", ()).on(forward);
            if requires_outbox { consumer.outbox(env.outbox()) } else { consumer }
        };
        deliver_twice(parts, "Credited", wire).await;
        let [row] = store.items("outbox").try_into().unwrap();
        let has_source = |value: &String| value.contains(&format!(r#""source":"{source}""#));
        assert!(row.values().any(|value| value.as_s().is_ok_and(has_source)), "{row:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_provider_is_called_at_the_url_of_its_setting() {
    let mail = [("MAIL_URL", "https://mail.example/v1"), ("PENDING_CALLS_TABLE", "pending-calls")];
    let (mut parts, transport) = (parts(&[&TABLES, &mail]).0, ScriptedTransport::default());
    transport.on_send(Response::new(200, ""));
    parts.transport = Some(Arc::new(transport.clone()));
    deliver_twice(parts, "Credited", |env| env.consumer("mail", ()).http(env.provider("MAIL")).on(notify)).await;
    let urls: Vec<_> = transport.requests().iter().map(|request| request.url().to_string()).collect();
    assert_eq!(urls, ["https://mail.example/v1/messages"]);
}

#[tokio::test(start_paused = true)]
async fn one_error_lists_the_mistakes_of_the_settings_and_of_the_code() {
    let settings = [
        ("CONSUMER_NAME", "billing"),
        ("QUARANTINE_TABLE", "${Quarantine}"),
        ("MAX_RECEIVE_COUNT", "5"),
        ("INBOX_WINDOW_DAYS", "1"),
        ("OUTBOX_TABLE", "outbox"),
        ("ACCOUNTS_TABLE", "!Ref AccountsTable"),
        ("LIMIT", "soon"),
        ("BUCKET", "${Bucket}"),
        ("MAIL_URL", "https://${Host}/v1"),
    ];
    let error = mistakes(&[&settings], |env| {
        let _ = (env.setting_or("LIMIT", 1_u32), env.setting::<String>("BUCKET"), env.setting::<u8>("SHARDS"));
        let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
        env.consumer("ledger", accounts).http(env.provider("MAIL")).on(credit).on(forward)
    })
    .await;
    for mistake in [
        r#"CONSUMER_NAME is "billing", but the code names the consumer "ledger""#,
        "INBOX_TABLE is not set",
        "QUARANTINE_TABLE has the unfilled placeholder ${Quarantine}",
        "maxReceiveCount is 5",
        "is too short",
        "ROUTES is not set",
        "ACCOUNTS_TABLE is invalid",
        "LIMIT is invalid",
        "BUCKET has the unfilled placeholder ${Bucket}",
        "SHARDS is not set",
        "MAIL_URL has the unfilled placeholder ${Host}",
        "PENDING_CALLS_TABLE is not set",
        "two handlers",
    ] {
        assert_eq!(error.matches(mistake).count(), 1, "{mistake}: {error}");
    }
    assert!(!error.contains(".inbox("), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_call_through_a_client_asks_for_the_table_of_pending_calls() {
    async fn call(_: Message<Credited>) -> Result<Option<ClientCall>, HandlerError> {
        Ok(None)
    }
    let wire = |env: &Env| env.consumer("mail", ()).on(call);
    assert_eq!(mistakes(&[&TABLES], wire).await, "invalid configuration: PENDING_CALLS_TABLE is not set");
    parts(&[&TABLES, &[("PENDING_CALLS_TABLE", "pending-calls")]]).0.wire(wire).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_error_does_not_repeat_the_value_of_a_setting() {
    #[derive(Default)]
    struct Key;
    impl std::str::FromStr for Key {
        type Err = String;
        fn from_str(text: &str) -> Result<Self, String> {
            Err(format!("{text} is not a key"))
        }
    }
    let secrets = [("KEY", "s3cret-s3cret"), ("ACCOUNTS_TABLE", "s3cret!"), ("MAIL_URL", "https://s3cret@a.example")];
    let error = mistakes(&[&TABLES, &secrets], |env| {
        let _ = (env.setting::<Key>("KEY"), env.provider("MAIL"));
        ledger(env)
    })
    .await;
    assert!(secrets.iter().all(|(name, _)| error.contains(name)) && !error.contains("s3cret"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_text_can_have_a_placeholder_and_a_table_can_be_an_arn() {
    let arn = "arn:aws:dynamodb:eu-central-1:000000000000:table/accounts";
    let (parts, _) = parts(&[&TABLES, &[("GREETING", "Hello ${name}"), ("ACCOUNTS_TABLE", arn)]]);
    let wired = parts.wire(|env| {
        assert_eq!(env.setting::<String>("GREETING"), "Hello ${name}");
        ledger(env)
    });
    wired.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn single_writes_go_without_an_inbox_only_by_name() {
    let quarantine = [("QUARANTINE_TABLE", "quarantine")];
    let error = mistakes(&[&quarantine], |env| env.consumer("view", ()).on(upsert)).await;
    assert_eq!(error, "invalid configuration: INBOX_TABLE is not set");
    for settings in [&quarantine[..], &TABLES] {
        let (parts, store) = parts(&[settings]);
        let verdicts =
            deliver_twice(parts, "Credited", |env| env.consumer("view", ()).without_inbox().on(upsert)).await;
        assert_eq!((&verdicts[0], store.items("inbox").len()), (&Verdict::Applied, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_wiring_can_be_async_and_can_fail() {
    async fn with_setup(env: &Env) -> Result<impl Function, Error> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        env.setting::<String>("TOKEN").strip_prefix("t-").ok_or("the token was refused")?;
        Ok(ledger(env))
    }
    let (parts, _) = parts(&[&TABLES, &ACCOUNTS, &[("TOKEN", "t-1")]]);
    assert_eq!(deliver_twice(parts, "Credited", with_setup).await[0], Verdict::Applied);
    let error = mistakes(&[], with_setup).await;
    assert_eq!(error, "invalid configuration: TOKEN is not set; the setup failed: the token was refused");
    assert!(mistakes(&[], async |env| ledger(env)).await.contains("ACCOUNTS_TABLE is not set"));
}

#[tokio::test(start_paused = true)]
async fn relay_sweeper_and_an_own_service_start_only_with_their_settings() {
    let expected = "invalid configuration: OUTBOX_TABLE is not set; ROUTES is not set";
    assert_eq!(mistakes(&[&TABLES], Env::relay).await, expected);
    assert_eq!(mistakes(&[&TABLES], Env::sweeper).await, expected);
    assert!(matches!(parts(&[&TABLES, &OUTBOX]).0.wire(Env::relay).await, Ok(Wired::Relay(_))));
    let error = mistakes(&[&OUTBOX], |env| {
        let outbox = env.outbox();
        env.serve(async move { panic!("{outbox:?} was served") })
    });
    assert_eq!(error.await, "invalid configuration: EVENT_SOURCE is not set");
}

async fn emit(event: Credited, outbox: Outbox, (): ()) -> Result<usize, Error> {
    let request = IdempotentRequest::new("api", "ann", &"k-1".parse()?, "");
    Ok(outbox.commit(Transaction::new().emit(event).idempotent(request)).await?.event_ids.len())
}

#[tokio::test(start_paused = true)]
async fn a_producer_has_the_inbox_and_the_direct_publishing_of_its_settings() {
    let (mut parts, store) = parts(&[&TABLES, &OUTBOX, &[("EVENT_SOURCE", "/bank"), ("PUBLISH_DIRECTLY", "on")]]);
    let publisher = Arc::new(MemoryPublisher::default());
    parts.publisher = Some(publisher.clone());
    let invoke = producer(parts, |env| env.producer((), emit)).await;
    let event = r#"{"account_id": "a-1", "cents": 450}"#;
    assert_eq!(invoke(event).await.unwrap(), 1);
    assert_eq!(invoke(event).await.unwrap_err().to_string(), "the request was already committed");
    assert_eq!((publisher.accepted().len(), store.items("outbox").len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_does_not_fit_a_producer_is_explained_without_payload() {
    let invoke = producer(parts(&[&OUTBOX, &[("EVENT_SOURCE", "/bank")]]).0, |env| env.producer((), emit)).await;
    for (event, reason) in
        [(r#"{"account_id": "SECRET"}"#, "missing field `cents`"), (r#"{"cents": "SECRET"}"#, "shape")]
    {
        let error = invoke(event).await.unwrap_err().to_string();
        assert!(error.contains("Credited") && error.contains(reason) && !error.contains("SECRET"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_reads_its_event_as_a_consumer_does() {
    let cents = async |event: Credited, _: Outbox, ()| Ok::<_, Error>(event.cents);
    let invoke = producer(parts(&[&OUTBOX, &[("EVENT_SOURCE", "/bank")]]).0, |env| env.producer((), cents)).await;
    for (written, read) in [("1250.0", 1250), ("1.25E3", 1250), ("-0.0", 0)] {
        assert_eq!(invoke(&format!(r#"{{"account_id": "a", "cents": {written}}}"#)).await.unwrap(), read);
    }
    for (event, reason, field) in [
        (r#"{"cents": null}"#, "shape", ": the field `cents` must be i64"),
        (r#"{"cents": 12.5}"#, "shape", ": the field `cents` must be i64"),
        (r#"{"cents": 1.0}"#, "missing field `account_id`", ": it has no `account_id`, which must be a string"),
    ] {
        let error = invoke(event).await.unwrap_err().to_string();
        assert!(error.contains(reason) && error.ends_with(field), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_inbox_that_is_named_by_the_settings_and_again_in_the_code_is_opened_once() {
    let store = MemoryStore::new().table("old-inbox", ["pk", "sk"]);
    let settings = || reader(&[&TABLES, &OUTBOX, &[("EVENT_SOURCE", "/bank"), ("FORMAT_1_INBOX_TABLE", "old-inbox")]]);
    let outbox = oncebox::outbox::Config::read(&mut settings()).outbox(database(store.clone()));
    let outbox = outbox.inbox_in(oncebox::inbox::InboxTable::read(&mut settings()));
    emit(Credited { account_id: "a-1".into(), cents: 1 }, outbox, ()).await.unwrap();
    assert_eq!((store.items("inbox").len(), store.items("old-inbox").len()), (1, 1));
}

#[test]
fn settings_that_replace_the_value_of_a_setter_stop_the_start() {
    let config = consumer::Config::read(&mut reader(&[&TABLES, &[("MAX_RECEIVE_COUNT", "1000")]]));
    let new = || Consumer::new("c", database(MemoryStore::new())).on(crate::fixture::handle);
    new().inbox("inbox").config(&config).retry_window(Duration::from_secs(3600)).build().unwrap();
    let replaced = new().retry_window(Duration::from_secs(60)).quarantine("other").config(&config);
    let error = replaced.build().unwrap_err().to_string();
    assert!(error.contains("call .retry_window(…) after") && error.contains(".quarantine(…)"), "{error}");
}
