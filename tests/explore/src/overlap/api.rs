//! A router that adds a line to the cart.

use std::fmt::{self, Display, Formatter};

use axum::extract::Json;
use axum::http::StatusCode;
use axum::routing::post;
use oncebox::config::Reader;
use oncebox::dynamodb::Database;
use oncebox::operations::{EnvParts, Invoke, Wired};
use oncebox::prelude::{ApiError, Commit, Reads, Table, Transaction};
use oncebox_testing::{HttpRequest, ScriptedTransport, aws_config};
use serde_json::json;

use super::code::{Answer, CART, Cart};
use crate::message::EVENTS;
use crate::world::INBOX;

const NAME: &str = "cart-api";

/// The response to a request that has come too late.
pub(super) const ENDED: &str = "the offer has ended";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    /// Would add a line again that the cart has.
    Puts,
    RefusesRepeat,
    /// Refuses every request of the second process, by something that no guard covers.
    EndsOffer,
}

impl Api {
    pub(super) const ALL: [Self; 2] = [Self::Puts, Self::RefusesRepeat];

    /// Sends a request for each event, one after the other. The event's name is its key and its body.
    pub(super) async fn request(
        self,
        process: usize,
        events: &[usize],
        own_reads: Option<Reads>,
        carts: Table,
        database: Database,
    ) -> Vec<Answer> {
        let api = if self == Self::EndsOffer && process != 1 { Self::Puts } else { self };
        let invoke = api.start(own_reads, carts, database).await;
        let mut answers = Vec::new();
        for &event in events {
            let request = HttpRequest::post("/lines", EVENTS[event]).key(EVENTS[event]);
            let response = invoke(&json!(request).to_string()).await.unwrap();
            if response["statusCode"].as_u64() < Some(500) && response["headers"]["retry-after"].is_null() {
                let body = response["body"].as_str().unwrap().trim_matches('"');
                answers.push(Answer { event, response: Some(body.to_owned()) });
            }
        }
        answers
    }

    async fn start(self, own_reads: Option<Reads>, carts: Table, database: Database) -> Invoke {
        let settings = Reader::new(|name| match name {
            "INBOX_TABLE" => Some(INBOX.to_owned()),
            "OUTBOX_TABLE" => Some("outbox".to_owned()),
            "ROUTES" => Some(r#"{"*": ["arn:aws:sns:eu-central-1:000000000000:events"]}"#.to_owned()),
            _ => None,
        });
        let parts = EnvParts::new(settings, database, aws_config(ScriptedTransport::default()));
        let route = move |commit, Json(line)| self.route(commit, own_reads, carts, line);
        let wired = parts.wire(|env| env.router(NAME, axum::Router::new().route("/lines", post(route)))).await;
        let Wired::Producer(invoke) = wired.unwrap() else { unreachable!("an API is a producer") };
        invoke
    }

    async fn route(
        self,
        commit: Commit,
        own_reads: Option<Reads>,
        carts: Table,
        line: String,
    ) -> axum::response::Response {
        let add = async |reads: Reads| {
            let (transaction, lines) = self.add(own_reads.unwrap_or(reads), &carts, line).await?;
            Ok((transaction, Json(lines)))
        };
        commit.run(add).await
    }

    /// Returns the write, and the lines that the cart then has.
    async fn add(self, reads: Reads, carts: &Table, line: String) -> Result<(Transaction, String), ApiError> {
        let mut cart = reads.get_item(carts, CART).await?.unwrap_or_else(|| Cart::new(CART, 0));
        if self == Self::EndsOffer {
            return Err(ApiError::response((StatusCode::GONE, ENDED)));
        }
        if self == Self::RefusesRepeat && cart.lines.contains(&line) {
            return Err(ApiError::new(410, "the cart has this line"));
        }
        cart.lines.push(line);
        Ok((Transaction::new().apply(carts.put(&cart)), cart.lines.join(" ")))
    }
}

impl Display for Api {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let handler = match self {
            Self::Puts => "reads and puts",
            Self::RefusesRepeat => "refuses a repeat",
            Self::EndsOffer => "ends its offer",
        };
        write!(f, "a router that {handler}")
    }
}
