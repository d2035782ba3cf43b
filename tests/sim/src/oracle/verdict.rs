//! Decides whether a run is right, or wrong with the report that its author needs.

use super::case::Case;
use super::handler::{Branch, Condition, Shape, Step, Write};
use super::row::Field;

const COMPARES_MISSING: &str = "compares-missing-attribute";
const GUARD_DROPPED: &str = "guard-dropped";
const GUARD_KEEPS_FAILING: &str = "guard-keeps-failing";
const NEW_ATTRIBUTE: &str = "unguarded-new-attribute";
const PUT_CHANGES_TYPE: &str = "put-changes-type";
const PUT_ERASES: &str = "put-erases-attribute";
const UNGUARDED_PUT: &str = "unguarded-put";
const UPSERT_DIFFERS: &str = "upsert-attributes-differ";

/// How a run compares with the plain loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It equals the loop.
    Serial,
    /// It differs, and the library has reported a mistake of the handlers that can cause this.
    Reported,
    /// It differs, although no mistake of the handlers can cause this.
    NotSerial,
    /// It differs because of a mistake that the library has not reported.
    SilentlyWrong,
    /// The library has reported a mistake that no handler makes.
    FalseReport,
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 5] = [Self::Serial, Self::Reported, Self::NotSerial, Self::SilentlyWrong, Self::FalseReport];

    /// Returns the name in the result of the simulation.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Serial => "serial_runs",
            Self::Reported => "reported_runs",
            Self::NotSerial => "not_serial",
            Self::SilentlyWrong => "silently_wrong",
            Self::FalseReport => "false_reports",
        }
    }

    /// Returns whether the library has a defect.
    #[must_use]
    pub fn is_failure(self) -> bool {
        !matches!(self, Self::Serial | Self::Reported)
    }
}

/// A mistake that a handler makes.
struct Mistake {
    name: &'static str,
    /// Whether it lets other handlers change an item unnoticed.
    breaks_guard: bool,
}

/// Judges a run in which values differ from those of the loop, or a set has become a list, or neither.
pub(super) fn judge(case: &Case, values_differ: bool, has_lost_set: bool, reports: &[&str]) -> Outcome {
    let mistakes: Vec<Mistake> = case.handlers.iter().flatten().flat_map(|step| mistakes(case, step)).collect();
    let mut causes = mistakes.iter().filter(|mistake| mistake.breaks_guard && case.can_lose_updates).peekable();
    if values_differ && causes.peek().is_none() {
        Outcome::NotSerial
    } else if values_differ && !causes.any(|mistake| reports.contains(&mistake.name))
        || has_lost_set && !reports.contains(&PUT_CHANGES_TYPE)
    {
        Outcome::SilentlyWrong
    } else if reports.iter().any(|report| mistakes.iter().all(|mistake| mistake.name != *report)) {
        Outcome::FalseReport
    } else if values_differ || has_lost_set {
        Outcome::Reported
    } else {
        Outcome::Serial
    }
}

fn mistakes(case: &Case, step: &Step) -> Vec<Mistake> {
    let has = |is_kind: fn(&Write) -> bool| [&step.then, &step.otherwise].iter().any(|Branch(write, _)| is_kind(write));
    let puts_back = has(|write| matches!(write, Write::PutBack));
    let puts = has(|write| matches!(write, Write::Put(_)));
    let puts_plain = has(|write| matches!(write, Write::PutPlain(_)));
    let has_members = case.handlers.iter().flatten().any(|step| step.looks_at.contains(&Field::Members));
    let lacks_fields = step.read.is_some_and(|read| read.shape == Shape::Row) && (has_members || case.has_wide_items);
    let sees_all = step.read.is_some_and(|read| read.shape.sees_all());
    let is_unguarded = step.read.is_some_and(|read| !read.method.guards() || !case.has_guards);
    let orders =
        step.conditions.iter().any(|condition| matches!(condition, Condition::Below(..) | Condition::AtLeast(..)));
    // Name, whether the step makes the mistake, and whether it can then overwrite the change of another handler.
    let all = [
        (NEW_ATTRIBUTE, puts_back || puts && sees_all, puts_back),
        // Every put rounds the rate, which is reported after a read without a list of fields.
        (PUT_CHANGES_TYPE, puts_back || puts_plain || puts && sees_all, false),
        (PUT_ERASES, (puts || puts_plain) && lacks_fields, false),
        (UNGUARDED_PUT, puts && is_unguarded, !case.has_parents),
        (GUARD_DROPPED, sees_all && case.has_wide_items, true),
        (GUARD_KEEPS_FAILING, !step.pause.is_zero(), false),
        (COMPARES_MISSING, orders, false),
        // The step can remove the attribute of the upserts.
        (UPSERT_DIFFERS, case.has_conditions && has(|write| matches!(write, Write::Edit(_))), false),
    ];
    let made = all.into_iter().filter(|(_, is_made, _)| *is_made);
    made.map(|(name, _, breaks_guard)| Mistake { name, breaks_guard }).collect()
}
