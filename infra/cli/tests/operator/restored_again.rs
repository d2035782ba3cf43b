//! A restore to tables whose own redo was never finished.

use std::time::Duration;

use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use oncebox_tests::Stack;
use serde_json::Value;

use crate::support::aws::{aws_config, set_variable};
use crate::support::rows::{create_account, write};
use crate::support::shop::Shop;
use crate::support::tool::{Run, Tool, wait_for_row};

/// Keeps a commit out of the edge of a backup before it, and of one after it.
const AFTER_BACKUP: Duration = Duration::from_secs(6);
const BEFORE_BACKUP: Duration = Duration::from_secs(16);
const TIMEOUT: Duration = Duration::from_secs(10);
const REDO: &[&str] = &["replay", "--restore", "--accept-losses", "--yes"];

fn only_if(report: &Value) -> &str {
    let [conditional] = &report["conditional"].as_array().unwrap()[..] else { panic!("{report}") };
    conditional["command"].as_str().unwrap()
}

/// Every restore is in place. The account before the order is the first backup, and also the third.
#[tokio::test(flavor = "multi_thread")]
async fn a_third_restore_needs_the_span_of_an_unfinished_first_one() {
    let timeout = format!("--parameter=FunctionTimeoutSeconds={}", TIMEOUT.as_secs());
    let stack =
        Stack::start(&["--parameter=OutboxKeepDays=7", &timeout, "--parameter=VisibilityTimeoutSeconds=60"]).unwrap();
    let tool = Tool::new(&stack, "restored-again");
    let lambda = aws_sdk_lambda::Client::new(&aws_config(&stack).await);
    let set_span =
        async |span: &str| set_variable(&lambda, stack.name(["functions", "billing"]), "RESTORE_SPAN", span).await;
    let restore = async |backup| {
        assert_eq!(tool.json(&["pause", "billing", "--yes"]).0, 0);
        create_account(&stack, "a-1").await;
        let span = format!("{backup}/{}", SystemClock.now());
        set_span(&span).await;
        span
    };
    let balance = async || stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"].clone();
    let redo = || tool.json(&[REDO, &["--in-place"]].concat());

    stack.enable_event_sources("inventory", false).await.unwrap();
    create_account(&stack, "a-1").await;
    let first_backup = SystemClock.now();
    tokio::time::sleep(AFTER_BACKUP).await;
    write(&stack, "OrderPlaced", "placed", "a-1").await;
    wait_for_row(&stack, "placed", "billing applied").await;
    tokio::time::sleep(TIMEOUT).await;

    let first_span = restore(first_backup).await;
    assert_eq!(tool.json(&["resume", "billing", "--with-span", "--yes"]).0, 0);
    tokio::time::sleep(BEFORE_BACKUP).await;
    let third_backup = SystemClock.now();
    tokio::time::sleep(AFTER_BACKUP).await;

    restore(first_backup).await;
    let (status, refused) = tool.json(REDO);
    assert_eq!((status, balance().await), (1, number(10_000)), "{refused}");
    let second = tool.paste(only_if(&refused), "--yes");
    assert_eq!((second.status.code(), balance().await), (Some(0), number(9_900)), "{second:?}");

    restore(third_backup).await;
    let before = stack.items("quarantine").await;
    let (status, refused) = redo();
    let problem = refused["problems"][0].as_str().unwrap();
    assert!(status == 1 && problem.contains(&format!("the redo of {first_span} was not finished")), "{refused}");
    assert_eq!((balance().await, stack.items("quarantine").await), (number(10_000), before));

    set_span(problem.split_once("RESTORE_SPAN=").unwrap().1).await;
    for _ in 0..2 {
        let (status, redone) = redo();
        assert_eq!((status, balance().await), (0, number(9_900)), "{redone}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_was_given_up_needs_no_span() {
    let shop = Shop::new(10);
    shop.restore();
    let mut record =
        item([("pk", text("audit#spans#c1")), ("sk", text("1")), ("at", number(1)), ("user", text("operator"))]);
    record.insert("action".to_owned(), text("begun 2020-01-01T03:00:00Z+-60s/2020-01-01T09:00:00Z"));
    shop.tables.put("quarantine", record);
    let aws = shop.serve().await;

    let (status, refused) = aws.json(REDO);
    assert!(status == 1 && refused["redone"].is_null(), "{refused}");
    assert!(refused["problems"].to_string().contains("RESTORE_SPAN=2020-01-01T03:00:00Z+-60s/"), "{refused}");
    assert!(aws.paste(only_if(&refused), "--yes").status.success());
    let (status, again) = aws.json(REDO);
    assert!(status == 0 && again["events"] == 0, "{again}");
}
