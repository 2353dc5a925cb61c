//! The fields of a date and a time: their ranges, their names, and their values at some moment.

use std::ops::RangeInclusive;

use highwater_calendar::{Calendar, DAY_MS, Date, MONTHS, WEEKDAYS, weekday, year_of_era};
use jiff::tz::TimeZone;

use super::Dialect;
use super::part::Length;

pub(super) const MILLISECOND_NS: i64 = 1_000_000;
pub(super) const HOUR_MS: i64 = 3_600_000;
/// The modified Julian day of the Unix epoch.
pub(super) const EPOCH_JULIAN_DAY: i64 = 40_587;
const FIELDS: usize = Field::NanosecondOfDay as usize + 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    /// 0 before Christ, and 1 after.
    Era,
    Century,
    /// 0 is 1 BC.
    Year,
    YearOfEra,
    /// Around New Year, the year of a week may differ from that of its days.
    WeekYear,
    Quarter,
    Month,
    WeekOfYear,
    WeekOfMonth,
    Day,
    DayOfYear,
    ModifiedJulianDay,
    /// 1 is Sunday.
    Weekday,
    /// 1 is Monday.
    IsoWeekday,
    /// 2 for the second Tuesday of a month.
    WeekdayInMonth,
    /// 0 before noon, and 1 after.
    HalfDay,
    Hour,
    /// 24 in place of 0.
    ClockHour,
    HourOfHalfDay,
    /// 12 in place of 0.
    ClockHourOfHalfDay,
    Minute,
    Second,
    Millisecond,
    Nanosecond,
    MillisecondOfDay,
    NanosecondOfDay,
}

/// A date and a time on a wall clock.
pub(super) struct Local {
    dialect: Dialect,
    /// Since the Unix epoch.
    days: i64,
    date: Date,
    time_ms: i64,
}

/// What has been read from a text.
#[derive(Clone, Default)]
pub(super) struct Fields {
    values: [i64; FIELDS],
    /// For each field, how many had been set when it was last. 0 if it is absent.
    ranks: [u16; FIELDS],
    count: u16,
    /// The years that had two digits, and so lack a century.
    pub short_years: Vec<Field>,
    pub offset_s: Option<i64>,
    pub zone: Option<TimeZone>,
}

impl Field {
    /// The values that a strict parser accepts. Years have no limit.
    pub fn range(self) -> Option<RangeInclusive<i64>> {
        Some(match self {
            Self::Century | Self::Year | Self::YearOfEra | Self::WeekYear | Self::ModifiedJulianDay => return None,
            Self::Era | Self::HalfDay => 0..=1,
            Self::Quarter => 1..=4,
            Self::Month => 1..=12,
            Self::WeekOfYear => 1..=53,
            Self::WeekOfMonth => 0..=6,
            Self::Day => 1..=31,
            Self::DayOfYear => 1..=366,
            Self::Weekday | Self::IsoWeekday => 1..=7,
            Self::WeekdayInMonth => 1..=5,
            // 24:00 is the end of a day.
            Self::Hour | Self::ClockHour => 0..=24,
            Self::HourOfHalfDay => 0..=11,
            Self::ClockHourOfHalfDay => 0..=12,
            Self::Minute | Self::Second => 0..=59,
            Self::Millisecond => 0..=999,
            Self::Nanosecond => 0..=1000 * MILLISECOND_NS - 1,
            Self::MillisecondOfDay => 0..=DAY_MS - 1,
            Self::NanosecondOfDay => 0..=DAY_MS * MILLISECOND_NS - 1,
        })
    }

    /// Each value that has a name, with that name.
    pub fn names(self, length: Length) -> impl Iterator<Item = (i64, &'static str)> {
        let (first, names): (i64, &[&str]) = match (self, length) {
            (Self::Era, Length::Full) => (0, &["Before Christ", "Anno Domini"]),
            (Self::Era, _) => (0, &["BC", "AD"]),
            (Self::HalfDay, _) => (0, &["AM", "PM"]),
            (Self::Quarter, Length::Short) => (1, &["Q1", "Q2", "Q3", "Q4"]),
            (Self::Quarter, _) => (1, &["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"]),
            (Self::Month, _) => (1, &MONTHS),
            (Self::Weekday, _) => (1, &WEEKDAYS),
            _ => (0, &[]),
        };

        let shorten = move |name: &&'static str| match length {
            Length::Narrow => &name[..1],
            Length::Short => &name[..name.len().min(3)],
            Length::Full => *name,
        };
        (first..).zip(names.iter().map(shorten))
    }
}

impl Local {
    /// `time_ms` may lie outside the day that is `days` after the Unix epoch.
    pub fn new(dialect: Dialect, days: i64, time_ms: i64) -> Self {
        let days = days + time_ms.div_euclid(DAY_MS);
        Self { dialect, days, date: calendar(dialect).date(days), time_ms: time_ms.rem_euclid(DAY_MS) }
    }

    pub fn value(&self, field: Field) -> i64 {
        let Self { dialect, days, date, time_ms } = *self;
        let calendar = calendar(dialect);
        let hour = time_ms / HOUR_MS;
        match field {
            Field::Era => i64::from(date.year > 0),
            Field::Century => date.year.abs() / 100,
            Field::Year => date.year,
            Field::YearOfEra => year_of_era(date.year),
            Field::WeekYear => calendar.date(self.deciding_day()).year,
            Field::Quarter => (date.month + 2) / 3,
            Field::Month => date.month,
            Field::WeekOfYear => (calendar.day_of_year(self.deciding_day()) - 1) / 7 + 1,
            Field::WeekOfMonth => (days - week_start(calendar.lenient_days(Date { day: 1, ..date }))) / 7 + 1,
            Field::Day => date.day,
            Field::DayOfYear => calendar.day_of_year(days),
            Field::ModifiedJulianDay => days + EPOCH_JULIAN_DAY,
            Field::Weekday => weekday(days) + 1,
            Field::IsoWeekday => (weekday(days) + 6) % 7 + 1,
            Field::WeekdayInMonth => (days - calendar.lenient_days(Date { day: 1, ..date })) / 7 + 1,
            Field::HalfDay => hour / 12,
            Field::Hour => hour,
            Field::ClockHour => (hour + 23) % 24 + 1,
            Field::HourOfHalfDay => hour % 12,
            Field::ClockHourOfHalfDay => (hour + 11) % 12 + 1,
            Field::Minute => time_ms / 60_000 % 60,
            Field::Second => time_ms / 1000 % 60,
            Field::Millisecond => time_ms % 1000,
            Field::Nanosecond => time_ms % 1000 * MILLISECOND_NS,
            Field::MillisecondOfDay => time_ms,
            Field::NanosecondOfDay => time_ms * MILLISECOND_NS,
        }
    }

    /// A week belongs to the year of its Saturday in the United States, and of its Thursday in ISO 8601.
    fn deciding_day(&self) -> i64 {
        match self.dialect {
            Dialect::DateTimeFormatter | Dialect::SimpleDateFormat => week_start(self.days) + 6,
            Dialect::Joda => self.days + 4 - self.value(Field::IsoWeekday),
        }
    }
}

impl Fields {
    pub fn get(&self, field: Field) -> Option<i64> {
        self.has(field).then_some(self.values[field as usize])
    }

    pub fn has(&self, field: Field) -> bool {
        self.rank(field) > 0
    }

    /// Higher for a field that was set later, and 0 for an absent one.
    pub fn rank(&self, field: Field) -> u16 {
        self.ranks[field as usize]
    }

    pub fn set(&mut self, field: Field, value: i64) {
        self.count += 1;
        self.values[field as usize] = value;
        self.ranks[field as usize] = self.count;
    }

    /// Sets a field, unless it has another value.
    pub fn agree(&mut self, field: Field, value: i64) -> Option<()> {
        if self.get(field).is_some_and(|known| known != value) {
            return None;
        }
        self.set(field, value);
        Some(())
    }

    pub fn take(&mut self, field: Field) -> Option<i64> {
        let value = self.get(field);
        self.ranks[field as usize] = 0;
        value
    }
}

/// The Sunday on or before a day, both in days since the Unix epoch.
pub(super) fn week_start(days: i64) -> i64 {
    days - weekday(days)
}

fn calendar(dialect: Dialect) -> Calendar {
    match dialect {
        Dialect::SimpleDateFormat => Calendar::Hybrid,
        Dialect::DateTimeFormatter | Dialect::Joda => Calendar::Gregorian,
    }
}
