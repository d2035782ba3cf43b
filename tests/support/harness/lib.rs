//! Emulators, clients and fakes for the tests.

mod actions;
mod capture;
mod client;
mod dynoxide;
mod error;
mod late;
mod ministack;
mod real_time;
mod sample;
mod stack;
mod stream;
mod tables;
mod write_only;

pub use actions::{SdkWrite, sdk_action, sdk_put};
pub use capture::{Capture, subscribe_thread};
pub use client::{dynamo_client, sqs_client};
pub use dynoxide::Dynoxide;
pub use error::StartError;
pub use fake_provider::{Behaviour, FakeProvider, Ledger, ProviderServer, ProviderSettings, ReceivedRequest, Work};
pub use late::on_its_way;
pub use ministack::MiniStack;
pub use real_time::{RealTime, UntimedTransport};
pub use sample::Paid;
pub use stack::{CLIENT, Stack, functions_folder, http_event};
pub use stream::{stream_image, stream_record};
pub use tables::{IndexSpec, TableSpec, create_table};

// The cases of compile_fail can use only this crate.
pub use aws_sdk_dynamodb;
pub use futures::future::Either;
pub use oncebox;
pub use write_only::write_only;

/// Returns the whole case of a test that computes for long in `make check-whole`, and otherwise the smaller one.
pub fn case<T>(smaller: T, whole: T) -> T {
    if std::env::var("WHOLE").as_deref() == Ok("1") { whole } else { smaller }
}
