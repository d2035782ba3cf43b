//! Metrics reach standard output with any subscriber. Each case is a process, because that output is global.

use std::process::Command;
use std::{env, io};

use serde_json::Value;
use tower::ServiceExt;
use tracing::Level;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

use crate::fixture::{Does, Function, event_json};
use crate::wiring::service::batch;

#[tokio::test(start_paused = true)]
#[ignore = "the other tests start it as a process"]
async fn function() {
    match env::var("SUBSCRIBER").as_deref() {
        Ok("oncebox") => oncebox::telemetry::init(),
        Ok("filtered") => oncebox::telemetry::subscriber("", io::stderr).with(LevelFilter::WARN).init(),
        Ok("json") => tracing_subscriber::fmt().json().init(),
        Ok("errors") => tracing_subscriber::fmt().with_max_level(Level::ERROR).init(),
        _ => {}
    }
    let (function, event) = (Function::new(), batch(&[event_json("1", "a", Does::Pay)]));
    if env::var_os("WITHOUT_SERVICE").is_some() {
        function.invoke(event.payload.get()).await.unwrap();
    } else {
        function.consumer.clone().into_service().oneshot(event).await.unwrap();
    }
    assert_eq!(function.paid("a"), 1);
}

fn metric_lines(settings: &[(&str, &str)]) -> Vec<Value> {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--quiet", "--ignored", "--exact", "telemetry::metric_lines::function"]);
    let output = command.envs(settings.iter().copied()).output().unwrap();
    assert!(output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("_aws"), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().filter(|line| line.contains("_aws")).map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn each_invocation_writes_one_line_with_any_subscriber() {
    for subscriber in ["oncebox", "filtered", "json", "errors", "none"] {
        let lines = metric_lines(&[("SUBSCRIBER", subscriber)]);
        assert!(matches!(&lines[..], [line] if line["Applied"] == 1), "{subscriber}: {lines:?}");
    }
}

#[test]
fn a_function_that_calls_handle_itself_writes_metrics_only_on_lambda() {
    let on_lambda = metric_lines(&[("WITHOUT_SERVICE", "1"), ("AWS_LAMBDA_FUNCTION_NAME", "payments")]);
    assert_eq!(on_lambda[0]["Applied"], 1);
    assert!(metric_lines(&[("WITHOUT_SERVICE", "1")]).is_empty());
}

#[test]
fn the_line_has_the_level_that_passes_the_filter_of_lambda() {
    for level in ["WARN", "ERROR", "FATAL"] {
        let line = &metric_lines(&[("SUBSCRIBER", "oncebox"), ("AWS_LAMBDA_LOG_LEVEL", level)])[0];
        assert_eq!(line["level"], level);
        assert!(line["timestamp"].as_str().unwrap().parse::<jiff::Timestamp>().is_ok());
    }
    assert_eq!(metric_lines(&[("AWS_LAMBDA_LOG_LEVEL", "DEBUG")])[0].get("level"), None);
}
