use oncebox::event;
use oncebox::prelude::Event;
use serde::{Deserialize, Serialize};

/// An event that its customer can subscribe to. The customer gets all fields of the struct.
pub trait Public: Event {
    fn customer_id(&self) -> &str;
}

pub const PUBLIC_TYPES: [&str; 2] = [InvoiceSent::TYPE, InvoicePaid::TYPE];

#[derive(Serialize, Deserialize)]
pub struct InvoiceSent {
    pub customer_id: String,
    pub invoice_id: String,
}
event!(InvoiceSent = "InvoiceSent", aggregate "Invoice", id invoice_id);

impl Public for InvoiceSent {
    fn customer_id(&self) -> &str {
        &self.customer_id
    }
}

#[derive(Serialize, Deserialize)]
pub struct InvoicePaid {
    pub customer_id: String,
    pub invoice_id: String,
    pub cents: u64,
}
event!(InvoicePaid = "InvoicePaid", aggregate "Invoice", id invoice_id);

impl Public for InvoicePaid {
    fn customer_id(&self) -> &str {
        &self.customer_id
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct AttemptDue {
    pub endpoint_id: String,
    pub delivery_id: String,
    /// How many attempts the delivery has had.
    pub number: usize,
    /// Whether a failing endpoint has given this delivery its turn.
    pub has_turn: bool,
}
event!(AttemptDue = "AttemptDue", aggregate "Delivery", id delivery_id);

/// The service has given up on an endpoint, so tell its customer.
#[derive(Serialize, Deserialize)]
pub struct EndpointDisabled {
    pub customer_id: String,
    pub endpoint_id: String,
    /// Whether it has answered with status 410. Otherwise, it has failed for three days.
    pub is_gone: bool,
}
event!(EndpointDisabled = "EndpointDisabled", aggregate "Endpoint", id endpoint_id);
