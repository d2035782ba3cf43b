//! A consumer that cannot work is not built, and the first connection never prevents a start.

use std::panic::AssertUnwindSafe;
use std::process::Command;
use std::sync::Arc;

use futures::FutureExt;
use oncebox::consumer::{BuildError, Consumer, HandlerError};
use oncebox::effect::{Effects, Upsert, UpsertNext};
use oncebox::event::Message;
use oncebox::inbox::Retention;
use oncebox::relay::{self, Relay};
use oncebox_testing::{MemoryPublisher, MemoryStore, database, item};
use oncebox_tests::Capture;

use crate::fixture::{Payment, handle};

async fn write(_event: Message<Payment>) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("accounts", item([]), 1))
}

async fn write_next(_event: Message<Payment>) -> Result<UpsertNext, HandlerError> {
    Ok(Upsert::next("accounts", item([]), 1))
}

async fn handle_with_state(_: Message<Payment>, _: Arc<str>) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

#[test]
fn a_handler_can_take_the_state_or_leave_it() {
    let builder = || Consumer::with_state("c", database(MemoryStore::new()), Arc::<str>::from("state")).inbox("inbox");
    builder().on(handle).build().unwrap();
    builder().on(handle_with_state).build().unwrap();
}

#[test]
fn a_consumer_that_cannot_work_is_not_built() {
    let new = |name: &str| Consumer::new(name, database(MemoryStore::new()));
    let error = |built: Result<Consumer, BuildError>| built.unwrap_err();
    for name in ["", "a#b", "a\nb", &"x".repeat(256)] {
        assert!(matches!(error(new(name).inbox("inbox").on(handle).build()), BuildError::InvalidName { .. }));
    }
    assert!(matches!(error(new("c").build()), BuildError::NoHandler(_)));
    assert!(matches!(error(new("c").on(handle).build()), BuildError::NoInbox(_)));
    let twice = new("c").inbox("inbox").on(handle).on(handle).build();
    assert!(matches!(error(twice), BuildError::DuplicateHandler { event_type: "Payment", version: 1, .. }));
    assert!(error(new("c").on(write_next).build()).to_string().contains(".on_unhandled("));

    // Single writes need no inbox.
    new("c").on(write).build().unwrap();
    new("c").on(write_next).on_unhandled(|_| None).build().unwrap();
}

#[test]
fn the_inbox_window_must_cover_every_redelivery() {
    let years = Retention {
        inbox: 3650,
        queue: 14,
        dead_letter_queue: 3650,
        sns_retries: 3650,
        replay: 3650,
        quarantine: 3650,
    };
    let nothing = Retention { inbox: 0, queue: 0, dead_letter_queue: 0, sns_retries: 0, replay: 0, quarantine: 0 };
    for (retention, days) in
        [(Retention { inbox: 1, ..Retention::default() }, "81 days"), (years, "10978 days"), (nothing, "0 days")]
    {
        let builder = Consumer::new("c", database(MemoryStore::new())).inbox("inbox").retention(retention);
        let error = builder.on(handle).build().unwrap_err();
        assert!(matches!(error, BuildError::InboxWindow { .. }) && error.to_string().contains(days), "{error}");
    }
}

#[tokio::test]
async fn a_relay_of_fifo_and_standard_destinations_logs_what_that_means() {
    let (logs, _guard) = Capture::start("info");
    let routes = r#"{"Order": ["https://q", "https://q.fifo"]}"#.parse().unwrap();
    let relay = Relay::new(database(MemoryStore::new()), Arc::new(MemoryPublisher::default()), "outbox", routes);
    // It panics, because there is no Lambda runtime.
    assert!(AssertUnwindSafe(relay::serve(relay)).catch_unwind().await.is_err());
    assert!(logs.text().contains("each event must have exactly one relay"));
}

#[test]
fn no_reader_of_the_settings_requires_the_receive_count() {
    for read in [oncebox::consumer::Config::read, oncebox::consumer::Config::without_inbox] {
        let mut reader = oncebox::config::Reader::new(|name| name.ends_with("_TABLE").then(|| name.to_lowercase()));
        let config = read(&mut reader);
        assert_eq!(reader.finish(config).unwrap().max_receive_count, None);
    }
}

#[test]
fn the_settings_of_a_consumer_take_the_usual_spellings() {
    let read = |values: [&'static str; 3]| {
        oncebox::consumer::Config::read(&mut oncebox::config::Reader::new(move |name| {
            let position =
                ["INBOX_TABLE", "MAX_RECEIVE_COUNT", "CIRCUIT_BREAKER"].iter().position(|known| *known == name)?;
            Some(values[position].to_owned())
        }))
    };
    assert_eq!(read(["\"inbox\"", "1_000", "false"]), read(["inbox", "1000", "off"]));
}

#[test]
#[ignore = "a process that another test starts"]
fn function() {
    let run = || oncebox::run(|env| env.consumer("payments", ()).on(handle));
    let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
    match std::env::var("START").as_deref() {
        Ok("main") => runtime.block_on(async { run() }),
        Ok("blocking") => runtime.block_on(runtime.spawn_blocking(run)).unwrap(),
        Ok("entered") => {
            let _entered = runtime.enter();
            run()
        }
        _ => {}
    }
}

#[test]
fn an_async_main_is_told_to_remove_its_attribute() {
    for (start, remedy) in [("main", "remove #[tokio::main]"), ("blocking", "INBOX_TABLE"), ("entered", "INBOX_TABLE")]
    {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--ignored", "--nocapture", "--exact", "wiring::startup::function"]).env_clear();
        let settings = [("START", start), ("AWS_EC2_METADATA_DISABLED", "true"), ("AWS_REGION", "us-east-1")];
        let output = command.envs(settings).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && log.contains(remedy) && !log.contains("panic"), "{start}: {log}");
    }
}
