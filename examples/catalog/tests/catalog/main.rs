//! All functions of the catalog together, without AWS.

mod api;
mod copies;
mod random;
mod released;
mod scan;
mod search_index;
mod steps;
mod untidy;

use catalog as service;

/// Returns ten tags in their sorted order.
fn tags(name: &str) -> Vec<String> {
    (0..10).map(|n| format!("{n} {name:.20}")).collect()
}
