//! The system in `tests/support/examples/credits`, whose producers do not use oncebox.

use std::collections::BTreeMap;
use std::process::Command;

use oncebox_tests::{Stack, functions_folder};
use serde_json::{Value, json};

use crate::support::tool::{Run, Tool};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Lets the consumer empty its queue, pauses it, and returns its sums.
async fn consume(stack: &Stack) -> Value {
    stack.enable_event_sources("credits", true).await.unwrap();
    stack.wait_for_empty_queue("credits").await;
    stack.enable_event_sources("credits", false).await.unwrap();
    let items = stack.items("app").await;
    let sums = items.iter().filter_map(|item| Some((item["PK"].as_s().ok()?, item.get("amount")?.as_n().ok()?)));
    json!(sums.collect::<BTreeMap<_, _>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_python_s3_and_event_bridge_are_applied_once_and_can_be_repaired() {
    let (template, examples) =
        (format!("{ROOT}/tests/support/examples/credits/template.yaml"), functions_folder().join("examples"));
    let stack = Stack::start(&["--template", &template, "--binaries", examples.to_str().unwrap()]).unwrap();
    let (tool, queue) = (Tool::new(&stack, "existing-system"), stack.name(["queues", "credits"]));
    assert_eq!(tool.json(&["doctor"]).1["findings"], json!([]));
    stack.enable_event_sources("credits", false).await.unwrap();
    let mut producers = Command::new(format!("{ROOT}/.local/emulator/bin/python"));
    producers.env_clear().envs(stack.aws_variables()).env("AWS_EC2_METADATA_DISABLED", "true");
    assert!(
        producers
            .args([&format!("{ROOT}/tests/support/examples/credits/producers.py"), queue])
            .status()
            .unwrap()
            .success()
    );

    let mut sums = json!({"ACCOUNT#paid": "250", "ACCOUNT#refunded": "70", "FILE#März 1+1.csv": "5"});
    assert_eq!(consume(&stack).await, sums);
    for event in ["e-1", "/payments#e-1", "r-1"] {
        assert_eq!(tool.steps(event), ["producer written", "credits applied"], "{event}");
    }
    let trace = tool.text(&["trace", "e-2"]);
    assert!(trace.contains("`cents`") && trace.contains("u64") && !trace.contains("9,99"), "{trace}");

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"eventId": "e-2", "account": "repaired", "cents": 999}"#).unwrap();
    for change in [["--file", file.path().to_str().unwrap()], ["--attribute", "note=a=b"]] {
        assert_eq!(tool.json(&[&["quarantine", "edit", "e-2", "--yes"][..], &change].concat()).1["done"], 1);
    }
    assert_eq!(tool.json(&["quarantine", "redrive", "e-2", "--yes"]).1["done"], 1);
    let receive = stack.sqs.receive_message().queue_url(queue).message_attribute_names("All").visibility_timeout(1);
    let attributes = receive.send().await.unwrap().messages()[0].message_attributes.clone().unwrap();
    assert_eq!((attributes.len(), attributes["note"].string_value()), (3, Some("a=b")));
    assert_eq!(attributes["seal"].binary_value().unwrap().as_ref(), [0, 255]);

    sums["ACCOUNT#repaired"] = json!("999");
    assert_eq!(consume(&stack).await, sums);
    assert!(tool.steps("e-2").contains(&"credits applied".to_owned()));
    assert_eq!(tool.json(&["quarantine", "list"]).1["total"], 0);
}
