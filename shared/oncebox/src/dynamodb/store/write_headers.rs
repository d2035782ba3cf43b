//! Spares each write the SDK's work on headers that never change, which is a twentieth of a consumer's CPU time.

use std::sync::OnceLock;

use aws_runtime::invocation_id::InvocationIdInterceptor;
use aws_runtime::request_info::RequestInfoInterceptor;
use aws_runtime::user_agent::UserAgentInterceptor;
use aws_sdk_dynamodb::config::interceptors::{
    BeforeSerializationInterceptorContextRef, BeforeTransmitInterceptorContextMut, BeforeTransmitInterceptorContextRef,
};
use aws_sdk_dynamodb::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_dynamodb::error::BoxError;
use aws_smithy_runtime_api::client::interceptors::{DisableInterceptor, disable_interceptor};

const USER_AGENT: [&str; 2] = ["user-agent", "x-amz-user-agent"];

/// Sends the user agent of a client's first request with all later ones. It also omits the two headers that number the SDK's
/// retries, so it suits only a client that makes none.
#[derive(Debug, Default)]
pub(super) struct WriteHeaders {
    user_agent: OnceLock<Vec<(&'static str, String)>>,
}

impl Intercept for WriteHeaders {
    fn name(&self) -> &'static str {
        "WriteHeaders"
    }

    fn read_before_execution(
        &self,
        _context: &BeforeSerializationInterceptorContextRef<'_>,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let state = config.interceptor_state();
        state.store_put(disable_interceptor::<InvocationIdInterceptor>("there are no retries"));
        state.store_put(disable_interceptor::<RequestInfoInterceptor>("there are no retries"));
        if self.user_agent.get().is_some() {
            state.store_put(disable_interceptor::<UserAgentInterceptor>("the user agent is known"));
        }
        Ok(())
    }

    fn modify_before_signing(
        &self,
        context: &mut BeforeTransmitInterceptorContextMut<'_>,
        _components: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if config.load::<DisableInterceptor<UserAgentInterceptor>>().is_some() {
            for (name, value) in self.user_agent.get().into_iter().flatten() {
                context.request_mut().headers_mut().try_insert(*name, value.clone())?;
            }
        }
        Ok(())
    }

    fn read_before_signing(
        &self,
        context: &BeforeTransmitInterceptorContextRef<'_>,
        _components: &RuntimeComponents,
        _config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let header = |name| Some((name, context.request().headers().get(name)?.to_owned()));
        self.user_agent.get_or_init(|| USER_AGENT.into_iter().filter_map(header).collect());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use aws_sdk_dynamodb::config::{AppName, BehaviorVersion, Credentials, Region};
    use aws_smithy_runtime_api::client::http::{
        HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
    };
    use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
    use aws_smithy_runtime_api::http::Headers;

    use super::*;
    use crate::dynamodb::store::{DynamoStore, Store};

    #[derive(Debug, Default, Clone)]
    struct Recorder(Arc<Mutex<Vec<Headers>>>);

    impl HttpConnector for Recorder {
        fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
            self.0.lock().unwrap().push(request.headers().clone());
            HttpConnectorFuture::ready(Ok(HttpResponse::new(200.try_into().unwrap(), "{}".into())))
        }
    }

    #[tokio::test]
    async fn every_write_has_the_user_agent_of_the_sdk_once() {
        let recorder = Recorder::default();
        let connector = SharedHttpConnector::new(recorder.clone());
        let config = aws_sdk_dynamodb::Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new("eu-west-1"))
            .endpoint_url("http://127.0.0.1:1")
            .credentials_provider(Credentials::new("id", "secret", None, None, "test"))
            .app_name(AppName::new("shop").unwrap())
            .http_client(http_client_fn(move |_, _| connector.clone()));
        let store = DynamoStore::new(aws_sdk_dynamodb::Client::from_conf(config.build()));
        for _ in 0..3 {
            store.transact(Vec::new(), "token").await.unwrap();
        }
        let requests = recorder.0.lock().unwrap();
        let first = requests[0].get("x-amz-user-agent").unwrap();
        assert!(first.starts_with("aws-sdk-rust/") && first.contains("app/shop"), "{first}");
        for (headers, name) in requests.iter().flat_map(|headers| USER_AGENT.map(|name| (headers, name))) {
            assert_eq!(headers.get_all(name).collect::<Vec<_>>(), [requests[0].get(name).unwrap()]);
            assert!(!headers.contains_key("amz-sdk-request"));
        }
    }
}
