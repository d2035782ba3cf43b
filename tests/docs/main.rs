//! The Rust examples of the README files, docs/getting-started.md and docs/how-to, of which all compile and some run.
#![allow(dead_code, unreachable_pub, reason = "the code is written as the reader's project has it")]

mod adoption_after;
mod adoption_before;
mod calls;
mod consumer;
mod effects;
mod formats;
mod how_to;
mod opentelemetry;
#[rustfmt::skip] // It has the default format, as in the reader's project.
#[path = "../../templates/starter/src/lib.rs"]
mod orders;
mod producer;
mod readme;
mod tables;

use std::fs;
use std::path::{Path, PathBuf};

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let files = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|found| found == extension)).collect()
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
    sources.push(tests.join("examples/readme.rs"));
    let sources: String = sources.iter().map(read).collect();
    let mut pages = files(&root.join("docs/how-to"), "md");
    let others = [
        "README.md",
        "docs/getting-started.md",
        "docs/messages.md",
        "shared/oncebox/README.md",
        "shared/oncebox-testing/README.md",
    ];
    pages.extend(others.map(|page| root.join(page)));
    for page in &pages {
        for block in read(page).split("\n```rust").skip(1) {
            let (_, code) = block.split_once('\n').unwrap();
            let (code, _) = code.split_once("\n```").unwrap();
            let is_here = (0..3).any(|levels| sources.contains(&indent(code, levels)));
            assert!(is_here, "{} has an example that is not in tests/docs:\n{code}", page.display());
        }
    }
}
