//! JSON in the forms in which providers write it.

use std::collections::BTreeMap;

use oncebox::http::Response;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

#[derive(Debug, Default, PartialEq, Deserialize)]
struct Charge {
    receipt_url: String,
    amount: u64,
    #[serde(default)]
    fees: BTreeMap<String, u64>,
}

fn error(body: impl Into<Vec<u8>>) -> String {
    let error = Response::new(200, body).json::<Charge>().unwrap_err();
    assert!(error.is_permanent());
    error.to_string()
}

#[test]
fn an_answer_is_read_like_an_event() {
    let clean = Charge { receipt_url: "1.0".to_owned(), amount: 250, ..Charge::default() };
    for start in ["", "\u{feff}", "\u{feff}\r\n"] {
        for amount in ["250", "250.0", "250.00", "2.5E2"] {
            let body = format!(r#"{start}{{"receipt_url": "1.0", "amount": {amount}}}"#);
            assert_eq!(Response::new(200, body).json::<Charge>().unwrap(), clean);
        }
    }
}

#[test]
fn a_negative_zero_loses_its_sign_only_for_an_integer() {
    let response = Response::new(200, "[5.0, -0.0]");
    assert!(response.json::<(i64, f64)>().unwrap().1.is_sign_negative());
    assert_eq!(response.json::<(i64, i64)>().unwrap(), (5, 0));
}

#[test]
fn a_float_stays_one_if_the_type_takes_it() {
    for body in ["[250.0]", "\u{feff}[250.0]"] {
        assert_eq!(Response::new(200, body).json::<Value>().unwrap(), json!([250.0]));
    }
}

#[test]
fn an_error_names_the_cause_and_no_value() {
    for (body, cause) in [
        (r#"{"receipt_url":null,"amount":250}"#, "(line 1, column 19): the field `receipt_url` must be a string"),
        (r#"{"receipt_url":"4111"}"#, "it has no `amount`, which must be u64"),
        (r#"{"receipt_url":"","amount":"4111"}"#, "the field `amount` must be u64"),
        (r#"{"receipt_url":"","amount":4111.5}"#, "the field `amount` must be u64"),
        (r#"{"receipt_url":"","amount":1.0,"fees":{"4111":-4111}}"#, "the field `fees.*` must be u64"),
        (r#"{"receipt_url":"4111","amount":1.0},"#, "is not JSON: trailing characters"),
        (r#"{"receipt_url":"4111"#, "is not JSON: EOF"),
        (r#"{"receipt_url":"4111 \ud83d"}"#, "the field `receipt_url` has half a character"),
        (r#"{"receipt_url":"\ud83d\u2026 4111"}"#, "the field `receipt_url` has half a character"),
        (r#"{"receipt_url":"\ude00 4111"}"#, "the field `receipt_url` has half a character"),
        (r#"{"fees":{"4111\ud83d":1}}"#, "has half a character"),
        ("<html>4111</html>", "is not JSON: expected value"),
        ("\u{feff}\n", "is empty"),
        ("{\0}\0", "is not JSON"),
    ] {
        let error = error(body);
        assert!(error.contains(cause) && !error.contains("4111"), "{error}");
    }
    assert!(error(b"{\"receipt_url\":\"caf\xe9\"}").contains("is not UTF-8"));
}

#[test]
fn a_deserializer_that_panics_at_an_invented_value_costs_only_the_explanation() {
    fn cents<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        Ok(Value::deserialize(from)?.as_u64().unwrap())
    }
    #[derive(Debug, Deserialize)]
    struct Fee {
        #[serde(rename = "cents", deserialize_with = "cents")]
        _cents: u64,
    }
    let error = Response::new(200, "{}").json::<Fee>().unwrap_err();
    assert!(error.is_permanent() && error.to_string().ends_with("the expected shape (line 1, column 2)"), "{error}");
}
