//! The current time, and the construction, casts and arithmetic of dates, times and timestamps.

use chrono::Datelike as _;

use super::calendar::{
    DAY_US, HOUR_US, MINUTE_US, SECOND_US, Zone, add, add_months, civil, days_to_micros, out_of_range,
    seconds_to_micros, start_of, subtract,
};
use super::intervals::Interval;
use super::row::Row;
use super::value::Value;
use super::{Definition, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("now current_timestamp statement_timestamp transaction_timestamp() timestamptz", |row| Ok(row.now().into())),
    strict("localtimestamp() timestamp", |row| Ok(local_now(row)?.into())),
    strict("current_date() date", |row| date_of(local_now(row)?)),
    strict("localtime() time", |row| time_of(local_now(row)?)),
    strict("date(date) date", |row| Ok(row.integer(0).into())),
    strict("_to_date date(timestamp) date", |row| date_of(row.integer(0))),
    strict("_to_date date(timestamptz) date", |row| date_of(local(row, 0)?)),
    strict("_to_time(timestamp) time", |row| time_of(row.integer(0))),
    strict("_to_time(timestamptz) time", |row| time_of(local(row, 0)?)),
    strict("_to_time(interval) time", |row| time_of(row.interval(0).micros)),
    strict("_to_timestamp(date) timestamp", |row| Ok(local(row, 0)?.into())),
    strict("_to_timestamp(timestamptz) timestamp", |row| Ok(local(row, 0)?.into())),
    strict("_to_timestamptz(date) timestamptz", |row| Ok(row.zone().instant(local(row, 0)?)?.into())),
    strict("_to_timestamptz(timestamp) timestamptz", |row| Ok(row.zone().instant(row.integer(0))?.into())),
    strict("_to_interval(time) interval", |row| Interval::of_micros(row.integer(0)).value()),
    strict("timezone(text, timestamptz) timestamp", |row| Ok(Zone::named(row.text(0))?.local(row.integer(1))?.into())),
    strict("timezone(text, timestamp) timestamptz", |row| {
        Ok(Zone::named(row.text(0))?.instant(row.integer(1))?.into())
    }),
    strict("timezone(interval, timestamptz) timestamp", |row| Ok(offset_zone(row)?.local(row.integer(1))?.into())),
    strict("timezone(interval, timestamp) timestamptz", |row| Ok(offset_zone(row)?.instant(row.integer(1))?.into())),
    strict("+(date, int4) date", |row| checked_date(row.integer(0) + row.integer(1))),
    strict("+(int4, date) date", |row| checked_date(row.integer(0) + row.integer(1))),
    strict("-(date, int4) date", |row| checked_date(row.integer(0) - row.integer(1))),
    strict("-(date, date) int4", |row| Ok((row.integer(0) - row.integer(1)).into())),
    strict("+(date, interval) timestamp", |row| shifted(row, 0, row.interval(1))),
    strict("+(interval, date) timestamp", |row| shifted(row, 1, row.interval(0))),
    strict("-(date, interval) timestamp", |row| shifted(row, 0, row.interval(1).negated())),
    strict("+(timestamp, interval) timestamp", |row| shifted(row, 0, row.interval(1))),
    strict("+(interval, timestamp) timestamp", |row| shifted(row, 1, row.interval(0))),
    strict("-(timestamp, interval) timestamp", |row| shifted(row, 0, row.interval(1).negated())),
    strict("+(timestamptz, interval) timestamptz", |row| shifted(row, 0, row.interval(1))),
    strict("+(interval, timestamptz) timestamptz", |row| shifted(row, 1, row.interval(0))),
    strict("-(timestamptz, interval) timestamptz", |row| shifted(row, 0, row.interval(1).negated())),
    strict("-(timestamp, timestamp) interval", difference),
    strict("-(timestamptz, timestamptz) interval", difference),
    strict("+(time, interval) time", |row| time_of(row.integer(0) + row.interval(1).micros)),
    strict("+(interval, time) time", |row| time_of(row.integer(1) + row.interval(0).micros)),
    strict("-(time, interval) time", |row| time_of(row.integer(0) - row.interval(1).micros)),
    strict("-(time, time) interval", |row| Interval::of_micros(row.integer(0) - row.integer(1)).value()),
    strict("age(timestamp, timestamp?) interval", age),
    strict("age(timestamptz, timestamptz?) interval", age),
    strict("date_bin(interval, timestamp, timestamp) timestamp", bin),
    strict("date_bin(interval, timestamptz, timestamptz) timestamptz", bin),
    strict("generate_series(timestamp, timestamp, interval) setof timestamp", series),
    strict("generate_series(timestamptz, timestamptz, interval) setof timestamptz", series),
    strict("make_date(int4, int4, int4) date", |row| date_of(make_date(row)?)),
    strict("make_time(int4, int4, float8) time", |row| Ok(make_time(row, 0)?.into())),
    strict("make_timestamp(int4, int4, int4, int4, int4, float8) timestamp", |row| Ok(make_local(row)?.into())),
    strict("make_timestamptz(int4, int4, int4, int4, int4, float8, text?) timestamptz", make_instant),
    strict("to_timestamp(float8) timestamptz", |row| Ok(seconds_to_micros(row.float(0))?.into())),
];

/// A date or a timestamp of either kind, as a local time of the session.
pub(super) fn local(row: &Row<'_>, position: usize) -> Result<i64> {
    match row.type_name(position) {
        "date" => days_to_micros(row.integer(position)),
        "timestamptz" => row.zone().local(row.integer(position)),
        _ => Ok(row.integer(position)),
    }
}

/// The session's zone if the argument is a `timestamptz`.
pub(super) fn zone_of<'a>(row: &Row<'a>, position: usize) -> Option<&'a Zone> {
    (row.type_name(position) == "timestamptz").then(|| row.zone())
}

fn local_now(row: &Row<'_>) -> Result<i64> {
    row.zone().local(row.now())
}

fn date_of(local: i64) -> Result<Value<'static>> {
    Ok(local.div_euclid(DAY_US).into())
}

fn time_of(local: i64) -> Result<Value<'static>> {
    Ok(local.rem_euclid(DAY_US).into())
}

fn checked_date(days: i64) -> Result<Value<'static>> {
    date_of(days_to_micros(days)?)
}

fn offset_zone(row: &Row<'_>) -> Result<Zone> {
    let Interval { months: 0, days: 0, micros } = row.interval(0) else {
        return Err(SqlState::INVALID_PARAMETER_VALUE.error("the offset of a time zone cannot have months or days"));
    };
    Zone::fixed(micros / SECOND_US)
}

fn shifted<'a>(row: &Row<'a>, position: usize, interval: Interval) -> Result<Value<'a>> {
    let zone = zone_of(row, position);
    let time = if zone.is_some() { row.integer(position) } else { local(row, position)? };
    Ok(shift(time, interval, zone)?.into())
}

/// Months and days keep the local time of day, whereas the rest is elapsed time.
fn shift(mut time: i64, interval: Interval, zone: Option<&Zone>) -> Result<i64> {
    let to_local = |time| zone.map_or(Ok(time), |zone| zone.local(time));
    let from_local = |local| zone.map_or(Ok(local), |zone| zone.instant(local));
    if interval.months != 0 {
        time = from_local(add_months(to_local(time)?, interval.months)?)?;
    }
    if interval.days != 0 {
        time = from_local(add(to_local(time)?, days_to_micros(interval.days)?)?)?;
    }
    add(time, interval.micros)
}

fn difference<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    Interval::of_micros(subtract(row.integer(0), row.integer(1))?).with_whole_days().value()
}

fn age<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let start = local(row, row.len() - 1)?;
    let end = if row.len() == 2 { local(row, 0)? } else { local_now(row)?.div_euclid(DAY_US) * DAY_US };
    if start <= end { calendar_distance(start, end)?.value() } else { calendar_distance(end, start)?.negated().value() }
}

/// Subtracts field by field. A borrowed month has the days of the earlier one.
fn calendar_distance(start: i64, end: i64) -> Result<Interval> {
    let earlier = civil(start)?;
    let later = civil(end)?;

    let micros = end.rem_euclid(DAY_US) - start.rem_euclid(DAY_US);
    let days = i64::from(later.day()) - i64::from(earlier.day()) - i64::from(micros < 0);
    let months = i64::from(later.year() - earlier.year()) * 12 + i64::from(later.month()) - i64::from(earlier.month());
    Ok(Interval {
        months: months - i64::from(days < 0),
        days: if days < 0 { days + i64::from(earlier.num_days_in_month()) } else { days },
        micros: micros.rem_euclid(DAY_US),
    })
}

fn bin<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    if row.interval(0).months != 0 {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error("the stride of date_bin cannot have months or years"));
    }
    let Ok(stride @ 1..) = i64::try_from(row.interval(0).span()) else {
        return Err(SqlState::DATETIME_FIELD_OVERFLOW.error("the stride of date_bin must be positive and in range"));
    };

    let time = row.integer(1);
    Ok(subtract(time, subtract(time, row.integer(2))?.rem_euclid(stride))?.into())
}

fn series<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let last = row.integer(1);
    let step = row.interval(2);
    let direction = step.span().cmp(&0);
    if direction.is_eq() {
        return Err(SqlState::INVALID_PARAMETER_VALUE.error("the step of generate_series cannot be zero"));
    }

    let zone = zone_of(row, 0);
    let mut times = Vec::new();
    let mut time = row.integer(0);
    while time.cmp(&last) != direction {
        row.reserve((times.len() + 1) * size_of::<i64>())?;
        times.push(time);
        time = shift(time, step, zone)?;
    }
    Ok(Value::integers(times))
}

fn make_date(row: &Row<'_>) -> Result<i64> {
    match row.integer(0) {
        0 => Err(out_of_range()),
        year => start_of(year + i64::from(year < 0), row.integer(1), row.integer(2)),
    }
}

fn make_time(row: &Row<'_>, first: usize) -> Result<i64> {
    let (hour @ 0..=24, minute @ 0..60, micros @ 0..=MINUTE_US) =
        (row.integer(first), row.integer(first + 1), seconds_to_micros(row.float(first + 2))?)
    else {
        return Err(out_of_range());
    };
    Some(hour * HOUR_US + minute * MINUTE_US + micros).filter(|time| *time <= DAY_US).ok_or_else(out_of_range)
}

fn make_local(row: &Row<'_>) -> Result<i64> {
    Ok(make_date(row)? + make_time(row, 3)?)
}

fn make_instant<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let zone = match row.optional_text(6) {
        None => row.zone().clone(),
        Some(offset) if offset.starts_with(['+', '-']) => Zone::of_session(offset)?,
        Some(name) => Zone::named(name)?,
    };
    Ok(zone.instant(make_local(row)?)?.into())
}
