//! Reads what the system has written to CloudWatch: its logs and its metrics.

pub(crate) mod logs;
pub(crate) mod metrics;
