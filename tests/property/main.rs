//! Random cases with failures, which every run draws alike.

mod consumer;
mod relay;
