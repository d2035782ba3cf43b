//! Reads the policies of queues and keys.

mod evaluation;

use std::collections::BTreeSet;

use serde_json::Value;

pub(crate) use self::evaluation::Request;
use super::address::Address;

/// Returns whether a queue's policy allows an account, a role, or a resource that is not in `own` to send messages.
pub(crate) fn has_other_sender(policy: &Value, own: &BTreeSet<&str>) -> bool {
    allowing(policy).any(|statement| {
        let principal = &statement["Principal"];
        let has_principal = names_sending(statement) && texts(&principal["AWS"]).any(|one| one != "*");
        has_principal || sources(statement).iter().any(|arn| !own.contains(arn))
    })
}

/// Returns the services of AWS that a queue's policy allows to send messages.
pub(crate) fn sending_services(policy: &Value) -> BTreeSet<&str> {
    const BY_ARN: [(&str, &str); 3] =
        [("sns", "sns.amazonaws.com"), ("events", "events.amazonaws.com"), ("s3", "s3.amazonaws.com")];
    let mut services = BTreeSet::new();
    for statement in allowing(policy) {
        if !names_sending(statement) {
            continue;
        }
        let principal = &statement["Principal"];
        services.extend(texts(&principal["Service"]));
        // A statement for any principal names its service only in the ARN of the source.
        if principal == "*" || texts(&principal["AWS"]).any(|one| one == "*") {
            let is_source = |name| sources(statement).iter().any(|arn| arn.split(':').nth(2) == Some(name));
            services.extend(BY_ARN.into_iter().filter(|(name, _)| is_source(*name)).map(|(_, service)| service));
        }
    }
    services
}

/// Returns the ARNs from which a statement of a policy accepts requests, or nothing if it does not restrict them.
pub(crate) fn sources(statement: &Value) -> Vec<&str> {
    let conditions = statement["Condition"].as_object().into_iter().flatten();
    let keys =
        conditions.filter(|(operator, _)| !operator.contains("Not")).filter_map(|(_, keys)| keys.as_object()).flatten();
    keys.filter(|(key, _)| key.eq_ignore_ascii_case("aws:SourceArn")).flat_map(|(_, arns)| texts(arns)).collect()
}

/// Returns the ARN of each sender that a queue's policy allows, with the event bus instead of a rule. `None` means a
/// wildcard, or a statement that names no sender.
pub(crate) fn admitted(policy: &Value) -> Vec<Option<String>> {
    let sender = |arn: &str| Some(bus_of(arn).unwrap_or_else(|| arn.to_owned())).filter(|sender| !has_wildcard(sender));
    let senders = |statement| match sources(statement) {
        named if named.is_empty() => vec![None],
        named => named.into_iter().map(sender).collect(),
    };
    allowing(policy).flat_map(senders).collect()
}

/// Returns the ARNs of the rules that a queue's policy names in full.
pub(crate) fn admitted_rules(policy: &Value) -> impl Iterator<Item = &str> {
    allowing(policy).flat_map(sources).filter(|arn| arn.is_rule() && !has_wildcard(arn))
}

/// Returns the ARN of a rule's event bus, or `None` if this is no rule.
pub(crate) fn bus_of(rule: &str) -> Option<String> {
    let (start, path) = rule.split_once(":rule/")?;
    // `rule/*` also matches the rules of other buses.
    let bus = path.rsplit_once('/').map_or(if has_wildcard(path) { "*" } else { "default" }, |(bus, _)| bus);
    Some(format!("{start}:event-bus/{bus}"))
}

fn allowing(policy: &Value) -> impl Iterator<Item = &Value> {
    list(&policy["Statement"]).iter().filter(|statement| statement["Effect"] == "Allow")
}

fn has_wildcard(arn: &str) -> bool {
    arn.contains(['*', '?'])
}

/// Returns a value of a policy or a pattern as a list, which it need not be.
pub(crate) fn list(value: &Value) -> &[Value] {
    match value {
        Value::Array(values) => values,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

fn texts(value: &Value) -> impl Iterator<Item = &str> {
    list(value).iter().filter_map(Value::as_str)
}

fn names_sending(statement: &Value) -> bool {
    let names = |action: &str| has_parts(&Vec::from_iter(action.to_ascii_lowercase().split('*')), "sqs:sendmessage");
    texts(&statement["Action"]).any(names)
}

/// Returns whether a text matches a wildcard that was split at its stars.
pub(super) fn has_parts(parts: &[impl AsRef<str>], text: &str) -> bool {
    match parts {
        [first, inner @ .., last] => {
            let middle = text.strip_prefix(first.as_ref()).and_then(|rest| rest.strip_suffix(last.as_ref()));
            inner.iter().fold(middle, |rest, part| Some(rest?.split_once(part.as_ref())?.1)).is_some()
        }
        whole => whole.first().is_some_and(|whole| whole.as_ref() == text),
    }
}
