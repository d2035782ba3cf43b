//! The environment variable `OUTBOX_FORMAT`.

use std::str::FromStr;

use crate::config::Reader;

/// The stored format that a function's stack is ready for (`OUTBOX_FORMAT`).
///
/// Timers and FIFO destinations need format 10. It says that the consumers have their permissions on the timers table, and that the
/// relay's filter passes heads. The templates provide both, and set the variable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Format {
    /// `9`, or not set: the function can use neither timers nor FIFO destinations.
    #[default]
    V9,
    /// `10`: it can use both.
    V10,
}

/// A value of `OUTBOX_FORMAT` that this version does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("use 10")]
#[non_exhaustive]
pub struct UnknownFormat;

/// A function does something for which its stack is not ready. The text is the error of a commit or a run.
#[derive(Debug, thiserror::Error)]
#[error("OUTBOX_FORMAT {}, and pass it to the method `format` in a main of your own", self.problem())]
pub(crate) struct FormatTooOld(&'static str);

impl FormatTooOld {
    /// Returns what is wrong with the variable.
    pub(crate) fn problem(&self) -> String {
        format!(
            "must be 10, because the function {}; first deploy the relay's filter for heads and the consumers' \
             permissions for timers, as the steps of 0.4.0 in CHANGELOG.md say, and then set it",
            self.0
        )
    }
}

impl Format {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        reader.parse_or("OUTBOX_FORMAT", Self::default())
    }

    /// Returns what to deploy first, unless the stack is ready for a function that does `what`.
    pub(crate) fn check(self, what: &'static str) -> Result<(), FormatTooOld> {
        if self < Self::V10 { Err(FormatTooOld(what)) } else { Ok(()) }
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
        assert!(read("on").unwrap_err().contains("OUTBOX_FORMAT is invalid: use 10"));
    }
}
