//! Gives an event whose run has made a harmful mistake its verdict.

use super::{Committer, Delivery, Verdict, unless_stopped};
use crate::dynamodb::guard::read_log;
use crate::effect::ConditionalEffect;
use crate::support::mistakes::Stop;

/// Keeps the reads and the mistakes of one event apart from those of its batch.
pub(crate) fn in_event_scope<F: Future>(work: F) -> impl Future<Output = F::Output> {
    Stop::scope_of_event(read_log::begin(work))
}

impl Committer {
    /// Returns the verdict of an event after its last run. A stop outranks an error of that run, which the mistake can have
    /// caused, so that a corrected deployment heals the event.
    pub(crate) async fn with_stop(&self, verdict: Verdict, delivery: &Delivery<'_>) -> Verdict {
        let Some(stop) = Stop::take().filter(|_| !matches!(verdict, Verdict::Duplicate | Verdict::Unhandled)) else {
            return verdict;
        };
        delivery.turn.step_aside();
        // Another version of the consumer may have applied the event.
        match Box::pin(self.find_in_inbox(delivery.event, delivery.now)).await {
            Ok(Some(verdict)) => verdict,
            Ok(None) | Err(_) => Verdict::Transient(stop.raise()),
        }
    }

    /// Like [`unless_stopped`], for an effect whose item can be all that remembers its event.
    pub(super) async fn unless_item_stopped(
        &self,
        effect: &dyn ConditionalEffect,
        delivery: &Delivery<'_>,
    ) -> Result<(), Verdict> {
        let Err(stopped) = unless_stopped() else { return Ok(()) };
        let recognised = Box::pin(self.recognise(effect, delivery)).await;
        Err(recognised.filter(|verdict| *verdict == Verdict::Duplicate).unwrap_or(stopped))
    }
}
