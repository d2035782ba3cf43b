//! The recipes of docs/how-to/large-jobs.md.

mod import;
mod pages;
#[rustfmt::skip] // It has the format of the catalog.
#[path = "../../../examples/catalog/src/product.rs"]
mod product;
mod reference;
