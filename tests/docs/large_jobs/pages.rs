use std::time::Duration;

use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Run, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Serialize, Deserialize)]
struct BonusDue {
    job_id: String,
    team_id: String,
    after: Option<String>,
    #[serde(default)]
    page: u32,
}
oncebox::event!(BonusDue = "BonusDue", aggregate "Job", id job_id);

#[derive(Deserialize)]
struct Member {
    sk: String,
    /// The tombstone of a deleted member has no name.
    name: Option<String>,
}

async fn grant(job: Message<BonusDue>, reads: Reads, app: Table) -> Result<Effects, HandlerError> {
    // Members can join while the job runs. Those that it writes are still guarded.
    let members = app.unchecked().list(&job.team_id).begins_with("MEMBER#");
    let page = reads.page::<Member>(members.limit(25).after(job.after.as_ref())).await?;
    let mut effects = Effects::new();
    for member in page.items.iter().filter(|member| member.name.is_some()) {
        effects = effects.apply(app.item((&job.team_id, &member.sk)).add("points", 10));
    }

    let rest = BonusDue { after: page.next, page: job.page + 1, ..BonusDue::clone(&job) };
    Ok(match rest.after {
        None => effects,
        Some(_) if job.page.is_multiple_of(20) => effects.emit_at(Duration::from_secs(1), rest),
        Some(_) => effects.emit(rest),
    })
}

fn bonus(env: &Env) -> impl Function {
    env.consumer("bonus", env.table("MEMBERS_TABLE", ["pk", "sk"])).on(grant)
}

fn team(size: usize) -> Given {
    let given = Given::new().strict().table("members", ["pk", "sk"]);
    let member = |number| json!({"pk": "t-1", "sk": format!("MEMBER#{number}"), "name": "Ann"});
    (0..size).fold(given, |given, number| given.put("members", member(number)))
}

fn system(size: usize) -> System {
    team(size).system().function(bonus, Subscription::all()).seeds([0])
}

fn job(id: &str, page: u32) -> BonusDue {
    BonusDue { job_id: id.into(), team_id: "t-1".into(), after: None, page }
}

/// Lets the jobs end, and counts the members that have exactly these points.
fn members_with(points: u32, shop: &mut Run) -> usize {
    shop.wait(Duration::from_secs(3600));
    assert!(shop.kit().timers().is_empty());
    shop.items("members").iter().filter(|member| member["points"] == points).count()
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn each_of_3000_items_changes_once() {
    system(3000).run(|shop| {
        shop.publish(&job("j-1", 1));
        assert_eq!(members_with(10, shop), 3000);
        assert_eq!(shop.events::<BonusDue>().iter().map(|job| job.page).max(), Some(120));
    });
}

#[test]
fn a_job_survives_a_crash_around_an_event_a_timer_and_its_end() {
    system(51).crash_at_every_request().run(|shop| {
        shop.publish(&job("j-1", 19));
        assert_eq!(members_with(10, shop), 51);
    });
}

#[test]
fn two_jobs_with_one_id_keep_their_own_timers() {
    system(26).seeds([0, 100]).run(|shop| {
        shop.publish(&job("j-1", 20));
        shop.publish(&job("j-1", 20));
        assert_eq!(members_with(20, shop), 26);
    });
}

#[test]
fn a_job_that_was_stopped_as_an_endless_loop_continues_with_the_recipe() {
    let after_100_handlers = |data: Value| {
        let event = json!({
            "specversion": "1.0", "id": "e-1", "source": "/shop", "type": "BonusDue", "hops": "100", "data": data,
        });
        SqsMessage::body(event.to_string())
    };
    team(51)
        .function(bonus)
        .when(after_100_handlers(json!(job("j-1", 101))))
        .then_quarantined(Reason::Permanent, "docs/how-to/large-jobs.md#change-many-items");

    system(51).run(|shop| {
        shop.send("bonus", after_100_handlers(json!({"job_id": "j-1", "team_id": "t-1"})));
        assert_eq!(members_with(10, shop), 51);
    });
}

#[test]
fn only_live_members_change_even_after_a_page_of_tombstones() {
    let mut others = vec![
        json!({"pk": "t-1", "sk": "DETAILS", "name": "Reds"}),
        json!({"pk": "t-1", "sk": "MEMBERSHIP", "name": {"en": "Gold"}}),
        json!({"pk": "t-1", "sk": "MEMBER#left", "name": null, "points": 3}),
    ];
    others.extend((0..25).map(|number| json!({"pk": "t-1", "sk": format!("MEMBER#{number}"), "version": 3})));
    let given = team(0)
        .put("members", json!({"pk": "t-1", "sk": "MEMBER#a", "name": "Ann"}))
        .put("members", json!({"pk": "t-1", "sk": "MEMBER#b", "name": "", "points": null}))
        .put("members", json!({"pk": "t-1", "sk": "MEMBER#c", "name": "Cy", "points": 0.5}));
    let given = others.iter().fold(given, |given, row| given.put("members", row));
    given.system().function(bonus, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&job("j-1", 1));
        assert_eq!(members_with(10, shop), 2);
        assert_eq!(shop.item("members", ("t-1", "MEMBER#c"))["points"], 10.5);
        for row in &others {
            assert_eq!(shop.item("members", ("t-1", &row["sk"])), *row);
        }
    });
}

#[test]
fn a_member_who_is_deleted_after_the_read_gets_nothing() {
    team(2)
        .function(bonus)
        .before_commit(|tables| tables.put_value("members", json!({"pk": "t-1", "sk": "MEMBER#0"})))
        .when(&job("j-1", 1))
        .then_item("members", ["t-1", "MEMBER#0"], |item| assert!(!item.contains_key("points")))
        .then_has("members", ("t-1", "MEMBER#1"), json!({"points": 10}));
}
