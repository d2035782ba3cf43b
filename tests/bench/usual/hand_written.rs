//! The work of `oncebox.rs` without oncebox. It sends the same reads, writes and conditions, but does not run again after a conflict.

mod data;
#[path = "../hand_written/inbox.rs"]
mod inbox;
#[path = "../hand_written/queue.rs"]
mod queue;
#[path = "../hand_written/setup.rs"]
mod setup;

use std::time::Duration;

use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::types::AttributeValue::{B, L, M, N, S};
use aws_sdk_dynamodb::types::builders::UpdateBuilder;
use aws_sdk_dynamodb::types::{
    AttributeValue, ConditionCheck, Delete, Get, Put, TransactGetItem, TransactWriteItem, Update,
};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use data::{Account, Booking, Charge, Order, Placed, has_room};
use inbox::Item;
use lambda_runtime::Error;
use queue::Event;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::new(&setup::config().await);
    match std::env::args().nth(1).as_deref() {
        Some("route") => {
            let route = async |State(client): State<Client>, headers: HeaderMap, body: Bytes| {
                let response = place(&client, &headers, &body).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR);
                ([("content-type", "application/json")], response)
            };
            lambda_http::run(Router::new().route("/orders", post(route)).with_state::<()>(client)).await
        }
        Some("put") => queue::serve(&async |body: &str| charge(&client, body).await).await,
        Some("call") => {
            // Like oncebox, it opens a connection for each call, because one that Lambda has frozen is often dead.
            let http = reqwest::Client::builder()
                .no_proxy()
                .pool_max_idle_per_host(0)
                .timeout(Duration::from_secs(10))
                .build()?;
            let url: reqwest::Url = format!("{}/charges", std::env::var("BANK_URL")?).parse()?;
            queue::serve(&async |body: &str| call(&client, http.post(url.clone()), body).await).await
        }
        _ => queue::serve(&async |body: &str| book(&client, body).await).await,
    }
}

fn update(account: &str) -> UpdateBuilder {
    Update::builder().table_name("accounts").key("account_id", S(account.to_owned()))
}

async fn get(client: &Client, account: &str) -> Result<Item, Error> {
    let get = client.get_item().table_name("accounts").key("account_id", S(account.to_owned()));
    Ok(get.consistent_read(true).send().await?.item.ok_or("the account does not exist")?)
}

fn take(item: &mut Item, name: &str) -> Result<AttributeValue, Error> {
    Ok(item.remove(name).ok_or("an attribute is missing")?)
}

async fn place(client: &Client, headers: &HeaderMap, body: &[u8]) -> Result<String, Error> {
    let key = headers.get("idempotency-key").ok_or("the key is missing")?.to_str()?;
    let order: Order = serde_json::from_slice(body)?;
    let response = serde_json::to_string(&Placed { lines: order.lines.len() })?;
    let charge = update(&order.account_id)
        .update_expression("ADD balance_cents :delta")
        .expression_attribute_values(":delta", N((-order.amount_cents).to_string()));
    let writes = [TransactWriteItem::builder().update(charge.build()?)];
    let first = inbox::commit(client, format!("orders#{key}"), body, ("response", response.clone()), writes).await?;
    Ok(first.and_then(|first| first.get("response")?.as_s().ok().cloned()).unwrap_or(response))
}

async fn charge(client: &Client, body: &str) -> Result<(), Error> {
    let Event { id, source, event_type, data } = serde_json::from_str(body)?;
    let mut stored = get(client, &data.account_id).await?;
    let account: Account = serde_dynamo::from_item(stored.clone())?;
    let charge = update(&data.account_id)
        .update_expression("SET balance_cents = :new")
        .condition_expression("balance_cents = :old AND #lines = :lines")
        .expression_attribute_names("#lines", "lines")
        .expression_attribute_values(":new", N((account.balance_cents - data.amount_cents).to_string()))
        .expression_attribute_values(":old", take(&mut stored, "balance_cents")?)
        .expression_attribute_values(":lines", take(&mut stored, "lines")?);
    let (key, writes) = (format!("billing#{source}#{id}"), [TransactWriteItem::builder().update(charge.build()?)]);
    inbox::commit(client, key, body.as_bytes(), ("event_type", event_type), writes).await.map(drop)
}

async fn call(client: &Client, request: reqwest::RequestBuilder, body: &str) -> Result<(), Error> {
    let Event { id, source, event_type, data } = serde_json::from_str(body)?;
    #[allow(clippy::disallowed_methods, reason = "there are no ids to inject")]
    let (key, lease) = (format!("billing#{source}#{id}"), uuid::Uuid::now_v7().to_string());
    let charge = serde_json::to_vec(&Charge { account_id: &data.account_id, amount_cents: data.amount_cents })?;
    let is_new = ConditionCheck::builder()
        .table_name("inbox")
        .key("pk", S(key.clone()))
        .condition_expression("attribute_not_exists(pk)");
    let store = Put::builder()
        .table_name("pending-calls")
        .item("pk", S(key.clone()))
        .item("lease", S(lease.clone()))
        .item("body", B(charge.clone().into()))
        .condition_expression("attribute_not_exists(pk)");
    client
        .transact_write_items()
        .transact_items(TransactWriteItem::builder().condition_check(is_new.build()?).build())
        .transact_items(TransactWriteItem::builder().put(store.build()?).build())
        .send()
        .await?;

    let request = request.header("idempotency-key", &lease).header("content-type", "application/json").body(charge);
    request.send().await?.error_for_status()?.bytes().await?;

    let debit = update(&data.account_id)
        .update_expression("ADD balance_cents :delta")
        .expression_attribute_values(":delta", N((-data.amount_cents).to_string()));
    let end = Delete::builder()
        .table_name("pending-calls")
        .key("pk", S(key.clone()))
        .condition_expression("lease = :lease")
        .expression_attribute_values(":lease", S(lease));
    let writes =
        [TransactWriteItem::builder().update(debit.build()?), TransactWriteItem::builder().delete(end.build()?)];
    inbox::commit(client, key, body.as_bytes(), ("event_type", event_type), writes).await.map(drop)
}

async fn book(client: &Client, body: &str) -> Result<(), Error> {
    let Event { id, source, event_type, data } = serde_json::from_str(body)?;
    let account = S(data.account_id.clone());
    let mut parent = get(client, &data.account_id).await?;
    let last_rows = take(&mut parent, "oncebox_last_rows")?;
    let mut wait = client.transact_get_items();
    let named = last_rows.as_m().ok().and_then(|last| last.get("tables")?.as_m().ok()?.get("bookings")?.as_l().ok());
    for order in named.into_iter().flatten() {
        let row =
            Get::builder().table_name("bookings").key("account_id", account.clone()).key("order_id", order.clone());
        wait = wait.transact_items(TransactGetItem::builder().get(row.build()?).build());
    }
    wait.send().await?;
    let query = client.query().table_name("bookings").key_condition_expression("account_id = :account");
    let rows = query.expression_attribute_values(":account", account).consistent_read(true).send().await?.items;
    let others: Vec<Booking> = serde_dynamo::from_items(rows.unwrap_or_default())?;
    if !has_room(&others) {
        return Ok(());
    }

    let tables = M([("bookings".to_owned(), L(vec![S(data.order_id.clone())]))].into());
    let raise = update(&data.account_id)
        .update_expression("SET oncebox_last_rows = :rows ADD changes :one, balance_cents :delta")
        .condition_expression("changes = :changes AND oncebox_last_rows = :last")
        .expression_attribute_values(
            ":rows",
            M([("stamp".to_owned(), S(id.clone())), ("tables".to_owned(), tables)].into()),
        )
        .expression_attribute_values(":one", N("1".to_owned()))
        .expression_attribute_values(":delta", N((-data.amount_cents).to_string()))
        .expression_attribute_values(":changes", take(&mut parent, "changes")?)
        .expression_attribute_values(":last", last_rows);
    let booking = Booking { account_id: data.account_id, order_id: data.order_id, amount_cents: data.amount_cents };
    let insert = Put::builder()
        .table_name("bookings")
        .set_item(Some(serde_dynamo::to_item(booking)?))
        .condition_expression("attribute_not_exists(account_id)");
    let writes =
        [TransactWriteItem::builder().put(insert.build()?), TransactWriteItem::builder().update(raise.build()?)];
    inbox::commit(client, format!("billing#{source}#{id}"), body.as_bytes(), ("event_type", event_type), writes)
        .await
        .map(drop)
}
