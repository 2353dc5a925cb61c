//! Tumbling and hopping windows by the wall clock of a time zone.
//!
//! A *boundary* is a local time that is a multiple of the advance. It takes effect at the first instant at which the
//! clock has reached it. So a repeated hour lengthens its windows, and a skipped hour shortens them. Of the windows
//! that would start at one instant, only the last exists.

use highwater_calendar_zoned::{instant_us, time_zone, wall_clock_ms};
use highwater_sql_syntax::ast::Shape;
use highwater_sql_syntax::{Error, Result, fail};
use jiff::tz::TimeZone;

const HOUR_MS: i64 = 3_600_000;
/// 1,000 years. With it, every bound fits into microseconds.
const SIZE_MS_MAX: i64 = 365_000 * 24 * HOUR_MS;

/// The bounds of windows in a time zone, in milliseconds since the Unix epoch. No window starts before that epoch.
pub struct ZonedWindows {
    zone: TimeZone,
    size: i64,
    advance: i64,
}

impl ZonedWindows {
    /// The windows of a shape.
    ///
    /// # Errors
    /// The zone is unknown, or the windows are not of whole hours.
    pub fn new(shape: Shape, zone: &str) -> Result<Self> {
        let Shape::Hopping { size, advance } = shape else { fail!("a session has no TIME ZONE") };
        if size % HOUR_MS != 0 || advance % HOUR_MS != 0 || !(1..=size).contains(&advance) || size > SIZE_MS_MAX {
            fail!("with a TIME ZONE, the size and the advance of windows must be whole hours");
        }
        Ok(Self { zone: time_zone(zone).map_err(Error::new)?, size, advance })
    }

    /// The starts of the windows that contain a time, in ascending order.
    pub fn starts(&self, time: i64) -> Vec<i64> {
        let mut starts = Vec::new();
        let mut boundary = self.last_boundary(time);
        while self.instant(boundary + self.size) > time {
            starts.push(self.instant(boundary).max(0));
            boundary -= self.advance;
        }
        starts.dedup();
        starts.reverse();
        starts
    }

    /// The end of the window with this start.
    pub fn end(&self, start: i64) -> i64 {
        self.instant(self.last_boundary(start) + self.size)
    }

    fn last_boundary(&self, time: i64) -> i64 {
        let mut boundary = wall_clock_ms(time, &self.zone).div_euclid(self.advance) * self.advance;
        // The clock may have been set back behind a boundary.
        while self.instant(boundary + self.advance) <= time {
            boundary += self.advance;
        }
        // Every zone becomes UTC at the end of the year 9999.
        while self.instant(boundary) > time {
            boundary -= self.advance;
        }
        boundary
    }

    /// The first instant at which the clock shows at least `local`.
    fn instant(&self, local: i64) -> i64 {
        let mut last = instant_us(local * 1000, &self.zone) / 1000;

        // A skipped time has been moved forward by the length of its gap, and the transition lies in between.
        let mut first = last - (wall_clock_ms(last, &self.zone) - local);
        while first < last {
            let middle = first + (last - first) / 2;
            if wall_clock_ms(middle, &self.zone) < local {
                first = middle + 1;
            } else {
                last = middle;
            }
        }
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_last_timestamps_of_streams_have_a_window() {
        let last_days = (0..100).map(|hours| 253_402_300_799_999 - hours * HOUR_MS);
        for time in last_days.chain([0]) {
            for (zone, size) in
                [("Pacific/Kiritimati", HOUR_MS), ("America/Adak", HOUR_MS), ("Asia/Tokyo", SIZE_MS_MAX)]
            {
                let starts = ZonedWindows::new(Shape::Hopping { size, advance: size }, zone).unwrap().starts(time);
                assert!(matches!(starts[..], [start] if (0..=time).contains(&start)), "{zone} at {time}: {starts:?}");
            }
        }
    }

    #[test]
    fn tumbling_windows_are_adjacent_across_every_kind_of_transition() {
        // In 2011 these zones have skipped a midnight, half an hour, two hours and a whole day.
        let year = 1_293_840_000_000..1_325_500_000_000;
        for zone in ["America/Sao_Paulo", "Australia/Lord_Howe", "Antarctica/Troll", "Pacific/Apia"] {
            for size in [HOUR_MS, 24 * HOUR_MS] {
                let windows = ZonedWindows::new(Shape::Hopping { size, advance: size }, zone).unwrap();
                let mut start = windows.end(year.start);
                while start < year.end {
                    let end = windows.end(start);
                    for time in [start, start.midpoint(end), end - 1] {
                        assert_eq!(windows.starts(time), [start], "{zone} at {time}");
                    }
                    start = end;
                }
            }
        }
    }
}
