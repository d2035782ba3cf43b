//! What a failed system test prints.

use oncebox::prelude::*;
use oncebox_testing::{Given, Subscription};
use serde::{Deserialize, Serialize};

use super::failure;

#[derive(Serialize, Deserialize)]
struct Paid {
    id: String,
}
oncebox::event!(Paid = "Paid", aggregate "Account", id id);

async fn book(paid: Message<Paid>, accounts: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(accounts.item(&paid.id).add("payments", 1)))
}

#[test]
fn equal_retries_are_shown_once_so_that_the_quarantine_is_not_cut_out() {
    for seed in [0, 2, 100] {
        let booking = |env: &'static Env| env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"])).on(book);
        let system = Given::new().table("accounts", ["id"]).system().function(booking, Subscription::all());
        let story = failure(|| system.seeds([seed]).run(|run| run.publish(&Paid { id: "a-1".into() })));
        let has = |part| story.contains(part);
        assert!(has("equal retries, the last at") && has(", quarantined") && !has("more lines"), "{story}");
    }
}

#[test]
fn a_blocked_commit_has_its_story_too() {
    let overwrite = async |paid: Message<Paid>, accounts: Table| {
        Ok::<_, HandlerError>(Effects::new().apply(accounts.put(&*paid)))
    };
    let booking =
        move |env: &'static Env| env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"])).on(overwrite);
    let system = Given::new().table("accounts", ["id"]).system().function(booking, Subscription::all());
    let story = failure(|| system.run(|run| run.publish(&Paid { id: "a-1".into() })));
    assert!(story.contains("mistake unguarded-put") && story.contains("booking receives"), "{story}");
}
