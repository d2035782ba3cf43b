use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::future::BoxFuture;
use reqwest::Url;
use reqwest::header::HeaderMap;

use super::Transport;
use crate::call::{Response, Target};
use crate::config::Reader;
use crate::effect::error::HandlerError;
use crate::lambda::drop_panic;
use crate::quarantine::truncate;
use crate::support::mistakes::Mistake;

/// Bytes of a refusal's reason that are kept. The last error of a pending call has room for them and for our own words.
const MAX_REASON: usize = 200;

type Credentials = Arc<dyn Fn() -> BoxFuture<'static, Result<HeaderMap, HandlerError>> + Send + Sync>;
type SecretValue = Arc<dyn Fn() -> BoxFuture<'static, Result<String, HandlerError>> + Send + Sync>;
type PickReason = Arc<dyn Fn(&Response) -> Option<String> + Send + Sync>;

/// The service that a consumer calls over HTTP.
#[derive(Clone, derive_more::Debug)]
pub struct Provider {
    pub(crate) table: Arc<str>,
    pub(crate) name: Option<String>,
    #[debug(skip)]
    pub(crate) url: Url,
    #[debug(skip)]
    pub(super) transport: Arc<dyn Transport>,
    #[debug(skip)]
    pub(super) credentials: Option<Credentials>,
    #[debug(skip)]
    pub(super) secret_query: Vec<(&'static str, SecretValue)>,
    #[debug(skip)]
    pick_reason: Option<PickReason>,
    /// The methods that have replaced the closure of an earlier call.
    replaced: Vec<&'static str>,
}

/// The settings of a [`Provider`], read from environment variables.
///
/// # Examples
/// ```
/// use oncebox::config::Reader;
/// use oncebox::http::Config;
///
/// let mut reader = Reader::new(|name| match name {
///     "PENDING_CALLS_TABLE" => Some("pending-calls".to_owned()),
///     "PAYMENT_URL" => Some("http://pay.example".to_owned()),
///     _ => None,
/// });
/// let config = Config::read(&mut reader, "PAYMENT");
/// assert!(reader.finish(config).is_err_and(|error| error.to_string().contains("PAYMENT_URL is invalid: use https")));
/// ```
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub struct Config {
    table: String,
    #[debug(skip)]
    url: Url,
}

impl Config {
    /// Reads `PENDING_CALLS_TABLE`, and two settings that begin with `name`, such as `PAYMENT`:
    ///
    /// * `{name}_URL`, to which the paths of requests are added, and which must begin with `https://`, except on this
    ///   machine.
    /// * `{name}_ALLOW_HTTP`: `on` allows `http://` on other machines (default: `off`).
    #[must_use]
    pub fn read(reader: &mut Reader, name: &str) -> Self {
        let allow_http = reader.switch(&format!("{name}_ALLOW_HTTP"), false);
        let url = reader.string(&format!("{name}_URL"));
        let url = parse_url(&url, allow_http).unwrap_or_else(|problem| {
            if !url.is_empty() {
                reader.report(&format!("{name}_URL"), format_args!("is invalid: {problem}"));
            }
            placeholder()
        });
        Self { table: reader.string("PENDING_CALLS_TABLE"), url }
    }

    /// Returns the provider, without credentials.
    #[must_use]
    pub fn provider(&self, transport: Arc<dyn Transport>) -> Provider {
        Provider::without_credentials(self.table.as_str().into(), self.url.clone(), transport)
    }
}

impl Provider {
    /// Creates a provider without credentials, whose pending calls are in `table`, with the string key `pk` and no TTL.
    ///
    /// # Errors
    /// Returns what is wrong with `url`.
    pub fn new(table: impl Into<Arc<str>>, url: &str, transport: Arc<dyn Transport>) -> Result<Self, &'static str> {
        Ok(Self::without_credentials(table.into(), parse_url(url, false)?, transport))
    }

    fn without_credentials(table: Arc<str>, url: Url, transport: Arc<dyn Transport>) -> Self {
        Self {
            table,
            name: None,
            url,
            transport,
            credentials: None,
            secret_query: Vec::new(),
            pick_reason: None,
            replaced: Vec::new(),
        }
    }

    /// Sets the name by which [`HttpCall::provider`](super::HttpCall::provider) chooses this provider among several.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    pub(crate) fn target(&self) -> Target {
        Target {
            address: self.url.origin().ascii_serialization(),
            name: self.name.clone(),
            url: Some(self.url.clone()),
        }
    }

    /// Sets the source of credentials, which is called before each request, and whose headers are sent but never stored
    /// or logged.
    ///
    /// If it fails, the request is not sent, and after a temporary error or a panic it is retried.
    #[must_use]
    pub fn credentials<F, Fut>(mut self, headers: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<HeaderMap, HandlerError>> + Send + 'static,
    {
        if self.credentials.replace(Arc::new(move || Box::pin(headers()))).is_some() {
            self.replaced.push("credentials");
        }
        self
    }

    /// Adds the parameter `name` to the query of each request, for a provider that expects its key there. As with
    /// [`credentials`](Self::credentials), `value` is called before each request, and its result is never stored or logged.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Provider;
    ///
    /// fn with_key(provider: Provider, key: String) -> Provider {
    ///     provider.secret_query("api_key", move || std::future::ready(Ok(key.clone())))
    /// }
    /// ```
    #[must_use]
    pub fn secret_query<F, Fut>(mut self, name: &'static str, value: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        if self.secret_query.iter().any(|(earlier, _)| *earlier == name) {
            self.replaced.push("secret_query");
        }
        self.secret_query.push((name, Arc::new(move || Box::pin(value()))));
        self
    }

    /// Picks a short reason, such as an error code, from each response whose status the call does not accept. By default, the
    /// event's error has only the status, because a body can contain payload.
    ///
    /// The first 200 bytes of the reason are logged and stored with that error, so pick nothing that quotes the request. The
    /// reason never changes whether the event is retried or quarantined.
    ///
    /// `pick` gets all headers, and the body up to [`HttpCall::max_response_bytes`](super::HttpCall::max_response_bytes).
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Provider;
    ///
    /// fn with_error_codes(provider: Provider) -> Provider {
    ///     provider.refusal_reason(|response| {
    ///         let body: serde_json::Value = response.json().ok()?;
    ///         Some(body["error"]["code"].as_str()?.to_owned())
    ///     })
    /// }
    /// ```
    #[must_use]
    pub fn refusal_reason<F>(mut self, pick: F) -> Self
    where
        F: Fn(&Response) -> Option<String> + Send + Sync + 'static,
    {
        if self.pick_reason.replace(Arc::new(pick)).is_some() {
            self.replaced.push("refusal_reason");
        }
        self
    }

    pub(crate) fn report_replaced(&self) {
        for method in &self.replaced {
            Mistake::SettingIgnored
                .report(format_args!("a provider's second .{method}(…) replaces the first; merge them into one"));
        }
    }

    /// Returns the reason of a refusal as one short line.
    pub(super) fn reason_of(&self, refusal: &Response) -> Option<String> {
        let pick = self.pick_reason.as_ref()?;
        // A panic, as over a proxy's HTML page, would make the outcome of a refused call unknown.
        let reason = catch_unwind(AssertUnwindSafe(|| pick(refusal))).unwrap_or_else(|panic| {
            drop_panic(panic);
            Some("the closure of refusal_reason panicked".to_owned())
        })?;
        let line = truncate(reason.trim(), MAX_REASON).replace(char::is_control, " ");
        (!line.is_empty()).then_some(line)
    }
}

fn parse_url(text: &str, allow_http: bool) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim()).map_err(|_| "it is not a URL")?;
    let is_local = url.host_str().is_some_and(|host| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    });
    match url.scheme() {
        "https" => {}
        "http" if allow_http || is_local => {}
        "http" => return Err("use https, because others could read credentials and data"),
        _ => return Err("use https"),
    }
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err("it must not have a user, a password, a query or a fragment; to call a webhook's whole URL, \
                    use a ClientCall, as in docs/how-to/http-calls.md#post-to-a-webhook");
    }
    Ok(url)
}

/// Replaces an invalid URL until the reader reports it.
fn placeholder() -> Url {
    #[allow(clippy::expect_used, reason = "a constant")]
    Url::parse("https://provider.invalid").expect("a valid URL")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &'static str, allow_http: &'static str) -> Result<Config, String> {
        let mut reader = Reader::new(move |name| match name {
            "PENDING_CALLS_TABLE" => Some("pending-calls".to_owned()),
            "MAIL_URL" => Some(url.to_owned()),
            "MAIL_ALLOW_HTTP" => Some(allow_http.to_owned()),
            _ => None,
        });
        let config = Config::read(&mut reader, "MAIL");
        reader.finish(config).map_err(|error| error.to_string())
    }

    #[test]
    fn an_invalid_url_is_an_error_without_its_value() {
        for (url, allow_http) in [(" https://mail.example/v1/ ", "off"), ("http://10.1.2.3", "on")] {
            assert!(read(url, allow_http).is_ok(), "{url}");
        }
        for url in [
            "http://mail.example",
            "mail.example",
            "https://mail.example:99999",
            "https://s3cret@mail.example",
            "https://mail.example?key=s3cret",
        ] {
            let error = read(url, "off").unwrap_err();
            assert!(error.contains("MAIL_URL") && !error.contains("s3cr") && !error.contains("example"), "{error}");
        }
    }

    #[test]
    fn http_is_for_this_machine_unless_it_is_allowed() {
        for (url, is_local) in [
            ("http://127.8.9.1:80/x", true),
            ("http://localhost:9000", true),
            ("http://[::1]/", true),
            ("http://pay.example/", false),
            ("http://localhost.example/", false),
            ("http://127.0.0.1.example/", false),
            ("http://10.0.0.1/", false),
            ("http://0.0.0.0/", false),
            ("http://[::ffff:10.0.0.1]/", false),
        ] {
            assert_eq!((parse_url(url, false).is_ok(), parse_url(url, true).is_ok()), (is_local, true), "{url}");
        }
    }
}
