//! Evaluates the filter policies of SNS and the event patterns of EventBridge, which share one language.
//!
//! Every answer has three values. `None` means that a needed field is unknown, that the pattern is not understood, or that
//! AWS does not document the case. A wrong "no" would hide a loss, and a wrong "yes" would let a replay pass a filter.

mod condition;
mod published;
#[cfg(test)]
mod tests;

use serde_json::{Map, Value};

use self::condition::Condition;
pub(crate) use self::published::Tested;

/// EventBridge refuses a pattern whose `$or` give more combinations than this, and SNS allows fewer.
const MAX_ALTERNATIVES: usize = 1000;

/// The service that evaluates a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sns,
    EventBridge,
}

/// What a pattern is compared with: the attributes or the body of an SNS message, or an EventBridge event.
pub(crate) struct Message {
    dialect: Dialect,
    json: Value,
    /// The paths of the fields that are not at hand, with everything below them. `None` means all that `json` lacks.
    unknown: Option<Vec<String>>,
}

/// The path of a field, joined with dots, and the conditions of which it must meet one.
type Term<'a> = (String, &'a [Value]);

/// A value of a message that is neither an object nor an array.
struct Leaf<'a> {
    value: &'a Value,
    /// The arrays that contain it, each with the position.
    places: Vec<(&'a Value, usize)>,
    is_in_listed_object: bool,
}

impl Message {
    /// Creates a message that is known except for the fields with these paths.
    pub(crate) fn new(dialect: Dialect, json: Value, unknown: &[&str]) -> Self {
        Self { dialect, json, unknown: Some(unknown.iter().map(|path| (*path).to_owned()).collect()) }
    }

    /// Creates a message of which only these fields are known.
    fn partial(dialect: Dialect, json: Value) -> Self {
        Self { dialect, json, unknown: None }
    }

    /// Returns whether the pattern lets the message through, or `None` if that is not known.
    pub(crate) fn matches(&self, pattern: &Value) -> Option<bool> {
        any(alternatives(pattern.as_object()?, "")?.iter().map(|terms| self.meets_all(terms)))
    }

    fn meets_all(&self, terms: &[Term<'_>]) -> Option<bool> {
        let (verdicts, matching): (Vec<_>, Vec<_>) = terms.iter().map(|term| self.meets(term)).unzip();
        let paths = || terms.iter().map(|(path, _)| path).zip(&verdicts);
        // Of two terms for one field, AWS uses the last, and the parsed pattern has lost that order.
        let agreed = paths().map(|(path, verdict)| {
            verdict.filter(|_| paths().all(|(other, other_verdict)| other != path || other_verdict == verdict))
        });
        // Neither service documents whether the fields may match in different elements of one array.
        all(agreed).filter(|is_met| !is_met || share_elements(&matching, &[]))
    }

    /// Returns whether a field meets one of its conditions, and which of its values do.
    fn meets(&self, (path, conditions): &Term<'_>) -> (Option<bool>, Vec<Leaf<'_>>) {
        let mut leaves = Vec::new();
        find(&self.json, Some(path), &mut Vec::new(), false, &mut leaves);
        let is_unknown = match &self.unknown {
            Some(paths) => paths.iter().any(|one| one == path || below(path, one).is_some()),
            None => leaves.is_empty(),
        };
        if is_unknown {
            return (None, Vec::new());
        }

        let conditions: Vec<Option<Condition<'_>>> = conditions.iter().map(Condition::parse).collect();
        let by_absence = any(conditions.iter().map(|condition| match condition.as_ref()? {
            // Another element of the array can lack the field, and neither service documents whether that counts.
            Condition::Exists(false) if leaves.iter().any(|leaf| leaf.is_in_listed_object) => None,
            Condition::Exists(false) => Some(leaves.is_empty()),
            _ => Some(false),
        }));
        let by_value =
            |leaf: &Leaf<'_>| any(conditions.iter().map(|one| one.as_ref()?.holds(leaf.value, self.dialect)));
        let verdict = any(leaves.iter().map(by_value).chain([by_absence]));
        leaves.retain(|leaf| by_value(leaf) == Some(true));
        (verdict, leaves)
    }
}

/// Resolves nesting and `$or`: a message must meet all terms of one alternative. Returns `None` for an invalid pattern.
fn alternatives<'a>(pattern: &'a Map<String, Value>, prefix: &str) -> Option<Vec<Vec<Term<'a>>>> {
    let mut combined = vec![Vec::new()];
    for (name, inner) in pattern {
        let choices = match inner {
            Value::Array(branches) if name == "$or" && branches.len() > 1 => {
                let branches = branches.iter().map(|branch| alternatives(branch.as_object()?, prefix));
                branches.collect::<Option<Vec<_>>>()?.concat()
            }
            Value::Array(conditions) if !conditions.is_empty() => {
                vec![vec![(format!("{prefix}{name}"), conditions.as_slice())]]
            }
            Value::Object(fields) if !fields.is_empty() => alternatives(fields, &format!("{prefix}{name}."))?,
            _ => return None,
        };
        if combined.len() * choices.len() > MAX_ALTERNATIVES {
            return None;
        }
        let extended = combined.iter().flat_map(|terms| choices.iter().map(|more| [terms.as_slice(), more].concat()));
        combined = extended.collect();
    }
    Some(combined)
}

/// Collects the leaves at a path, which is `None` at its end. A dot in a name counts as nesting, and arrays are transparent.
fn find<'a>(
    value: &'a Value,
    path: Option<&str>,
    places: &mut Vec<(&'a Value, usize)>,
    is_in_listed_object: bool,
    leaves: &mut Vec<Leaf<'a>>,
) {
    match (value, path) {
        (Value::Array(elements), _) => {
            for (position, element) in elements.iter().enumerate() {
                places.push((value, position));
                find(element, path, places, is_in_listed_object || element.is_object(), leaves);
                places.pop();
            }
        }
        (Value::Object(fields), Some(path)) => {
            for (name, field) in fields {
                let rest = below(path, name);
                if name == path || rest.is_some() {
                    find(field, rest, places, is_in_listed_object, leaves);
                }
            }
        }
        (Value::Object(_), None) | (_, Some(_)) => {}
        (_, None) => leaves.push(Leaf { value, places: places.clone(), is_in_listed_object }),
    }
}

/// Returns the rest of a path that leads through `parent`.
fn below<'a>(path: &'a str, parent: &str) -> Option<&'a str> {
    path.strip_prefix(parent)?.strip_prefix('.')
}

/// Returns whether one leaf of each field can be chosen so that no two are in different elements of one array.
fn share_elements(fields: &[Vec<Leaf<'_>>], chosen: &[(&Value, usize)]) -> bool {
    let Some((leaves, others)) = fields.split_first() else { return true };
    // A field that is absent, or has a value outside of any listed object, restricts no other.
    if leaves.is_empty() || leaves.iter().any(|leaf| !leaf.is_in_listed_object) {
        return share_elements(others, chosen);
    }
    let fits = |(array, position): &(&Value, usize)| {
        chosen.iter().all(|(other, other_position)| !std::ptr::eq(*array, *other) || position == other_position)
    };
    leaves.iter().any(|leaf| leaf.places.iter().all(fits) && share_elements(others, &[chosen, &leaf.places].concat()))
}

/// Returns true if one verdict is true, and otherwise `None` if one is unknown.
fn any(verdicts: impl IntoIterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(false);
    for verdict in verdicts {
        match verdict {
            Some(true) => return Some(true),
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

/// Returns false if one verdict is false, and otherwise `None` if one is unknown.
fn all(verdicts: impl IntoIterator<Item = Option<bool>>) -> Option<bool> {
    any(verdicts.into_iter().map(|verdict| verdict.map(|is_met| !is_met))).map(|is_broken| !is_broken)
}
