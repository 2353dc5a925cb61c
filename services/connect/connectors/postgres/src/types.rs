//! Debezium's type for each of PostgreSQL's, and its values from their text.

mod extension;
mod rounding;
pub mod syntax;
mod time;

use highwater_connect_api::Config;
use highwater_connect_api::model::{DECIMAL_DIGITS_MAX, Decimal, Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_capture::types::{DecimalMode, Form, bits, decimal_text, enumeration, named, versioned};

use self::extension::Extension;
pub use self::rounding::Rounding;
use self::time::Temporal;
use crate::shape;

/// The key for the types that have no mapping of their own.
pub const UNKNOWN_KEY: &str = "include.unknown.datatypes";
/// What Debezium sends for an unchanged array of UUIDs, with the default placeholder.
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// A column's type, without domains.
#[derive(Default)]
pub struct SqlType {
    /// `pg_type.typname` of the type or its elements; `enum`, `range` or `record`; empty if the type was dropped.
    pub name: String,
    pub modifier: i32,
    pub is_array: bool,
    /// An enum's labels, with commas between them.
    pub labels: String,
}

/// Turns a column's text into a value.
#[derive(Clone, Debug)]
pub enum Mapping {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    /// A string, with a name below `io.debezium.data` or none.
    Text(&'static str),
    Enum(String),
    Decimal {
        precision: Option<u32>,
        scale: i32,
    },
    VariableDecimal,
    /// With at least this many digits after the point.
    DecimalText(usize),
    Money {
        scale: i32,
        of: Box<Self>,
    },
    Bits(i32),
    /// `bytea`, or else the text of an unknown type.
    Binary {
        is_bytea: bool,
        form: Form,
    },
    Temporal(Temporal),
    Point,
    Hstore {
        is_map: bool,
    },
    Extension(Extension),
    Array(Box<Self>),
}

impl Mapping {
    /// The mapping for a type, or `None` if its columns are left out.
    pub fn new(ty: &SqlType, config: &Config) -> Option<Self> {
        match Self::known(ty, config) {
            None if config.boolean(UNKNOWN_KEY) => Some(Self::Binary { is_bytea: false, form: Form::new(config) }),
            None if sends_unknown(config) => Some(Self::Text("")),
            known => known,
        }
    }

    /// The mapping of a type that has its own.
    pub fn known(ty: &SqlType, config: &Config) -> Option<Self> {
        let decimal = |precise| match (DecimalMode::new(config), precise) {
            (DecimalMode::Double, _) => Self::Float64,
            (DecimalMode::String, Self::Decimal { scale, .. }) => Self::DecimalText(scale.try_into().unwrap_or(0)),
            (DecimalMode::String, _) => Self::DecimalText(0),
            (DecimalMode::Precise, precise) => precise,
        };

        let extension = Extension::named(&ty.name).filter(|_| config.boolean("include.extension.datatypes"));
        let element = match (ty.name.as_str(), ty.modifier) {
            ("bool", _) | ("bit" | "varbit", 1) => Self::Boolean,
            ("int2", _) => Self::Int16,
            ("int4", _) => Self::Int32,
            ("int8" | "oid", _) => Self::Int64,
            ("float4", _) => Self::Float32,
            ("float8", _) => Self::Float64,
            // A declared modifier is 4 plus a number with the precision in its upper 16 bits.
            ("numeric", ..4) => decimal(Self::VariableDecimal),
            ("numeric", modifier) => {
                let precision = Some((modifier - 4).cast_unsigned() >> 16);
                decimal(Self::Decimal { precision, scale: shape::scale(modifier) })
            }
            ("money", _) => {
                let scale = config.integer("money.fraction.digits");
                Self::Money { scale, of: Box::new(decimal(Self::Decimal { precision: None, scale })) }
            }
            ("bit" | "varbit", length) => Self::Bits(if length < 0 { i32::MAX } else { length }),
            ("text" | "varchar" | "bpchar" | "char" | "name" | "citext" | "range" | "", _) => Self::Text(""),
            ("inet" | "cidr" | "macaddr" | "macaddr8", _) => Self::Text(""),
            ("json" | "jsonb", _) => Self::Text("Json"),
            ("xml", _) => Self::Text("Xml"),
            ("uuid", _) => Self::Text("Uuid"),
            ("ltree", _) => Self::Text("Ltree"),
            ("tsvector", _) => Self::Text("Tsvector"),
            ("enum", _) => Self::Enum(ty.labels.clone()),
            ("bytea", _) => Self::Binary { is_bytea: true, form: Form::new(config) },
            ("point", _) => Self::Point,
            ("hstore", _) => Self::Hstore { is_map: config.string("hstore.handling.mode") == "map" },
            _ => Temporal::new(ty, config).map(Self::Temporal).or(extension.map(Self::Extension))?,
        };
        Some(if ty.is_array { Self::Array(Box::new(element)) } else { element })
    }

    /// The Connect type of the mapped values. It is not optional.
    pub fn ty(&self, structs: &mut SchemaBuilder) -> Type {
        match self {
            Self::Boolean => Kind::Boolean.into(),
            Self::Int16 => Kind::Int16.into(),
            Self::Int32 => Kind::Int32.into(),
            Self::Int64 => Kind::Int64.into(),
            Self::Float32 => Kind::Float32.into(),
            Self::Float64 => Kind::Float64.into(),
            Self::Binary { form, .. } => form.ty(),
            Self::Text("") | Self::DecimalText(_) => Kind::String.into(),
            Self::Text(name) => named(Kind::String, &format!("data.{name}")),
            Self::Enum(labels) => enumeration(labels),
            Self::Decimal { precision, scale } => Kind::Decimal { precision: *precision, scale: *scale }.into(),
            Self::VariableDecimal => {
                let fields = vec![Field::new("scale", Kind::Int32), Field::new("value", Kind::Bytes)];
                let ty = versioned(structs, "io.debezium.data.VariableScaleDecimal", fields);
                Type { doc: Some("Variable scaled decimal".to_owned()), ..ty }
            }
            Self::Money { of, .. } => of.ty(structs),
            Self::Bits(length) => bits(*length),
            Self::Temporal(temporal) => temporal.ty(),
            Self::Point => {
                let [x, y] = ["x", "y"].map(|name| Field::new(name, Kind::Float64));
                let wkb = Type::optional(Kind::Bytes);
                let srid = Type::optional(Kind::Int32);
                let fields = vec![x, y, Field::new("wkb", wkb), Field::new("srid", srid)];
                let ty = versioned(structs, "io.debezium.data.geometry.Point", fields);
                Type { doc: Some("Geometry (POINT)".to_owned()), ..ty }
            }
            Self::Hstore { is_map: false } => named(Kind::String, "data.Json"),
            Self::Hstore { is_map: true } => {
                Kind::Map(Box::new(Kind::String.into()), Box::new(Type::optional(Kind::String))).into()
            }
            Self::Extension(extension) => extension.ty(structs),
            Self::Array(element) => Kind::Array(Box::new(Type { optional: true, ..element.ty(structs) })).into(),
        }
    }

    /// `None` if the text is not of this type. A decimal that is no number, such as NaN, or too long is null.
    pub fn value(&self, text: &str) -> Option<Value> {
        Some(match self {
            Self::Boolean => Value::Boolean(matches!(text, "t" | "true" | "1")),
            Self::Int16 => Value::Int16(text.parse().ok()?),
            Self::Int32 => Value::Int32(text.parse().ok()?),
            Self::Int64 => Value::Int64(text.parse().ok()?),
            Self::Float32 => Value::Float32(text.parse().ok()?),
            Self::Float64 => Value::Float64(text.parse().ok()?),
            Self::Text(_) | Self::Enum(_) => Value::String(text.to_owned()),
            Self::Decimal { .. } | Self::VariableDecimal if matches!(text, "NaN" | "Infinity" | "-Infinity") => {
                Value::Null
            }
            Self::Decimal { scale, .. } => Value::Decimal(text.parse::<Decimal>().ok()?.fit(None, *scale).ok()?),
            Self::VariableDecimal if is_too_long(text) => Value::Null,
            Self::VariableDecimal => {
                let trimmed = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
                let decimal: Decimal = trimmed.parse().ok()?;
                Value::Struct(vec![Value::Int32(decimal.scale()), Value::Bytes(decimal.to_be_bytes().into())])
            }
            Self::DecimalText(digits) => Value::String(decimal_text(text, *digits)),
            Self::Money { scale, of } => of.value(&syntax::money(text, *scale)?)?,
            Self::Bits(_) => Value::Bytes(syntax::bits(text).into()),
            Self::Binary { is_bytea: true, form } => form.value(syntax::bytea(text)?),
            Self::Binary { is_bytea: false, form } => form.value(text.into()),
            Self::Temporal(temporal) => temporal.value(text)?,
            Self::Point => point(text)?,
            Self::Hstore { is_map } => hstore(&syntax::items(text)?, *is_map)?,
            Self::Extension(extension) => extension.value(text)?,
            Self::Array(element) => {
                let value = |item: &Option<String>| item.as_ref().map_or(Some(Value::Null), |text| element.value(text));
                let without_bounds = &text[text.find('{')?..];
                let items = if matches!(**element, Self::Extension(Extension::Geometry | Extension::Geography)) {
                    // PostGIS has a delimiter of its own.
                    syntax::items(&without_bounds.replace(':', ","))?
                } else {
                    syntax::items(without_bounds)?
                };
                Value::Array(items.iter().map(value).collect::<Option<_>>()?)
            }
        })
    }

    /// Whether the text cannot be restored from its [value](Self::value).
    pub fn is_lossy(&self, text: &str) -> bool {
        let is_special = || matches!(text, "NaN" | "Infinity" | "-Infinity");
        match self {
            Self::Decimal { .. } => is_special(),
            Self::VariableDecimal => is_special() || text.ends_with('0') && text.contains('.') || is_too_long(text),
            Self::Bits(length) => usize::try_from(*length) != Ok(text.len()),
            Self::Boolean => text.is_empty(),
            Self::Temporal(temporal) => temporal.is_lossy(text),
            // Bounds are printed if one does not start at 1.
            Self::Array(_) if text.starts_with('[') || text.starts_with("{{") => true,
            Self::Array(element) => syntax::items(text).iter().flatten().flatten().any(|item| element.is_lossy(item)),
            Self::Int16 | Self::Int32 | Self::Int64 | Self::Float32 | Self::Float64 | Self::Money { .. } => false,
            Self::Text(_) | Self::Enum(_) | Self::DecimalText(_) | Self::Binary { .. } => false,
            Self::Point | Self::Hstore { .. } | Self::Extension(_) => false,
        }
    }

    /// What a required column holds in an old row that has only the key.
    pub fn zero(&self) -> Value {
        let text = match self {
            Self::Temporal(Temporal::ZonedTimestamp(1..)) => return Self::Temporal(Temporal::ZonedTimestamp(0)).zero(),
            Self::Temporal(temporal) => temporal.epoch(),
            Self::Text(_) | Self::Enum(_) | Self::Hstore { .. } | Self::Binary { is_bytea: false, .. } => "",
            Self::Binary { is_bytea: true, .. } => r"\x",
            Self::Point => "(0,0)",
            Self::Extension(extension) => extension.empty(),
            Self::Array(_) => "{}",
            Self::Boolean | Self::Int16 | Self::Int32 | Self::Int64 | Self::Float32 | Self::Float64 => "0",
            Self::Decimal { .. }
            | Self::VariableDecimal
            | Self::DecimalText(_)
            | Self::Money { .. }
            | Self::Bits(_) => "0",
        };
        self.value(text).expect("the text is of the type")
    }

    /// The default of a column with this SQL expression. A function stands for zero, as in Debezium.
    pub fn default(&self, expression: &str) -> Option<Value> {
        if expression.is_empty() || expression.starts_with("NULL") {
            return None;
        }
        let value = match (self, syntax::constant(expression)) {
            (
                Self::VariableDecimal
                | Self::Binary { .. }
                | Self::Point
                | Self::Hstore { .. }
                | Self::Extension(_)
                | Self::Array(_),
                _,
            ) => None,
            (_, Some(text)) => self.value(&text),
            (Self::Text("Uuid"), None) => self.value("00000000-0000-0000-0000-000000000000"),
            (Self::Text("Json"), None) => self.value("{}"),
            (Self::Enum(_), None) => None,
            (Self::Temporal(temporal), None) => self.value(temporal.epoch()),
            (_, None) => Some(self.zero()),
        };
        value.filter(|value| *value != Value::Null)
    }

    /// What stands for an unchanged TOAST value; null if the type has no such value.
    pub fn placeholder(&self, text: &str) -> Value {
        let string = |text: &str| Value::String(text.to_owned());
        match self {
            Self::Binary { form, .. } => form.value(text.into()),
            Self::Text(_) | Self::Enum(_) | Self::Hstore { is_map: false } => string(text),
            Self::Hstore { is_map: true } => Value::Map(vec![(string(text), string(text))]),
            Self::Array(element) => match (&**element, element.placeholder(text)) {
                (Self::Int32 | Self::Int64, _) => {
                    Value::Array(text.bytes().filter_map(|byte| element.value(&byte.to_string())).collect())
                }
                (Self::Text("Uuid"), _) => Value::Array(vec![string(UUID_PLACEHOLDER)]),
                (_, Value::Null) => Value::Null,
                (_, value) => Value::Array(vec![value]),
            },
            _ => Value::Null,
        }
    }
}

/// Whether records have the columns whose types have no mapping of their own.
pub fn sends_unknown(config: &Config) -> bool {
    !config.is_set(UNKNOWN_KEY) || config.boolean(UNKNOWN_KEY)
}

fn is_too_long(number: &str) -> bool {
    number.len() > DECIMAL_DIGITS_MAX as usize && number.parse::<Decimal>().is_err()
}

fn point(text: &str) -> Option<Value> {
    let (x, y) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
    let x: f64 = x.parse().ok()?;
    let y: f64 = y.parse().ok()?;

    // Well-known binary starts with the byte order (little-endian) and the type (point).
    let wkb = [&[1, 1, 0, 0, 0][..], &x.to_le_bytes(), &y.to_le_bytes()].concat();
    Some(Value::Struct(vec![Value::Float64(x), Value::Float64(y), Value::Bytes(wkb.into()), Value::Null]))
}

fn hstore(items: &[Option<String>], is_map: bool) -> Option<Value> {
    let (pairs, []) = items.as_chunks::<2>() else { return None };
    let string = |text: &Option<String>| text.clone().map_or(Value::Null, Value::String);
    Some(if is_map {
        Value::Map(pairs.iter().map(|[key, value]| (string(key), string(value))).collect())
    } else {
        let pair = |[key, value]: &[_; 2]| format!("{}:{}", serde_json::json!(key), serde_json::json!(value));
        Value::String(format!("{{{}}}", pairs.iter().map(pair).collect::<Vec<_>>().join(",")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_lose_something_are_recognized() {
        let array = |element| Mapping::Array(Box::new(element));
        for (mapping, whole, lossy) in [
            (array(Mapping::Text("")), r#"{"{a}"}"#, "{{a},{b}}"),
            (array(Mapping::Int32), "{1}", "[0:0]={1}"),
            (array(Mapping::VariableDecimal), "{10,NULL}", "{1,NaN}"),
            (Mapping::VariableDecimal, "1.5", "1.50"),
            (Mapping::VariableDecimal, &"9".repeat(1000), &"9".repeat(1001)),
            (Mapping::Bits(4), "0011", "011"),
            (Mapping::Temporal(Temporal::Interval { is_text: false }), "PT1M", "P1M"),
            (Mapping::Temporal(Temporal::ZonedTime), "01:00:00+00", "01:00:00+02"),
        ] {
            assert!(!mapping.is_lossy(whole) && mapping.is_lossy(lossy), "{lossy}");
            assert!(mapping.value(lossy).is_some(), "{lossy}");
        }
    }
}
