use crate::events::AttemptDue;
use jiff::Timestamp;
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// How long a customer can see and resend a delivery that has ended.
const KEEP: Duration = Duration::from_hours(30 * 24);

#[derive(Clone)]
pub struct Tables {
    pub endpoints: Table,
    pub deliveries: Table,
}

impl Tables {
    pub fn new(env: &Env) -> Self {
        Self {
            endpoints: env.table("ENDPOINTS_TABLE", ["customer_id", "endpoint_id"]),
            deliveries: env.table("DELIVERIES_TABLE", ["endpoint_id", "delivery_id"]),
        }
    }

    /// Reads an endpoint without a condition check, because all its deliveries would conflict on
    /// one. A commit that writes the endpoint still verifies the read.
    pub async fn endpoint(
        &self,
        reads: &Reads,
        customer_id: &str,
        endpoint_id: &str,
    ) -> Result<Option<Endpoint>, HandlerError> {
        let key = (customer_id, endpoint_id);
        reads.get_item(&self.endpoints.unchecked(), key).await
    }

    /// Stores a new delivery, and starts its first attempt.
    pub fn start(&self, to: &Endpoint, id: String, webhook: Webhook, now: Timestamp) -> Effects {
        let delivery = Delivery {
            endpoint_id: to.endpoint_id.clone(),
            delivery_id: id,
            customer_id: to.customer_id.clone(),
            webhook,
            created_at: now,
            status: Status::Pending,
            attempts: Vec::new(),
            expires_at: None,
        };
        let insert = self.deliveries.insert(&delivery);
        Effects::new().apply(insert).emit(delivery.next_attempt())
    }

    pub fn end(&self, mut delivery: Delivery, status: Status, now: Timestamp) -> Effects {
        delivery.status = status;
        delivery.expires_at = Some((now + KEEP).as_second());
        Effects::new().apply(self.deliveries.put(&delivery))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Endpoint {
    pub customer_id: String,
    pub endpoint_id: String,
    pub target: Target,
    pub event_types: Vec<String>,
    pub is_enabled: bool,
    /// The first failure since the last success.
    pub failing_since: Option<Timestamp>,
    /// When the next new delivery may send a request, while the endpoint fails.
    pub next_turn_at: Option<Timestamp>,
}

/// What must reach no log, event or stored response. A URL can have a token too.
#[derive(Serialize, Deserialize)]
pub struct Target {
    pub url: String,
    /// By their ids, which begin with the time.
    pub secrets: BTreeMap<String, Secret>,
    #[serde(flatten)]
    pub rest: Rest,
}

#[derive(Serialize, Deserialize)]
pub struct Secret {
    pub value: String,
    /// When a replaced secret stops signing. The current one has no end.
    pub ends_at: Option<Timestamp>,
    #[serde(flatten)]
    pub rest: Rest,
}

#[derive(Serialize, Deserialize)]
pub struct Delivery {
    pub endpoint_id: String,
    pub delivery_id: String,
    pub customer_id: String,
    pub webhook: Webhook,
    pub created_at: Timestamp,
    pub status: Status,
    pub attempts: Vec<Attempt>,
    /// For the table's TTL.
    pub expires_at: Option<i64>,
}

impl Delivery {
    pub fn next_attempt(&self) -> AttemptDue {
        AttemptDue {
            endpoint_id: self.endpoint_id.clone(),
            delivery_id: self.delivery_id.clone(),
            number: self.attempts.len(),
            has_turn: false,
        }
    }
}

/// What every attempt and every resend repeats.
#[derive(Clone, Serialize, Deserialize)]
pub struct Webhook {
    pub id: String,
    pub body: String,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Pending,
    Delivered,
    Failed,
    /// The endpoint was disabled or deleted.
    Cancelled,
}

#[derive(Serialize, Deserialize)]
pub struct Attempt {
    pub at: Timestamp,
    pub outcome: Outcome,
}

/// It lacks the response's body, which would let a customer read other servers through us.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Status(u16),
    NoConnection,
    NoResponse,
}
