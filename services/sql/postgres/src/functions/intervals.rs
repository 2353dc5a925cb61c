//! Arithmetic of intervals. Where their fields must be converted, a month has 30 days and a day 24 hours.

use datafusion::arrow::datatypes::IntervalMonthDayNano;

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US, add, out_of_range, round, seconds_to_micros};
use super::row::Row;
use super::value::Value;
use super::{Definition, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("+(interval, interval) interval", |row| row.interval(0).plus(row.interval(1)).value()),
    strict("-(interval, interval) interval", |row| row.interval(0).plus(row.interval(1).negated()).value()),
    strict("-(interval) interval", |row| row.interval(0).negated().value()),
    strict("*(interval, float8) interval", |row| row.interval(0).scaled(row.float(1), 1.0)?.value()),
    strict("*(float8, interval) interval", |row| row.interval(1).scaled(row.float(0), 1.0)?.value()),
    strict("/(interval, float8) interval", |row| row.interval(0).scaled(1.0, row.float(1))?.value()),
    strict("_sort_key(interval) scale(6)", |row| Ok(Value::Decimal(row.interval(0).span()))),
    strict("justify_days(interval) interval", |row| row.interval(0).with_whole_months().value()),
    strict("justify_hours(interval) interval", |row| row.interval(0).with_whole_days().value()),
    strict("justify_interval(interval) interval", justify),
    strict("make_interval(int4?, int4?, int4?, int4?, int4?, int4?, float8?) interval", make),
];

const MONTH_DAYS: i64 = 30;
const MICROSECOND_NS: i64 = 1000;

/// The fields are wider than Arrow's, so a sum of two cannot overflow before [`Interval::value`] checks it.
#[derive(Clone, Copy)]
pub(super) struct Interval {
    pub months: i64,
    pub days: i64,
    pub micros: i64,
}

impl Interval {
    pub fn of_micros(micros: i64) -> Self {
        Self { months: 0, days: 0, micros }
    }

    pub fn value(self) -> Result<Value<'static>> {
        Ok(Value::Interval(IntervalMonthDayNano {
            months: self.months.try_into().map_err(|_| out_of_range())?,
            days: self.days.try_into().map_err(|_| out_of_range())?,
            nanoseconds: self.micros.checked_mul(MICROSECOND_NS).ok_or_else(out_of_range)?,
        }))
    }

    /// The length in microseconds, by which intervals are compared.
    pub fn span(self) -> i128 {
        i128::from(self.months * MONTH_DAYS + self.days) * i128::from(DAY_US) + i128::from(self.micros)
    }

    pub fn negated(self) -> Self {
        Self { months: -self.months, days: -self.days, micros: -self.micros }
    }

    pub fn with_whole_days(self) -> Self {
        let span = Self { months: 0, ..self }.span();
        Self { days: (span / i128::from(DAY_US)) as i64, micros: (span % i128::from(DAY_US)) as i64, ..self }
    }

    fn with_whole_months(self) -> Self {
        let days = self.months * MONTH_DAYS + self.days;
        Self { months: days / MONTH_DAYS, days: days % MONTH_DAYS, ..self }
    }

    fn plus(self, other: Self) -> Self {
        Self { months: self.months + other.months, days: self.days + other.days, micros: self.micros + other.micros }
    }

    /// The fraction of each field goes to the next smaller one.
    fn scaled(self, factor: f64, divisor: f64) -> Result<Self> {
        const DAY_S: f64 = (DAY_US / SECOND_US) as f64;
        if divisor == 0.0 {
            return Err(SqlState::DIVISION_BY_ZERO.error("division by zero"));
        }

        let [months, days, micros] = [self.months, self.days, self.micros].map(|field| field as f64 * factor / divisor);
        let to_six_digits = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let carried_days = to_six_digits(months.fract() * MONTH_DAYS as f64);
        let carried_seconds = to_six_digits((days.fract() + carried_days.fract()) * DAY_S);
        Ok(Self {
            months: round(months.trunc())?,
            days: round(days.trunc() + carried_days.trunc() + (carried_seconds / DAY_S).trunc())?,
            micros: round(micros + (carried_seconds % DAY_S) * SECOND_US as f64)?,
        })
    }
}

impl From<IntervalMonthDayNano> for Interval {
    fn from(arrow: IntervalMonthDayNano) -> Self {
        Self { months: arrow.months.into(), days: arrow.days.into(), micros: arrow.nanoseconds / MICROSECOND_NS }
    }
}

fn justify<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let given = row.interval(0);
    let in_days = Interval { months: 0, days: given.months * MONTH_DAYS + given.days, ..given };
    in_days.with_whole_days().with_whole_months().value()
}

fn make<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let [years, months, weeks, days, hours, minutes] =
        std::array::from_fn(|position| row.optional_integer(position).unwrap_or(0));
    let seconds = if row.is_null(6) { 0.0 } else { row.float(6) };

    let micros = add(hours * HOUR_US + minutes * MINUTE_US, seconds_to_micros(seconds)?)?;
    Interval { months: years * 12 + months, days: weeks * 7 + days, micros }.value()
}
