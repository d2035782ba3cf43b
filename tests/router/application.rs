//! An existing axum application with ten routes. Only its `main` and the two handlers that write know oncebox.

#[path = "../support/examples/notes/app.rs"]
mod app;

use oncebox::prelude::*;
use oncebox_testing::{MemoryStore, database};
use oncebox_tests::RealTime;
use serde_json::{Value, json};

#[tokio::test(start_paused = true)]
async fn an_application_runs_as_a_plain_server() {
    let _clock = RealTime::hold_clock();
    let store = MemoryStore::new().table("notes", ["id"]);
    let outbox = Outbox::new(database(store.clone()), "outbox", "/notes").inbox("inbox");
    let router = outbox.router("notes", app::routes(Table::new("notes", ["id"])));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    let client = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let post = |path: &str, key: &str| client.post(format!("{url}{path}")).header("idempotency-key", key);

    let create = || post("/notes?draft=a+b", "k").json(&json!({ "text": "hello" })).send();
    let mut notes = Vec::new();
    for response in futures::future::try_join_all((0..50).map(|_| create())).await.unwrap() {
        assert_eq!((response.status().as_u16(), response.headers()["x-served-by"].as_bytes()), (201, &b"notes"[..]));
        notes.push(response.json::<Value>().await.unwrap());
    }
    notes.dedup();
    assert_eq!((&notes, store.items("outbox").len()), (&store.values("notes"), 1));

    let like = format!("/notes/{}/likes", notes[0]["id"].as_str().unwrap());
    for (key, likes) in [("a", "1"), ("b", "2"), ("a", "1")] {
        assert_eq!(post(&like, key).send().await.unwrap().text().await.unwrap(), likes);
    }
    let missing = post("/notes/none/likes", "c").send().await.unwrap();
    assert_eq!((missing.status().as_u16(), missing.text().await.unwrap()), (404, "no such note".to_owned()));

    for (path, status) in [
        ("/", 200),
        ("/health", 204),
        ("/old", 308),
        ("/hello/ann", 200),
        ("/search?q=a", 200),
        ("/logo", 200),
        ("/agent", 200),
    ] {
        assert_eq!(client.get(format!("{url}{path}")).send().await.unwrap().status().as_u16(), status, "{path}");
    }
    // A route that commits nothing has its own limit, also if the request has a key.
    let upload = post("/count", "d").body(vec![b'a'; 7 << 20]).send().await.unwrap();
    assert_eq!(upload.text().await.unwrap(), (7 << 20).to_string());
}
