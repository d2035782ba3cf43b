//! Reads the policies of queues and keys.

use std::collections::BTreeSet;

use serde_json::Value;

use super::address::Address;

/// Returns whether a resource policy allows a service an action. Conditions other than the source's ARN are not evaluated.
pub(crate) fn allows(policy: &Value, action: &str, service: &str, source: Option<&str>) -> bool {
    list(&policy["Statement"]).iter().any(|statement| {
        let principal = &statement["Principal"];
        let is_service = principal == "*"
            || texts(&principal["AWS"]).any(|one| one == "*")
            || texts(&principal["Service"]).any(|one| one == service);
        let allowed = sources(statement);
        statement["Effect"] == "Allow"
            && is_service
            && texts(&statement["Action"]).any(|pattern| matches(pattern, action))
            && source.is_none_or(|source| allowed.is_empty() || allowed.iter().any(|pattern| matches(pattern, source)))
    })
}

/// Returns whether a queue's policy allows an account, a role, or a resource that is not in `own` to send messages.
pub(crate) fn has_other_sender(policy: &Value, own: &BTreeSet<&str>) -> bool {
    allowing(policy).any(|statement| {
        let sends = texts(&statement["Action"]).any(|pattern| matches(pattern, "sqs:SendMessage"));
        let principal = &statement["Principal"];
        let has_principal = sends && texts(&principal["AWS"]).any(|one| one != "*");
        has_principal || sources(statement).iter().any(|arn| !own.contains(arn))
    })
}

/// Returns the services of AWS that a queue's policy allows to send messages.
pub(crate) fn sending_services(policy: &Value) -> BTreeSet<&str> {
    const BY_ARN: [(&str, &str); 3] =
        [("sns", "sns.amazonaws.com"), ("events", "events.amazonaws.com"), ("s3", "s3.amazonaws.com")];
    let mut services = BTreeSet::new();
    for statement in allowing(policy) {
        if !texts(&statement["Action"]).any(|pattern| matches(pattern, "sqs:SendMessage")) {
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
    let conditions = statement["Condition"].as_object().into_iter().flat_map(|conditions| conditions.values());
    let keys = conditions.filter_map(Value::as_object).flatten();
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

/// Compares without regard to case, where the pattern can have `*` at its end.
fn matches(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.to_ascii_lowercase(), text.to_ascii_lowercase());
    match pattern.split_once('*') {
        Some((start, _)) => text.starts_with(start),
        None => pattern == text,
    }
}
