//! Sends a mail when an order is paid, through a provider that does not know idempotency keys.
//!
//! After a crash or a lost response, it is unknown whether the mail was sent. `ON_UNKNOWN` decides what happens then:
//! `quarantine` waits for an operator, so that no mail is sent twice; `send-again` sends the mail again, so that none
//! is missing.

#[cfg(test)]
mod tests;

use oncebox::config::Reader;
use oncebox::prelude::*;
use order_events::PaymentCaptured;
use provider_token::ProviderToken;
use serde_json::json;

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "notification";
/// The statuses with which the provider says that it sent nothing: "too many requests" and "unavailable".
const NOT_SENT: [u16; 2] = [429, 503];

/// Wires the consumer, with the bearer token in the secret that `MAIL_TOKEN_SECRET` names.
pub fn function(env: &Env) -> impl Function {
    let token = ProviderToken::from_secret(env.aws(), &env.setting::<String>("MAIL_TOKEN_SECRET"));
    let provider = env.provider("MAIL").credentials(move || token.clone().headers());
    env.consumer(CONSUMER, env.read(read_on_unknown)).http(provider).on(send_mail)
}

fn read_on_unknown(settings: &mut Reader) -> OnUnknown {
    match settings.parse_or("ON_UNKNOWN", "quarantine".to_owned()).to_lowercase().replace(['_', ' '], "-").as_str() {
        "quarantine" => OnUnknown::Quarantine,
        "send-again" => OnUnknown::SendAgain,
        _ => {
            settings.report("ON_UNKNOWN", "is invalid: use quarantine or send-again");
            OnUnknown::Quarantine
        }
    }
}

async fn send_mail(event: Message<PaymentCaptured>, on_unknown: OnUnknown) -> Result<HttpCall, HandlerError> {
    let mail = json!({ "order_id": event.line.order_id, "to": event.line.account_id });
    let request = Request::post("/messages").json(&mail)?;
    Ok(HttpCall::not_idempotent(request, on_unknown).not_executed_status(NOT_SENT))
}
