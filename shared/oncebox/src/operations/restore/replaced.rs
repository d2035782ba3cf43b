//! Lets the CLI keep replaced upserts outside its memory.
//!
//! A consumer without an inbox reports one for nearly every entity in the outbox. They matter only for the doubts, and only
//! beside another write of their item. Which items have one is known only after the redo.

use std::collections::BTreeSet;

use super::{Lost, Restore};
use crate::consumer::redo::{Answer, Message, Role};

impl Restore {
    /// Removes the replaced upserts if there are more than `keep`, and returns a line without payload for each.
    pub fn take_replaced(&mut self, keep: usize) -> Vec<String> {
        if self.replaced.len() <= keep {
            return Vec::new();
        }
        self.replaced.clear();

        let mut lines = Vec::new();
        for event in self.without_row.extract_if(.., |event| event.answer.role == Role::Replaced) {
            let Lost { consumer, is_fifo, place, answer, .. } = event;
            lines.extend(serde_json::to_string(&(&consumer, is_fifo, place, &answer)));
            self.found.remove(&(consumer, answer.key));
        }
        lines
    }

    /// Adds those of the taken upserts that can matter. Call it right before [`doubts`](Self::doubts).
    ///
    /// # Errors
    /// Returns the error of a line that could not be read.
    pub fn put_back(&mut self, lines: impl Iterator<Item = std::io::Result<String>>) -> std::io::Result<()> {
        let others = self.committed.iter().chain(&self.without_row).filter(|one| one.answer.role != Role::Replaced);
        let written = BTreeSet::from_iter(others.flat_map(Lost::writes).map(|(write, _)| write.as_read()));
        // A write by hand whose item is unknown conflicts with any write of its table, so one of each table is enough.
        let mut tables = BTreeSet::new();

        for line in lines {
            let (consumer, is_fifo, place, answer): (String, bool, usize, Answer) = serde_json::from_str(&line?)?;
            let event = Lost { place, ..Lost::new((&consumer, is_fifo), answer, Message(Box::default())) };
            if event.writes().any(|(write, _)| written.contains(&write.as_read()) || tables.insert(write.of_any_item()))
                && self.replaced.insert((event.answer.items.clone(), event.answer.footprints.clone()))
            {
                self.without_row.push(event);
            }
        }
        Ok(())
    }
}
