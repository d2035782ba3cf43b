//! examples/digest/README.md

use oncebox::prelude::*;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct NoteAdded {
    user_id: String,
    note: String,
}
oncebox::event!(NoteAdded = "NoteAdded", aggregate "User", id user_id);

#[derive(Serialize, Deserialize)]
struct DigestDue {
    user_id: String,
}
oncebox::event!(DigestDue = "DigestDue", aggregate "User", id user_id);

/// Both the item that collects the notes, and the event that carries them to the mail.
#[derive(Serialize, Deserialize)]
struct Digest {
    user_id: String,
    notes: Vec<String>,
}
oncebox::event!(Digest = "DigestClosed", aggregate "User", id user_id);

/// Two such parts still fit into the 128 KiB of a call's body.
const MAX_BYTES: usize = 60_000;

async fn collect(event: Message<NoteAdded>, reads: Reads, digests: Table) -> Result<Effects, HandlerError> {
    if serde_json::to_vec(&event.note)?.len() > MAX_BYTES {
        return Err(HandlerError::permanent("the note is too long for a digest"));
    }
    let empty = Digest { user_id: event.user_id.clone(), notes: Vec::new() };
    let mut digest = reads.get_item(&digests, &event.user_id).await?.unwrap_or(empty);
    digest.notes.push(event.note.clone());
    if serde_json::to_vec(&digest)?.len() > MAX_BYTES {
        return Ok(Effects::new().apply(digests.item(&event.user_id).delete()).emit(digest));
    }

    let saved = Effects::new().apply(digests.put(&digest));
    let due = DigestDue { user_id: event.user_id.clone() };
    Ok(if digest.notes.len() == 1 { saved.schedule("digest", Duration::from_mins(10), due) } else { saved })
}

async fn close(event: Message<DigestDue>, reads: Reads, digests: Table) -> Result<Effects, HandlerError> {
    let digest: Option<Digest> = reads.get_item(&digests, &event.user_id).await?;
    let Some(digest) = digest else { return Ok(Effects::new()) };
    Ok(Effects::new().apply(digests.item(&event.user_id).delete()).emit(digest))
}

async fn mail(digest: Message<Digest>) -> Result<HttpCall, HandlerError> {
    let request = Request::post("/messages").json(&*digest)?;
    Ok(HttpCall::idempotent(request, Duration::from_secs(24 * 3600)))
}

pub fn digests(env: &Env) -> impl Function {
    let digests = env.table("DIGESTS_TABLE", ["user_id"]);
    env.consumer("digests", digests).http(env.provider("MAIL")).on(collect).on(close).on(mail)
}

mod tests {

    use oncebox_testing::{Given, Run, Subscription, System};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn add(run: &mut Run, note: &str) {
        run.publish(&NoteAdded { user_id: "ann".into(), note: note.into() });
    }

    fn system() -> System {
        let given = Given::new()
            .strict()
            .table("digests", ["user_id"])
            .setting("MAIL_URL", "https://mail.test");
        given.system().function(digests, Subscription::all())
    }

    #[test]
    fn more_notes_than_fit_one_request_become_several_mails() {
        oncebox_tests::case(system().seeds([0, 100]), system()).run(|run| {
            (0..27).for_each(|_| add(run, &"x".repeat(10_000)));
            run.wait(60 * MINUTE);
            assert_eq!(run.events::<Digest>().iter().map(|digest| digest.notes.len()).sum::<usize>(), 27);
            assert_eq!(run.provider("MAIL").requests().len(), 5);
        });
    }

    #[test]
    fn every_note_is_mailed_once_despite_an_outage_and_a_crash_at_every_request() {
        oncebox_tests::case(system().seeds([0]), system()).crash_at_every_request().run(|run| {
            let provider = run.provider("MAIL");
            provider.idempotent("Idempotency-Key").always(|_| Response::new(503, ""));
            add(run, "a");
            add(run, "b");
            for _ in 0..60 {
                if provider.requests().is_empty() {
                    run.wait(MINUTE);
                }
            }
            add(run, "c");
            run.wait(Duration::ZERO);

            assert!(!provider.requests().is_empty());
            provider.always(|_| Response::new(200, ""));
            run.wait(60 * MINUTE);

            let mut notes = Vec::new();
            for mail in provider.carried_out() {
                notes.extend(serde_json::from_value::<Digest>(mail.body).unwrap().notes);
            }
            notes.sort();
            assert_eq!(notes, ["a", "b", "c"]);
            assert!(run.items("digests").is_empty());
        });
    }

    #[test]
    fn every_note_is_mailed_once_in_a_backlog_beside_a_second_consumer() {
        let given = Given::new()
            .strict()
            .table("digests", ["user_id"])
            .setting("MAIL_URL", "https://mail.test");
        let system = given.system().function(digests, Subscription::all().delay(60 * MINUTE));
        crate::timers::with_second_consumer::<DigestDue>(system).seeds([0, 1]).run(|run| {
            for note in ["a", "b", "c"] {
                add(run, note);
                run.wait(40 * MINUTE);
            }
            run.wait(300 * MINUTE);
            let notes = Vec::from_iter(run.events::<Digest>().into_iter().flat_map(|digest| digest.notes));
            assert_eq!(notes, ["a", "b", "c"]);
        });
    }

    #[test]
    fn an_outage_of_the_provider_ends_with_one_mail_for_each_digest_that_it_has_delayed() {
        system().seeds([0, 1]).run(|run| {
            let provider = run.provider("MAIL");
            provider.idempotent("Idempotency-Key").down_for(180 * MINUTE);
            for note in ["a", "b", "c"] {
                add(run, note);
                run.wait(50 * MINUTE);
            }
            assert!(provider.carried_out().is_empty());
            run.wait(60 * MINUTE);
            assert_eq!(provider.carried_out().len(), 3);
        });
    }

    #[test]
    fn a_note_that_is_too_long_is_quarantined_without_the_others() {
        system().seeds([0, 1]).run(|run| {
            add(run, "a");
            run.wait(MINUTE);
            add(run, &"x".repeat(140_000));
            run.wait(60 * MINUTE);
            assert!(!run.quarantined().is_empty());
            let mails = run.provider("MAIL").carried_out();
            assert_eq!(Vec::from_iter(mails.iter().map(|mail| mail.body["notes"].to_string())), [r#"["a"]"#]);
        });
    }

    #[test]
    fn empty_equal_and_escaped_notes_are_all_mailed() {
        let escaped = "\"\u{1}é".repeat(5000);
        let notes = ["", "", &escaped, &escaped, &escaped];
        system().seeds([0]).run(|run| {
            notes.iter().for_each(|note| add(run, note));
            run.wait(60 * MINUTE);
            let mut mailed = Vec::new();
            for request in run.provider("MAIL").requests() {
                let body = request.body().unwrap().as_bytes().unwrap();
                mailed.extend(serde_json::from_slice::<Digest>(body).unwrap().notes);
            }
            mailed.sort();
            assert_eq!(mailed, notes);
        });
    }
}
