//! What a case consists of, and how it is generated.

use std::collections::HashMap;

use oncebox::dynamodb::CancelCode;
use oncebox_testing::{Fault, Operation};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) is_fifo: bool,
    pub(crate) concurrency: usize,
    pub(crate) max_receive_count: Option<u32>,
    pub(crate) has_quarantine: bool,
    /// How many consumers with the same name receive each batch at the same time.
    pub(crate) consumers: usize,
    pub(crate) events: Vec<EventSpec>,
    /// Several messages can have the same event.
    pub(crate) messages: Vec<(Index, Anomaly)>,
    /// The deliveries with faults.
    pub(crate) deliveries: Vec<Delivery>,
    /// The first calls of each operation.
    pub(crate) calls: HashMap<Operation, Vec<Call>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Delivery {
    /// Milliseconds until the deadline.
    pub(crate) deadline: u64,
    /// Milliseconds until the process dies, although requests that it has sent still arrive.
    pub(crate) crash: Option<u64>,
}

#[derive(Debug, Clone)]
pub(crate) struct Call {
    /// Milliseconds until the request arrives.
    pub(crate) before: u64,
    /// Milliseconds until the response arrives.
    pub(crate) after: u64,
    pub(crate) failure: Failure,
}

#[derive(Debug, Clone)]
pub(crate) enum Failure {
    Fault(Fault),
    /// DynamoDB cancels a transaction because of the action at this position (modulo their number).
    Cancelled(usize, CancelCode),
    /// The number of reasons differs from the number of actions by this.
    WrongReasons(isize, CancelCode),
    Hangs,
}

#[derive(Debug, Clone)]
pub(crate) struct EventSpec {
    pub(crate) kind: Kind,
    /// Several events can write to one account.
    pub(crate) account: Option<u8>,
    pub(crate) group: u8,
    /// Whether the id is a UUID; any other id is unique only within its source.
    pub(crate) has_uuid: bool,
}

/// What the handler does with an event, or what is wrong with the event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Ok,
    /// Without effects.
    Empty,
    /// Takes this many milliseconds.
    Slow(u16),
    Fails(u8),
    Panics(u8),
    PanicsInData,
    Permanent,
    Stale,
    NeverTrue,
    /// Returns a permanent error if it finds its own effect.
    OnlyOnce,
    /// `Upsert::if_newer` with this version.
    Upsert(u8),
    /// `Upsert::next` with this sequence number.
    Next(u8),
    NotJson,
    BadData,
    UnknownVersion,
    /// An unknown version of a new event.
    NewVersion,
    TooOld,
    Unhandled,
    NoBody,
}

/// More than the number of deliveries.
pub(crate) const ALWAYS: u8 = 255;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anomaly {
    None,
    NoMessageId,
    NoGroup,
    /// Other content with the id of its event.
    IdReused,
    Twice,
    ReceiveCount(&'static str),
    InNotification,
}

fn kinds() -> impl Strategy<Value = Kind> {
    let times = || prop_oneof![4 => 1_u8..4, 1 => Just(ALWAYS)];
    prop_oneof![
        12 => Just(Kind::Ok),
        3 => (1_u16..600).prop_map(Kind::Slow),
        3 => times().prop_map(Kind::Fails),
        2 => times().prop_map(Kind::Panics),
        2 => (1_u8..4).prop_map(Kind::Upsert),
        2 => (1_u8..4).prop_map(Kind::Next),
        4 => select(vec![Kind::Permanent, Kind::OnlyOnce]),
        11 => select(vec![
            Kind::Empty,
            Kind::PanicsInData,
            Kind::Stale,
            Kind::NeverTrue,
            Kind::NotJson,
            Kind::BadData,
            Kind::UnknownVersion,
            Kind::NewVersion,
            Kind::TooOld,
            Kind::Unhandled,
            Kind::NoBody,
        ]),
    ]
}

fn events() -> impl Strategy<Value = EventSpec> {
    (kinds(), prop::option::of(0_u8..2), 0_u8..3, prop::bool::weighted(0.7))
        .prop_map(|(kind, account, group, has_uuid)| EventSpec { kind, account, group, has_uuid })
}

fn anomalies() -> impl Strategy<Value = Anomaly> {
    let counts = vec!["0", "many", "4294967295", "99999999999999999999", "-1", ""];
    prop_oneof![
        24 => Just(Anomaly::None),
        3 => select(vec![Anomaly::NoMessageId, Anomaly::NoGroup, Anomaly::Twice]),
        2 => Just(Anomaly::IdReused),
        2 => select(counts).prop_map(Anomaly::ReceiveCount),
        3 => Just(Anomaly::InNotification),
    ]
}

fn codes() -> impl Strategy<Value = CancelCode> {
    select(vec![
        CancelCode::TransactionConflict,
        CancelCode::TransactionConflict,
        CancelCode::ProvisionedThroughputExceeded,
        CancelCode::ThrottlingError,
        CancelCode::ValidationError,
        CancelCode::Other("New".to_owned()),
        CancelCode::ConditionalCheckFailed,
        CancelCode::ConditionalCheckFailed,
    ])
}

fn calls(failures: impl Strategy<Value = Failure>, most: usize) -> impl Strategy<Value = Vec<Call>> {
    let wait = || prop_oneof![3 => Just(0_u64), 2 => 1_u64..40, 1 => 40_u64..400];
    let call = (wait(), wait(), failures).prop_map(|(before, after, failure)| Call { before, after, failure });
    prop::collection::vec(call, 0..most)
}

fn faulty_calls() -> impl Strategy<Value = HashMap<Operation, Vec<Call>>> {
    let faults = |faults: &[Fault]| select(faults.to_vec()).prop_map(Failure::Fault);
    let transactions = prop_oneof![
        8 => Just(Failure::Fault(Fault::Pass)),
        3 => Just(Failure::Fault(Fault::ResponseLost)),
        6 => faults(&[Fault::RequestLost, Fault::RequestLost, Fault::Throttled]),
        2 => faults(&[Fault::Rejected, Fault::Cancelled(Vec::new())]),
        6 => (0_usize..12, codes()).prop_map(|(position, code)| Failure::Cancelled(position, code)),
        2 => (select(vec![-2, -1, 1]), codes()).prop_map(|(more, code)| Failure::WrongReasons(more, code)),
        1 => Just(Failure::Hangs),
    ];
    let reads = prop_oneof![
        6 => Just(Failure::Fault(Fault::Pass)),
        2 => faults(&[Fault::RequestLost, Fault::Throttled]),
        1 => Just(Failure::Hangs),
    ];
    let updates = prop_oneof![
        4 => Just(Failure::Fault(Fault::Pass)),
        3 => faults(&[Fault::ResponseLost, Fault::Throttled, Fault::Rejected]),
        1 => Just(Failure::Hangs),
    ];
    (calls(transactions, 10), calls(reads, 5), calls(updates, 5)).prop_map(|(transactions, reads, updates)| {
        HashMap::from([(Operation::Transact, transactions), (Operation::Get, reads), (Operation::Update, updates)])
    })
}

pub(crate) fn scenarios(is_fifo: bool) -> impl Strategy<Value = Scenario> {
    let consumer = (
        1_usize..6,
        prop::option::weighted(0.7, 1_u32..4),
        prop::bool::weighted(0.85),
        prop_oneof![3 => Just(1_usize), 1 => Just(2)],
    );
    let content = (prop::collection::vec(events(), 1..6), prop::collection::vec((any::<Index>(), anomalies()), 1..9));
    let deadline = prop_oneof![1 => 1_u64..400, 2 => 400_u64..3000, 2 => 3000_u64..9000];
    let delivery = (deadline, prop::option::weighted(0.15, 0_u64..1000));
    let delivery = delivery.prop_map(|(deadline, crash)| Delivery { deadline, crash });
    let deliveries = prop::collection::vec(delivery, 1..4);
    (consumer, content, deliveries, faulty_calls()).prop_map(move |(consumer, content, deliveries, calls)| {
        let (concurrency, max_receive_count, has_quarantine, consumers) = consumer;
        let (events, messages) = content;
        Scenario {
            is_fifo,
            concurrency,
            max_receive_count,
            has_quarantine,
            consumers,
            events,
            messages,
            deliveries,
            calls,
        }
    })
}
