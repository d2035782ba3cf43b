//! docs/how-to/act-once-per-order.md#share-a-table-with-another-service

use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct MilestoneApproved {
    id: String,
}
oncebox::event!(MilestoneApproved = "MilestoneApproved", aggregate "Milestone", id id);

#[derive(Serialize, Deserialize)]
struct PayoutDue {
    id: String,
    cents: u64,
}
oncebox::event!(PayoutDue = "PayoutDue", aggregate "Milestone", id id);

#[derive(Clone)]
struct Tables {
    /// The other service writes this table too.
    milestones: Table,
    /// Only this service writes this table.
    payouts: Table,
}

/// Only the attributes that this service needs.
#[derive(Deserialize)]
struct Milestone {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
struct Payout {
    id: String,
}

async fn approve(
    event: Message<MilestoneApproved>,
    reads: Reads,
    app: Tables,
) -> Result<Effects, HandlerError> {
    let id = event.id.clone();
    let payout: Option<Payout> = reads.get_item(&app.payouts, &id).await?;
    if payout.is_some() {
        return Ok(Effects::new());
    }

    let Milestone { cents } = reads.require(&app.milestones, &id).await?;
    Ok(Effects::new()
        .apply(app.payouts.insert(&Payout { id: id.clone() }))
        .apply(app.milestones.item(&id).set("is_paid", true).add("version", 1))
        .emit(PayoutDue { id, cents }))
}

fn payouts(env: &Env) -> impl Function {
    let app = Tables {
        milestones: env.table("MILESTONES_TABLE", ["id"]),
        payouts: env.table("PAYOUTS_TABLE", ["id"]),
    };
    env.consumer("payouts", app).on(approve).ignore(["PayoutDue"])
}

/// The other service, which saves a whole item without looking at its version.
fn careless_editor(env: &Env) -> impl Function {
    async fn save(copy: Value, outbox: Outbox, milestones: Table) -> Result<(), Error> {
        outbox
            .commit(Transaction::new().safe_to_repeat().apply(milestones.replace(&copy)))
            .await?;
        Ok(())
    }
    env.producer(env.table("MILESTONES_TABLE", ["id"]), save)
}

fn milestone() -> Value {
    json!({ "id": "m-1", "cents": 500, "title": "Design", "version": 3 })
}

fn system() -> System {
    let given = Given::new().strict().table("milestones", ["id"]).table("payouts", ["id"]);
    given.put("milestones", milestone()).system().function(payouts, Subscription::all())
}

fn send_approval(run: &mut Run) {
    run.publish(&MilestoneApproved { id: "m-1".into() });
}

#[test]
fn the_other_services_attributes_stay_and_its_version_is_incremented_once() {
    system().crash_at_every_request().run(|run| {
        send_approval(run);
        send_approval(run);
        run.settle();
        let expected = json!({ "id": "m-1", "cents": 500, "title": "Design", "version": 4, "is_paid": true });
        assert_eq!(run.item("milestones", "m-1"), expected);
        assert_eq!(run.events::<PayoutDue>().len(), 1);
    });
}

#[test]
fn a_stale_copy_of_the_other_service_causes_no_second_payout() {
    system().run(|run| {
        send_approval(run);
        run.settle();
        run.invoke(careless_editor, milestone()).unwrap();
        assert_eq!(run.item("milestones", "m-1"), milestone());

        send_approval(run);
        run.settle();
        assert_eq!(run.events::<PayoutDue>().len(), 1);
    });
}
