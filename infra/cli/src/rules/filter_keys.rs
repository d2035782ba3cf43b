//! Finds the keys that a filter requires, but that an outbox does not send.
//!
//! The lint rules' `filter_keys.py` judges keys in the same way. `infra/check/filter_cases.json` has the cases of both.

use std::collections::BTreeMap;

use oncebox::operations::names::ENVELOPE_FIELDS;
use serde_json::Value;

use crate::aws::address::Address;
use crate::aws::policy::list;
use crate::deployment::subscriptions::Subscription;

/// The keys that have another name in the attributes, in the body, and on an event bus.
const SYNONYMS: [[&str; 3]; 2] =
    [["event_type", "type", "detail-type"], ["aggregate_type", "aggregatetype", "detail.aggregatetype"]];
const BUS_FIELDS: [&str; 10] =
    ["version", "id", "detail-type", "source", "account", "time", "region", "resources", "detail", "replay-name"];

#[derive(Debug, Default)]
pub(super) struct WrongKeys {
    /// Each problem with its fix.
    pub(super) fixes: BTreeMap<String, String>,
    /// Whether it is certain that the filter refuses every event of an outbox.
    pub(super) refuses_all: bool,
}

#[derive(Debug, Clone, Copy)]
enum Scope {
    Attributes,
    Body,
    Bus,
}

struct Remedy {
    fix: String,
    /// A producer in another language can add a key that the library would refuse.
    is_certain: bool,
}

impl WrongKeys {
    pub(super) fn of(subscription: &Subscription) -> Self {
        let scope = match (subscription.topic.is_of_event_bridge(), subscription.filters_body) {
            (true, _) => Scope::Bus,
            (false, true) => Scope::Body,
            (false, false) => Scope::Attributes,
        };
        let mut keys = Self::default();
        keys.refuses_all = keys.search(&subscription.filter, scope, "");
        keys
    }

    /// Notes the wrong keys in a part of a filter, and returns whether this part refuses every event.
    fn search(&mut self, filter: &Value, scope: Scope, prefix: &str) -> bool {
        let mut refuses_all = false;
        for (name, inner) in filter.as_object().into_iter().flatten() {
            let key = format!("{prefix}{name}");
            let requires_key = list(inner).iter().all(|one| one.get("exists") != Some(&Value::Bool(false)));
            if name == "$or" {
                let closed = list(inner).iter().filter(|branch| self.search(branch, scope, prefix)).count();
                refuses_all |= closed == list(inner).len();
            } else if inner.is_object() {
                refuses_all |= self.search(inner, scope, &format!("{key}."));
            } else if requires_key && !scope.can_have(&key) {
                let place = scope.choose(["as a message attribute", "in the message body", "to an event bus"]);
                let remedy = scope.remedy(&key);
                self.fixes.insert(
                    format!("it filters by the key {key:?}, which an outbox does not send {place}"),
                    remedy.fix,
                );
                refuses_all |= remedy.is_certain;
            }
        }
        refuses_all
    }
}

impl Scope {
    fn choose(self, [attributes, body, bus]: [&str; 3]) -> &str {
        match self {
            Self::Attributes => attributes,
            Self::Body => body,
            Self::Bus => bus,
        }
    }

    fn can_have(self, key: &str) -> bool {
        let is_extension = as_extension(key) == key && !ENVELOPE_FIELDS.contains(&key);
        match self {
            Self::Attributes => is_extension || SYNONYMS.into_iter().any(|names| self.choose(names) == key),
            Self::Body => is_extension || ENVELOPE_FIELDS.contains(&key) || key.starts_with("data."),
            Self::Bus => BUS_FIELDS.contains(&outermost(key)),
        }
    }

    fn remedy(self, key: &str) -> Remedy {
        let certain = |fix: &str| Remedy { fix: fix.to_owned(), is_certain: true };
        let likely = |fix| Remedy { fix, is_certain: false };
        let extension = as_extension(key);
        if let Some(names) = SYNONYMS.into_iter().find(|names| names.map(as_extension).contains(&extension)) {
            return certain(&format!("use the key {:?}", self.choose(names)));
        }

        let in_data = format!("data.{key}");
        match self {
            Self::Bus => certain(r#"the fields of an event are below "detail", and its data is below "detail.data""#),
            Self::Body => likely(format!("for a field of the event's data, use the key {in_data:?}")),
            Self::Attributes if ENVELOPE_FIELDS.contains(&outermost(key)) => {
                certain("set the filter's scope to MessageBody")
            }
            Self::Attributes => likely(format!(
                "use an extension such as {extension:?}, or the key {in_data:?} with the scope MessageBody"
            )),
        }
    }
}

fn outermost(key: &str) -> &str {
    key.split_once('.').map_or(key, |(first, _)| first)
}

fn as_extension(key: &str) -> String {
    key.to_ascii_lowercase().chars().filter(char::is_ascii_alphanumeric).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_key_has_its_fix() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../check/filter_cases.json");
        let cases: BTreeMap<String, Vec<Value>> = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        for (scope, case) in cases.iter().flat_map(|(scope, cases)| cases.iter().map(move |case| (scope, case))) {
            let found = WrongKeys::of(&Subscription {
                topic: if scope == "EventPattern" { "arn:aws:events:r:1:event-bus/x" } else { "arn:aws:sns:r:1:x" }
                    .into(),
                filter: case["filter"].clone(),
                filters_body: scope == "MessageBody",
                ..Subscription::default()
            });
            let fixes = case["fixes"].as_array().cloned().unwrap_or_default();
            assert_eq!((found.fixes.len(), found.refuses_all), (fixes.len(), case["refuses_all"] == true), "{case}");
            assert!(
                found.fixes.values().zip(fixes).all(|(fix, part)| fix.contains(part.as_str().unwrap())),
                "{found:?}"
            );
        }
    }
}
