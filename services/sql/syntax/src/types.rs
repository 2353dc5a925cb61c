//! The types of columns and expressions.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The greatest precision of a decimal.
pub const DECIMAL_DIGITS_MAX: u8 = 38;

/// A type. Each has NULL among its values. It is stored as its SQL text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Type {
    /// That of the literal NULL, which converts to any other.
    Null,
    /// True or false.
    Boolean,
    /// 32 bits.
    Int,
    /// 64 bits.
    BigInt,
    /// IEEE 754, 64 bits.
    Double,
    /// The digits in all, and those after the point.
    Decimal(u8, u8),
    /// Text.
    String,
    /// Bytes.
    Bytes,
    /// A day.
    Date,
    /// A time of day, in milliseconds.
    Time,
    /// An instant, in milliseconds.
    Timestamp,
    /// Elements of one type.
    Array(Box<Type>),
    /// Keys and values.
    Map(Box<Type>, Box<Type>),
    /// Named fields.
    Struct(Vec<(String, Type)>),
    /// A name of `CREATE TYPE`. It occurs only in statements, never in plans.
    Named(String),
}

/// Prints a name in backticks.
pub struct Quoted<'a>(pub &'a str);

impl Type {
    /// Whether it has arithmetic.
    pub fn is_number(&self) -> bool {
        matches!(self, Self::Int | Self::BigInt | Self::Double | Self::Decimal(..))
    }

    /// Whether the type is an array, a map or a struct.
    pub fn is_nested(&self) -> bool {
        matches!(self, Self::Array(_) | Self::Map(..) | Self::Struct(_))
    }

    /// The types that it consists of.
    pub fn parts(&self) -> Vec<&Self> {
        match self {
            Self::Array(element) => vec![element],
            Self::Map(key, value) => vec![key, value],
            Self::Struct(fields) => fields.iter().map(|(_, ty)| ty).collect(),
            _ => Vec::new(),
        }
    }

    /// This type with `map` applied to its element, key, value or field types.
    ///
    /// # Errors
    /// The first error that `map` returns.
    pub fn map_parts<E>(&self, mut map: impl FnMut(&Self) -> Result<Self, E>) -> Result<Self, E> {
        Ok(match self {
            Self::Array(element) => Self::Array(map(element)?.into()),
            Self::Map(key, value) => Self::Map(map(key)?.into(), map(value)?.into()),
            Self::Struct(fields) => {
                Self::Struct(fields.iter().map(|(name, ty)| Ok((name.clone(), map(ty)?))).collect::<Result<_, _>>()?)
            }
            other => other.clone(),
        })
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Boolean => f.write_str("BOOLEAN"),
            Self::Int => f.write_str("INTEGER"),
            Self::BigInt => f.write_str("BIGINT"),
            Self::Double => f.write_str("DOUBLE"),
            Self::Decimal(precision, scale) => write!(f, "DECIMAL({precision}, {scale})"),
            Self::String => f.write_str("STRING"),
            Self::Bytes => f.write_str("BYTES"),
            Self::Date => f.write_str("DATE"),
            Self::Time => f.write_str("TIME"),
            Self::Timestamp => f.write_str("TIMESTAMP"),
            Self::Array(element) => write!(f, "ARRAY<{element}>"),
            Self::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            Self::Struct(fields) => {
                let fields: Vec<_> = fields.iter().map(|(name, ty)| format!("{} {ty}", Quoted(name))).collect();
                write!(f, "STRUCT<{}>", fields.join(", "))
            }
            Self::Named(name) => Quoted(name).fmt(f),
        }
    }
}

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.0.replace('`', "``"))
    }
}

impl From<Type> for String {
    fn from(ty: Type) -> Self {
        ty.to_string()
    }
}

impl TryFrom<String> for Type {
    type Error = crate::Error;

    fn try_from(text: String) -> crate::Result<Self> {
        crate::parse_type(&text)
    }
}
