//! A copy of an event arrives after its handler or its item has changed. `docs/failures-and-limits.md` and
//! `docs/how-to/options.md#lower-the-cost` have the answers.

use std::sync::Arc;

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::consumer::{Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Store;
use oncebox::effect::{Change, Effects, Insert, Upsert};
use oncebox::event::{Envelope, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox_testing::{Fault, Operation, ScriptedTransport, item, number, text};

use crate::fixture::{Payment, handle};
use crate::system::{System, assert_permanent, event, key};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Effects,
    Call,
    Change,
    Insert,
    IfNewer,
    Next,
}

const KINDS: [Kind; 6] = [Kind::Effects, Kind::Call, Kind::Change, Kind::Insert, Kind::IfNewer, Kind::Next];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mode {
    Default,
    ItemsOnly,
    NoInbox,
}

fn change() -> Change {
    Change::once("accounts", key()).add("paid", number(1))
}

fn returns<O>(output: fn() -> O) -> impl Fn(Message<Payment>) -> std::future::Ready<Result<O, HandlerError>> {
    move |_| std::future::ready(Ok(output()))
}

fn deploy(system: &System, kind: Kind, mode: Mode) -> Consumer {
    let builder = match mode {
        Mode::Default => system.builder("payments").inbox("inbox"),
        Mode::ItemsOnly => system.builder("payments").inbox("inbox").remember_in_items_only(),
        Mode::NoInbox => system.builder("payments"),
    };
    let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(ScriptedTransport::default())).unwrap();
    let call =
        || HttpCall::not_idempotent(Request::post("/pay"), OnUnknown::Quarantine).then(async |_, _| Ok(Effects::new()));
    let builder = match kind {
        Kind::Effects => builder.on(handle),
        Kind::Call => builder.http(provider).on(returns(call)),
        Kind::Change => builder.on(returns(change)),
        Kind::Insert => builder.on(returns(|| Insert::once("accounts", ["id"], item([("id", text("entry"))])))),
        Kind::IfNewer => builder.on(returns(|| Upsert::if_newer("accounts", key(), 1).set("paid", number(1)))),
        Kind::Next => {
            builder.on_unhandled(|_| None).on(returns(|| Upsert::next("accounts", key(), 1).add("paid", number(1))))
        }
    };
    builder.build().unwrap()
}

/// Every kind in every mode that it has.
fn versions() -> impl Iterator<Item = (Kind, Mode)> {
    let savings = KINDS[2..].iter().flat_map(|kind| [(*kind, Mode::ItemsOnly), (*kind, Mode::NoInbox)]);
    KINDS.map(|kind| (kind, Mode::Default)).into_iter().chain(savings)
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_recognised_by_the_inbox_row_or_by_the_same_kind_of_marker() {
    for (old_kind, old_mode) in versions() {
        for (new_kind, new_mode) in versions() {
            let system = System::new();
            let (old, new) = (deploy(&system, old_kind, old_mode), deploy(&system, new_kind, new_mode));
            assert_eq!(system.predict_and_deliver(&old, &event(1)).await, Verdict::Applied);
            let before = system.memory.items("accounts");
            let copy = system.predict_and_deliver(&new, &event(1)).await;

            let finds_row = old_mode == Mode::Default && new_mode != Mode::NoInbox;
            let are_upserts = [old_kind, new_kind].iter().all(|kind| matches!(kind, Kind::IfNewer | Kind::Next));
            let case = format!("from {old_kind:?} {old_mode:?} to {new_kind:?} {new_mode:?}");
            if finds_row || old_kind == new_kind || are_upserts {
                assert_eq!((copy, system.memory.items("accounts")), (Verdict::Duplicate, before), "{case}");
            } else {
                assert_eq!(copy, Verdict::Applied, "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_after_a_commit_without_an_answer_finds_the_event() {
    for kind in &KINDS[2..] {
        let system = System::new();
        system.store.on(Operation::Transact, Fault::ResponseLost).always(Operation::Transact, Fault::RequestLost);
        assert_eq!(system.deliver(&deploy(&system, *kind, Mode::Default), &event(1)).await.name(), "transient");
        system.store.always(Operation::Transact, Fault::Pass);
        let previous = deploy(&system, Kind::Effects, Mode::Default);
        assert_eq!(system.predict_and_deliver(&previous, &event(1)).await, Verdict::Duplicate, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_code_can_replace_the_item() {
    for kind in KINDS {
        let system = System::new();
        let consumer = deploy(&system, kind, Mode::Default);
        system.deliver(&consumer, &event(1)).await;
        for mut item in system.memory.items("accounts") {
            item.retain(|name, _| name == "id" || name == "paid");
            system.memory.put_item("accounts", item);
        }
        assert_eq!(system.predict_and_deliver(&consumer, &event(1)).await, Verdict::Duplicate, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_with_another_subject_is_not_applied() {
    let with =
        |subject: &str| event(1).replacen('{', &format!(r#"{{"subject":"{subject}","aggregatetype":"Order","#), 1);
    for (mode, first, copy) in [
        (Mode::Default, event(1), with("o-1")),
        (Mode::Default, with("o-1"), event(1)),
        (Mode::Default, with("o-1"), with("o-2")),
        (Mode::NoInbox, event(1), with("o-1")),
    ] {
        let system = System::new();
        let consumer = deploy(&system, Kind::Change, mode);
        system.predict_and_deliver(&consumer, &first).await;
        system.predict_and_deliver(&consumer, &copy).await;
        assert_eq!(system.account()["paid"], number(1), "{mode:?} {copy}");
    }
}

async fn pay_and_emit(event: Message<Payment>) -> Result<Change, HandlerError> {
    Ok(change().emit(Payment::clone(&event)).emit(Payment::clone(&event)))
}

#[tokio::test(start_paused = true)]
async fn a_replay_into_a_restored_item_emits_no_new_ids() {
    for (has_inbox, keeps_row) in [(true, true), (true, false), (false, false)] {
        let system = System::new();
        let builder = system.builder("payments").on(pay_and_emit);
        let consumer = if has_inbox { builder.inbox("inbox") } else { builder }.build().unwrap();
        system.deliver(&consumer, &event(1)).await;
        let backup = system.account();
        system.deliver(&consumer, &event(2)).await;
        system.memory.put_item("accounts", backup);
        if !keeps_row {
            let row = oncebox_testing::item([("pk", oncebox_testing::text("payments#/test#2"))]);
            system.memory.delete_batch("inbox", vec![row]).await.unwrap();
        }
        let replayed = if keeps_row { Verdict::Duplicate } else { Verdict::Applied };
        assert_eq!(system.predict_and_deliver(&consumer, &event(2)).await, replayed);
        let rows = system.memory.items("outbox");
        let ids = rows.iter().map(|row| Envelope::parse(row["body"].as_s().unwrap()).unwrap().id);
        assert_eq!(ids.collect::<std::collections::HashSet<_>>().len(), 4);
    }
}

const THIS_MONTH: &str = "applied_by_payments_2027_01";

fn add_ids(system: &System, set: &str, count: u128) {
    let ids = AttributeValue::Bs((0..count).map(|id| Blob::new(id.to_be_bytes())).collect());
    system.rewrite(|account| drop(account.insert(set.to_owned(), ids)));
}

#[tokio::test(start_paused = true)]
async fn a_large_item_gets_no_more_ids_and_costs_one_failed_write() {
    for (set, count, grows_to) in
        [(THIS_MONTH, 498, 508), (THIS_MONTH, 2100, 2100), ("applied_by_payments_2026_12", 2100, 0)]
    {
        let system = System::new();
        add_ids(&system, set, count);
        let consumer = deploy(&system, Kind::Change, Mode::Default);
        for sequence in 1..=10 {
            assert_eq!(system.deliver(&consumer, &event(sequence)).await, Verdict::Applied);
        }
        assert_eq!(system.store.calls().len(), 11);
        assert_eq!(system.predict_and_deliver(&consumer, &event(10)).await, Verdict::Duplicate);
        assert_eq!(system.account().get(THIS_MONTH).map_or(0, |ids| ids.as_bs().unwrap().len()), grows_to);
    }
}

/// Returns the attributes in which the account remembers events, with the size of a set or the value of a counter.
fn markers(system: &System) -> Vec<String> {
    let describe = |(name, value): (String, AttributeValue)| {
        let size = value.as_bs().map_or_else(|_| value.as_n().ok().cloned(), |ids| Some(ids.len().to_string()))?;
        Some(format!("{} {size}", name.strip_prefix("applied_by_payments_")?))
    };
    let mut markers: Vec<_> = system.account().into_iter().filter_map(describe).collect();
    markers.sort();
    markers
}

/// Returns an account that the next event fills, with 600 ids of the last month. `rows` of those have inbox rows.
fn nearly_full(rows: u32) -> System {
    let system = System::new();
    add_ids(&system, THIS_MONTH, 1999);
    add_ids(&system, "applied_by_payments_2026_12", 600);
    system.rewrite(|account| {
        account.insert(format!("{THIS_MONTH}_rows"), number(1999));
        account.insert("applied_by_payments_2026_12_rows".to_owned(), number(rows));
    });
    system
}

#[tokio::test(start_paused = true)]
async fn a_full_item_drops_only_the_sets_whose_ids_all_have_inbox_rows() {
    let kept = ["2026_12 600", "2026_12_rows 599", "2027_01_rows -1"];
    for (rows, left) in [(600, &["2026_12_rows -1", "2027_01_rows -1"][..]), (599, &kept)] {
        let system = nearly_full(rows);
        for sequence in 1..=3 {
            // A new process must not start another set.
            let consumer = deploy(&system, Kind::Change, Mode::Default);
            assert_eq!(system.deliver(&consumer, &event(sequence)).await, Verdict::Applied);
            assert_eq!(system.predict_and_deliver(&consumer, &event(1)).await, Verdict::Duplicate);
            assert_eq!(markers(&system), left);
        }
        let saving = deploy(&system, Kind::Change, Mode::NoInbox);
        assert_eq!(system.deliver(&saving, &event(4)).await, Verdict::Applied);
        assert_eq!(system.deliver(&deploy(&system, Kind::Change, Mode::Default), &event(4)).await, Verdict::Duplicate);
        assert_eq!(system.account()["paid"], number(4));
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_id_with_an_inbox_row_is_counted() {
    let system = System::new();
    for (sequence, mode) in (1..).zip([Mode::Default, Mode::ItemsOnly, Mode::NoInbox, Mode::Default]) {
        system.deliver(&deploy(&system, Kind::Change, mode), &event(sequence)).await;
    }
    assert_eq!(markers(&system), ["2027_01 4", "2027_01_rows 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_set_stays_if_it_gets_an_id_without_an_inbox_row_after_the_measurement() {
    let system = nearly_full(600);
    let (memory, mut account) = (system.memory.clone(), system.account());
    account.insert(
        THIS_MONTH.to_owned(),
        AttributeValue::Bs((0..2000_u128).map(|id| Blob::new(id.to_be_bytes())).collect()),
    );
    let other_version = move || async move { memory.put_item("accounts", account) };
    system.store.on(Operation::Transact, Fault::Pass).before(Operation::Transact, other_version);
    assert_eq!(system.deliver(&deploy(&system, Kind::Change, Mode::Default), &event(1)).await, Verdict::Applied);
    assert_eq!(markers(&system), ["2026_12 600", "2026_12_rows 600", "2027_01 2000", "2027_01_rows 1999"]);
}

#[tokio::test(start_paused = true)]
async fn without_inbox_rows_a_change_fails_long_before_the_item_is_full() {
    let system = System::new();
    add_ids(&system, THIS_MONTH, 499);
    system.rewrite(|account| drop(account.insert("notes".to_owned(), text("x".repeat(200_000)))));
    let (saving, default) =
        (deploy(&system, Kind::Change, Mode::NoInbox), deploy(&system, Kind::Change, Mode::Default));
    assert_eq!(system.predict_and_deliver(&saving, &event(1)).await, Verdict::Applied);
    assert_permanent(system.predict_and_deliver(&saving, &event(2)).await, "give the consumer an inbox");
    assert_eq!(system.predict_and_deliver(&default, &event(2)).await, Verdict::Applied);
    assert_eq!(system.predict_and_deliver(&default, &event(1)).await, Verdict::Duplicate);
}
