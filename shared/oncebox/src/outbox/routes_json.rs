//! Reads the JSON of routes, and refuses what would send events to the wrong place or nowhere.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::Destination;
use crate::config::{parse_value, trim};
use crate::event::lenient::without_bom;
use crate::support::json;

const SHAPE: &str = "routes must be a JSON object of lists, such as {\"Order\": [\"arn:aws:sns:…\"]}; a destination is an \
    address, or an object such as {\"to\": \"arn:aws:sns:…\", \"max_bytes\": 1048576, \"fair\": true}";

/// Returns the destinations by the name of their route, or what is wrong.
pub(super) fn parse(json: &str) -> Result<BTreeMap<String, Vec<Destination>>, String> {
    let Members(lists) = serde_json::from_str(without_bom(json)).map_err(|error| {
        // Only an error of the syntax never quotes the text, which can have a URL with a password.
        if error.is_data() { SHAPE.to_owned() } else { format!("{error}; {SHAPE}") }
    })?;
    let mut routes = BTreeMap::new();
    for (written, list) in lists {
        let (name, destinations) = (name(&written)?, destinations(&written, list)?);
        if routes.get(&name).is_some_and(|others| *others != destinations) {
            return Err(format!("route {name:?} is there twice; put all of its destinations into one list"));
        }
        routes.insert(name, destinations);
    }
    // The relay would treat them as two destinations, and could send events of an aggregate in the wrong order.
    let mut by_address = BTreeMap::new();
    for destination in routes.values().flatten() {
        if by_address.insert(destination.address(), destination).is_some_and(|other| other != destination) {
            return Err(format!("destination {destination} has different settings in two routes"));
        }
    }
    if routes.is_empty() { Err("there are no routes".to_owned()) } else { Ok(routes) }
}

/// Removes the space around a route's name and around its slashes.
pub(super) fn without_spaces(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Cow::Borrowed(name);
    }
    name.split('/').map(trim).collect::<Vec<_>>().join("/").into()
}

fn name(written: &str) -> Result<String, String> {
    let name = without_spaces(written);
    let name = name.strip_suffix("/*").unwrap_or(&name);
    let is_placeholder = name.starts_with(['$', '<']) || name.contains("${") || name.contains("{{");
    let (aggregate_type, event_type) = name.split_once('/').unwrap_or((name, "*"));
    if name.is_empty()
        || event_type.is_empty()
        || aggregate_type.contains(',')
        || is_placeholder
        || (name != "*" && name.contains('*'))
    {
        return Err(format!(
            "route {written:?} is empty, a placeholder or a pattern; use a name such as \"Order\" or \"Order/OrderPlaced\", \
             or \"*\" for all other events"
        ));
    }
    Ok(name.to_owned())
}

fn destinations(route: &str, list: &RawValue) -> Result<Vec<Destination>, String> {
    let list: Vec<&RawValue> =
        serde_json::from_str(list.get()).map_err(|_| format!("route {route:?} is not a list; {SHAPE}"))?;
    let mut destinations: Vec<Destination> = Vec::with_capacity(list.len());
    for json in list {
        let destination = destination(json).map_err(|problem| format!("route {route:?}: {problem}"))?;
        if destinations.iter().any(|other| other.address() == destination.address()) {
            return Err(format!("route {route:?} has destination {destination} twice"));
        }
        destinations.push(destination);
    }
    if destinations.is_empty() { Err(format!("route {route:?} has no destination")) } else { Ok(destinations) }
}

fn destination(json: &RawValue) -> Result<Destination, String> {
    let (mut address, mut max_bytes, mut fair) = (json::text(json), None, None);
    let Members(fields) = serde_json::from_str(json.get()).unwrap_or_default();
    for (field, value) in fields {
        let invalid = |problem| format!("{field:?} is invalid: {problem}");
        match field.as_str() {
            "max_bytes" | "fair" if value.get() == "null" => {}
            "to" if address.is_none() => address = json::text(value),
            "max_bytes" if max_bytes.is_none() => max_bytes = Some(parse_value(value.get()).map_err(invalid)?),
            "fair" if fair.is_none() => fair = Some(parse_value(value.get()).map_err(invalid)?),
            _ => return Err(format!("the field {field:?} is unknown or repeated; {SHAPE}")),
        }
    }
    let address = address.ok_or_else(|| format!("a destination has no address in \"to\"; {SHAPE}"))?;
    let destination = address.parse::<Destination>().map_err(|error| error.to_string())?;
    destination.with_settings(max_bytes, fair.unwrap_or_default())
}

/// The members of a JSON object. A map would keep only the last of those with the same name.
#[derive(Default)]
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
