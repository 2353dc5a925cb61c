//! Rows as structs.
//!
//! A value that its field's type cannot hold is an error of its row: an infinite or zero date, a decimal NaN, a time
//! beyond a day, or a fraction of a millisecond. A type that Connect lacks is a string in the server's notation.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_calendar::sql::{self, DAY_US};
use highwater_calendar_zoned::{instant_us, wall_clock_us};
use highwater_connect_api::model::{Decimal, Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Error, Result};

use super::settings::{Granularity, NumericMapping, Settings};
use crate::database::{Class, Column, Row};
use crate::dialect::{Dialect, excerpt};

const CAST_REMEDY: &str =
    "Correct the row, with a new timestamp if it has no key, or cast the column to text in a view or a query.";

/// The columns of a table, and the schema of its records.
pub struct Decoder {
    pub columns: Vec<Column>,
    kinds: Vec<Kind>,
    schema: Arc<Schema>,
}

impl Decoder {
    /// `name` is that of the schema.
    pub fn new(name: &str, columns: Vec<Column>, settings: &Settings) -> Result<Self> {
        let mut names = BTreeSet::new();
        if let Some(column) = columns.iter().find(|column| !names.insert(&column.name)) {
            return Err(Error::config(format_args!("it has two columns called {}", column.name))
                .with_remedy("Give one of them an alias."));
        }

        let kinds: Vec<_> = columns.iter().map(|column| kind_of(&column.class, settings)).collect();
        let field = |(column, kind): (&Column, &Kind)| {
            Field::new(&column.name, Type { optional: column.is_nullable, ..kind.clone().into() })
        };

        let mut builder = SchemaBuilder::default();
        let id = builder.declare(name);
        builder.define(id, columns.iter().zip(&kinds).map(field).collect());
        Ok(Self { columns, kinds, schema: Arc::new(builder.finish(Kind::Struct(id))) })
    }

    /// The value of a row.
    pub fn decode(&self, row: &Row, settings: &Settings) -> Result<Data> {
        let mut values = Vec::with_capacity(self.columns.len());
        for (index, (column, kind)) in self.columns.iter().zip(&self.kinds).enumerate() {
            let value = match row.bytes(index) {
                None => Ok(Value::Null),
                Some(bytes) if settings.removed_columns.contains(&column.name) => {
                    Ok(value_of(bytes, &column.class, kind, settings).unwrap_or(Value::Null))
                }
                Some(bytes) => field_of(bytes, &column.class, kind, settings),
            };
            values.push(value.map_err(|error| error.about(format_args!("the column {}", column.name)))?);
        }
        Ok(Data::new(&self.schema, Value::Struct(values)))
    }

    /// The memory that a row's value takes, roughly.
    pub fn size(&self, row: &Row) -> usize {
        (0..self.columns.len()).map(|index| size_of::<Value>() + row.bytes(index).map_or(0, <[u8]>::len)).sum()
    }
}

fn kind_of(class: &Class, settings: &Settings) -> Kind {
    match *class {
        Class::Boolean => Kind::Boolean,
        Class::Integer(..=8) => Kind::Int8,
        Class::Integer(..=16) => Kind::Int16,
        Class::Integer(..=32) => Kind::Int32,
        Class::Integer(..=64) => Kind::Int64,
        Class::Integer(_) => Kind::Decimal { precision: Some(20), scale: 0 },
        Class::Float32 => Kind::Float32,
        Class::Float64 => Kind::Float64,
        Class::Decimal(declared) => decimal_kind(declared, settings.numeric_mapping),
        Class::Bytes => Kind::Bytes,
        Class::Bits if settings.dialect == Dialect::MySql => Kind::Bytes,
        Class::Date => Kind::Date,
        Class::Time(_) => Kind::Time,
        Class::Timestamp { .. } => match settings.granularity {
            Granularity::Logical => Kind::Timestamp,
            Granularity::Long(_) => Kind::Int64,
            Granularity::String(_) | Granularity::Iso(_) => Kind::String,
        },
        Class::Text | Class::Bits | Class::Json | Class::Hstore | Class::Array(_) | Class::Other => Kind::String,
    }
}

fn decimal_kind(declared: Option<(u32, i32)>, mapping: NumericMapping) -> Kind {
    use NumericMapping::{BestFit, EagerDouble, PrecisionOnly};
    let Some((precision, scale)) = declared else {
        // Connect's decimals have one scale, and these values have any.
        return if mapping == EagerDouble { Kind::Float64 } else { Kind::String };
    };
    match (mapping, precision + scale.min(0).unsigned_abs(), scale) {
        (PrecisionOnly, digits @ ..=18, 0) | (BestFit | EagerDouble, digits @ ..=18, ..=0) => match digits {
            ..=2 => Kind::Int8,
            3..=4 => Kind::Int16,
            5..=9 => Kind::Int32,
            _ => Kind::Int64,
        },
        (BestFit, ..=18, 1..) | (EagerDouble, _, 1..) => Kind::Float64,
        _ => Kind::Decimal { precision: Some(precision), scale },
    }
}

fn field_of(bytes: &[u8], class: &Class, kind: &Kind, settings: &Settings) -> Result<Value> {
    let value = value_of(bytes, class, kind, settings).ok_or_else(|| {
        let text = String::from_utf8_lossy(bytes);
        Error::data(format_args!("its field cannot hold {:?}", excerpt(&text))).with_remedy(CAST_REMEDY)
    })?;

    let remedy = match value {
        Value::Timestamp(_) => {
            "Set timestamp.granularity=micros_iso_datetime_string to keep them, or connect_logical to drop them."
        }
        Value::Time(_) => {
            "Cast the column to text in a view or a query, or set timestamp.granularity=connect_logical to drop them."
        }
        _ => return Ok(value),
    };
    if has_microseconds(bytes) && !settings.drops_microseconds {
        return Err(Error::data("a value has microseconds, and its field only milliseconds").with_remedy(remedy));
    }
    Ok(value)
}

/// Whether the text of a time or a timestamp has a fraction of a millisecond.
fn has_microseconds(text: &[u8]) -> bool {
    let fraction = text.iter().skip_while(|byte| **byte != b'.').skip(1).take_while(|byte| byte.is_ascii_digit());
    fraction.skip(3).any(|digit| *digit != b'0')
}

/// `None` if the field's type has no such value.
fn value_of(bytes: &[u8], class: &Class, kind: &Kind, settings: &Settings) -> Option<Value> {
    if *kind == Kind::Bytes {
        let bytes = if settings.dialect == Dialect::MySql {
            bytes.to_vec()
        } else {
            hex::decode(bytes.strip_prefix(br"\x")?).ok()?
        };
        return Some(Value::Bytes(bytes.into()));
    }

    let text = std::str::from_utf8(bytes).ok()?;
    if let Class::Timestamp { is_zoned, .. } = class {
        return timestamp(text, *is_zoned, settings);
    }
    Some(match kind {
        Kind::String => Value::String(text.to_owned()),
        Kind::Boolean => Value::Boolean(text == "t"),
        Kind::Float32 => Value::Float32(text.parse().ok()?),
        Kind::Float64 => Value::Float64(text.parse().ok()?),
        Kind::Int8 => Value::Int8(text.parse().ok()?),
        Kind::Int16 => Value::Int16(text.parse().ok()?),
        Kind::Int32 => Value::Int32(text.parse().ok()?),
        Kind::Int64 => Value::Int64(text.parse().ok()?),
        Kind::Decimal { scale, .. } => Value::Decimal(text.parse::<Decimal>().ok()?.fit(None, *scale).ok()?),
        Kind::Date => Value::Date(sql::parse_date(text)?.try_into().ok()?),
        Kind::Time => match sql::parse_time(text)? {
            micros @ 0..=DAY_US => Value::Time((micros / 1000) as i32),
            _ => return None,
        },
        _ => return None,
    })
}

fn timestamp(text: &str, is_zoned: bool, settings: &Settings) -> Option<Value> {
    let micros = sql::parse_timestamp(text)?;
    let micros = if is_zoned { micros } else { instant_us(micros, &settings.zone) };
    let scaled = |digits: u32| i128::from(micros) * 10_i128.pow(digits - 6);
    Some(match settings.granularity {
        Granularity::Logical => Value::Timestamp(micros.div_euclid(1000)),
        Granularity::Long(digits) => Value::Int64(scaled(digits).try_into().ok()?),
        Granularity::String(digits) => Value::String(scaled(digits).to_string()),
        Granularity::Iso(digits) => {
            let local = sql::print_timestamp(wall_clock_us(micros, &settings.zone));
            Value::String(local.replacen(' ', "T", 1) + &"0".repeat(digits as usize - 6))
        }
    })
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::{Access, ErrorKind};

    use super::super::settings::KEYS;
    use super::*;
    use crate::keys::config;

    #[test]
    fn the_settings_decide_what_a_number_or_a_time_becomes() {
        let at = Class::Timestamp { digits: 6, is_zoned: false };
        let time = "1970-01-01 09:00:01.000002";
        let numeric = |precision, scale| Class::Decimal(Some((precision, scale)));
        let decimal = |text: &str| Value::Decimal(text.parse().unwrap());
        let text = |text: &str| Value::String(text.to_owned());
        for (pair, class, input, expected) in [
            (("numeric.mapping", "none"), numeric(4, 0), "12", decimal("12")),
            (("numeric.mapping", "none"), Class::Decimal(None), "1.50", text("1.50")),
            (("numeric.precision.mapping", "true"), numeric(4, 0), "12", Value::Int16(12)),
            (("numeric.mapping", "precision_only"), numeric(4, 1), "1.5", decimal("1.5")),
            (("numeric.mapping", "best_fit"), numeric(18, 1), "1.5", Value::Float64(1.5)),
            (("numeric.mapping", "best_fit"), numeric(19, 1), "1.5", decimal("1.5")),
            (("numeric.mapping", "best_fit"), numeric(2, -3), "99000", Value::Int32(99_000)),
            (("numeric.mapping", "best_fit_eager_double"), numeric(19, 1), "1.5", Value::Float64(1.5)),
            (("db.timezone", "Asia/Tokyo"), at.clone(), time, Value::Timestamp(1000)),
            (("timestamp.granularity", "nanos_long"), at.clone(), time, Value::Int64(32_401_000_002_000)),
            (("timestamp.granularity", "nanos_iso_datetime_string"), at, time, text("1970-01-01T09:00:01.000002000")),
        ] {
            let settings = Settings::new(&config(KEYS, &[("mode", "bulk"), pair]), &Access::OPERATOR).unwrap();
            let value = value_of(input.as_bytes(), &class, &kind_of(&class, &settings), &settings);
            assert_eq!(value, Some(expected), "{pair:?} {class:?}");
        }
    }

    #[test]
    fn a_value_that_would_change_is_a_data_error() {
        let at = Class::Timestamp { digits: 6, is_zoned: true };
        let unset = ("db.timezone", "UTC");
        let granularity = |name| ("timestamp.granularity", name);
        for (pair, class, input, is_error) in [
            (unset, Class::Decimal(Some((4, 0))), "NaN", true),
            (unset, Class::Date, "0000-00-00", true),
            (unset, Class::Date, "infinity", true),
            (unset, Class::Time(0), "25:00:00", true),
            (unset, Class::Time(6), "01:00:00.000001", true),
            (unset, Class::Time(6), "01:00:00.001000", false),
            (unset, at.clone(), "-infinity", true),
            (unset, at.clone(), "2024-01-01 00:00:00.0011+00", true),
            (unset, at.clone(), "2024-01-01 00:00:00.1+00", false),
            (granularity("connect_logical"), at.clone(), "2024-01-01 00:00:00.0011+00", false),
            (granularity("nanos_long"), at, "9999-01-01 00:00:00+00", true),
            (granularity("micros_long"), Class::Time(6), "01:00:00.000001", true),
        ] {
            let settings = Settings::new(&config(KEYS, &[("mode", "bulk"), pair]), &Access::OPERATOR).unwrap();
            let outcome = field_of(input.as_bytes(), &class, &kind_of(&class, &settings), &settings);
            assert_eq!(outcome.err().map(|error| error.kind), is_error.then_some(ErrorKind::Data), "{pair:?} {input}");
        }
    }
}
