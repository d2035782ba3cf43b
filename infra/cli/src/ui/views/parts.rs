//! The small parts that several views use.

use maud::{Html, Output, ToHtml, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::conditional::Conditional;
use crate::failure::Failure;
use crate::progress::Progress;
use crate::shell::{Command, Suggest};
use crate::text::{Part, Text};
use crate::wording::{self, printable};

/// The colour of a state, as a class. Its text says the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tone {
    Good,
    Info,
    Neutral,
    Warning,
    Bad,
}

impl ToHtml for Tone {
    fn append_html_to(&self, output: &mut Output) {
        output.push(match self {
            Self::Good => "good",
            Self::Info => "info",
            Self::Neutral => "neutral",
            Self::Warning => "warning",
            Self::Bad => "bad",
        });
    }
}

pub(super) fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone) { (text) } }
}

/// Shows the answer of a page in one line, with its details.
pub(super) fn banner(tone: Tone, headline: &str, details: Html) -> Html {
    html! { section.banner.(tone) { h2 aria-live="polite" { (printable(headline)) } (details) } }
}

/// Says that nothing was found, which is good news only if everything was read.
pub(super) fn empty(is_whole: bool, headline: &str, meaning: &str) -> Html {
    html! {
        section.card.empty {
            @if is_whole { h2 { (headline) } p { (meaning) } } @else { h2 { "Nothing found in what could be read" } }
        }
    }
}

/// Shows how far the work is. The page hides it as soon as something follows, and shows a notice if nothing does.
pub(crate) fn progress(Progress { text, share }: &Progress) -> Html {
    let (done, total) = share.unzip();
    html! {
        div.card.progress role="status" {
            progress aria-label="Progress" value=[done] max=[total] {}
            p { @if text.is_empty() { "Reading the system…" } @else { (text) } }
            strong.silence { "The tool has gone silent. If it has ended, so has its work. Start " code { "oncebox ui" } " again, and open its address." }
        }
    }
}

pub(crate) fn failure(failure: &Failure) -> Html {
    let headline = if matches!(failure, Failure::Usage(_) | Failure::Refusal(_)) {
        "Nothing was done"
    } else {
        "The request failed"
    };
    banner(Tone::Bad, headline, html! { p role="alert" { (with_links(&failure.text())) } })
}

/// Shows the answer to a form again, if it is still kept.
pub(crate) fn earlier_answer(answer: Option<&Html>) -> Html {
    html! {
        @match answer {
            Some(answer) => { p.muted { "This is the earlier answer. Nothing was repeated." } (answer) },
            None => { (empty(true, "This page is too old", "Its answer is no longer kept. Nothing was repeated.")) },
        }
    }
}

pub(crate) fn unread(gaps: &[Text]) -> Html {
    let list = html! { ul { @for gap in gaps { li { (with_links(gap)) } } } };
    html! { @if !gaps.is_empty() { (banner(Tone::Warning, "This answer is incomplete", list)) } }
}

/// Shows a sentence, in which a link replaces each command that has a view on this page.
pub(super) fn with_links(text: &Text) -> Html {
    html! {
        @for part in text.parts() {
            @match part {
                Part::Command(command) | Part::InBackticks(command) => @match view_of(command) {
                    Some((address, name)) => a href=(address) { (printable(&name)) },
                    None => code { (printable(&command.line())) },
                },
                words => (words.shown()),
            }
        }
    }
}

/// Returns the address and the name of the view that shows the same as a command.
fn view_of(command: &Command) -> Option<(String, String)> {
    let filters = command
        .values()
        .map(|(name, value)| format!("{}={}", if name == "contains" { "body" } else { name }, encoded(value)));
    let filters = Vec::from_iter(filters).join("&");
    Some(match command.suggestion()? {
        (Suggest::Trace, Some(id)) => (format!("trace?event={}", encoded(id)), format!("the story of {id}")),
        (Suggest::ShowBody, Some(id)) => {
            (format!("message?event={}&{filters}", encoded(id)), format!("the message {id}"))
        }
        (Suggest::ListQuarantine, _) => (format!("quarantine?{filters}"), "the quarantine".to_owned()),
        (Suggest::ListTimers | Suggest::ShowTimers, entity) => {
            (format!("timers?entity={}", encoded(entity.unwrap_or_default())), "the timers".to_owned())
        }
        (Suggest::Status, _) => ("./".to_owned(), "the overview".to_owned()),
        (Suggest::Doctor, _) => ("doctor".to_owned(), "the doctor".to_owned()),
        _ => return None,
    })
}

/// Shows advice, and below it the commands, which can be copied.
pub(super) fn next_steps(lines: &[Text]) -> Html {
    let is_words = |part: &Part| !matches!(part, Part::Command(_));
    html! {
        @for run in lines.iter().flat_map(|line| line.parts().chunk_by(|one, next| is_words(one) && is_words(next))) {
            @match run {
                [Part::Command(command)] => div.command {
                    code { (command.line()) } button type="button" data-copy=(command.line()) { "Copy" }
                },
                words => p.advice { @for part in words { (part.shown()) } },
            }
        }
    }
}

/// Shows commands below their conditions.
pub(super) fn conditional<'a>(commands: impl IntoIterator<Item = &'a Conditional>) -> Html {
    html! {
        @for (title, lines) in Conditional::sections(commands) { p { strong { (printable(&title)) ":" } } (next_steps(&lines)) }
    }
}

pub(super) fn trace_link(id: &str) -> Html {
    html! { @if !id.is_empty() { a.id href={ "trace?event=" (encoded(id)) } { (printable(id)) } } }
}

pub(super) fn timestamp(millis: i64) -> Html {
    let exact = wording::time(millis);
    html! { time title={ (exact) " UTC" } { (exact.split('.').next().unwrap_or_default()) } }
}

/// Formats a rate or a measurement with few digits.
pub(super) fn amount(value: f64) -> String {
    match value {
        1e6.. => amount(value.min(1e11) / 1e6) + "M",
        1e4.. => amount(value / 1e3) + "k",
        1e2.. => value.round().to_string(),
        _ => ((value * 10.0).round() / 10.0).to_string(),
    }
}

pub(super) fn millis(value: f64) -> String {
    match value {
        ..1e3 => format!("{} ms", amount(value)),
        ..6e5 => format!("{} s", amount(value / 1e3)),
        _ => wording::seconds(value / 1e3),
    }
}

/// Returns the round number at which an axis ends, whose half is round too.
pub(super) fn axis_end(highest: f64) -> f64 {
    let highest = highest.max(2.0);
    let power = 10_f64.powf(highest.log10().floor());
    [1.0, 2.0, 4.0, 6.0, 8.0].into_iter().find(|factor| factor * power >= highest).unwrap_or(10.0) * power
}

/// Formats a share as a length in SVG, so that a drawing fills its place and its text keeps its size.
pub(super) fn percent(share: f64) -> String {
    format!("{:.2}%", share.clamp(0.0, 1.0) * 100.0)
}

/// Encodes every byte that has a meaning in a query.
pub(super) fn encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_id_cannot_add_html_or_another_parameter() {
        let shown = trace_link("<b>&x=1#").into_string();
        assert_eq!(shown, r#"<a class="id" href="trace?event=%3Cb%3E%26x%3D1%23">&lt;b&gt;&amp;x=1#</a>"#);
    }

    #[test]
    fn only_a_command_without_a_view_stays_a_command() {
        let scope = crate::shell::Options::NONE.with("system", "shop");
        let shown = |command: Command| with_links(&(Text::from("see: ") + command)).into_string();
        let list = Suggest::ListQuarantine.within(&scope).option("consumer", "mail").option("contains", "a&b");
        assert_eq!(shown(list), r#"see: <a href="quarantine?consumer=mail&amp;body=a%26b">the quarantine</a>"#);
        assert_eq!(
            shown(Suggest::Trace.of("<b>", &scope)),
            r#"see: <a href="trace?event=%3Cb%3E">the story of &lt;b&gt;</a>"#
        );
        assert_eq!(shown(Suggest::Restore.within(&scope)), "see: <code>oncebox replay --restore --system shop</code>");
    }

    #[test]
    fn an_axis_ends_at_a_round_number_above_its_values() {
        assert_eq!([0.0, 3.0, 100.0, 101.0, 85_000.0].map(axis_end).map(amount), ["2", "4", "100", "200", "100k"]);
    }
}
