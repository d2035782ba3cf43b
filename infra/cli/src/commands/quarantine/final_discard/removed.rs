//! Messages that are no longer in quarantine. Only the inbox shows whether a final discard has removed them.

use std::collections::BTreeSet;

use super::calls;
use crate::aws::Aws;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::shell::Suggest;
use crate::tables::audit;
use crate::tables::inbox;
use crate::tables::quarantined::Case;
use crate::tables::reader::Reader;
use crate::text::{Text, text};

pub(super) const DISCARDED_BEFORE: &str =
    "the event already has a final discard, so check whether someone has applied it by hand";

/// Where a message has been in quarantine.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    table: String,
    pub(super) owner: String,
    /// The key of its event.
    pub(super) key: String,
}

impl Place {
    pub(super) fn of(case: &Case) -> Self {
        let key = case.pk.strip_prefix(&format!("{}#", case.owner)).unwrap_or_default();
        Self { table: case.table.clone(), owner: case.owner.clone(), key: key.to_owned() }
    }

    fn function<'a>(&self, system: &'a System) -> Option<&'a Function> {
        let mut owners = system.functions.iter().filter(|function| function.owner() == self.owner);
        owners.find(|function| function.setting(Setting::QuarantineTable) == Some(&self.table))
    }
}

/// Returns for each id where people have acted on a message with it. Their records also have sources that no setting names.
pub(super) async fn find(
    aws: &Aws,
    system: &System,
    ids: &[String],
    consumer: Option<&str>,
) -> Result<Vec<BTreeSet<Place>>, Failure> {
    let mut found = vec![BTreeSet::new(); ids.len()];
    let keys = Vec::from_iter(ids.iter().map(|id| system.event_keys(id)));
    for table in system.values(Setting::QuarantineTable).into_iter().filter(|_| !ids.is_empty()) {
        let mut reader = Reader::scan(aws, table).keys_only().showing("keys in quarantine");
        while let Some(rows) = reader.next().await? {
            let messages = rows.iter().filter_map(audit::message_of);
            for (owner, key) in messages.filter(|(owner, _)| consumer.is_none_or(|consumer| consumer == *owner)) {
                let own_id = key.split_once('#').map_or(key, |(_, id)| id);
                for ((id, keys), places) in ids.iter().zip(&keys).zip(&mut found) {
                    if id == own_id || keys.iter().any(|known| known == key) {
                        places.insert(Place { table: table.to_owned(), owner: owner.to_owned(), key: key.to_owned() });
                    }
                }
            }
        }
    }
    Ok(found)
}

/// Fails unless the event has a final discard in one of these places, and an inbox row in all. Returns the warnings, each with its place.
pub(super) async fn check_final(
    aws: &Aws,
    system: &System,
    id: &str,
    places: BTreeSet<Place>,
) -> Result<Vec<(Place, String)>, Failure> {
    let (mut warnings, mut is_final, mut problem) = (Vec::new(), false, None);
    for place in places {
        let Some(function) = place.function(system) else { continue };
        let warning = match inbox::applied(aws, function, &place.key).await? {
            Some(row) if row.is_discarded => {
                is_final = true;
                if let Some(call) = calls::find(aws, function, &place.key).await? {
                    let doubt = format!("{} may have carried out the event's call before its discard", call.provider);
                    let texts = [doubt].into_iter().chain(calls::key_warning(&call));
                    warnings.extend(texts.map(|text| (place.clone(), text)));
                }
                DISCARDED_BEFORE
            }
            Some(_) => *problem.insert("the event has been applied meanwhile, so do not apply it by hand"),
            None => return Err(not_final(system, function, &place.key)),
        };
        warnings.push((place, warning.to_owned()));
    }

    if is_final {
        return Ok(warnings);
    }
    let problem =
        problem.unwrap_or("the message has left quarantine, and its consumer is not among the selected functions");
    let event = warnings.first().map_or(id, |(place, _)| &place.key);
    Err(Failure::Failed(
        text!("{problem}; see what happened with ") + Suggest::Trace.of(event, &system.scope).in_backticks(),
    ))
}

fn not_final(system: &System, function: &Function, key: &str) -> Failure {
    let (who, id) = (function.owner(), key.split_once('#').map_or(key, |(_, id)| id));
    let replay =
        Suggest::Replay.within(&system.scope).option("event", id).option("consumer", system.unique_name(function));
    let problem = text!(
        "the message has left the quarantine of {who} without a final discard, so a copy can still be applied; if an outbox \
         keeps the event, and you have not applied it by hand, send it again with "
    );
    Failure::Failed(not_yet(problem + replay.in_backticks() + ", and use --final if it returns to quarantine"))
}

/// Completes the error of an event that is not in quarantine.
pub(super) fn not_yet(error: impl Into<Text>) -> Text {
    error.into()
        + "; if the event is still retried, do not apply it by hand yet; wait for the end of its retry window, or let its \
           handler reject it, as in docs/operations.md#discard-an-event-that-is-still-retried"
}
