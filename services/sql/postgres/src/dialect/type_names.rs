//! The types that a cast can name.

use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, TimezoneInfo};

use super::numeric::{Digits, PRECISION_MAX};
use super::{Type, unsupported};
use crate::types::PgType;
use crate::{Result, SqlState};

/// What the brackets after the name of a type say.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Modifier {
    None,
    /// The precision and scale of a `numeric`, which are in its Arrow type.
    Digits,
    /// The most characters of a string.
    Length(usize),
}

/// The name in `pg_type` of a type or of its elements.
pub(crate) fn base_name(syntax: &DataType) -> String {
    let name = match syntax {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => return base_name(element),
        DataType::Custom(name, _) => {
            let name = name.to_string().to_lowercase().replace('"', "");
            return name.trim_start_matches("pg_catalog.").to_owned();
        }
        DataType::Boolean => "bool",
        DataType::SmallInt(None) => "int2",
        DataType::Int(None) | DataType::Integer(None) => "int4",
        DataType::BigInt(None) => "int8",
        DataType::Real | DataType::Float(ExactNumberInfo::Precision(..=24)) => "float4",
        DataType::DoublePrecision | DataType::Float(_) => "float8",
        DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) => "numeric",
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::CharVarying(_) => "varchar",
        DataType::Char(_) | DataType::Character(_) => "bpchar",
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => "timestamptz",
        DataType::Timestamp(..) => "timestamp",
        DataType::Time(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => "time",
        DataType::Interval { .. } => "interval",
        other => return other.to_string().to_lowercase(),
    };
    name.to_owned()
}

pub(crate) fn resolve(syntax: &DataType, time_zone: &str) -> Result<(Type, Modifier)> {
    let name = base_name(syntax);
    let Some(named) = PgType::named(&name) else {
        return Err(SqlState::UNDEFINED_OBJECT.error(format_args!("type \"{name}\" does not exist")));
    };
    let ty = Type::of(&named.field("", time_zone));
    with_modifier(syntax, ty).ok_or_else(|| unsupported(format_args!("the type {syntax}")))
}

fn with_modifier(syntax: &DataType, base: Type) -> Option<(Type, Modifier)> {
    match syntax {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
            let (element, modifier) = with_modifier(element, base)?;
            (!matches!(modifier, Modifier::Length(_))).then(|| (element.array(), modifier))
        }
        DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => match *digits {
            ExactNumberInfo::None => Some((base, Modifier::None)),
            ExactNumberInfo::Precision(precision) => numeric(precision, 0),
            ExactNumberInfo::PrecisionAndScale(precision, scale) => numeric(precision, scale),
        },
        DataType::Varchar(Some(length))
        | DataType::CharacterVarying(Some(length))
        | DataType::CharVarying(Some(length)) => {
            let CharacterLength::IntegerLength { length: length @ 1.., unit: None } = *length else { return None };
            Some((base, Modifier::Length(length.try_into().ok()?)))
        }
        // Longer ones would have to be padded, and compared without their padding.
        DataType::Char(length) | DataType::Character(length) => {
            let is_single = matches!(length, None | Some(CharacterLength::IntegerLength { length: 1, .. }));
            is_single.then_some((base, Modifier::Length(1)))
        }
        DataType::Timestamp(Some(..6), _)
        | DataType::Time(Some(..6), _)
        | DataType::Interval { fields: Some(_), .. }
        | DataType::Interval { precision: Some(..6), .. } => None,
        DataType::Custom(_, modifiers) if !modifiers.is_empty() => None,
        _ => Some((base, Modifier::None)),
    }
}

fn numeric(precision: u64, scale: i64) -> Option<(Type, Modifier)> {
    let precision = i32::try_from(precision).ok().filter(|precision| *precision > 0)?;
    let scale = i32::try_from(scale).ok().filter(|scale| (0..=precision.min(PRECISION_MAX)).contains(scale))?;
    Some((Digits { whole: precision - scale, scale }.ty(), Modifier::Digits))
}
