//! Timestamp columns without a time zone, on a server whose default zone is not `db.timezone`.
//!
//! The server fills such a column from its own wall clock. If that is behind the clock of `db.timezone`, every row seems
//! to be hours old, and the reader would pass open transactions. So the bound follows the server's clock, unless the
//! column has values between the two clocks, which the server's cannot have produced.
//!
//! The bound is the timestamp below which a poll reads rows, in microseconds since the epoch.

use highwater_calendar::sql::{HOUR_US, SECOND_US};
use highwater_calendar_zoned::wall_clock_us;
use highwater_connect_api::{Result, WarningKind, Warnings};
use jiff::tz::TimeZone;

use crate::database::Connection;

/// How far a value may be ahead of the clock that it was read from, in seconds.
const SKEW_SECONDS_MAX: i64 = 60;

/// A timestamp without a time zone by which an input is read.
pub struct LocalColumn<'a> {
    pub expression: &'a str,
    pub relation: &'a str,
    pub topic: &'a str,
    /// `db.timezone`.
    pub zone: &'a TimeZone,
}

impl LocalColumn<'_> {
    /// Moves a bound back by as much as the column's clock is behind that of `db.timezone`.
    pub async fn safe_bound(&self, bound: i64, connection: &mut Connection, warnings: &Warnings) -> Result<i64> {
        let offset_at = |instant| (wall_clock_us(instant, self.zone) - instant) / SECOND_US;
        // Each zone's UTC offset is sampled twice, since a daylight saving transition may be near.
        let configured = offset_at(bound).min(offset_at(bound + 2 * HOUR_US));
        let mut offsets = connection.default_zone_offsets().await?;
        offsets.sort_unstable();
        let [least, greatest] = offsets;
        if offsets.contains(&configured) {
            return Ok(bound);
        }

        if least < configured {
            let is_ahead_of_server = self.has_values_between(greatest, configured, connection).await?;
            return Ok(if is_ahead_of_server { bound } else { bound - (configured - least) * SECOND_US });
        }

        if self.has_values_between(configured, greatest, connection).await? {
            let message = format!(
                "rows for {} are read {} minutes late, because their timestamps are in the future. Set db.timezone to \
                 the server's time zone.",
                self.topic,
                (greatest - configured) / 60
            );
            warnings.raise(WarningKind::StalledInput, self.topic, message);
        } else {
            warnings.clear(WarningKind::StalledInput, self.topic);
        }
        Ok(bound)
    }

    /// Whether a value lies between the present times of two zones, which are given as offsets in seconds.
    async fn has_values_between(&self, west: i64, east: i64, connection: &mut Connection) -> Result<bool> {
        let Self { expression, relation, .. } = self;
        let clock = |offset| format!("LOCALTIMESTAMP + INTERVAL '{}' SECOND", offset + SKEW_SECONDS_MAX);
        let query = format!("SELECT 1 FROM {relation} WHERE {expression} BETWEEN {} AND {}", clock(west), clock(east));
        connection.exists(&query).await
    }
}
