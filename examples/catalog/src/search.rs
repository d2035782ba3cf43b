use super::document::document;
use super::events::{DocumentOutdated, ProductChanged, ProductSnapshot, RESEND};
use super::product::Product;
use oncebox::{call::CallError, http::Method, prelude::*};
use std::time::Duration;

/// Keeps one document for each product in an external search index.
pub fn search(env: &Env) -> impl Function {
    // A row can change during its call. `compare` or the event of that change then sends it again.
    env.consumer("search", env.table("PRODUCTS_TABLE", ["sku"]).unchecked())
        .http(env.provider("SEARCH"))
        .on(changed::<ProductChanged>)
        .on(changed::<ProductSnapshot>)
        .on(outdated)
}

type Handled = Result<Option<HttpCall>, HandlerError>;

/// The event only says which row to send.
async fn changed<E: Event>(event: Message<E>, reads: Reads, products: Table) -> Handled {
    send(&E::aggregate_id(&event), RESEND[0], reads, products).await
}

/// A handler cannot set its own timer again after another commit has set it, so it sets the other one.
async fn outdated(event: Message<DocumentOutdated>, reads: Reads, products: Table) -> Handled {
    let other = RESEND[usize::from(event.timer == RESEND[0])];
    send(&event.sku, other, reads, products).await
}

/// Sends the current row. `timer` sends it again if it changes meanwhile.
async fn send(sku: &str, timer: &'static str, reads: Reads, products: Table) -> Handled {
    let Some(row) = Product::read(sku, &reads, &products).await? else {
        return Ok(None);
    };
    let document = (!row.is_deleted()).then(|| document(&row));
    let request = match &document {
        Some(document) => Request::new(Method::PUT, "/products").json(document)?,
        None => Request::new(Method::DELETE, "/products"),
    };
    let call = HttpCall::not_idempotent(request.segment(&row.sku), OnUnknown::SendAgain)
        .operation("sync")
        .not_executed_status([423]) // another call has locked the document
        .accept_status([404])
        .check_response(refuse_failed_put);
    Ok(Some(call.then(move |response, reads| {
        // A retry can send the stored request of an older row.
        let was_sent = serde_json::from_slice(response.request_body()).ok() == document;
        compare(row, was_sent, timer, reads, products)
    })))
}

/// Status 404 is a success only for a DELETE, which has no body.
fn refuse_failed_put(response: &Response) -> Result<(), CallError> {
    if response.status() == 404 && !response.request_body().is_empty() {
        return Err(CallError::not_executed("a PUT got 404; check SEARCH_URL"));
    }
    Ok(())
}

/// Sends the product once more, unless the index has just received its current row.
async fn compare(
    row: Product,
    was_sent: bool,
    timer: &str,
    reads: Reads,
    products: Table,
) -> Result<Effects, HandlerError> {
    let sku = row.sku.clone();
    if was_sent && Product::read(&sku, &reads, &products).await? == Some(row) {
        return Ok(Effects::new());
    }
    let event = DocumentOutdated {
        sku,
        timer: timer.to_owned(),
    };
    Ok(Effects::new().schedule(timer, Duration::from_secs(5), event))
}
