use super::system::{ALARMS, function};
use super::{checks, good, run};
use crate::deployment::facts::alarms::{Alarm, AlarmTopic};

#[test]
fn a_producer_in_another_namespace_needs_its_own_alarm_on_mistakes() {
    let mut facts = good();
    facts.system.functions.push(function("api", &[("METRICS_NAMESPACE", "team")], Vec::new()));
    let [finding] = &run(&facts)[..] else { panic!("{:?}", checks(&facts)) };
    assert!(finding.resource == "team" && finding.problem.ends_with("of api"), "{finding:?}");
    facts.system.functions.last_mut().unwrap().is_other_language = true;
    assert_eq!(checks(&facts), [""; 0]);
}

#[test]
fn a_topic_that_reaches_nobody_is_a_mistake_unless_it_is_chosen_unconfirmed_or_emulated() {
    for (arn, topic, mistakes) in [
        (ALARMS, AlarmTopic::Missing, 1),
        (ALARMS, AlarmTopic::HasKeyOfAws, 1),
        (ALARMS, AlarmTopic::HasNoSubscriber, 1),
        (ALARMS, AlarmTopic::IsUnconfirmed, 0),
        (ALARMS, AlarmTopic::NeedsNoSubscriber, 0),
        ("arn:aws:sns:r:000000000000:alarms", AlarmTopic::HasNoSubscriber, 0),
    ] {
        let mut facts = good();
        facts.alarms = facts.alarms.into_iter().map(|alarm| Alarm { actions: vec![arn.into()], ..alarm }).collect();
        facts.alarm_topics.insert(arn.into(), topic);
        assert_eq!((checks(&facts), run(&facts).len()), (vec!["alarm-topic"], mistakes), "{arn} {topic:?}");
    }
}

#[test]
fn a_silent_alarm_counts_only_if_it_is_the_systems_and_no_other_one_notifies() {
    for (namespace, metric, of, expected) in [
        ("oncebox", "Quarantined", "billing", &[][..]),
        ("other-stage", "Transient", "billing", &[]),
        ("AWS/Lambda", "Errors", "unrelated", &[]),
        ("AWS/Lambda", "Errors", "billing", &["alarm-actions"]),
    ] {
        let mut facts = good();
        let [namespace, metric, of] = [namespace, metric, of].map(str::to_owned);
        facts.alarms.insert(Alarm { namespace, metric, of, fires_without_data: false, actions: Vec::new() });
        assert_eq!(checks(&facts), expected);
    }
}
