//! Prints the mistakes of a deployment.

use super::screen::{Print, Screen};
use crate::commands::doctor::Diagnosis;
use crate::text::text;
use crate::wording::count;

impl Print for Diagnosis {
    fn print(&self, screen: &mut Screen) {
        let warnings = self.warnings.iter().map(|warning| ("Warning: ", &warning.finding));
        for (kind, finding) in self.findings.iter().map(|finding| ("", finding)).chain(warnings) {
            screen.line(format!("{kind}{}: {}  [{}]", finding.resource, finding.problem, finding.check));
            screen.line(format!("  costs  {}", finding.cost));
            let run = if finding.fix.as_command().is_some() { "run: " } else { "" };
            screen.line(text!("  fix    {run}") + &finding.fix);
            screen.line(String::new());
        }
        match self.findings.len() {
            0 if !self.warnings.is_empty() => {
                screen.line(format!(
                    "{}, which a deployment can also pass through.",
                    count(self.warnings.len(), "warning")
                ));
            }
            0 => screen.all_clear("No mistake found."),
            found => screen.line(format!("{} found.", count(found, "mistake"))),
        }
    }
}
