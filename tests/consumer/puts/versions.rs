//! Two versions of a struct share an item.

use std::collections::BTreeMap;

use oncebox::prelude::*;
use oncebox_testing::Given;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct Cart<L> {
    id: String,
    lines: BTreeMap<String, L>,
}

#[derive(Serialize, Deserialize)]
struct LineV1 {
    quantity: u32,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Serialize, Deserialize)]
struct LineV2 {
    quantity: u32,
    #[serde(default)]
    wrappings: u32,
}

#[derive(Clone, Serialize, Deserialize)]
struct Added {
    id: String,
}
oncebox::event!(Added = "Added", aggregate "Cart", id id);

#[derive(Clone, Serialize, Deserialize)]
struct Wrapped {
    id: String,
}
oncebox::event!(Wrapped = "Wrapped", aggregate "Cart", id id);

async fn add_in_version_1(event: Message<Added>, reads: Reads, carts: Table) -> Result<Effects, HandlerError> {
    let mut cart: Cart<LineV1> = reads.get_item(&carts, &event.id).await?.unwrap();
    cart.lines.values_mut().for_each(|line| line.quantity += 1);
    Ok(Effects::new().apply(carts.put(&cart)))
}

async fn wrap_in_version_2(event: Message<Wrapped>, reads: Reads, carts: Table) -> Result<Effects, HandlerError> {
    let mut cart: Cart<LineV2> = reads.get_item(&carts, &event.id).await?.unwrap();
    cart.lines.values_mut().for_each(|line| line.wrappings += 1);
    Ok(Effects::new().apply(carts.put(&cart)))
}

#[test]
fn version_2_finds_its_field_after_version_1_has_changed_the_cart() {
    for carts in [Table::new("carts", ["id"]), Table::new("carts", ["id"]).folding()] {
        let (of_old, of_new) = (carts.clone(), carts);
        Given::new()
            .table("carts", ["id"])
            .put("carts", json!({"id": "c", "lines": {"tea": {"quantity": 1}}}))
            .system()
            .function(move |env| env.consumer("old", of_old.clone()).on(add_in_version_1), ["Added"])
            .function(move |env| env.consumer("new", of_new.clone()).on(wrap_in_version_2), ["Wrapped"])
            .run(|shop| {
                for _ in 0..3 {
                    shop.publish(&Wrapped { id: "c".into() });
                    shop.publish(&Added { id: "c".into() });
                }
                shop.settle();
                assert_eq!(shop.item("carts", "c")["lines"], json!({"tea": {"quantity": 4, "wrappings": 3}}));
            });
    }
}
