//! The requests and the stored data of the contestants in `usual/`.

use std::error::Error;
use std::fs;
use std::path::Path;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::settings::BOOKINGS;

/// The placeholder for the account's id in a request or in an answer of DynamoDB.
pub(crate) const ACCOUNT: &str = "the-account";
pub(crate) const AMOUNT: i64 = 450;
/// The size of a line as JSON, and nearly so in DynamoDB.
const LINE_BYTES: usize = 100;

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Usual {
    /// Requests with a body of so many bytes.
    Route(usize),
    /// Events for items of so many bytes.
    Put(usize),
    /// Events for lists of so many rows.
    List(usize),
    /// Events that each make a call.
    Call(()),
}

impl Usual {
    /// Returns the Lambda event of a route, which has the account as its key too.
    pub(crate) fn request(self, sample: &Path) -> Result<Option<String>, Box<dyn Error>> {
        let Self::Route(bytes) = self else { return Ok(None) };
        let mut event: Value = serde_json::from_slice(&fs::read(sample)?)?;
        let lines = lines(bytes, |sku, title| json!({"sku": sku, "title": title, "quantity": 2, "price_cents": 225}));
        event["body"] = json!({"account_id": ACCOUNT, "amount_cents": AMOUNT, "lines": lines}).to_string().into();
        event["headers"]["idempotency-key"] = format!("order-of-{ACCOUNT}").into();
        Ok(Some(event.to_string()))
    }

    /// Returns the answer to `GetItem` of an account.
    pub(crate) fn account(self) -> String {
        let mut item = json!({"account_id": {"S": ACCOUNT}, "balance_cents": {"N": "0"}});
        match self {
            Self::Route(_) | Self::Call(()) => {}
            Self::Put(bytes) => {
                let line = |sku, title| json!({"M": {"sku": {"S": sku}, "title": {"S": title}, "quantity": {"N": "2"}, "price_cents": {"N": "225"}}});
                item["lines"] = json!({"L": lines(bytes, line)});
            }
            Self::List(rows) => {
                let tables = json!({"M": {BOOKINGS: {"L": [{"S": order(rows)}]}}});
                item["changes"] = json!({"N": rows.to_string()});
                item["oncebox_last_rows"] = json!({"M": {"stamp": {"S": order(rows)}, "tables": tables}});
            }
        }
        json!({"Item": item}).to_string()
    }

    /// Returns the answer to the query of an account's rows.
    pub(crate) fn rows(self) -> String {
        let count = if let Self::List(rows) = self { rows } else { 0 };
        let row =
            |at| json!({"account_id": {"S": ACCOUNT}, "order_id": {"S": order(at)}, "amount_cents": {"N": "450"}});
        json!({"Items": Value::from_iter((1..=count).map(row)), "Count": count, "ScannedCount": count}).to_string()
    }
}

fn order(number: usize) -> String {
    format!("ffffffff-8200-71a2-80b3-{number:012}")
}

fn lines(bytes: usize, line: impl Fn(String, &'static str) -> Value) -> Value {
    (0..bytes / LINE_BYTES).map(|at| line(format!("sku-{at:06}"), "A blue pen with a cap and a spare refill")).collect()
}
