//! The samples of docs/how-to/http-calls.md that move money, against a provider that counts what it has carried out.

mod bank;
mod cancellation;
mod keys;
mod payout;
mod refusals;
