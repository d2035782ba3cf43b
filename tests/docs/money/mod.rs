//! The samples of docs/how-to/http-calls.md that move money, against a provider that counts what it has carried out.

mod cancellation;
mod keys;
mod payout;
mod refusals;
mod withdrawal;

use oncebox::http::Response;
use oncebox_testing::{Given, Run, ScriptedTransport};

const SUCCEEDED: (u16, &str) = (200, r#"{"status": "succeeded"}"#);
const DECLINED: (u16, &str) = (402, "");

fn given() -> Given {
    Given::new().strict().setting("BANK_URL", "https://bank.test")
}

/// Returns the provider, which gives this answer to every new key.
fn bank(run: &Run, (status, body): (u16, &'static str)) -> ScriptedTransport {
    let bank = run.provider("BANK");
    bank.idempotent("Idempotency-Key").always(move |_| Response::new(status, body));
    bank
}
