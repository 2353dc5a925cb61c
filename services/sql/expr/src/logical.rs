//! The logical types of Connect, Debezium and Avro: what an integer or bytes mean under the name that a schema has.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_sql_syntax::{Error, Result, Type};
use serde::Deserialize;

use crate::decimal::Decimal;
use crate::{Value, cast, time};

/// The name of Connect's decimal, which is the bytes of its unscaled value.
pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
/// The name of Debezium's struct of a scale and such bytes.
pub const VARIABLE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// The parts of a schema in Connect's JSON that say how to read a value.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ConnectSchema {
    /// Such as `struct` or `int64`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The logical type.
    pub name: Option<String>,
    /// Its name in the enclosing struct.
    pub field: String,
    /// The fields of a struct.
    pub fields: Vec<Self>,
    /// The elements of an array, or the values of a map.
    #[serde(alias = "values")]
    pub items: Option<Box<Self>>,
    /// The keys of a map.
    pub keys: Option<Box<Self>>,
    /// A decimal has its `scale` here.
    pub parameters: std::collections::BTreeMap<String, String>,
}

/// What an integer with a logical type of time counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    /// Days.
    Days,
    /// This many make a millisecond.
    PerMillisecond(i64),
}

#[derive(Deserialize)]
struct VariableDecimal {
    scale: i32,
    value: String,
}

impl ConnectSchema {
    /// The schema of a struct's field.
    pub fn field(&self, name: &str) -> Option<&Self> {
        self.fields.iter().find(|schema| schema.field == name)
    }

    /// The scale, if this is Connect's decimal.
    pub fn decimal_scale(&self) -> Option<i32> {
        self.parameters.get("scale").filter(|_| self.name.as_deref() == Some(DECIMAL))?.parse().ok()
    }

    /// Reads the JSON text of a value. `None` if the logical type makes no difference for `ty`.
    pub(crate) fn read(&self, json: &str, ty: &Type) -> Option<Result<Value>> {
        let name = self.name.as_deref()?;
        if let Some(unit) = TimeUnit::of(name, ty) {
            return Some(unit.read(json.parse().ok()?, ty));
        }
        if !ty.is_number() {
            return None;
        }

        let VariableDecimal { scale, value } = match name {
            VARIABLE_DECIMAL => serde_json::from_str(json).ok()?,
            _ => VariableDecimal { scale: self.decimal_scale()?, value: serde_json::from_str(json).ok()? },
        };
        Some(BASE64.decode(value).map_err(Error::new).and_then(|unscaled| read_decimal(&unscaled, scale, ty)))
    }
}

impl TimeUnit {
    /// The unit of a logical type, if a column of type `ty` needs one. A BIGINT column gets the bare integer.
    pub fn of(name: &str, ty: &Type) -> Option<Self> {
        if !matches!(ty, Type::Date | Type::Time | Type::Timestamp) {
            return None;
        }

        let prefixes = ["io.debezium.time.", "org.apache.kafka.connect.data.", "local-"];
        match prefixes.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name) {
            "Date" => Some(Self::Days),
            "Time" | "Timestamp" | "timestamp-millis" => Some(Self::PerMillisecond(1)),
            "MicroTime" | "MicroTimestamp" | "time-micros" | "timestamp-micros" => Some(Self::PerMillisecond(1000)),
            "NanoTime" | "NanoTimestamp" | "timestamp-nanos" => Some(Self::PerMillisecond(1_000_000)),
            _ => None,
        }
    }

    /// The date, time or timestamp that a count stands for, rounded down to milliseconds.
    ///
    /// # Errors
    /// It is out of range.
    pub fn read(self, count: i64, ty: &Type) -> Result<Value> {
        let ms = match self {
            Self::Days => count.checked_mul(time::DAY_MS).ok_or_else(|| Error::new("the date is out of range"))?,
            Self::PerMillisecond(units) => count.div_euclid(units),
        };
        time::at(ms, ty)
    }

    /// The count for a date, time or timestamp. `None` if it is out of range.
    pub fn count(self, value: &Value) -> Option<i64> {
        let ms = time::milliseconds(value)?;
        match self {
            Self::Days => Some(ms.div_euclid(time::DAY_MS)),
            Self::PerMillisecond(units) => ms.checked_mul(units),
        }
    }
}

/// The number of type `ty` with an unscaled value in big-endian two's complement.
///
/// # Errors
/// It does not fit the type.
pub fn read_decimal(unscaled: &[u8], scale: i32, ty: &Type) -> Result<Value> {
    let number = Decimal::from_be_bytes(unscaled, scale).map_err(Error::new)?;
    cast::parse_number(&number.to_string(), ty)
}
