//! Finds the functions that have had their span without the restored tables.
//!
//! The rows that they wrote then have the span's mark, so no redo repeats them, although the writes are in the old tables.
//! A later end of the span loses these rows. It also loses those whose writes the restored tables have, so after any such
//! write, the tables must be restored again.

use oncebox::operations::restore::{MarkedTables, Spans};

use super::history::Redo;
use super::inbox::Marks;
use super::losses::Gap;
use super::refusals::command;
use super::report::Restored;
use super::search::Search;
use crate::commands::replay::Replay;
use crate::conditional::Conditional;
use crate::deployment::system::Function;
use crate::failure::Failure;
use crate::refusal::Refusal;
use crate::shell::Suggest;
use crate::text::{Text, text};

const RESTORE_AGAIN: &str = "restore the same backup again under new names, and repeat steps 3 and 4 of \
                             docs/how-to/restore.md with these tables and a later end of the span, for every function";

impl Search<'_> {
    /// Refuses the redo for such a consumer. For an API, the rows only show that it can have happened.
    pub(super) async fn check_marks(
        &self,
        marks: &Marks,
        replay: &Replay,
        report: &mut Restored,
    ) -> Result<(), Failure> {
        let mut has_finished = false;
        for (consumer, spans) in &self.functions.all {
            let redo = Redo::read(self.aws, consumer).await?;
            has_finished |= redo == Redo::Finished;
            let marked = marks.tables.get(consumer.owner());
            let Some(marked) = marked.filter(|marked| self.has_lost_table(consumer, marked, replay)) else { continue };

            let is_restored = |is_new| replay.after_restore.in_place || is_new != Some(false);
            let has_written = report.tables.tables.iter().any(|used| {
                used.function == consumer.owner()
                    && is_restored(used.is_new)
                    && names(&used.table).any(|name| marked.may_have(name))
            });
            let remedy = if has_written || redo != Redo::NotBegun {
                RESTORE_AGAIN.into()
            } else {
                self.extend_span(consumer, spans)
            };
            let who = consumer.owner();
            let cause = text!(
                "{who} had its RESTORE_SPAN while it wrote a table that it no longer has, so the redo would skip these writes; "
            );
            let condition =
                format!("{who} still writes a table that none of its settings names, whose name you then add");
            let with_table = command(replay, &self.system.scope).open_option("also-writes");
            report.refusals.add(Refusal::new(cause + remedy).unless(Conditional::new(condition, with_table)));
        }

        for (api, spans) in self.producers.all.iter().filter(|(api, _)| marks.redeployed_apis.contains(&api.name)) {
            // After the redo, the API is meant to run, and deployments are usual.
            if !has_finished && Redo::read(self.aws, api).await? != Redo::Finished {
                report.tables.gaps.extend(spans.latest().map(|(_, end)| Gap::of_redeployed(api, end)));
            }
        }
        Ok(())
    }

    /// Returns false for a consumer whose settings name no table, because nothing then shows which ones it has.
    fn has_lost_table(&self, consumer: &Function, marked: &MarkedTables, replay: &Replay) -> bool {
        let own = self.system.consumers().filter(|one| one.owner() == consumer.owner()).flat_map(|one| &one.tables);
        let tables = own.chain(&replay.after_restore.also_writes).flat_map(|table| names(table));
        !consumer.tables.is_empty() && marked.has_other_than(&Vec::from_iter(tables))
    }

    fn extend_span(&self, consumer: &Function, spans: &Spans) -> Text {
        if !consumer.is_paused() {
            let pause = Suggest::Pause.of(self.system.unique_name(consumer), &self.system.scope);
            return text!("pause it, wait for a minute plus its timeout, and repeat this command: ") + pause;
        }
        let spans = spans.extended_to(self.aws.database.now());
        text!("keep it paused, and deploy only this function with: ") + Text::unbroken(&format!("RESTORE_SPAN={spans}"))
    }
}

/// Returns how the code can name the table of a setting, which can be an ARN.
fn names(table: &str) -> impl Iterator<Item = &str> {
    [table].into_iter().chain(table.rsplit_once('/').map(|(_, name)| name))
}
