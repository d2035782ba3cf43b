use super::*;

/// Everything that `decide` is given.
struct Case {
    reach: Reach,
    answer: Answer,
    records: Records,
    age: Age,
    is_age_read: bool,
}

type Change = fn(&mut Case);

fn state_after(changes: impl IntoIterator<Item = Change>) -> State {
    let answer = serde_json::from_str(r#"{"verdict": "applied"}"#).unwrap();
    let mut case =
        Case { reach: Reach::Accepted, answer, records: Records::default(), age: Age::default(), is_age_read: true };
    changes.into_iter().for_each(|change| change(&mut case));
    settled_by(&case.answer)
        .unwrap_or_else(|| decide(case.reach, &case.answer, &case.records, case.is_age_read.then_some(case.age)))
}

/// Every state in the order of the rules, with what causes it. Those without a cause are found before or after `decide`.
fn rules() -> Vec<(State, Option<Change>)> {
    let rule = |state, change: Change| (state, Some(change));
    let doubt = |doubt, change: Change| (State::Doubtful(doubt), Some(change));
    vec![
        (State::Unpublished, None),
        (State::NotSent, None),
        rule(State::Ignored, |case| case.answer.verdict = Verdict::Unhandled),
        rule(State::Cancelled, |case| case.records.inbox_row = Some(InboxRow::Cancelled)),
        rule(State::FinallyDiscarded, |case| case.records.inbox_row = Some(InboxRow::Discarded)),
        rule(State::LostInRestore, |case| case.records.inbox_row = Some(InboxRow::InRestoreSpan)),
        rule(State::Applied, |case| case.records.inbox_row = Some(InboxRow::Applied)),
        rule(State::Quarantined, |case| case.records.is_quarantined = true),
        rule(State::Discarded, |case| case.records.was_discarded = true),
        rule(State::Unsubscribed, |case| case.reach = Reach::Unsubscribed),
        doubt(Doubt::UnreadSubscription, |case| case.reach = Reach::Unread),
        doubt(Doubt::UnevaluatedFilter, |case| case.reach = Reach::Unevaluated),
        doubt(Doubt::Transformed, |case| case.reach = Reach::Transformed),
        doubt(Doubt::Edited, |case| case.records.was_edited = true),
        doubt(Doubt::UnreadRecords, |case| case.is_age_read = false),
        doubt(Doubt::OlderThan("inbox table"), |case| case.age.before_inbox = true),
        doubt(Doubt::OlderThan("quarantine table"), |case| case.age.before_quarantine = true),
        doubt(Doubt::OlderThanWindow, |case| case.age.before_window = true),
        doubt(Doubt::OlderThanWindow, |case| case.answer.verdict = Verdict::TooOld),
        doubt(Doubt::NoKey, |case| case.records.lacks_key = true),
        (State::Doubtful(Doubt::Moved(String::new())), None),
        (State::Doubtful(Doubt::UnknownHandlers(String::new())), None),
        doubt(Doubt::OlderThanQueue, |case| case.age.before_queue = true),
        rule(State::Unknown, |case| case.answer.verdict = Verdict::Transient),
        rule(State::Missing, |_| {}),
    ]
}

#[test]
fn each_rule_decides_alone_and_outranks_the_later_ones() {
    let rules = rules();
    for (index, (state, change)) in rules.iter().enumerate().filter(|(_, (_, change))| change.is_some()) {
        assert_eq!(state_after(*change), *state);
        assert_eq!(state_after(rules[index..].iter().rev().filter_map(|(_, change)| *change)), *state);
    }
}

#[test]
fn the_meaning_of_an_inbox_row_depends_on_the_dry_run() {
    let has_row: Change = |case| case.records.inbox_row = Some(InboxRow::InRestoreSpan);
    assert_eq!(state_after([has_row, |case| case.answer.verdict = Verdict::NoAnswer]), State::Applied);
    assert_eq!(state_after([has_row, |case| case.answer.verdict = Verdict::Duplicate]), State::Applied);

    let has_other_content: Change =
        |case| (case.records.inbox_row, case.answer.verdict) = (Some(InboxRow::Applied), Verdict::Permanent);
    assert_eq!(state_after([has_other_content]), State::Missing);
    assert_eq!(state_after([has_other_content, |case| case.records.was_edited = true]), State::Applied);
}

#[test]
fn a_verdict_of_a_later_release_keeps_its_name() {
    let answer: Answer = serde_json::from_str(r#"{"verdict": "postponed"}"#).unwrap();
    assert_eq!((settled_by(&answer), answer.verdict.name()), (None, "postponed"));
}

#[test]
fn the_manual_lists_every_state_in_the_order_of_the_rules() {
    let words = |state: &State| match state {
        State::Unpublished => "is not published",
        State::NotSent => "is not routed",
        State::Ignored => "does not handle",
        State::Cancelled => "timer that was cancelled",
        State::FinallyDiscarded => "was discarded with `--final`",
        State::LostInRestore => "a restore has lost",
        State::Applied => "was applied",
        State::Quarantined => "is in quarantine",
        State::Discarded => "was discarded without",
        State::Unsubscribed => "has no subscription",
        State::Doubtful(Doubt::UnreadSubscription | Doubt::UnevaluatedFilter) => "cannot read or evaluate",
        State::Doubtful(Doubt::Transformed) => "transforms",
        State::Doubtful(Doubt::Edited) => "was edited",
        State::Doubtful(Doubt::UnreadRecords) => "cannot be looked up",
        State::Doubtful(Doubt::OlderThan(part)) => *part,
        State::Doubtful(Doubt::OlderThanWindow) => "inbox window",
        State::Doubtful(Doubt::NoKey) => "not a CloudEvent",
        State::Doubtful(Doubt::Moved(_)) => "no longer takes",
        State::Doubtful(Doubt::UnknownHandlers(_)) => "cannot be asked",
        State::Doubtful(Doubt::OlderThanQueue) => "older than the consumer's queue",
        State::Unknown => "dry run",
        State::Missing => "none of these",
    };
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/cli.md")).unwrap();
    let table = page.lines().skip_while(|line| !line.starts_with("| The event |")).take_while(|line| !line.is_empty());
    let rows = Vec::from_iter(table.skip(2).map(|row| Vec::from_iter(row.split('|').map(str::trim))));

    let mut places = Vec::new();
    for (state, _) in rules() {
        let place = rows.iter().position(|row| row[1].contains(words(&state)));
        let place = place.unwrap_or_else(|| panic!("no row has {state:?}"));
        assert_eq!(rows[place][2] == "doubtful", matches!(state, State::Doubtful(_)), "{state:?}");
        assert_eq!(rows[place][4] == "Run the printed replay.", state.is_replayed(), "{state:?}");
        places.push(place);
    }
    places.dedup();
    assert_eq!(places, Vec::from_iter(0..rows.len()));
}
