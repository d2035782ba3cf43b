//! The tool on a system with 50 consumers and large tables.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::fake::{Answer, Call, FakeAws, page_of};
use crate::support::rows::{event, quarantined};
use crate::support::site::Site;
use crate::support::tool::peak_kb;

/// Returns the rows in outbox and quarantine. `make check-page` sets `ROWS`.
fn rows() -> usize {
    std::env::var("ROWS").map_or(1_000, |rows| rows.parse().unwrap())
}

fn huge_tables(call: &Call, answer: &mut Answer) {
    if call.name != "Scan" {
        return;
    }
    let start = call.input["ExclusiveStartKey"]["pk"]["S"].as_str().map_or(0, |start| start.parse().unwrap());
    let end = rows().min(start + usize::try_from(call.input["Limit"].as_u64().unwrap_or(200).min(200)).unwrap());
    let row = |number| if call.is("Scan", "outbox") { event(number) } else { quarantined("c0", number) };
    answer.output = page_of((start..end).map(row));
    if end < rows() {
        answer.output["LastEvaluatedKey"] = json!({"pk": {"S": end.to_string()}});
    }
    if start == 0 && call.input["IndexName"] == "by_owner" {
        // Longer than a page waits before it shows its progress.
        answer.delay = Duration::from_millis(600);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_many_rows_each_page_shows_progress_and_needs_little_memory() {
    let aws = FakeAws::start(50, huge_tables).await;
    let site = Site::open(&aws, &["ui"]).await;
    for (path, expected) in [
        ("/live", format!("{} events unpublished", rows().min(5000))),
        ("/quarantine", format!("send {} messages back", rows().min(5000))),
        ("/trace?event=7", "The chain stopped at".to_owned()),
        ("/trace?event=nothing", "search for SOURCE#ID".to_owned()),
        ("/message?event=nothing", "is not in quarantine".to_owned()),
        ("/doctor", "mistakes found".to_owned()),
    ] {
        let start = Instant::now();
        let (page, longest) = site.read_until(path, &expected).await;
        println!("{path}: {:.1?}, at most {longest:.1?} without progress", start.elapsed());
        assert!(path == "/doctor" || page.contains("<progress"), "{path}: {page}");
    }
    let peak = peak_kb(&site.process).unwrap();
    println!("peak memory: {peak} kB");
    assert!(peak < 64 * 1024, "{peak}");
}
