//! The recipes for a reader's own table, whose rows have a `type`, a `title` and a decimal `price`.

use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use axum::{Router, routing};
use oncebox::dynamodb::to_item;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, System};
use serde::Deserialize;
use serde_json::json;

use super::search_index::SearchIndex;
use super::steps::tables;
use events::ProductChanged;
use product::Product;
use select::{Row, is_product};

from_catalog!(browse, events, publish, read, search, snapshot, view);
include!("../large_jobs/import_sample.rs");

/// `write_to` does not know `visits`, which therefore outlasts a deletion.
const TOMBSTONE: &[&str] = &["sku", "version", "visits"];
const PRICES: [&str; 2] = ["19.99", "1234567890123456789.0123456789012345678"];

mod select {
    #[derive(serde::Deserialize)]
    pub struct Row {
        r#type: Option<String>,
        #[serde(rename = "title")]
        name: Option<serde::de::IgnoredAny>,
    }

    pub fn is_product(row: Row) -> bool {
        row.r#type.map_or(row.name.is_none(), |kind| kind == "product")
    }
}

mod product {
    use oncebox::{dynamodb::Write, prelude::*};

    #[derive(Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    pub struct Product {
        pub sku: String,
        #[serde(default)]
        pub version: u64,
        pub title: Option<String>,
        pub category: Option<String>,
        pub price: Option<bigdecimal::BigDecimal>,
    }

    impl Product {
        pub fn tombstone(sku: &str, version: u64) -> Self {
            Self { sku: sku.to_owned(), version, ..Self::default() }
        }

        pub fn is_deleted(&self) -> bool {
            self.title.is_none()
        }

        pub fn write_to(&self, table: &Table) -> Write {
            let write = table.item(&self.sku).set("version", self.version);
            if self.is_deleted() {
                return write.remove("type").remove("title").remove("category").remove("price");
            }
            let write = write.set("type", "product").set("title", &self.title);
            write.set("category", &self.category).set("price", &self.price)
        }
    }
}

mod document {
    pub fn document(row: &super::Product) -> serde_json::Value {
        serde_json::json!({ "title": row.title, "price": row.price })
    }
}

fn edit(env: &Env) -> impl Function {
    let routes = Router::new().route("/{sku}", routing::delete(publish::delete));
    env.router("edit", routes.with_state(env.table("PRODUCTS_TABLE", ["sku"])))
}

fn system(given: Given) -> System {
    let system = given.system().function(view::view, ["ProductChanged", "ProductSnapshot"]);
    system
        .function(search::search, ["ProductChanged", "ProductSnapshot", "DocumentOutdated"])
        .seeds([0])
}

fn lamp(sku: &str) -> Value {
    json!({ "sku": sku, "type": "product", "title": "Lamp", "category": "lamps", "visits": 7 })
}

fn take_snapshot(run: &mut Run) {
    assert!(run.invoke(snapshot::snapshot, json!({})).unwrap()["after"].is_null());
    run.wait(Duration::from_secs(3600));
}

#[test]
fn a_decimal_keeps_its_digits_through_snapshot_view_paging_and_the_external_copy() {
    // One more than a page of the API.
    let prices = Vec::from_iter(PRICES.into_iter().cycle().skip(1).take(21));
    let mut given = tables();
    for (number, price) in prices.iter().enumerate() {
        let mut row = to_item(&lamp(&format!("p-{number:02}"))).unwrap();
        row.insert("price".into(), AttributeValue::N(price.to_string()));
        given = given.item("products", row);
    }
    system(given).run(|run| {
        let index = SearchIndex::start(run);
        take_snapshot(run);

        let mut page = |after: &str| -> Value {
            let request = HttpRequest::get(format!("/categories/lamps/products?after={after}"));
            run.request(browse::browse, request).json().unwrap()
        };
        let first = page("");
        let last = page(first["next"].as_str().unwrap());
        let listed = [first, last].map(|page| page["items"].as_array().unwrap().clone()).concat();
        for copy in [run.items("view"), listed, index.documents().into_values().collect()] {
            assert_eq!(Vec::from_iter(copy.iter().map(|item| item["price"].clone())), prices);
        }
    });
}

#[test]
fn with_the_advice_for_rows_with_a_type_a_deleted_product_leaves_both_copies() {
    let page = include_str!("../../../examples/catalog/README.md");
    let advice = page.split('`').find(|code| code.starts_with("row.r#type")).unwrap();
    assert!(include_str!("adapted.rs").contains(advice));

    let customer = json!({ "sku": "jane", "type": "customer", "title": "Dr", "category": "lamps" });
    let untyped = json!({ "sku": "joe", "title": "Mr", "category": "lamps" });
    let rows = [lamp("deleted"), lamp("gone"), lamp("kept"), customer, untyped];
    system(rows.into_iter().fold(tables(), |given, row| given.put("products", row))).run(|run| {
        let index = SearchIndex::start(run);
        take_snapshot(run);
        for (path, status) in [("/deleted", 200), ("/jane", 404)] {
            assert_eq!(run.request(edit, HttpRequest::new("DELETE", path).key(&path[1..])).status(), status);
        }
        run.wait(Duration::from_secs(3600));
        assert_eq!(Vec::from_iter(index.documents().into_keys()), ["gone", "kept"]);

        // This is what `tombstones.sh` writes.
        run.put("products", json!({ "sku": "gone", "version": 1 }));
        take_snapshot(run);
        assert_eq!(Vec::from_iter(index.documents().into_keys()), ["kept"]);
        assert_eq!(run.item("counts", "lamps")["products"], 1);
    });
}

#[test]
fn an_import_refuses_a_live_row_and_then_replaces_its_tombstone_with_an_exact_decimal() {
    let row =
        json!({ "sku": "lamp", "type": "product", "title": "New", "category": "lamps", "price": PRICES[1] });
    let file = json!({ "import_id": "i-1", "rows": [row] });
    let system = tables().put("products", lamp("lamp")).system().seeds([0]);
    system.crash_at_every_request().run(|run| {
        assert_eq!(run.invoke(import_products, &file).unwrap_err().to_string(), r#"part 0: "lamp" is in use"#);
        assert_eq!(run.items("products"), [lamp("lamp")]);

        run.request(edit, HttpRequest::new("DELETE", "/lamp").key("first"));
        for _ in 0..2 {
            run.invoke(import_products, &file).unwrap();
        }
        assert_eq!(run.item("products", "lamp")["price"], PRICES[1]);
        assert_eq!(Vec::from_iter(run.events::<ProductChanged>().iter().map(|it| it.product.version)), [1, 2]);
    });
}
