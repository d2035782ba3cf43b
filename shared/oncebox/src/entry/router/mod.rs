//! An axum router whose routes can commit a transaction together with their response.
//!
//! `layer` gives each request an `Exchange`, through which the extractors of `commit` and `extract` reach the outbox.
//! [`Commit::run`] stores the response in the transaction, and answers a repeated request. If the request is refused
//! before it gets there, the layer looks for the first response. It then sends the request through the middleware again, and the
//! extractor `Commit` answers with that response. `gateway` converts Lambda's events and responses.
//!
//! `sameness` decides whether a repeat is the same request, and `credentials` and `passwords` whether it may get the response.
//! `withheld` keeps a response with a secret out of the inbox.
//!
//! A router that only reads has the same layer without an outbox, and its extractor `Commit` fails.

mod caller;
mod commit;
mod credentials;
mod extract;
mod gateway;
mod layer;
mod origin;
mod passwords;
mod problem;
mod request;
mod sameness;
mod size;
mod stored;
mod target;
mod withheld;

pub use commit::Commit;
pub use extract::{Caller, JsonBody};
pub use problem::ApiError;
