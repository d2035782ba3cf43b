//! The path and the query of a request, which each gateway sends in its own way.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value};

use super::request::is_from_http_api;

/// What a URI cannot have in its query.
pub(super) const QUERY: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>');
const PATH: &AsciiSet = &QUERY.add(b'?').add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');
const DECODED_PATH: &AsciiSet = &PATH.add(b'%');

/// The decoded name and value of a parameter in the query.
pub(super) type Parameter = (Vec<u8>, Vec<u8>);

/// The path and the query of a request.
#[derive(Clone)]
pub(super) struct RequestTarget {
    /// The path that a route sees: encoded once, and without stage and base path.
    pub(super) path: String,
    pub(super) query: Vec<Parameter>,
    /// The path in the Lambda event.
    pub(super) sent_path: Value,
    /// The `queryStringParameters` of the Lambda event: `null`, or an object with one string for each name.
    pub(super) sent_query: Value,
}

impl RequestTarget {
    pub(super) fn of(event: &Value) -> Self {
        Self {
            path: route_path(event, &encoded_path(event)).to_owned(),
            query: query(event),
            sent_path: sent_path(event).clone(),
            sent_query: event["queryStringParameters"].clone(),
        }
    }

    /// Returns the target of a request that has come without a gateway, as if an HTTP API had sent it.
    pub(super) fn of_uri(uri: &axum::http::Uri) -> Self {
        let query = parse_query(uri.query().unwrap_or_default());
        let mut lists = std::collections::BTreeMap::<_, Vec<_>>::new();
        for (name, value) in &query {
            lists.entry(String::from_utf8_lossy(name)).or_default().push(String::from_utf8_lossy(value));
        }
        let joined: Value = lists.into_iter().map(|(name, values)| (name, values.join(","))).collect();
        let sent_query = if query.is_empty() { Value::Null } else { joined };
        let sent_path = percent_decode_str(uri.path()).decode_utf8_lossy().into();
        Self { path: uri.path().to_owned(), query, sent_path, sent_query }
    }
}

fn sent_path(event: &Value) -> &Value {
    event.get("rawPath").unwrap_or(&event["path"])
}

/// Returns every parameter. `queryStringParameters` is the last choice, because it joins or drops the values of a repeated name.
fn query(event: &Value) -> Vec<Parameter> {
    if let Some(query) = event["rawQueryString"].as_str().filter(|query| !query.is_empty()) {
        return parse_query(query);
    }
    let object = |name: &str| event.get(name).and_then(Value::as_object).filter(|object| !object.is_empty());
    let lists = object("multiValueQueryStringParameters").or_else(|| object("queryStringParameters"));
    let mut query = Vec::new();
    for (name, values) in lists.into_iter().flatten() {
        let values = values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice);
        query.extend(values.iter().map(|value| (name.as_bytes().to_vec(), value.as_str().unwrap_or_default().into())));
    }
    query
}

fn parse_query(query: &str) -> Vec<Parameter> {
    let decode = |text: &str| -> Vec<u8> { percent_decode_str(&text.replace('+', " ")).collect() };
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (decode(name), decode(value))).collect()
}

/// Returns the whole path, encoded once.
pub(super) fn encoded_path(event: &Value) -> String {
    let path = sent_path(event).as_str().unwrap_or("/");
    // An emulator can leave the path of an HTTP API encoded, and decode only its parameters.
    let mut parameters =
        event["pathParameters"].as_object().into_iter().flat_map(Map::values).filter_map(Value::as_str);
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let is_decoded = is_from_http_api(event) && !parameters.any(|each| !path.contains(each) && decoded.contains(each));
    let path = path.strip_prefix('/').unwrap_or(path);
    format!("/{}", utf8_percent_encode(path, if is_decoded { DECODED_PATH } else { PATH }))
}

/// Removes the base path of a custom domain, which only format 1.0 has, or the named stage of an HTTP API.
fn route_path<'a>(event: &Value, path: &'a str) -> &'a str {
    let in_stage = || {
        // The gateway never adds `$default` to a path. Removing it would lead to a route whose authorizer has not run.
        let stage = event.pointer("/requestContext/stage")?.as_str().filter(|stage| *stage != "$default")?;
        let rest = path.strip_prefix('/')?.strip_prefix(stage)?;
        if rest.is_empty() { Some("/") } else { rest.starts_with('/').then_some(rest) }
    };
    in_base_path(event, path).or_else(|| in_stage().filter(|_| sends_stage(event))).unwrap_or(path)
}

/// Returns whether the path begins with the stage. Anywhere else, a segment with the stage's name is the client's, and removing it
/// would lead to a route whose authorizer has not run.
fn sends_stage(event: &Value) -> bool {
    let text = |pointer: &str| event.pointer(pointer).and_then(Value::as_str);
    // In format 1.0, the context has the path that the client has called. Only at the API's own domain does that have the stage.
    let is_as_called = |called| {
        let decoded = |path| percent_decode_str(path).decode_utf8_lossy();
        text("/path").is_some_and(|path| decoded(path) == decoded(called))
    };
    let has_own_domain = text("/requestContext/domainName").is_none_or(|domain| domain.contains(".execute-api."));
    let is_format_2 = event.get("rawPath").is_some();
    is_from_http_api(event)
        && (is_format_2 || (has_own_domain && text("/requestContext/path").is_none_or(is_as_called)))
}

/// Returns the end of the path that the gateway has matched with its `resource`, if something comes before that.
fn in_base_path<'a>(event: &Value, path: &'a str) -> Option<&'a str> {
    let text = |pointer: &str| event.pointer(pointer).and_then(Value::as_str);
    let resource = text("/resource").filter(|resource| resource.starts_with('/'))?;
    if resource == "/" {
        // Every path ends with the root, also in an event of which somebody has edited only the path.
        return text("/requestContext/domainName").filter(|domain| !domain.contains(".execute-api.")).map(|_| "/");
    }
    let segment = |segment: &str| match segment.strip_prefix('{') {
        Some(name) => text(&format!("/pathParameters/{}", name.trim_end_matches(['+', '}']))).map(str::to_owned),
        None => Some(segment.to_owned()),
    };
    let matched = resource.split('/').map(segment).collect::<Option<Vec<_>>>()?.join("/");
    // The gateway ignores a slash at the end.
    let (matched, trimmed) = (matched.trim_end_matches('/'), path.trim_end_matches('/'));
    let base = |set| trimmed.strip_suffix(&utf8_percent_encode(matched, set).to_string());
    let base = base(PATH).or_else(|| base(DECODED_PATH)).filter(|base| !base.is_empty() && !matched.is_empty())?;
    path.get(base.len()..)
}
