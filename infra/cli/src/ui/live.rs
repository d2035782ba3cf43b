//! Reads the status again and again while an overview is open. All open pages share one look at the system.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use futures::stream::{self, Stream};
use maud::Html;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::views::map::Snapshot;
use super::views::{overview, parts};
use crate::aws::Aws;
use crate::commands::{repair, status};
use crate::deployment::channels::{self, Channel};
use crate::deployment::connections::Connections;
use crate::deployment::discovery;
use crate::deployment::scope::Scope;
use crate::deployment::senders::Senders;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::monitoring::metrics::Metrics;
use crate::progress::{self, Progress};
use crate::text::Text;

/// The shortest time between two looks at the system.
const REFRESH: Duration = Duration::from_secs(2);
/// A look that takes long is expensive, so the next one waits for this many times as long.
const REST: u32 = 10;
/// A look also takes long if a request hangs, and the overview must not stay old after that.
const MAX_REST: Duration = Duration::from_secs(30);
/// If a look takes longer, the overview says that its figures are old.
const SLOW: Duration = Duration::from_secs(5);
/// How long settings and metrics are used. CloudWatch bills each request, and has a new value once a minute.
const MAX_AGE: Duration = Duration::from_secs(60);

pub(super) struct Live {
    /// The newest overview as HTML.
    overview: watch::Sender<String>,
    opened: Notify,
    is_deployment_changed: AtomicBool,
}

/// What was read within [`MAX_AGE`].
struct Cached<T>(Option<(Instant, T)>);

/// What changes only with a deployment.
struct Deployment {
    system: System,
    channels: Vec<Channel>,
    /// The connections that lose events, and what the overview does not show.
    broken: Vec<String>,
    left_out: Vec<String>,
    gaps: Vec<Text>,
}

impl Live {
    pub(super) fn new() -> Self {
        Self { overview: watch::Sender::new(loading()), opened: Notify::new(), is_deployment_changed: false.into() }
    }

    /// Sends the overview each time it has changed.
    pub(super) fn subscribe(&self) -> Sse<impl Stream<Item = Result<Event, serde_json::Error>> + use<>> {
        let mut receiver = self.overview.subscribe();
        self.opened.notify_one();
        // A second page gets the last overview at once.
        receiver.mark_changed();
        let events = stream::unfold(receiver, async |mut receiver| {
            receiver.changed().await.ok()?;
            // As JSON, the text has no line breaks, which would end the event.
            let json = serde_json::to_string(&*receiver.borrow_and_update());
            Some((json.map(|json| Event::default().data(json)), receiver))
        });
        Sse::new(events).keep_alive(KeepAlive::default())
    }

    pub(super) fn forget_deployment(&self) {
        self.is_deployment_changed.store(true, Ordering::Relaxed);
    }

    pub(super) async fn watch(&self, aws: &Aws, scope: &Scope) {
        let (mut deployment, mut metrics, mut shown) = (Cached(None), Cached(None), None::<Html>);
        loop {
            while self.overview.is_closed() {
                // The next page must not take an old overview for the present.
                self.overview.send_replace(loading());
                shown = None;
                self.opened.notified().await;
            }
            if self.is_deployment_changed.swap(false, Ordering::Relaxed) {
                deployment = Cached(None);
            }
            let (start, has_warned) = (Instant::now(), Cell::new(false));
            let show = |progress: Progress| {
                match &shown {
                    None => drop(self.overview.send_replace(parts::progress(&progress).into_string())),
                    Some(old) if start.elapsed() > SLOW && !has_warned.replace(true) => {
                        self.overview.send_replace(overview::with_age(old, true).into_string());
                    }
                    Some(_) => {}
                }
                true
            };
            let (page, rest) =
                progress::for_browser(Box::pin(look(aws, scope, &mut deployment, &mut metrics)), show).await;
            self.overview.send_replace(overview::with_age(&page, false).into_string());
            shown = Some(page);
            let _ = tokio::time::timeout(rest, self.overview.closed()).await;
        }
    }
}

/// Returns the overview, and the time until the next one.
async fn look(
    aws: &Aws,
    scope: &Scope,
    deployment: &mut Cached<Result<Deployment, Failure>>,
    metrics: &mut Cached<Result<Metrics, Failure>>,
) -> (Html, Duration) {
    let Deployment { system, channels, broken, left_out, gaps } =
        match deployment.get(Deployment::read(aws.without_gaps(), scope)).await {
            Ok(deployment) => deployment,
            Err(failure) => return (parts::failure(failure), REFRESH),
        };
    let aws = &aws.without_gaps();
    let metrics = metrics.get(Metrics::read(aws, system)).await.as_ref();
    let metrics = metrics.map_err(|failure| aws.gaps.add(failure.to_string())).ok();
    let start = Instant::now();
    let health = &status::with_metrics(aws, system, metrics).await;
    let (gaps, now) = ([gaps.clone(), aws.gaps.all()].concat(), aws.database.now());
    (
        overview::live(&Snapshot { system, channels, broken, left_out, health, metrics }, &gaps, now),
        rest_after(start.elapsed()),
    )
}

fn rest_after(look: Duration) -> Duration {
    (look * REST).clamp(REFRESH, MAX_REST)
}

fn loading() -> String {
    parts::progress(&Progress::default()).into_string()
}

impl Deployment {
    async fn read(aws: Aws, scope: &Scope) -> Result<Self, Failure> {
        let system = discovery::find(&aws, scope).await?;
        let mut connections = Connections::read(&aws, &system).await;
        connections.note_unread(&aws.gaps);
        // This also finds a topic that no longer has an outbox.
        Senders::read(&aws.without_gaps(), &system, &mut connections).await;

        let describe = |consumer| {
            let broken = connections.broken(consumer).into_iter().filter(|broken| !broken.has_working_source);
            broken.map(|broken| repair::subscribe(system.label(consumer), &broken)).collect::<Vec<_>>()
        };
        let broken = system.consumers().flat_map(describe).collect();
        let subscribers = connections.outboxes.iter().filter(|outbox| outbox.is_selected);
        let left_out = subscribers.flat_map(|outbox| connections.other_subscribers(&system, outbox)).collect();
        Ok(Self { channels: channels::of(&system, &connections), broken, left_out, system, gaps: aws.gaps.all() })
    }
}

impl<T> Cached<T> {
    async fn get(&mut self, read: impl Future<Output = T>) -> &T {
        let entry = match self.0.take().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            Some(fresh) => fresh,
            None => {
                let value = read.await;
                (Instant::now(), value)
            }
        };
        &self.0.insert(entry).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cached_value_is_read_once_a_minute() {
        let (mut cached, mut read_at) = (Cached(None), Vec::new());
        for second in 0..150 {
            cached.get(async { read_at.push(second) }).await;
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(read_at, [0, 60, 120]);
    }
}
