//! Values as literals for the columns that they go to.
//!
//! The column decides: a number is a date in a date column, and a struct is JSON in a text column. Whatever MySQL would
//! silently coerce to another number is an error here.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_calendar::sql::{self, DAY_US};
use highwater_calendar_zoned::wall_clock_us;
use highwater_connect_api::model::{Decimal, Value};
use highwater_connect_api::{Error, Result};
use jiff::tz::TimeZone;

use super::datum::{Datum, Logical, MICRO, MILLI};
use crate::database::Class;
use crate::dialect::{Dialect, excerpt};

/// Debezium's infinite timestamps are beyond this in any unit, and PostgreSQL's finite ones that fit are below.
const INFINITE_TIMESTAMP: u64 = 9_223_372_036_825_200_000;
/// A date at least this many days from the epoch stands for infinity.
const INFINITE_DATE: u64 = 2_145_042_906;
/// The milliseconds of the year 10000. A larger number without a schema is in another unit.
const PLAUSIBLE_MILLIS_MAX: u64 = 253_402_300_800_000;
/// The longest string of bits: PostgreSQL's limit for a declared length.
const BITS_MAX: usize = 83_886_080;

/// Writes the values of one record.
#[derive(Clone, Copy)]
pub struct Encoder<'a> {
    pub dialect: Dialect,
    pub zone: &'a TimeZone,
    /// Whether numbers without a schema have Debezium's units, not Connect's.
    pub is_envelope: bool,
}

/// A value in the server's notation, not yet quoted.
enum Plain {
    Null,
    /// Only digits, signs, a point and an exponent.
    Number(String),
    Text(String),
    Bytes(Vec<u8>),
}

impl Encoder<'_> {
    pub fn literal(self, datum: Datum<'_>, class: &Class) -> Result<String> {
        Ok(self.quote(self.plain(datum, class)?))
    }

    fn quote(self, plain: Plain) -> String {
        match (plain, self.dialect) {
            (Plain::Null, _) => "NULL".to_owned(),
            (Plain::Number(number), Dialect::MySql) => number,
            (Plain::Number(text) | Plain::Text(text), _) => self.dialect.text(&text),
            (Plain::Bytes(bytes), Dialect::Postgres) => format!(r"E'\\x{}'", hex::encode(bytes)),
            (Plain::Bytes(bytes), Dialect::MySql) => format!("X'{}'", hex::encode(bytes)),
        }
    }

    /// The literal for a value that `datum` only approximates, if the column can hold it. `text` is PostgreSQL's.
    pub fn exact(self, text: &str, datum: Datum<'_>, class: &Class) -> Option<String> {
        match (class, datum.value) {
            (Class::Json | Class::Text, Value::Array(elements)) if text.starts_with("{{") => {
                let json = reshape(text, ['[', ']'], elements, |_, element| datum.inner(element).json().ok())?;
                Some(self.dialect.text(&json))
            }
            // The source's elements may have another notation than the column's, as `hstore` and `money` do.
            (Class::Array(class), Value::Array(elements))
                if matches!(**class, Class::Json | Class::Decimal(_) | Class::Float64) =>
            {
                let item = |item: &str, element: &Value| match item.parse::<f64>() {
                    Ok(_) => Some(item.to_owned()),
                    Err(_) => self.array(datum.inner(element), class).ok(),
                };
                Some(self.dialect.text(&reshape(text, ['{', '}'], elements, item)?))
            }
            (Class::Text, Value::Array(_)) => None,
            // The column has its own scale, so trailing zeros mean nothing.
            (Class::Decimal(Some(_)), _) if !datum.is_null() => self.literal(datum, class).ok(),
            (Class::Json | Class::Bytes | Class::Integer(_), _) => None,
            _ => (self.dialect == Dialect::Postgres || *class == Class::Text).then(|| self.dialect.text(text)),
        }
    }

    fn plain(self, datum: Datum<'_>, class: &Class) -> Result<Plain> {
        let datum = datum.branch();
        match (class, datum.value) {
            (_, Value::Null) => Ok(Plain::Null),
            (Class::Integer(_) | Class::Float32 | Class::Float64 | Class::Decimal(_), _) => self.number(datum, class),
            (Class::Array(element), Value::Array(_)) => self.array(datum, element).map(Plain::Text),
            (Class::Json, Value::String(text)) if is_json(text) => Ok(Plain::Text(text.clone())),
            (Class::Json, _) => datum.json().map(Plain::Text),
            (Class::Bytes, Value::Bytes(bytes)) => Ok(Plain::Bytes(bytes.to_vec())),
            (Class::Bytes, Value::String(text)) if datum.ty().is_none() => from_base64(text).map(Plain::Bytes),
            (Class::Bytes, _) => Ok(Plain::Bytes(self.text(datum, class)?.into_bytes())),
            (Class::Hstore, _) => Ok(Plain::Text(hstore(self.text(datum, class)?))),
            (Class::Bits, _) => self.bits(datum),
            _ => self.text(datum, class).map(Plain::Text),
        }
    }

    fn number(self, datum: Datum<'_>, class: &Class) -> Result<Plain> {
        if let Some(integer) = datum.integer() {
            return Ok(Plain::Number(integer.to_string()));
        }

        let text = match *datum.value {
            Value::Boolean(flag) => u8::from(flag).to_string(),
            // MySQL reads a double, and the shortest digits of the largest float are beyond its range.
            Value::Float32(number) if *class == Class::Float32 => format!("{:?}", f64::from(number)),
            Value::Map(_) | Value::Struct(_) => variable_decimal(datum)?.to_string(),
            _ => self.text(datum, class)?,
        };

        let is_float = matches!(datum.value, Value::Float32(_) | Value::Float64(_));
        let is_special = || text.parse::<f64>().is_ok_and(|number| !number.is_finite());
        match (text.trim().parse::<Decimal>(), class) {
            (Ok(number), Class::Integer(_)) => Ok(Plain::Number(number.fit(None, 0)?.to_string())),
            // The server would round it. A float is approximate anyway.
            (Ok(number), Class::Decimal(Some((_, scale)))) if number.scale() > *scale && !is_float => {
                let remedy = "Widen the column, or send schemas and set auto.evolve=true.";
                let fitted = number.fit(None, *scale).map_err(|error| Error::data(error).with_remedy(remedy))?;
                Ok(Plain::Number(fitted.to_string()))
            }
            (Ok(number), Class::Decimal(_)) => Ok(Plain::Number(number.to_string())),
            (Ok(_), _) => Ok(Plain::Number(text.trim().to_owned())),
            (Err(_), _) if self.dialect == Dialect::Postgres && is_special() => Ok(Plain::Text(text)),
            (Err(_), Class::Decimal(_)) if datum.ty().is_none() => Err(not_a("number", &text).with_remedy(
                "Send schemas, or set decimal.handling.mode=string or decimal.format=NUMERIC at the source.",
            )),
            (Err(_), _) => Err(not_a("number", &text)),
        }
    }

    /// PostgreSQL's notation for an array.
    fn array(self, datum: Datum<'_>, class: &Class) -> Result<String> {
        let Value::Array(elements) = datum.value else {
            let text = match self.plain(datum, class)? {
                Plain::Null => return Ok("NULL".to_owned()),
                Plain::Number(text) | Plain::Text(text) => text,
                Plain::Bytes(bytes) => format!(r"\x{}", hex::encode(bytes)),
            };
            return Ok(quoted(&text));
        };
        let elements = elements.iter().map(|element| self.array(datum.inner(element), class));
        Ok(format!("{{{}}}", elements.collect::<Result<Vec<_>>>()?.join(",")))
    }

    fn bits(self, datum: Datum<'_>) -> Result<Plain> {
        let mut bytes = match datum.value {
            Value::Bytes(bytes) => bytes.to_vec(),
            Value::String(text) if self.dialect == Dialect::Postgres => return Ok(Plain::Text(text.clone())),
            _ => return self.number(datum, &Class::Integer(64)),
        };

        if datum.logical() == Some(Logical::Bits) {
            bytes.reverse();
        }
        if self.dialect == Dialect::MySql {
            return Ok(Plain::Bytes(bytes));
        }

        let digits: String = bytes.iter().map(|byte| format!("{byte:08b}")).collect();
        let declared = datum.ty().and_then(|ty| ty.parameters.get("length")?.parse().ok());
        let digits = digits.trim_start_matches('0');
        let length: usize = declared.filter(|length| *length <= BITS_MAX).unwrap_or(0);
        Ok(Plain::Text("0".repeat(length.saturating_sub(digits.len())) + digits))
    }

    fn text(self, datum: Datum<'_>, class: &Class) -> Result<String> {
        if let Some(text) = datum.text() {
            return Ok(self.adapt(text, class));
        }

        if let Some(number) = datum.integer() {
            return match datum.logical().or_else(|| self.assumed_logical(number, class)) {
                Some(logical) => self.temporal(number, logical, class),
                None if matches!(class, Class::Timestamp { .. }) => {
                    Err(not_a("time in milliseconds", &number.to_string())
                        .with_remedy("Send schemas, or convert the field with the TimestampConverter transform."))
                }
                None => Ok(number.to_string()),
            };
        }

        match (datum.value, datum.logical()) {
            (Value::Boolean(flag), _) => Ok(flag.to_string()),
            (Value::Float32(number), _) => Ok(format!("{number:?}")),
            (Value::Float64(number), _) => Ok(format!("{number:?}")),
            (Value::Decimal(number), _) => Ok(number.to_string()),
            (Value::Bytes(bytes), _) => {
                String::from_utf8(bytes.to_vec()).map_err(|_| not_a("text", &hex::encode(bytes)))
            }
            (_, Some(Logical::VariableDecimal)) => Ok(variable_decimal(datum)?.to_string()),
            (_, Some(Logical::Point)) if *class == Class::Other => {
                let coordinate = |name| self.text(datum.field(name).ok_or_else(|| not_a("point", name))?, class);
                Ok(format!("({},{})", coordinate("x")?, coordinate("y")?))
            }
            _ => datum.json(),
        }
    }

    /// Rewrites ISO 8601 for a column that would reject or drop its offset, or reject its year.
    fn adapt(self, text: &str, class: &Class) -> String {
        if let Class::Timestamp { .. } = class
            && let Some(instant) = sql::parse_far_instant(text)
        {
            return self.instant(instant, class);
        }
        match class {
            Class::Timestamp { is_zoned: true, .. } if self.dialect == Dialect::Postgres => text.to_owned(),
            Class::Timestamp { .. } => match text.parse::<jiff::Timestamp>() {
                Ok(instant) => self.instant(instant.as_microsecond(), class),
                Err(_) => text.to_owned(),
            },
            Class::Date | Class::Time(_) => text.trim_end_matches('Z').to_owned(),
            _ => text.to_owned(),
        }
    }

    /// The meaning of a number that has none of its own. Debezium's unit follows the precision of its column.
    fn assumed_logical(self, number: i64, class: &Class) -> Option<Logical> {
        let unit = |digits: u8| if self.is_envelope && digits > 3 { MICRO } else { MILLI };
        match *class {
            Class::Date => Some(Logical::Date),
            Class::Time(digits) => Some(Logical::Time(unit(digits))),
            Class::Timestamp { digits, .. } => {
                let logical = if self.is_envelope { Logical::Local(unit(digits)) } else { Logical::Instant(MILLI) };
                let is_plausible = !(PLAUSIBLE_MILLIS_MAX..INFINITE_TIMESTAMP).contains(&number.unsigned_abs());
                (unit(digits) == MICRO || is_plausible).then_some(logical)
            }
            _ => None,
        }
    }

    fn temporal(self, number: i64, logical: Logical, class: &Class) -> Result<String> {
        let micros = |unit: i64| {
            let micros = (i128::from(number) * i128::from(unit)).div_euclid(1000);
            // The margin leaves space for a zone's offset.
            let fitting =
                i64::try_from(micros).ok().filter(|micros| micros.unsigned_abs() < (i64::MAX - DAY_US) as u64);
            fitting.ok_or_else(|| not_a("time that a database can store", &number.to_string()))
        };
        let infinity = || if number < 0 { "-infinity" } else { "infinity" }.to_owned();

        Ok(match logical {
            Logical::Date if number.unsigned_abs() >= INFINITE_DATE => infinity(),
            Logical::Local(_) | Logical::Instant(_) if number.unsigned_abs() >= INFINITE_TIMESTAMP => infinity(),
            Logical::Date => sql::print_date(number),
            Logical::Time(unit) | Logical::Duration(unit) => sql::print_time(micros(unit)?),
            Logical::Local(unit) => sql::print_timestamp(micros(unit)?),
            Logical::Instant(unit) => self.instant(micros(unit)?, class),
            _ => number.to_string(),
        })
    }

    fn instant(self, micros: i64, class: &Class) -> String {
        let is_zoned = matches!(class, Class::Timestamp { is_zoned: true, .. });
        sql::print_timestamp(if is_zoned { micros } else { wall_clock_us(micros, self.zone) })
    }
}

/// Debezium's `{scale, value}`.
pub fn variable_decimal(datum: Datum<'_>) -> Result<Decimal> {
    let scale = datum.field("scale").and_then(|scale| i32::try_from(scale.integer()?).ok());
    match (scale, datum.field("value").map(|field| field.value)) {
        (Some(scale), Some(Value::Bytes(bytes))) => Ok(Decimal::from_be_bytes(bytes, scale)?),
        (Some(scale), Some(Value::String(text))) => Ok(Decimal::from_be_bytes(&from_base64(text)?, scale)?),
        _ => Err(not_a("number", &datum.json()?)),
    }
}

/// An element of PostgreSQL's arrays and `hstore`.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
}

/// Rewrites a JSON object. Other text is taken to be in the notation of `hstore` already.
fn hstore(text: String) -> String {
    let Ok(serde_json::Value::Object(entries)) = serde_json::from_str(&text) else { return text };
    let pair = |(key, value): (&String, &serde_json::Value)| match value {
        serde_json::Value::Null => format!("{}=>NULL", quoted(key)),
        serde_json::Value::String(text) => format!("{}=>{}", quoted(key), quoted(text)),
        other => format!("{}=>{}", quoted(key), quoted(&other.to_string())),
    };
    entries.iter().map(pair).collect::<Vec<_>>().join(",")
}

/// Keeps the dimensions of an array's text, and replaces each item with what `convert` makes of it and its element.
fn reshape(
    text: &str,
    [open, close]: [char; 2],
    elements: &[Value],
    convert: impl Fn(&str, &Value) -> Option<String>,
) -> Option<String> {
    let (bounds, body) = text.split_at(text.find('{')?);
    let mut reshaped = bounds.to_owned();
    let mut elements = elements.iter();
    let mut characters = body.char_indices();
    let mut item_start = 0;
    let mut is_quoted = false;

    while let Some((position, character)) = characters.next() {
        match character {
            '\\' => _ = characters.next(),
            '"' => is_quoted = !is_quoted,
            '{' | '}' | ',' if !is_quoted => {
                if item_start < position {
                    reshaped += &convert(&body[item_start..position], elements.next()?)?;
                }
                reshaped.push(match character {
                    '{' => open,
                    '}' => close,
                    comma => comma,
                });
                item_start = position + 1;
            }
            _ => {}
        }
    }
    Some(reshaped)
}

pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok()
}

fn from_base64(text: &str) -> Result<Vec<u8>> {
    BASE64_STANDARD.decode(text).map_err(|_| not_a("base64 string", text))
}

fn not_a(expected: &str, found: &str) -> Error {
    Error::data(format_args!("{:?} is not a {expected}", excerpt(found)))
}
