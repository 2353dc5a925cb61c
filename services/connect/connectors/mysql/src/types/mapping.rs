//! The type of a column's field, and the value of each cell in it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use highwater_calendar::Date;
use highwater_connect_api::model::{Decimal, Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_api::{Config, Error, Result};
use highwater_connect_capture::types::{DecimalMode, Form, bits, enumeration, named, versioned};

use super::Charset;
use super::cell::Cell;
use super::time::{self, TimeMode};
use crate::labels;
use crate::schema::{Base, Column, ColumnType, Literal};

/// The digits of the largest `BIGINT UNSIGNED`.
const UNSIGNED_DIGITS: u32 = 20;
const UNVERIFIED_LABEL: &str = "the server describes a value's label with a ?, which may stand for an emoji";

/// The keys that choose among the representations of a type.
#[derive(Clone, Copy)]
pub struct Modes {
    pub(super) decimal: DecimalMode,
    pub(super) binary: Form,
    pub(super) time: TimeMode,
    pub(super) is_unsigned_precise: bool,
    pub(super) adjusts_years: bool,
    pub(super) substitutes_zero_dates: bool,
}

/// One used column.
pub struct Mapping {
    ty: ColumnType,
    modes: Modes,
    charset: Charset,
    is_optional: bool,
    /// Whether the column is in a key, and its field has fewer values than it has.
    may_merge_keys: bool,
    has_unverified_labels: bool,
    default: Option<Value>,
}

impl Modes {
    pub fn new(config: &Config) -> Self {
        Self {
            decimal: DecimalMode::new(config),
            binary: Form::new(config),
            time: TimeMode::new(config.string("time.precision.mode")),
            is_unsigned_precise: config.string("bigint.unsigned.handling.mode") == "precise",
            adjusts_years: config.boolean("enable.time.adjuster"),
            substitutes_zero_dates: config.string("zero.date.handling.mode") == "substitute",
        }
    }
}

impl Mapping {
    pub fn new(column: &Column, modes: &Modes, is_key: bool) -> Result<Self> {
        let name = column.ty.charset.as_deref().unwrap_or("binary");
        let charset = Charset::named(name).ok_or_else(|| {
            Error::config(format_args!("the character set {name} is not supported")).with_remedy(
                "List the column in column.exclude.list, or convert it to utf8mb4 and take a new snapshot.",
            )
        })?;

        if has_lost_labels(&column.ty) {
            return Err(Error::config("the server describes several labels alike, with ? in place of emojis")
                .with_remedy(labels::REMEDY));
        }

        let mapping = Self {
            ty: column.ty.clone(),
            modes: *modes,
            charset,
            is_optional: column.is_nullable,
            may_merge_keys: is_key && may_round(&column.ty, modes, charset),
            has_unverified_labels: column.has_unverified_labels,
            default: None,
        };
        let default = column.default.as_ref().and_then(|literal| mapping.default_of(literal));
        Ok(Self { default, ..mapping })
    }

    /// As in Debezium, the epoch stands for the current time.
    fn default_of(&self, literal: &Literal) -> Option<Value> {
        if *literal == Literal::Now {
            return self.instant(0);
        }
        self.convert(Cell::of_literal(literal, &self.ty)?).filter(|value| *value != Value::Null)
    }

    pub fn ty(&self, structs: &mut SchemaBuilder) -> Type {
        Type { optional: self.is_optional, default: self.default.clone(), ..self.required_type(structs) }
    }

    fn required_type(&self, structs: &mut SchemaBuilder) -> Type {
        let Self { ty, modes, .. } = self;
        match (ty.base, ty.is_unsigned) {
            (Base::TinyInt, false) => Kind::Int8.into(),
            (Base::TinyInt, true) | (Base::SmallInt, false) => Kind::Int16.into(),
            (Base::SmallInt, true) | (Base::MediumInt, _) | (Base::Int, false) => Kind::Int32.into(),
            (Base::BigInt, true) if modes.is_unsigned_precise => {
                Kind::Decimal { precision: Some(UNSIGNED_DIGITS), scale: 0 }.into()
            }
            (Base::Int, true) | (Base::BigInt, _) => Kind::Int64.into(),
            (Base::Decimal, _) => match modes.decimal {
                DecimalMode::Precise => {
                    Kind::Decimal { precision: Some(ty.length), scale: ty.scale.cast_signed() }.into()
                }
                DecimalMode::Double => Kind::Float64.into(),
                DecimalMode::String => Kind::String.into(),
            },
            (Base::Float, _) if ty.length == 0 => Kind::Float32.into(),
            (Base::Float | Base::Double, _) => Kind::Float64.into(),
            (Base::Bit, _) if ty.length == 1 => Kind::Boolean.into(),
            (Base::Bit, _) => bits(ty.length.cast_signed()),
            (Base::Char | Base::VarChar | Base::Text | Base::Inet4 | Base::Inet6, _) => Kind::String.into(),
            (Base::Binary | Base::VarBinary | Base::Blob, _) => modes.binary.ty(),
            (Base::Enum, _) => self.enum_type(),
            (Base::Set, _) => Type { parameters: self.enum_type().parameters, ..named(Kind::String, "data.EnumSet") },
            (Base::Json, _) => named(Kind::String, "data.Json"),
            (Base::Uuid, _) => named(Kind::String, "data.Uuid"),
            (Base::Date, _) => modes.time.date_type(),
            (Base::Time, _) => modes.time.time_type(),
            (Base::DateTime, _) => modes.time.date_time_type(ty.scale),
            (Base::Timestamp, _) => named(Kind::String, "time.ZonedTimestamp"),
            (Base::Year, _) => named(Kind::Int32, "time.Year"),
            (Base::Point, _) => point_type(structs),
            (Base::Geometry, _) => geometry_type(structs),
            (Base::Vector, _) => named(Kind::Array(Box::new(Kind::Float32.into())), "data.FloatVector"),
        }
    }

    fn enum_type(&self) -> Type {
        let escaped: Vec<_> = self.ty.labels.iter().map(|label| label.replace(',', r"\,")).collect();
        enumeration(&escaped.join(","))
    }

    /// The field's value for a cell, which is `None` if it could not be read.
    #[inline]
    pub fn value(&self, cell: Option<Cell<'_>>) -> Result<Value> {
        let cell = cell.ok_or_else(|| self.unfit())?;
        if matches!(cell, Cell::Local(date, _) if is_zero(date)) && !self.modes.substitutes_zero_dates {
            return Err(zero_date());
        }
        if self.may_merge_keys && self.rounds(&cell) {
            return Err(self.merged_key());
        }
        self.convert(cell).ok_or_else(|| self.unfit())
    }

    /// The same for a cell of the binlog, which has only the number of a label.
    #[inline]
    pub fn streamed_value(&self, cell: Option<Cell<'_>>) -> Result<Value> {
        let value = self.value(cell)?;
        if self.has_unverified_labels && matches!(&value, Value::String(label) if labels::is_doubtful(label)) {
            return Err(Error::data(UNVERIFIED_LABEL).with_remedy(labels::REMEDY));
        }
        Ok(value)
    }

    /// Whether a value of a column that [may round](may_round) has the same field as another value.
    fn rounds(&self, cell: &Cell<'_>) -> bool {
        if let Cell::Bytes(bytes) = cell { self.charset.is_duplicate_code(bytes) } else { cell.needs_full_precision() }
    }

    #[inline]
    fn convert(&self, cell: Cell<'_>) -> Option<Value> {
        match cell {
            Cell::Null => self.is_optional.then_some(Value::Null),
            Cell::Integer(number) => self.integer(number),
            Cell::Float(number) => self.float(number),
            Cell::Decimal(number) => self.decimal(number),
            Cell::Bytes(bytes) => self.bytes(bytes),
            // The server abbreviates an address in its own way.
            Cell::Text(text) if self.ty.base == Base::Inet6 => Some(printed(text.parse::<Ipv6Addr>().ok()?)),
            Cell::Text(text) => Some(Value::String(text)),
            Cell::Duration(micros) => self.modes.time.time(micros),
            Cell::Local(date, time) => self.local(date, time),
            Cell::Instant(micros) => self.instant(micros),
        }
    }

    fn integer(&self, number: i128) -> Option<Value> {
        let ty = &self.ty;
        Some(match (ty.base, ty.is_unsigned) {
            (Base::TinyInt, false) => Value::Int8(number.try_into().ok()?),
            (Base::TinyInt, true) | (Base::SmallInt, false) => Value::Int16(number.try_into().ok()?),
            (Base::SmallInt, true) | (Base::MediumInt | Base::Year, _) | (Base::Int, false) => {
                Value::Int32(number.try_into().ok()?)
            }
            (Base::BigInt, true) if self.modes.is_unsigned_precise => Value::Decimal(number.into()),
            (Base::Int, true) | (Base::BigInt, _) => Value::Int64(number.try_into().ok()?),
            (Base::Bit, _) if ty.length == 1 => Value::Boolean(number != 0),
            (Base::Bit, _) => Value::Bytes(number.to_le_bytes().get(..ty.length.div_ceil(8) as usize)?.to_vec().into()),
            (Base::Enum, _) if number == 0 => Value::String(String::new()),
            (Base::Enum, _) => Value::String(ty.labels.get(usize::try_from(number - 1).ok()?)?.clone()),
            (Base::Set, _) => {
                let members = (0..64).filter(|bit| number >> bit & 1 == 1);
                let labels: Option<Vec<_>> = members.map(|bit: usize| ty.labels.get(bit).map(String::as_str)).collect();
                Value::String(labels?.join(","))
            }
            (_, _) => return None,
        })
    }

    fn float(&self, number: f64) -> Option<Value> {
        match (self.ty.base, self.ty.length) {
            (Base::Float, 0) => Some(Value::Float32(number as f32)),
            (Base::Float | Base::Double, _) => Some(Value::Float64(number)),
            (_, _) => None,
        }
    }

    fn decimal(&self, number: Decimal) -> Option<Value> {
        Some(match self.modes.decimal {
            DecimalMode::Precise => Value::Decimal(number),
            DecimalMode::Double => Value::Float64(number.to_string().parse().ok()?),
            DecimalMode::String => printed(number),
        })
    }

    fn bytes(&self, bytes: Cow<'_, [u8]>) -> Option<Value> {
        Some(match self.ty.base {
            Base::Binary => self.modes.binary.value(padded::<255>(&bytes)?.get(..self.ty.length as usize)?.to_vec()),
            Base::VarBinary | Base::Blob => self.modes.binary.value(bytes.into_owned()),
            Base::Uuid => printed(uuid::Uuid::from_bytes(padded(&bytes)?)),
            Base::Inet4 => printed(Ipv4Addr::from(padded::<4>(&bytes)?)),
            Base::Inet6 => printed(Ipv6Addr::from(padded::<16>(&bytes)?)),
            Base::Point | Base::Geometry => geometry(&bytes, self.ty.base)?,
            Base::Vector => {
                let (numbers, []) = bytes.as_chunks() else { return None };
                Value::Array(numbers.iter().map(|number| Value::Float32(f32::from_le_bytes(*number))).collect())
            }
            other => Value::String(self.charset.decode(bytes).filter(|_| other.is_text())?),
        })
    }

    /// The substitute for a zero date is Debezium's: null, and in a required field the default or else the epoch.
    fn local(&self, date: Date, time: i64) -> Option<Value> {
        if is_zero(date) {
            return if self.is_optional { Some(Value::Null) } else { self.default.clone().or_else(|| self.instant(0)) };
        }
        let date = if self.modes.adjusts_years { time::adjusted(date) } else { date };
        self.instant(time::since_epoch(date, time)?)
    }

    fn instant(&self, micros: i64) -> Option<Value> {
        match (self.ty.base, micros) {
            (Base::Date, _) => Some(self.modes.time.date(micros)),
            (Base::DateTime, _) => self.modes.time.date_time(micros, self.ty.scale),
            (Base::Timestamp, 0) => Some(time::instant(0, 0)),
            (Base::Timestamp, _) => Some(time::instant(micros, self.ty.scale)),
            (_, _) => None,
        }
    }

    /// Why a cell has no value. The value itself is not shown.
    #[cold]
    fn unfit(&self) -> Error {
        const EXCLUDE: &str = "List the column in column.exclude.list, or correct the row and take a new snapshot.";
        const ADAPTIVE: &str = "Set time.precision.mode=adaptive_time_microseconds.";

        let (cause, remedy) = match (self.ty.base, self.modes.time) {
            (Base::BigInt, _) => ("a number does not fit int64", "Set bigint.unsigned.handling.mode=precise."),
            (Base::Time, TimeMode::Connect | TimeMode::Iso) => ("a time is negative or at least 24 hours", ADAPTIVE),
            (Base::DateTime, TimeMode::Nanos) => ("a date is invalid or outside the range of nanoseconds", ADAPTIVE),
            (Base::Date | Base::DateTime, _) => ("a date does not exist in the calendar", EXCLUDE),
            (Base::Enum | Base::Set, _) if self.has_unverified_labels => (UNVERIFIED_LABEL, labels::REMEDY),
            (Base::Enum | Base::Set, _) => ("a value is not among the labels of the known definition", EXCLUDE),
            (Base::Char | Base::VarChar | Base::Text, _) => {
                ("a value is not text in the column's character set", EXCLUDE)
            }
            (_, _) => ("a value is not of the column's type", EXCLUDE),
        };
        Error::data(cause).with_remedy(remedy)
    }

    #[cold]
    fn merged_key(&self) -> Error {
        let (loss, remedy) = match self.ty.base {
            Base::Decimal => ("digits", "Set decimal.handling.mode to precise or string."),
            Base::Time | Base::DateTime => ("digits", "Set time.precision.mode=adaptive_time_microseconds."),
            _ => (
                "the difference between two codes of one character",
                "Convert the column to utf8mb4, and pass the earlier changes with errors.tolerance=all. Then take a \
                 snapshot of the table.",
            ),
        };
        Error::data(format_args!("a key would lose {loss}, so that copies could merge rows")).with_remedy(remedy)
    }
}

/// Whether a field has fewer digits than its column, or fewer codes for a character.
fn may_round(ty: &ColumnType, modes: &Modes, charset: Charset) -> bool {
    match ty.base {
        Base::Time | Base::DateTime => modes.time == TimeMode::Connect && ty.scale > time::MILLISECOND_DIGITS,
        Base::Decimal => matches!(modes.decimal, DecimalMode::Double) && ty.length > f64::DIGITS,
        base => base.is_text() && charset.has_duplicate_codes(),
    }
}

#[cold]
fn zero_date() -> Error {
    Error::data("a date has a zero year, month or day, which its field cannot hold").with_remedy(
        "Set zero.date.handling.mode=substitute to send null, or in a NOT NULL column the default or 1970-01-01. Or \
         list the column in column.exclude.list.",
    )
}

/// `SHOW CREATE TABLE` has `?` for a character of four bytes. Only a duplicate proves that it is no question mark.
fn has_lost_labels(ty: &ColumnType) -> bool {
    let mut seen = BTreeSet::new();
    ty.labels.iter().any(|label| labels::is_doubtful(label) && !seen.insert(label))
}

fn is_zero(date: Date) -> bool {
    date.year == 0 || date.month == 0 || date.day == 0
}

fn printed(value: impl ToString) -> Value {
    Value::String(value.to_string())
}

/// The binlog omits the trailing zeros of a value with a fixed length.
fn padded<const LENGTH: usize>(bytes: &[u8]) -> Option<[u8; LENGTH]> {
    let mut padded = [0; LENGTH];
    padded.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(padded)
}

fn point_type(structs: &mut SchemaBuilder) -> Type {
    let fields = vec![
        Field::new("x", Kind::Float64),
        Field::new("y", Kind::Float64),
        Field::new("wkb", Type::optional(Kind::Bytes)),
        Field::new("srid", Type::optional(Kind::Int32)),
    ];
    Type { doc: Some("Geometry (POINT)".to_owned()), ..versioned(structs, "io.debezium.data.geometry.Point", fields) }
}

fn geometry_type(structs: &mut SchemaBuilder) -> Type {
    let extensions = Kind::Map(Box::new(Kind::String.into()), Box::new(Kind::String.into()));
    let fields = vec![
        Field::new("wkb", Kind::Bytes),
        Field::new("srid", Type::optional(Kind::Int32)),
        Field::new("extensions", Type::optional(extensions)),
    ];
    Type {
        version: Some(2),
        doc: Some("Geometry".to_owned()),
        ..versioned(structs, "io.debezium.data.geometry.Geometry", fields)
    }
}

/// The server stores the SRID, and then well-known binary in little-endian order.
fn geometry(bytes: &[u8], base: Base) -> Option<Value> {
    const POINT_HEADER: &[u8] = &[1, 1, 0, 0, 0];

    let (srid, shape) = bytes.split_first_chunk()?;
    let srid = match i32::from_le_bytes(*srid) {
        0 => Value::Null,
        srid => Value::Int32(srid),
    };
    let wkb = Value::Bytes(shape.to_vec().into());
    if base == Base::Geometry {
        return Some(Value::Struct(vec![wkb, srid, Value::Null]));
    }

    let (&[x, y], []) = shape.strip_prefix(POINT_HEADER)?.as_chunks() else { return None };
    Some(Value::Struct(vec![Value::Float64(f64::from_le_bytes(x)), Value::Float64(f64::from_le_bytes(y)), wkb, srid]))
}
