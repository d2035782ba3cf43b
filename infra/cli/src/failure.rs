use std::error::Error;
use std::fmt::Display;
use std::io;

use oncebox::dynamodb::StoreError;
use oncebox::operations::QuarantineError;
use oncebox::telemetry::redacted_message;

use crate::refusal::Refusal;
use crate::text::{Text, text};

/// The exit status if the answer could not be found out.
pub(crate) const NO_ANSWER: u8 = 3;
/// The exit status after Ctrl-C, as shells use it.
pub(crate) const INTERRUPTED: u8 = 130;

/// Why a command has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// Other arguments are needed.
    #[error("{0}")]
    Usage(Text),
    /// The command would do harm.
    #[error("{}", .0.error())]
    Refusal(Refusal),
    /// AWS or this machine did not do what was needed.
    #[error("{0}")]
    Failed(Text),
    /// DynamoDB denies a read, or does not have the table.
    #[error("{0}")]
    Inaccessible(Text),
    /// The output was not written.
    #[error("the output could not be written")]
    Output(#[from] io::Error),
    /// The user has not answered a question with yes.
    #[error("Nothing was done.")]
    Declined,
}

impl Failure {
    /// Converts an error of AWS, without payload. `action` follows "could not".
    pub(crate) fn of<E: Error + 'static>(action: impl Display) -> impl FnOnce(E) -> Self {
        move |error| Self::Failed(text!("could not {action}: {}", redacted_message(&error)))
    }

    pub(crate) fn text(&self) -> Text {
        match self {
            Self::Usage(text) | Self::Failed(text) | Self::Inaccessible(text) => text.clone(),
            Self::Refusal(refusal) => refusal.error(),
            Self::Output(_) | Self::Declined => self.to_string().into(),
        }
    }

    pub(crate) fn exit_status(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::Refusal(_) => 2,
            Self::Failed(_) | Self::Inaccessible(_) => NO_ANSWER,
            // The reader has what it wanted, such as `head`.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::Output(_) => NO_ANSWER,
            Self::Declined => INTERRUPTED,
        }
    }
}

impl From<Failure> for Text {
    fn from(failure: Failure) -> Self {
        failure.text()
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refusal(refusal)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        let is_inaccessible = error.code.starts_with("AccessDenied") || error.code == "ResourceNotFoundException";
        let message = redacted_message(&error).into();
        if is_inaccessible { Self::Inaccessible(message) } else { Self::Failed(message) }
    }
}

impl From<QuarantineError> for Failure {
    fn from(error: QuarantineError) -> Self {
        Self::Failed(redacted_message(&error).into())
    }
}
