//! The mistakes that functions have reported in the last hour. The metric says whether there are any, and the logs name them.
//!
//! A warning has no metric, so it is shown only if the search for another mistake finds it.

use std::collections::BTreeMap;

use oncebox::operations::MistakeLog;
use serde::{Deserialize, Serialize};

use super::concern::Concern;
use crate::aws::Aws;
use crate::deployment::system::{Function, System};
use crate::monitoring::logs;
use crate::monitoring::metrics::{Metric, Metrics};
use crate::shell::Command;

/// One kind of mistake of one function.
#[derive(Debug, Serialize)]
pub(crate) struct Reported {
    /// The name of the consumer or function. Of several that share a log group, the line does not always say which.
    pub(crate) function: String,
    pub(crate) mistake: String,
    /// What the code did, and what to write instead. Lambda's log level can drop that line.
    pub(crate) message: Option<String>,
    #[serde(skip)]
    log_group: String,
}

/// The line of a report, or that of its metric.
#[derive(Deserialize)]
struct Line {
    mistake: Option<String>,
    message: Option<String>,
    #[serde(rename = "Mistakes")]
    count: Option<u64>,
    /// Where the JSON format of `tracing-subscriber` has the fields.
    fields: Option<Box<Line>>,
}

pub(super) async fn read(aws: &Aws, system: &System, metrics: &Metrics) -> Vec<Reported> {
    let mut groups: BTreeMap<&str, Vec<&Function>> = BTreeMap::new();
    for function in system.functions.iter().filter(|function| !function.is_publisher()) {
        groups.entry(&function.log_group).or_default().push(function);
    }
    let mut reported = Vec::new();
    for (group, functions) in groups {
        let first_report = |function: &&Function| metrics.first_second(Metric::Mistakes, function.namespace());
        let Some(since) = functions.iter().filter_map(first_report).min() else { continue };
        let search =
            async |text| aws.gaps.note(logs::lines_with(aws, group, text, since * 1000).await).unwrap_or_default();
        let mut lines = search("mistake").await;
        // Warnings can fill the first search. The lines of the metric then still name the cause of the alarm.
        if by_name(&lines).keys().any(|name| MistakeLog::is_warning(name)) {
            lines.extend(search("mistakes reported").await);
        }
        let function = functions.iter().map(|function| function.owner()).collect::<Vec<_>>().join(" or ");
        reported.extend(by_name(&lines).into_iter().map(|(mistake, message)| Reported {
            function: function.clone(),
            mistake,
            message,
            log_group: group.to_owned(),
        }));
    }
    reported
}

/// Returns the name of each mistake in these log lines, with its last message.
fn by_name(lines: &[String]) -> BTreeMap<String, Option<String>> {
    let mut found: BTreeMap<String, Option<String>> = BTreeMap::new();
    for mut line in lines.iter().filter_map(|line| serde_json::from_str::<Line>(line.trim()).ok()) {
        let Line { mistake: Some(name), message, count, .. } = line.fields.take().map_or(line, |fields| *fields) else {
            continue;
        };
        let last = found.entry(name).or_default();
        *last = message.filter(|_| count.is_none()).or(last.take());
    }
    found
}

impl Reported {
    pub(super) fn concern(&self) -> Concern {
        let Self { function, mistake, message, log_group } = self;
        let text = format!("{function} reported the mistake {mistake} in the last hour");
        let log = Command::read_log(log_group, "1h").option("filter-pattern", "mistake");
        let concern = Concern::warning(function, "mistake", text, log.which("says what to write instead"));
        Concern { needs_person: !MistakeLog::is_warning(mistake), ..concern.caused_by(message.as_deref()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_named_by_its_report_or_by_its_metric() {
        let lines = [
            r#"{"mistake":"body-cut","message":"the code reads a body"}"#,
            r#"{"mistake":"body-cut","message":"mistakes reported","Mistakes":3}"#,
            r#"{"mistake":"guard-dropped","message":"mistakes reported","Mistakes":1}"#,
            r#"{"fields":{"mistake":"timer-replaced","message":"two timers"}}"#,
            r#"{"message":"no mistake"}"#,
            "a mistake",
        ];
        let found = by_name(&lines.map(String::from));
        let found: Vec<_> = found.iter().map(|(name, message)| (name.as_str(), message.as_deref())).collect();
        assert_eq!(
            found,
            [
                ("body-cut", Some("the code reads a body")),
                ("guard-dropped", None),
                ("timer-replaced", Some("two timers"))
            ]
        );
    }
}
