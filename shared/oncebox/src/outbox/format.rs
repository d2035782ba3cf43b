//! The environment variable `OUTBOX_FORMAT`.

use std::str::FromStr;

use crate::config::Reader;

/// What a function may store in the outbox and in the timers table (`OUTBOX_FORMAT`).
///
/// Format 10 needs a filter on the outbox's stream and permissions of the consumers, which only the templates of oncebox 0.4 have.
/// These templates therefore set it, and a function without the variable keeps to format 9.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Format {
    /// `9`: a FIFO destination can get the events of overlapping commits in either order, and a timer that has fired can no longer
    /// be cancelled.
    #[default]
    V9,
    /// `10`: a FIFO destination gets the events of an aggregate in the order of their commits, and a timer can be cancelled until a
    /// consumer has applied its event.
    V10,
}

/// A value of `OUTBOX_FORMAT` that this version does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("use 10, or 9 until the stack has the templates of oncebox 0.4")]
#[non_exhaustive]
pub struct UnknownFormat;

impl Format {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        reader.parse_or("OUTBOX_FORMAT", Self::default())
    }
}

impl FromStr for Format {
    type Err = UnknownFormat;

    fn from_str(number: &str) -> Result<Self, UnknownFormat> {
        match number {
            "9" => Ok(Self::V9),
            "10" => Ok(Self::V10),
            _ => Err(UnknownFormat),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(value: &'static str) -> Result<Format, String> {
        let mut reader = Reader::new(move |name| (name == "OUTBOX_FORMAT").then(|| value.to_owned()));
        let format = Format::read(&mut reader);
        reader.finish(format).map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_variable_turns_on_format_10() {
        assert_eq!([read(""), read("9"), read("10")], [Ok(Format::V9), Ok(Format::V9), Ok(Format::V10)]);
        assert!(read("on").unwrap_err().contains("OUTBOX_FORMAT is invalid: use 10, or 9"));
    }
}
