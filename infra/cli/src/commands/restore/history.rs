//! Records each function's spans in its quarantine table, and whether their redo has finished.
//!
//! A backup of restored tables lacks whatever their redo had not brought back. Only that restore's span finds these writes, so a
//! later restore needs it too. The tables of a span are in use from its end until the end of the next one.

use std::collections::BTreeMap;

use jiff::Timestamp;
use oncebox::operations::restore::Spans;

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::tables::audit;

/// The first word of a recorded action. The spans follow it.
const BEGUN: &str = "begun";
const FINISHED: &str = "finished";
const ABANDONED: &str = "abandoned";

/// The known spans of a function by their ends, each with whether its redo has finished.
#[derive(Default)]
struct History(BTreeMap<Timestamp, (Spans, bool)>);

/// The unfinished spans that a function lacks.
pub(super) struct Lacking<'a> {
    pub(super) function: &'a Function,
    pub(super) spans: Vec<Spans>,
    /// What `RESTORE_SPAN` must become.
    pub(super) needed: Vec<Spans>,
}

/// How far the redo of a function's present spans has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Redo {
    /// Also if the function has no quarantine table for the record.
    NotBegun,
    /// Also if the function was resumed without a redo.
    Begun,
    Finished,
}

impl Redo {
    pub(crate) async fn read(aws: &Aws, function: &Function) -> Result<Self, Failure> {
        let Some(listed) = deployed(function) else { return Ok(Self::NotBegun) };
        Ok(History::read(aws, function).await?.redo_of(&listed))
    }
}

fn deployed(function: &Function) -> Option<Spans> {
    function.setting(Setting::RestoreSpan)?.parse().ok()
}

fn subject(function: &Function) -> String {
    format!("spans#{}", function.owner())
}

/// Records the spans with which a function is deployed.
pub(crate) async fn record_spans(aws: &Aws, function: &Function, is_finished: bool) -> Result<(), Failure> {
    let Some(spans) = deployed(function) else { return Ok(()) };
    record(aws, function, if is_finished { FINISHED } else { BEGUN }, &spans).await
}

async fn record(aws: &Aws, function: &Function, state: &str, spans: &Spans) -> Result<(), Failure> {
    let Some(table) = function.setting(Setting::QuarantineTable) else { return Ok(()) };
    audit::record_state(aws, table, &subject(function), &format!("{state} {spans}")).await
}

/// Returns when the function's latest other restore began, which is one whose span ends at another time than `listed`.
/// Its tables of that time have writes which a redo would take for lost.
pub(super) async fn last_other_restore(aws: &Aws, function: &Function, listed: &Spans) -> Result<Timestamp, Failure> {
    let end = |spans: &Spans| spans.latest().map(|(_, end)| end);
    let mut began = BTreeMap::new();
    for (at, _, spans) in recorded(aws, function).await? {
        began.entry(end(&spans)).or_insert(at);
    }
    began.remove(&end(listed));
    Ok(began.into_values().max().and_then(|at| Timestamp::from_millisecond(at).ok()).unwrap_or(Timestamp::MIN))
}

/// Returns the time, the state and the spans of each record, the oldest first.
async fn recorded(aws: &Aws, function: &Function) -> Result<Vec<(i64, String, Spans)>, Failure> {
    let Some(table) = function.setting(Setting::QuarantineTable) else { return Ok(Vec::new()) };
    let parse = |action: audit::Action| {
        let (state, spans) = action.name.split_once(' ')?;
        Some((action.at, state.to_owned(), spans.parse().ok()?))
    };
    Ok(audit::find(aws, table, &subject(function)).await?.into_iter().filter_map(parse).collect())
}

impl<'a> Lacking<'a> {
    /// Returns `None` if the function's spans find all that its tables can lack.
    pub(super) async fn read(aws: &Aws, function: &'a Function, listed: &Spans) -> Result<Option<Self>, Failure> {
        let needed = History::read(aws, function).await?.needed_for(listed);
        let spans = Vec::from_iter(needed.iter().filter(|span| listed.each().all(|one| one != **span)).cloned());
        Ok((!spans.is_empty()).then_some(Self { function, spans, needed }))
    }

    /// Records that the function went back to its old tables, which have the writes of these spans.
    pub(super) async fn abandon(&self, aws: &Aws) -> Result<(), Failure> {
        for span in &self.spans {
            record(aws, self.function, ABANDONED, span).await?;
        }
        Ok(())
    }
}

impl History {
    async fn read(aws: &Aws, function: &Function) -> Result<Self, Failure> {
        let mut history = Self::default();
        for (_, state, spans) in recorded(aws, function).await? {
            match state.as_str() {
                ABANDONED => history.0.retain(|_, (known, _)| *known != spans),
                state => history.add(&spans, state == FINISHED),
            }
        }
        Ok(history)
    }

    fn redo_of(&self, listed: &Spans) -> Redo {
        let known = |spans: &Spans| self.0.get(&spans.latest()?.1);
        match known(listed) {
            None => Redo::NotBegun,
            Some(_) if listed.each().all(|span| known(&span) == Some(&(span.clone(), true))) => Redo::Finished,
            Some(_) => Redo::Begun,
        }
    }

    fn add(&mut self, spans: &Spans, is_finished: bool) {
        let Some((_, latest)) = spans.latest() else { return };
        // A later restore has a later end. So these were mistakes, which the operator has corrected.
        self.0.retain(|end, _| *end <= latest);
        for span in spans.each() {
            let Some((_, end)) = span.latest() else { continue };
            let was_finished = self.0.get(&end).is_some_and(|(known, is_finished)| *known == span && *is_finished);
            self.0.insert(end, (span, is_finished || was_finished));
        }
    }

    /// Returns the spans that `listed` must become, the earliest first. It follows each backup to the tables that it was taken of.
    fn needed_for(mut self, listed: &Spans) -> Vec<Spans> {
        self.add(listed, false);
        let (mut needed, mut backup) = (Vec::new(), Timestamp::MAX);
        for (end, (span, is_finished)) in self.0.into_iter().rev() {
            let Some((from, _)) = span.latest().filter(|_| end <= backup) else { continue };
            backup = from;
            if !is_finished || listed.each().any(|one| one == span) {
                needed.insert(0, span);
            }
        }
        needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads spans such as `3-5,7-9`, in hours of one day.
    fn spans(hours: &str) -> Spans {
        let time = |hour: &str| format!("2027-01-15T{hour:0>2}:00:00Z");
        let span = |span: &str| Vec::from_iter(span.split('-').map(time)).join("/");
        Vec::from_iter(hours.split(',').map(span)).join(",").parse().unwrap()
    }

    #[test]
    fn a_redo_has_finished_only_for_the_spans_with_which_it_ran() {
        let mut history = History::default();
        history.add(&spans("3-5"), false);
        assert_eq!(history.redo_of(&spans("3-5")), Redo::Begun);
        // A resume records the spans again.
        [true, false].into_iter().for_each(|is_finished| history.add(&spans("3-5"), is_finished));
        let redos = ["3-5", "2-5", "1-2,3-5", "3-6", "3-5,7-9"].map(|listed| history.redo_of(&spans(listed)));
        assert_eq!(redos, [Redo::Finished, Redo::Begun, Redo::Begun, Redo::NotBegun, Redo::NotBegun]);
    }

    #[test]
    fn a_restore_needs_the_unfinished_spans_of_the_tables_that_it_goes_back_to() {
        for (recorded, listed, expected) in [
            (&[("3-5", false)][..], "7-9", "3-5,7-9"),
            (&[("3-5", false), ("3-5", true), ("3-5", false)], "7-9", "7-9"),
            (&[("3-5", false)], "4-9", "4-9"),
            (&[("3-5", false), ("4-8", true)], "6-10", "3-5,6-10"),
            (&[("3-5", false), ("4-8", true)], "9-10", "9-10"),
            (&[("3-5", false), ("4-8", false)], "3-5,9-10", "4-8,9-10"),
            (&[("1-2", false), ("1-2,3-5", false)], "3-5,7-9", "1-2,3-5,7-9"),
            (&[("1-2", false), ("1-2,3-5", true)], "7-9", "7-9"),
            (&[("3-6", false), ("3-5", true)], "7-9", "7-9"),
        ] {
            let mut history = History::default();
            recorded.iter().for_each(|(hours, is_finished)| history.add(&spans(hours), *is_finished));
            assert_eq!(history.needed_for(&spans(listed)), Vec::from_iter(spans(expected).each()), "{recorded:?}");
        }
    }
}
