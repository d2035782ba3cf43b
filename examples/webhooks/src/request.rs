use crate::tables::{Outcome, Target, Webhook};
use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use oncebox::http::{Method, Transport, TransportError};
use oncebox::prelude::HandlerError;
use reqwest::Request;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// It must be shorter than the call's own timeout of 10 seconds, which would retry our message.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The output of the call, which its pending call stores.
#[derive(Serialize, Deserialize)]
pub struct Answer {
    pub outcome: Outcome,
    /// What `Retry-After` asks for, or zero.
    pub pause: Duration,
}

/// Builds the request of Standard Webhooks. Receivers reject an old timestamp, so each attempt is
/// signed anew, with every secret that is still valid.
pub fn sign(target: &Target, webhook: &Webhook, now: Timestamp) -> Result<Request, HandlerError> {
    let secrets = target.secrets.values();
    let mut signatures = Vec::new();
    for secret in secrets.filter(|secret| secret.ends_at.is_none_or(|end| now < end)) {
        // The library's error would quote a part of the secret.
        let signer = standardwebhooks::Webhook::new(&secret.value);
        let signer = signer.map_err(|_| HandlerError::permanent("a secret is not base64"))?;
        signatures.push(signer.sign(&webhook.id, now.as_second(), webhook.body.as_bytes())?);
    }

    let mut request = Request::new(Method::POST, target.url.parse()?);
    let headers = request.headers_mut();
    headers.insert("content-type", "application/json".parse()?);
    headers.insert("webhook-id", webhook.id.parse()?);
    headers.insert("webhook-timestamp", now.as_second().into());
    headers.insert("webhook-signature", signatures.join(" ").parse()?);
    *request.body_mut() = Some(webhook.body.clone().into());
    Ok(request)
}

/// Returns every failure as a result, so that a customer's outage never reaches our retries,
/// circuit breaker or quarantine.
pub async fn send(transport: &dyn Transport, request: Request, now: Timestamp) -> Answer {
    let sent = tokio::time::timeout(TIMEOUT, transport.send(request, 0));
    let (outcome, pause) = match sent.await {
        Ok(Ok(response)) => {
            let header = response.header("retry-after");
            let pause = header.and_then(|text| retry_after(text, now));
            (Outcome::Status(response.status()), pause)
        }
        Ok(Err(TransportError::NotSent(_))) => (Outcome::NoConnection, None),
        Ok(Err(_)) | Err(_) => (Outcome::NoResponse, None),
    };
    let pause = pause.unwrap_or_default();
    Answer { outcome, pause }
}

/// Reads seconds or a date.
fn retry_after(text: &str, now: Timestamp) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(text).ok()?;
    date.duration_since(now).try_into().ok()
}
