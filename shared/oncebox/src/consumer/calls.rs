//! The providers of a consumer, and the way from a handler's output to the protocol of pending calls.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::config::{CallInterval, Config};
use crate::call::pending::PendingCall;
use crate::call::{ClientCall, Execution, Gates, Plan, abandon, check_not_pending, find_pending};
use crate::dynamodb::Item;
use crate::effect::Effects;
use crate::engine::{Attempt, Committer, Delivery, Verdict};
use crate::event::Envelope;
use crate::http::{HttpCall, HttpSender, Provider};
use crate::support::mistakes::{Mistake, Stop};

/// A call that a handler has returned.
#[derive(Debug)]
pub enum Call {
    Http(HttpCall),
    Client(ClientCall),
}

impl Call {
    pub(super) fn plan(&self) -> &Plan {
        let (Self::Http(HttpCall { plan, .. }) | Self::Client(ClientCall { plan, .. })) = self;
        plan
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Mode {
    Deliver,
    DryRun,
}

#[derive(Debug, Default)]
pub(super) struct Calls {
    /// The table of pending calls.
    pub(super) table: Option<Arc<str>>,
    pub(super) providers: Vec<Provider>,
    pub(super) gates: Gates,
    /// What is wrong with the rate limit.
    invalid_rate: Option<&'static str>,
    /// The interval of the builder's last rate, and how many providers there were then.
    last_rate: Option<(Duration, usize)>,
    /// Whether a rate has replaced another one after a further provider, as if each provider had its own.
    has_rate_per_provider: bool,
}

impl Calls {
    /// Adds a provider, which replaces one with the same name and URL.
    pub(super) fn add(&mut self, provider: Provider) {
        self.providers.retain(|other| other.target() != provider.target());
        self.providers.push(provider);
    }

    /// Applies the settings that are set.
    pub(super) fn configure(&mut self, config: &Config) {
        self.gates.is_breaker_off = config.circuit_breaker.map_or(self.gates.is_breaker_off, |is_on| !is_on);
        self.gates.interval = config.call_interval.unwrap_or(self.gates.interval);
    }

    pub(super) fn limit_rate(&mut self, rate: f64) {
        match CallInterval::of_rate(rate) {
            Ok(CallInterval(interval)) => {
                let providers = self.providers.len();
                let earlier = self.last_rate.replace((interval, providers));
                self.has_rate_per_provider |= earlier.is_some_and(|(old, then)| old != interval && then < providers);
                self.gates.interval = interval;
            }
            Err(problem) => self.invalid_rate = Some(problem),
        }
    }

    pub(super) fn report_replaced_settings(&self) {
        self.providers.iter().for_each(Provider::report_replaced);
        // With a single provider, a second rate is meant to replace the first.
        if self.has_rate_per_provider && self.providers.len() > 1 {
            Mistake::SettingIgnored.report(
                "the last .calls_per_second(…) replaces the earlier rate, because all providers have the same limit; keep \
                 only the lowest rate",
            );
        }
    }

    /// Chooses the table, or returns why calls could go to the wrong provider or table.
    pub(super) fn finish(&mut self, needs_table: bool) -> Result<(), String> {
        if let Some(problem) = self.invalid_rate {
            return Err(format!("has an invalid calls_per_second: {problem}"));
        }
        for (index, provider) in self.providers.iter().enumerate() {
            if self.providers.iter().take(index).any(|other| other.name == provider.name) {
                let name = provider.name.as_ref().map_or("without a name".to_owned(), |name| format!("named {name:?}"));
                return Err(format!(
                    "has two providers {name}; give each its own name with Provider::named, and choose one with HttpCall::provider"
                ));
            }
            // One row per event lets a handler's second choice find the call of its first one.
            let table = self.table.get_or_insert_with(|| Arc::clone(&provider.table));
            if *table != provider.table {
                return Err(format!("has two tables of pending calls, {table:?} and {:?}; use one", provider.table));
            }
        }
        if needs_table { self.table().map(drop) } else { Ok(()) }
    }

    fn table(&self) -> Result<&str, String> {
        self.table.as_deref().ok_or_else(|| "needs a table of pending calls; set it with .pending_calls(…)".to_owned())
    }

    /// Returns the provider with this name. A consumer's only provider also gets the calls that name none.
    fn provider(&self, name: Option<&str>) -> Result<&Provider, Verdict> {
        if let ([only], None) = (self.providers.as_slice(), name) {
            return Ok(only);
        }
        self.providers.iter().find(|provider| provider.name.as_deref() == name).ok_or_else(|| {
            let known: Vec<_> = self.providers.iter().filter_map(|provider| provider.name.as_deref()).collect();
            let named = name.map_or("no provider".to_owned(), |name| format!("the provider {name:?}"));
            // A deployment corrects this, after which nobody should have to redrive.
            Verdict::Transient(format!(
                "the call names {named}, but the consumer has {known:?}; choose one with HttpCall::provider"
            ))
        })
    }

    /// Makes or continues the call and commits its effects, or returns the verdict that this would have.
    pub(super) async fn run(&self, call: Call, mode: Mode, committer: &Committer, delivery: &Delivery<'_>) -> Verdict {
        let run = async {
            let table = self.table().map_err(Verdict::Permanent)?;
            Ok(match call {
                Call::Http(call) => {
                    let provider = self.provider(call.provider.as_deref())?;
                    let sender = match HttpSender::new(&call, provider, &committer.database, delivery.trace) {
                        Ok(sender) => sender,
                        Err(problem) => {
                            // An operator must learn it if an earlier delivery has sent a valid request.
                            self.check_none(&problem, committer, delivery).await?;
                            return Err(Verdict::Permanent(problem));
                        }
                    };
                    let execution = Execution {
                        plan: &call.plan,
                        target: provider.target(),
                        table,
                        committer,
                        delivery,
                        stop: Stop::take(),
                    };
                    match mode {
                        Mode::Deliver => self.gates.run(&execution, sender).await,
                        Mode::DryRun => execution.dry_run().await,
                    }
                }
                Call::Client(call) => {
                    let (plan, target, sender) = call.into_parts()?;
                    let execution = Execution { plan: &plan, target, table, committer, delivery, stop: Stop::take() };
                    match mode {
                        Mode::Deliver => self.gates.run(&execution, sender).await,
                        Mode::DryRun => execution.dry_run().await,
                    }
                }
            })
        };
        let verdict = run.await.unwrap_or_else(|verdict| verdict);
        let notes = delivery.notes;
        // The call is noted when it has its response.
        notes.has_met_outage.fetch_or(notes.call.get().is_none(), Ordering::Relaxed);
        verdict
    }

    /// Returns the table and the key of the event's pending call, if the consumer makes calls.
    pub(super) fn address(&self, committer: &Committer, event: &Envelope) -> Option<(Arc<str>, Item)> {
        Some((self.table.clone()?, PendingCall::key_of(&committer.consumer, event)))
    }

    /// Returns whether a request for the event can have left. In a redo, the receipt says that, unless it is too old.
    pub(super) async fn has_begun(&self, committer: &Committer, delivery: &Delivery<'_>) -> Result<bool, Verdict> {
        match (delivery.loss(), &self.table) {
            (Some(loss), _) => Ok(loss.receipt.as_ref().is_none_or(|receipt| receipt.call.is_some())),
            (None, Some(table)) => Ok(find_pending(table, committer, delivery).await?.is_some()),
            // The call then fails like a wanted one, so that the first test shows the missing table.
            (None, None) => Ok(true),
        }
    }

    /// Checks that the event has no pending call, before it gets a result without one.
    pub(super) async fn check_none(
        &self,
        reason: &str,
        committer: &Committer,
        delivery: &Delivery<'_>,
    ) -> Result<(), Verdict> {
        let Some(table) = &self.table else { return Ok(()) };
        Box::pin(check_not_pending(reason, table, committer, delivery)).await
    }

    /// Checks that no call was started for the message as a CloudEvent, before a decoder claimed such messages.
    pub(super) async fn check_none_of_cloud_event(
        &self,
        former: &Envelope,
        committer: &Committer,
    ) -> Result<(), Verdict> {
        let Some(table) = &self.table else { return Ok(()) };
        let row = committer.database.get(table, PendingCall::key_of(&committer.consumer, former)).await;
        let problem = "the message has a call under its CloudEvent id, which may have been carried out; redrive it to a \
                       deployment without the decoder's .when(…), which continues that call";
        row.map_err(|error| Verdict::failed(&error))?.map_or(Ok(()), |_| Err(Verdict::Permanent(problem.to_owned())))
    }

    /// Returns the action that deletes the event's pending call, if it has one and the effects abandon it.
    pub(super) async fn abandoned(
        &self,
        effects: &Effects,
        committer: &Committer,
        delivery: &Delivery<'_>,
    ) -> Result<Option<TransactWriteItem>, Verdict> {
        let Some(table) = self.table.as_ref().filter(|_| effects.abandons_call) else { return Ok(None) };
        abandon(table, committer, delivery).await
    }

    /// Commits the effects of a handler that decided against a call, unless a concurrent delivery has decided for it.
    pub(super) async fn commit_instead(
        &self,
        effects: Effects,
        committer: &Committer,
        delivery: &Delivery<'_>,
    ) -> Result<Attempt, Verdict> {
        let Some(delete) = self.abandoned(&effects, committer, delivery).await? else {
            let key = PendingCall::key_of(&committer.consumer, delivery.event);
            let check = self.table.as_ref().map(|table| PendingCall::check_absent(table, key)).transpose();
            let check = check.map_err(|error| Verdict::Permanent(error.to_string()))?;
            return Ok(committer.commit(effects, delivery, check.as_ref()).await);
        };
        let attempt = committer.commit(effects, delivery, Some(&delete)).await;
        if matches!(attempt, Attempt::Done(Verdict::Applied)) {
            delivery.trace.call_abandoned();
            tracing::warn!(call_abandoned = true, "the handler has abandoned a call that may have been carried out");
        }
        Ok(attempt)
    }
}
