use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, System};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

#[derive(Serialize, Deserialize)]
struct ReportFiled {
    report_id: String,
    object_key: String,
}
oncebox::event!(ReportFiled = "ReportFiled", aggregate "Report", id report_id);

async fn file_report(
    commit: Commit,
    State(bucket): State<Bucket>,
    Path(report_id): Path<String>,
    text: String,
) -> Result<axum::response::Response, ApiError> {
    let object_key = format!("{report_id}/{}", hex::encode(Sha256::digest(&text)));
    bucket.put(&object_key, text).await?;
    let filed = ReportFiled { report_id, object_key };
    Ok(commit.run(async |_| Ok((Transaction::new().emit(Emit::new(&filed)), "filed"))).await)
}

async fn count_lines(report: Message<ReportFiled>, app: App) -> Result<Effects, HandlerError> {
    let text = app.bucket.get(&report.object_key).await?;
    Ok(Effects::new().apply(app.totals.item("reports").add("lines", text.lines().count()).or_create()))
}

async fn write_report(due: Message<ReportDue>, bucket: Bucket) -> Result<Effects, HandlerError> {
    let text = render(&due);
    let object_key = format!("{}/{}", due.report_id, hex::encode(Sha256::digest(&text)));
    bucket.put(&object_key, text).await?;
    Ok(Effects::new().emit(ReportFiled { report_id: due.report_id.clone(), object_key }))
}

#[derive(Serialize, Deserialize)]
struct ReportDue {
    report_id: String,
}
oncebox::event!(ReportDue = "ReportDue", aggregate "Report", id report_id);

/// Returns another text in every attempt, as a report with the current time would.
fn render(due: &ReportDue) -> String {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    format!("{}\nattempt {}\n", due.report_id, ATTEMPTS.fetch_add(1, Ordering::Relaxed))
}

#[derive(Clone)]
struct App {
    bucket: Bucket,
    totals: Table,
}

/// Stands in for the reader's S3 client.
#[derive(Clone, Default)]
struct Bucket(Arc<Mutex<BTreeMap<String, String>>>);

impl Bucket {
    async fn put(&self, key: &str, text: String) -> io::Result<()> {
        self.0.lock().unwrap().insert(key.to_owned(), text);
        Ok(())
    }

    async fn get(&self, key: &str) -> io::Result<String> {
        self.0.lock().unwrap().get(key).cloned().ok_or(io::ErrorKind::NotFound.into())
    }
}

fn system(bucket: Bucket) -> System {
    let app = App { bucket, totals: Table::new("totals", ["id"]) };
    let system = Given::new().strict().table("totals", ["id"]).system().seeds([0]);
    system.function(move |env| env.consumer("totals", app.clone()).on(count_lines), ["ReportFiled"])
}

/// Sends lines of 1,000 bytes, always with the same idempotency key, and returns the status.
fn upload(shop: &mut Run, bucket: &Bucket, lines: usize) -> u16 {
    let routes = Router::new().route("/reports/{id}", post(file_report)).with_state(bucket.clone());
    let text = ("x".repeat(999) + "\n").repeat(lines);
    let request = HttpRequest::new("POST", "/reports/r-1").body("text/plain", text).key("k-1");
    shop.request(|env| env.router("reports", routes.clone()), request).status()
}

#[test]
fn a_report_is_stored_and_counted_once_with_2_mb_and_after_a_crash() {
    let bucket = Bucket::default();
    for (system, lines) in
        [(system(bucket.clone()), 2000), (system(bucket.clone()).crash_at_every_request(), 3)]
    {
        system.run(|shop| {
            bucket.0.lock().unwrap().clear();
            assert_eq!(upload(shop, &bucket, lines), 200);
            shop.settle();
            assert_eq!(shop.item("totals", "reports")["lines"], lines);
            assert_eq!(bucket.0.lock().unwrap().len(), 1);
        });
    }
}

#[test]
fn a_refused_request_does_not_replace_the_content_of_an_event() {
    let bucket = Bucket::default();
    system(bucket.clone()).run(|shop| {
        assert_eq!([3, 5].map(|lines| upload(shop, &bucket, lines)), [200, 422]);
        shop.settle();
        assert_eq!(shop.item("totals", "reports")["lines"], 3);
    });
}

#[test]
fn a_handler_that_runs_again_never_changes_the_object_of_its_event() {
    let bucket = Bucket::default();
    let state = bucket.clone();
    let writer = move |env: &'static Env| env.consumer("reports", state.clone()).on(write_report);
    let mut has_run_again = false;
    system(bucket.clone())
        .function(writer, ["ReportDue"])
        .crash_at_every_request()
        .run(|shop| {
            bucket.0.lock().unwrap().clear();
            shop.publish(&ReportDue { report_id: "r-1".into() });
            shop.publish(&ReportDue { report_id: "r-2".into() });
            shop.settle();

            let (events, objects) = (shop.events::<ReportFiled>(), bucket.0.lock().unwrap().clone());
            assert_eq!(events.len(), 2);
            for event in events {
                let hash = hex::encode(Sha256::digest(&objects[&event.object_key]));
                assert_eq!(event.object_key, format!("{}/{hash}", event.report_id));
            }
            assert_eq!(shop.item("totals", "reports")["lines"], 4);
            has_run_again |= objects.len() > 2;
        });
    assert!(has_run_again);
}
