//! Captures the payment of a reserved order at a payment provider.
//!
//! The provider honours an idempotency key, so each event is captured exactly once, whatever crashes in between. A
//! declined card is a result, not an error. The commit of the result cancels the order's timeout.

#[cfg(test)]
mod tests;

use std::time::Duration;

use oncebox::config::Reader;
use oncebox::prelude::*;
use order_events::{PaymentCaptured, PaymentDeclined, PaymentOverdue, StockReserved};
use provider_token::ProviderToken;
use serde::Deserialize;
use serde_json::json;

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "payment";
/// The status with which the provider declines a card: "payment required".
const DECLINED: u16 = 402;
/// Characters of the provider's reason that are passed on.
const MAX_REASON: usize = 200;

/// Wires the consumer, with the bearer token in the secret that `PAYMENT_TOKEN_SECRET` names.
pub fn function(env: &Env) -> impl Function {
    let token = ProviderToken::from_secret(env.aws(), &env.setting::<String>("PAYMENT_TOKEN_SECRET"));
    env.consumer(CONSUMER, env.read(Settings::read))
        .outbox(env.outbox())
        .http(env.provider("PAYMENT").credentials(move || token.clone().headers()))
        .on(capture)
}

#[derive(Clone, Copy)]
struct Settings {
    /// How long the provider remembers an idempotency key.
    key_lifetime: Duration,
    /// Whether the stack has a timers table, without which an order has no timeout to cancel.
    has_timers: bool,
}

impl Settings {
    fn read(reader: &mut Reader) -> Self {
        let hours: u64 = reader.parse_or("PAYMENT_KEY_LIFETIME_HOURS", 24);
        let timers_table: String = reader.parse_or("TIMERS_TABLE", String::new());
        Self { key_lifetime: Duration::from_secs(hours.saturating_mul(3600)), has_timers: !timers_table.is_empty() }
    }
}

async fn capture(event: Message<StockReserved>, settings: Settings) -> Result<HttpCall, HandlerError> {
    let line = &event.line;
    let order = json!({ "order_id": line.order_id, "account_id": line.account_id, "amount_cents": line.amount_cents });
    let request = Request::post("/captures").json(&order)?;
    let call = HttpCall::idempotent(request, settings.key_lifetime).accept_status([DECLINED]);
    Ok(call.then(move |response, _reads| emit_result(event, response, settings)))
}

#[derive(Deserialize)]
struct Captured {
    id: String,
}

#[derive(Deserialize)]
struct Declined {
    reason: String,
}

async fn emit_result(
    event: Message<StockReserved>,
    response: Response,
    settings: Settings,
) -> Result<Effects, HandlerError> {
    // Only this chain of handlers numbers an order's events. A route that changed the order would use the same numbers.
    let (line, sequence) = (event.line.clone(), event.next_sequence());
    let mut effects = Effects::new();
    if settings.has_timers {
        effects = effects.cancel::<PaymentOverdue>(&line.order_id, PaymentOverdue::TIMER);
    }
    if response.status() == DECLINED {
        let declined = response.json().unwrap_or(Declined { reason: "declined".to_owned() });
        let reason = declined.reason.chars().take(MAX_REASON).collect();
        return Ok(effects.emit(Emit::new(&PaymentDeclined { line, reason }).sequence(sequence)));
    }
    let Captured { id: capture_id } = response.json()?;
    Ok(effects.emit(Emit::new(&PaymentCaptured { line, capture_id }).sequence(sequence)))
}
