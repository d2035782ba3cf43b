use std::fmt::Display;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Method, Url};
use serde::Serialize;

use crate::effect::error::HandlerError;
use crate::event::inspect;
use crate::inbox::secrets::{is_secret, is_secret_parameter};
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_name;

/// Bytes of a request body, which is stored together with the response in one item of at most 400 KB.
pub(crate) const MAX_BODY: usize = 128 * 1024;
/// Bytes of path and headers together.
const MAX_HEAD: usize = 16 * 1024;
/// Headers that cannot be stored: credentials, and headers that are added when the request is sent.
const RESERVED_HEADERS: [&str; 8] = [
    "authorization",
    "proxy-authorization",
    "cookie",
    "idempotency-key",
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
];
const CONTENT_TYPE: &str = "content-type";
const FORM: &str = "application/x-www-form-urlencoded";
/// All but the unreserved characters of RFC 3986. A path can have others, but some servers give `;` or `+` a meaning.
const ENCODED_IN_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const INVALID_SEGMENT: &str = "a segment of the request's path is empty, or has one or two dots alone or between slashes, so it \
                               would name another resource; correct the value that the handler passes to .segment(…)";
const INVALID_SUFFIX: &str = "a suffix of the request's path has a ? or a #, which would end the path; remove it from \
                              .suffix(…), and pass a query to .query(…)";

/// An HTTP request to the consumer's [`Provider`](crate::http::Provider).
///
/// The request is stored before its first attempt, and every retry sends the same bytes. It must not contain
/// credentials, which the provider adds. The body can have 128 KiB, and path and headers can have 16 KiB.
///
/// # Examples
/// ```
/// use oncebox::http::{Method, Request};
///
/// # fn request() -> Result<Request, oncebox::consumer::HandlerError> {
/// let body = serde_json::json!({ "order": "o-1", "amount_cents": 1250 });
/// let request = Request::new(Method::PUT, "/captures").segment("o-1").header("accept-version", "2").json(&body)?;
/// # Ok(request) }
/// # drop(request());
/// ```
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[must_use]
pub struct Request {
    pub(crate) method: Method,
    #[debug("<{} bytes>", path.len())]
    pub(crate) path: String,
    #[debug("<{} headers>", headers.len())]
    pub(crate) headers: Vec<(String, String)>,
    #[debug("<{} bytes>", body.len())]
    pub(crate) body: Vec<u8>,
    /// Why `segment` or `suffix` has refused a value. Such a request is never stored or sent.
    #[debug(skip)]
    pub(crate) invalid_path: Option<&'static str>,
    /// The names of [`not_secret`](Self::not_secret), which are not stored.
    #[debug(skip)]
    pub(crate) not_secret: Vec<String>,
}

impl Request {
    /// Creates a request, whose `path` follows the provider's URL and can have a query.
    ///
    /// `path` is fixed text, because an id such as `../users/7` would name another resource in it. Add data with
    /// [`segment`](Self::segment) and [`query`](Self::query), which encode it.
    pub fn new(method: Method, path: &'static str) -> Self {
        Self::with_encoded_path(method, path.to_owned())
    }

    /// Creates a `POST` request, with a `path` as for [`new`](Self::new).
    pub fn post(path: &'static str) -> Self {
        Self::new(Method::POST, path)
    }

    /// Creates a request from a path that is already encoded, such as a provider's link to its next page.
    ///
    /// `/`, `?`, `&`, `+` and `..` keep their meaning in `path`, so never put data into it with `format!`.
    pub fn with_encoded_path(method: Method, path: String) -> Self {
        Self { method, path, headers: Vec::new(), body: Vec::new(), invalid_path: None, not_secret: Vec::new() }
    }

    /// Encodes `value` and appends it to the path as one segment, before any query.
    ///
    /// A slash is sent as `%2F`, but servers such as nginx decode it before they resolve the path. So a value would name another
    /// resource if it is empty, or if it or a part between its slashes is `.` or `..`. The request is then not sent,
    /// and its event is quarantined. A backslash counts as a slash.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Request;
    ///
    /// let request = Request::post("/documents").segment("faq?").segment("publish");
    /// assert_eq!(request, Request::post("/documents/faq%3F/publish"));
    /// ```
    pub fn segment(mut self, value: impl Display) -> Self {
        let value = value.to_string();
        // Encoding cannot protect these, because URL parsers also resolve `%2E%2E`.
        if value.is_empty() || value.split(['/', '\\']).any(|part| matches!(part, "." | "..")) {
            self.invalid_path = Some(INVALID_SEGMENT);
        }

        let (path, query) = self.path.split_at(self.end_of_path());
        let path = path.strip_suffix('/').unwrap_or(path);
        self.path = format!("{path}/{}{query}", utf8_percent_encode(&value, ENCODED_IN_SEGMENT));
        self
    }

    /// Appends fixed text to the path, before any query, and without a slash or encoding. Use it for what follows a
    /// [`segment`](Self::segment), such as a trailing slash, a verb or `.json`.
    ///
    /// If `text` has a `?` or a `#`, the request is not sent, and its event is quarantined.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Request;
    ///
    /// let request = Request::post("/values").segment("A1:B2").suffix(":append");
    /// assert_eq!(request, Request::post("/values/A1%3AB2:append"));
    /// ```
    pub fn suffix(mut self, text: &'static str) -> Self {
        if text.contains(['?', '#']) {
            self.invalid_path = Some(INVALID_SUFFIX);
        }
        self.path.insert_str(self.end_of_path(), text);
        self
    }

    fn end_of_path(&self) -> usize {
        self.path.find('?').unwrap_or(self.path.len())
    }

    /// Encodes `pairs` and appends them to the query. They are a list of names and values, a map or a struct.
    /// The query is stored, so a secret belongs in [`Provider::secret_query`](crate::http::Provider::secret_query).
    ///
    /// # Errors
    /// Returns a permanent error if `pairs` has another shape, or a nested value.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::{Method, Request};
    ///
    /// let request = Request::new(Method::GET, "/customers?limit=1").query(&[("name", "AT&T")])?;
    /// assert_eq!(request, Request::new(Method::GET, "/customers?limit=1&name=AT%26T"));
    /// # Ok::<(), oncebox::consumer::HandlerError>(())
    /// ```
    pub fn query<T: Serialize + ?Sized>(mut self, pairs: &T) -> Result<Self, HandlerError> {
        let encoded = encode_pairs("query", pairs)?;
        let separator = match self.path.split_once('?') {
            _ if encoded.is_empty() => "",
            None => "?",
            Some((_, "")) => "",
            Some(_) => "&",
        };
        self.path.extend([separator, &encoded]);
        Ok(self)
    }

    /// Adds a header, or replaces the content type. Headers are stored, so a secret belongs in
    /// [`Provider::credentials`](crate::http::Provider::credentials).
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let name = name.into().to_ascii_lowercase();
        if name == CONTENT_TYPE {
            self.headers.retain(|(earlier, _)| earlier != CONTENT_TYPE);
        }
        self.headers.push((name, value.into()));
        self
    }

    /// Sets the body. A second body, also from [`json`](Self::json) or [`form`](Self::form), blocks the call.
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        if !self.body.is_empty() {
            Mistake::CallSettingIgnored
                .report("a second .form(…), .json(…) or .body(…) replaces the first body; pass all fields at once");
        }
        Self { body: body.into(), ..self }
    }

    /// Sets a JSON body, and the content type `application/json` unless the request has one.
    ///
    /// # Errors
    /// Returns a permanent error if `value` cannot be written as JSON.
    pub fn json<T: Serialize + ?Sized>(self, value: &T) -> Result<Self, HandlerError> {
        inspect::check_finite(&value)
            .map_err(|problem| HandlerError::permanent(format!("the request body {problem}")))?;
        // The error of serde_json can quote the data.
        let body = serde_json::to_vec(value)
            .map_err(|_| HandlerError::permanent("the request body cannot be written as JSON"))?;
        Ok(self.default_content_type("application/json").body(body))
    }

    /// Sets a form as the body, and the content type `application/x-www-form-urlencoded` unless the request has one.
    /// `pairs` is a list of names and values, a map or a struct. The form is stored, so a name such as `api_secret` blocks the call,
    /// unless it is [`not_secret`](Self::not_secret).
    ///
    /// # Errors
    /// Returns a permanent error if `pairs` has another shape, or a nested value.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Request;
    ///
    /// let request = Request::post("/customers").form(&[("email", "ann+shop@example.com"), ("metadata[order]", "o-1")])?;
    /// # Ok::<(), oncebox::consumer::HandlerError>(())
    /// ```
    pub fn form<T: Serialize + ?Sized>(self, pairs: &T) -> Result<Self, HandlerError> {
        let body = encode_pairs("form", pairs)?;
        Ok(self.default_content_type(FORM).body(body))
    }

    /// Says that the header, or the parameter of the query or the form, with this name has no secret, although its name suggests one.
    /// Its value is then stored with the pending call.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Request;
    ///
    /// let request = Request::post("/payment_intents").form(&[("confirmation_token", "ct-1")])?.not_secret("confirmation_token");
    /// # Ok::<(), oncebox::consumer::HandlerError>(())
    /// ```
    pub fn not_secret(mut self, name: impl Into<String>) -> Self {
        self.not_secret.push(name.into());
        self
    }

    /// Compares the parts that are stored and sent.
    pub(super) fn has_same_bytes(&self, other: &Self) -> bool {
        (&self.method, &self.path, &self.headers, &self.body)
            == (&other.method, &other.path, &other.headers, &other.body)
    }

    fn default_content_type(self, content_type: &str) -> Self {
        let has_type = self.headers.iter().any(|(name, _)| name == CONTENT_TYPE);
        if has_type { self } else { self.header(CONTENT_TYPE, content_type) }
    }

    /// Reports each header and each parameter of the query or the form whose name says that it is a secret.
    pub(crate) fn report_secrets(&self, built: &reqwest::Request) {
        let can_be_secret = |name: &str| !self.not_secret.iter().any(|harmless| harmless.eq_ignore_ascii_case(name));
        let is_secret_parameter = |name: &str, value: &str| is_secret_parameter(name, value) && can_be_secret(name);
        for (name, _) in self.headers.iter().filter(|(name, _)| is_secret(name) && can_be_secret(name)) {
            Mistake::SecretInHeader
                .report(format_args!("the header {} would be stored with the pending call", redacted_name(name)));
        }
        for (name, _) in built.url().query_pairs().filter(|(name, value)| is_secret_parameter(name, value)) {
            let name = redacted_name(&name);
            Mistake::SecretInQuery
                .report(format_args!("the parameter {name} of a query would be stored with the pending call"));
        }

        let is_form =
            |(name, value): &(String, String)| name == CONTENT_TYPE && value.to_ascii_lowercase().contains(FORM);
        let form = if self.headers.iter().any(is_form) { self.body.as_slice() } else { &[] };
        let fields: Vec<(String, String)> = serde_urlencoded::from_bytes(form).unwrap_or_default();
        // A client can have chosen the key in a name such as `metadata[token]`.
        for (name, _) in fields.iter().filter(|(name, value)| !name.contains('[') && is_secret_parameter(name, value)) {
            Mistake::SecretInQuery.report(format_args!(
                "the parameter {} of a form would be stored with the pending call. If the provider takes it only in the form, \
                 send that in the closure of a ClientCall",
                redacted_name(name)
            ));
        }
    }

    /// Holds the input of a call through a client. The empty path keeps every release from sending it over HTTP.
    pub(super) fn through_client(input: Vec<u8>) -> Self {
        Self::post("").body(input)
    }

    pub(super) fn is_through_client(&self) -> bool {
        self.path.is_empty()
    }

    pub(super) fn check_body(&self) -> Result<(), String> {
        if self.body.len() > MAX_BODY {
            let bytes = self.body.len();
            return Err(format!(
                "the request body has {bytes} bytes, but the limit is {MAX_BODY}; send a reference instead"
            ));
        }
        Ok(())
    }

    /// Builds the request for the provider at `base`, or returns what is wrong with it, without payload.
    pub(crate) fn build(&self, base: &Url) -> Result<reqwest::Request, String> {
        if let Some(problem) = self.invalid_path {
            return Err(problem.to_owned());
        }
        // Credentials are sent with the request, so the path must not change the host. A leading slash prevents that.
        let url = Some(&self.path).filter(|path| path.starts_with('/'));
        // A `#` comes from a key such as `ORDER#7`. As the start of a fragment, it would cut the path.
        let url = url.map(|path| path.replace('#', "%23"));
        let url = url.and_then(|path| Url::parse(&format!("{}{path}", base.as_str().trim_end_matches('/'))).ok());
        let url = url.ok_or(
            "the path of the request is invalid; it must begin with a slash; to call a webhook's whole URL, use a \
             ClientCall, as in docs/how-to/http-calls.md#post-to-a-webhook",
        )?;
        let head = self.headers.iter().fold(self.path.len(), |sum, (name, value)| sum + name.len() + value.len());
        if head > MAX_HEAD {
            return Err(format!("path and headers of the request have {head} bytes, but the limit is {MAX_HEAD}"));
        }
        self.check_body()?;
        let mut request = reqwest::Request::new(self.method.clone(), url);
        for (name, value) in &self.headers {
            if RESERVED_HEADERS.contains(&name.as_str()) {
                return Err(format!("the request cannot have the header {name:?}, because requests are stored"));
            }
            let name = HeaderName::try_from(name).map_err(|_| "the name of a request header is invalid")?;
            // The conversions from a string accept only ASCII.
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| format!("the value of request header {name} is invalid"))?;
            request.headers_mut().append(name, value);
        }
        *request.body_mut() = Some(self.body.clone().into());
        Ok(request)
    }
}

/// Encodes the pairs of a query or a form, which `part` names.
fn encode_pairs<T: Serialize + ?Sized>(part: &str, pairs: &T) -> Result<String, HandlerError> {
    // The error of serde_urlencoded can quote the data.
    let encoded = serde_urlencoded::to_string(pairs).ok().filter(|_| inspect::check_finite(&pairs).is_ok());
    encoded.ok_or_else(|| {
        HandlerError::permanent(format!(
            "the {part} of the request cannot be encoded; pass a list of pairs, a map or a struct, whose values are \
             strings, finite numbers or booleans; give a nested value a pair of its own, such as (\"metadata[plan]\", \"pro\")"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(request: &Request) -> Result<reqwest::Request, String> {
        request.build(&Url::parse("https://pay.example/v1/").unwrap())
    }

    #[test]
    fn the_path_follows_the_url_of_the_provider() {
        let built = build(&Request::post("/captures?x=1").header("X-Trace", "a b")).unwrap();
        assert_eq!(built.url().as_str(), "https://pay.example/v1/captures?x=1");
        assert_eq!(built.headers()["x-trace"], "a b");
    }

    #[test]
    fn a_request_cannot_leave_the_host_of_the_provider() {
        let base = Url::parse("https://pay.example").unwrap();
        for path in ["", "@other.example/", ".other.example/", ":444/", "\\@other.example/", "https://other.example/"] {
            assert!(Request::post(path).build(&base).is_err(), "{path}");
        }
        for path in ["//other.example/", "/\\other.example/", "/@other.example/", "/../../other.example"] {
            assert_eq!(Request::post(path).build(&base).unwrap().url().host_str(), Some("pay.example"), "{path}");
        }
    }

    #[test]
    fn invalid_requests_are_rejected_without_their_payload() {
        let post = || Request::post("/captures");
        for request in [
            post().header("Authorization", "Bearer secret"),
            post().header("Idempotency-Key", "secret"),
            post().header("two words", "secret"),
            post().header("x", "secret\r\ntwo: 2"),
            post().header("x", "y".repeat(MAX_HEAD)),
            post().body(vec![0; MAX_BODY + 1]),
        ] {
            let error = build(&request).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn debug_output_has_no_payload() {
        let request = Request::post("/secret").header("x-a", "secret").body("secret");
        assert!(!format!("{request:?}").contains("secret"));
    }
}
