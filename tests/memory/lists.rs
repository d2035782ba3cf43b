//! A filtered list needs memory for one page and for the rows that it keeps.

use oncebox::prelude::*;
use oncebox_testing::{ScriptedTransport, aws_config};
use serde::Deserialize;
use serde_json::{Value, json};

const ROWS_PER_PAGE: u32 = 100;

#[derive(Debug, PartialEq, Deserialize)]
struct Row {
    id: u32,
}

/// Answers scans page by page. The in-memory DynamoDB would return the whole table at once.
fn table_of(rows: u32) -> ScriptedTransport {
    let dynamodb = ScriptedTransport::default();
    dynamodb.always(move |request| {
        let request: Value = serde_json::from_slice(request.body().unwrap().as_bytes().unwrap()).unwrap();
        let start = request["ExclusiveStartKey"]["id"]["N"].as_str().map_or(0, |id| id.parse::<u32>().unwrap() + 1);
        let end = rows.min(start + ROWS_PER_PAGE);

        let row = |id| format!(r#"{{"id": {{"N": "{id}"}}, "name": {{"S": "{id:0>90}"}}}}"#);
        let items = Vec::from_iter((start..end).map(row)).join(",");
        let last = json!((end < rows).then(|| json!({ "id": { "N": (end - 1).to_string() } })));
        Response::new(200, format!(r#"{{"Items": [{items}], "LastEvaluatedKey": {last}}}"#))
    });
    dynamodb
}

/// Returns the most bytes that a scan with one match needs at a time.
fn bytes_of_scan(rows: u32) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let reads = Reads::new(oncebox::aws::database(&aws_config(table_of(rows))));
    let list = Table::new("app", ["id"]).scan().filter(move |row: Row| row.id == rows - 1);

    let scan = || assert_eq!(runtime.block_on(reads.all::<Row>(list)).unwrap(), [Row { id: rows - 1 }]);
    allocation_counter::measure(scan).bytes_max
}

#[test]
fn a_scan_with_one_match_needs_at_most_twice_the_memory_for_ten_times_the_rows() {
    let [few, many] = [2 * ROWS_PER_PAGE, 20 * ROWS_PER_PAGE].map(bytes_of_scan);
    assert!(many <= 2 * few, "{few} and {many} bytes");
}
