//! Producers that stall in the middle of a commit, for longer than DynamoDB remembers its token.
//!
//! Their transactions have neither a key nor a condition, so DynamoDB would apply a late repeat again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oncebox::dynamodb::Table;
use oncebox::outbox::{CommitError, Transaction};
use oncebox_testing::{item, number, text};

use crate::audit::{Finding, Problem};
use crate::functions;
use crate::plan::{Failure, Fault, Plan, Target};
use crate::topology::Subscriber;
use crate::world::{World, pause, random};

const PRODUCERS: u32 = 50;
const STALL: Duration = Duration::from_secs(11 * 60);

/// Runs the producers with the faults of a plan, and with more lost answers. Their findings count as those of billing.
pub(crate) async fn simulate(plan: &Plan) -> Vec<Finding> {
    let mut plan = plan.clone();
    let (target, failure) = (Target::DynamoDb, Failure::LosesAnswers);
    plan.faults.push(Fault { target, failure, from: 0, until: plan.seconds, share: 0.5 });
    let world = Arc::new(World::new(plan, None, false));

    let producers = (0..PRODUCERS).map(async |producer| {
        let event = format!("stalled-{producer}");
        let problem = add_once(&world, &event).await?;
        Some(Finding { problem, event, subscriber: Subscriber::Billing })
    });
    futures::future::join_all(producers).await.into_iter().flatten().collect()
}

async fn add_once(world: &Arc<World>, id: &str) -> Option<Problem> {
    pause(0..world.plan.seconds * 1000).await;
    let outbox = functions::outbox(world);
    let addition = Table::new("totals", ["id"]).item(id).add("count", 1).or_create();
    let mut commit = pin!(outbox.commit(Transaction::new().apply(addition)));
    let result = match tokio::time::timeout(random(0..50), &mut commit).await {
        Ok(result) => result,
        Err(_stalled) => {
            tokio::time::sleep(STALL).await;
            commit.await
        }
    };

    // The last request can still be on its way.
    tokio::time::sleep(STALL).await;
    let total = functions::without_network(world).get("totals", item([("id", text(id))])).await.unwrap();
    match (total, result) {
        (None, Ok(_)) => Some(Problem::Lost),
        (None, Err(_)) => None,
        (Some(total), Ok(_) | Err(CommitError::OutcomeUnknown { .. })) if total["count"] == number(1) => None,
        // After any other error, the caller would commit again.
        (Some(_), _) => Some(Problem::AppliedTwice),
    }
}
