//! Checks that the alarms reach somebody.
//!
//! An alarm without an action is only a warning, because a composite alarm or an EventBridge rule can pass it on.

use std::collections::{BTreeMap, BTreeSet};

use super::doctor::Doctor;
use crate::deployment::facts::alarms::{Alarm, AlarmTopic};
use crate::deployment::queue;
use crate::shell::Command;
use crate::text::Text;

const UNNOTICED: &str = "nobody is told when messages wait for a person";
const EMULATOR_ACCOUNT: &str = "000000000000";

/// Returns whether the alarms of a real account reach nobody, although no person has chosen that or is about to confirm.
fn is_mistake(arn: &str, topic: AlarmTopic) -> bool {
    match topic {
        AlarmTopic::Delivers | AlarmTopic::IsUnconfirmed | AlarmTopic::NeedsNoSubscriber => false,
        AlarmTopic::Missing | AlarmTopic::HasKeyOfAws | AlarmTopic::HasNoSubscriber => {
            arn.split(':').nth(4) != Some(EMULATOR_ACCOUNT)
        }
    }
}

impl Doctor<'_> {
    /// Reports either the warnings or the mistakes.
    pub(super) fn check_notifications(&mut self, as_warnings: bool) {
        let facts = self.facts;
        let delivers = |arn: &String| facts.alarm_topics.get(arn).is_none_or(|topic| *topic == AlarmTopic::Delivers);
        let is_noticed = |alarm: &Alarm| {
            let mut same = facts.own_alarms().filter(|other| (&other.metric, &other.of) == (&alarm.metric, &alarm.of));
            same.any(|other| other.actions.iter().any(delivers))
        };
        // Terraform disables this alarm for a consumer that expects events without a handler.
        let silent = facts.own_alarms().filter(|alarm| alarm.metric != "Unhandled" && !is_noticed(alarm));
        let (mut without_action, mut topics) = (BTreeSet::new(), BTreeMap::new());
        for alarm in silent {
            without_action.extend(alarm.actions.is_empty().then_some(alarm.metric.as_str()));
            topics.extend(alarm.actions.iter().filter_map(|arn| facts.alarm_topics.get_key_value(arn)));
        }
        if as_warnings && !without_action.is_empty() {
            self.report(
                "alarm-actions",
                "alarms",
                format!("alarms on {} have no enabled action", Vec::from_iter(without_action).join(", ")),
                UNNOTICED,
                "let them notify a topic, as \"Receive the alarms\" in docs/operations.md describes",
            );
        }
        for (arn, topic) in topics.into_iter().filter(|(arn, topic)| is_mistake(arn, **topic) != as_warnings) {
            let (problem, fix) = match topic {
                AlarmTopic::Delivers => continue,
                AlarmTopic::Missing => ("it does not exist", "create it again, and subscribe to it".into()),
                AlarmTopic::HasKeyOfAws => {
                    ("CloudWatch cannot use its key alias/aws/sns", "give it a key of your own, or none".into())
                }
                AlarmTopic::IsUnconfirmed => {
                    ("its subscription is not confirmed", "follow the link in the message from AWS".into())
                }
                AlarmTopic::HasNoSubscriber | AlarmTopic::NeedsNoSubscriber => {
                    let subscribe = Command::aws("sns subscribe")
                        .option("topic-arn", arn)
                        .option("protocol", "email")
                        .option("notification-endpoint", "ADDRESS");
                    ("it has no confirmed subscription", Text::from(subscribe) + ", and confirm the mail")
                }
            };
            self.report(
                "alarm-topic",
                queue::name(arn),
                format!("alarms notify this topic, but {problem}"),
                UNNOTICED,
                fix,
            );
        }
    }
}
