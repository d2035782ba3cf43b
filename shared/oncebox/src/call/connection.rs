//! Gives each call through an AWS SDK a new connection.
//!
//! A connection that stayed open while Lambda froze the function is often dead, and a request that is lost on it has an
//! unknown outcome. The user's HTTP client stays in use, with its proxy and its certificates.

use std::time::Duration;

use aws_smithy_runtime_api::client::connection::CaptureSmithyConnection;
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient, SharedHttpConnector,
    http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;

use super::plan::CONNECT_TIMEOUT;

/// The SDK's HTTP client has one pool for each pair of timeouts. This one never ends a call, and no other client has it.
const OWN_POOL: Duration = Duration::from_secs(86_401);

/// Returns a client that takes no connection from other clients, and leaves none for the next call.
pub(super) fn without_reuse(client: SharedHttpClient) -> SharedHttpClient {
    let settings = HttpConnectorSettings::builder().connect_timeout(CONNECT_TIMEOUT).read_timeout(OWN_POOL).build();
    http_client_fn(move |_, components| {
        SharedHttpConnector::new(SingleUse(client.http_connector(&settings, components)))
    })
}

#[derive(Debug)]
struct SingleUse(SharedHttpConnector);

/// Takes the connection out of its pool when the request ends, also by a timeout.
struct Retire(CaptureSmithyConnection);

impl HttpConnector for SingleUse {
    fn call(&self, mut request: HttpRequest) -> HttpConnectorFuture {
        let connection = Retire(CaptureSmithyConnection::new());
        request.add_extension(connection.0.clone());
        let response = self.0.call(request);
        HttpConnectorFuture::new(async move {
            let _connection = connection;
            response.await
        })
    }
}

impl Drop for Retire {
    fn drop(&mut self) {
        if let Some(connection) = self.0.get() {
            connection.poison();
        }
    }
}
