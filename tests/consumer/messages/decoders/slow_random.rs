//! Random bodies from fixed seeds.

use fastrand::Rng;
use oncebox::consumer::Verdict;
use oncebox::decode::{self, attribute, base64};
use oncebox_testing::{PausedClock, SqsMessage};
use serde_json::{Value, json};

use super::{decoding, on_event_bus, plain, plain_decoder, s3_record};
use crate::fixture::Does::Pay;
use crate::fixture::{Function, event_json, paid};

fn with_all_decoders() -> Function {
    Function::with(|builder| {
        builder
            .decode(decode::s3())
            .decode(decode::event_bridge().id("/detail/eventId"))
            .decode(plain_decoder().time("/at").sequence("/at").subject("/account"))
            .decode(plain_decoder().id(base64("/data").at("/0/id").before("ü")))
    })
}

fn wrap(random: &mut Rng, body: &str) -> String {
    match random.u8(..3) {
        0 => json!({"Type": "Notification", "TopicArn": "t", "MessageId": random.u32(..), "Message": body}).to_string(),
        1 => json!(body).to_string(),
        _ => format!("\u{feff}{body}\r\n"),
    }
}

fn damage(random: &mut Rng, body: &str) -> String {
    const PIECES: [&str; 16] =
        ["", "\"", "\\", "\\ud800", "{", "}", "[", "]", ":", "null", "e999", "999999999", ".", "%FF", "ü", "\u{feff}"];
    let start = body.floor_char_boundary(random.usize(..=body.len()));
    let end = body.floor_char_boundary(start + random.usize(..6));
    [&body[..start], random.choice(PIECES).unwrap(), &body[end..]].concat()
}

#[tokio::test(start_paused = true)]
async fn no_body_makes_a_decoder_panic() {
    let samples = [
        event_json("1", "a", Pay),
        r#"{"specversion":"1.0","id":1,"source":"s","type":"Payment","data_base64":"e30="}"#.to_owned(),
        r#"{"eventId":1,"kind":"Payment","at":1800000000,"account":"a","handler":"Pay"}"#.to_owned(),
        r#"{"data":"W3siaWQiOjF9XQ==","kind":"Payment"}"#.to_owned(),
        on_event_bus("1", "shop", &plain("1", Pay)).to_string(),
        json!({"Records": [s3_record("ObjectCreated:Put", &json!({"key": "a%C3%A4", "sequencer": "0A"}))]}).to_string(),
    ];
    let (function, mut applied) = (with_all_decoders(), 0);
    for seed in 0..4000 {
        let random = &mut Rng::with_seed(seed);
        let mut body = random.choice(&samples).unwrap().clone();
        for _ in 0..random.u8(1..5) {
            body = if random.bool() { wrap(random, &body) } else { damage(random, &body) };
        }
        let verdict = function.consumer.dry_run([&*body], PausedClock::start().deadline_in(10_000)).await.remove(0);
        assert!(!verdict.error().unwrap_or_default().contains("panicked"), "seed {seed}: {body}");
        applied += u32::from(verdict == Verdict::Applied);
    }
    assert!((400..3600).contains(&applied), "{applied} bodies were valid");
}

#[test]
fn no_wrapping_changes_an_identity() {
    let mut scenario = decoding([plain_decoder(), plain_decoder().id(attribute("id"))]);
    for seed in 0..120 {
        let random = &mut Rng::with_seed(seed);
        let odd = (0..8).map(|_| if random.bool() { random.char(..) } else { random.char(' '..='/') });
        let id = format!("{seed}:{}", odd.collect::<String>());
        let event: Value = match seed % 3 {
            0 => plain(&*id, Pay),
            1 => plain(Value::Null, Pay),
            _ => serde_json::from_str(&event_json(&id, "a", Pay)).unwrap(),
        };
        let copies = [(); 4].map(|()| {
            let inner = if random.bool() { &on_event_bus(&random.u32(..).to_string(), "shop", &event) } else { &event };
            let body = if random.bool() { format!("{inner:#}") } else { wrap(random, &inner.to_string()) };
            let message = SqsMessage::body(body).attribute("id", &id);
            if random.bool() { message.in_notification() } else { message }
        });
        scenario = scenario.when_batch(copies).then_verdicts(["applied", "duplicate", "duplicate", "duplicate"]);
    }
    scenario.then_item("accounts", ["a"], paid(120));
}

/// With quadratic time or memory, or with recursion, this test does not end.
#[tokio::test(start_paused = true)]
async fn a_body_ten_times_as_large_as_sqs_allows_is_decoded() {
    const BYTES: usize = 10 << 20;
    let nested = "[".repeat(200_000) + &"]".repeat(200_000);
    let wide: String = (0..BYTES / 100).map(|number| format!(r#""{number:095}":1,"#)).collect();
    let record = s3_record("ObjectCreated:Put", &json!({"key": "k".repeat(800), "sequencer": "0A"})).to_string();
    let bodies = [
        plain("1", Pay).to_string().replacen('{', &format!(r#"{{"x":{nested},"#), 1),
        plain("e-2", Pay).to_string().replacen('{', &format!("{{{wide}"), 1),
        format!(r#"{{"Records":[{}]}}"#, vec![&*record; 1000].join(",")),
    ];
    let deadline = PausedClock::start().deadline_in(10_000);
    let verdicts = with_all_decoders().consumer.dry_run(bodies.iter().map(String::as_str), deadline).await;
    assert_eq!(verdicts, [Verdict::Applied, Verdict::Applied, Verdict::Unhandled]);
}
