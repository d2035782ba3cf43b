//! All functions of the catalog together, without AWS.

mod api;
mod copies;
mod released;
mod scan;
mod search_index;
mod untidy;

use oncebox_testing::{Given, HttpRequest, Run, System};
use serde_json::{Value, json};

fn tables() -> Given {
    Given::new()
        .strict()
        .table("products", ["sku"])
        .table("view", ["sku"])
        .index("view", "by_category", ["category", "sku"])
        .table("counts", ["category"])
        .setting("SEARCH_URL", "https://search.test")
}

fn system(given: Given) -> System {
    let triggers = ["ProductChanged", "ProductSnapshot", "DocumentOutdated"];
    given
        .system()
        .function(catalog::view, ["ProductChanged", "ProductSnapshot"])
        .function(catalog::search, triggers)
}

/// Sends a request with a new idempotency key, and returns its status.
fn edit(run: &mut Run, request: HttpRequest) -> u16 {
    let key = run.kit().database().new_id().to_string();
    run.request(catalog::edit, request.key(key)).status()
}

/// Returns ten tags in their sorted order.
fn tags(name: &str) -> Vec<String> {
    (0..10).map(|n| format!("{n} {name:.20}")).collect()
}

/// Rows that are no products. The first would fit the struct, and the second would not.
fn other_rows() -> [Value; 2] {
    [
        json!({ "sku": "customer", "kind": "customer", "name": "Jane", "category": "garden" }),
        json!({ "sku": "order", "kind": "order", "version": "v2", "tags": { "weight": 0.1 } }),
    ]
}

fn with_other_rows(given: Given) -> Given {
    let [customer, order] = other_rows();
    given.put("products", customer).put("products", order)
}

fn save(run: &mut Run, sku: &str, name: &str, category: Option<&str>) -> u16 {
    let details = json!({ "name": name, "category": category, "tags": tags(name) });
    let request = HttpRequest::new("PUT", format!("/products/{sku}"));
    edit(run, request.json(details))
}

fn delete(run: &mut Run, sku: &str) -> u16 {
    edit(run, HttpRequest::new("DELETE", format!("/products/{sku}")))
}

/// Does what `snapshot.sh` does, and returns the last answer.
fn snapshot(run: &mut Run) -> Value {
    let mut progress = json!({});
    loop {
        progress = run.invoke(catalog::snapshot, progress).unwrap();
        if progress["after"].is_null() {
            return progress;
        }
    }
}
