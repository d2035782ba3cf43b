//! Where a table is. Two services in different accounts or Regions can give their tables the same name.

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use super::item_id::table_name;

/// The ARN of the Lambda function that this process runs. No environment variable has its account.
static FUNCTION_ARN: OnceLock<String> = OnceLock::new();

/// More bytes than the id of an account has, or the name of a Region.
const MAX_PART: usize = 32;

/// Account, Region and name of a table. The first two are empty if the process does not know them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Place(String, String, String);

/// Remembers the function's account and Region, in which DynamoDB looks for a table that is given by its name.
pub(crate) fn note_function(arn: &str) {
    FUNCTION_ARN.get_or_init(|| arn.to_owned());
}

impl Place {
    /// Returns the place of a table that is given by its name or by its ARN.
    pub(crate) fn of(table: &str) -> Self {
        let arn = if table.starts_with("arn:") { table } else { FUNCTION_ARN.get().map_or("", String::as_str) };
        let part = |position| arn.split(':').nth(position).unwrap_or_default().to_owned();
        Self(part(4), part(3), table_name(table).to_owned())
    }

    /// Returns a place that needs at least as many bytes as any that another process can state for this table.
    pub(crate) fn longest(table: &str) -> Self {
        Self("0".repeat(MAX_PART), "0".repeat(MAX_PART), table_name(table).to_owned())
    }

    /// Compares the parts that both know.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let agree = |one: &str, other: &str| one == other || one.is_empty() || other.is_empty();
        self.2 == other.2 && agree(&self.0, &other.0) && agree(&self.1, &other.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_with_the_same_name_in_another_account_or_region_is_another_table() {
        let place = |region, account, name| Place::of(&format!("arn:aws:dynamodb:{region}:{account}:table/{name}"));
        let own = place("eu-west-1", "111111111111", "timers");
        assert!(own.is_same(&place("eu-west-1", "111111111111", "timers")));
        assert!(!own.is_same(&place("eu-west-2", "111111111111", "timers")));
        assert!(!own.is_same(&place("eu-west-1", "222222222222", "timers")));
        assert!(!own.is_same(&place("eu-west-1", "111111111111", "other-timers")));
    }
}
