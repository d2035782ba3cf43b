//! How large a table or an index is, and how fast it may be scanned.

use std::time::Duration;

use aws_sdk_dynamodb::types::{BillingMode, TableDescription};

use crate::aws::Aws;
use crate::wording;

/// Read units a second, however many more a table can serve.
const MAX_PACE: usize = 12_000;
/// The read units a second that a new on-demand table can serve.
const NEW_TABLE_UNITS: usize = 12_000;
/// Read units a second for each segment, which reads one partition at a time. This is half of what a partition can serve.
const SEGMENT_PACE: usize = 1_500;
/// A page ends at this size, before the filter.
const PAGE_BYTES: usize = 1 << 20;
/// More rows of oncebox than fit into a page.
pub(super) const FULL_PAGE_ROWS: usize = 20_000;
/// A replay orders an aggregate within ten pages, so smaller pages would break the order of fewer than 2,000 events.
const SMALL_PAGE_ROWS: usize = 200;
/// What a read unit pays for with strong consistency. An index is read without, at half the price.
const UNIT_BYTES: usize = 4096;
/// The size of a row, if DynamoDB has not counted any yet.
const USUAL_ROW_BYTES: usize = 1024;
/// From this duration on, the operator is told the cost of a scan.
const LONG_SCAN: Duration = Duration::from_secs(2);

/// What DynamoDB says about a table. Sizes can be six hours old. The default stands for a table that was not described.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Capacity {
    pub(super) rows: usize,
    bytes: Option<usize>,
    is_index: bool,
    /// The provisioned read units, or the maximum of an on-demand table.
    max_units: Option<usize>,
    /// The warm throughput: the read units a second that its partitions can serve without being split.
    warm_units: Option<usize>,
}

impl Capacity {
    /// Returns `None` after any error, because a scan needs no permission to describe its table.
    pub(super) async fn read(aws: &Aws, table: &str, index: Option<&str>) -> Option<Self> {
        let table = aws.dynamodb.describe_table().table_name(table).send().await.ok()?.table;
        let table = table.unwrap_or_else(|| TableDescription::builder().build());
        let described = table.global_secondary_indexes().iter().find(|one| one.index_name() == index);
        let (rows, bytes, provisioned, on_demand) = match described {
            Some(one) => {
                (one.item_count, one.index_size_bytes, one.provisioned_throughput(), one.on_demand_throughput())
            }
            None => {
                (table.item_count, table.table_size_bytes, table.provisioned_throughput(), table.on_demand_throughput())
            }
        };
        let warm = match described {
            Some(one) => one.warm_throughput().and_then(|warm| warm.read_units_per_second),
            None => table.warm_throughput().and_then(|warm| warm.read_units_per_second),
        };

        // An emulator can state provisioned units for an on-demand table too.
        let mode = table.billing_mode_summary().and_then(|summary| summary.billing_mode());
        let provisioned = provisioned.filter(|_| mode != Some(&BillingMode::PayPerRequest));
        // Without a limit, DynamoDB states 0 or -1.
        let positive = |number: Option<i64>| usize::try_from(number?).ok().filter(|number| *number > 0);
        let provisioned = positive(provisioned.and_then(|units| units.read_capacity_units));
        Some(Self {
            rows: positive(rows).unwrap_or_default(),
            bytes: Some(positive(bytes).unwrap_or_default()),
            is_index: index.is_some(),
            max_units: provisioned.or(positive(on_demand.and_then(|units| units.max_read_request_units))),
            // A table can always serve what is provisioned.
            warm_units: positive(warm).or(provisioned),
        })
    }

    /// Returns whether one page had all rows when DynamoDB counted them.
    pub(super) fn is_small(self) -> bool {
        self.bytes.is_some_and(|bytes| bytes <= PAGE_BYTES)
    }

    /// Returns the read units a second. Half of what the table can serve stays with the functions.
    pub(super) fn pace(self) -> usize {
        let units = self.warm_units.unwrap_or(NEW_TABLE_UNITS).min(self.max_units.unwrap_or(usize::MAX));
        units.div_ceil(2).min(MAX_PACE)
    }

    pub(super) fn segments(self) -> i32 {
        i32::try_from(self.pace().div_ceil(SEGMENT_PACE)).unwrap_or(1)
    }

    /// Returns the rows of a page, which should not use up the capacity of several seconds at once.
    pub(super) fn page_rows(self) -> usize {
        let row_bytes = self.bytes.and_then(|bytes| bytes.checked_div(self.rows)).unwrap_or(USUAL_ROW_BYTES);
        match self.pace() * UNIT_BYTES {
            bytes if bytes >= PAGE_BYTES => FULL_PAGE_ROWS,
            bytes => bytes.div_ceil(row_bytes.max(1)).max(SMALL_PAGE_ROWS),
        }
    }

    /// Describes the cost of a whole scan, unless it is short.
    pub(super) fn cost_if_long(self) -> Option<String> {
        let units = self.bytes? / if self.is_index { 2 * UNIT_BYTES } else { UNIT_BYTES };
        let time = Duration::from_secs(u64::try_from(units / self.pace()).ok()?);
        (time >= LONG_SCAN).then(|| format!("about {units} read units, and at least {}", wording::duration(time)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INBOX: Capacity =
        Capacity { rows: 100_000_000, bytes: Some(32_768_000_000), is_index: false, max_units: None, warm_units: None };

    #[test]
    fn a_table_keeps_half_of_its_capacity() {
        for (warm_units, max_units, expected) in [
            (None, None, (6_000, 4, FULL_PAGE_ROWS)),
            (Some(12_000), None, (6_000, 4, FULL_PAGE_ROWS)),
            (Some(18_000), None, (9_000, 6, FULL_PAGE_ROWS)),
            (Some(100_000), None, (12_000, 8, FULL_PAGE_ROWS)),
            (Some(12_000), Some(40_000), (6_000, 4, FULL_PAGE_ROWS)),
            (Some(40_000), Some(40_000), (12_000, 8, FULL_PAGE_ROWS)),
            (Some(12_000), Some(4_000), (2_000, 2, FULL_PAGE_ROWS)),
            (None, Some(100), (50, 1, 627)),
            (None, Some(1), (1, 1, 200)),
        ] {
            let table = Capacity { max_units, warm_units, ..INBOX };
            assert_eq!((table.pace(), table.segments(), table.page_rows()), expected);
        }
    }

    #[test]
    fn only_a_long_scan_states_its_cost() {
        assert_eq!(INBOX.cost_if_long().unwrap(), "about 8000000 read units, and at least 22 min");
        assert_eq!(Capacity { bytes: Some(PAGE_BYTES), ..INBOX }.cost_if_long(), None);
    }
}
