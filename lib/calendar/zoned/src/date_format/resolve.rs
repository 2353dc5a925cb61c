//! Makes an instant of the fields that a text has. Both resolvers return milliseconds since the Unix epoch.

pub(super) mod lenient;
pub(super) mod strict;

use highwater_calendar::DAY_MS;

/// The year of a text that has none.
const DEFAULT_YEAR: i64 = 1970;

/// The milliseconds at `time_ms` after the start of a day, if they fit 64 bits.
fn milliseconds(days: i64, time_ms: i64) -> Option<i64> {
    (i128::from(days) * i128::from(DAY_MS) + i128::from(time_ms)).try_into().ok()
}
