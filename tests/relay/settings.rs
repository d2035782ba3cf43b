//! Routes and other settings as people write them.

use oncebox::config::Reader;
use oncebox::outbox::{Destination, Routes};

fn problem(routes: &str) -> String {
    routes.parse::<Routes>().unwrap_err().to_string()
}

#[test]
fn a_classic_event_bus_accepts_a_megabyte_and_the_other_kind_is_refused() {
    let bus: Destination = "arn:aws:events:r:1:event-bus/orders".parse().unwrap();
    assert_eq!(bus.max_bytes(), 1024 * 1024);
    assert!(problem(r#"{"*": ["arn:aws:events:r:1:event-busv2/orders/1"]}"#).contains("use a classic event bus"));
}

fn read<T>(value: &str, read: impl FnOnce(&mut Reader) -> T) -> Result<T, String> {
    let value = value.to_owned();
    let mut reader = Reader::new(move |_| Some(value.clone()));
    let value = read(&mut reader);
    reader.finish(value).map_err(|error| error.to_string())
}

#[test]
fn a_switch_takes_the_usual_spellings() {
    for (expected, spellings) in [
        (true, ["on", "true", "True", " YES\r\n", "1", "'on'"]),
        (false, ["OFF", "false", "no", "0", "\"off\"", "disabled"]),
    ] {
        for spelling in spellings {
            assert_eq!(read(spelling, |reader| reader.switch("FAST", !expected)), Ok(expected), "{spelling}");
        }
    }
    assert!(read("2", |reader| reader.switch("FAST", true)).unwrap_err().contains("FAST is invalid: use on or off"));
}

#[test]
fn a_number_takes_the_spellings_that_have_one_meaning() {
    let days = |value| read(value, |reader| reader.parse_or("DAYS", 0_u16));
    for spelling in ["1000", "+1000", "1_000", "1000.0", "\"1000\"", "\u{feff}1000\u{a0}"] {
        assert_eq!(days(spelling), Ok(1000), "{spelling}");
    }
    for spelling in ["1,000", "1.000", "1.5", "7d", "-1", "65536", "yes"] {
        assert!(
            days(spelling).unwrap_err().contains("DAYS is invalid: use a whole number from 0 to 65535"),
            "{spelling}"
        );
    }
    assert_eq!(read("'1.0'", |reader| reader.string("NAME")).unwrap(), "'1.0'", "a string stays as it is");
}

#[test]
fn routes_are_read_as_they_are_meant() {
    let clean = r#"{"Order": ["https://a"], "Order/Paid": [{"to": "https://b", "max_bytes": 500, "fair": true}]}"#;
    let routes: Routes = clean.parse().unwrap();
    for written in [
        format!("\u{feff}{clean}\r\n"),
        format!("'{clean}'"),
        clean.replace("\"Order\"", "\"Order \""),
        clean.replace("\"Order\"", "\"Order/*\""),
        clean.replace("Order/Paid", " Order / Paid"),
        clean.replace("https://a", " https://a\\n"),
        clean.replace("500", "\"500\"").replace("true", "\"True\""),
    ] {
        assert_eq!(read(&written, |reader| reader.parse("ROUTES")), Ok(Some(routes.clone())), "{written}");
    }
    assert_eq!(routes.destinations("Order ", "Paid")[0].address(), "https://b");
}

#[test]
fn routes_that_would_misdirect_events_are_refused_by_name_or_position() {
    for (routes, expected) in [
        (r#"{"Order": ["https://a"], "Order": ["https://b"]}"#, r#"route "Order" is there twice"#),
        (r#"{"Order": ["https://a"], "Order ": ["https://b"]}"#, r#"route "Order" is there twice"#),
        (r#"{"Order*": ["https://a"]}"#, r#"route "Order*" is empty, a placeholder or a pattern"#),
        (r#"{"<Name>": ["https://a"]}"#, r#"route "<Name>""#),
        (r#"{"Order/": ["https://a"]}"#, r#"route "Order/""#),
        (r#"{"Order,Invoice": ["https://a"]}"#, r#"route "Order,Invoice""#),
        (r#"{"Order": ["https://"]}"#, "an empty part"),
        (r#"{"Order": ["https://a/q.fifo", "https://a/q.fifo/"]}"#, "twice"),
        (r#"{"${Name}": ["https://a"]}"#, r#"route "${Name}""#),
        (r#"{"Order": ["https://a",]}"#, "line 1 column 24"),
        (r#"{"Order": "https://a"}"#, r#"route "Order" is not a list"#),
        (r#"{"Order": [{"to": "https://a", "maxBytes": 5}]}"#, r#"route "Order": the field "maxBytes""#),
        (r#"{"Order": [{"to": "https://a", "to": "https://b"}]}"#, r#"the field "to" is unknown or repeated"#),
        (r#"{"Order": [{"to": "https://a", "max_bytes": "1 MB"}]}"#, r#""max_bytes" is invalid: use a whole number"#),
    ] {
        assert!(problem(routes).contains(expected), "{}", problem(routes));
    }
    for address in [
        "arn:aws:sns:${region}:${account}:orders",
        "arn:aws:sns:eu-west-1:ACCOUNT_ID:orders",
        "arn:aws:sns::1:orders",
        "arn:aws:sns:[region]:1:[topic]",
        "arn:aws:sns:eu-west-1:1:<topic>",
        "https://sqs.REGION.amazonaws.com/1/orders",
        "https://sqs.eu-west-1.amazonaws.com//orders",
        "https://a, https://b",
    ] {
        let problem = problem(&format!(r#"{{"Order": ["{address}"]}}"#));
        assert!(problem.contains(&format!("route \"Order\": destination {address:?} has a placeholder")), "{problem}");
    }
}
