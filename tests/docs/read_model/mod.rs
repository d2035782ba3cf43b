//! The recipes of docs/how-to/read-model.md. They are the catalog's code, with a plainer `Product`.

mod adapted;
#[rustfmt::skip] // These three have the format of the catalog.
#[path = "../../../examples/catalog/tests/catalog/copies.rs"]
mod copies;
mod others;
#[rustfmt::skip]
#[path = "../../../examples/catalog/tests/catalog/search_index.rs"]
mod search_index;
mod service;
#[rustfmt::skip]
#[path = "../../../examples/catalog/tests/catalog/steps.rs"]
mod steps;

/// The manual's products have no tags.
fn tags(_name: &str) -> Option<Vec<String>> {
    None
}

/// The catalog runs the same histories in more orders, and shorter ones with crashes.
#[test]
fn random_histories_end_with_equal_copies() {
    for history in 0..10 {
        println!("history {history}");
        let system = steps::system(copies::with_old_product()).seeds([110 + history]);
        system.run(|run| copies::random_history(run, search_index::SearchIndex::start(run), history, 10));
    }
}
