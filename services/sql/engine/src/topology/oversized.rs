//! Fails the update of a table whose row is too large for Top-N, `MIN` and `MAX`.
//!
//! Those operators are behind a repartition. An update that was skipped there would leave its old row in the result, and
//! the next update would take out a row that was never added. So it fails before the repartition.

use highwater_streams_engine::Table;

use super::{Key, Row};
use crate::observer::StepObserver;

/// A record of Streams has at most 1,000,000 bytes, and an update has a group, an old row and a new one. Stored state
/// depends on this limit.
const ROW_BYTES_MAX: usize = 320_000;

/// Fails for a new row above the limit. An old one, which an earlier release has left out, is not taken out.
pub(super) fn without_oversized(
    table: &Table<Key, Row>,
    observer: StepObserver,
    bytes_of: impl Fn(&Row) -> usize + Clone + Send + Sync + 'static,
) -> Table<Key, Row> {
    let bytes_of_new = bytes_of.clone();
    let checked = table.checked(move |row| {
        let bytes = bytes_of_new(row);
        if bytes > ROW_BYTES_MAX {
            observer.fail(&format_args!(
                "the row needs {bytes} bytes, and Top-N, MIN and MAX of a table take {ROW_BYTES_MAX}; select smaller \
                 columns"
            ));
        }
    });
    checked.filter(move |_, row| bytes_of(row) <= ROW_BYTES_MAX)
}
