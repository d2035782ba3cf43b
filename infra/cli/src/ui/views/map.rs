//! The way of the events, from outboxes over topics to consumers. The script draws a line from each id in `data-from`.

use std::time::Duration;

use maud::{Html, ToHtml, html};

use super::parts::{Tone, amount, badge, encoded, millis};
use crate::commands::status::Concern;
use crate::commands::status::concerns::{Health, QUARANTINE};
use crate::commands::status::figures::{Consumer, Outbox};
use crate::commands::status::timers::Figures;
use crate::deployment::channels::Channel;
use crate::deployment::queue;
use crate::deployment::system::{Setting, System};
use crate::monitoring::metrics::{Metric, Metrics, RATE_MINUTES};
use crate::wording::{self, at_least, count};

/// One look at the system.
pub(crate) struct Snapshot<'a> {
    pub(crate) system: &'a System,
    pub(crate) channels: &'a [Channel],
    pub(crate) broken: &'a [String],
    pub(crate) left_out: &'a [String],
    pub(crate) health: &'a Health,
    pub(crate) metrics: Option<&'a Metrics>,
}

pub(super) fn tone(concern: &Concern) -> Tone {
    if concern.needs_person { Tone::Bad } else { Tone::Warning }
}

pub(super) fn draw(snapshot: &Snapshot<'_>) -> Html {
    let status = &snapshot.health.status;
    let timers = status.timers.iter().map(|one| snapshot.timers(one));
    html! {
        section.card {
            header { h2 { "Flow of events" } span.muted { "Rates are averages of the last " (RATE_MINUTES) " minutes" } }
            div.map {
                svg.edges aria-hidden="true" {}
                (column("Outbox", status.outboxes.iter().map(|one| snapshot.outbox(one)).chain(timers).collect()))
                (column("Topics", snapshot.channels.iter().map(|one| snapshot.channel(one)).collect()))
                (column("Consumers", status.consumers.iter().map(|one| snapshot.consumer(one)).collect()))
            }
        }
    }
}

fn column(title: &str, nodes: Vec<Html>) -> Html {
    html! {
        div.column {
            h3 { (title) }
            ul { @if nodes.is_empty() { li.muted { "None was found." } } @for node in nodes { (node) } }
        }
    }
}

impl Snapshot<'_> {
    fn outbox(&self, outbox: &Outbox) -> Html {
        let table = &*outbox.table;
        let (tone, state) = self.state(table).unwrap_or(if outbox.has_more {
            (Tone::Neutral, "not read")
        } else {
            (Tone::Good, "healthy")
        });
        let bound = at_least(outbox.has_more);
        let unpublished = format!("{bound}{}", outbox.unpublished);
        let publishers = self.system.functions.iter().filter(|one| one.setting(Setting::OutboxTable) == Some(table));
        let rate = self.metrics.map(|metrics| publishers.map(|one| metrics.rate(Metric::Published, &one.name)).sum());
        html! {
            li.node.(tone) id={ "outbox-" (table) } {
                div.name { strong title=(table) { (table) } (badge(tone, state)) }
                dl { (figure("unpublished", unpublished)) (per_minute("published", rate)) }
                p.muted {
                    @if outbox.unpublished > 0 {
                        "the oldest for " (bound) (wording::duration(Duration::from_secs(outbox.oldest_seconds)))
                    } @else if outbox.unreadable == 0 && !outbox.has_more {
                        "every event is published"
                    }
                    @for lag in outbox.relays.iter().filter_map(|relay| relay.lag_millis) {
                        br; "the relay is " (millis(lag)) " behind"
                    }
                }
            }
        }
    }

    fn timers(&self, timers: &Figures) -> Html {
        let (tone, state) = self.state(&timers.table).unwrap_or((Tone::Good, "healthy"));
        html! {
            li.node.(tone) {
                div.name { strong title=(timers.table) { a href="timers" { "Timers" } } (badge(tone, state)) }
                p.muted { (timers.count(timers.waiting)) " waiting" }
            }
        }
    }

    fn channel(&self, channel: &Channel) -> Html {
        let arn = channel.arn.as_deref();
        let rate = |metric| Some(self.metrics?.rate(metric, arn?));
        let (tone, state) = match rate(Metric::NotAccepted) {
            _ if channel.is_missing => (Tone::Bad, "missing"),
            _ if channel.is_broken => (Tone::Warning, "not subscribed"),
            _ if !channel.is_selected => (Tone::Neutral, "another service"),
            Some(failures) if failures > 0.0 => (Tone::Warning, "failures"),
            _ if !channel.is_read || self.metrics.is_none() => (Tone::Neutral, "not read"),
            _ => (Tone::Good, "healthy"),
        };
        let from: Vec<String> = channel.outboxes.iter().map(|table| format!("outbox-{table}")).collect();
        let consumers = self.health.status.consumers.iter().filter(|one| channel.queues.contains(&one.queue));
        html! {
            li.node.(tone) id=(id(channel)) data-from=(from.join(" ")) {
                div.name { strong title=[arn] { (arn.map_or("Straight to queues", queue::name)) } (badge(tone, state)) }
                dl {
                    (figure("in its queues", consumers.map(|one| one.waiting + one.in_progress).sum::<usize>()))
                    @if arn.is_some() && channel.is_selected { (per_minute("accepted", rate(Metric::Accepted))) }
                }
                @if channel.is_read {
                    p.muted {
                        "delivers to " (count(channel.queues.len(), "queue"))
                        @if channel.other_subscribers > 0 { " and " (count(channel.other_subscribers, "other subscriber")) }
                    }
                }
            }
        }
    }

    fn consumer(&self, consumer: &Consumer) -> Html {
        let (name, status) = (&consumer.name, &self.health.status);
        let is_read = status.is_quarantine_read && consumer.missing_queues.is_empty() && consumer.log_error.is_none();
        // A function has a row for each queue, and its own figures only in the first one.
        let first = status.consumers.iter().find(|one| one.function == consumer.function);
        let is_first = first.is_some_and(|first| std::ptr::eq(first, consumer));
        let state = self.state(name).filter(|(_, state)| is_first || *state != QUARANTINE);
        let (tone, state) =
            state.unwrap_or(if is_read { (Tone::Good, "healthy") } else { (Tone::Neutral, "not read") });
        let from: Vec<String> =
            self.channels.iter().filter(|one| one.queues.contains(&consumer.queue)).map(id).collect();
        let quarantine = status.quarantine_of(name).filter(|_| is_first);
        let rate = self.metrics.map(|metrics| metrics.rate(Metric::Applied, &consumer.function));
        html! {
            li.node.consumer.(tone) data-from=(from.join(" ")) {
                div.name {
                    strong title=(consumer.queue) { (status.label(consumer)) }
                    div.states {
                        @if state != QUARANTINE { (badge(tone, state)) }
                        @if let Some(messages) = quarantine {
                            a.badge.bad href={ "quarantine?consumer=" (encoded(name)) } title="In quarantine" { (messages) }
                        }
                    }
                }
                dl {
                    (figure("waiting", consumer.waiting))
                    (figure("in progress", consumer.in_progress))
                    @if is_first { (per_minute("applied", rate)) }
                }
            }
        }
    }

    /// Returns the worst state of a part. Quarantine comes last, because it has a link of its own.
    fn state(&self, part: &str) -> Option<(Tone, &'static str)> {
        let own = self.health.concerns.iter().filter(|concern| concern.parts.iter().any(|one| one == part));
        own.min_by_key(|concern| concern.state == QUARANTINE).map(|concern| (tone(concern), concern.state))
    }
}

fn id(channel: &Channel) -> String {
    format!("channel-{}", channel.arn.as_deref().unwrap_or_default())
}

fn figure(name: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (name) } dd { (value) } } }
}

fn per_minute(name: &str, rate: Option<f64>) -> Html {
    figure(name, html! { (rate.map_or_else(|| "?".to_owned(), amount)) small { "/min" } })
}
