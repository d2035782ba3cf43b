//! Checks that consumers expect the replay of every event that an outbox keeps.

use oncebox::inbox::Retention;

use super::doctor::Doctor;
use crate::deployment::system::Setting;

impl Doctor<'_> {
    pub(super) fn check_replay_window(&mut self, outbox: &str) {
        let system = &self.facts.system;
        let (routes, days) = (system.routes(outbox), system.keep_days(outbox));
        for consumer in system.consumers().filter(|one| self.facts.subscriptions.any_leads_to(&routes, one)) {
            // With this setting, a consumer says which events it expects, and checks that when it starts.
            if consumer.setting(Setting::ReplayWindowDays).is_some() || consumer.setting(Setting::InboxTable).is_none()
            {
                continue;
            }
            let stated = consumer.retention();
            let needed = Retention { replay: u16::try_from(days).unwrap_or(u16::MAX), ..stated };
            if stated.check().is_ok() && needed.check().is_err() {
                // A larger inbox window alone is no remedy here, because the keys of rows that exist keep their expiry.
                let covered = u32::from(stated.inbox) - stated.max_redelivery_days();
                self.report(
                    "replay-window",
                    consumer.owner(),
                    format!("the outbox {outbox} keeps events for {days} days, which its inbox window does not cover"),
                    "a replay can send events that are too old for the inbox, and they are quarantined",
                    format!(
                        "set REPLAY_WINDOW_DAYS to {covered}, and replay no older event; before you increase \
                         INBOX_WINDOW_DAYS instead, read docs/cli.md#keep-events"
                    ),
                );
            }
        }
    }
}
