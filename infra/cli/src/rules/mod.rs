//! What the doctor checks, as functions of the deployment's facts.

mod agreement;
mod connections;
mod consumers;
mod doctor;
mod filter_keys;
mod finding;
mod formats;
mod functions;
mod inbox_indexes;
mod notifications;
mod outbox;
mod replay;
mod routes;
mod stream_filter;
mod subscriptions;
mod tables;
#[cfg(test)]
mod tests;
mod timers;

pub(crate) use agreement::{Warning, disagreements};
use doctor::Doctor;
pub(crate) use finding::Finding;

use crate::deployment::facts::Facts;
use crate::deployment::system::Setting;

/// Returns every mistake that the checks find.
pub(crate) fn run(facts: &Facts) -> Vec<Finding> {
    let mut doctor = Doctor { facts, findings: Vec::new() };
    for function in facts.system.consumers() {
        doctor.check_consumer(function);
    }
    for outbox in facts.system.values(Setting::OutboxTable) {
        doctor.check_outbox(outbox);
        doctor.check_routes(outbox);
    }
    doctor.check_connections(false);
    doctor.check_timers();
    doctor.check_tables();
    doctor.check_shared_dead_letters();
    doctor.check_functions();
    doctor.check_notifications(false);
    doctor.findings
}

/// Returns what may keep alarms from reaching a person, the broken connections of consumers that have another source, and the
/// functions that store an earlier format.
pub(crate) fn warnings(facts: &Facts) -> Vec<Warning> {
    let mut doctor = Doctor { facts, findings: Vec::new() };
    doctor.check_connections(true);
    doctor.check_notifications(true);
    for outbox in facts.system.values(Setting::OutboxTable) {
        doctor.check_format(outbox);
    }
    doctor
        .findings
        .into_iter()
        .map(|finding| Warning { event_type: String::new(), finding, loses_events: false })
        .collect()
}
