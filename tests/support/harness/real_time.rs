//! Lets a test with paused time use real connections, so that the speed of the machine decides nothing.
//!
//! A paused runtime jumps to its next timer as soon as it waits for a socket, which would end every request with a timeout.
//! It does not jump while a blocking task runs. Each request therefore has such a task, and takes no time on the test's clock.

use std::convert::Infallible;
use std::sync::mpsc;
use std::time::Duration;

use aws_sdk_dynamodb::config::timeout::TimeoutConfig;
use aws_sdk_dynamodb::config::{AsyncSleep, Sleep};
use futures::future::BoxFuture;
use oncebox::http::{HttpTransport, Response, Transport, TransportError};

/// How long a test waits for a server. It only ends a test that hangs.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(480);

/// Timers that run in real time. The paused clock stands still until such a timer ends or is dropped.
#[derive(Debug, Clone, Copy)]
pub struct RealTime;

impl RealTime {
    /// Stops the paused clock until the result is dropped.
    pub fn hold_clock() -> Sleep {
        Self.sleep(HANGS_AFTER)
    }

    /// Returns the timeouts for an SDK client with these timers. The timer of each operation holds the clock.
    #[must_use]
    pub fn timeouts() -> TimeoutConfig {
        TimeoutConfig::disabled().into_builder().operation_timeout(HANGS_AFTER).build()
    }
}

impl AsyncSleep for RealTime {
    fn sleep(&self, duration: Duration) -> Sleep {
        let (alive, dropped) = mpsc::channel::<Infallible>();
        let timer = tokio::task::spawn_blocking(move || dropped.recv_timeout(duration));
        Sleep::new(async move {
            let _alive = alive;
            drop(timer.await);
        })
    }
}

/// The real transport, which holds the paused clock during each request.
#[derive(Debug)]
pub struct UntimedTransport(pub HttpTransport);

impl Transport for UntimedTransport {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            let _clock = RealTime::hold_clock();
            self.0.send(request, max_body).await
        })
    }
}
