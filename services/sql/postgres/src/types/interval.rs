//! Intervals, and their text.

use datafusion::arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;

use super::datetime::{DAY_US, SECOND_US, parse_clock, split_while, time_text};
use crate::{Error, Result, SqlState};

/// With so few fields of 64 bits, no sum overflows.
const TEXT_BYTES_MAX: usize = 256;
/// A fraction of a month is converted at this rate.
const MONTH_DAYS: f64 = 30.0;

#[derive(Clone, Copy)]
pub(crate) struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

/// The fields that have been read so far.
#[derive(Default)]
struct Sum {
    months: i128,
    days: i128,
    micros: i128,
    /// Each may be used once.
    units: Vec<Unit>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Years(i32),
    Month,
    Days(i32),
    Micros(i64),
}

impl Interval {
    /// The difference of two timestamps, in which 24 hours are a day.
    pub(super) fn of_duration(micros: i64) -> Self {
        Self { months: 0, days: (micros / DAY_US) as i32, micros: micros % DAY_US }
    }

    /// Reads PostgreSQL's own format, the SQL standard's, and that of ISO 8601 with designators.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let lower = text.trim_ascii().to_ascii_lowercase();
        let fields = lower.strip_suffix(" ago").unwrap_or(&lower);
        let sum = match lower.strip_prefix('p') {
            _ if lower.len() > TEXT_BYTES_MAX => None,
            Some(designated) => Sum::of_iso(designated),
            None => Sum::of_fields(fields.trim_start_matches(['@', ' '])),
        };
        let Some(sum) = sum.filter(|sum| !sum.units.is_empty()) else {
            let message = format_args!("invalid input syntax for type interval: \"{text}\"");
            return Err(SqlState::INVALID_DATETIME_FORMAT.error(message));
        };

        let sign = if fields.len() < lower.len() { -1 } else { 1 };
        Ok(Self {
            months: (sign * sum.months).try_into().map_err(|_| out_of_range())?,
            days: (sign * sum.days).try_into().map_err(|_| out_of_range())?,
            micros: (sign * sum.micros).try_into().map_err(|_| out_of_range())?,
        })
    }

    pub(super) fn into_scalar(self) -> Result<ScalarValue> {
        let nanos = self.micros.checked_mul(1000).ok_or_else(out_of_range)?;
        Ok(ScalarValue::new_interval_mdn(self.months, self.days, nanos))
    }

    pub(super) fn text(self) -> String {
        let mut parts = Vec::new();
        // A positive field has a sign if the one before it is negative.
        let mut plus = "";
        for (count, unit) in [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")] {
            if count != 0 {
                let sign = if count < 0 { "" } else { plus };
                parts.push(format!("{sign}{count} {unit}{}", if count == 1 { "" } else { "s" }));
                plus = if count < 0 { "+" } else { "" };
            }
        }

        if self.micros != 0 || parts.is_empty() {
            let sign = if self.micros < 0 { "-" } else { plus };
            parts.push(format!("{sign}{}", time_text(self.micros.unsigned_abs())));
        }
        parts.join(" ")
    }
}

impl From<IntervalMonthDayNano> for Interval {
    fn from(interval: IntervalMonthDayNano) -> Self {
        let rounded = interval.nanoseconds / 1000 + interval.nanoseconds % 1000 / 500;
        Self { months: interval.months, days: interval.days, micros: rounded }
    }
}

impl Sum {
    fn of_fields(mut rest: &str) -> Option<Self> {
        let mut sum = Self::default();
        while !rest.is_empty() {
            let (quantity, after) = split_while(rest, is_part_of_quantity);
            let (unit, after) = split_while(after.trim_ascii_start(), char::is_alphabetic);
            rest = after.trim_start_matches([' ', ',']);

            match unit {
                "" => sum.add_without_unit(quantity, rest)?,
                _ => sum.add(quantity, Unit::named(unit)?)?,
            }
        }
        Some(sum)
    }

    fn of_iso(text: &str) -> Option<Self> {
        let (date, time) = text.split_once('t').unwrap_or((text, ""));
        let mut sum = Self::default();
        for field in date.split_inclusive(char::is_alphabetic) {
            let (quantity, unit @ ("y" | "m" | "w" | "d")) = split_while(field, is_part_of_quantity) else {
                return None;
            };
            sum.add(quantity, if unit == "m" { Unit::Month } else { Unit::named(unit)? })?;
        }
        for field in time.split_inclusive(char::is_alphabetic) {
            let (quantity, unit @ ("h" | "m" | "s")) = split_while(field, is_part_of_quantity) else { return None };
            sum.add(quantity, Unit::named(unit)?)?;
        }
        Some(sum)
    }

    /// Adds a time, years and months such as `1-2`, the days before a time, or the seconds at the end.
    fn add_without_unit(&mut self, quantity: &str, rest: &str) -> Option<()> {
        let (sign, unsigned) = split_sign(quantity);
        if unsigned.contains(':') {
            self.micros += i128::from(sign) * i128::from(parse_clock(unsigned)??);
            return [3600, 60, 1].into_iter().try_for_each(|seconds| self.claim(Unit::Micros(seconds * SECOND_US)));
        }
        if let Some((years, months)) = unsigned.split_once('-') {
            let months = months.parse::<i128>().ok().filter(|months| (0..12).contains(months))?;
            self.months += i128::from(sign) * (i128::from(years.parse::<u32>().ok()?) * 12 + months);
            return self.claim(Unit::Month);
        }

        match split_while(rest, is_part_of_quantity) {
            ("", "") => self.add(quantity, Unit::Micros(SECOND_US)),
            (next, _) if next.contains(':') => self.add(quantity, Unit::Days(1)),
            _ => None,
        }
    }

    fn add(&mut self, quantity: &str, unit: Unit) -> Option<()> {
        quantity.parse::<f64>().ok()?;
        let (sign, unsigned) = split_sign(quantity);
        let (whole, fraction) = split_while(unsigned, |next| next != '.');
        let whole = i128::from(sign) * i128::from(format!("0{whole}").parse::<u64>().ok()?);
        let fraction = f64::from(sign) * format!("0{fraction}").parse::<f64>().ok()?;

        match unit {
            Unit::Years(years) => {
                self.months += whole * i128::from(12 * years) + round(fraction * f64::from(12 * years));
            }
            Unit::Month => {
                self.months += whole;
                self.add_days(fraction * MONTH_DAYS);
            }
            Unit::Days(days) => {
                self.days += whole * i128::from(days);
                self.add_days(fraction * f64::from(days));
            }
            Unit::Micros(micros) => self.micros += whole * i128::from(micros) + round(fraction * micros as f64),
        }
        self.claim(unit)
    }

    fn add_days(&mut self, days: f64) {
        self.days += days as i128;
        self.micros += round(days.fract() * DAY_US as f64);
    }

    fn claim(&mut self, unit: Unit) -> Option<()> {
        if self.units.contains(&unit) {
            return None;
        }
        self.units.push(unit);
        Some(())
    }
}

impl Unit {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "us" | "usec" | "usecs" | "microsecond" | "microseconds" => Self::Micros(1),
            "ms" | "msec" | "msecs" | "millisecond" | "milliseconds" => Self::Micros(1000),
            "s" | "sec" | "secs" | "second" | "seconds" => Self::Micros(SECOND_US),
            "m" | "min" | "mins" | "minute" | "minutes" => Self::Micros(60 * SECOND_US),
            "h" | "hr" | "hrs" | "hour" | "hours" => Self::Micros(3600 * SECOND_US),
            "d" | "day" | "days" => Self::Days(1),
            "w" | "week" | "weeks" => Self::Days(7),
            "mon" | "mons" | "month" | "months" => Self::Month,
            "y" | "yr" | "yrs" | "year" | "years" => Self::Years(1),
            "decade" | "decades" => Self::Years(10),
            "century" | "centuries" => Self::Years(100),
            "millennium" | "millennia" => Self::Years(1000),
            _ => return None,
        })
    }
}

fn is_part_of_quantity(next: char) -> bool {
    matches!(next, '0'..='9' | '+' | '-' | '.' | ':')
}

fn split_sign(quantity: &str) -> (i8, &str) {
    (if quantity.starts_with('-') { -1 } else { 1 }, quantity.strip_prefix(['+', '-']).unwrap_or(quantity))
}

fn round(number: f64) -> i128 {
    number.round_ties_even() as i128
}

fn out_of_range() -> Error {
    SqlState::DATETIME_FIELD_OVERFLOW.error("interval out of range")
}
