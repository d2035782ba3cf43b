//! Deploys the system, changes it, or replaces one of its services.

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_dynamodb::config::Credentials;
use aws_sdk_lambda::types::Environment;
use axum::Router;
use oncebox_tests::Stack;

/// Starts the example system with timeouts that outlast a cold start on a busy machine.
///
/// With the short ones of `up.py`, a message can be delivered again while it is still processed. That copy would apply an event
/// as soon as the test has removed the cause of its failure.
pub(crate) fn patient_stack(arguments: &[&str]) -> Stack {
    const TIMEOUTS: &[&str] = &[
        "--parameter=FunctionTimeoutSeconds=10",
        "--parameter=VisibilityTimeoutSeconds=60",
        "--parameter=HttpFunctionTimeoutSeconds=10",
        "--parameter=HttpVisibilityTimeoutSeconds=60",
    ];
    Stack::start(&[TIMEOUTS, arguments].concat()).unwrap()
}

/// Starts a service on a port of its own, and returns its address.
pub(crate) async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    address
}

pub(crate) async fn aws_config(stack: &Stack) -> SdkConfig {
    let [(_, endpoint), (_, region), ..] = stack.aws_variables();
    let config = aws_config::defaults(BehaviorVersion::latest()).endpoint_url(endpoint);
    let config = config.credentials_provider(Credentials::new("test", "test", None, None, "tests"));
    config.region(Region::new(region.to_owned())).load().await
}

/// Ends the subscriptions of the queues with this text in their names.
pub(crate) async fn unsubscribe(config: &SdkConfig, queue: &str) {
    let sns = aws_sdk_sns::Client::new(config);
    for subscription in sns.list_subscriptions().send().await.unwrap().subscriptions() {
        if subscription.endpoint().unwrap().contains(queue) {
            sns.unsubscribe().subscription_arn(subscription.subscription_arn().unwrap()).send().await.unwrap();
        }
    }
}

/// Changes an environment variable of a function.
pub(crate) async fn set_variable(lambda: &aws_sdk_lambda::Client, function: &str, name: &str, value: &str) {
    let old = lambda.get_function_configuration().function_name(function).send().await.unwrap();
    let mut variables = old.environment.unwrap().variables.unwrap();
    variables.insert(name.to_owned(), value.to_owned());
    let environment = Environment::builder().set_variables(Some(variables)).build();
    lambda.update_function_configuration().function_name(function).environment(environment).send().await.unwrap();
}

pub(crate) fn queue_name(stack: &Stack) -> String {
    stack.name(["queues", "billing"]).rsplit('/').next().unwrap().to_owned()
}

/// Stands in for a restore to the present, after which DynamoDB no longer names the backup.
pub(crate) async fn copy_table(stack: &Stack, source: &str, target: &str) {
    let table = stack.dynamo.describe_table().table_name(source).send().await.unwrap().table.unwrap();
    let create = stack.dynamo.create_table().table_name(target).billing_mode("PAY_PER_REQUEST".into());
    create
        .set_key_schema(table.key_schema)
        .set_attribute_definitions(table.attribute_definitions)
        .send()
        .await
        .unwrap();
    for item in stack.dynamo.scan().table_name(source).send().await.unwrap().items.unwrap() {
        stack.dynamo.put_item().table_name(target).set_item(Some(item)).send().await.unwrap();
    }
}
