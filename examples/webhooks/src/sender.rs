use crate::attempt::{App, attempt};
use crate::events::{InvoicePaid, InvoiceSent, Public};
use crate::tables::{Endpoint, Tables, Webhook};
use oncebox::prelude::*;
use serde_json::json;
use sha2::{Digest, Sha256};

/// Turns each public event into deliveries, and makes their attempts.
pub fn sender(env: &Env) -> impl Function {
    let app = App {
        tables: Tables::new(env),
        transport: env.transport("WEBHOOKS"),
        database: env.database(),
    };
    env.consumer("sender", app)
        .on(fan_out::<InvoiceSent>)
        .on(fan_out::<InvoicePaid>)
        .on(attempt)
        .ignore(["EndpointDisabled"])
}

async fn fan_out<E: Public>(
    event: Message<E>,
    reads: Reads,
    app: App,
) -> Result<Effects, HandlerError> {
    // Webhooks arrive in any order, so the receiver needs the event's own time.
    let time = event.occurred_at().unwrap_or(event.now());
    let webhook = Webhook {
        id: format!("msg_{}", hex::encode(&Sha256::digest(event.key())[..16])),
        body: json!({ "type": E::TYPE, "timestamp": time, "data": *event }).to_string(),
    };

    // Each attempt reads its endpoint again, so this list needs no check.
    let list = app.tables.endpoints.unchecked().list(event.customer_id());
    let mut effects = Effects::new();
    for endpoint in reads.all::<Endpoint>(list).await? {
        if endpoint.is_enabled && endpoint.event_types.iter().any(|name| name == E::TYPE) {
            let id = app.database.new_id().to_string();
            effects = effects.and(
                app.tables
                    .start(&endpoint, id, webhook.clone(), event.now()),
            );
        }
    }
    Ok(effects)
}
