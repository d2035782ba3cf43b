use std::collections::BTreeMap;
use std::str::FromStr;

use super::destination::{Destination, InvalidRoutes, Service, TOPIC_BYTES};
use super::escape::escaped_for_sns;
use super::{Row, routes_json};
use crate::dynamodb::store::{MAX_ITEM_BYTES, item_bytes};

/// Maps events to destinations.
///
/// The name of a route is an aggregate type (`Order`), an aggregate type and event type (`Order/OrderPlaced`), or the
/// name that an event sets with [`Emit::route`](crate::event::Emit::route). The most specific route applies, and `*` is
/// the default.
///
/// # Examples
/// ```
/// use oncebox::outbox::Routes;
///
/// let routes: Routes = r#"{
///     "Order": ["arn:aws:sns:eu-central-1:123456789012:orders", "https://sqs.eu-central-1.amazonaws.com/1/audit"],
///     "Order/OrderShipped": [{"to": "arn:aws:sns:eu-central-1:123456789012:shipping", "max_bytes": 1048576}]
/// }"#.parse()?;
/// assert_eq!(routes.destinations("Order", "OrderPlaced").len(), 2);
/// assert_eq!(routes.destinations("Order", "OrderShipped").len(), 1);
/// assert!(routes.destinations("Invoice", "InvoiceSent").is_empty());
/// # Ok::<(), oncebox::outbox::InvalidRoutes>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes(BTreeMap<String, Vec<Destination>>);

impl Routes {
    /// Returns the destinations of an event, or an empty list if it has no route.
    #[must_use]
    pub fn destinations(&self, route: &str, event_type: &str) -> &[Destination] {
        let find = |name: &str| self.0.get(&*routes_json::without_spaces(name));
        let specific = find(&[route, event_type].join("/"));
        specific.or_else(|| find(route)).or_else(|| self.0.get("*")).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn destinations_of(&self, row: &Row) -> &[Destination] {
        self.destinations(&row.route, &row.event_type)
    }

    /// Returns whether an event goes to a FIFO destination.
    pub(crate) fn has_fifo(&self, route: &str, event_type: &str) -> bool {
        self.destinations(route, event_type).iter().any(Destination::is_fifo)
    }

    /// Returns the destinations of all routes. One that several routes share is returned several times.
    pub fn all(&self) -> impl Iterator<Item = &Destination> {
        self.0.values().flatten()
    }

    /// Checks that every destination of `row` will accept it, and returns what is wrong and what to change, without
    /// payload.
    pub(super) fn check(&self, row: &Row) -> Result<(), String> {
        let event_type = &row.event_type;
        let destinations = self.destinations_of(row);
        let limits = destinations.iter().map(|destination| (destination.max_bytes(), destination.service()));
        // An outbox that does not know the routes assumes a topic.
        let limits = limits.chain(destinations.is_empty().then_some((TOPIC_BYTES, Service::Sns)));
        let sizes = limits.map(|(max_bytes, service)| (max_bytes, row.message_bytes(service)));
        if let Some((max_bytes, bytes)) = sizes.filter(|(max_bytes, bytes)| bytes > max_bytes).min() {
            return Err(too_large(row, bytes, max_bytes));
        }
        let is_escaped = !destinations.is_empty() && destinations.iter().all(|one| one.service().escapes_attributes());
        let as_sent = |(name, value)| (name, if is_escaped { escaped_for_sns(value) } else { value.into() });
        for (part, text) in row.message_attributes().map(as_sent).chain([("body", row.body.as_str().into())]) {
            if let Some(character) = text.chars().find(|character| !is_accepted(*character)) {
                let code = character as u32;
                return Err(format!(
                    "the {part} of {event_type} contains the character U+{code:04X}, which SQS rejects; remove it"
                ));
            }
        }
        Ok(())
    }

    /// Returns the error of an event without a route. An outbox that does not know the routes accepts every event.
    pub(super) fn missing(&self, route: &str, event_type: &str) -> Option<String> {
        (!self.0.is_empty() && self.destinations(route, event_type).is_empty()).then(|| {
            format!("{event_type} has no route: the routes have neither {route:?} nor the default \"*\"; add one of the two to ROUTES")
        })
    }
}

/// Returns the error of an event that exceeds a destination's limit. A higher limit helps only if the row fits the outbox.
fn too_large(row: &Row, bytes: usize, max_bytes: usize) -> String {
    let (event_type, row_bytes) = (&row.event_type, item_bytes(&row.item()));
    if row_bytes > MAX_ITEM_BYTES {
        return format!(
            "{event_type} needs about {row_bytes} bytes, but an outbox row holds only {MAX_ITEM_BYTES}; store large \
             data elsewhere and emit a reference, as docs/how-to/large-jobs.md#emit-a-reference shows"
        );
    }
    format!(
        "{event_type} has {bytes} bytes including its attributes, but a destination accepts only {max_bytes}; store \
         large data elsewhere and emit a reference, or increase the topic's MaximumMessageSize and max_bytes in the \
         routes, as docs/how-to/large-jobs.md#large-events shows"
    )
}

/// Returns whether SQS accepts the character, as listed for `SendMessage` in the SQS API reference.
fn is_accepted(character: char) -> bool {
    matches!(character, '\u{9}' | '\u{A}' | '\u{D}' | '\u{20}'..='\u{D7FF}' | '\u{E000}'..='\u{FFFD}' | '\u{10000}'..)
}

impl FromStr for Routes {
    type Err = InvalidRoutes;

    fn from_str(json: &str) -> Result<Self, InvalidRoutes> {
        routes_json::parse(json).map(Self).map_err(InvalidRoutes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_routes_are_explained() {
        for (json, problem) in [
            ("{}", "there are no routes"),
            ("", "must be a JSON object"),
            ("[]", "must be a JSON object"),
            ("null", "must be a JSON object"),
            (r#"{"Order": "arn:aws:sns:r:1:t"}"#, "must be a JSON object"),
            (r#"{"Order": [{"to": 1}]}"#, "must be a JSON object"),
            (r#"{"Order": [{"to": "https://q", "maxbytes": 5}]}"#, "must be a JSON object"),
            (r#"{"Order": []}"#, r#"route "Order" has no destination"#),
            (r#"{"Order": ["arn:aws:sqs:r:1:q"]}"#, "is no SNS topic ARN"),
            (r#"{"Order": ["arn:aws:sns:r:1:"]}"#, "is no SNS topic ARN"),
            (r#"{"Order": ["arn:aws:sns:r:1:t:subscription"]}"#, "is no SNS topic ARN"),
            (r#"{"Order": ["arn:aws:events:r:1:event-bus/"]}"#, "is no SNS topic ARN"),
            (r#"{"Order": ["arn:aws:events:r:1:rule/r"]}"#, "is no SNS topic ARN"),
            (r#"{"Order": [""]}"#, "is no SNS topic ARN"),
            (r#"{"*": [{"to": "arn:aws:events:r:1:event-bus/b", "fair": true}]}"#, "no message groups"),
            (r#"{"Order": ["https://q", {"to": "https://q", "max_bytes": 5}]}"#, "has destination https://q twice"),
            (r#"{"*": [{"to": "https://q", "max_bytes": 0}]}"#, "must be from 1 to 1048576"),
            (
                r#"{"*": ["https://q"], "Order": [{"to": "https://q", "max_bytes": 5}]}"#,
                "different settings in two routes",
            ),
        ] {
            let error = json.parse::<Routes>().unwrap_err().to_string();
            assert!(error.contains(problem), "{json}: {error}");
        }
        for scheme in ["https", "HTTPS", "amqp"] {
            let routes = format!(r#"{{"*": ["{scheme}://user:secret@q"]}}"#);
            let error = routes.parse::<Routes>().unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn fair_destinations_have_groups() {
        let routes: Routes =
            r#"{"Order": ["https://a", {"to": "https://b", "fair": true}, "https://c.fifo"]}"#.parse().unwrap();
        let destinations = routes.destinations("Order", "");
        assert_eq!(destinations.iter().map(Destination::has_groups).collect::<Vec<_>>(), [false, true, true]);
        assert_eq!(destinations[1].max_bytes(), 1024 * 1024);
    }

    #[test]
    fn an_event_bus_is_never_fifo() {
        let bus: Destination = "arn:aws:events:r:1:event-bus/orders.fifo".parse().unwrap();
        assert!(!bus.is_fifo() && !bus.has_groups());
    }

    #[test]
    fn the_most_specific_route_applies() {
        let routes: Routes =
            r#"{"*": ["https://any"], "Order": ["https://order"], "Order/Placed": ["https://placed"]}"#.parse().unwrap();
        let address = |route, event_type| routes.destinations(route, event_type)[0].address().to_owned();
        assert_eq!(address("Order", "Placed"), "https://placed");
        assert_eq!(address("Order", "Shipped"), "https://order");
        assert_eq!(address("Invoice", "Placed"), "https://any");
    }
}
