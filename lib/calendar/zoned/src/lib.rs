//! Time zones and Java's date patterns.
//!
//! Java has three libraries for patterns, and a configuration means the one that its original program uses:
//!
//! | library | used by | here |
//! |---|---|---|
//! | `SimpleDateFormat` | Connect's transforms | [`DateFormat`] with [`Dialect::Java`] |
//! | Joda-Time | the paths of the object sink | [`DateFormat`] with [`Dialect::Joda`] |
//! | `DateTimeFormatter` | SQL | [`TimePattern`] |
//!
//! This crate brings in `jiff` and its time zone database, so the broker must not depend on it.

pub mod date_format;
pub mod time_pattern;
mod zone;

pub use self::date_format::{DateFormat, Dialect};
pub use self::time_pattern::TimePattern;
pub use self::zone::{OutOfRange, UnknownZone, instant_us, time_zone, wall_clock_ms, wall_clock_us, zoned};
