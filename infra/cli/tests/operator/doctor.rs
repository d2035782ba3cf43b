//! `oncebox doctor`.

use std::collections::BTreeSet;

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, MetricDatum};
use aws_sdk_dynamodb::types::TimeToLiveSpecification;
use aws_sdk_sqs::types::QueueAttributeName;
use oncebox::time::{Clock, SystemClock};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::support::account::{Account, topic};
use crate::support::aws::{aws_config, serve, set_variable, unsubscribe};
use crate::support::tool::{Run, Tool};

const ALARMS: &str = "arn:aws:sns:us-east-1:000000000000:alarms";

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_finds_only_planted_mistakes() {
    // On the emulator, messages are otherwise redelivered earlier than the template says.
    let visibility = ["VisibilityTimeoutSeconds=30", "HttpVisibilityTimeoutSeconds=36"];
    let topic = format!("AlarmTopicArn={ALARMS}");
    let stack =
        Stack::start(&["--parameter", visibility[0], "--parameter", visibility[1], "--parameter", &topic]).unwrap();
    let tool = Tool::new(&stack, "doctor");
    let findings = || tool.json(&["doctor"]).1["findings"].as_array().unwrap().clone();
    assert_eq!(findings(), [json!(null); 0]);

    let config = aws_config(&stack).await;
    on_an_emulator_alarms_are_a_warning_until_they_reach_somebody(&tool, &config).await;
    a_queue_policy_is_evaluated_or_named(&tool, &config).await;
    an_alarm_topic_with_a_key_of_aws_is_found_by_the_id_of_that_key(&tool, &aws_sdk_sns::Client::new(&config)).await;
    a_filter_with_a_wrong_key_is_a_mistake(&tool, &aws_sdk_sns::Client::new(&config)).await;
    a_typo_in_a_filter_is_a_warning(&tool, &aws_sdk_sns::Client::new(&config)).await;
    for (kind, queue, attribute, value) in [
        ("queues", "billing", QueueAttributeName::VisibilityTimeout, "3"),
        ("queues", "inventory", QueueAttributeName::RedrivePolicy, ""),
        ("dlqs", "payment", QueueAttributeName::MessageRetentionPeriod, "345600"),
        ("queues", "notification", QueueAttributeName::Policy, ""),
        ("queues", "notification", QueueAttributeName::KmsMasterKeyId, "alias/aws/sqs"),
    ] {
        let change = stack.sqs.set_queue_attributes().queue_url(stack.name([kind, queue]));
        change.attributes(attribute, value).send().await.unwrap();
    }
    let lambda = aws_sdk_lambda::Client::new(&config);
    for (function, setting, value) in [
        ("billing", "MAX_RECEIVE_COUNT", "999"),
        ("inventory", "INBOX_WINDOW_DAYS", "14"),
        ("notification", "QUARANTINE_TABLE", ""),
    ] {
        set_variable(&lambda, stack.name(["functions", function]), setting, value).await;
    }
    for function in ["outbox-relay", "order-projection"] {
        stack.enable_event_sources(function, false).await.unwrap();
    }
    let mappings =
        lambda.list_event_source_mappings().function_name(stack.name(["functions", "payment"])).send().await.unwrap();
    let change = lambda.update_event_source_mapping().uuid(mappings.event_source_mappings()[0].uuid().unwrap());
    change.set_function_response_types(Some(Vec::new())).send().await.unwrap();
    let events = aws_sdk_eventbridge::Client::new(&config);
    for rule in events.list_rules().send().await.unwrap().rules() {
        events.disable_rule().name(rule.name().unwrap()).send().await.unwrap();
    }
    let cloudwatch = aws_sdk_cloudwatch::Client::new(&config);
    for alarm in cloudwatch.describe_alarms().send().await.unwrap().metric_alarms() {
        cloudwatch.delete_alarms().alarm_names(alarm.alarm_name().unwrap()).send().await.unwrap();
    }
    // Lambda has counted an invocation of which the log has no line.
    let api = stack.name(["functions", "order-api"]);
    let invocation = MetricDatum::builder()
        .metric_name("Invocations")
        .dimensions(Dimension::builder().name("FunctionName").value(api).build())
        .timestamp(DateTime::from_secs(SystemClock.now().as_second() - 1800))
        .value(1.0);
    cloudwatch.put_metric_data().namespace("AWS/Lambda").metric_data(invocation.build()).send().await.unwrap();
    unsubscribe(&config, "OrderProjection").await;
    let ttl = TimeToLiveSpecification::builder().attribute_name("expires_at").enabled(true).build().unwrap();
    let expiring = stack.dynamo.update_time_to_live().table_name(stack.name(["tables", "quarantine"]));
    expiring.time_to_live_specification(ttl).send().await.unwrap();
    stack.dynamo.delete_table().table_name(stack.name(["tables", "pending-calls"])).send().await.unwrap();
    for queue in ["order-projection", "outbox-relay"] {
        stack.sqs.delete_queue().queue_url(stack.name(["dlqs", queue])).send().await.unwrap();
    }

    let found = findings();
    assert!(found.iter().all(|one| one["cost"] != "" && one["fix"] != ""), "{found:?}");
    let found: BTreeSet<&str> = found.iter().map(|finding| finding["check"].as_str().unwrap()).collect();
    let planted = [
        "alarms",
        "batch-failures",
        "dead-letter-queue",
        "dead-letter-retention",
        "inbox-window",
        "logs",
        "missing-queue",
        "missing-table",
        "paused",
        "quarantine-table",
        "queue-key",
        "queue-policy",
        "receive-count-setting",
        "relay-paused",
        "subscription",
        "sweeper",
        "timers-alarm",
        "timers-schedule",
        "unexpected-ttl",
        "visibility-timeout",
    ];
    assert_eq!(found, planted.into());
    let status = tool.text(&["status"]);
    assert_eq!(status.matches("create the queue").count(), 2, "{status}");
    assert!(status.contains("oncebox resume order-projection"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscribers_keys_are_checked_if_another_services_outbox_feeds_the_topic() {
    // The filters of this account test the message body.
    for (publisher, key, count) in
        [("shop", "event_type", 1), ("shop", "tenant", 0), ("without-outbox", "event_type", 0)]
    {
        let mut account = Account::default();
        account.add_outbox("shop");
        account.add_consumer("ledger", "book");
        account.subscribe("ledger-book", &topic(publisher)).filter = Some(json!({key: ["a"]}).to_string());
        let (_, report) = account.serve().await.ask("doctor --stack ledger");
        let all = ["findings", "warnings"].into_iter().flat_map(|list| report[list].as_array().unwrap());
        assert_eq!(all.filter(|one| one["check"] == "filter-key").count(), count, "{report}");
    }
}

async fn a_queue_policy_is_evaluated_or_named(tool: &Tool<'_>, config: &aws_config::SdkConfig) {
    use QueueAttributeName::Policy;

    let (sqs, queue) = (aws_sdk_sqs::Client::new(config), tool.stack.name(["queues", "billing"]));
    let read = sqs.get_queue_attributes().queue_url(queue).attribute_names(Policy).send().await.unwrap();
    let deployed: Value = read.attributes.unwrap()[&Policy].parse().unwrap();
    for (condition, expected, named) in [
        (json!({"ArnNotEquals": {"aws:SourceArn": "arn:aws:sns:us-east-1:000000000000:other"}}), 1, "queue-policy"),
        (json!({"StringNotEquals": {"aws:SourceVpce": "vpce-1"}}), 3, "could not be evaluated"),
        (json!({"Bool": {"aws:SecureTransport": "false"}}), 0, ""),
    ] {
        let mut policy = deployed.clone();
        let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*", "Condition": condition});
        policy["Statement"].as_array_mut().unwrap().push(deny);
        sqs.set_queue_attributes().queue_url(queue).attributes(Policy, policy.to_string()).send().await.unwrap();
        let (status, report) = tool.json(&["doctor"]);
        assert!(status == expected && report.to_string().contains(named), "{condition}: {status} {report}");
    }
}

async fn an_alarm_topic_with_a_key_of_aws_is_found_by_the_id_of_that_key(tool: &Tool<'_>, sns: &aws_sdk_sns::Client) {
    let set_key =
        |id| sns.set_topic_attributes().topic_arn(ALARMS).attribute_name("KmsMasterKeyId").attribute_value(id).send();
    set_key("1234abcd").await.unwrap();
    for manager in ["AWS", "CUSTOMER"] {
        let key = json!({"KeyMetadata": {"KeyId": "1234abcd", "KeyManager": manager}}).to_string();
        let kms = serve(axum::Router::new().fallback(async move || key)).await;
        let (_, report) =
            Tool { endpoint: Some(("AWS_ENDPOINT_URL_KMS", kms)), ..Tool::new(tool.stack, "doctor") }.json(&["doctor"]);
        assert_eq!(report["warnings"].to_string().contains("alias/aws/sns"), manager == "AWS", "{report}");
    }
    set_key("").await.unwrap();
}

/// Leaves the topic of the alarms with a subscriber.
async fn on_an_emulator_alarms_are_a_warning_until_they_reach_somebody(
    tool: &Tool<'_>,
    config: &aws_config::SdkConfig,
) {
    let assert_warning = |problem: &str| {
        let (status, report) = tool.json(&["doctor"]);
        let [warning] = &report["warnings"].as_array().unwrap()[..] else { panic!("{report}") };
        assert!(status == 0 && warning["problem"].as_str().unwrap().contains(problem), "{report}");
    };
    assert_warning("it does not exist");
    let sns = aws_sdk_sns::Client::new(config);
    sns.create_topic().name("alarms").send().await.unwrap();
    assert_warning("no confirmed subscription");
    aws_sdk_sqs::Client::new(config).create_queue().queue_name("pager").send().await.unwrap();
    let pager = "arn:aws:sqs:us-east-1:000000000000:pager";
    sns.subscribe().topic_arn(ALARMS).protocol("sqs").endpoint(pager).send().await.unwrap();
}

/// Leaves the filter with the key that the doctor has named.
async fn a_filter_with_a_wrong_key_is_a_mistake(tool: &Tool<'_>, sns: &aws_sdk_sns::Client) {
    let types = ["OrderPlaced", "StockRejected", "PaymentDeclined"];
    set_billing_filter(sns, &json!({"type": types})).await;
    let (status, report) = tool.json(&["doctor"]);
    let [finding] = &report["findings"].as_array().unwrap()[..] else { panic!("{report}") };
    assert_eq!(json!([status, finding["resource"], finding["check"]]), json!([1, "billing", "filter-key"]));
    let key = finding["fix"].as_str().unwrap().split('"').nth(1).unwrap();
    set_billing_filter(sns, &json!({key: types})).await;
}

async fn set_billing_filter(sns: &aws_sdk_sns::Client, filter: &Value) {
    let subscriptions = sns.list_subscriptions().send().await.unwrap();
    let billing = subscriptions.subscriptions().iter().find(|one| one.endpoint().unwrap().contains("Billing")).unwrap();
    let change = sns.set_subscription_attributes().subscription_arn(billing.subscription_arn().unwrap());
    change.attribute_name("FilterPolicy").attribute_value(filter.to_string()).send().await.unwrap();
}

/// Leaves the system without a mistake, but with the warnings.
async fn a_typo_in_a_filter_is_a_warning(tool: &Tool<'_>, sns: &aws_sdk_sns::Client) {
    let (_, report) = tool.json(&["doctor"]);
    assert_eq!((&report["warnings"], &report["unread"]), (&json!([]), &json!([])));
    set_billing_filter(sns, &json!({"event_type": ["OrderPlace", "StockRejected", "PaymentDeclined"]})).await;

    let (status, report) = tool.json(&["doctor"]);
    let warnings = report["warnings"].as_array().unwrap().iter();
    let found: Vec<_> = warnings.map(|one| json!([one["resource"], one["check"], one["event_type"]])).collect();
    let expected = json!([
        ["billing", "handler-without-subscription", "OrderPlaced"],
        ["billing", "subscription-without-handler", "OrderPlace"]
    ]);
    assert_eq!((status, json!(found)), (0, expected));
    for command in [&["doctor"][..], &["trace", "an-order-that-no-consumer-got"]] {
        let told = tool.text(command);
        assert!(told.contains("billing: it has a handler for OrderPlaced, but no subscription delivers"), "{told}");
    }
}
