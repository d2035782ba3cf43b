//! Knows which mistakes the handlers make, so that correct code is neither stopped nor warned.

use super::case::Case;
use super::handler::{Call, Condition, Method, Place, Read, Shape, Step, Task, Write};
use super::observed::Observed;
use super::row::Field;

pub(super) const UNCHECKED_READ: &str = "unchecked-read";
pub(super) const READ_BEFORE_CALL: &str = "read-before-call";
pub(super) const READ_OUTSIDE_CLOSURE: &str = "read-outside-closure";
pub(super) const TOO_MANY_CHECKS: &str = "too-many-checks";
pub(super) const COMPARES_MISSING: &str = "compares-missing-attribute";
pub(super) const PUT_CHANGES_TYPE: &str = "put-changes-type";
pub(super) const PUT_ERASES: &str = "put-erases-attribute";
pub(super) const UNGUARDED_PUT: &str = "unguarded-put";
const GUARD_DROPPED: &str = "guard-dropped";
const GUARD_KEEPS_FAILING: &str = "guard-keeps-failing";
const UPSERT_DIFFERS: &str = "upsert-attributes-differ";

/// No transaction has room for the checks of so many items.
pub(super) const TOO_MANY: u64 = 100;

/// Describes each stop for a mistake that its event does not make, and each of the `reports` that no event deserves.
pub(super) fn false_reports(case: &Case, observed: &Observed, reports: &[&str]) -> Vec<String> {
    let tasks = case.tasks();
    let makes = |task: &Task, name: &str| of_event(case, *task).contains(&name);
    let stops = observed.stops().filter(|(event, name)| !makes(&tasks[event], name));
    let reports = reports.iter().filter(|name| !tasks.values().any(|task| makes(task, name)));
    let stops = stops.map(|(event, name)| format!("event {event} is stopped by {name}, but makes no such mistake"));
    stops.chain(reports.map(|name| format!("{name} is reported, but no event makes this mistake"))).collect()
}

fn of_event(case: &Case, task: Task) -> Vec<&'static str> {
    let steps = &case.handlers[task.handler];
    let call = task.call.filter(|_| !case.is_request(task.number));
    let mut all = Vec::new();
    for step in steps.iter().filter(|_| call != Some(Call::WithoutThen)) {
        all.extend(of_read(case, step, call).into_iter().filter(|_| case.is_checked));
        all.extend(of_write(case, step, call));
        if case.is_checked && case.is_request(task.number) && task.call == Some(Call::AfterReads) {
            all.extend(of_read_outside(step));
        }
    }
    all.into_iter().filter(|(_, is_made)| *is_made).map(|(name, _)| name).collect()
}

/// Returns the mistakes of reading a checked table, and whether the step makes each.
fn of_read(case: &Case, step: &Step, call: Option<Call>) -> Vec<(&'static str, bool)> {
    let Some(Read { method, shape }) = step.read else { return Vec::new() };
    let has_no_check = if step.place == Place::AllLines {
        let has_parent = case.guarded_by.is_some() && matches!(method, Method::GetItem | Method::Prefix | Method::Get);
        let lists_parent = case.guarded_by == Some(Place::Head) && method != Method::Prefix;
        !has_parent || call == Some(Call::WithOuterReads) || lists_parent && shape.sees_all()
    } else {
        shape.sees_all()
    };
    vec![
        (UNCHECKED_READ, has_no_check),
        (READ_BEFORE_CALL, call == Some(Call::AfterReads)),
        (TOO_MANY_CHECKS, step.place == Place::Settings(TOO_MANY)),
    ]
}

/// Returns the mistakes of a route that reads before its closure, and whether the step makes each.
fn of_read_outside(step: &Step) -> [(&'static str, bool); 2] {
    let puts =
        step.has(|write| matches!(write, Write::Put(_) | Write::PutRead(_) | Write::PutBack | Write::Replace(_)));
    // Only the route's own `Reads` keeps guards there.
    let is_unguarded = step.read.is_some_and(|read| !read.method.guards());
    [(READ_OUTSIDE_CLOSURE, step.read.is_some()), (UNGUARDED_PUT, puts && is_unguarded)]
}

/// Returns the other mistakes, and whether the step makes each.
fn of_write(case: &Case, step: &Step, call: Option<Call>) -> Vec<(&'static str, bool)> {
    let reads = |shape| step.read.is_some_and(|read| read.shape == shape);
    let sees_all = reads(Shape::Map) || reads(Shape::Flat);
    let is_own_read = |read: Read| read.method.guards() && call != Some(Call::WithOuterReads);
    let is_unguarded = step.read.is_some_and(|read| !is_own_read(read) || !case.has_guards);

    let puts = step.has(|write| matches!(write, Write::Put(_) | Write::PutRead(_) | Write::Replace(_)));
    let changes_type = step.has(|write| matches!(write, Write::SetAsRead(_)));
    let puts_another_type =
        step.read.is_some() && !reads(Shape::Row) && step.has(|write| matches!(write, Write::Put(_)));
    let puts_back = step.has(|write| matches!(write, Write::PutBack));
    let orders =
        step.conditions.iter().any(|condition| matches!(condition, Condition::Below(..) | Condition::AtLeast(..)));
    let has_members = case.handlers.iter().flatten().any(|step| step.looks_at.contains(&Field::Members));
    let lacks_fields = reads(Shape::Row) && (has_members || case.has_wide_items || case.is_checked);
    vec![
        // Every such put rounds the rate, which is reported after a read without a list of fields.
        (PUT_CHANGES_TYPE, puts && step.is_sdk && sees_all || changes_type),
        (PUT_ERASES, step.is_sdk && (puts && lacks_fields || puts_another_type)),
        (
            UNGUARDED_PUT,
            puts && sees_all
                || puts_another_type && !step.is_sdk
                || puts_back && step.place == Place::AllLines
                || (puts || puts_back)
                    && is_unguarded
                    && !step.read.is_some_and(|read| case.remembers(read.method) && step.place != Place::AllLines),
        ),
        (GUARD_DROPPED, sees_all && case.has_wide_items),
        (GUARD_KEEPS_FAILING, !step.pause.is_zero()),
        (COMPARES_MISSING, orders),
        // The step can remove the attribute of the upserts.
        (UPSERT_DIFFERS, case.has_conditions && step.has(|write| matches!(write, Write::Edit(_)))),
    ]
}
