//! `oncebox quarantine discard --final` as a step.
//!
//! The consumer's function writes the inbox rows, so its requests meet the faults of a delivery. A copy of the message can also be
//! delivered between any two requests of the command. [`rules`] has what must hold, and [`meetings`] notes what the command has met.

pub(crate) mod meetings;
pub(crate) mod rules;

use oncebox::consumer::Consumer;
use oncebox::operations::final_discard::{self, Answer};
use oncebox::operations::{EntryKey, Quarantine};
use oncebox::time::Deadline;

use crate::code::{App, Client, Code, Handler, Repeat};
use crate::message::Start;
use crate::mutants::Mutant;
use crate::network::{Fault, Network, Request, Rival};
use crate::scenario::Scenario;
use crate::world::QUARANTINE;

/// One message that starts in quarantine, with a copy in the queue. That saves each history three steps.
pub(crate) fn scenarios() -> Vec<Scenario> {
    let quarantined = |start, code| Scenario { starts_in_quarantine: true, ..Scenario::new(start, true, code) };
    let effects = Code { emits: true, ..Code::new(Handler::Effects) };
    let call = Code::new(Handler::Call(Client::Http, Repeat::WithKey));
    let earlier = |code| Code { is_earlier_release: true, ..code };
    vec![
        quarantined(Start::CloudEvent, effects).deploying([earlier(Code { handler: Handler::Change, ..effects })]),
        quarantined(Start::CloudEvent, call).deploying([earlier(call)]),
    ]
}

/// Returns the faults that can meet a request of the command. A copy is among them unless `earlier` has one.
pub(crate) fn faults(scenario: &Scenario, code: Code, request: Request, earlier: &[(usize, Fault)]) -> Vec<Fault> {
    let mut faults = match (request, request.uses(QUARANTINE)) {
        (Request::Write { .. }, true) => vec![Fault::Crash],
        (Request::Write { .. }, false) => [request.faults(), vec![Fault::Crash, Fault::ResponseLostOnce]].concat(),
        (Request::Read(_), false) if scenario.starts_in_quarantine => request.faults(),
        // Elsewhere, faults at reads would double the cost of the step. A call is that of the copy.
        (Request::Read(_) | Request::Call { .. }, _) => return Vec::new(),
    };
    if Rival::among(earlier).is_none() {
        faults.push(Fault::Copy(Rival::Finishes));
        if code.handler.is_call() {
            faults.extend([Rival::LosesResponse, Rival::KeepsCalling].map(Fault::Copy));
        }
    }
    faults
}

/// What the tool has learned.
#[derive(Debug, Clone)]
pub(crate) struct Ending {
    /// `None` if the function does not know the request.
    pub(crate) answer: Option<Answer>,
    pub(crate) has_succeeded: bool,
}

/// Does what the command does. It asks for no preview, because the tables can change after one, so the last answer must say everything.
pub(crate) async fn command(
    scenario: &Scenario,
    (code, function): (Code, Consumer<App>),
    network: &Network,
    key: &EntryKey,
    deadline: Deadline,
) -> Ending {
    let quarantine = Quarantine::new(network.database(), QUARANTINE);
    let entry = quarantine.load(key).await.unwrap().unwrap();
    let request = final_discard::Request::commit(&entry.message).unwrap();
    if scenario.mutant == Some(Mutant::FinalDiscardRemovesFirst) {
        let _ = quarantine.remove(&entry, deadline).await;
    }

    if code.is_earlier_release {
        let response = function.handle(&serde_json::to_string(&request).unwrap(), deadline).await;
        assert!(response.is_err(), "the request was taken for a batch");
        return Ending { answer: None, has_succeeded: false };
    }
    let answer = function.answer_final_discard(&request, deadline).await;
    let has_succeeded = answer.is_ok() && quarantine.remove(&entry, deadline).await.is_ok();
    Ending { answer: Some(answer), has_succeeded }
}
