//! Finds mistakes in a deployed system.

use serde::Serialize;

use super::report::Report;
use crate::aws::Aws;
use crate::deployment::facts::Facts;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::rules::{self, Finding, Warning};

#[derive(Debug, Serialize)]
pub(crate) struct Diagnosis {
    pub(crate) findings: Vec<Finding>,
    /// They do not change the exit status.
    pub(crate) warnings: Vec<Warning>,
}

pub(crate) async fn run(aws: &Aws, system: System) -> Result<Diagnosis, Failure> {
    let facts = Facts::read(aws, system).await?;
    let found = rules::disagreements(aws, &facts.system, &facts.subscriptions, &facts.senders).await;
    let (losses, mut warnings): (Vec<_>, Vec<_>) = found.into_iter().partition(|one| one.loses_events);
    warnings.extend(rules::warnings(&facts));
    let findings = losses.into_iter().map(|loss| loss.finding).chain(rules::run(&facts)).collect();
    Ok(Diagnosis { findings, warnings })
}

impl Report for Diagnosis {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        !self.findings.is_empty()
    }
}
