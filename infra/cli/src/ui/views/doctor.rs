//! The mistakes of a deployment.

use maud::{Html, html};

use super::parts::{Tone, badge, banner, empty};
use crate::commands::doctor::Diagnosis;
use crate::wording::{count, printable};

pub(crate) fn page(Diagnosis { findings, warnings }: &Diagnosis, is_whole: bool) -> Html {
    if findings.is_empty() && warnings.is_empty() {
        return empty(
            is_whole,
            "No mistake found",
            "The settings of functions, queues, tables and alarms fit together.",
        );
    }
    html! {
        @if findings.is_empty() {
            (banner(Tone::Warning, &count(warnings.len(), "warning"), html! { p { "A deployment can also pass through this state." } }))
        } @else {
            (banner(Tone::Bad, &format!("{} found", count(findings.len(), "mistake")), html! {}))
        }
        @for (tone, finding) in findings.iter().map(|one| (Tone::Neutral, one)).chain(warnings.iter().map(|one| (Tone::Warning, &one.finding))) {
            section.card {
                header { h3 { (printable(&finding.resource)) } (badge(tone, finding.check)) }
                dl.facts {
                    dt { "Problem" } dd { (printable(&finding.problem)) }
                    dt { "Costs" } dd { (finding.cost) }
                    dt { "Fix" } dd { (printable(&finding.fix)) }
                }
            }
        }
    }
}
