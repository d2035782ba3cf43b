//! Gives each sent form an address, so that a reload or Back never sends it again.
//!
//! A POST only stores its change, and redirects to that address. The first visit makes the change and shows its progress.
//! Every later visit gets the same answer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use maud::Html;

use super::request::Change;
use super::views::parts;

/// Submissions whose answers are kept.
const MAX_KEPT: usize = 50;

/// The latest submissions, by their numbers.
#[derive(Default)]
pub(super) struct Submissions(Mutex<BTreeMap<u64, Arc<Submission>>>);

/// Locked while the change is made, so that another visit waits for the answer.
type Submission = tokio::sync::Mutex<State>;

struct State {
    /// `None` after the first visit.
    change: Option<Change>,
    answer: Answer,
}

/// What a change has done.
#[derive(Default)]
pub(super) struct Answer {
    pub(super) page: Html,
    /// What other pages say until somebody has seen this one, if the work has stopped because its page was left.
    pub(super) stopped: Option<Html>,
}

impl Submissions {
    /// Stores a change, and returns its number.
    pub(super) fn add(&self, change: Change) -> u64 {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let number = kept.last_key_value().map_or(1, |(last, _)| last + 1);
        let state = State { change: Some(change), answer: Answer::default() };
        kept.insert(number, Arc::new(Submission::new(state)));
        if kept.len() > MAX_KEPT {
            kept.pop_first();
        }
        number
    }

    /// Returns the answer to a submission, for which only the first visit calls `make`.
    pub(super) async fn answer(&self, number: u64, make: impl AsyncFnOnce(Change) -> Answer) -> Html {
        let submission = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&number).cloned();
        let Some(submission) = submission else { return parts::earlier_answer(None) };
        let mut state = submission.lock().await;
        let Some(change) = state.change.take() else {
            state.answer.stopped = None;
            return parts::earlier_answer(Some(&state.answer.page));
        };
        state.answer = make(change).await;
        state.answer.page.clone()
    }

    /// Waits until the latest change has ended, and returns its notice if it has stopped early.
    pub(super) async fn stopped(&self) -> Html {
        let latest = self.0.lock().unwrap_or_else(PoisonError::into_inner).values().next_back().cloned();
        let Some(latest) = latest else { return Html::default() };
        latest.lock().await.answer.stopped.clone().unwrap_or_default()
    }
}
