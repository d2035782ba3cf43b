//! The recipes of docs/how-to/large-jobs.md and examples/catalog/import.md.

mod import;
mod pages;
mod reference;
from_catalog!(product, select);
