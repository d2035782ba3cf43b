//! The hashes of a request stay those that 0.2.0 has stored. `test_stored.py` also runs this test with the newest release.

use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest};
use serde_json::Value;

const KEYS: [&str; 14] =
    ["", "a", "a", "\\u0061", "a ", "a!", "ab", "b", "\\\"", "\\\\", "\\n", "ü", "\\ud83d\\ude00", "\u{ffff}"];
const PASSWORDS: [&str; 3] = ["password", "PIN", "pass\\u0077ord"];
const VALUES: &str = r#"null true false 0 -0 -0.0 7 -7 2.50 1e2 1E15 -1e-7 1e21 0.1e1 999999999999999999 18446744073709551615
    18446744073709551616 -9223372036854775809 0.30000000000000004 "" "x" "\/\u00fc\t\u001f" "\\" "\\\"" "{[,:]}" {} []
    "a_text_that_is_longer_than_the_hash_of_an_object""#;
/// What is JSON but no `Value`, and what is no JSON.
const ODD_VALUES: [&str; 6] = ["1e999", r#""\ud800""#, r#"{"\udc00":1}"#, "01", "[1,]", "\"\n\""];

/// A generator whose numbers no update of a dependency changes.
struct Dice(u64);

impl Dice {
    fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % count
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn json(&mut self, depth: usize) -> String {
        let (count, space) = (self.below(5), self.pick(&["", "", " ", "\r\n\t"]));
        match self.below(4) {
            _ if self.below(150) == 0 => self.pick(&ODD_VALUES).to_owned(),
            0 if depth > 0 => format!("[{}]", Vec::from_iter((0..count).map(|_| self.json(depth - 1))).join(",")),
            1 | 2 if depth > 0 => {
                let member = |_| {
                    let key = if self.below(20) == 0 { self.pick(&PASSWORDS) } else { self.pick(&KEYS) };
                    format!("{space}\"{key}\"{space}:{space}{}", self.json(depth - 1))
                };
                format!("{{{}{space}}}", Vec::from_iter((0..count).map(member)).join(","))
            }
            _ => self.pick(&Vec::from_iter(VALUES.split_whitespace())).to_owned(),
        }
    }

    fn joined(&mut self, parts: &[&str], separator: &str) -> String {
        Vec::from_iter((0..self.below(9)).map(|_| self.pick(parts))).join(separator)
    }

    fn request(&mut self) -> HttpRequest {
        let fields = ["", "a=1", "b", "password=x", "pin=", "user%5Bpwd%5D=1"];
        let lines = ["--x", "--x\r\nContent-Disposition: form-data; name=\"password\"\r\n", "", "text", "--x--"];
        let (content_type, body) = match self.below(10) {
            0 => ("application/x-www-form-urlencoded", self.joined(&fields, "&")),
            1 => ("multipart/form-data; boundary=x", self.joined(&lines, "\r\n")),
            _ => ("application/json", self.pick(&["", "", "\u{feff}", " \u{feff}", "\n"]).to_owned() + &self.json(4)),
        };
        let target = self.pick(&["/", "/a%40b?z=1&a=%22", "/?api_key=1", "/a", "/b", "/?pin=1"]);
        let cookies = self.joined(&["sid=1", "_ga=2", "AWSALB=3", "csrf=4"], "; ");
        let request = HttpRequest::new("POST", target).body(content_type, body).header("cookie", cookies);
        let request = request.header(self.pick(&["postman-token", "x-api-key", "accept"]), "5");
        if self.below(2) == 0 { request.rest_api() } else { request }
    }
}

#[test]
fn the_hashes_of_requests_are_those_of_version_0_2() {
    let route = async |commit: Commit| commit.run(async |_| Ok((Transaction::new(), ()))).await;
    let nested = [("[", "]"), ("{\"b\":1,\"a\":", "}")].into_iter().flat_map(|(open, close)| {
        let body = move |depth| format!("{}0{}", open.repeat(depth), close.repeat(depth));
        [127, 128].map(|depth| HttpRequest::new("POST", "/").body("application/json", body(depth)))
    });
    let mut dice = Dice(1);
    let requests = Vec::from_iter(nested.chain((0..2_000).map(|_| dice.request())));

    let api = Given::new().producer_function(|env| env.router("api", axum::Router::new().fallback(route)));
    let api = api.when_called(async |invoke| {
        for (key, request) in requests.iter().enumerate() {
            invoke(&serde_json::to_string(&request.clone().key(key.to_string())).unwrap()).await.unwrap();
        }
    });

    let rows = api.kit().memory().values::<Value>("inbox");
    let sum = |name: &str| {
        let hashes = rows.iter().filter_map(|row| u64::from_str_radix(row[name].as_str()?.get(..16)?, 16).ok());
        hashes.fold(0, u64::wrapping_add)
    };
    assert_eq!(rows.len(), requests.len());
    let released = [15_456_814_203_146_933_660, 13_390_093_109_595_238_951];
    assert_eq!(["oncebox_request_hash", "oncebox_credentials"].map(sum), released);
}
