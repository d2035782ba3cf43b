//! An axum application that has moved to Lambda. `make check-install STEP=router` runs it with `make dev`.

mod app;

fn main() {
    oncebox::run(|env| env.router("notes", app::routes(env.table("NOTES_TABLE", ["id"]))))
}
