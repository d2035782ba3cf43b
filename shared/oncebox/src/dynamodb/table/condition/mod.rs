//! The conditions of a write: how DynamoDB compares a value, and which comparisons cannot be meant.

pub(super) mod comparison;
pub(super) mod ordering;
