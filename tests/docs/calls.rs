use std::sync::Arc;
use std::time::Duration;

use oncebox::call::ClientCall;
use oncebox::prelude::*;
use order_events::{PaymentCaptured, StockReserved};
use serde_json::json;

use crate::orders::OrderPlaced;

struct App {
    aws: aws_config::SdkConfig,
    printer_queue: String,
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

pub fn invoices(env: &Env) -> impl Function {
    let app = App { aws: env.aws().clone(), printer_queue: env.setting("PRINTER_QUEUE") };
    env.consumer("invoices", Arc::new(app)).on(print_invoice)
}

async fn charge(event: Message<StockReserved>, cards: Arc<Cards>) -> Result<ClientCall, HandlerError> {
    let key_lifetime = Duration::from_secs(24 * 3600);
    Ok(ClientCall::idempotent("cards", key_lifetime, event.line.clone(), |line, key| async move {
        Ok(cards.charge(&line, &key).await?)
    }))
}

async fn quote(event: Message<OrderPlaced>, quotes: Table) -> Result<HttpCall, HandlerError> {
    let request = Request::new(oncebox::http::Method::GET, "/rate");
    let call = HttpCall::not_idempotent(request, OnUnknown::SendAgain);
    Ok(call.then(move |response, _reads| {
        let quote = quotes.item(event.id()).set("expires_at", event.now().as_second() + 3600).or_create();
        async move { Ok(Effects::new().apply(quote.set("rate", response.json::<u32>()?))) }
    }))
}

#[test]
fn the_response_to_a_get_is_stored_once_with_a_new_id_and_an_expiry() {
    let quotes = |env: &'static Env| {
        env.consumer("quotes", env.table("QUOTES_TABLE", ["id"]))
            .http(env.provider("RATES"))
            .on(quote)
    };
    let given = oncebox_testing::Given::new().strict().table("quotes", ["id"]);
    given
        .setting("RATES_URL", "https://rates.test")
        .system()
        .function(quotes, oncebox_testing::Subscription::all())
        .run(|shop| {
            shop.provider("RATES").on_send(Response::new(200, "7"));
            shop.publish(&OrderPlaced { order_id: "o-1".into(), account_id: "a-1".into(), amount_cents: 1 });
            shop.settle();
            let items = shop.items("quotes");
            assert_eq!((items.len(), &items[0]["rate"]), (1, &json!(7)));
            assert!(items[0]["expires_at"].is_u64());
        });
}
