//! Compares the spans with the tables that the functions name in their settings.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use aws_sdk_dynamodb::types::{PointInTimeRecoveryStatus, TableDescription};
use jiff::Timestamp;
use oncebox::operations::restore::Spans;
use serde::Serialize;

use super::history::last_other_restore;
use super::losses::Gap;
use crate::aws::Aws;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::shell::Command;
use crate::text::{Text, text};

/// By how much the time of an on-demand backup can be off, according to the reference of `CreateBackup`.
const ON_DEMAND_UNCERTAINTY: Duration = Duration::from_mins(1);
/// DynamoDB restores to a whole second.
const PRECISION: Duration = Duration::from_secs(1);

/// What the functions' tables say about a restore.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Tables {
    pub(crate) tables: Vec<UsedTable>,
    /// The functions that still use a replaced table, each with that table and the restored one.
    #[serde(skip)]
    pub(super) replaced: Vec<[String; 3]>,
    /// What keeps the exit status from 0 until the operator accepts it.
    pub(crate) gaps: Vec<Gap>,
    pub(crate) warnings: Vec<Text>,
}

/// A table of a function with the span.
#[derive(Debug, Serialize)]
pub(crate) struct UsedTable {
    pub(crate) function: String,
    pub(crate) table: String,
    /// The beginning of the function's span, in epoch milliseconds.
    pub(crate) backup_at: i64,
    /// Whether it was created after the backup and after any earlier redo, as a restored table is. `None` if it cannot be read.
    pub(crate) is_new: Option<bool>,
}

impl Tables {
    /// Describes the tables of the functions that have a span, and refuses a span that does not fit its backup.
    pub(super) async fn read(
        aws: &Aws,
        system: &System,
        restored: &[&(&Function, Spans)],
        in_place: bool,
    ) -> Result<Self, Failure> {
        let (mut found, mut described) = (Self::default(), BTreeMap::new());
        for (function, spans) in restored {
            let Some((backup, _)) = spans.latest() else { continue };
            let new_since = backup.max(last_other_restore(aws, function, spans).await?);
            for name in &function.tables {
                if let Entry::Vacant(place) = described.entry(name) {
                    place.insert(found.describe(aws, name).await);
                }
                let table = described.get(name).and_then(Option::as_ref);
                let is_new =
                    table.and_then(|table| time(table.creation_date_time()?)).map(|created| created > new_since);
                if let Some(table) = table.filter(|_| is_new == Some(true)) {
                    check_span(function.owner(), table, backup, spans.uncertainty())?;
                    found.find_users_of_source(system, table);
                    found.warn_of_unknown_source(table, backup);
                }
                let (function, backup_at) = (function.owner().to_owned(), backup.as_millisecond());
                found.tables.push(UsedTable { function, table: name.clone(), backup_at, is_new });
            }
        }
        if let Some((_, span_end)) = restored.iter().filter_map(|(_, spans)| spans.latest()).max() {
            found.find_users_without_span(system, span_end, in_place);
        }
        Ok(found)
    }

    pub(super) fn of(&self, function: &str) -> impl Iterator<Item = &str> {
        self.tables.iter().filter(move |used| used.function == function).map(|used| used.table.as_str())
    }

    fn find_users_without_span(&mut self, system: &System, span_end: Timestamp, in_place: bool) {
        let may_be_restored = |table: &&String| {
            self.tables.iter().any(|used| used.table == **table && (in_place || used.is_new != Some(false)))
        };
        for function in &system.functions {
            if function.setting(Setting::RestoreSpan).is_none()
                && let Some(shared) = function.tables.iter().find(may_be_restored)
            {
                let cause = format!(
                    "{} uses the table {shared}, but has no RESTORE_SPAN; if it writes that table and you have restored it, deploy it with the span, or \
                     its lost writes are not found",
                    function.owner()
                );
                self.gaps.push(Gap::new(function, Setting::RestoreSpan, span_end, cause));
            }
        }
    }

    /// Returns the tables that a redo must not write: those that are older than the backup, and those whose age is unknown.
    ///
    /// The forecast does not show every write, so a consumer that has only old tables counts as writing them.
    pub(super) fn not_restored(&self, consumer: &str, may_write: impl Fn(&str) -> bool) -> (Vec<String>, Vec<String>) {
        let own = Vec::from_iter(self.tables.iter().filter(|used| used.function == consumer));
        let has_only_old = own.iter().all(|used| used.is_new == Some(false));
        let written = |is_new| {
            let tables = own.iter().filter(|used| used.is_new == is_new && (has_only_old || may_write(&used.table)));
            tables.map(|used| used.table.clone()).collect()
        };
        (written(Some(false)), written(None))
    }

    /// Also warns of a table without backups, which a restored table is at first.
    async fn describe(&mut self, aws: &Aws, name: &str) -> Option<TableDescription> {
        let table = aws.dynamodb.describe_table().table_name(name).send().await;
        let table = self.or_warn(table.map_err(Failure::of(format!("describe the table {name}"))))?.table?;
        let backups = aws.dynamodb.describe_continuous_backups().table_name(name).send().await;
        let backups = self.or_warn(backups.map_err(Failure::of(format!("read the backups of the table {name}"))));
        let status = backups.as_ref().map(|backups| {
            backups
                .continuous_backups_description()?
                .point_in_time_recovery_description()?
                .point_in_time_recovery_status()
        });
        if status.is_some_and(|status| status != Some(&PointInTimeRecoveryStatus::Enabled)) {
            let enable = Command::aws("dynamodb update-continuous-backups")
                .option("table-name", name)
                .option("point-in-time-recovery-specification", "PointInTimeRecoveryEnabled=true");
            self.warnings.push(text!("the table {name} has no backups; run: ") + enable);
        }
        Some(table)
    }

    /// The redo needs no permission for the user's tables, and a setting can name something else.
    fn or_warn<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.warnings.push(failure.into())).ok()
    }

    /// Leaves two checks to the operator if the table has no `RestoreSummary`, which DynamoDB can drop once it is active.
    fn warn_of_unknown_source(&mut self, table: &TableDescription, backup: Timestamp) {
        let warning = text!(
            "DynamoDB does not name the backup of the table {}; check that the response of your restore has the \
             RestoreDateTime {backup}, that the span has +-60s for an on-demand backup, and that no function still uses the \
             old table",
            table.table_name().unwrap_or_default()
        );
        if table.restore_summary().is_none() && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Notes the functions that still use the table which this one replaces.
    fn find_users_of_source(&mut self, system: &System, table: &TableDescription) {
        let Some(source) = table.restore_summary().and_then(|summary| summary.source_table_arn()) else { return };
        let (old, new) = (source.rsplit('/').next().unwrap_or_default(), table.table_name().unwrap_or_default());
        let uses_old =
            |function: &&Function| old != new && function.tables.iter().any(|name| name == old || name == source);
        for function in system.functions.iter().filter(uses_old) {
            self.replaced.push([function.owner(), old, new].map(str::to_owned));
        }
    }
}

fn time(time: &aws_sdk_dynamodb::primitives::DateTime) -> Option<Timestamp> {
    Timestamp::from_millisecond(time.to_millis().ok()?).ok()
}

/// Refuses a span that contradicts what DynamoDB says about the backup, if it says anything.
fn check_span(function: &str, table: &TableDescription, backup: Timestamp, stated: Duration) -> Result<(), Failure> {
    let Some(summary) = table.restore_summary() else { return Ok(()) };
    let Some(restored_to) = time(summary.restore_date_time()) else { return Ok(()) };
    let (kind, uncertainty, suffix) = match summary.source_backup_arn() {
        Some(_) => ("an on-demand backup, which can be a minute off,", ON_DEMAND_UNCERTAINTY, "+-60s"),
        None => ("the state", Duration::ZERO, ""),
    };
    if restored_to.duration_since(backup).unsigned_abs() + uncertainty <= stated + PRECISION {
        return Ok(());
    }
    Err(Failure::Failed(text!(
        "the table {} is {kind} of {restored_to}, which does not fit RESTORE_SPAN of {function}; begin the span with \
         {restored_to}{suffix}, and restore all tables to the same time",
        table.table_name().unwrap_or_default()
    )))
}

#[cfg(test)]
mod tests {
    use aws_sdk_dynamodb::primitives::DateTime;
    use aws_sdk_dynamodb::types::RestoreSummary;

    use super::*;

    fn restored(backup_arn: Option<&str>) -> TableDescription {
        let summary = RestoreSummary::builder().restore_date_time(DateTime::from_secs(1000)).restore_in_progress(false);
        let summary = summary
            .source_table_arn("arn:aws:dynamodb:r:1:table/old")
            .set_source_backup_arn(backup_arn.map(Into::into));
        TableDescription::builder().table_name("new").restore_summary(summary.build().unwrap()).build()
    }

    #[test]
    fn a_span_must_cover_every_time_that_its_backup_can_have() {
        let check = |backup_arn, from, stated| {
            check_span(
                "billing",
                &restored(backup_arn),
                Timestamp::from_second(from).unwrap(),
                Duration::from_secs(stated),
            )
        };
        assert!(
            check(None, 1000, 0).is_ok() && check(Some("arn"), 1000, 60).is_ok() && check(Some("arn"), 990, 70).is_ok()
        );
        assert!(check(None, 4600, 0).unwrap_err().to_string().contains("begin the span with 1970-01-01T00:16:40Z,"));
        assert!(check(Some("arn"), 1000, 0).unwrap_err().to_string().contains("00:16:40Z+-60s"));
    }

    #[test]
    fn a_function_that_keeps_the_replaced_table_is_a_problem() {
        let function = |name: &str, table: &str| Function {
            name: name.into(),
            tables: [table.into()].into(),
            ..Function::default()
        };
        let system =
            System { functions: vec![function("api", "old"), function("billing", "new")], ..System::default() };
        let mut tables = Tables::default();
        tables.find_users_of_source(&system, &restored(None));
        assert_eq!(tables.replaced, [["api", "old", "new"]]);
    }

    #[test]
    fn a_table_without_a_restore_summary_gets_one_warning_with_the_skipped_checks() {
        let (mut tables, active) = (Tables::default(), TableDescription::builder().table_name("active").build());
        for table in [&restored(None), &active, &active] {
            tables.warn_of_unknown_source(table, Timestamp::UNIX_EPOCH);
        }
        assert_eq!(tables.warnings.len(), 1);
        for part in ["table active", "RestoreDateTime 1970-01-01T00:00:00Z", "still uses the old table"] {
            assert!(tables.warnings[0].to_string().contains(part), "{:?}", tables.warnings);
        }
    }

    fn of_billing(tables: [(&str, bool); 2]) -> Tables {
        let used = |(table, is_new): (&str, bool)| UsedTable {
            function: "billing".into(),
            table: table.into(),
            backup_at: 0,
            is_new: Some(is_new),
        };
        Tables { tables: tables.map(used).into(), ..Tables::default() }
    }

    #[test]
    fn a_write_of_a_table_that_was_not_restored_is_refused() {
        let mut tables = of_billing([("orders", true), ("ledger", false)]);
        assert_eq!(tables.not_restored("billing", |table| table == "orders"), (vec![], vec![]));
        assert_eq!(tables.not_restored("billing", |_| true).0, ["ledger"]);
        tables.tables[0].is_new = Some(false);
        assert_eq!(tables.not_restored("billing", |_| false).0, ["orders", "ledger"]);
        tables.tables[0].is_new = None;
        assert_eq!(tables.not_restored("billing", |table| table == "orders"), (vec![], vec!["orders".to_owned()]));
    }

    #[test]
    fn a_user_of_a_restored_table_without_the_span_needs_acceptance() {
        use crate::commands::report::Report;

        let function = Function { name: "mail".into(), tables: ["orders".into()].into(), ..Function::default() };
        let mut tables = of_billing([("orders", true), ("ledger", false)]);
        tables.find_users_without_span(
            &System { functions: vec![function], ..System::default() },
            Timestamp::MAX,
            false,
        );
        let mut report = super::super::Restored { tables, ..Default::default() };
        assert!(report.needs_attention());
        report.tables.gaps[0].is_accepted = true;
        assert!(!report.needs_attention());
    }
}
