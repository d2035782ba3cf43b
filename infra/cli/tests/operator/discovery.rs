//! How the tool finds the parts of a system.

use axum::Router;
use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::support::aws::serve;
use crate::support::fake::{FUNCTION, FakeAws, page_of};
use crate::support::rows::kept;
use crate::support::tool::Run;

#[tokio::test(flavor = "multi_thread")]
async fn a_function_whose_settings_cannot_be_decrypted_is_named() {
    let aws = FakeAws::start(2, |_, answer| {
        if let Some(environment) = answer.output.pointer_mut("/Functions/1/Environment") {
            *environment = json!({"Error": {"ErrorCode": "AccessDeniedException"}});
        }
    })
    .await;
    let refused = String::from_utf8(aws.run(&["pause", "c1", "--yes"]).stderr).unwrap();
    assert!(refused.contains("settings of the function c1"), "{refused}");
    for command in [&["status"][..], &["doctor"], &["trace", "order-1"], &["quarantine", "list"], &["reconcile"]] {
        let (status, answer) = aws.json(command);
        assert!(status != 0 && answer["unread"].to_string().contains("settings of the function c1"), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_behind_an_alias_is_read_and_asked_in_that_version() {
    let aws = FakeAws::start(1, |call, answer| {
        if let Some(arn) = answer.output.pointer_mut("/EventSourceMappings/0/FunctionArn") {
            *arn = json!(format!("{FUNCTION}:c0:live"));
        } else if call.name.ends_with("c0?Qualifier=live") {
            answer.output["Configuration"]["Environment"]["Variables"]["CONSUMER_NAME"] = json!("billing");
        } else if call.name.ends_with("invocations?Qualifier=live") {
            answer.output = json!({"dry_run": [{"verdict": "duplicate"}]});
        } else if call.is("Scan", "outbox") {
            answer.output = page_of([kept("Order#1", "api#placed", None)]);
        }
    })
    .await;
    assert_eq!(aws.steps("placed"), ["api written", "relay published", "billing applied"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_sees_the_scheduler_rules_of_aliases_and_encrypted_filters() {
    for way in ["none", "scheduler", "alias"] {
        let aws = FakeAws::start(1, move |call, answer| {
            let alias = format!("{FUNCTION}:sweeper:live");
            if let Some(relay) = answer.output.pointer_mut("/EventSourceMappings/1") {
                relay["KMSKeyArn"] = json!("arn:aws:kms:us-east-1:1:key/1");
            }
            answer.is_denied = way == "none" && call.name.starts_with("/schedules");
            answer.output = match (way, &*call.name) {
                ("none", _) => return,
                (_, path) if path.ends_with("mappings/relay") => json!({"FilterCriteria": {"Filters": [{}]}}),
                ("scheduler", "/schedules?State=ENABLED") => json!({"Schedules": [{"Target": {"Arn": alias}}]}),
                ("alias", path) if path.contains("/aliases") => json!({"Aliases": [{"AliasArn": alias}]}),
                ("alias", _) if call.input["TargetArn"] == alias => json!({"RuleNames": ["sweep"]}),
                ("alias", "DescribeRule") => json!({"State": "ENABLED", "ScheduleExpression": "rate(1 minute)"}),
                _ => return,
            };
        })
        .await;
        let told = aws.text(&["doctor"]);
        let found = ["[sweeper]", "[stream-filter]", "could not list the schedules"].map(|text| told.contains(text));
        assert_eq!(found, [way == "none"; 3], "{way}: {told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_includes_the_functions_of_the_stacks_in_it() {
    let aws = FakeAws::start(3, |call, answer| {
        let resources = match call.form.split("StackName=").nth(1) {
            Some("shop") => [("Lambda::Function", "c0"), ("CloudFormation::Stack", "inner")],
            Some("inner") => [("Lambda::Function", "c2"), ("Lambda::Function", "relay")],
            _ => return,
        };
        answer.output = stack_resources(resources);
    })
    .await;
    let (_, status) = aws.json(&["status", "--stack", "shop"]);
    assert_eq!(
        status["consumers"].as_array().unwrap().iter().map(|one| &one["name"]).collect::<Vec<_>>(),
        ["c0", "c2"]
    );
    assert_eq!(status["outboxes"][0]["relays"][0]["name"], "relay");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_in_the_users_table_is_read_by_its_keys() {
    let aws = FakeAws::start(1, |call, answer| {
        if let Some(settings) = answer.output.pointer_mut("/Functions/0/Environment/Variables") {
            settings["INBOX_PARTITION_KEY"] = json!("PK");
            settings["INBOX_SORT_KEY"] = json!("SK");
        } else if call.input["RequestItems"]["inbox"]["Keys"][0]["SK"]["S"] == "INBOX" {
            answer.output["Responses"]["inbox"] = json!([{"PK": {"S": "c0#api#placed"}}]);
        } else if call.input["Key"]["PK"]["S"] == "c0#api#placed" && call.input["Key"]["SK"].is_object() {
            answer.output = json!({"Item": {"processed_at": {"N": "1"}}});
        }
    })
    .await;
    assert_eq!(aws.steps("api#placed"), ["producer written", "c0 applied"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_has_lost_its_mapping_is_named() {
    let aws = FakeAws::start(1, |_, answer| {
        if let Some(settings) = answer.output.pointer_mut("/Functions/0/Environment/Variables") {
            settings["CONSUMER_NAME"] = json!("billing");
        } else if let Some(mappings) = answer.output.get_mut("EventSourceMappings") {
            *mappings = json!([]);
        }
    })
    .await;
    let (status, found) = aws.json(&["status"]);
    assert!(status == 3 && found["unread"].to_string().contains("the queue of c0"), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_that_cannot_read_batches_finds_the_same_rows() {
    let aws = FakeAws::start(1, |call, answer| {
        answer.is_denied = call.name == "BatchGetItem";
        if call.input["Key"]["pk"]["S"] == "c0#c0#placed" {
            answer.output = json!({"Item": {"processed_at": {"N": "1"}}});
        }
    })
    .await;
    let (status, trace) = aws.json(&["trace", "placed"]);
    assert_eq!((status, &trace["steps"][1]["what"]), (0, &json!("applied")), "{trace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_stack_or_function_is_named_with_its_region() {
    let aws = FakeAws::start(0, |_, _| {}).await;
    for (kind, error) in [
        ("stack", "<ErrorResponse><Error><Code>ValidationError</Code></Error></ErrorResponse>"),
        ("function", r#"{"__type": "ResourceNotFoundException"}"#),
    ] {
        let endpoint = serve(Router::new().fallback(move || async move { (StatusCode::BAD_REQUEST, error) })).await;
        let output =
            aws.command(&["status", &format!("--{kind}"), "shop"]).env("AWS_ENDPOINT_URL", endpoint).output().unwrap();
        let expected = format!("no {kind} shop in the Region us-east-1; correct --{kind}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(&expected), "{output:?}");
        assert_eq!(output.status.code(), Some(3));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_function_of_a_stack_is_named_and_the_others_are_read() {
    let aws = FakeAws::start(2, |call, answer| {
        if call.form.starts_with("Action=ListStackResources") {
            answer.output = stack_resources([("Lambda::Function", "c0"), ("Lambda::Function", "c1")]);
        } else if call.name.ends_with("functions/c0") {
            answer.status = Some(StatusCode::NOT_FOUND);
            answer.output = json!(r#"{"__type": "ResourceNotFoundException"}"#);
        }
    })
    .await;
    for command in [&["status"][..], &["quarantine", "list"]] {
        let (status, answer) = aws.json(&[command, &["--stack", "shop"]].concat());
        assert!(status == 3 && answer["unread"].to_string().contains("function c0 of the stack shop"), "{answer}");
    }
    assert_eq!(aws.json(&["status", "--stack", "shop"]).1["consumers"][0]["name"], "c1");
}

/// Returns the answer of CloudFormation for resources with these types and ids.
fn stack_resources(resources: [(&str, &str); 2]) -> Value {
    let member = |(kind, id)| {
        format!(
            "<member><ResourceType>AWS::{kind}</ResourceType><PhysicalResourceId>{id}</PhysicalResourceId></member>"
        )
    };
    let tags = ["StackResourceSummaries", "ListStackResourcesResult", "ListStackResourcesResponse"];
    tags.iter().fold(resources.map(member).concat(), |xml, tag| format!("<{tag}>{xml}</{tag}>")).into()
}
