//! The rows of a table that has keys in several partitions, if their order is not that of the record timestamps.
//!
//! Streams merges partitions by event time, so with a `TIMESTAMP` column a key's old record can come after its new one.
//! So can the deletion of a captured table's stale row. As in a plain SELECT, a record does not replace one from
//! another partition that has a greater record timestamp.
//!
//! A *change* is a row, followed by its record's partition and timestamp, and by whether it is a deletion.

use std::sync::Arc;

use highwater_sql_expr::Value;
use highwater_streams_engine::{Error, ErrorKind, Group, GroupOperator, Result, RowChange};

use super::{Changes, Key, Row};

/// The entry with the partition and timestamp of a key's last record. It outlasts a deletion.
const LAST: &[u8] = &[0];

struct LastRecords;

/// The change that a record makes.
pub(crate) fn change(row: Option<Row>, partition: i32, timestamp: i64) -> Row {
    let is_deletion = row.is_none();
    let mut change = row.unwrap_or_default();
    change.0.extend([Value::Int32(partition), Value::Int64(timestamp), Value::Boolean(is_deletion)]);
    change
}

/// The rows and deletions of those changes that no other partition has superseded.
pub(super) fn last_rows(changes: &Changes, name: &str) -> Changes {
    changes.flat_map_values(|_, change| change).process_groups(name, Arc::new(LastRecords)).to_stream()
}

impl GroupOperator<Key, Row> for LastRecords {
    fn has_expiry(&self) -> bool {
        false
    }

    fn expiry(&self, _: &Key, _: i64) -> i64 {
        i64::MAX
    }

    fn apply(
        &self,
        group: &mut Group<'_, '_>,
        key: &Key,
        _: Option<Row>,
        changes: Vec<Row>,
    ) -> Result<Vec<RowChange<Key, Row>>> {
        let mut results = Vec::new();
        for Row(change) in changes {
            let [row @ .., partition, Value::Int64(timestamp), Value::Boolean(is_deletion)] = &change[..] else {
                return Err(Error::new(ErrorKind::Record, "a change of a table is malformed"));
            };
            if let [last_partition, Value::Int64(last_timestamp)] = &group.get::<Row>(LAST)?.unwrap_or_default().0[..]
                && last_partition != partition
                && last_timestamp > timestamp
            {
                continue;
            }

            group.put(LAST, Some(&Row(vec![partition.clone(), Value::Int64(*timestamp)])))?;
            results.push(RowChange { key: key.clone(), old: None, new: (!is_deletion).then(|| Row(row.to_vec())) });
        }
        Ok(results)
    }
}
