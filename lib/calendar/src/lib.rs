//! Date arithmetic, and dates as ISO 8601, databases and Java write them.
//!
//! * Days and instants count from the Unix epoch, 1970-01-01T00:00:00Z. There are no leap seconds.
//! * Every 64-bit number of milliseconds has a date. No library can do this part: the years of `jiff` end at 9,999 and
//!   those of `chrono` at 262,142, and both lack the Julian dates of `java.util.Date`.
//!
//! Deliberately absent: time zones and date patterns. They are in `highwater-calendar-zoned`, so that the broker does
//! not contain the time zone database.

mod date;
pub mod iso;
pub mod java;
pub mod sql;

pub use self::date::{Calendar, Date, weekday, year_of_era};

/// A day in milliseconds.
pub const DAY_MS: i64 = 86_400_000;

/// The English names of the months.
pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// The English names of the days of the week, indexed by [`weekday`].
pub const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
