use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use lambda_http::RequestExt;
use oncebox::dynamodb::Database;
use oncebox::event::{Cause, TraceContext};
use oncebox::telemetry::SPANS;
use tracing::Instrument;
use uuid::Uuid;

const MAX_CORRELATION: usize = 128;

/// Trace and correlation, which all events of a request share.
#[derive(Debug, Clone)]
pub(crate) struct Origin {
    trace: TraceContext,
    correlation: Option<String>,
}

/// Handles a request in its span, and gives the route its [`Origin`].
pub(crate) async fn in_span(State(database): State<Database>, mut request: Request, next: Next) -> Response {
    let origin = Origin::of(&request, database.new_id());
    let (span, method) = (origin.span(), request.method().clone());
    request.extensions_mut().insert(origin);
    let response = next.run(request).instrument(span.clone()).await;
    span.in_scope(|| tracing::info!(method = method.as_str(), status = response.status().as_u16(), "request done"));
    response
}

impl Origin {
    /// Continues the trace of the request's `traceparent` or of X-Ray, or starts a new one, with the new UUID `id`.
    fn of(request: &Request, id: Uuid) -> Self {
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let xray = || request.lambda_context_ref().and_then(|context| context.xray_trace_id.as_deref());
        let caller = header("traceparent")
            .and_then(TraceContext::parse)
            .or_else(|| xray().and_then(TraceContext::parse_xray))
            .or_else(|| header("x-amzn-trace-id").and_then(TraceContext::parse_xray));
        Self {
            trace: TraceContext::new_span(caller.as_ref(), id),
            correlation: header("x-correlation-id").filter(|id| is_harmless(id)).map(str::to_owned),
        }
    }

    fn span(&self) -> tracing::Span {
        tracing::info_span!(
            target: SPANS,
            "request",
            otel.kind = "server",
            trace_id = self.trace.trace_id(),
            span_id = self.trace.span_id(),
            correlation_id = self.correlation.as_deref(),
        )
    }

    /// Returns the cause of an order's events, with the order's id as correlation id if the request has none.
    pub(crate) fn cause(&self, order_id: &str) -> Cause {
        Cause {
            traceparent: Some(self.trace.to_string()),
            correlation_id: Some(self.correlation.clone().unwrap_or_else(|| order_id.to_owned())),
            causation_id: None,
        }
    }
}

/// The id appears in events and logs, so it can have only letters, digits and a few marks.
fn is_harmless(id: &str) -> bool {
    (1..=MAX_CORRELATION).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/=+".contains(&byte))
}

#[cfg(test)]
mod tests {
    use lambda_http::Context;
    use lambda_http::http::Request as HttpRequest;

    use super::*;

    const W3C: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    const XRAY: &str = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=0";

    fn origin(headers: &[(&str, &str)], xray: Option<&str>) -> Origin {
        let mut request = HttpRequest::builder();
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let mut context = Context::default();
        context.xray_trace_id = xray.map(str::to_owned);
        let request = request.body(axum::body::Body::empty()).unwrap().with_lambda_context(context);
        Origin::of(&request, Uuid::from_u128(42))
    }

    #[test]
    fn a_traceparent_has_priority_over_x_ray() {
        let trace_id = |headers: &[(&str, &str)], xray| origin(headers, xray).trace.trace_id();
        let (w3c, xray) = ("4bf92f3577b34da6a3ce929d0e0e4736", "5759e988bd862e3fe1be46a994272793");
        assert_eq!(trace_id(&[("traceparent", W3C), ("x-amzn-trace-id", XRAY)], Some(XRAY)), w3c);
        assert_eq!(trace_id(&[("traceparent", "00-0-0-0")], Some(XRAY)), xray);
        assert_eq!(trace_id(&[("x-amzn-trace-id", XRAY)], None), xray);
        assert_eq!(trace_id(&[], None), format!("{:032x}", 42));
    }

    #[test]
    fn a_correlation_id_is_used_if_it_is_harmless() {
        let correlation = |id: &str| origin(&[("x-correlation-id", id)], None).cause("o-1").correlation_id.unwrap();
        assert_eq!(correlation("cart-7:a/b"), "cart-7:a/b");
        for invalid in ["", "a b", "{\"x\":1}", "é", &"x".repeat(129)] {
            assert_eq!(correlation(invalid), "o-1", "{invalid}");
        }
    }
}
