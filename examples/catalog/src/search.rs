use super::document::document;
use super::events::{DocumentOutdated, ProductChanged, ProductSnapshot};
use super::product::Product;
use oncebox::{call::CallError, http::Method, prelude::*};
use std::time::Duration;

/// Keeps one document for each product in an external search index.
pub fn search(env: &Env) -> impl Function {
    // A row can change during its call. `compare` or the event of that change then sends it again.
    env.consumer("search", env.table("PRODUCTS_TABLE", ["sku"]).unchecked())
        .http(env.provider("SEARCH"))
        .on(send::<ProductChanged>)
        .on(send::<ProductSnapshot>)
        .on(send::<DocumentOutdated>)
}

/// The event only says which row to send.
async fn send<E: Event>(
    event: Message<E>,
    reads: Reads,
    products: Table,
) -> Result<Option<HttpCall>, HandlerError> {
    let Some(row) = Product::read(&E::aggregate_id(&event), &reads, &products).await? else {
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
        compare(row, was_sent, reads, products)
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
    reads: Reads,
    products: Table,
) -> Result<Effects, HandlerError> {
    let sku = row.sku.clone();
    if was_sent && Product::read(&sku, &reads, &products).await? == Some(row) {
        return Ok(Effects::new());
    }
    Ok(Effects::new().schedule("resend", Duration::from_secs(5), DocumentOutdated { sku }))
}
