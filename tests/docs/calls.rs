use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::call::{ClientCall, OnUnknown};
use oncebox::consumer::{BuildError, Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::effect::Reads;
use oncebox::event::Message;
use oncebox::http::{HttpCall, Request};
use order_events::{PaymentCaptured, StockReserved};

struct App {
    aws: aws_config::SdkConfig,
    printer_queue: String,
    cards: Cards,
}

struct Cards;

impl Cards {
    async fn charge(&self, _line: &impl serde::Serialize, key: &str) -> std::io::Result<String> {
        Ok(key.to_owned())
    }
}

async fn print_invoice(event: Message<PaymentCaptured>, app: Arc<App>) -> Result<ClientCall, HandlerError> {
    let (queue, invoice) = (app.printer_queue.clone(), serde_json::to_string(&event.line)?);
    Ok(ClientCall::aws("printer", &app.aws, OnUnknown::Quarantine, |config| async move {
        let request = aws_sdk_sqs::Client::new(&config).send_message().queue_url(queue).message_body(invoice);
        Ok(request.send().await?.message_id)
    }))
}

fn invoices(database: Database, app: Arc<App>) -> Result<Consumer<Arc<App>>, BuildError> {
    let consumer = Consumer::with_state("invoices", database, app).inbox("inbox").quarantine("quarantine");
    consumer.pending_calls("pending-calls").on(print_invoice).build()
}

async fn charge(event: Message<StockReserved>, app: Arc<App>) -> Result<ClientCall, HandlerError> {
    let key_lifetime = Duration::from_secs(24 * 3600);
    Ok(ClientCall::idempotent("cards", key_lifetime, event.line.clone(), |line, key| async move {
        Ok(app.cards.charge(&line, &key).await?)
    }))
}

async fn send_sms(event: Message<PaymentCaptured>, reads: Reads) -> Result<Option<HttpCall>, HandlerError> {
    let account = [("account_id".to_owned(), AttributeValue::S(event.line.account_id.clone()))];
    if reads.get("opted-out", account.into()).await?.is_some() {
        return Ok(None);
    }
    let request = Request::post("/messages").json(&event.line)?;
    Ok(Some(HttpCall::not_idempotent(request, OnUnknown::Quarantine).provider("sms")))
}
