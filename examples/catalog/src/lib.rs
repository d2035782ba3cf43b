//! A product catalog with two copies of its data: a read model, and an external search index.

mod browse;
mod document;
mod edit;
pub mod events;
pub mod product;
mod publish;
mod read;
mod search;
mod select;
mod snapshot;
mod view;

pub use {browse::browse, edit::edit, search::search, snapshot::snapshot, view::view};
