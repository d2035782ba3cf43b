//! Stored format 1, which the release 0d5e804 wrote. `UPGRADING.md#format-1` describes it for users.
//!
//! Its key of an event has no source if the id is a UUID, so its inbox rows cannot be rewritten. Nothing is migrated
//! therefore. The tables stay in use with their keys, which also lets both versions run side by side: they compete for
//! the same inbox row.
//!
//! Each instance of a function needs up to two more requests per old table for its first commits, and then logs that
//! the table has format 1. Each commit to such an inbox also needs one read.
//!
//! | Stored | Format 1 | Handled by |
//! |---|---|---|
//! | inbox, pending calls | `pk` is the event's key and `sk` the consumer | `store`, which translates requests |
//! | pending calls, quarantine, idempotent requests | other attribute names | `rows`, which renames them after a read |
//! | markers of `Insert` and `Upsert` | another event key and hash | `identity` |
//! | outbox rows, messages | nothing that matters | the normal code |

mod identity;
mod rows;
mod store;

pub(crate) use identity::{BodyHash, is_key_of, quarantine_key, row_key};
pub(crate) use rows::{StoredCall, upgrade_quarantined};
pub(crate) use store::{Mirror, detect, inbox, mirror};
