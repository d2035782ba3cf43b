use std::collections::HashMap;
use std::ops::{Deref, DerefMut};

use oncebox::{dynamodb::Write, prelude::*};
use oncebox_testing::{Given, Operation, Run, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::product;
use super::select::{Row, is_product};

const TOMBSTONE: &[&str] = &["sku", "version"];
include!("import_sample.rs");

/// The catalog's product, to which a reader has added a map and a float.
#[derive(Default, Serialize, Deserialize)]
struct Product {
    #[serde(flatten)]
    base: product::Product,
    details: Option<HashMap<String, String>>,
    weight: Option<f64>,
}

impl Product {
    fn write_to(&self, table: &Table) -> Write {
        self.base.write_to(table).set("details", &self.details).set("weight", self.weight)
    }
}

impl Deref for Product {
    type Target = product::Product;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl DerefMut for Product {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.base
    }
}

#[derive(Serialize, Deserialize)]
struct ProductChanged {
    product: Product,
}
oncebox::event!(ProductChanged = "ProductChanged", aggregate "Product", id product.sku);

fn given() -> Given {
    let given = Given::new().strict().table("products", ["sku"]);
    given.index("products", "by_category", ["category", "sku"])
}

fn system(rows: impl IntoIterator<Item = Value>) -> System {
    rows.into_iter()
        .fold(given(), |given, row| given.put("products", row))
        .system()
        .seeds([0])
}

fn file(import_id: &str, numbers: impl IntoIterator<Item = usize>) -> Value {
    let row = |number| json!({"sku": format!("p-{number}"), "name": "Lamp", "category": "lamps"});
    json!({"import_id": import_id, "rows": Vec::from_iter(numbers.into_iter().map(row))})
}

fn rows_and_events(shop: &Run) -> (usize, usize) {
    (shop.items("products").len(), shop.events::<ProductChanged>().len())
}

fn error_of(shop: &mut Run, file: Value) -> String {
    shop.invoke(import_products, file).unwrap_err().to_string()
}

#[test]
fn each_row_gives_one_event_after_a_crash_and_after_a_repeat() {
    for (system, rows) in [(system([]).crash_at_every_request(), 3), (system([]), 260)] {
        let mut file = file("März 2027.csv", 0..rows);
        file["rows"][0]["tags"] = ('a'..='j').map(String::from).collect();
        file["rows"][0]["details"] = ('a'..='j').map(|name| (name, "")).collect();
        file["rows"][0]["weight"] = json!(0.1 + 0.2);
        system.run(|shop| {
            for _ in 0..2 {
                shop.invoke(import_products, &file).unwrap();
                assert_eq!(rows_and_events(shop), (rows, rows));
            }
            for field in ["details", "weight"] {
                assert_eq!(shop.item("products", "p-0")[field], file["rows"][0][field]);
            }
        });
    }
}

#[test]
fn the_pieces_of_an_interrupted_import_repeat_no_row() {
    system([]).run(|shop| {
        // The run of the whole file has ended after three parts, and one of their products is deleted since.
        shop.invoke(import_products, file("i-1", 0..75)).unwrap();
        shop.put("products", json!({"sku": "p-60", "version": 2}));
        for (first_part, rows) in [(2, 50..110), (0, 0..50)] {
            let mut piece = file("i-1", rows);
            piece["first_part"] = first_part.into();
            shop.invoke(import_products, piece).unwrap();
        }
        assert_eq!(rows_and_events(shop), (110, 110));
        assert_eq!(shop.item("products", "p-60"), json!({"sku": "p-60", "version": 2}));
    });
}

#[test]
fn a_row_continues_the_versions_of_its_tombstone_even_if_that_has_just_changed() {
    given()
        .put("products", json!({"sku": "p-0", "version": 5}))
        .producer_function(import_products)
        .before_commit(|tables| tables.put_value("products", json!({"sku": "p-0", "version": 7, "name": null})))
        .when_invoked(file("i-1", [0]))
        .then_emitted(|changed: &ProductChanged, event| {
            assert_eq!((changed.product.version, event.sequence), (8, Some(8)));
        })
        .then_has("products", "p-0", json!({"version": 8, "name": "Lamp"}));
}

#[test]
fn a_row_with_unknown_attributes_stays_even_if_it_is_written_after_the_read() {
    for row in [
        json!({"sku": "p-0", "version": 3, "title": "Ours"}),
        json!({"sku": "p-0", "version": 3, "name": "Ours", "deleted_at": 1}),
        json!({"sku": "p-0", "revision": 3}),
        json!({"sku": "p-0", "entity": "course", "version": "autumn"}),
        json!({"sku": "p-0"}),
    ] {
        for before in [Some(row.clone()), Some(json!({"sku": "p-0", "version": 2})), None] {
            system(before).run(|shop| {
                let (memory, written) = (shop.kit().memory().clone(), row.clone());
                shop.kit()
                    .store()
                    .before(Operation::Transact, async move || memory.put_value("products", written));
                assert_eq!(error_of(shop, file("i-1", 0..2)), r#"part 0: "p-0" is in use"#);
                assert_eq!(shop.item("products", "p-0"), row);
                assert_eq!(rows_and_events(shop), (1, 0));
            });
        }
    }
}

#[test]
fn the_key_of_an_index_can_be_missing_null_or_empty() {
    let rows = json!([
        {"sku": "a", "name": ""},
        {"sku": "b", "name": "Pan", "category": null, "tags": null},
        {"sku": "c", "name": "Pot", "category": "", "tags": []},
    ]);
    system([]).run(|shop| {
        shop.invoke(import_products, json!({"import_id": "i-1", "rows": rows})).unwrap();
        assert_eq!(rows_and_events(shop), (3, 3));
        assert!(
            shop.items("products")
                .iter()
                .all(|row| row.get("category").is_none() && row["version"] == 1)
        );
    });
}

#[test]
fn an_error_names_its_cause_and_quotes_no_value() {
    let given = given().index("products", "by_name", ["name"]);
    given
        .put("products", json!({"sku": "c-1", "kind": "secret", "version": "v2"}))
        .system()
        .seeds([0])
        .run(|shop| {
            for (row, cause) in [
                (json!({"sku": "x", "name": "Pan", "tags": "secret"}), r#"the row "x" does not fit"#),
                (json!({"sku": "x", "title": "secret"}), r#"the row "x" is no live product"#),
                (json!({"sku": "x", "kind": "user", "name": "secret"}), r#"the row "x" is no live product"#),
                (json!({"name": "secret"}), "the row null does not fit"),
                (json!({"sku": "c-1", "name": "secret"}), r#""c-1" is in use"#),
                (json!({"sku": "", "name": "secret"}), "empty"),
                (json!({"sku": "p-0", "name": "secret"}), r#""p-0" is in the file twice"#),
                (
                    json!({"sku": "x", "name": "", "category": "secret"}),
                    r#"the key "name" of the index "by_name" is NULL, empty"#,
                ),
            ] {
                let mut file = file("i-1", 0..2);
                file["rows"][1] = row;
                let error = error_of(shop, file);
                assert!(error.starts_with("part 0: ") && error.contains(cause), "{error}");
                assert!(!error.contains("secret"), "{error}");
                assert_eq!(rows_and_events(shop), (1, 0));
            }
        });
}

#[test]
fn the_failed_part_can_be_corrected_but_a_committed_one_cannot_change() {
    system([json!({"sku": "p-60", "name": "Ours"})]).run(|shop| {
        assert_eq!(error_of(shop, file("i-1", 0..100)), r#"part 2: "p-60" is in use"#);

        let error = error_of(shop, file("i-1", 1..100));
        assert!(error.contains("the idempotency key was used for another request"), "{error}");
        assert_eq!(rows_and_events(shop), (51, 50));

        let deleted_meanwhile = json!({"sku": "p-0", "version": 2});
        shop.put("products", &deleted_meanwhile);
        shop.invoke(import_products, file("i-1", (0..60).chain(61..100))).unwrap();
        assert_eq!(rows_and_events(shop), (100, 99));
        assert_eq!(shop.item("products", "p-0"), deleted_meanwhile);
        assert_eq!(shop.item("products", "p-60")["name"], "Ours");
    });
}

/// Commits the first part of the import `i-1` as the recipe of 0.1.8 did, which serialised structs.
async fn begin_with_structs(rows: Vec<Product>, outbox: Outbox, products: Table) -> Result<(), Error> {
    let part = IdempotentRequest::new("import", "i-1", &"part-0".parse()?, &serde_json::to_string(&rows)?);
    let mut transaction = Transaction::new().idempotent(part);
    for product in rows {
        transaction = transaction.apply(products.insert(&product)).emit(ProductChanged { product });
    }
    outbox.commit(transaction).await?;
    Ok(())
}

#[test]
fn an_import_that_the_earlier_recipe_began_continues_with_its_other_rows_and_a_new_id() {
    system([]).run(|shop| {
        let earlier = |env: &'static Env| env.producer(Table::new("products", ["sku"]), begin_with_structs);
        shop.invoke(earlier, &file("i-1", 0..25)["rows"]).unwrap();

        let error = error_of(shop, file("i-1", 0..60));
        assert!(error.contains("the idempotency key was used for another request"), "{error}");
        assert_eq!(error_of(shop, file("i-2", 0..60)), r#"part 0: "p-0" is in use"#);
        assert_eq!(rows_and_events(shop), (25, 25));

        shop.invoke(import_products, file("i-2", 25..60)).unwrap();
        assert_eq!(rows_and_events(shop), (60, 60));
    });
}
