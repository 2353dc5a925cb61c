//! Resolves as `DateTimeFormatter` does by default: every field is in its range, and agrees with the others, and 24:00 is
//! the start of the next day. But a day that its month lacks, or a week that its year lacks, is an error.
//! Java would take the last one, which alters the value.

use highwater_calendar::{Calendar, DAY_MS, Date};

use super::{DEFAULT_YEAR, milliseconds};
use crate::date_format::field::Field::{self, *};
use crate::date_format::field::{EPOCH_JULIAN_DAY, Fields, HOUR_MS, Local, MILLISECOND_NS, week_start};
use crate::date_format::named_zone::NamedZone;
use crate::date_format::offset::OffsetStyle;
use crate::date_format::{DateFormat, Dialect, Flaw};

/// Far enough from the limits of 64 bits that no sum overflows, and beyond every instant.
const MAGNITUDE_MAX: i64 = 1 << 40;
const DATE_FIELDS: [Field; 12] = [
    Era,
    Year,
    YearOfEra,
    WeekYear,
    Quarter,
    Month,
    WeekOfYear,
    WeekOfMonth,
    Day,
    DayOfYear,
    ModifiedJulianDay,
    Weekday,
];
const TIME_FIELDS: [Field; 10] = [
    HalfDay,
    Hour,
    ClockHour,
    HourOfHalfDay,
    ClockHourOfHalfDay,
    Minute,
    Second,
    Nanosecond,
    MillisecondOfDay,
    NanosecondOfDay,
];

pub(in crate::date_format) fn resolve(format: &DateFormat, mut fields: Fields) -> Option<i64> {
    // A stored pattern may lack a field itself, and then keeps its meaning.
    if missing(&fields).is_some() && missing(&format.fields()).is_none() {
        return None;
    }
    if !DATE_FIELDS.into_iter().chain(TIME_FIELDS).all(|field| is_in_range(&fields, field)) {
        return None;
    }

    let days = resolve_date(&mut fields)?;
    let time_ms = resolve_time(&mut fields)?;
    let offset_s = match fields.offset_s {
        Some(offset_s) => Some(offset_s).filter(|offset_s| offset_s.abs() <= OffsetStyle::SECONDS_MAX)?,
        None => {
            let named = fields.zone.map(NamedZone::from);
            let local_ms = days.saturating_mul(DAY_MS).saturating_add(time_ms);
            named.as_ref().unwrap_or(&format.zone).offset_at_local_s(local_ms, format.dialect)
        }
    };
    milliseconds(days, time_ms - offset_s * 1000)
}

/// What is missing, if some of the fields mean nothing without another.
pub(in crate::date_format) fn missing(fields: &Fields) -> Option<Flaw> {
    let has_any = |wanted: &[Field]| wanted.iter().any(|field| fields.has(*field));
    let has_hour = has_any(&[Hour, ClockHour, MillisecondOfDay, NanosecondOfDay]);
    if !has_hour && fields.has(HalfDay) != has_any(&[HourOfHalfDay, ClockHourOfHalfDay]) {
        return Some(Flaw::HalfDay);
    }
    (has_any(&[WeekYear, WeekOfYear, WeekOfMonth, Quarter]) && !has_full_date(fields)).then_some(Flaw::PartialDate)
}

fn has_full_date(fields: &Fields) -> bool {
    let has_all = |wanted: &[Field]| wanted.iter().all(|field| fields.has(*field));
    let has_day = has_all(&[Month, Day]) || fields.has(DayOfYear) || has_all(&[Month, WeekOfMonth, Weekday]);
    let has_year = fields.has(Year) || fields.has(YearOfEra);
    fields.has(ModifiedJulianDay) || if has_year { has_day } else { has_all(&[WeekYear, WeekOfYear, Weekday]) }
}

fn is_in_range(fields: &Fields, field: Field) -> bool {
    let lowest = if field == YearOfEra { 1 } else { -MAGNITUDE_MAX };
    fields.get(field).is_none_or(|value| field.range().unwrap_or(lowest..=MAGNITUDE_MAX).contains(&value))
}

/// The days since the Unix epoch.
fn resolve_date(fields: &mut Fields) -> Option<i64> {
    let is_full = has_full_date(fields);
    if let Some(year) = fields.take(YearOfEra) {
        let is_after_christ = fields.take(Era).map_or(fields.get(Year).is_none_or(|year| year > 0), |era| era == 1);
        fields.agree(Year, if is_after_christ { year } else { 1 - year })?;
    }
    if !is_full {
        return partial_date(fields);
    }

    // The first way that the text has takes its fields, and those that are left must agree with its result.
    let days = take_date(fields)?;
    let local = Local::new(Dialect::DateTimeFormatter, days, 0);
    DATE_FIELDS
        .into_iter()
        .all(|field| fields.get(field).is_none_or(|value| value == local.value(field)))
        .then_some(days)
}

fn take_date(fields: &mut Fields) -> Option<i64> {
    if let Some([year, month, day]) = take_all(fields, [Year, Month, Day]) {
        Calendar::Gregorian.days(Date { year, month, day })
    } else if let Some([year, day]) = take_all(fields, [Year, DayOfYear]) {
        day_of_year(year, day)
    } else if let Some(day) = fields.take(ModifiedJulianDay) {
        Some(day - EPOCH_JULIAN_DAY)
    } else if let Some([year, week, weekday]) = take_all(fields, [WeekYear, WeekOfYear, Weekday]) {
        let last_week = week_start(first_day(year + 1, 1)) - 7;
        let start = week_start(first_day(year, 1)) + 7 * (week - 1);
        (start <= last_week).then_some(start + weekday - 1)
    } else {
        let [year, month, week, weekday] = take_all(fields, [Year, Month, WeekOfMonth, Weekday])?;
        Some(week_start(first_day(year, month)) + 7 * (week - 1) + weekday - 1)
    }
}

/// Java has no date for these fields. A day of the week cannot be checked without one.
fn partial_date(fields: &Fields) -> Option<i64> {
    let year = fields.get(Year).or(fields.get(WeekYear)).unwrap_or(DEFAULT_YEAR);
    let month = fields.get(Month);
    let day = fields.get(Day);
    let Some(position) = fields.get(DayOfYear) else {
        return Calendar::Gregorian.days(Date { year, month: month.unwrap_or(1), day: day.unwrap_or(1) });
    };

    let days = day_of_year(year, position)?;
    let date = Calendar::Gregorian.date(days);
    (month.unwrap_or(date.month) == date.month && day.unwrap_or(date.day) == date.day).then_some(days)
}

/// The milliseconds since the start of the day.
fn resolve_time(fields: &mut Fields) -> Option<i64> {
    if let Some(hour) = fields.take(ClockHour) {
        fields.agree(Hour, hour % 24)?;
    }
    let written_hour = fields.take(ClockHourOfHalfDay);
    if let Some(hour) = written_hour {
        fields.agree(HourOfHalfDay, hour % 12)?;
    }
    if let Some([half, hour]) = take_all(fields, [HalfDay, HourOfHalfDay]) {
        fields.agree(Hour, 12 * half + hour)?;
    }
    split_time_of_day(fields)?;

    // Only with a stored pattern can an hour of `h` be all that there is.
    let hour = fields.get(Hour).or(written_hour).or(fields.get(HourOfHalfDay)).unwrap_or(0);
    let [minute, second, nanosecond] = [Minute, Second, Nanosecond].map(|field| fields.get(field).unwrap_or(0));
    let time_ms = hour * HOUR_MS + (minute * 60 + second) * 1000 + nanosecond / MILLISECOND_NS;

    let is_in_day = hour < 24 || [minute, second, nanosecond] == [0; 3];
    let is_in_half = fields.get(HalfDay).is_none_or(|half| half == hour % 24 / 12);
    let has_same_hour = fields.get(HourOfHalfDay).is_none_or(|in_half| in_half == hour % 12);
    (is_in_day && is_in_half && has_same_hour).then_some(time_ms)
}

/// Replaces the milliseconds and nanoseconds of the day by the hour and the smaller fields.
fn split_time_of_day(fields: &mut Fields) -> Option<()> {
    if let Some(time_ns) = fields.take(NanosecondOfDay) {
        fields.agree(MillisecondOfDay, time_ns / MILLISECOND_NS)?;
        fields.agree(Nanosecond, time_ns % (1000 * MILLISECOND_NS))?;
    }
    let Some(time_ms) = fields.take(MillisecondOfDay) else { return Some(()) };

    let local = Local::new(Dialect::DateTimeFormatter, 0, time_ms);
    for field in [Hour, Minute, Second] {
        fields.agree(field, local.value(field))?;
    }
    let below_ms = fields.get(Nanosecond).unwrap_or(0) % MILLISECOND_NS;
    fields.agree(Nanosecond, local.value(Nanosecond) + below_ms)
}

/// Removes the fields and returns their values, if all are there.
fn take_all<const N: usize>(fields: &mut Fields, wanted: [Field; N]) -> Option<[i64; N]> {
    if !wanted.iter().all(|field| fields.has(*field)) {
        return None;
    }

    let mut values = [0; N];
    for (value, field) in values.iter_mut().zip(wanted) {
        *value = fields.take(field)?;
    }
    Some(values)
}

fn day_of_year(year: i64, day: i64) -> Option<i64> {
    Some(first_day(year, 1) + day - 1).filter(|days| *days < first_day(year + 1, 1))
}

fn first_day(year: i64, month: i64) -> i64 {
    Calendar::Gregorian.lenient_days(Date { year, month, day: 1 })
}
