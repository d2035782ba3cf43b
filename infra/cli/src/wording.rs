//! Times, counts and other people's text, as terminal and page show them.

use std::time::Duration;

use jiff::Timestamp;

/// How the library ends the stored error of a message with several events. A test compares the two.
pub(crate) const SEVERAL_EVENTS: &str =
    "later ones may have failed too, so do not discard it, but correct or remove this event and redrive the rest";
/// What is said with each discard of such a message.
pub(crate) const DISCARD_COVERS_ALL: &str = "a discard covers all unfinished events of a message";
/// The caution for `--refused`, in advice that does not also offer `--executed`.
pub(crate) const NEVER_IF_PENDING: &str =
    "never for a pending response, for which trace shows another command in the terminal";
/// The steps for an event whose discard cannot be final.
pub(crate) const REFUSED_FINAL_DISCARD: &str = "docs/operations.md#a-final-discard-is-refused";
/// Follows an action in a history.
pub(crate) const NOT_CONFIRMED: &str = ", but AWS did not confirm it";
/// Why a consumer drops the event of a timer.
pub(crate) const CANCELLED: &str = "its timer was cancelled or moved before a consumer had committed the event";
/// The state of a message whose stored error is from before its edit.
pub(crate) const EDITED: &str = "edited, not redriven";

/// Returns a stored error for people. Its advice is older than the final discard, but rows are recognised by it.
pub(crate) fn stored_error(error: &str) -> String {
    error.replace(SEVERAL_EVENTS, "later ones may have failed too")
}

/// Replaces control characters, because ids and errors can contain commands for the terminal. A line break could add a line
/// that looks like advice of this tool.
pub(crate) fn printable(text: &(impl ToString + ?Sized)) -> String {
    let replace = |char: char| match char {
        '\n' | '\u{2028}' | '\u{2029}' => ' ',
        char if is_unprintable(char) => '\u{fffd}',
        char => char,
    };
    text.to_string().chars().map(replace).collect()
}

/// Returns whether a character controls a terminal, breaks a line, or reverses the text that follows it.
pub(crate) fn is_unprintable(char: char) -> bool {
    char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the first line of an error, without its end if it is long.
pub(crate) fn short(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let short: String = line.chars().take(100).collect();
    if short.len() < text.len() { format!("{short}…") } else { short }
}

/// Formats a time in UTC, as CloudWatch shows it.
pub(crate) fn time(millis: i64) -> String {
    Timestamp::from_millisecond(millis)
        .map_or_else(|_| millis.to_string(), |time| time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string())
}

/// Names a call by its start, because an event can have had an earlier one.
pub(crate) fn call_of(started_at: i64) -> String {
    format!("the call of {} UTC", time(started_at))
}

/// Formats a duration in its largest unit.
pub(crate) fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

/// Formats the value of a metric in seconds.
pub(crate) fn seconds(seconds: f64) -> String {
    duration(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

/// Returns the time from `millis` until `now`.
pub(crate) fn age(millis: i64, now: Timestamp) -> Duration {
    Duration::from_millis(u64::try_from(now.as_millisecond() - millis).unwrap_or_default())
}

/// Formats a count with its noun, such as "1 message" or "2 messages".
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns the words before a count that a cap can have cut short.
pub(crate) fn at_least(has_more: bool) -> &'static str {
    if has_more { "at least " } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_one_unit() {
        let texts = [5, 119, 120, 7_200, 172_800].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(texts, ["5 s", "119 s", "2 min", "2 h", "2 d"]);
    }
}
