use super::{service, tags};
use oncebox_testing::{Given, HttpRequest, Run, System};
use serde_json::{Value, json};

pub fn tables() -> Given {
    Given::new()
        .strict()
        .table("products", ["sku"])
        .table("view", ["sku"])
        .index("view", "by_category", ["category", "sku"])
        .table("counts", ["category"])
        .setting("SEARCH_URL", "https://search.test")
}

pub fn system(given: Given) -> System {
    let triggers = ["ProductChanged", "ProductSnapshot", "DocumentOutdated"];
    given
        .system()
        .function(service::view, ["ProductChanged", "ProductSnapshot"])
        .function(service::search, triggers)
}

/// Sends a request with a new idempotency key, and returns its status.
pub fn edit(run: &mut Run, request: HttpRequest) -> u16 {
    let key = run.kit().database().new_id().to_string();
    run.request(service::edit, request.key(key)).status()
}

/// Rows that are no products. The first would fit the struct, and the second would not.
pub fn other_rows() -> [Value; 2] {
    [
        json!({ "sku": "customer", "kind": "customer", "name": "Jane", "category": "garden" }),
        json!({ "sku": "order", "kind": "order", "version": "v2", "tags": { "weight": 0.1 } }),
    ]
}

pub fn with_other_rows(given: Given) -> Given {
    let [customer, order] = other_rows();
    given.put("products", customer).put("products", order)
}

pub fn save(run: &mut Run, sku: &str, name: &str, category: Option<&str>) -> u16 {
    let details = json!({ "name": name, "category": category, "tags": tags(name) });
    let request = HttpRequest::new("PUT", format!("/products/{sku}"));
    edit(run, request.json(details))
}

pub fn delete(run: &mut Run, sku: &str) -> u16 {
    edit(run, HttpRequest::new("DELETE", format!("/products/{sku}")))
}

/// Does what `snapshot.sh` does, and returns the last answer.
pub fn snapshot(run: &mut Run) -> Value {
    let mut progress = json!({});
    loop {
        progress = run.invoke(service::snapshot, progress).unwrap();
        if progress["after"].is_null() {
            return progress;
        }
    }
}
