//! The contestants' environment variables, in the only file of the benchmark that names settings of oncebox.

pub(crate) const ACCOUNTS: &str = "accounts";
pub(crate) const BOOKINGS: &str = "bookings";
pub(crate) const INBOX: &str = "inbox";
pub(crate) const OUTBOX: &str = "outbox";
pub(crate) const PENDING_CALLS: &str = "pending-calls";
const TOPIC: &str = "arn:aws:sns:us-east-1:123456789012:orders";

/// Every variable with its value, for services on this port.
pub(crate) fn all(port: u16) -> Vec<(&'static str, String)> {
    let text = [
        ("ACCOUNTS_TABLE", ACCOUNTS),
        ("CHARGES_TABLE", "charges"),
        ("OUTBOX_TABLE", OUTBOX),
        ("INBOX_TABLE", INBOX),
        ("BOOKINGS_TABLE", BOOKINGS),
        ("QUARANTINE_TABLE", "quarantine"),
        ("TOPIC_ARN", TOPIC),
        ("MAX_RECEIVE_COUNT", "1000"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_DEFAULT_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "AKIDBENCH"),
        ("AWS_SECRET_ACCESS_KEY", "bench"),
        ("AWS_LAMBDA_FUNCTION_NAME", "bench"),
        ("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST"),
        ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "256"),
        ("AWS_LAMBDA_LOG_GROUP_NAME", "/aws/lambda/bench"),
        ("AWS_LAMBDA_LOG_STREAM_NAME", "bench"),
    ];
    let made = [
        ("ROUTES", format!(r#"{{"*":["{TOPIC}"]}}"#)),
        ("AWS_LAMBDA_RUNTIME_API", format!("127.0.0.1:{port}")),
        ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{port}")),
    ];
    text.map(|(name, value)| (name, value.to_owned())).into_iter().chain(made).collect()
}

/// What a contestant with calls needs too. With a table of pending calls, any other consumer would read it for each event.
pub(crate) fn of_calls(port: u16) -> [(&'static str, String); 2] {
    [("PENDING_CALLS_TABLE", PENDING_CALLS.to_owned()), ("BANK_URL", format!("http://127.0.0.1:{port}"))]
}
