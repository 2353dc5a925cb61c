//! Converts between dates and days since the Unix epoch.
//!
//! The arithmetic uses years that start in March. The leap day is then the last of its year, so each month starts on
//! the same day of every year.

/// 1582-10-15, in days since the Unix epoch.
pub(crate) const GREGORIAN_START: i64 = -141_427;

/// The days from 0000-03-01 to the Unix epoch, in each calendar.
const GREGORIAN_EPOCH: i64 = 719_468;
const JULIAN_EPOCH: i64 = 719_470;

/// The days of 400 years, after which each calendar repeats.
const GREGORIAN_CYCLE_DAYS: i64 = 146_097;
const JULIAN_CYCLE_DAYS: i64 = 146_100;
const FOUR_YEARS_DAYS: i64 = 1461;

/// The rules for leap years.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Calendar {
    /// Gregorian for all years, as in ISO 8601, the databases and Joda-Time.
    Gregorian,
    /// Gregorian since 1582-10-15 and Julian before, as in `java.util.Date`.
    Hybrid,
}

/// A day in some [`Calendar`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date {
    /// The year, where 0 is 1 BC.
    pub year: i64,
    /// The month, from 1.
    pub month: i64,
    /// The day of the month, from 1.
    pub day: i64,
}

impl Calendar {
    /// The date that is `days` after the Unix epoch.
    pub fn date(self, days: i64) -> Date {
        let (cycle_days, epoch) = if self.is_julian_on(days) {
            (JULIAN_CYCLE_DAYS, JULIAN_EPOCH)
        } else {
            (GREGORIAN_CYCLE_DAYS, GREGORIAN_EPOCH)
        };

        // Without the whole cycles, the rest is positive and too small to overflow.
        let cycles = days.div_euclid(cycle_days);
        let (centuries, day_of_century) = split_periods(days.rem_euclid(cycle_days) + epoch, cycle_days);
        let (years, day_of_year) = split_periods(day_of_century, FOUR_YEARS_DAYS);
        let year = 400 * cycles + 100 * centuries + years;

        // The inverse of `month_start`.
        let months_since_march = (5 * day_of_year + 2) / 153;
        let day = day_of_year - month_start(months_since_march) + 1;
        if months_since_march < 10 {
            Date { year, month: months_since_march + 3, day }
        } else {
            Date { year: year + 1, month: months_since_march - 9, day }
        }
    }

    /// The days from the Unix epoch to `date`, if the calendar has that date. Its fields must fit 48 bits.
    pub fn days(self, date: Date) -> Option<i64> {
        let days = self.lenient_days(date);
        (self.date(days) == date).then_some(days)
    }

    /// Like [`days`](Self::days), but a month or a day beyond its range carries over: February 30 is in March.
    pub fn lenient_days(self, date: Date) -> i64 {
        let year = date.year + (date.month - 3).div_euclid(12);
        let months_since_march = (date.month - 3).rem_euclid(12);
        let since_year_zero = 365 * year + year.div_euclid(4) + month_start(months_since_march) + date.day - 1;

        let skipped_leap_days = year.div_euclid(100) - year.div_euclid(400);
        let gregorian = since_year_zero - skipped_leap_days - GREGORIAN_EPOCH;
        if self.is_julian_on(gregorian) { since_year_zero - JULIAN_EPOCH } else { gregorian }
    }

    /// The position in its year, from 1, of the day that is `days` after the Unix epoch.
    pub fn day_of_year(self, days: i64) -> i64 {
        let new_year = Date { month: 1, day: 1, ..self.date(days) };
        days - self.lenient_days(new_year) + 1
    }

    fn is_julian_on(self, days: i64) -> bool {
        self == Self::Hybrid && days < GREGORIAN_START
    }
}

/// The day of the week that is `days` after the Unix epoch. 0 is Sunday.
pub fn weekday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// The number that a year has before or after Christ: the year 0 is 1 BC.
pub fn year_of_era(year: i64) -> i64 {
    if year > 0 { year } else { 1 - year }
}

/// Splits `days` into whole periods and the remaining days. Of four periods, only the last may be a day longer.
fn split_periods(days: i64, four_periods_days: i64) -> (i64, i64) {
    let quarter_days = 4 * days + 3;
    (quarter_days / four_periods_days, quarter_days % four_periods_days / 4)
}

/// The days from March 1 to the start of a month. The lengths repeat after five months, which have 153 days.
fn month_start(months_since_march: i64) -> i64 {
    (153 * months_since_march + 2) / 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_round_trip_across_the_year_zero_and_the_reform() {
        for calendar in [Calendar::Gregorian, Calendar::Hybrid] {
            for days in (-900_000..200_000).step_by(11) {
                assert_eq!(calendar.days(calendar.date(days)), Some(days), "{calendar:?}");
            }
        }
    }

    #[test]
    fn the_calendars_differ_only_before_the_reform() {
        for ([year, month, day], gregorian, hybrid) in [
            ([1970, 1, 1], Some(0), Some(0)),
            ([2000, 2, 29], Some(11_016), Some(11_016)),
            ([1900, 2, 29], None, None),
            ([2000, 13, 1], None, None),
            ([1582, 10, 14], Some(GREGORIAN_START - 1), None),
            ([1500, 2, 29], None, Some(-171_596)),
        ] {
            let date = Date { year, month, day };
            assert_eq!(Calendar::Gregorian.days(date), gregorian, "{date:?}");
            assert_eq!(Calendar::Hybrid.days(date), hybrid, "{date:?}");
        }
    }

    #[test]
    fn every_number_of_days_has_a_date() {
        assert_eq!(Calendar::Gregorian.date(i64::MAX).year, 25_252_734_927_768_524);
        assert_eq!(Calendar::Gregorian.date(i64::MIN).year, -25_252_734_927_764_585);
    }
}
