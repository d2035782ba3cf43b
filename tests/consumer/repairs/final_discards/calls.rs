//! An event whose handler makes a call.

use std::sync::Arc;

use oncebox::http::{self, HttpCall, OnUnknown, Provider, Response};
use oncebox::operations::{CallState, PendingCalls, Resolution};
use oncebox_testing::{ProviderResult, ScriptedTransport};

use super::*;

/// Returns a consumer whose call has no key, and whose effects fail.
fn calling(bank: &Bank) -> (Consumer, ScriptedTransport) {
    let transport = ScriptedTransport::default();
    let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(transport.clone())).unwrap();
    let builder = bank.builder().http(provider).try_on(async |_: Message<Payment>| {
        let call = HttpCall::not_idempotent(http::Request::post("/pay").body("card"), OnUnknown::Quarantine);
        anyhow::Ok(call.then(async |_, _| Err(HandlerError::permanent("the account is blocked"))))
    });
    (builder.build().unwrap(), transport)
}

#[tokio::test(start_paused = true)]
async fn a_call_is_erased_and_every_repeat_reports_it() {
    let executed = ProviderResult::Response(Response::new(200, "paid"));
    for (result, warning) in
        [(ProviderResult::ResponseLost, "may have been carried out"), (executed, "was carried out")]
    {
        for was_discarded_plainly in [false, true] {
            let bank = Bank::new();
            let (consumer, transport) = calling(&bank);
            transport.on_send(result.clone());
            bank.deliver(&consumer, &payment()).await;
            let (message, calls) =
                (bank.quarantined().await, PendingCalls::new(bank.database.clone(), "pending-calls"));
            if was_discarded_plainly {
                calls.discard_call(&calls.find(&message).await.unwrap(), bank.deadline()).await.unwrap();
            }
            for _ in 0..2 {
                let warnings = bank.discard(&consumer, &message).await.unwrap().events[0].warnings();
                assert!(warnings[0].contains(&format!("https://pay.test {warning}")), "{warnings:?}");
            }
            let call = calls.find(&message).await.unwrap();
            assert_eq!(call.state(bank.database.now()), CallState::Discarded);
            assert!(!bank.memory.items("pending-calls")[0].contains_key("body"));
            assert_eq!(bank.deliver(&consumer, &payment()).await, "duplicate");

            // Without the row of the call, the inbox row alone stops a copy.
            calls.resolve(&call, Resolution::Refused, bank.deadline()).await.unwrap();
            assert_eq!((bank.deliver(&consumer, &payment()).await, transport.requests().len()), ("duplicate", 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_call_never_gets_one() {
    let bank = Bank::new();
    let ((consumer, transport), message) = (calling(&bank), bank.rejected(bank.builder(), &payment()).await);
    assert_eq!(bank.discard(&consumer, &message).await.unwrap().events[0].call, None);
    assert_eq!((bank.deliver(&consumer, &payment()).await, transport.requests().len()), ("duplicate", 0));
}

#[tokio::test(start_paused = true)]
async fn a_lease_refuses_the_discard() {
    let bank = Bank::new();
    let ((consumer, transport), message) = (calling(&bank), bank.rejected(bank.builder(), &payment()).await);
    transport.on_send(ProviderResult::Hangs);
    tokio::time::timeout(Duration::from_secs(1), bank.deliver(&consumer, &payment())).await.unwrap_err();
    assert_eq!(bank.refusal(&consumer, &message).await, Cause::CallInProgress);
    tokio::time::sleep(Duration::from_secs(35)).await;
    assert!(bank.discard(&consumer, &message).await.unwrap().events[0].call.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_call_that_starts_or_continues_after_the_check_cancels_the_row() {
    for has_call in [false, true] {
        let bank = Bank::new();
        let ((consumer, _), message) = (calling(&bank), bank.rejected(bank.builder(), &payment()).await);
        if has_call {
            bank.deliver(&consumer, &payment()).await;
        }
        bank.race(&consumer, payment(), "permanent");
        assert_eq!(bank.commit(&consumer, &message).await.unwrap_err().cause, Cause::Unavailable);
        assert!(bank.memory.items("inbox").is_empty());
        assert!(bank.discard(&consumer, &message).await.unwrap().events[0].call.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_call_of_another_event_with_the_same_id_stays() {
    let bank = Bank::new();
    let ((consumer, _), message) = (calling(&bank), bank.rejected(bank.builder(), &payment()).await);
    bank.deliver(&consumer, &event_json("1", "b", Pay)).await;
    assert_eq!(bank.refusal(&consumer, &message).await, Cause::IdReused);
}
