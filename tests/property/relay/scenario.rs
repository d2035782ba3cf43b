//! What a case consists of and how it is drawn, with times in milliseconds.

use std::collections::HashMap;

use oncebox::dynamodb::CancelCode;
use oncebox_testing::{Fault, Operation};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) keep_days: u16,
    pub(crate) sweep_after: u64,
    pub(crate) page_size: usize,
    pub(crate) stream: StreamSpec,
    /// Every how many events of an aggregate have a sequence: all, every second one, or none for 0.
    pub(crate) aggregates: Vec<u64>,
    pub(crate) transactions: Vec<TransactionSpec>,
    /// The invocations of the relay for each shard.
    pub(crate) shards: Vec<Vec<Run>>,
    pub(crate) sweepers: Vec<Vec<Run>>,
    pub(crate) publish_requests: Vec<Call<[Response; 4]>>,
    pub(crate) store_requests: HashMap<Operation, Vec<Call<Fault>>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamSpec {
    pub(crate) batch_size: usize,
    pub(crate) max_retries: u32,
    /// Whether the records of a transaction arrive in reverse order.
    pub(crate) is_reversed: bool,
    pub(crate) has_quarantine: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct TransactionSpec {
    pub(crate) wait: u64,
    /// How far the producer's clock is behind, and with it the ids and times of the events.
    pub(crate) clock_skew: u64,
    pub(crate) fault: Fault,
    pub(crate) events: Vec<EventSpec>,
}

#[derive(Debug, Clone)]
pub(crate) struct EventSpec {
    pub(crate) aggregate: Index,
    pub(crate) route: usize,
    /// A destination that rejects the event, or throttles it until the faults end, and its response.
    pub(crate) always: Option<(Index, Response)>,
}

/// An invocation of the relay or of a sweeper.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    pub(crate) wait: u64,
    pub(crate) timeout: u64,
    /// When the process crashes, although requests that it has sent are still carried out.
    pub(crate) crash: Option<u64>,
    pub(crate) is_cold: bool,
}

/// A request that is carried out after `before` and whose response arrives `after` that.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Call<T> {
    pub(crate) before: u64,
    pub(crate) after: u64,
    pub(crate) result: T,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    #[default]
    Accepted,
    /// Accepted, but the sender does not learn it.
    Lost,
    Throttled,
    Rejected,
}

pub(crate) fn scenarios(has_stream: bool, keep_days: u16) -> impl Strategy<Value = Scenario> {
    let stream = (1_usize..12, 0_u32..4, prop::bool::weighted(0.3), prop::bool::weighted(0.8)).prop_map(
        |(batch_size, max_retries, is_reversed, has_quarantine)| StreamSpec {
            batch_size,
            max_retries,
            is_reversed,
            has_quarantine,
        },
    );
    // Without a stream, the sweeper can publish new rows immediately.
    let sweep_after = select(if has_stream { vec![300_000] } else { vec![0, 300_000] });
    let settings = (sweep_after, 1_usize..6, stream);
    let produced = (prop::collection::vec(0_u64..3, 1..4), prop::collection::vec(transactions(), 1..7));
    let relays = prop::collection::vec(runs(9_000), if has_stream { 1..3 } else { 0..1 });
    let sweepers = prop::collection::vec(runs(20_000), if has_stream { 0..3 } else { 1..4 });
    (settings, produced, relays, sweepers, publish_requests(), store_requests()).prop_map(
        move |(settings, produced, shards, sweepers, publish_requests, store_requests)| {
            let (sweep_after, page_size, stream) = settings;
            let (aggregates, transactions) = produced;
            Scenario {
                keep_days,
                sweep_after,
                page_size,
                stream,
                aggregates,
                transactions,
                shards,
                sweepers,
                publish_requests,
                store_requests,
            }
        },
    )
}

fn transactions() -> impl Strategy<Value = TransactionSpec> {
    let wait = prop_oneof![3 => Just(0_u64), 4 => 1_u64..2_000, 1 => 10_000_u64..200_000];
    let clock_skew = prop_oneof![12 => Just(0_u64), 2 => 1_u64..120_000, 1 => 300_000_u64..2_000_000];
    let fault = prop_oneof![8 => Just(Fault::Pass), 1 => Just(Fault::ResponseLost), 1 => Just(Fault::Rejected)];
    let always = (any::<Index>(), select(vec![Response::Rejected, Response::Throttled]));
    let event = (any::<Index>(), 0_usize..5, prop::option::weighted(0.06, always))
        .prop_map(|(aggregate, route, always)| EventSpec { aggregate, route, always });
    (wait, clock_skew, fault, prop::collection::vec(event, 1..5))
        .prop_map(|(wait, clock_skew, fault, events)| TransactionSpec { wait, clock_skew, fault, events })
}

fn runs(max_timeout: u64) -> impl Strategy<Value = Vec<Run>> {
    let wait = prop_oneof![3 => 0_u64..300, 3 => 300_u64..5_000, 1 => 10_000_u64..400_000];
    let timeout = prop_oneof![1 => 200_u64..2_000, 3 => 2_000..max_timeout];
    let crash = prop::option::weighted(0.25, prop_oneof![0_u64..60, 60_u64..1_500]);
    let run = (wait, timeout, crash, prop::bool::weighted(0.3)).prop_map(|(wait, timeout, crash, is_cold)| Run {
        wait,
        timeout,
        crash,
        is_cold,
    });
    prop::collection::vec(run, 1..6)
}

fn calls<T: std::fmt::Debug>(results: impl Strategy<Value = T>) -> impl Strategy<Value = Call<T>> {
    let delay = || prop_oneof![4 => Just(0_u64), 2 => 1_u64..60, 1 => 60_u64..900];
    (delay(), delay(), results).prop_map(|(before, after, result)| Call { before, after, result })
}

fn publish_requests() -> impl Strategy<Value = Vec<Call<[Response; 4]>>> {
    let response = || {
        prop_oneof![
            6 => Just(Response::Accepted),
            5 => Just(Response::Throttled),
            1 => Just(Response::Rejected),
            2 => Just(Response::Lost),
        ]
    };
    let responses = prop_oneof![response().prop_map(|all| [all; 4]), prop::array::uniform4(response())];
    // A long outage lasts longer than the retries of one invocation.
    let outage = (calls(responses), prop_oneof![3 => Just(1_usize), 1 => 4_usize..9]);
    prop::collection::vec(outage, 0..10)
        .prop_map(|outages| outages.into_iter().flat_map(|(call, times)| vec![call; times]).collect())
}

fn store_requests() -> impl Strategy<Value = HashMap<Operation, Vec<Call<Fault>>>> {
    let conflict = Fault::cancelled([CancelCode::TransactionConflict, CancelCode::None]);
    let read = vec![Fault::RequestLost, Fault::Throttled];
    let write = vec![Fault::RequestLost, Fault::Throttled, Fault::ResponseLost];
    let delete = [&write[1..], &[Fault::Unprocessed(1), Fault::Unprocessed(3)]].concat();
    let transact = [&write[..], &[Fault::Rejected, Fault::Cancelled(Vec::new()), conflict]].concat();
    let requests = |operation, faults| {
        let fault = prop_oneof![Just(Fault::Pass), select::<Fault>(faults)];
        (Just(operation), prop::collection::vec(calls(fault), 0..8))
    };
    (
        requests(Operation::Get, read.clone()),
        requests(Operation::Scan, read),
        requests(Operation::Update, write),
        requests(Operation::DeleteBatch, delete),
        requests(Operation::Transact, transact),
    )
        .prop_map(|(get, scan, update, delete, transact)| [get, scan, update, delete, transact].into())
}
