//! Resolves as a lenient `GregorianCalendar` does: a field beyond its range carries over, and of two ways to give the
//! day or the hour, the later in the text counts. Each field fits 32 bits, so no sum of days overflows.

use highwater_calendar::{Calendar, DAY_MS, Date, weekday};
use jiff::Timestamp;

use super::{DEFAULT_YEAR, milliseconds};
use crate::date_format::field::Field::{self, *};
use crate::date_format::field::{Fields, HOUR_MS, week_start};
use crate::date_format::named_zone::NamedZone;
use crate::date_format::{DateFormat, ParseError};

/// How many years before now the century starts that a year of two digits is in.
const CENTURY_START_YEARS: i64 = 80;
/// The year in which the Gregorian calendar begins, without ten of its days.
const CHANGE_YEAR: i64 = 1582;
const FIRST_GREGORIAN_DAY: Date = Date { year: CHANGE_YEAR, month: 10, day: 15 };
/// The last whole year of 64-bit milliseconds.
const YEAR_MAX: i64 = 292_278_993;
/// The ways to give a day together with a day of the week.
const WEEKS: [Field; 3] = [WeekOfMonth, WeekdayInMonth, WeekOfYear];

pub(in crate::date_format) fn resolve(format: &DateFormat, fields: &Fields) -> Result<i64, ParseError> {
    let year_field = if fields.rank(WeekYear) > fields.rank(YearOfEra) { WeekYear } else { YearOfEra };

    // Java takes the era of a week's year from the other fields, even if they overflow.
    let has_odd_year = fields.get(YearOfEra).is_some_and(|year| !(1..=YEAR_MAX).contains(&year));
    if year_field == WeekYear && (has_odd_year || fields.get(Era) == Some(0)) {
        return Err(ParseError::Unresolvable);
    }

    let year = fields.get(year_field).unwrap_or(DEFAULT_YEAR);
    if !fields.short_years.contains(&year_field) {
        return resolve_in(format, fields, year_field, year);
    }

    // A year of two digits is within the century that begins at `start_ms`.
    let now_ms = Timestamp::now().as_millisecond();
    let today = Calendar::Hybrid.date(now_ms.div_euclid(DAY_MS));
    let first_year = today.year - CENTURY_START_YEARS;
    let start_ms = Calendar::Hybrid.lenient_days(Date { year: first_year, ..today }) * DAY_MS + now_ms % DAY_MS;

    let year = first_year + (year - first_year).rem_euclid(100);
    let epoch_ms = resolve_in(format, fields, year_field, year)?;
    if year == first_year && epoch_ms < start_ms {
        return resolve_in(format, fields, year_field, year + 100);
    }
    Ok(epoch_ms)
}

fn resolve_in(format: &DateFormat, fields: &Fields, year_field: Field, year: i64) -> Result<i64, ParseError> {
    let year = if fields.get(Era) == Some(0) { 1 - year } else { year };
    let days = if year_field == WeekYear {
        // This is why `YYYY-MM-dd` ignores the month and the day.
        day_in_week(first_day(year, 1), fields.get(WeekOfYear).unwrap_or(1), fields)
    } else {
        day_in_year(year, fields)
    };

    let local_ms = milliseconds(days, time_ms(fields)).ok_or(ParseError::Unresolvable)?;
    if crosses_calendars(year, local_ms.div_euclid(DAY_MS), fields) {
        return Err(ParseError::CalendarChange);
    }

    let offset_s = fields.offset_s.unwrap_or_else(|| format.zone.offset_at_local_s(local_ms, format.dialect));
    let epoch_ms = local_ms.checked_sub(offset_s * 1000).ok_or(ParseError::Unresolvable)?;

    // The database does not say what the name of a zone meant while the zone had other offsets.
    let named = fields.zone.clone().map(NamedZone::from);
    named.is_none_or(|zone| zone.has_todays_offset(epoch_ms)).then_some(epoch_ms).ok_or(ParseError::Unresolvable)
}

/// Whether the fields of `year` have led to a day of the other calendar, or in the short year to one that they do not name.
fn crosses_calendars(year: i64, days: i64, fields: &Fields) -> bool {
    let date = Calendar::Hybrid.date(days);
    if year != CHANGE_YEAR {
        return (year < CHANGE_YEAR) != (days < Calendar::Hybrid.lenient_days(FIRST_GREGORIAN_DAY));
    }
    date != Date { year, month: fields.get(Month).unwrap_or(1), day: fields.get(Day).unwrap_or(1) }
}

fn time_ms(fields: &Fields) -> i64 {
    let value = |field| fields.get(field).unwrap_or(0);
    let has_hour_of_day = fields.rank(Hour) > rank_together(fields, HourOfHalfDay, HalfDay);
    let hour = if has_hour_of_day { value(Hour) } else { 12 * value(HalfDay) + value(HourOfHalfDay) };
    hour * HOUR_MS + (value(Minute) * 60 + value(Second)) * 1000 + value(Millisecond)
}

/// The days since the Unix epoch.
fn day_in_year(year: i64, fields: &Fields) -> i64 {
    let month = fields.get(Month).unwrap_or(1);
    let way = way_to_give_day(fields);
    let value = fields.get(way).unwrap_or(1);
    match way {
        DayOfYear => first_day(year, 1) + value - 1,
        WeekOfYear => day_in_week(first_day(year, 1), value, fields),
        WeekOfMonth => day_in_week(first_day(year, month), value, fields),
        WeekdayInMonth => {
            // -1 is the last such day of the month.
            let start = if value < 0 {
                first_day(year, month + 1) + 7 * value
            } else {
                first_day(year, month) + 7 * (value - 1)
            };
            start + (fields.get(Weekday).unwrap_or(1) - 1 - weekday(start)).rem_euclid(7)
        }
        _ => Calendar::Hybrid.lenient_days(Date { year, month, day: value }),
    }
}

/// The field that gives the day: the latest that is complete, or else the latest.
fn way_to_give_day(fields: &Fields) -> Field {
    let rank = |way: Field| if WEEKS.contains(&way) { rank_together(fields, way, Weekday) } else { fields.rank(way) };
    let complete = [Day, DayOfYear].into_iter().chain(WEEKS).filter(|way| rank(*way) > 0);
    if let Some(way) = complete.max_by_key(|way| (rank(*way), fields.rank(*way))) {
        return way;
    }

    let alone = WEEKS.into_iter().filter(|way| fields.has(*way)).max_by_key(|way| fields.rank(*way));
    alone.unwrap_or(if fields.has(Weekday) { WeekdayInMonth } else { Day })
}

/// The later rank of two fields, or 0 unless both are there.
fn rank_together(fields: &Fields, first: Field, second: Field) -> u16 {
    if fields.has(first) && fields.has(second) { fields.rank(first).max(fields.rank(second)) } else { 0 }
}

/// The first week is that of the day `first`.
fn day_in_week(first: i64, week: i64, fields: &Fields) -> i64 {
    week_start(first) + 7 * (week - 1) + fields.get(Weekday).unwrap_or(1) - 1
}

fn first_day(year: i64, month: i64) -> i64 {
    Calendar::Hybrid.lenient_days(Date { year, month, day: 1 })
}
