//! Throughput, lag and failures, with one bar for each minute.

use maud::{Html, html};

use super::parts::{Tone, amount, axis_end, millis, percent};
use crate::monitoring::metrics::{MINUTES, Metric, Metrics, Series};

/// The minutes of the closer view.
const CLOSE_UP: usize = 10;

struct Plot {
    title: &'static str,
    unit: &'static str,
    format: fn(f64) -> String,
    /// What it means that there is no bar.
    nothing: &'static str,
    /// From the bottom of a bar to its top.
    layers: Vec<(&'static str, Tone, Series)>,
}

pub(super) fn draw(metrics: Option<&Metrics>) -> Html {
    let Some(metrics) = metrics else {
        return html! { section.card.empty { h2 { "No plots" } p { "The metrics could not be read." } } };
    };
    let sum = |metric| metrics.overall(metric, |one, other| one + other);
    let plots = [
        Plot {
            title: "Throughput",
            unit: "messages per minute",
            format: amount,
            nothing: "No message was applied",
            layers: vec![
                ("applied", Tone::Info, sum(Metric::Applied)),
                ("duplicate", Tone::Neutral, sum(Metric::Duplicate)),
            ],
        },
        Plot {
            title: "Lag",
            unit: "from event to effect",
            format: millis,
            nothing: "No lag was reported",
            layers: vec![("slowest message of the minute", Tone::Info, metrics.overall(Metric::Lag, f64::max))],
        },
        Plot {
            title: "Failures",
            unit: "per minute",
            format: amount,
            nothing: "No failure was reported",
            layers: vec![
                ("retried", Tone::Warning, sum(Metric::Retried)),
                ("quarantined", Tone::Bad, sum(Metric::Quarantined)),
                ("not published", Tone::Neutral, sum(Metric::NotPublished)),
            ],
        },
    ];
    html! {
        section.card.history {
            header {
                h2 { "History " span.muted { "in UTC" } }
                div.range role="radiogroup" aria-label="Period" {
                    label { input type="radio" name="period" checked; "Last hour" }
                    label { input #close-up type="radio" name="period"; "Last " (CLOSE_UP) " minutes" }
                }
            }
            div.plots.hour { @for plot in &plots { (plot.draw(metrics.start, MINUTES, 15)) } }
            div.plots.close-up { @for plot in &plots { (plot.draw(metrics.start, CLOSE_UP, 2)) } }
        }
    }
}

impl Plot {
    /// Draws the last `minutes` of the hour that begins at `start`, with a label at every `step` minutes.
    fn draw(&self, start: i64, minutes: usize, step: i64) -> Html {
        let shown = MINUTES - minutes..MINUTES;
        let highest = shown.clone().map(|minute| self.height(minute, self.layers.len())).fold(0.0, f64::max);
        let (end, width) = (axis_end(highest), 1.0 / minutes as f64);
        html! {
            figure {
                figcaption { strong { (self.title) } " " span.muted { (self.unit) } }
                svg.plot role="img" aria-label={ (self.title) ": at most " ((self.format)(highest)) " " (self.unit) } {
                    @for share in [0.0, 0.5, 1.0] {
                        @let y = percent(1.0 - share);
                        line x2="100%" y1=(y) y2=(y) {}
                        text.y x="-8" y=(y) { ((self.format)(end * share)) }
                    }
                    @for (index, minute) in shown.enumerate() {
                        @let (left, second) = (index as f64 * width, start + 60 * minute as i64);
                        @if second / 60 % step == 0 { text x=(percent(left + width / 2.0)) y="100%" dy="17" { (clock(second)) } }
                        @for (layer, (name, tone, series)) in self.layers.iter().enumerate() {
                            @if let Some(Some(value)) = series.get(minute) {
                                rect.(tone) x=(percent(left + width * 0.12)) width=(percent(width * 0.76))
                                    y=(percent(1.0 - self.height(minute, layer + 1) / end)) height=(percent(value / end)) {
                                    title { (clock(second)) " " (name) ": " ((self.format)(*value)) }
                                }
                            }
                        }
                    }
                    @if highest <= 0.0 { text x="50%" y="30%" { (self.nothing) } }
                }
                ul.legend { @for (name, tone, _) in &self.layers { li.(tone) { (name) } } }
            }
        }
    }

    /// Returns the height of the lowest layers of a bar.
    fn height(&self, minute: usize, layers: usize) -> f64 {
        self.layers.iter().take(layers).filter_map(|(.., series)| *series.get(minute)?).fold(0.0, |sum, one| sum + one)
    }
}

fn clock(second: i64) -> String {
    format!("{:02}:{:02}", second / 3600 % 24, second / 60 % 60)
}
