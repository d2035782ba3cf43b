//! The Rust examples of all Markdown pages, of which all compile and some run.
#![allow(dead_code, unreachable_pub, reason = "the code is written as the reader's project has it")]

/// Declares modules with the catalog's code. They use the `product` and the `select` beside them.
macro_rules! from_catalog {
    ($($name:ident),*) => {$(
        pub mod $name {
            include!(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/catalog/src/", stringify!($name), ".rs"));
        }
    )*};
}

mod absent_rows;
mod adoption_after;
mod adoption_steps;
mod busy_items;
mod calls;
mod changes;
mod conditions;
mod consumer;
mod digest;
mod effects;
mod formats;
mod how_to;
mod kit;
mod large_jobs;
mod late_events;
mod ledger;
mod limits_of_guards;
mod lists;
mod login;
mod money;
mod nested;
mod opentelemetry;
#[rustfmt::skip] // It has the default format, as in the reader's project.
#[path = "../../templates/starter/src/lib.rs"]
mod orders;
mod other_items;
mod prices;
mod producer;
mod read_model;
mod readme;
mod reads;
mod recipes;
mod requests;
mod required_items;
mod routes;
mod saga;
mod signed_calls;
mod slack;
mod tables;
mod timers;
mod unique;
mod upsert;
mod webhook;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the files with this extension below `folder`, without hidden, generated and linked folders.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in folder.read_dir().unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name().into_string().unwrap());
        if name.starts_with('.') || ["target", "node_modules", "build", "cdk.out"].contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found
}

fn indent(text: &str, levels: usize) -> String {
    let indent = |line: &str| {
        if line.is_empty() { "\n".to_owned() } else { "    ".repeat(levels) + line + "\n" }
    };
    text.lines().map(indent).collect()
}

#[test]
fn every_rust_example_is_part_of_this_test() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |file: &PathBuf| fs::read_to_string(file).unwrap();
    let root = tests.join("..");
    let mut sources = files(&tests.join("docs"), "rs");
    // The test of the starter compiles and runs these.
    sources.extend(["src/lib.rs", "tests/orders.rs"].map(|file| root.join("templates/starter").join(file)));
    sources.extend(files(&root.join("examples/tickets/tests/manual"), "rs"));
    sources.extend(files(&root.join("examples/catalog/src"), "rs"));
    sources.push(tests.join("support/examples/readme.rs"));
    let sources: String = sources.iter().map(read).collect();
    let pages = files(&root, "md");
    assert!(pages.iter().any(|page| page.ends_with("docs/how-to/consumer.md")));
    // `make tutorial` compiles and runs the tutorial from its pages.
    for page in pages.iter().filter(|page| !page.starts_with(root.join("docs/tutorial"))) {
        for block in read(page).split("\n```rust").skip(1) {
            let (_, code) = block.split_once('\n').unwrap();
            let (code, _) = code.split_once("\n```").unwrap();
            let is_here = (0..4).any(|levels| sources.contains(&indent(code, levels)));
            assert!(is_here, "{} has an example that is not in tests/docs:\n{code}", page.display());
        }
    }
}

/// These calls usually convert a row from a `Value`, which rounds a decimal, and guards every attribute of the row.
#[test]
fn no_sample_that_uses_reads_calls_deserialize_or_from_value() {
    // The import converts the rows of its file, which are not stored yet.
    const OF_THE_FILE: [&str; 2] = ["Row::deserialize(file_row)", "Product::deserialize(file_row)"];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for file in [files(&root, "md"), files(&root.join("examples/catalog/src"), "rs")].concat() {
        let text = fs::read_to_string(&file).unwrap();
        let samples = match file.extension().unwrap().to_str() {
            Some("md") => text.split("```rust").skip(1).filter_map(|rest| rest.split("```").next()).collect(),
            _ => vec![text.as_str()],
        };
        for sample in samples.into_iter().filter(|sample| sample.contains("reads.")) {
            let sample = OF_THE_FILE.iter().fold(sample.to_owned(), |sample, call| sample.replace(call, ""));
            let converts = ["::deserialize(", "from_value"].iter().any(|call| sample.contains(call));
            assert!(!converts, "{} must read the row into its struct:\n{sample}", file.display());
        }
    }
}
