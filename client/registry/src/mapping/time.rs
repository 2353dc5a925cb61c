//! Dates, times and timestamps as ISO 8601, which is the serde form of the usual libraries, and as structs.

use highwater_calendar::iso;
use highwater_formats::model::{Kind, Struct, Type};

pub(super) const SECOND_NS: i128 = 1_000_000_000;
pub(super) const MILLISECOND_NS: i128 = 1_000_000;
const MICROSECOND_NS: i128 = 1000;
const DAY_NS: i128 = 86_400 * SECOND_NS;

/// The fields of `SystemTime`, `Duration` and Protobuf's `Timestamp`.
pub(super) const STRUCTS: [[&str; 2]; 3] =
    [["secs_since_epoch", "nanos_since_epoch"], DURATION_FIELDS, PROTOBUF_FIELDS];
pub(super) const DURATION_FIELDS: [&str; 2] = ["secs", "nanos"];
const PROTOBUF_FIELDS: [&str; 2] = ["seconds", "nanos"];

/// The longest `google.protobuf.Duration`: 10,000 years.
pub(super) const DURATION_SECONDS_MAX: i128 = 315_576_000_000;

/// A type whose values count units of time.
#[derive(Clone, Copy)]
pub(super) struct Temporal {
    meaning: Meaning,
    pub unit_ns: i128,
}

#[derive(Clone, Copy)]
enum Meaning {
    Date,
    TimeOfDay,
    Instant,
    LocalTimestamp,
}

impl Temporal {
    pub fn of(ty: &Type) -> Option<Self> {
        let (meaning, unit_ns) = match (&ty.kind, ty.name.as_deref()) {
            (Kind::Date, _) => (Meaning::Date, DAY_NS),
            (Kind::Time, _) => (Meaning::TimeOfDay, MILLISECOND_NS),
            (Kind::Timestamp, _) => (Meaning::Instant, MILLISECOND_NS),
            (Kind::Int64, Some("time-micros")) => (Meaning::TimeOfDay, MICROSECOND_NS),
            (Kind::Int64, Some("timestamp-micros")) => (Meaning::Instant, MICROSECOND_NS),
            (Kind::Int64, Some("local-timestamp-millis")) => (Meaning::LocalTimestamp, MILLISECOND_NS),
            (Kind::Int64, Some("local-timestamp-micros")) => (Meaning::LocalTimestamp, MICROSECOND_NS),
            _ if is_protobuf_timestamp(ty) => (Meaning::Instant, MILLISECOND_NS),
            _ => return None,
        };
        Some(Self { meaning, unit_ns })
    }

    /// Nanoseconds since the Unix epoch, or since midnight.
    pub fn parse_ns(self, text: &str) -> Option<i128> {
        match self.meaning {
            Meaning::Date => iso::parse_timestamp_ns(&format!("{text}T00:00:00Z")),
            Meaning::TimeOfDay => iso::parse_timestamp_ns(&format!("1970-01-01T{text}Z")),
            Meaning::Instant => iso::parse_timestamp_ns(text),
            Meaning::LocalTimestamp => iso::parse_timestamp_ns(&format!("{text}Z")),
        }
    }

    /// `None` for a time that is not within a day.
    pub fn print(self, units: i128) -> Option<String> {
        let ns = units * self.unit_ns;
        let instant = iso::print_timestamp(ns.div_euclid(MILLISECOND_NS).try_into().ok()?);
        let (date, time) = instant.strip_suffix('Z')?.split_once('T')?;
        let micros = match self.unit_ns {
            MICROSECOND_NS => format!("{:03}", units.rem_euclid(1000)),
            _ => String::new(),
        };

        match self.meaning {
            Meaning::Date => Some(date.to_owned()),
            Meaning::TimeOfDay => (0..DAY_NS).contains(&ns).then(|| format!("{time}{micros}")),
            Meaning::Instant => Some(format!("{date}T{time}{micros}Z")),
            Meaning::LocalTimestamp => Some(format!("{date}T{time}{micros}")),
        }
    }
}

/// Whether the values are timestamps in ISO 8601, with nanoseconds. As integers they count milliseconds.
pub(super) fn is_protobuf_timestamp(ty: &Type) -> bool {
    ty.name.as_deref() == Some("google.protobuf.Timestamp") && ty.kind == Kind::String
}

pub(super) fn is_protobuf_duration(declared: &Struct) -> bool {
    let names = declared.fields().iter().map(|field| field.name.as_str());
    declared.name() == "google.protobuf.Duration" && names.eq(PROTOBUF_FIELDS)
}

/// Nanoseconds since the Unix epoch in ISO 8601. `None` if they are out of range.
pub(super) fn print_instant(ns: i128) -> Option<String> {
    let ms = ns.div_euclid(MILLISECOND_NS).try_into().ok()?;
    Some(iso::with_nanos(iso::print_timestamp(ms), ns.rem_euclid(MILLISECOND_NS) as i64))
}
