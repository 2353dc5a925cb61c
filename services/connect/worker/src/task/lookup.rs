//! Tells a sink about the partitions of its topics, whichever tasks have them.

use std::rc::Rc;

use highwater_client_machine::admin::offsets;
use highwater_connect_api::repair::COLUMNS_HEADER;
use highwater_connect_api::{OffsetRanges, Pending, Result, TopicLookup};
use highwater_wire::{Isolation, records};

use super::Run;
use super::rewritten::Cursor;
use crate::admin::Admin;

pub(super) struct Lookup {
    pub run: Rc<Run>,
    pub admin: Admin,
}

impl TopicLookup for Lookup {
    fn partition_count<'a>(&'a self, topic: &'a str) -> Pending<'a, Result<usize>> {
        Box::pin(async move { Ok(self.admin.existing_layout(topic).await?.partitions) })
    }

    fn offsets_before<'a>(&'a self, topic: &'a str, timestamp: i64) -> Pending<'a, Result<OffsetRanges>> {
        Box::pin(async move {
            let layout = self.admin.existing_layout(topic).await?;
            let list =
                async |timestamp| self.admin.list_offsets(topic, layout, timestamp, Isolation::ReadUncommitted).await;
            let starts = list(offsets::EARLIEST).await?;
            // A record that arrives after the search is newer, so the ends are listed first.
            let ends = list(offsets::LATEST).await?;
            let found = list(timestamp).await?;

            let mut ranges = OffsetRanges::new();
            for (partition, start) in starts {
                let end = if found[&partition] < 0 { ends[&partition] } else { found[&partition] };
                ranges.insert(partition, start..end);
            }
            Ok(ranges)
        })
    }

    fn has_row<'a>(&'a self, ranges: &'a OffsetRanges, accepts: &'a dyn Fn(&str) -> bool) -> Pending<'a, Result<bool>> {
        Box::pin(async move {
            for (partition, range) in ranges {
                let index = usize::try_from(partition.index.0).unwrap_or_default();
                let mut cursor = Cursor::new(vec![range.start; index + 1]);
                let ends = [(partition.clone(), range.end)].into();
                while let Some((_, records)) = cursor.next(&self.run, &ends).await? {
                    if records.iter().filter_map(columns_of_row).any(accepts) {
                        return Ok(true);
                    }
                }
            }
            Ok(false)
        })
    }
}

/// `None` for a tombstone, a truncation, and a record that is not from a captured table.
fn columns_of_row(record: &records::Record) -> Option<&str> {
    let (_, value) = record.headers.iter().find(|(name, _)| name == COLUMNS_HEADER)?;
    let is_row = record.key.is_some() && record.value.is_some();
    str::from_utf8(value.as_deref().filter(|_| is_row)?).ok()
}
