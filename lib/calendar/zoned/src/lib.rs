//! Time zones and Java's date patterns.
//!
//! Java has three libraries for patterns, and a statement or key means the one that its original program uses:
//!
//! | [`Dialect`] | used by |
//! |---|---|
//! | `DateTimeFormatter` | SQL |
//! | `SimpleDateFormat` | Connect's transforms and spool directories |
//! | Joda-Time | the paths of the object sink |
//!
//! This crate brings in `jiff` and its time zone database, so the broker must not depend on it.

pub mod date_format;
mod zone;

pub use self::date_format::{DateFormat, Dialect, Purpose};
pub use self::zone::{OutOfRange, UnknownZone, instant_us, time_zone, wall_clock_ms, wall_clock_us, zoned};
