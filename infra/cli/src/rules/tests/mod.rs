mod alarms;
mod system;

use serde_json::json;
use system::{CASES, Changed, DEAD, QUEUE, RELAY_DEAD, function};

use super::agreement::wrong_keys;
use super::{run, warnings};
use crate::deployment::facts::Facts;
use crate::deployment::subscriptions::Subscription;

/// Returns a system without mistakes. Its functions are a consumer, a relay and a sweeper.
fn good() -> Facts {
    Changed(&json!({})).facts()
}

fn checks(facts: &Facts) -> Vec<&'static str> {
    let keys = facts.system.consumers().flat_map(|one| wrong_keys(one, None, &facts.subscriptions, &facts.senders));
    let warnings = warnings(facts).into_iter().chain(keys).map(|warning| warning.finding);
    run(facts).into_iter().chain(warnings).map(|finding| finding.check).collect()
}

#[test]
fn correct_systems_have_no_mistake() {
    for (name, change) in CASES["correct"].as_object().unwrap() {
        assert_eq!(run(&Changed(change).facts()), [], "{name}");
    }
}

#[test]
fn each_listed_mistake_is_found_or_listed_as_invisible() {
    for (name, mistake) in CASES["mistakes"].as_object().unwrap() {
        let found = checks(&Changed(&mistake["change"]).facts());
        match mistake["doctor"].as_str() {
            Some(check) => assert!(found.contains(&check), "{name}: {found:?}"),
            None => assert!(found.is_empty(), "{name}: {found:?}"),
        }
    }
}

/// The check that finds a mistake, and how to make it.
type Mistake = (&'static str, fn(&mut Facts));

#[test]
fn what_was_deleted_after_the_deployment_is_found() {
    let mistakes: [Mistake; 6] = [
        ("alarms", |facts| facts.alarms.retain(|alarm| alarm.of != "outbox-relay")),
        ("missing-table", |facts| drop(facts.tables.remove("inbox"))),
        ("missing-queue", |facts| drop(facts.queues.remove(QUEUE))),
        ("missing-queue", |facts| drop(facts.queues.remove(DEAD))),
        ("missing-queue", |facts| drop(facts.queues.remove(RELAY_DEAD))),
        ("missing-topic", |facts| facts.subscriptions.missing_topics.push("orders-2".into())),
    ];
    for (check, make) in mistakes {
        let mut facts = good();
        make(&mut facts);
        assert_eq!(checks(&facts), [check]);
    }
}

#[test]
fn a_rule_of_another_system_is_checked_like_a_subscription() {
    for (has_role, dead_letters_key, expected) in [
        (false, None, &["queue-policy"][..]),
        (true, None, &[]),
        (true, Some("alias/aws/sqs"), &["queue-key", "queue-key"]),
    ] {
        let mut facts = good();
        let sender = "arn:aws:events:r:1:rule/platform/deliveries".to_owned();
        facts.senders.subscriptions.push(Subscription { sender, has_role, ..facts.subscriptions.all[0].clone() });
        facts.queues.get_mut(DEAD).unwrap().kms_key = dead_letters_key.map(str::to_owned);
        assert_eq!(checks(&facts), expected);
    }
}

#[test]
fn an_index_that_gets_inbox_rows_is_found() {
    for (keys, layout, expected) in [
        (&["event_type"][..], "plain", Some("to prefixed")),
        (&["SK", "content_hash"], "plain", Some("to prefixed")),
        (&["customer", "processed_at"], "plain", Some("to prefixed")),
        (&["event_type", "created_at"], "plain", None),
        (&["event_type"], "prefixed", None),
        (&["SK", "pk"], "plain", Some("INBOX_LAYOUT to prefixed")),
        (&["SK", "pk"], "prefixed", Some("INBOX_LAYOUT to both")),
        (&["SK", "pk"], "both", Some("INBOX_LAYOUT to spread")),
        (&["SK", "pk"], "spread", None),
        (&["SK", "GSI1SK"], "plain", None),
    ] {
        let mut facts = good();
        let key = |name: &&str| crate::deployment::facts::Key { name: (*name).to_owned(), is_string: true };
        let table = facts.tables.get_mut("inbox").unwrap();
        table.keys.push(key(&"SK"));
        table.indexes.insert("own".to_owned(), keys.iter().map(key).collect());
        let settings = [("INBOX_SORT_KEY", "SK"), ("INBOX_LAYOUT", layout)];
        facts.system.functions[0].settings.extend(settings.map(|(name, value)| (name.to_owned(), value.to_owned())));
        match (&run(&facts)[..], expected) {
            ([], None) => {}
            ([finding], Some(fix)) => {
                assert!(finding.check == "inbox-index" && finding.fix.to_string().contains(fix), "{keys:?}")
            }
            _ => panic!("{keys:?} {layout}: {:?}", checks(&facts)),
        }
    }
}

#[test]
fn a_scheduled_producer_is_not_a_sweeper() {
    let mut facts = good();
    let producer = function("nightly", &[("EVENT_SOURCE", "/nightly"), ("OUTBOX_KEEP_DAYS", "0")], Vec::new());
    facts.system.functions.push(producer);
    facts.scheduled.insert("nightly".to_owned());
    assert_eq!(checks(&facts), [""; 0]);
    facts.scheduled.remove("outbox-sweeper");
    assert_eq!(checks(&facts), ["sweeper"]);
}

/// A template can set the variables of all functions in one place.
#[test]
fn a_sweeper_is_known_by_its_alarm() {
    let mut facts = good();
    facts.system.functions.push(function("nightly", &[("OUTBOX_KEEP_DAYS", "0")], Vec::new()));
    facts.scheduled.insert("nightly".to_owned());
    assert_eq!(checks(&facts), [""; 0]);
    facts.system.functions[2].settings.insert("EVENT_SOURCE".to_owned(), "/orders".to_owned());
    assert_eq!(checks(&facts), [""; 0]);
    facts.scheduled.remove("outbox-sweeper");
    assert_eq!(checks(&facts), ["sweeper"]);
}

#[test]
fn timers_fire_into_the_outbox_of_those_who_schedule_them() {
    for (setting, value, check) in
        [("OUTBOX_TABLE", "other", "timers-outbox"), ("TIMERS_TABLE", "other", "timers-function")]
    {
        let mut facts = Changed(&json!({"timers.exists": true})).facts();
        facts.system.functions[0].settings.insert(setting.to_owned(), value.to_owned());
        assert_eq!(checks(&facts), [check, "missing-table"]);
    }
}

#[test]
fn two_relays_must_not_publish_the_same_events() {
    let shares = |first: &str, second: &str| {
        let mut facts = good();
        let mut relay = facts.system.functions[1].clone();
        relay.name = "fifo-relay".to_owned();
        relay.settings.insert("ROUTES".into(), format!(r#"{{"{second}": ["arn:aws:sns:r:1:orders.fifo"]}}"#));
        facts.system.functions[1]
            .settings
            .insert("ROUTES".into(), format!(r#"{{"{first}": ["arn:aws:sns:r:1:orders"]}}"#));
        facts.system.functions.push(relay);
        checks(&facts).contains(&"shared-events")
    };
    for (first, second) in
        [("Order", "Order"), ("Order", "Order/OrderShipped"), ("Order/OrderShipped", "Order"), ("*", "*")]
    {
        assert!(shares(first, second), "{first} and {second}");
    }
    for (first, second) in [("Order", "Ledger"), ("Order/OrderPlaced", "Order/OrderShipped"), ("*", "Ledger")] {
        assert!(!shares(first, second), "{first} and {second}");
    }
}

#[test]
fn a_fifo_default_route_must_not_stand_beside_the_fifo_route_of_another_relay() {
    let shares = |first: serde_json::Value, second: serde_json::Value| {
        let mut facts = good();
        let mut relay = facts.system.functions[1].clone();
        relay.name = "second-relay".to_owned();
        relay.settings.insert("ROUTES".into(), second.to_string());
        facts.system.functions[1].settings.insert("ROUTES".into(), first.to_string());
        facts.system.functions.push(relay);
        checks(&facts).contains(&"shared-events")
    };
    let (fifo, standard) = ("arn:aws:sns:r:1:orders.fifo", "arn:aws:sns:r:1:orders");
    assert!(shares(json!({"*": [fifo]}), json!({"Payment": [fifo]})));
    assert!(shares(json!({"Payment": [fifo]}), json!({"*": [standard, fifo]})));
    assert!(!shares(json!({"*": [fifo]}), json!({"Payment": [standard]})));
    assert!(!shares(json!({"*": [standard], "Order": [fifo]}), json!({"Payment": [fifo]})));
}

#[test]
fn a_queue_can_get_its_events_from_another_system() {
    let mut facts = good();
    facts.subscriptions.all.clear();
    assert_eq!(checks(&facts), ["subscription"]);
    let source = &mut facts.queues.get_mut(QUEUE).unwrap().policy["Statement"]["Condition"]["ArnEquals"];
    source["aws:SourceArn"] = json!("arn:aws:sns:r:2:payments");
    assert_eq!(checks(&facts), [""; 0]);
}

#[test]
fn a_consumer_without_a_topic_says_so_in_its_policy_or_its_settings() {
    let without_topic = || {
        let mut facts = good();
        facts.subscriptions.all.clear();
        facts
    };
    for (action, expected) in [("sqs:SendMessage", vec![]), ("sqs:GetQueueAttributes", vec!["subscription"])] {
        let mut facts = without_topic();
        facts.queues.get_mut(QUEUE).unwrap().policy =
            json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::1:root"}, "Action": action}});
        assert_eq!(checks(&facts), expected, "{action}");
    }
    let mut facts = without_topic();
    for function in &mut facts.system.functions {
        function.settings.insert("CONSUMED_SOURCES".into(), "/paylane".into());
    }
    assert_eq!(checks(&facts), [""; 0]);
}

#[test]
fn the_events_of_a_consumer_with_an_outbox_have_its_name_as_their_source() {
    let mut system = good().system;
    let consumer = system.functions.iter_mut().find(|function| !function.is_publisher()).unwrap();
    consumer.settings.retain(|name, _| !["OUTBOX_TABLE", "EVENT_SOURCE"].contains(&name.as_str()));
    assert_eq!(consumer.event_source(), None);
    consumer.settings.insert("OUTBOX_TABLE".into(), "outbox".into());
    let key = format!("{}#e-1", consumer.owner());
    assert!(system.event_keys("e-1").contains(&key));
}

#[test]
fn the_policy_of_another_accounts_key_is_not_checked() {
    let mut facts = good();
    facts.queues.get_mut(QUEUE).unwrap().kms_key = Some("arn:aws:kms:r:2:key/1".into());
    assert_eq!(checks(&facts), [""; 0]);
}

#[test]
fn a_suggested_command_names_the_system() {
    let mut facts = good();
    facts.system.scope = crate::shell::Options::NONE.with("stack", "dev");
    facts.system.functions[0].mappings[0].state = "Disabled".into();
    assert_eq!(run(&facts)[0].fix.to_string(), "oncebox resume billing --stack dev");
}

#[test]
fn the_remedy_for_rows_that_are_already_kept_leaves_the_inbox_window_as_it_is() {
    let findings = run(&Changed(&json!({"outbox.keep_days": 365})).facts());
    assert!(
        findings[0].fix.to_string().starts_with("set REPLAY_WINDOW_DAYS to 9, and replay no older event"),
        "{findings:?}"
    );
}

#[test]
fn an_inbox_takes_the_ttl_attribute_that_its_table_has() {
    let fixes =
        |change| Vec::from_iter(run(&Changed(&change).facts()).into_iter().map(|finding| finding.fix.to_string()));
    assert_eq!(fixes(json!({"inbox.ttl": "ttl"})), ["set INBOX_TTL_ATTRIBUTE to ttl in each function with this inbox"]);
    assert_eq!(fixes(json!({"inbox.ttl": "ttl", "consumer.settings": {"INBOX_TTL_ATTRIBUTE": "ttl"}})), [""; 0]);
    assert_eq!(fixes(json!({"inbox.ttl": null})), ["enable TTL with the attribute expires_at"]);
}

#[test]
fn a_key_needs_permissions_for_sns() {
    let mut facts = good();
    facts.queues.get_mut(QUEUE).unwrap().kms_key = Some("alias/own".into());
    let root = json!({"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::1:root"}, "Action": "kms:*"});
    facts.keys.insert("alias/own".into(), json!({"Statement": [root]}));
    assert_eq!(checks(&facts), ["queue-key"]);
    let policy = json!({"Statement": [{"Effect": "Allow", "Principal": {"Service": ["sns.amazonaws.com"]},
        "Action": ["kms:GenerateDataKey*", "kms:Decrypt"]}]});
    facts.keys.insert("alias/own".into(), policy);
    assert_eq!(checks(&facts), [""; 0]);
}

#[test]
fn a_key_needs_permissions_for_every_service_that_the_queue_admits() {
    let admit = |principal, source: &str| {
        json!({"Statement": {"Effect": "Allow", "Principal": principal, "Action": "sqs:SendMessage",
            "Condition": {"ArnEquals": {"aws:SourceArn": source}}}})
    };
    let (topic, bucket) = ("arn:aws:sns:r:2:payments", "arn:aws:s3:::uploads");
    for (policy, service, queues) in [
        (admit(json!({"Service": "sns.amazonaws.com"}), topic), "sns.amazonaws.com", 2),
        (admit(json!("*"), topic), "sns.amazonaws.com", 2),
        (admit(json!({"Service": "s3.amazonaws.com"}), bucket), "s3.amazonaws.com", 1),
    ] {
        let mut facts = good();
        facts.subscriptions.all.clear();
        for arn in [QUEUE, DEAD] {
            let queue = facts.queues.get_mut(arn).unwrap();
            (queue.policy, queue.kms_key) = (policy.clone(), Some("alias/own".into()));
        }
        assert_eq!(checks(&facts), vec!["queue-key"; queues], "{policy}");
        let key = json!({"Statement": {"Effect": "Allow", "Principal": {"Service": service}, "Action": "kms:*"}});
        facts.keys.insert("alias/own".into(), key);
        assert_eq!(checks(&facts), [""; 0], "{policy}");
    }
}
