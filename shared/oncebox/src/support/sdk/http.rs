//! The HTTP client that all SDK clients share.

use std::time::Duration;

use aws_sdk_dynamodb::config::{HttpClient, RuntimeComponents, SharedHttpClient};
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::{Builder, Connector, ConnectorBuilder};
use aws_smithy_runtime_api::client::http::{HttpConnectorSettings, SharedHttpConnector, http_client_fn};

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// DynamoDB is reported to close a connection after 60 idle seconds, which a frozen function does not notice.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

/// Creates one connection pool for all SDK clients.
///
/// By default, each SDK client creates its own pool and parses the machine's root certificates twice, which is half of
/// a function's start. A client with other timeouts still gets its own pool.
pub(crate) fn client() -> SharedHttpClient {
    let usual = HttpConnectorSettings::builder().connect_timeout(CONNECT_TIMEOUT).build();
    let shared = SharedHttpConnector::new(connector(Some(&usual), None));
    let others = unshared_client();
    http_client_fn(move |settings, components| {
        if settings.connect_timeout() == usual.connect_timeout() && settings.read_timeout() == usual.read_timeout() {
            shared.clone()
        } else {
            others.http_connector(settings, components)
        }
    })
}

/// Creates a client with one pool for each pair of timeouts, as the SDK's default has.
pub(crate) fn unshared_client() -> SharedHttpClient {
    Builder::new().build_with_connector_fn(connector)
}

fn connector(settings: Option<&HttpConnectorSettings>, components: Option<&RuntimeComponents>) -> Connector {
    let mut builder = ConnectorBuilder::default().tls_provider(Provider::Rustls(CryptoMode::AwsLc));
    builder.set_pool_idle_timeout(Some(Some(IDLE_TIMEOUT)));
    builder.set_connector_settings(settings.cloned());
    builder.set_sleep_impl(components.and_then(RuntimeComponents::sleep_impl));
    builder.set_proxy_config(Some(ProxyConfig::from_env()));
    builder.build()
}
