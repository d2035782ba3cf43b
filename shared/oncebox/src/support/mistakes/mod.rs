//! Code that runs without an error, and is probably wrong: the kinds of such mistakes, the stop of their run, and their report.

mod kinds;
pub(crate) mod report;
mod stop;

pub(crate) use kinds::Mistake;
pub(crate) use stop::{MistakeScope, Stop};
