use crate::steps::{snapshot, tables};
use catalog::events::ProductSnapshot;
use oncebox_testing::{Run, System};
use serde_json::json;
use std::collections::BTreeSet;

fn with_rows(rows: usize) -> System {
    let row = |n| json!({ "sku": format!("sku-{n}"), "name": "Name" });
    let given = (0..rows).fold(tables(), |given, n| given.put("products", row(n)));
    given.system().seeds([0])
}

fn emitted_skus(run: &Run) -> BTreeSet<String> {
    let events = run.events::<ProductSnapshot>().into_iter();
    events.map(|event| event.product.sku).collect()
}

#[test]
fn a_scan_commits_each_page_before_it_reads_the_next() {
    for rows in [1_000, 10_000] {
        with_rows(rows).run(|run| {
            assert_eq!(snapshot(run)["rows"], rows);
            assert_eq!(emitted_skus(run).len(), rows);

            // A read has no actions.
            let requests = run.kit().store().calls();
            let actions: Vec<_> = requests.iter().map(|call| call.actions.len()).collect();
            assert_eq!(actions, [0, 50].repeat(rows / 50));
        });
    }
}

#[test]
fn a_scan_continues_after_pages_without_a_product() {
    with_rows(3).run(|run| {
        for n in 0..997 {
            let order = json!({ "sku": format!("order-{n}"), "kind": "order", "version": "v2" });
            run.put("products", order);
        }
        assert_eq!(snapshot(run), json!({ "after": null, "rows": 3 }));
        assert_eq!(
            Vec::from_iter(emitted_skus(run)),
            ["sku-0", "sku-1", "sku-2"]
        );
        let requests = run.kit().store().calls();
        let reads = requests
            .iter()
            .filter(|call| call.actions.is_empty())
            .count();
        assert_eq!(reads, 1000 / 50);
        assert!(
            requests.len() <= reads + 3,
            "only a page with a product needs a commit"
        );
    });
}

#[test]
fn a_scan_names_the_field_that_does_not_fit_and_quotes_neither_key_nor_value() {
    with_rows(3).run(|run| {
        let row = json!({ "sku": "secret", "name": "secret", "version": "secret" });
        run.put("products", row);
        let error = run.invoke(catalog::snapshot, json!({})).unwrap_err();
        assert!(
            error.to_string().contains("`version` must be u64"),
            "{error}"
        );
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    });
}

#[test]
fn a_scan_of_an_empty_table_ends() {
    with_rows(0).run(|run| assert_eq!(snapshot(run)["rows"], 0));
}

#[test]
fn a_scan_that_crashes_skips_no_row() {
    with_rows(210).crash_at_every_request().run(|run| {
        assert_eq!(snapshot(run)["rows"], 210);
        assert_eq!(emitted_skus(run).len(), 210);
    });
}
