use std::borrow::Cow;

use oncebox::event::Event;
use serde::{Deserialize, Serialize};

/// An event for tests.
#[derive(Debug, Serialize, Deserialize)]
pub struct Paid {
    /// The id of the account.
    pub account: String,
}

impl Event for Paid {
    const TYPE: &'static str = "Paid";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}
