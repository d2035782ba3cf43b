//! Error messages without payload.

use std::error::Error;
use std::{fmt, iter};

use aws_sdk_dynamodb::error::ErrorMetadata;

use super::aws_messages::{about_credentials, without_values};

/// The name of the request's id in the SDK's [`ErrorMetadata`].
const REQUEST_ID: &str = "aws_request_id";
/// What precedes the URL at the end of reqwest's messages.
const URL_OF_REQWEST: &str = " for url (";

/// Formats an error and its sources in one line, without payload.
///
/// Parsers and AWS services can quote the input that they have rejected. For `serde_json`, `serde_dynamo` and `reqwest`
/// errors (feature `http`), the result has only the error kind, the position and the HTTP status. The errors of every AWS SDK keep
/// their code and request id, but their message only if it is known to hold no data, as for a denied permission.
///
/// Every other error keeps its own message, without what serde has quoted in it and without reqwest's URL. So do not put
/// payload into the `Display` of your error types.
///
/// # Examples
/// ```
/// use oncebox::telemetry::redacted_message;
///
/// let error = serde_json::from_str::<u64>(r#""4111 1111 1111 1111""#).unwrap_err();
/// assert!(error.to_string().contains("4111"));
/// assert_eq!(redacted_message(&error), "the JSON does not have the expected shape (line 1, column 21)");
/// ```
#[must_use]
pub fn redacted_message(error: &(dyn Error + 'static)) -> String {
    let messages = chain(error).filter(|&error| !forwards_aws_response(error)).map(message_of);
    Vec::from_iter(messages).join(": ")
}

/// Implements `Debug` with [`redacted_message`], for error types whose sources can include payload.
macro_rules! redacted_debug {
    ($($error:ident),+) => {$(
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_tuple(stringify!($error)).field(&$crate::telemetry::RedactedError(self)).finish()
            }
        }
    )+};
}
pub(crate) use redacted_debug;

/// Prints an error with [`redacted_message`] in `Debug` output.
pub(crate) struct RedactedError<'a>(pub(crate) &'a (dyn Error + 'static));

impl fmt::Debug for RedactedError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redacted_message(self.0))
    }
}

/// Quotes the name of an attribute or a field for a report, if it looks like a name from the code.
///
/// The keys of a map are names too, and can be payload such as an address, a date or an id.
pub(crate) fn redacted_name(name: &str) -> String {
    const MAX_LENGTH: usize = 40;
    let is_word =
        |word: &str| !word.starts_with(char::is_numeric) && word.chars().all(|char| char.is_ascii_alphanumeric());
    // One digit is usual, as in `GSI1PK`.
    let is_code =
        name.len() <= MAX_LENGTH && name.split(['_', '-']).all(is_word) && name.matches(char::is_numeric).count() <= 1;
    if is_code { format!("{name:?}") } else { "<redacted name>".to_owned() }
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// Returns whether `error` is an SDK's error of an operation, which adds nothing to its source.
fn forwards_aws_response(error: &(dyn Error + 'static)) -> bool {
    error.source().is_some_and(|source| {
        let text = error.to_string();
        (text.starts_with("unhandled error (") && source.is::<ErrorMetadata>())
            || (text == source.to_string() && modelled_aws_message(source).is_some())
    })
}

/// Formats one error of the chain, without its sources.
fn message_of(error: &(dyn Error + 'static)) -> String {
    if let Some(json) = error.downcast_ref::<serde_json::Error>() {
        return json_message(json);
    }
    if let Some(response) = error.downcast_ref::<ErrorMetadata>() {
        return aws_message(response.code(), response.message(), response.extra(REQUEST_ID));
    }
    if let Some(io) = error.downcast_ref::<std::io::Error>() {
        return io.get_ref().map_or_else(|| io.to_string(), |inner| message_of(inner));
    }
    #[cfg(feature = "http")]
    if let Some(call) = error.downcast_ref::<reqwest::Error>() {
        return http_message(call);
    }
    #[cfg(feature = "consumer")]
    if error.is::<serde_dynamo::Error>() {
        return "the item does not have the expected shape".to_owned();
    }
    // It can quote the text.
    if error.is::<jiff::Error>() {
        return "the text is not a valid time".to_owned();
    }
    if let Some(message) = modelled_aws_message(error) {
        return message;
    }

    // A message can repeat those of its sources, as `#[error("invalid: {0}")]` does.
    let text = chain(error).skip(1).fold(error.to_string(), |text, source| match source.to_string() {
        raw if !raw.is_empty() && text.contains(&raw) => text.replace(&raw, &message_of(source)),
        _ => text,
    });
    // `#[error(transparent)]` hides the type of an error, and keeps its text.
    let text = text.split(URL_OF_REQWEST).next().unwrap_or_default();
    without_serdes_quote(text).or_else(|| hidden_json_message(error, text)).unwrap_or_else(|| text.to_owned())
}

/// Returns the `Debug` of an error, or `None` inside of one. That of our own errors calls [`redacted_message`], and would never end.
fn debug_of(error: &(dyn Error + 'static)) -> Option<String> {
    tokio::task_local! {
        static IN_DEBUG: ();
    }
    IN_DEBUG.try_get().is_err().then(|| IN_DEBUG.sync_scope((), || format!("{error:?}")))
}

/// Formats an error that an AWS service declares, such as `MessageRejected`, or one that hides it.
///
/// Each of these errors has its own type, in a crate that the library does not know. They have only their `Debug` in common, which
/// shows their [`ErrorMetadata`]. Their `Display` is a name, a colon and the service's message.
fn modelled_aws_message(error: &(dyn Error + 'static)) -> Option<String> {
    if error.source().is_some() {
        return None;
    }
    let debug = debug_of(error)?;
    let (_, metadata) = debug.split_once("meta: ErrorMetadata { code: ")?;
    let quoted_after = |start: &str| metadata.split_once(start)?.1.split('"').next();
    let code = metadata.strip_prefix("Some(\"").and_then(|rest| rest.split('"').next());

    let text = error.to_string();
    let message = text.split_once(": ").map(|(_, message)| message);
    Some(aws_message(code, message, quoted_after(&format!("\"{REQUEST_ID}\": \""))))
}

/// Removes the data from one of serde's own messages, such as `invalid type: string "4111", expected u64`.
fn without_serdes_quote(text: &str) -> Option<String> {
    let starts = ["invalid type: ", "invalid value: ", "unknown variant `", "unknown field `"];
    let (position, start) = starts.iter().filter_map(|start| Some((text.find(start)?, start))).min()?;
    let (before, quoting) = text.split_at(position);
    let end = [", expected ", ", there are no "].iter().filter_map(|end| quoting.rfind(end)).max()?;
    Some([before, start.trim_end_matches([':', ' ', '`']), quoting.get(end..)?].concat())
}

/// Formats an error that hides one of `serde_json`, whose text a user's deserializer can have written.
fn hidden_json_message(error: &(dyn Error + 'static), text: &str) -> Option<String> {
    let debug = debug_of(error)?;
    let Some((line, column)) = text.rsplit_once(" at line ").and_then(|(_, end)| end.split_once(" column ")) else {
        // An error of `from_value`, or of the outermost type, has no position.
        let is_of_serde_json = error.source().is_none() && debug.contains("\", line: 0, column: 0)");
        return is_of_serde_json.then(|| "the JSON cannot be read".to_owned());
    };
    // A boxed `anyhow::Error`, which `?` makes in a route, has its text as its `Debug`.
    let is_of_serde_json = debug.starts_with(text) || debug.contains(&format!("\", line: {line}, column: {column})"));
    (is_of_serde_json && column.parse::<u64>().is_ok())
        .then(|| format!("the JSON cannot be read (line {line}, column {column})"))
}

/// Leaves out the URL, which can hold a key.
#[cfg(feature = "http")]
fn http_message(error: &reqwest::Error) -> String {
    let kind = if error.is_timeout() {
        "the request timed out"
    } else if error.is_connect() {
        "no connection could be opened"
    } else if error.is_decode() {
        "the response cannot be decoded"
    } else if error.is_builder() {
        "the request cannot be built"
    } else {
        "the request failed"
    };
    error.status().map_or_else(|| kind.to_owned(), |status| format!("{kind} ({status})"))
}

fn json_message(error: &serde_json::Error) -> String {
    let kind = match error.classify() {
        serde_json::error::Category::Data => "the JSON does not have the expected shape",
        serde_json::error::Category::Eof => "the JSON ends too early",
        serde_json::error::Category::Syntax | serde_json::error::Category::Io => "the text is not JSON",
    };
    format!("{kind} (line {}, column {})", error.line(), error.column())
}

fn aws_message(code: Option<&str>, message: Option<&str>, request: Option<&str>) -> String {
    let code = code.unwrap_or("no code");
    let message = match message {
        Some(message) => without_values(code, message).unwrap_or("message redacted"),
        None => about_credentials(code).unwrap_or("no message"),
    };
    format!("{code}: {message} (request {})", request.unwrap_or("unknown"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn aws(code: &str, message: &str) -> String {
        let meta = ErrorMetadata::builder().code(code).message(message).custom("aws_request_id", "r-1");
        redacted_message(&aws_sdk_dynamodb::operation::get_item::GetItemError::generic(meta.build()))
    }

    #[test]
    fn an_error_that_repeats_its_source_is_redacted_too() {
        #[derive(Debug, thiserror::Error)]
        #[error("bad order: {0}")]
        struct BadOrder(#[from] serde_json::Error);

        let message = redacted_message(&BadOrder(serde_json::from_str::<u8>("\"SECRET\"").unwrap_err()));
        assert!(message.starts_with("bad order: the JSON") && !message.contains("SECRET"), "{message}");
    }

    #[test]
    fn aws_messages_that_quote_values_are_redacted() {
        let quoting = aws("ValidationException", "The parameter cannot be converted to a numeric value: SECRET");
        assert!(!quoting.contains("SECRET") && quoting.contains("r-1"), "{quoting}");
        let coral = aws("ValidationException", "1 validation error detected: Value 'SECRET' at 'tableName' failed");
        assert!(!coral.contains("SECRET"), "{coral}");
    }

    #[test]
    fn modelled_aws_errors_are_redacted_too() {
        let signed =
            aws("SignatureDoesNotMatch", "The canonical string should have been 'x-amz-security-token:SECRET'");
        assert!(!signed.contains("SECRET"), "{signed}");
        #[cfg(any(feature = "consumer", feature = "relay"))]
        {
            use aws_sdk_sqs::operation::delete_message::DeleteMessageError;
            use aws_sdk_sqs::types::error::ReceiptHandleIsInvalid;

            let meta = ErrorMetadata::builder().code("ReceiptHandleIsInvalid").message("SECRET is not valid").build();
            let modelled = ReceiptHandleIsInvalid::builder().message("SECRET is not valid").meta(meta).build();
            let error = DeleteMessageError::ReceiptHandleIsInvalid(modelled);
            assert!(error.to_string().contains("SECRET") && error.source().is_some());
            assert_eq!(redacted_message(&error), "ReceiptHandleIsInvalid: message redacted (request unknown)");
        }
    }

    #[test]
    fn an_error_without_a_service_code_shows_its_source() {
        use aws_sdk_dynamodb::operation::query::QueryError;

        let page = serde_json::from_str::<u8>("<html>SECRET").unwrap_err();
        let told = redacted_message(&QueryError::unhandled(page));
        assert!(told.contains("the text is not JSON (line 1") && !told.contains("SECRET"), "{told}");
        let meta = ErrorMetadata::builder().message("SECRET").custom("aws_request_id", "r-1").build();
        let told = redacted_message(&QueryError::unhandled(meta));
        assert!(told.contains("r-1"), "{told}");
    }

    #[test]
    fn errors_inside_io_errors_are_redacted() {
        let error = std::io::Error::from(serde_json::from_str::<u8>("\"SECRET\"").unwrap_err());
        assert!(
            error.to_string().contains("SECRET") && !redacted_message(&error).contains("SECRET"),
            "{}",
            redacted_message(&error)
        );
        assert_eq!(redacted_message(&std::io::Error::other("plain")), "plain");
    }

    #[cfg(feature = "http")]
    #[tokio::test]
    async fn urls_are_redacted() {
        let error = reqwest::Client::new().get("http://127.0.0.1:1/?key=SECRET").send().await.unwrap_err();
        assert!(error.to_string().contains("SECRET"));
        let told = redacted_message(&error);
        assert!(!told.contains("SECRET") && told.starts_with("no connection could be opened"), "{told}");
    }

    /// `lambda_runtime` logs the `Debug` of what a handler fails with.
    #[test]
    fn debug_output_is_redacted() {
        use crate::dynamodb::{StoreError, WriteError};

        #[derive(Debug)]
        #[allow(dead_code, reason = "like the SDK, it prints the whole response in Debug")]
        struct Answer(&'static str);
        impl std::fmt::Display for Answer {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("service error")
            }
        }
        impl Error for Answer {}
        let (code, source) = (|| "ValidationException".to_owned(), || Answer("SECRET").into());
        let rejected = || WriteError::Rejected { code: code(), source: source() };
        let errors: [Box<dyn Error>; 5] = [
            Box::new(StoreError { operation: "GetItem", table: "t".into(), code: code(), source: source() }),
            Box::new(rejected()),
            Box::new(WriteError::OutcomeUnknown { code: code(), source: source() }),
            Box::new(crate::outbox::CommitError::Rejected(rejected())),
            Box::new(crate::quarantine::table::QuarantineError::Write(rejected())),
        ];
        for error in errors {
            let debug = format!("{error:?}");
            assert!(!debug.contains("SECRET") && debug.len() > 20, "{debug}");
        }
    }

    #[test]
    fn an_error_whose_debug_is_redacted_needs_no_source() {
        let error = crate::outbox::CommitError::Invalid("no JSON at line 1 column 2".to_owned());
        assert!(redacted_message(&error).starts_with("nothing was written: no JSON"));
        assert!(format!("{error:?}").starts_with("CommitError(nothing was written"));
    }

    #[test]
    fn aws_messages_without_values_are_kept() {
        let denied =
            aws("AccessDeniedException", "User: arn:aws:sts::1:x is not authorized to perform: dynamodb:GetItem");
        assert!(denied.contains("not authorized to perform: dynamodb:GetItem"), "{denied}");
        let syntax = aws("ValidationException", "Invalid UpdateExpression: Syntax error; token: \"ADDD\"");
        assert!(syntax.contains("ADDD"), "{syntax}");
    }

    #[cfg(feature = "consumer")]
    #[test]
    fn serde_dynamo_errors_are_redacted() {
        let value = aws_sdk_dynamodb::types::AttributeValue::S("SECRET".to_owned());
        let error = serde_dynamo::from_attribute_value::<_, bool>(value.clone());
        assert_eq!(redacted_message(&error.unwrap_err()), "the item does not have the expected shape");
        let error = serde_dynamo::from_attribute_value::<_, std::net::IpAddr>(value);
        assert!(!redacted_message(&error.unwrap_err()).contains("SECRET"));
    }

    #[test]
    fn json_errors_are_redacted() {
        let syntax = serde_json::from_str::<u8>("{SECRET").unwrap_err();
        let shape = serde_json::from_str::<u8>("\"SECRET\"").unwrap_err();
        assert!(shape.to_string().contains("SECRET"));
        for text in [redacted_message(&syntax), redacted_message(&shape)] {
            assert!(!text.contains("SECRET") && text.contains("line 1"), "{text}");
        }
    }
}
