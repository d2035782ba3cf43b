//! Reads each inbox once, for all consumers and producers that have a span.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use oncebox::inbox::InboxTable;
use oncebox::operations::restore::{LostWrite, MarkedTables, Resent, Restore, Spans, UnmatchedRows, marked_request};

use super::losses::Producers;
use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::tables::reader::Reader;
use crate::tables::scan_filter::Filter;

/// The end of the latest span that the writer of a row knew, in epoch milliseconds.
const MARK: &str = "oncebox_restore";
const RECEIPT: &str = "oncebox_receipt";
/// By how many milliseconds a commit can follow the time in its row. Lambda's limit of 15 minutes fits in with room to spare.
const MAX_COMMIT_DELAY: i64 = 3_600_000;

/// What only the inboxes know.
#[derive(Default)]
pub(super) struct Findings {
    /// The lost requests by their APIs and keys. A layout can have two rows for each.
    pub(super) requests: BTreeMap<(String, String), LostWrite>,
    /// The lost events whose messages were not found.
    pub(super) missing: Vec<LostWrite>,
    pub(super) resent: Vec<Resent>,
    /// The final discards of the spans, by their consumers and keys.
    pub(super) discards: BTreeMap<(String, String), LostWrite>,
    pub(super) marks: Marks,
}

/// What the functions have committed with their latest spans.
#[derive(Default)]
pub(super) struct Marks {
    /// By the consumer's name.
    pub(super) tables: BTreeMap<String, MarkedTables>,
    /// The functions of the APIs that have done so before their last deployment.
    pub(super) redeployed_apis: BTreeSet<String>,
}

/// Call it after the consumers have seen all messages.
pub(super) async fn read(
    aws: &Aws,
    restore: &Restore,
    consumers: &[(&Function, Spans)],
    producers: &Producers<'_>,
) -> Result<Findings, Failure> {
    let mut findings = Findings::default();
    let tables =
        consumers.iter().chain(&producers.all).filter_map(|(function, _)| function.setting(Setting::InboxTable));
    for table in BTreeSet::from_iter(tables) {
        let (consumers, apis) = (users_of(table, consumers), users_of(table, &producers.all));
        let mut searches = Vec::from_iter(consumers.iter().map(|(function, spans, inbox)| {
            UnmatchedRows::new(restore, inbox, function.owner(), (spans, function.timeout))
        }));

        let filter = filter(&Vec::from_iter(consumers.iter().chain(&apis).map(|(_, spans, _)| *spans)));
        let mut reader = Reader::scan(aws, table).filter(filter).showing("rows in the inbox");
        while let Some(rows) = reader.next().await? {
            for search in &mut searches {
                rows.iter().for_each(|row| search.note(row));
            }
            for (consumer, spans, inbox) in &consumers {
                let read = |row| LostWrite::of_discard(row, inbox, consumer.owner(), (spans, consumer.timeout));
                let discards = rows.iter().filter_map(read);
                findings.discards.extend(discards.map(|one| ((one.writer.clone(), one.key.clone()), one)));

                let marked = findings.marks.tables.entry(consumer.owner().to_owned()).or_default();
                rows.iter().for_each(|row| marked.note(row, inbox, consumer.owner(), spans));
            }
            for (api, spans, inbox) in &apis {
                let lost = rows.iter().filter_map(|row| LostWrite::of_request(row, inbox, (spans, api.timeout)));
                let own = lost.filter(|request| producers.may_have_name(api, &request.writer));
                findings.requests.extend(own.map(|one| ((one.writer.clone(), one.key.clone()), one)));

                let mut marked = rows.iter().filter_map(|row| marked_request(row, inbox, spans));
                if marked.any(|(name, at)| {
                    Some(at.as_millisecond()) < api.deployed_at && producers.may_have_name(api, &name)
                }) {
                    findings.marks.redeployed_apis.insert(api.name.clone());
                }
            }
        }

        for (missing, resent) in searches.into_iter().map(UnmatchedRows::finish) {
            findings.missing.extend(missing);
            findings.resent.extend(resent);
        }
    }
    Ok(findings)
}

fn users_of<'a>(table: &str, functions: &'a [(&Function, Spans)]) -> Vec<(&'a Function, &'a Spans, InboxTable)> {
    let users = functions.iter().filter(|(function, _)| function.setting(Setting::InboxTable) == Some(table));
    users.map(|(function, spans)| (*function, spans, InboxTable::read(&mut function.reader()))).collect()
}

/// Passes the rows that any span can have lost, and those that were written since a function's latest one.
fn filter(spans: &[&Spans]) -> Filter {
    let may_be_lost = |(backup, end): (Timestamp, Timestamp)| {
        let since = written_since(backup.as_millisecond() - MAX_COMMIT_DELAY);
        since.and(Filter::outside(MARK, end.as_millisecond()..=i64::MAX))
    };
    let latest_end = spans.iter().filter_map(|spans| spans.latest()).map(|(_, end)| end).min().unwrap_or_default();
    let bounds = BTreeSet::from_iter(spans.iter().flat_map(|spans| spans.bounds()));
    bounds.into_iter().map(may_be_lost).fold(Filter::at_least(MARK, latest_end.as_millisecond()), Filter::or)
}

/// Passes the rows of every layout with a time from `millis` on.
fn written_since(millis: i64) -> Filter {
    // A receipt begins with its time in microseconds, so its text sorts by time. A receipt in another form passes.
    let older = r#"{"at":0"#.to_owned()..=format!(r#"{{"at":{:016}"#, millis * 1000);
    Filter::at_least("processed_at", millis)
        .or(Filter::at_least("oncebox_processed_at", millis))
        .or(Filter::exists(RECEIPT).and(Filter::text_outside(RECEIPT, older)))
}
