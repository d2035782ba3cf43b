//! What every page has.

use maud::{DOCTYPE, Html, html};

/// Is replaced with the content of a page, which can take long.
const CONTENT: &str = "<!-- content -->";

/// Returns what comes before and after the content of a page.
pub(crate) fn around(title: &str, searched: Option<&str>, place: &str, allow_writes: bool) -> (String, String) {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · oncebox" }
                link rel="stylesheet" href="page.css";
                script type="module" src="page.js" {}
            }
            body {
                header.top {
                    a.skip href="#main" { "Skip to the content" }
                    span.brand { span.logo aria-hidden="true" { "1" } "oncebox" }
                    nav {
                        @for (name, address) in [("Overview", "./"), ("Quarantine", "quarantine"), ("Timers", "timers"), ("Doctor", "doctor")] {
                            a href=(address) aria-current=[(name == title).then_some("page")] { (name) }
                        }
                    }
                    form action="trace" role="search" {
                        input #search name="event" value=[searched] required aria-label="Event or entity" aria-keyshortcuts="/"
                            placeholder="Id of an event or entity";
                        button { "Trace" }
                    }
                }
                main #main {
                    div.title { h1 { (title) } span.muted { (place) @if !allow_writes { " · read-only" } } }
                    (Html::from_already_escaped_const(CONTENT))
                }
            }
        }
    };
    let page = page.into_string();
    let (start, end) = page.split_once(CONTENT).unwrap_or((&page, ""));
    (start.to_owned(), end.to_owned())
}
