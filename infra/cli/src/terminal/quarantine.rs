//! Prints messages in quarantine, and what was done with them.

use super::screen::{DRY_RUN, Print, Screen};
use crate::commands::quarantine::done::Done;
use crate::commands::quarantine::list::{Group, List, Message};
use crate::commands::quarantine::show::{Detail, Details, Response};
use crate::text::text;
use crate::wording::{self, EDITED, count};

impl Print for List {
    fn print(&self, screen: &mut Screen) {
        if self.list.is_none() {
            return screen.all_clear(if self.is_filtered() {
                "No message matches."
            } else {
                "No message is in quarantine."
            });
        }
        let groups = self.groups.iter().map(|group| {
            let Group { messages, consumer, reason, event_type, .. } = group.clone();
            let last = wording::time(group.last_failed_at);
            [messages.to_string(), consumer, reason, event_type, last, wording::short(&group.example)]
        });
        screen.table(["MESSAGES", "CONSUMER", "REASON", "TYPE", "LAST FAILURE (UTC)", "ERROR, FOR EXAMPLE"], groups);
        let messages = self.messages.iter().map(|message| {
            let Message { id, consumer, reason, aggregate_id, .. } = message.clone();
            let last = if message.is_edited { EDITED.to_owned() } else { wording::time(message.last_failed_at) };
            [id, consumer, reason, aggregate_id, last]
        });
        screen.table(["EVENT", "CONSUMER", "REASON", "ENTITY", "LAST FAILURE (UTC)"], messages);
        if self.messages.len() < self.total {
            screen.line(format!("… and {} more (--limit)", self.total - self.messages.len()));
        }
        screen.conditional(&self.discards());
        screen.next(self.next("EVENT", "one message, with its id for EVENT"));
    }
}

impl Print for Details {
    fn print(&self, screen: &mut Screen) {
        for message in &self.messages {
            let Detail { id, consumer, reason, detail, event_type, aggregate_id, received_from, message_id, .. } =
                message;
            let [first, last] = [message.first_failed_at, message.last_failed_at].map(wording::time);
            let receives = usize::try_from(message.receive_count).unwrap_or_default();
            let lines = [
                ("event", id.clone()),
                ("consumer", consumer.clone()),
                ("reason", reason.clone()),
                ("state", if message.is_edited { EDITED.to_owned() } else { String::new() }),
                (if message.is_edited { "error before the edit" } else { "error" }, wording::stored_error(detail)),
                ("cancelled", if message.is_cancelled { wording::CANCELLED.to_owned() } else { String::new() }),
                ("event type", event_type.clone()),
                ("entity", aggregate_id.clone()),
                ("came from", received_from.clone()),
                ("not accepted by", message.destinations.join(", ")),
                ("message id", message_id.clone()),
                ("received", count(receives, "time")),
                ("first failure", first),
                (if message.is_edited { "edited" } else { "last failure" }, last),
                ("body", count(message.bytes, "byte") + if message.body.is_none() { "; --body prints it" } else { "" }),
            ];
            let lines = lines.into_iter().filter(|(_, value)| !value.is_empty());
            screen.table(["", "MESSAGE"], lines.map(|(name, value)| [name.to_owned(), value]));
            if !message.message_attributes.is_empty() {
                let attributes = message.message_attributes.iter();
                screen.table(["ATTRIBUTE", "VALUE"], attributes.map(|(name, one)| [name.clone(), one.value.clone()]));
            }
            if let Some(body) = &message.body {
                screen.body(body);
            }
            if let Some(Response { status, headers, body }) = &message.response {
                let headers = headers.iter().map(|(name, value)| ["header".to_owned(), format!("{name}: {value}")]);
                let size = ["body".to_owned(), if body.is_empty() { "empty".to_owned() } else { "below".to_owned() }];
                screen.table(
                    ["", "STORED RESPONSE"],
                    [["status".to_owned(), status.to_string()]].into_iter().chain(headers).chain([size]),
                );
                screen.body(body);
            }
        }
    }
}

impl Print for Done {
    fn print(&self, screen: &mut Screen) {
        if self.is_dry_run {
            screen.line(DRY_RUN);
        } else {
            screen.line(self.headline());
            self.remarks().iter().for_each(|remark| screen.line(remark));
            if self.is_interrupted {
                screen.line("Interrupted. Run the same command again to continue.");
            }
        }
        for (caption, error) in self.errors() {
            screen.line(caption);
            screen.line(text!("  ") + error);
        }
        screen.conditional(&self.conditional);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_with_different_reasons_are_not_discarded_together() {
        let text = |reasons: &[&str]| {
            let group = |reason: &&str| Group { reason: (*reason).to_owned(), ..Group::default() };
            let groups = reasons.iter().map(group).collect();
            let mut screen = Screen::default();
            List { groups, total: 2, list: Some("list-1".to_owned()), ..List::default() }.print(&mut screen);
            format!("{screen:?}")
        };
        assert!(text(&["malformed", "malformed"]).contains("quarantine discard list-1"));
        assert!(!text(&["unknown"]).contains("quarantine"));
        for other in ["unknown", "permanent"] {
            let text = text(&["malformed", other]);
            assert!(text.contains("list --reason malformed") && !text.contains("discard"), "{text}");
        }
    }
}
