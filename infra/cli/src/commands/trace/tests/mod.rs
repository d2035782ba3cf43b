//! The advice for every state of a message in quarantine. `tests/operator/unrecorded.rs` has events without a record.
//!
//! After a change of advice, run the tests with `INSTA_UPDATE=always`, and read the diff of `snapshots/`.

mod message;
mod states;

use std::collections::BTreeSet;

use serde_json::value::Serializer;

use self::message::{PROPERTIES, advise_all};
use crate::text::{Text, next_and_captions};

#[tokio::test]
async fn the_advice_for_a_quarantined_message_is_as_stored() {
    let all = advise_all().await;
    let shown = Vec::from_iter(all.iter().map(|one| (one.state, one.shown())));
    insta::assert_snapshot!("terminal", states::by_advice(&PROPERTIES, &shown));

    let mut lines = BTreeSet::new();
    for one in &all {
        let json = next_and_captions(&one.next, Serializer).unwrap();
        for (index, line) in json["next"].as_array().unwrap().iter().enumerate() {
            let caption = json["captions"][index].as_str().map(|caption| format!(" <- {caption}"));
            lines.insert(format!("{}{}", line.as_str().unwrap(), caption.unwrap_or_default()));
        }
    }
    insta::assert_json_snapshot!("strings_of_next", lines);
}

#[tokio::test]
async fn the_advice_for_every_quarantined_message_is_safe_to_follow() {
    for one in advise_all().await {
        let (state @ [_, events, call, inbox, ..], shown) = (one.state, one.shown());
        let check = |holds: bool, rule: &str| assert!(holds, "{rule}\n{state:?}\n{shown}");
        check(!shown.contains("retrie") && !shown.contains("by itself"), "what has ended is not called retried");
        check(!shown.contains("replay"), "no replay is promised, because the event may not be kept");
        check(!shown.contains(" # "), "no command has a comment");

        let mut resolutions = shown.lines().filter(|line| line.contains("oncebox quarantine resolve"));
        check(resolutions.all(|line| line.contains(" --call ")), "a resolution names its call");
        check(call != "empty success" || !shown.contains("--refused"), "an empty success is no refusal");

        // A person follows only one section.
        for section in shown.split("Only if").flat_map(|part| part.split("Next:")) {
            let words = Vec::from_iter(section.split_whitespace()).join(" ");
            let first = |phrases: &[&str]| phrases.iter().filter_map(|phrase| words.find(phrase)).min();
            let save = first(&["--body --json", "save the body"]);
            let final_discard = first(&["billing --final", "with --final"]);
            let work = first(&["do the work", "change your data"]);
            let precedes =
                |earlier: Option<usize>, later: Option<usize>| later.is_none() || earlier.is_some() && earlier < later;

            let discard = first(&["oncebox quarantine discard"]);
            check(precedes(first(&["--body --json"]), discard), "the body is saved before every discard");
            check(precedes(save, final_discard), "the body is saved before a final discard");
            check(precedes(final_discard, work), "the final discard precedes the work");
            check(final_discard.is_none() || work.is_some() || inbox == "final discard", "the work has its step");
            if events.starts_with("several") {
                check(precedes(first(&["all unfinished events"]), discard), "a discard says what it covers");
            }
        }

        let is_final = one.next.iter().filter_map(Text::as_command).any(|command| command.line().contains("--final"));
        check(!is_final || inbox == "final discard", "`next` begins no final discard");
    }
}
