//! Data in the path, the query and the form of a request.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex};

use fastrand::Rng;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::event::Message;
use oncebox::http::{HttpCall, Method, Provider, Request, Response};
use oncebox::operations::Resolution;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Scenario, ScriptedTransport, SqsMessage};
use oncebox_tests::{Capture, Paid};
use reqwest::Url;
use serde::{Serialize, Serializer, ser};
use serde_json::json;

use crate::consumer::{KEY_LIFETIME, SECRET, provider};
use crate::results::{paid, pending_calls, resolve};

/// Texts that mean something in a URL, or that a URL parser changes.
const PIECES: [&str; 24] = [
    "", ".", "..", "%2e", "%2E%2e", "%2F", "%", "/", "\\", "?", "#", "&", "=", "+", ";", ":", "@", "'", " ", "\t",
    "\n", "\0", "ü", "a",
];

/// Returns a consumer that makes a call from the account of each event.
fn given(call: impl Fn(&str) -> HttpCall + Send + Sync + 'static) -> (Scenario<Consumer>, ScriptedTransport) {
    let transport = ScriptedTransport::default();
    let call = Arc::new(call);
    let handler = move |event: Message<Paid>| ready(Ok::<_, HandlerError>(call(&event.account)));
    let scenario = Given::new().strict().consumer(|kit| {
        let consumer = Consumer::new("search", kit.database()).inbox("inbox").quarantine("quarantine");
        consumer.http(provider("https://search.test/v1", transport.clone())).on(handler).build()
    });
    (scenario, transport)
}

fn call(request: Request) -> HttpCall {
    HttpCall::idempotent(request, KEY_LIFETIME)
}

fn event(text: &str) -> SqsMessage {
    SqsMessage::json("Paid", &json!({ "account": text }).to_string())
}

fn texts() -> impl Iterator<Item = String> {
    let random = (0..300).map(|seed| {
        let mut rng = Rng::with_seed(seed);
        let length = rng.usize(1..6);
        let piece = |_| if rng.u8(..4) == 0 { rng.char(..).into() } else { rng.choice(PIECES).unwrap().to_owned() };
        (0..length).map(piece).collect::<String>()
    });
    let paths = ["../users/7", "7/..", "a/./b", "..\\users", "https://shop.test/a..b/", "/.../"];
    PIECES.into_iter().chain(paths).map(String::from).chain(random)
}

/// Returns whether a server that decodes slashes would drop the text, or a part of the path.
fn names_another_resource(text: &str) -> bool {
    let path = format!("/{}/", text.replace('\\', "/"));
    text.is_empty() || path.contains("/./") || path.contains("/../")
}

fn decode_pairs(encoded: &str) -> Vec<(String, String)> {
    Url::parse(&format!("https://search.test/?{encoded}")).unwrap().query_pairs().into_owned().collect()
}

#[test]
fn any_text_arrives_as_one_segment_or_is_refused_before_it_is_stored() {
    for text in texts() {
        let (scenario, provider) = given(|text| call(Request::post("/docs?v=1").segment(text).segment("publish")));
        let scenario = scenario.when(event(&text));
        if names_another_resource(&text) {
            let scenario = scenario.then_quarantined(Reason::Permanent, "would name another resource");
            assert!(!scenario.quarantined()[0].detail.contains(".."));
            assert!(provider.requests().is_empty() && scenario.kit().memory().stream("pending-calls").is_empty());
        } else {
            scenario.then_applied();
            let url = provider.requests()[0].url().clone();
            let segments = url.path_segments().unwrap().map(|segment| decode_pairs(segment).remove(0).0);
            assert_eq!(Vec::from_iter(segments), ["v1", "docs", &text, "publish"]);
            // Unlike a query, a path has no plus for a space.
            assert!(!url.path().contains('+') && url.query() == Some("v=1"), "{url}");
        }
    }
}

#[test]
fn a_suffix_follows_any_segment_and_hides_no_refused_one() {
    for suffix in ["/", ":append", ".json", "/$ref", ".", ""] {
        for text in PIECES {
            let (scenario, provider) = given(move |text| call(Request::post("/docs?v=1").segment(text).suffix(suffix)));
            let scenario = scenario.when(event(text));
            if names_another_resource(text) {
                let scenario = scenario.then_quarantined(Reason::Permanent, "would name another resource");
                assert!(provider.requests().is_empty() && scenario.kit().memory().stream("pending-calls").is_empty());
            } else {
                let url = provider.requests()[0].url().clone();
                let segment = url.path().strip_prefix("/v1/docs/").and_then(|rest| rest.strip_suffix(suffix));
                assert_eq!((&*decode_pairs(segment.unwrap())[0].0, url.query()), (text, Some("v=1")));
            }
        }
    }
}

#[test]
fn a_suffix_that_would_end_the_path_is_refused_with_its_own_cause() {
    for suffix in ["?x=1", "/#top"] {
        let (scenario, provider) = given(move |text| call(Request::post("/docs").segment(text).suffix(suffix)));
        let scenario = scenario.when(event("7")).then_quarantined(Reason::Permanent, "remove it from .suffix(…)");
        assert!(provider.requests().is_empty() && scenario.kit().memory().stream("pending-calls").is_empty());
    }
}

#[test]
fn a_header_can_have_any_text_without_control_characters() {
    for (text, is_sent) in [("Paket für Zoë", true), ("荷物 📦", true), ("ü\r\nx: 1", false), ("\0", false)] {
        let (scenario, provider) = given(|text| call(Request::post("/push").header("title", text)));
        provider.on_send(Response::new(503, ""));
        let scenario = scenario.when(event(text));
        if is_sent {
            scenario.then_transient("503").retried().then_applied();
        } else {
            scenario.then_quarantined(Reason::Permanent, "header title is invalid");
        }
        let sent = Vec::from_iter(provider.requests().iter().map(|request| request.headers()["title"].clone()));
        assert_eq!(sent, vec![text; if is_sent { 2 } else { 0 }]);
    }
}

#[test]
fn any_text_arrives_unchanged_in_a_query_and_in_a_form() {
    for text in texts() {
        let (scenario, provider) =
            given(|text| call(Request::post("/docs").query(&[(text, text)]).unwrap().form(&[(text, text)]).unwrap()));
        scenario.when(event(&text)).then_applied();
        let request = provider.requests().remove(0);
        let form = str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap();
        for encoded in [request.url().query().unwrap(), form] {
            assert_eq!(decode_pairs(encoded), [(text.clone(), text.clone())]);
        }
        assert_eq!(request.url().path(), "/v1/docs");
        assert_eq!(request.headers()["content-type"], "application/x-www-form-urlencoded");
    }
}

#[test]
fn segments_and_pairs_extend_what_was_written_by_hand() {
    for (path, expected) in
        [("", "/7?n=1"), ("/", "/7?n=1"), ("/a/", "/a/7?n=1"), ("/a?", "/a/7?n=1"), ("/a?b=/?", "/a/7?b=/?&n=1")]
    {
        let request = Request::post(path).query(&BTreeMap::from([("n", 1)])).unwrap().segment(7);
        assert_eq!(request.query(&[("absent", None::<u8>)]).unwrap(), Request::post(expected), "{path}");
    }
    let typed = || Request::post("/").header("Content-Type", "text/plain");
    assert_eq!(typed().form(&[("a", true)]).unwrap(), typed().body("a=true"));
}

#[test]
fn no_error_quotes_a_value() {
    struct Quoting;
    impl Serialize for Quoting {
        fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
            Err(ser::Error::custom(SECRET))
        }
    }
    fn assert_refused(pairs: impl Serialize) {
        for error in [Request::post("/").query(&pairs), Request::post("/").form(&pairs)].map(Result::unwrap_err) {
            assert!(error.is_permanent() && !format!("{error} {error:?}").contains(SECRET), "{error}");
        }
    }
    assert_refused([("a", Quoting)]);
    assert_refused([(SECRET, f64::NAN)]);
    assert_refused(json!({ SECRET: [SECRET] }));
    assert_refused(SECRET);

    let (scenario, provider) = given(|text| call(Request::post("/").segment(text)));
    let scenario = scenario.when(event(&SECRET.repeat(3000))).then_quarantined(Reason::Permanent, "the limit is");
    assert!(!scenario.quarantined()[0].detail.contains(SECRET) && provider.requests().is_empty());
}

/// Leaves a call pending whose path was written by hand, and retries it with a handler that uses `segment`.
fn move_to_segment(id: &'static str, name: Option<&'static str>) -> (Scenario<Consumer>, ScriptedTransport) {
    let by_hand = Mutex::new(Some(Request::with_encoded_path(Method::POST, format!("/docs/{id}"))));
    let (scenario, provider) = given(move |_| {
        let request = by_hand.lock().unwrap().take().unwrap_or_else(|| Request::post("/docs").segment(id));
        name.into_iter().fold(call(request), HttpCall::operation)
    });
    provider.on_send(Response::new(503, ""));
    (scenario.when(&paid()).then_transient("503").retried(), provider)
}

#[test]
fn a_pending_call_continues_after_a_move_to_segment_if_only_its_encoding_changes_or_its_name_stays() {
    let unnamed = ["Az09-._~", "ann+shop@example.com", "ORDER#7 ü", "100%"].map(|id| (id, None));
    for (id, name) in unnamed.into_iter().chain([("a/b", Some("save"))]) {
        let (log, _guard) = Capture::start("warn");
        let (scenario, provider) = move_to_segment(id, name);
        scenario.then_applied();
        let [first, second] = provider.requests().try_into().unwrap();
        assert_eq!((first.url(), first.headers()), (second.url(), second.headers()));
        assert_eq!(log.text().contains("has built another request"), id != "Az09-._~");
    }
}

#[test]
fn a_pending_call_is_unknown_if_segment_changes_its_path() {
    let (scenario, provider) = move_to_segment("faq?", None);
    let scenario = scenario.then_quarantined(Reason::Unknown, "another method or path");
    resolve(&scenario, Resolution::NotExecuted).unwrap();
    scenario.republished().then_applied();
    let requests = provider.requests();
    assert_eq!(
        Vec::from_iter(requests.iter().map(|request| request.url().path())),
        ["/v1/docs/faq", "/v1/docs/faq%3F"]
    );
}

#[test]
fn a_pending_call_whose_id_has_named_another_resource_is_not_sent_again() {
    for id in ["%2e%2e/users/7", "a/b", "a%2Fb"] {
        let (scenario, provider) = move_to_segment(id, None);
        scenario.then_quarantined(Reason::Unknown, "another method or path");
        assert_eq!(provider.requests().len(), 1, "{id}");
    }
}

#[test]
fn a_refused_segment_does_not_hide_that_an_earlier_request_was_sent() {
    for (id, name) in [("..", None), ("..", Some("save")), ("../users/7", None)] {
        let (scenario, provider) = move_to_segment(id, name);
        let scenario = scenario.then_quarantined(Reason::Unknown, "an earlier delivery may have sent the request");
        assert_eq!((pending_calls(&scenario), provider.requests().len()), (1, 1));
    }
}

#[test]
fn the_errors_for_a_whole_url_name_the_recipe() {
    const RECIPE: &str = "ClientCall, as in docs/how-to/http-calls.md#post-to-a-webhook";
    given(|_| call(Request::post(""))).0.when(&paid()).then_quarantined(Reason::Permanent, RECIPE);
    let with_query =
        Provider::new("pending-calls", "https://chat.test/hook?key=1", Arc::new(ScriptedTransport::default()));
    assert!(with_query.unwrap_err().contains(RECIPE));
}
