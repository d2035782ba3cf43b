use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aws_sdk_dynamodb::Client;
use oncebox_tests::dynamo_client;
use serde_json::Value;

/// Starts an endpoint that rejects every request to DynamoDB, and returns its client and the number of requests so far.
pub(crate) fn failing_dynamodb(status: u16, code: &str, message: &str) -> (Client, Arc<AtomicUsize>) {
    let response = failure(status, code, message);
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let client = dynamodb_that(move |_| {
        count.fetch_add(1, Ordering::SeqCst);
        response.clone()
    });
    (client, requests)
}

/// Returns the HTTP response for an error.
pub(crate) fn failure(status: u16, code: &str, message: &str) -> String {
    // Only a cancelled transaction has reasons: here those of an inbox key and of an invalid action.
    let reasons = serde_json::json!([{ "Code": "None" }, { "Code": "ValidationError", "Message": message }]);
    let body = serde_json::json!({ "__type": code, "message": message, "CancellationReasons": reasons }).to_string();
    response(status, &body)
}

pub(crate) fn response(status: u16, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} -\r\ncontent-length: {length}\r\nconnection: close\r\nx-amzn-requestid: r-7\r\n\r\n{body}"
    )
}

/// Starts an endpoint that answers the body of each request with the result of `respond`, and returns its client.
pub(crate) fn dynamodb_that(mut respond: impl FnMut(Value) -> String + Send + 'static) -> Client {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = dynamo_client(&format!("http://{}", listener.local_addr().unwrap()), "test");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            if let Some(body) = read_body(&mut stream) {
                let _ = stream.write_all(respond(body).as_bytes());
            }
        }
    });
    client
}

fn read_body(stream: &mut TcpStream) -> Option<Value> {
    let mut request = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let length = stream.read(&mut buffer).ok().filter(|length| *length > 0)?;
        request.extend_from_slice(&buffer[..length]);
        let text = String::from_utf8_lossy(&request);
        if let Some(body) = text.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok()) {
            return Some(body);
        }
    }
}
