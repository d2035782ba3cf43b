//! Reads the inbox of a consumer.

use oncebox::inbox::InboxTable;
use oncebox::operations::AppliedEvent;

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;

/// Returns the inbox row of an event, if the function has an inbox and has applied the event.
pub(crate) async fn applied(aws: &Aws, function: &Function, event_key: &str) -> Result<Option<AppliedEvent>, Failure> {
    let Some(table) = function.setting(Setting::InboxTable) else { return Ok(None) };
    let found =
        AppliedEvent::find_in(&aws.database, &InboxTable::read(&mut function.reader()), function.owner(), event_key)
            .await;
    found.map_err(Failure::of(format!("read the inbox {table}")))
}
