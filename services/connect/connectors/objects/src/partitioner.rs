//! A record's time, and its folder within that of its topic.

use std::fmt::Write;

use highwater_calendar::DAY_MS;
use highwater_calendar::iso::{parse_timestamp, print_date, print_timestamp};
use highwater_calendar_zoned::{DateFormat, Dialect, Purpose, wall_clock_ms};
use highwater_connect_api::model::{Kind, Type, Value};
use highwater_connect_api::{Config, Data, Error, Origin, Problem, Record, Result};
use highwater_connect_converters::json::java_string;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::keys::{class, nonempty};
use crate::names;

const DAILY: &str = "'year'=YYYY/'month'=MM/'day'=dd";

/// `partitioner.class`.
pub(crate) enum Partitioner {
    Default,
    Fields(Vec<String>),
    Time { format: DateFormat, zone: TimeZone, duration_ms: i64 },
}

/// `timestamp.extractor`.
pub(crate) enum Extractor {
    Wallclock,
    Record,
    Field(String),
}

impl Partitioner {
    pub(crate) fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let (pattern, duration_ms) = match class(config, "partitioner.class") {
            "DefaultPartitioner" => return Ok(Self::Default),
            "FieldPartitioner" => {
                let fields: Vec<_> = config.list("partition.field.name").into_iter().map(str::to_owned).collect();
                let missing = || Problem::new("partition.field.name", "is required for FieldPartitioner");
                return if fields.is_empty() { Err(missing()) } else { Ok(Self::Fields(fields)) };
            }
            "DailyPartitioner" => (DAILY.to_owned(), 1),
            "HourlyPartitioner" => (format!("{DAILY}/'hour'=HH"), 1),
            "TimeBasedPartitioner" => (
                nonempty(config, "path.format").unwrap_or_default().trim_matches('/').to_owned(),
                config.integer::<i64>("partition.duration.ms").max(1),
            ),
            _ => return Err(Problem::new("partitioner.class", "is not one of the five partitioners that there are")),
        };

        let format = DateFormat::new(&pattern, Dialect::Joda, Purpose::Print)
            .map_err(|error| Problem::new("path.format", error))?;
        let zone = zone(config)?;
        let format = format.in_zone(zone.clone());

        let sample = format.format(0).map_err(|error| Problem::new("path.format", error))?;
        names::check(&sample).map_err(|_| Problem::new("path.format", "must give a path without . and .."))?;
        Ok(Self::Time { format, zone, duration_ms })
    }

    pub(crate) fn needs_time(&self) -> bool {
        matches!(self, Self::Time { .. })
    }

    /// Appends the folder of a record whose time is `time_ms`.
    pub(crate) fn push_folder(&self, value: &Data, origin: &Origin, time_ms: i64, out: &mut String) -> Result<()> {
        match self {
            Self::Default => _ = write!(out, "partition={}", origin.partition.index),
            Self::Time { format, zone, duration_ms } => {
                out.push_str(&format.format(round_down(time_ms, *duration_ms, zone)).map_err(Error::data)?);
            }
            Self::Fields(fields) => {
                for (index, field) in fields.iter().enumerate() {
                    if index > 0 {
                        out.push('/');
                    }
                    // The name is short enough to share a segment with the value, or the path is refused later.
                    names::push_segment(field, out);
                    out.push('=');
                    names::push_segment(&field_text(value, field)?, out);
                }
            }
        }
        Ok(())
    }
}

impl Extractor {
    pub(crate) fn new(config: &Config) -> Self {
        match config.string("timestamp.extractor") {
            "Record" => Self::Record,
            "RecordField" => Self::Field(config.string("timestamp.field").to_owned()),
            _ => Self::Wallclock,
        }
    }

    /// Milliseconds since the epoch.
    pub(crate) fn time_ms(&self, record: &Record, now_ms: i64) -> Result<i64> {
        match self {
            Self::Wallclock => Ok(now_ms),
            Self::Record => record.timestamp.ok_or_else(|| {
                Error::data("the record has no timestamp").with_remedy("Choose another timestamp.extractor.")
            }),
            Self::Field(name) => {
                let (value, ty) = find(&record.value, name).ok_or_else(|| missing(name, "timestamp.field"))?;
                instant_ms(value, ty.and_then(|ty| ty.name.as_deref()).unwrap_or_default()).ok_or_else(|| {
                    Error::data(format_args!("the field {name} has no time, but {}", value.kind_name()))
                        .with_remedy("Give it a timestamp, milliseconds since the epoch, or ISO 8601 text.")
                })
            }
        }
    }
}

/// The zone in the key `timezone`, which must be a name and not an offset.
pub(crate) fn zone(config: &Config) -> std::result::Result<TimeZone, Problem> {
    let name = nonempty(config, "timezone").unwrap_or("UTC");
    TimeZone::get(name).map_err(|_| {
        let message = format!("there is no time zone '{name}'. Use an IANA name, such as UTC or Europe/Berlin.");
        Problem::new("timezone", message)
    })
}

/// The last instant at which the zone's clock showed a multiple of `duration_ms`.
fn round_down(time_ms: i64, duration_ms: i64, zone: &TimeZone) -> i64 {
    let rounded = || {
        let local_ms = wall_clock_ms(time_ms, zone);
        let excess_ms = local_ms.rem_euclid(duration_ms);
        if local_ms - excess_ms == wall_clock_ms(time_ms.checked_sub(excess_ms)?, zone) {
            return Some(time_ms - excess_ms);
        }

        // The clock was changed in between.
        let civil = TimeZone::UTC.to_datetime(Timestamp::from_millisecond(local_ms - excess_ms).ok()?);
        Some(zone.to_timestamp(civil).ok()?.as_millisecond())
    };
    Timestamp::from_millisecond(time_ms).ok().and_then(|_| rounded()).unwrap_or(time_ms)
}

fn instant_ms(value: &Value, type_name: &str) -> Option<i64> {
    match (value, type_name) {
        (Value::Int64(micros), "io.debezium.time.MicroTimestamp" | "timestamp-micros" | "local-timestamp-micros") => {
            Some(micros.div_euclid(1000))
        }
        (Value::Int64(nanos), "io.debezium.time.NanoTimestamp" | "timestamp-nanos" | "local-timestamp-nanos") => {
            Some(nanos.div_euclid(1_000_000))
        }
        (Value::Date(days), _) | (Value::Int32(days), "io.debezium.time.Date") => Some(i64::from(*days) * DAY_MS),
        (Value::Int64(ms) | Value::Timestamp(ms), _) => Some(*ms),
        (Value::Int32(ms), _) => Some(i64::from(*ms)),
        (Value::String(text), _) => text.parse().map(Timestamp::as_millisecond).ok().or_else(|| parse_timestamp(text)),
        _ => None,
    }
}

fn field_text(data: &Data, name: &str) -> Result<String> {
    let (value, ty) = find(data, name).ok_or_else(|| missing(name, "partition.field.name"))?;
    Ok(match (value, ty.map(|ty| &ty.kind)) {
        (Value::String(text), _) => text.clone(),
        (Value::Enum(index), Some(Kind::Enum(symbols))) => symbols.symbols().get(*index).cloned().unwrap_or_default(),
        (Value::Timestamp(ms), _) => print_timestamp(*ms),
        (Value::Date(days), _) => print_date((*days).into()),
        (Value::Time(ms), _) => ms.to_string(),
        (Value::Array(_) | Value::Map(_) | Value::Struct(_) | Value::Union(..) | Value::Enum(_), _) => {
            return Err(Error::data(format_args!("the field {name} has parts, and cannot name a folder"))
                .with_remedy("Name one of its fields in partition.field.name, after a dot."));
        }
        (scalar, _) => java_string(&Data::schemaless(scalar.clone())).into_owned(),
    })
}

fn missing(name: &str, key: &str) -> Error {
    Error::data(format_args!("the value has no field {name}")).with_remedy(format_args!("Correct {key}."))
}

/// The field with this name, or else at this path. A path through a null leads to null.
fn find<'a>(data: &'a Data, path: &str) -> Option<(&'a Value, Option<&'a Type>)> {
    let step = |(value, ty): (&'a Value, Option<&'a Type>), name: &str| match (value, ty.map(|ty| &ty.kind)) {
        (Value::Null, _) => Some((value, None)),
        (Value::Struct(values), Some(Kind::Struct(id))) => {
            let declared = &data.schema.as_ref()?[*id];
            let position = declared.position(name)?;
            Some((values.get(position)?, Some(&declared.fields()[position].ty)))
        }
        (Value::Map(entries), kind) => {
            let (_, value) = entries.iter().find(|(key, _)| matches!(key, Value::String(key) if key == name))?;
            Some((value, if let Some(Kind::Map(_, ty)) = kind { Some(&**ty) } else { None }))
        }
        _ => None,
    };

    let root = (&data.value, data.schema.as_ref().map(|schema| schema.root()));
    step(root, path).or_else(|| path.split('.').try_fold(root, step))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_connect_api::TopicPartition;
    use highwater_connect_converters::json;

    use super::*;

    fn folder(keys: &[(&str, &str)], value: &str) -> String {
        let config = crate::keys::config(&[keys, &[("timestamp.extractor", "RecordField")]].concat());
        let record = Record::new("t".into(), Data::NULL, Data::schemaless(json::read(value.as_bytes()).unwrap()));
        let origin = Origin { partition: Arc::new(TopicPartition::new("t", Default::default())), offset: 0 };
        let time_ms = Extractor::new(&config).time_ms(&record, 0).unwrap_or_default();
        let mut folder = String::new();
        let pushed = Partitioner::new(&config).unwrap().push_folder(&record.value, &origin, time_ms, &mut folder);
        pushed.map_or_else(|error| error.cause, |()| folder)
    }

    #[test]
    fn fields_name_folders() {
        let keys = [("partitioner.class", "FieldPartitioner"), ("partition.field.name", "a, b.c")];
        assert_eq!(folder(&keys, r#"{"a": "../x", "b": {"c": 7}}"#), "a=..%2Fx/b.c=7");
        assert_eq!(folder(&keys, r#"{"a": true, "b": null}"#), "a=true/b.c=null");
        assert_eq!(folder(&keys, r#"{"a": 1}"#), "the value has no field b.c");
    }

    #[test]
    fn times_are_rounded_on_the_clock_of_the_zone_also_when_it_is_changed() {
        let check = |class, duration_ms, time: &str, expected| {
            let keys = [
                ("partitioner.class", class),
                ("partition.duration.ms", duration_ms),
                ("path.format", "YYYY-MM-dd/HHmm"),
                ("timezone", "Europe/Berlin"),
            ];
            assert_eq!(folder(&keys, &format!(r#"{{"timestamp": {time}}}"#)), expected);
        };
        check("DailyPartitioner", "", "\"2024-12-30T23:30:00Z\"", "year=2024/month=12/day=31");
        check("HourlyPartitioner", "", "0", "year=1970/month=01/day=01/hour=01");
        check("TimeBasedPartitioner", "600000", "\"2024-06-01T10:19:59.999999+00:00\"", "2024-06-01/1210");
        check("TimeBasedPartitioner", "86400000", "\"2024-03-31T12:00:00Z\"", "2024-03-31/0000");
        check("TimeBasedPartitioner", "86400000", "\"2024-10-27T22:30:00Z\"", "2024-10-27/0000");
    }
}
