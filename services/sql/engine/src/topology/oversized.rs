//! Keeps the rows of a table that are too large to rank away from Top-N, `MIN` and `MAX`.
//!
//! Those operators are behind a repartition. An update that failed there would leave its old row in the result, and
//! the next update would take out a row that was never added. A filter decides alike when a row comes and when it goes.

use highwater_streams_engine::{DropReason, Table};

use super::{Key, Row};
use crate::observer::{Stage, StepObserver};

/// A record of Streams has at most 1,000,000 bytes, and an update has a group, an old row and a new one. Stored state
/// depends on this limit.
const ROW_BYTES_MAX: usize = 320_000;

/// Treats each row above the limit as deleted, and reports it.
pub(super) fn without_oversized(
    table: &Table<Key, Row>,
    observer: StepObserver,
    bytes_of: impl Fn(&Row) -> usize + Clone + Send + Sync + 'static,
) -> Table<Key, Row> {
    // The function of `filter` also gets old rows, so the dropped ones are counted on a branch.
    let bytes_of_new = bytes_of.clone();
    _ = table.to_stream().peek(move |_, row| {
        if let Some(bytes) = row.as_ref().map(&bytes_of_new).filter(|bytes| *bytes > ROW_BYTES_MAX) {
            let message =
                format_args!("a row of {bytes} bytes is left out: Top-N, MIN and MAX of a table take {ROW_BYTES_MAX}");
            observer.report(Stage::Processing, &message);
            observer.count_dropped(DropReason::Failed);
        }
    });
    table.filter(move |_, row| bytes_of(row) <= ROW_BYTES_MAX)
}
