//! Asks the function that owns a message for a final discard.

use std::cell::RefCell;
use std::collections::BTreeSet;

use oncebox::operations::Entry;
use oncebox::operations::final_discard::{Answer, Report, Request};
use serde::Deserialize;
use serde_json::Value;

use super::unfinished::Unfinished;
use crate::aws::Aws;
use crate::commands::quarantine::origin::owners;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::invocations::crash::FunctionError;
use crate::invocations::dry_run;
use crate::invocations::invoker::Invoker;
use crate::tables::quarantined::Case;
use crate::text::text;

pub(super) struct Consumers<'a> {
    aws: &'a Aws,
    system: &'a System,
    invoker: Invoker,
    /// The functions that do not know the request. They are not asked again, because each invocation counts as a crash.
    outdated: RefCell<BTreeSet<&'a str>>,
}

impl<'a> Consumers<'a> {
    pub(super) async fn new(aws: &'a Aws, system: &'a System) -> Self {
        let invoker = Invoker::new(aws, &Vec::from_iter(system.consumers())).await;
        Self { aws, system, invoker, outdated: RefCell::default() }
    }

    pub(super) async fn preview(&self, case: &Case, entry: &Entry) -> Result<Report, Unfinished> {
        let request = Request::preview(&entry.message)?;
        Ok(self.ask(self.owner(case, entry)?, &request).await??)
    }

    pub(super) async fn commit(&self, case: &Case, entry: &Entry) -> Result<Report, Unfinished> {
        let request = Request::commit(&entry.message)?;
        Ok(self.ask(self.owner(case, entry)?, &request).await.map_err(Unfinished::unanswered)??)
    }

    async fn ask(&self, function: &'a Function, request: &Request) -> Result<Answer, Failure> {
        let request = serde_json::to_value(request).map_err(Failure::of("write the request"))?;
        let response: Value = dry_run::request_with(self.aws, Some(&self.invoker), function, &request, Some).await?;
        match Answer::deserialize(&response) {
            Ok(answer) => Ok(answer),
            Err(_) if has_crashed(&response) => Err(Failure::Failed(text!(
                "the function {} crashed or timed out; read the log {}",
                function.name,
                function.log_group
            ))),
            Err(_) => {
                self.outdated.borrow_mut().insert(&function.name);
                Err(outdated(function))
            }
        }
    }

    /// Returns the function that can write the inbox row of a message.
    pub(super) fn owner(&self, case: &Case, entry: &Entry) -> Result<&'a Function, Failure> {
        // A consumer of another stage can have the same name.
        let owners = owners(self.system, entry)?.into_iter();
        let owners = owners.filter(|function| function.setting(Setting::QuarantineTable) == Some(&case.table));
        match owners.max_by_key(|function| function.reads(&entry.message.received_from)) {
            None => Err(Failure::Failed(text!(
                "the message is in {}, which the selected {} does not use; select the message's stage with --system",
                case.table,
                case.owner
            ))),
            Some(function) if function.is_other_language => Err(Failure::Failed(text!(
                "the function {} is written in another language, and only the Rust library makes a discard final; discard the \
                 message without --final",
                function.name
            ))),
            Some(function) if self.outdated.borrow().contains(&*function.name) => Err(outdated(function)),
            Some(function) => Ok(function),
        }
    }
}

fn has_crashed(response: &Value) -> bool {
    FunctionError::deserialize(response).is_ok_and(|error| error.crash().is_some())
}

fn outdated(function: &Function) -> Failure {
    Failure::Failed(text!(
        "the function {} did not answer the final discard, so it is outdated or in another language; deploy it with \
         the present release, or discard the message without --final",
        function.name
    ))
}
