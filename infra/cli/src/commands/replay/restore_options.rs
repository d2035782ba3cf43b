//! The options that turn a replay into the redo after a restore.

use clap::Args;
use oncebox::operations::restore::Decision;

use crate::shell::Options;

/// What an operator says about the selected events that wait.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "After a restore")]
pub(crate) struct RestoreOptions {
    /// Redo the writes that consumers with RESTORE_SPAN have lost, in their first order
    #[arg(long, conflicts_with_all = ["after", "rate", "missing", "outbox"])]
    pub(crate) restore: bool,
    /// Also redo in tables that are older than the backup. Only if you have copied the backup's items into them
    #[arg(long, requires = "restore")]
    pub(crate) in_place: bool,
    /// Forget an earlier span whose redo was not finished. Only if you went back to the old tables after that restore
    #[arg(long, requires = "restore")]
    pub(crate) abandoned: bool,
    /// A table that a consumer writes now, and that none of its settings names; can be repeated
    #[arg(long, requires = "restore", value_name = "TABLE")]
    pub(crate) also_writes: Vec<String>,
    /// The restored tables lack the writes of the selected events at an edge of the span
    #[arg(long, requires = "restore")]
    lost: bool,
    /// The tables have the writes of the selected events at an edge, or you have corrected them for the event in --event
    #[arg(long, requires = "restore", conflicts_with_all = ["lost", "accept", "status"])]
    pub(crate) done: bool,
    /// Commit the handler's writes for the selected events, although it may have emitted something else before
    #[arg(long, requires = "restore")]
    accept: bool,
    /// Accept the listed losses that no redo brings back, such as requests of an API, and redo the events behind them
    #[arg(long, requires = "restore")]
    pub(crate) accept_losses: bool,
    /// The status of the provider's response, for the selected events whose call cannot be repeated
    #[arg(long, requires = "restore")]
    status: Option<u16>,
    /// The body of that response, or the output of a call through a client as JSON
    #[arg(long, requires = "status")]
    body: Option<String>,
}

impl RestoreOptions {
    pub(crate) fn decision(&self) -> Option<Decision> {
        let response = self.status.map(|status| (status, self.body.clone().unwrap_or_default()));
        let decision = Decision { is_done: self.done, is_lost: self.lost, accepts: self.accept, response };
        (decision != Decision::default()).then_some(decision)
    }

    /// Returns these options as they were typed, without `--restore`.
    pub(crate) fn options(&self) -> Options {
        Options::NONE
            .with_flag("in-place", self.in_place)
            .with_flag("abandoned", self.abandoned)
            .with_each("also-writes", &self.also_writes)
            .with_flag("lost", self.lost)
            .with_flag("done", self.done)
            .with_flag("accept", self.accept)
            .with_flag("accept-losses", self.accept_losses)
            .with_each("status", self.status)
            .with_each("body", &self.body)
    }

    /// Returns the decision as it was typed, without the body.
    pub(crate) fn flags(&self) -> String {
        let flags = [(self.lost, " --lost"), (self.done, " --done"), (self.accept, " --accept")];
        let status = self.status.map(|status| format!(" --status {status}"));
        flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).chain(status.as_deref()).collect()
    }
}
