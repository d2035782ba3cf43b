use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use oncebox::config::Reader;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::Reads;
use oncebox::event::Emit;
use oncebox::outbox::{CommitError, Transaction};
use oncebox::telemetry::redacted_message;
use oncebox::{Commit, Env};
use order_events::{OrderLine, OrderPlaced};
use serde::{Deserialize, Serialize};

use crate::domain::NewOrder;
use crate::problem::{FieldError, Problem};
use crate::trace::Origin;

/// The attribute of an account with the client that can use it.
const OWNED_BY: &str = "owned_by";
/// Positions in the transaction.
const ACCOUNT: usize = 0;
const ARTICLE: usize = 1;
/// Bytes of an order id, limited because DynamoDB rejects a key of more than 2048 bytes.
const MAX_ID: usize = 64;

#[derive(Debug)]
pub(crate) struct Orders {
    orders: Table,
    /// The table of `order-projection`.
    statuses: Table,
    accounts: Table,
    stock: Table,
    idempotency_window: Duration,
}

/// The response to a placed order, which is stored, so fields can be added but not removed.
#[derive(Serialize, Deserialize)]
struct Placed {
    order_id: String,
}

/// An order as it is stored.
#[derive(Serialize)]
struct OrderRow<'a> {
    #[serde(flatten)]
    line: &'a OrderLine,
    placed_by: &'a str,
    created_at: i64,
    version: u32,
}

/// An order as the API reads and returns it. Other programs write the table too, so an attribute can be missing. The
/// client then gets `null`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    order_id: String,
    account_id: Option<String>,
    sku: Option<String>,
    quantity: Option<u64>,
    amount_cents: Option<u64>,
    #[serde(skip_serializing)]
    placed_by: Option<String>,
    /// `null` until `order-projection` has processed the order.
    #[serde(skip_deserializing)]
    status: Option<String>,
}

#[derive(Deserialize)]
struct StatusRow {
    status: Option<String>,
}

/// Reads how long an idempotency key is remembered.
fn read_idempotency_window(settings: &mut Reader) -> Duration {
    let days: u16 = settings.parse_or("IDEMPOTENCY_WINDOW_DAYS", 30);
    if days == 0 {
        settings.report("IDEMPOTENCY_WINDOW_DAYS", "is invalid: use at least 1");
    }
    Duration::from_secs(u64::from(days) * 86_400)
}

impl Orders {
    pub(crate) fn new(env: &Env) -> Self {
        Self {
            orders: env.table("ORDERS_TABLE", ["order_id"]),
            statuses: env.table("ORDER_STATUS_TABLE", ["order_id"]),
            accounts: env.table("ACCOUNTS_TABLE", ["account_id"]),
            stock: env.table("STOCK_TABLE", ["sku"]),
            idempotency_window: env.read(read_idempotency_window),
        }
    }

    /// Writes the order and its event if `client` owns the account and the price is right, but only once for the same
    /// client, order and idempotency key. `path` is where the client finds the orders.
    pub(crate) async fn place(
        &self,
        commit: Commit,
        order: NewOrder,
        client: &str,
        origin: &Origin,
        path: &str,
    ) -> Result<Response, Problem> {
        let commit = commit
            .identified_by(serde_json::to_string(&order).map_err(|_| Problem::internal())?)
            .remember_for(self.idempotency_window)
            .on_error(|error| problem(&error));
        let order_id = commit.new_id();
        let decide = async |_| {
            let transaction = self.transaction(order, &order_id, client, origin, commit.now().as_millisecond());
            Ok((transaction, (StatusCode::CREATED, Json(Placed { order_id }))))
        };
        let response = commit.run(decide).await;
        if response.status() == StatusCode::CREATED { with_location(response, path).await } else { Ok(response) }
    }

    fn transaction(
        &self,
        order: NewOrder,
        order_id: &str,
        client: &str,
        origin: &Origin,
        created_at: i64,
    ) -> Transaction {
        let account = self.accounts.item(&order.account_id).if_eq(OWNED_BY, client);
        // Orders of one article can conflict here, as they do when stock is reserved, and are then retried by the outbox.
        let article = self.stock.item(&order.sku).if_eq("price_cents", order.price_cents);
        let line = OrderLine {
            order_id: order_id.to_owned(),
            amount_cents: order.amount_cents(),
            account_id: order.account_id,
            sku: order.sku,
            quantity: order.quantity,
        };
        let insert = self.orders.insert(OrderRow { line: &line, placed_by: client, created_at, version: 1 });
        let event = Emit::new(&OrderPlaced { line }).sequence(1).cause(origin.cause(order_id));
        Transaction::new().apply(account).apply(article).apply(insert).emit(event)
    }

    /// Returns the order if `client` placed it.
    pub(crate) async fn find(&self, reads: &Reads, id: &str, client: &str) -> Result<Option<Order>, Problem> {
        if id.len() > MAX_ID {
            return Ok(None);
        }
        let busy = |error: HandlerError| Problem::busy(error.to_string());
        let order: Option<Order> = reads.get_item(&self.orders, id).await.map_err(busy)?;
        let Some(order) = order.filter(|order| order.placed_by.as_deref() == Some(client)) else { return Ok(None) };
        let row: Option<StatusRow> = reads.get_item(&self.statuses, id).await.map_err(busy)?;
        Ok(Some(Order { status: row.and_then(|row| row.status), ..order }))
    }
}

/// Takes the id from the body, because the rows of earlier releases have no headers.
async fn with_location(response: Response, path: &str) -> Result<Response, Problem> {
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.map_err(|_| Problem::internal())?;
    let Placed { order_id } =
        serde_json::from_slice(&body).map_err(|error| Problem::internal().because(redacted_message(&error)))?;
    let location = [(header::LOCATION, format!("/{}/{order_id}", path.trim_matches('/')))];
    Ok((location, Response::from_parts(parts, Body::from(body))).into_response())
}

fn problem(error: &CommitError) -> Problem {
    let cause = redacted_message(error);
    match error {
        // The answer is the same for an account of somebody else and for one that does not exist.
        CommitError::ConditionFailed { index: ACCOUNT, .. } => {
            Problem::fields(vec![FieldError::new("account_id", "is not an account of yours")])
        }
        CommitError::ConditionFailed { index: ARTICLE, .. } => {
            Problem::fields(vec![FieldError::new("price_cents", "is not the price of this article")])
        }
        CommitError::IdempotencyKeyReused => {
            let detail = "The Idempotency-Key was used for another order";
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
        }
        CommitError::RequestInProgress => Problem::in_progress(cause),
        CommitError::Unavailable(_) => Problem::busy(cause),
        CommitError::OutcomeUnknown { .. } => {
            let detail = "It is unknown whether the order was placed; send it again with the same Idempotency-Key";
            Problem::new(StatusCode::GATEWAY_TIMEOUT, detail).because(cause)
        }
        _ => Problem::internal().because(cause),
    }
}
