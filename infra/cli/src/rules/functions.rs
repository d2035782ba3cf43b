//! Checks what every function needs, whether it consumes, produces or publishes.

use std::collections::BTreeMap;

use super::doctor::Doctor;

impl Doctor<'_> {
    pub(super) fn check_functions(&mut self) {
        let facts = self.facts;
        for function in &facts.system.functions {
            if facts.without_logs.contains(&function.name) {
                self.report(
                    "logs",
                    &function.name,
                    format!("it has run in the last hour, but has written nothing to {}", function.log_group),
                    "its metrics are lines of its log, so the alarms on them stay silent",
                    "allow its role logs:CreateLogStream and logs:PutLogEvents, and create the log group if it is missing",
                );
            }
        }
        self.check_mistakes_alarms();
    }

    fn check_mistakes_alarms(&mut self) {
        let facts = self.facts;
        let mut unwatched: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        // Only the Rust library reports mistakes.
        for function in facts.system.functions.iter().filter(|function| !function.is_other_language) {
            let namespace = function.namespace();
            if !facts
                .alarms
                .iter()
                .any(|one| one.metric == "Mistakes" && one.of.is_empty() && one.namespace == namespace)
            {
                unwatched.entry(namespace).or_default().push(function.owner());
            }
        }
        for (namespace, functions) in unwatched {
            self.report(
                "alarms",
                namespace,
                format!("there is no alarm on Mistakes in this METRICS_NAMESPACE of {}", functions.join(", ")),
                "nobody notices that a function reports a mistake in its code",
                "add the alarm of docs/operations.md, or give these functions the METRICS_NAMESPACE of their stack",
            );
        }
    }
}
