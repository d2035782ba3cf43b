//! Ten routes with their own state, errors and middleware. Only `create` and `like` commit.

use std::collections::HashMap;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_response;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use oncebox::prelude::{ApiError, Commit, Table, Transaction};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Note {
    id: String,
    text: String,
    likes: u64,
}
oncebox::event!(Note = "NoteWritten", aggregate "Note", id id);

#[derive(Clone, Deserialize)]
struct Draft {
    text: String,
}

struct NoSuchNote;

impl IntoResponse for NoSuchNote {
    fn into_response(self) -> Response {
        (StatusCode::NOT_FOUND, "no such note").into_response()
    }
}

pub(crate) fn routes(notes: Table) -> Router {
    let count = post(async |body: Bytes| body.len().to_string()).layer(DefaultBodyLimit::max(8 << 20));
    Router::new()
        .route("/", get(Html("<h1>Notes</h1>")))
        .route("/health", get(StatusCode::NO_CONTENT))
        .route("/old", get(Redirect::permanent("/")))
        .route("/hello/{name}", get(async |Path(name): Path<String>| format!("Hello, {name}")))
        .route("/search", get(async |Query(query): Query<HashMap<String, String>>| Json(query)))
        .route("/logo", get(async || ([("content-type", "image/png")], b"\x89PNG".as_slice())))
        .route("/agent", get(async |headers: HeaderMap| format!("{:?}", headers.get("user-agent"))))
        .route("/count", count)
        .nest("/notes", Router::new().route("/", post(create)).route("/{id}/likes", post(like)))
        .layer(map_response(async |response: Response| ([("x-served-by", "notes")], response)))
        .with_state(notes)
}

async fn create(commit: Commit, State(notes): State<Table>, Json(draft): Json<Draft>) -> Response {
    commit
        .run(async |_| {
            let note = Note { id: commit.new_id(), text: draft.text, likes: 0 };
            Ok((Transaction::new().apply(notes.insert(&note)).emit(note.clone()), (StatusCode::CREATED, Json(note))))
        })
        .await
}

async fn like(commit: Commit, State(notes): State<Table>, Path(id): Path<String>) -> Response {
    commit
        .run(async |reads| {
            let mut note: Note = reads.get_item(&notes, &id).await?.ok_or(ApiError::response(NoSuchNote))?;
            note.likes += 1;
            Ok((Transaction::new().apply(notes.put(&note)), Json(note.likes)))
        })
        .await
}
