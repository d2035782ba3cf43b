//! A repeat gets the first response exactly if it is the same request, as `Commit::identified_by` defines that.
//!
//! The test draws what a request means, and then one of the many ways to write it. Two requests are the same if their meanings
//! are equal.

use std::collections::{BTreeMap, BTreeSet};

use axum::Router;
use axum::response::Response;
use fastrand::Rng;
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use serde_json::{Value, json};

use crate::shop::{Api, invoke, with_routes};

/// Texts that a careless encoding confuses.
const TEXTS: [&str; 11] = ["1", "9", "1,9", "a b", "a+b", "a%20b", "a/b", "a", "b", "ü", "1&a=9"];

/// The spellings of one number are in one list.
const NUMBERS: [&[&str]; 6] = [
    &["2", "2.0", "0.2e1"],
    &["2.5", "2.50", "25E-1"],
    &["0.1", "1e-1"],
    &["0.10000000000000000001"],
    &["123456789012345678901234567890"],
    &["123456789012345678901234567891"],
];

const BYTES: [&[u8]; 9] = [b"", b" ", b"null", b"1.1", b"1.10", b"a=1&b=2", b"b=2&a=1", b"\xff", b"\xfe"];

#[derive(Debug, Clone, PartialEq)]
struct Meaning {
    method: &'static str,
    segments: Vec<&'static str>,
    /// Whether the path also has escapes for letters, with which axum chooses another route.
    is_escaped: bool,
    query: BTreeMap<&'static str, Vec<&'static str>>,
    body: Body,
}

#[derive(Debug, Clone, PartialEq)]
enum Body {
    Object(BTreeMap<&'static str, Member>),
    Bytes(&'static [u8]),
    Parts(Vec<&'static str>),
}

#[derive(Debug, Clone, PartialEq)]
enum Member {
    Text(&'static str),
    Numbers(Vec<&'static [&'static str]>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Gateway {
    Rest,
    HttpApi1,
    HttpApi2,
    FunctionUrl,
}

const GATEWAYS: [Gateway; 4] = [Gateway::Rest, Gateway::HttpApi1, Gateway::HttpApi2, Gateway::FunctionUrl];

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.usize(..all.len())]
}

fn several<T: Copy>(rng: &mut Rng, all: &[T]) -> Vec<T> {
    (0..rng.usize(1..=2)).map(|_| pick(rng, all)).collect()
}

impl Meaning {
    fn draw(rng: &mut Rng) -> Self {
        let query = (0..rng.usize(..3)).map(|_| (pick(rng, &["a", "b", "a b"]), several(rng, &TEXTS))).collect();
        let member = |rng: &mut Rng| {
            if rng.bool() { Member::Text(pick(rng, &TEXTS)) } else { Member::Numbers(several(rng, &NUMBERS)) }
        };
        let body = match rng.u8(..4) {
            0 => Body::Bytes(pick(rng, &BYTES)),
            1 => Body::Parts(several(rng, &TEXTS)),
            _ => Body::Object((0..rng.usize(..4)).map(|_| (pick(rng, &TEXTS), member(rng))).collect()),
        };
        Self {
            method: pick(rng, &["POST", "PUT"]),
            segments: several(rng, &TEXTS),
            is_escaped: rng.u8(..4) == 0,
            query,
            body,
        }
    }

    /// Returns a meaning that differs in at most one small part.
    fn neighbour(&self, rng: &mut Rng) -> Self {
        let (mut near, other) = (self.clone(), Self::draw(rng));
        match rng.u8(..10) {
            0 => near.method = other.method,
            1 => change(rng, &mut near.segments),
            2 => near.query = other.query,
            3 | 4 => near.query.values_mut().take(1).for_each(|values| change(rng, values)),
            5 => near.body = other.body,
            6 => near.is_escaped = !near.is_escaped,
            _ => match &mut near.body {
                Body::Bytes(bytes) => *bytes = next_to(&BYTES, bytes),
                Body::Parts(parts) => change(rng, parts),
                Body::Object(members) => members.values_mut().take(1).for_each(|member| match member {
                    Member::Text(text) => *text = next_to(&TEXTS, text),
                    Member::Numbers(numbers) => numbers[0] = next_to(&NUMBERS, &numbers[0]),
                }),
            },
        }
        near
    }

    /// Returns the path with the escapes that it needs, and with those of the bytes that `is_escaped` selects.
    fn path(&self, is_escaped: impl Fn(u8) -> bool) -> String {
        let byte = |byte: u8| match byte {
            b'%' => "%25".to_owned(),
            _ if byte.is_ascii_graphic() && !is_escaped(byte) => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        };
        self.segments.iter().map(|segment| format!("/{}", segment.bytes().map(byte).collect::<String>())).collect()
    }

    fn sent_path(&self) -> String {
        self.path(|byte| self.is_escaped || byte == b'/')
    }

    /// Returns what is compared. An HTTP API decodes the path, so a route sees only the escapes that it needs.
    fn behind(&self, gateway: Gateway) -> (String, Self) {
        let decodes = matches!(gateway, Gateway::HttpApi1 | Gateway::HttpApi2);
        let path = if decodes { self.path(|_| false) } else { self.sent_path() };
        (path, Self { segments: Vec::new(), is_escaped: false, ..self.clone() })
    }

    /// Writes the request in one of its spellings, as the Lambda event of `gateway`.
    fn event(&self, rng: &mut Rng, gateway: Gateway) -> Value {
        let path = self.sent_path();
        let (mut left, mut pairs) = (Vec::from_iter(self.query.clone()), Vec::new());
        while !left.is_empty() {
            let at = rng.usize(..left.len());
            let (name, value) = (left[at].0, left[at].1.remove(0));
            let space = pick(rng, &["+", "%20"]);
            pairs.push(format!("{}={}", encoded(rng, name, space), encoded(rng, value, space)));
            left.retain(|(_, values)| !values.is_empty());
        }
        let has_stage = matches!(gateway, Gateway::HttpApi1 | Gateway::HttpApi2) && rng.bool();
        let target = format!("{}{path}?{}", if has_stage { "/prod" } else { "" }, pairs.join("&"));
        let (content_type, body) = self.body.written(rng);
        let request = HttpRequest::new(self.method, target).key("k").body(&content_type, body);
        let request = request.header("user-agent", rng.u8(..).to_string());
        let mut event = match gateway {
            Gateway::Rest => json!(request.rest_api()),
            Gateway::HttpApi1 => {
                let mut event = json!(request.clone().rest_api());
                (event["version"], event["path"]) = ("1.0".into(), json!(request)["rawPath"].take());
                event
            }
            Gateway::HttpApi2 => json!(request),
            Gateway::FunctionUrl => json!(request.function_url()),
        };
        if has_stage {
            event["requestContext"]["stage"] = "prod".into();
        }
        event
    }
}

/// Returns the value beside `value`, which is the one that is most like it.
fn next_to<T: Copy + PartialEq>(all: &[T], value: &T) -> T {
    all[(all.iter().position(|each| each == value).unwrap() ^ 1) % all.len()]
}

fn change(rng: &mut Rng, texts: &mut Vec<&'static str>) {
    match (rng.u8(..3), texts[0]) {
        (_, "1,9") => drop(texts.splice(..1, ["1", "9"])),
        (_, "a/b") => drop(texts.splice(..1, ["a", "b"])),
        (0, _) => texts.reverse(),
        (1, _) => texts.insert(0, pick(rng, &TEXTS)),
        _ => texts[0] = pick(rng, &TEXTS),
    }
}

fn encoded(rng: &mut Rng, text: &str, space: &str) -> String {
    let byte = |byte: u8| match byte {
        b' ' => space.to_owned(),
        b'a'..=b'z' | b'0'..=b'9' | b',' if rng.u8(..4) > 0 => char::from(byte).to_string(),
        _ if rng.bool() => format!("%{byte:02x}"),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

fn quoted(rng: &mut Rng, text: &str) -> String {
    let char = |char: char| if rng.bool() { char.to_string() } else { format!("\\u{:04x}", u32::from(char)) };
    format!("\"{}\"", text.chars().map(char).collect::<String>())
}

impl Body {
    fn written(&self, rng: &mut Rng) -> (String, Vec<u8>) {
        let content_type = pick(rng, &["application/json", "text/plain"]).to_owned();
        match self {
            Self::Bytes(bytes) => (content_type, bytes.to_vec()),
            Self::Object(members) => {
                let mut written = Vec::new();
                for (name, member) in members {
                    let value = match member {
                        Member::Text(text) => quoted(rng, text),
                        Member::Numbers(numbers) => {
                            format!("[{}]", Vec::from_iter(numbers.iter().map(|each| pick(rng, each))).join(" ,"))
                        }
                    };
                    written.push(format!("{}:{}{value}", quoted(rng, name), pick(rng, &["", "\r\n\t"])));
                }
                rng.shuffle(&mut written);
                (content_type, format!("{}{{{}}}", pick(rng, &["", " ", "\u{feff}"]), written.join(",")).into())
            }
            Self::Parts(parts) => {
                let boundary = format!("----Form{}", rng.u32(..));
                let part =
                    |text| format!("--{boundary}\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n{text}\r\n");
                let body = format!("{}--{boundary}--\r\n", parts.iter().map(part).collect::<String>());
                let parameter = pick(rng, &["; boundary=@", ";charset=utf-8; Boundary=\"@\""]).replace('@', &boundary);
                (format!("multipart/form-data{parameter}"), body.into())
            }
        }
    }
}

async fn new_id(commit: Commit) -> Response {
    commit.run(async |_| Ok((Transaction::new(), commit.new_id()))).await
}

fn router() -> Api<()> {
    with_routes(Router::new().fallback(new_id))
}

#[test]
fn slow_a_router_answers_a_repeat_exactly_if_it_is_the_same_request() {
    let mut seen = BTreeSet::new();
    for seed in 0..oncebox_tests::case(600, 2_000) {
        let rng = &mut Rng::with_seed(seed);
        let first = Meaning::draw(rng);
        let second = if rng.u8(..3) == 0 { first.clone() } else { first.neighbour(rng) };
        let one = pick(rng, &GATEWAYS);
        let other = if rng.bool() { one } else { pick(rng, &GATEWAYS) };
        let events = [first.event(rng, one), second.event(rng, other)];
        let [stored, repeated] = invoke(router(), events.clone());
        let is_same = first.behind(one) == second.behind(other);
        let case = format!("seed {seed}:\n{}\n{}\n{stored}\n{repeated}", events[0], events[1]);
        assert!(stored["statusCode"].as_u64() < Some(300), "{case}");
        assert_eq!(repeated["statusCode"], if is_same { stored["statusCode"].clone() } else { 422.into() }, "{case}");
        assert_eq!(repeated["body"] == stored["body"], is_same, "{case}");
        seen.insert((one, other, is_same));
    }
    assert_eq!(seen.len(), GATEWAYS.len() * GATEWAYS.len() * 2, "each pair of gateways has both answers");
}

#[test]
fn every_value_of_a_parameter_and_of_a_member_counts() {
    let post =
        |target, body: &str| json!(HttpRequest::new("POST", target).key("k").body("text/plain", body).rest_api());
    for events in [
        [post("/?id=1&id=9", ""), post("/?id=2&id=9", "")],
        [post("/", r#"{"id":1,"id":9}"#), post("/", r#"{"id":2,"id":9}"#)],
        ["/?id=%FE", "/?id=%FF"].map(|target| json!(HttpRequest::new("POST", target).key("k"))),
    ] {
        assert_eq!(invoke(router(), events).map(|response| response["statusCode"].clone()), [200, 422]);
    }
}

/// Requests, and the `content_hash` that the release 24ee5f33 has stored for each.
fn released_hashes() -> [(HttpRequest, &'static str); 4] {
    let json = || HttpRequest::new("POST", "/a%40b?id=1&id=9").key("k").body("application/json", r#"{"b":2.50,"a":1}"#);
    let form = HttpRequest::new("PUT", "/").key("k").body("multipart/form-data; boundary=x", "--x\r\n\r\n1\r\n--x--");
    [
        (json(), "2fda0782f394436a18ce8e9a052bfbaccba9f207ef7194b7dfb809c1b3c95719"),
        (json().rest_api(), "90a14d204fe1e645dbdbf4bbcfd78a98f54026f33909a2447ae79a44405b44ae"),
        (json().function_url(), "563c6f6abeed3e84f38531fe3d13cad28242175643de3b7c9705d25e174c706b"),
        (form, "9f336a2ff8a3717088df3953564d7d9aa2246bb029ff34504db9c87eb64cc283"),
    ]
}

#[test]
fn a_row_of_format_5_answers_its_repeat() {
    for (request, hash) in released_hashes() {
        let api = router();
        let row = json!({
            "pk": "shop#anonymous#k", "content_hash": hash, "processed_at": 1, "expires_at": 4_000_000_000_u64,
            "response": "first", "response_head": r#"{"status":202,"headers":[]}"#,
        });
        api.kit().memory().put_value("inbox", row);
        let api = api.when_requested(request.clone()).then_status(202).then_nothing_written();
        assert_eq!(api.body(), "first");
        api.when_requested(request.json("another")).then_status(422);
    }
}
