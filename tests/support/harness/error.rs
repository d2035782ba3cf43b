use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

/// Why an emulator could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The emulator was never installed in this checkout.
    #[error("{} is not installed: `make test` installs it", .0.display())]
    NotInstalled(PathBuf),
    /// There was no free port, no log file or no process.
    #[error("the emulator could not be started")]
    Io(#[from] io::Error),
    /// The emulator ended before it responded to a health check.
    #[error("the emulator ended with {status}; it wrote {}:\n{tail}", log.display())]
    Ended {
        /// The exit status.
        status: ExitStatus,
        /// The file with the emulator's output.
        log: PathBuf,
        /// The end of that file.
        tail: String,
    },
    /// The emulator runs but does not respond to its health check.
    #[error("the emulator did not answer within {waited:?}; it wrote {}:\n{tail}", log.display())]
    NotReady {
        /// How long the test waited.
        waited: Duration,
        /// The file with the emulator's output.
        log: PathBuf,
        /// The end of that file.
        tail: String,
    },
}
