//! Keeps the replaced upserts of a large outbox in a temporary file, which the system deletes when the command ends.

use std::fs::File;
use std::io::{BufRead, BufReader, Seek, Write};

use oncebox::operations::restore::Restore;

use crate::failure::Failure;

const MAX_IN_MEMORY: usize = 1000;
const ACTION: &str = "use a temporary file, whose folder you can choose with TMPDIR";

#[derive(Default)]
pub(super) struct ReplacedUpserts(Option<File>);

impl ReplacedUpserts {
    pub(super) fn take_from(&mut self, restore: &mut Restore) -> Result<(), Failure> {
        let lines = restore.take_replaced(MAX_IN_MEMORY);
        if lines.is_empty() {
            return Ok(());
        }
        let file = self.0.take().map_or_else(tempfile::tempfile, Ok).map_err(Failure::of(ACTION))?;
        writeln!(self.0.insert(file), "{}", lines.join("\n")).map_err(Failure::of(ACTION))
    }

    pub(super) fn put_back(self, restore: &mut Restore) -> Result<(), Failure> {
        let Some(mut file) = self.0 else { return Ok(()) };
        file.rewind().and_then(|()| restore.put_back(BufReader::new(file).lines())).map_err(Failure::of(ACTION))
    }
}
