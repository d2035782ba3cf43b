//! Today's library continues from the rows that earlier releases have stored. `tests/compat/format1` does that for format 1.
//!
//! Each `since_*.rs` is a scenario: `write` stores what a format has added, and `open` continues from such rows. Each file
//! in `frozen` has what the first release of a format wrote in the scenarios up to its own. `gzip -dc` shows it.

#[macro_use]
mod scenarios;
mod hashes;
mod receipts;
mod requests;
mod since_133ab433;
mod since_24ee5f33;
mod since_2a2cfa33;
mod since_4df894d4;
mod since_732a9cd;
mod since_credentials;
mod since_f67e256;
mod since_fired_timers;
mod since_heads;
mod since_last_rows;
mod since_secrets;

use std::process::Command;

scenarios!(
    since_f67e256,
    since_732a9cd,
    since_4df894d4,
    since_24ee5f33,
    since_133ab433,
    since_2a2cfa33,
    since_credentials,
    since_heads,
    since_last_rows,
    since_secrets,
    since_fired_timers
);

fn frozen<T: serde::de::DeserializeOwned>(name: &str) -> T {
    let file = format!("{}/compat/stored/frozen/{name}.json.gz", env!("CARGO_MANIFEST_DIR"));
    let gzip = Command::new("gzip").args(["-dc", &file]).output().unwrap();
    assert!(gzip.status.success(), "{}", String::from_utf8_lossy(&gzip.stderr));
    serde_json::from_slice(&gzip.stdout).unwrap()
}

#[test]
fn format_2_opens() {
    open_all(frozen("format-2"));
}

#[test]
fn format_3_opens() {
    open_all(frozen("format-3"));
}

#[test]
fn format_4_opens() {
    open_all(frozen("format-4"));
}

#[test]
fn format_5_opens() {
    open_all(frozen("format-5"));
}

#[test]
fn format_6_opens() {
    open_all(frozen("format-6"));
}

#[test]
fn format_7_opens() {
    open_all(frozen("format-7"));
}

#[test]
fn format_8_opens() {
    open_all(frozen("format-8"));
}

#[test]
fn format_9_opens() {
    open_all(frozen("format-9"));
}

#[test]
fn format_10_opens() {
    open_all(frozen("format-10"));
}

#[test]
fn the_format_of_today_opens() {
    open_all(write_all());
}
