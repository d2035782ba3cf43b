//! Reads `RESTORE_SPAN`, which consumers and producers can have.

use oncebox::operations::restore::Spans;

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::text::text;

/// Returns the spans of a function, if it has any.
pub(super) fn spans_of(aws: &Aws, function: &Function) -> Result<Option<Spans>, Failure> {
    let Some(text) = function.setting(Setting::RestoreSpan) else { return Ok(None) };
    let invalid = |problem: &str| Failure::Failed(text!("RESTORE_SPAN of {} is invalid: {problem}", function.owner()));
    let spans: Spans = text.parse().map_err(invalid)?;
    match spans.latest() {
        Some((_, until)) if until > aws.database.now() => {
            Err(invalid("it ends in the future; end it at a past time after the pause, and check its offset"))
        }
        latest => Ok(latest.map(|_| spans)),
    }
}
