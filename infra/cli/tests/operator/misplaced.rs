//! A function gets `RESTORE_SPAN` while it still writes the old tables.

use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::support::account::{Account, HOUR, now, time, topic};
use crate::support::aws::{aws_config, copy_table, set_variable};
use crate::support::rows::{create_account, write};
use crate::support::tool::{Run, Tool, wait_for_row};

/// Keeps a commit out of the edge of the backup before it.
const AFTER_BACKUP: Duration = Duration::from_secs(6);
const REDO: &[&str] = &["replay", "--restore", "--accept-losses", "--yes"];
const RESUME: &[&str] = &["resume", "billing", "--yes"];
const CAUSE: &str = "billing had its RESTORE_SPAN while it wrote a table that it no longer has";

struct Restore {
    stack: Stack,
    backup: Timestamp,
    span: String,
}

impl Restore {
    /// Restores the tables of billing as `NAME-first`. It then books one order, gets the span, and books another in the old tables.
    async fn with_misplaced_order() -> Self {
        let stack = Stack::start(&["--parameter=OutboxKeepDays=7"]).unwrap();
        stack.enable_event_sources("inventory", false).await.unwrap();
        create_account(&stack, "a-1").await;
        let mut restore = Self { stack, backup: SystemClock.now(), span: String::new() };
        tokio::time::sleep(AFTER_BACKUP).await;
        restore.copy(|table| restore.stack.name(["tables", table]).to_owned(), "first").await;

        restore.book("lost").await;
        restore.span = format!("{}/{}", restore.backup, SystemClock.now());
        restore.set("RESTORE_SPAN", &restore.span).await;
        restore.book("misplaced").await;
        assert_eq!(restore.tool().json(&["pause", "billing", "--yes"]).0, 0);
        restore
    }

    fn tool(&self) -> Tool<'_> {
        Tool::new(&self.stack, "misplaced")
    }

    async fn copy(&self, source: impl Fn(&str) -> String, suffix: &str) {
        for table in ["accounts", "charges"] {
            copy_table(&self.stack, &source(table), &format!("{table}-{suffix}")).await;
        }
    }

    async fn book(&self, order: &str) {
        write(&self.stack, "OrderPlaced", order, "a-1").await;
        wait_for_row(&self.stack, order, "billing applied").await;
    }

    async fn set(&self, setting: &str, value: &str) {
        let lambda = aws_sdk_lambda::Client::new(&aws_config(&self.stack).await);
        set_variable(&lambda, self.stack.name(["functions", "billing"]), setting, value).await;
    }

    fn deploy(&self, suffix: &str, span: &str) {
        let mut script = Command::new("python3");
        script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../local/deploy_restored.py"));
        script.args([self.stack.aws_variables()[0].1, span, "--function=BillingFunction"]);
        script.args([
            format!("--table=AccountsTable=accounts-{suffix}"),
            format!("--table=ChargesTable=charges-{suffix}"),
        ]);
        assert!(script.status().unwrap().success());
    }

    /// Returns the balance and the number of charges.
    async fn booked(&self, suffix: &str) -> (i64, usize) {
        let scan = async |table| self.stack.dynamo.scan().table_name(format!("{table}-{suffix}")).send().await.unwrap();
        let balance = scan("accounts").await.items()[0]["balance_cents"].as_n().unwrap().parse().unwrap();
        (balance, scan("charges").await.items().len())
    }

    /// Returns the refusal of a redo, which must have changed nothing.
    async fn refusal(&self) -> String {
        let (tool, records) = (self.tool(), self.stack.items("quarantine").await);
        let (status, refused) = tool.json(REDO);
        assert_eq!((status, self.booked("first").await), (1, (10_000, 0)), "{refused}");
        assert_eq!((tool.run(RESUME).status.code(), self.stack.items("quarantine").await), (Some(2), records));
        let mut problems = refused["problems"].as_array().unwrap().iter().filter_map(Value::as_str);
        problems.find(|problem| problem.starts_with(CAUSE)).unwrap_or_else(|| panic!("{refused}")).to_owned()
    }

    async fn assert_each_order_is_booked_once(&self, suffix: &str) {
        let tool = self.tool();
        for _ in 0..2 {
            let (status, redone) = tool.json(REDO);
            assert_eq!((status, self.booked(suffix).await), (0, (9_800, 2)), "{redone}");
        }
        assert_eq!(tool.json(&["replay", "--consumer", "billing", "--yes"]).0, 0);
        assert_eq!(tool.json(RESUME).0, 0);
        self.book("new").await;
        self.stack.wait_for_empty_queue("billing").await;
        assert_eq!(self.booked(suffix).await, (9_700, 3));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_end_of_the_span_brings_back_the_writes_to_the_old_tables() {
    let restore = Restore::with_misplaced_order().await;
    restore.deploy("first", &restore.span);
    let refusal = restore.refusal().await;

    restore.set("RESTORE_SPAN", refusal.split_once("RESTORE_SPAN=").unwrap().1).await;
    restore.assert_each_order_is_booked_once("first").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_resume_with_the_old_tables_they_are_restored_again() {
    let restore = Restore::with_misplaced_order().await;
    let tool = restore.tool();
    assert_eq!(tool.json(&[RESUME, &["--with-span"]].concat()).0, 0);
    assert_eq!(tool.json(&["pause", "billing", "--yes"]).0, 0);
    restore.set("ACCOUNTS_TABLE", "accounts-first").await;
    restore.set("CHARGES_TABLE", "charges-first").await;
    let refusal = restore.refusal().await;
    assert!(refusal.contains("restore the same backup again"), "{refusal}");

    // The emulator keeps the time of a new table only to the second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    restore.copy(|table| format!("{table}-first"), "second").await;
    restore.deploy("second", &format!("{}/{}", restore.backup, SystemClock.now()));
    restore.assert_each_order_is_booked_once("second").await;
}

/// Returns a paused consumer with a restored table, and an API. Both have a span that has ended an hour ago.
fn scripted() -> (Account, i64) {
    let (mut account, end) = (Account::default(), now() - HOUR);
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe("shop-billing", &topic("shop"));
    let api = json!({"OUTBOX_TABLE": "shop-outbox", "INBOX_TABLE": "shop-inbox", "EVENT_SOURCE": "api", "METRICS_NAMESPACE": "shop"});
    account.functions.insert("api".to_owned(), api);
    for function in ["shop-billing", "api"] {
        account.set(function, "RESTORE_SPAN", &format!("{}/{}", time(end - HOUR), time(end)));
        account.set(function, "ACCOUNTS_TABLE", "restored");
    }
    account.created.insert("restored".to_owned(), end);
    account.is_paused = true;
    (account, end)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_of_a_restored_table_rules_out_a_later_end_and_a_table_in_the_code_can_be_named() {
    let (mut account, end) = scripted();
    // A receipt has the highest byte of a table's FNV-1a.
    let write_of = |table: &str| {
        let hash = table.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        hash & 0xFF00_0000 | 2
    };
    for table in ["restored", "in-code"] {
        let receipt = json!({"at": (end + 1) * 1000, "within": 30, "wrote": 1, "items": [write_of(table)]});
        let mut row =
            item([("pk", text(format!("billing#api#{table}"))), ("oncebox_receipt", text(receipt.to_string()))]);
        row.extend(item([("processed_at", number(end + 1)), ("oncebox_restore", number(end))]));
        account.put("shop-inbox", row);
    }
    let aws = account.serve().await;

    let (status, refused) = aws.ask("replay --restore --yes");
    let problem = refused["problems"][0].as_str().unwrap();
    assert!(
        status == 1 && problem.starts_with(CAUSE) && problem.contains("restore the same backup again"),
        "{refused}"
    );
    let lifted = refused["conditional"][0]["command"].as_str().unwrap();
    assert_eq!(aws.paste(lifted, "--yes").status.code(), Some(2), "the table is missing");
    assert!(aws.paste(&format!("{lifted} in-code"), "--yes").status.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_with_the_span_from_before_the_last_deployment_need_acceptance() {
    for (deployed_after, expected) in [(0, 0), (2000, 1)] {
        let (mut account, end) = scripted();
        account.deployed_at = Timestamp::from_millisecond(end + deployed_after).ok();
        let mut row = item([("pk", text("api#client#key")), ("response", text("{}"))]);
        row.extend(item([("processed_at", number(end + 1000)), ("oncebox_restore", number(end))]));
        account.put("shop-inbox", row);
        let aws = account.serve().await;

        let (status, report) = aws.ask("replay --restore --yes");
        assert_eq!(status, expected, "{report}");
        assert_eq!(report["gaps"].to_string().contains("if it still had the old tables then"), expected == 1);
        assert_eq!(aws.ask("replay --restore --accept-losses --yes").0, 0);
    }
}
