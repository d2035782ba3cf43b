//! Counts the messages in quarantine.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};

use super::figures::MAX_COUNTED;
use crate::aws::Aws;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;
use crate::tables::quarantined;

/// Messages of each owner that are counted in a quarantine that is too large to scan.
const MAX_OF_OWNER: usize = 200;

#[derive(Default)]
pub(super) struct Counted {
    /// By owner and reason.
    pub(super) messages: BTreeMap<String, BTreeMap<String, usize>>,
    pub(super) has_more: bool,
    /// The owners whose counts are exact, although the quarantine has more.
    pub(super) exact_owners: BTreeSet<String>,
}

pub(super) async fn read(aws: &Aws, system: &System) -> Result<Counted, Failure> {
    let mut all = count(aws, system, None, MAX_COUNTED).await?;
    if !all.has_more {
        return Ok(all);
    }

    // One owner can fill the whole scan, and the others must not look healthy for that.
    let owners: BTreeSet<&str> = system.functions.iter().map(Function::owner).collect();
    let counts = stream::iter(&owners).map(|owner| count(aws, system, Some(owner), MAX_OF_OWNER));
    let counts: Vec<Counted> = counts.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    for (owner, own) in owners.into_iter().zip(counts) {
        if own.of(owner) >= all.of(owner) {
            all.exact_owners.extend((!own.has_more).then(|| owner.to_owned()));
            all.messages.extend(own.messages);
        }
    }
    Ok(all)
}

async fn count(aws: &Aws, system: &System, owner: Option<&str>, max_rows: usize) -> Result<Counted, Failure> {
    let mut counted = Counted::default();
    let read = quarantined::read(aws, system, owner, max_rows, |_, entry| {
        let reason = entry.reason.map(|reason| reason.to_string()).unwrap_or_default();
        *counted.messages.entry(entry.owner).or_default().entry(reason).or_default() += 1;
    });
    counted.has_more = !read.await?;
    Ok(counted)
}

impl Counted {
    fn of(&self, owner: &str) -> usize {
        self.messages.get(owner).into_iter().flat_map(BTreeMap::values).sum()
    }
}
