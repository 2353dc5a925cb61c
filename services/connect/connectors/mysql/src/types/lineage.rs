//! What `__highwater.columns` says about a column. The SQL sink expects it in PostgreSQL's terms.

use highwater_calendar::sql::{DAY_US, print_date, print_timestamp};

use super::cell::Cell;
use super::time::since_epoch;
use crate::schema::{Base, Column, ColumnType, Literal};

/// The OID of the nearest type of PostgreSQL, and a number that changes with the type's size.
pub fn postgres_type(ty: &ColumnType) -> (u32, i32) {
    let oid = match ty.base {
        Base::TinyInt | Base::SmallInt => 21,
        Base::MediumInt | Base::Int | Base::Year => 23,
        Base::BigInt => 20,
        Base::Decimal => 1700,
        Base::Float => 700,
        Base::Double => 701,
        Base::Bit if ty.length == 1 => 16,
        Base::Bit => 1560,
        Base::Char | Base::VarChar | Base::Text | Base::Enum | Base::Set | Base::Inet4 | Base::Inet6 => 25,
        Base::Binary | Base::VarBinary | Base::Blob => 17,
        Base::Json | Base::Geometry => 3802,
        Base::Date => 1082,
        Base::Time => 1083,
        Base::DateTime => 1114,
        Base::Timestamp => 1184,
        Base::Point => 600,
        Base::Vector => 1021,
        Base::Uuid => 2950,
    };
    (oid, (ty.length << 8 | ty.scale << 1 | u32::from(ty.is_unsigned)).cast_signed())
}

/// The text of the value that existing rows get in a new column, if it is certain and the same in every handling mode.
pub fn backfill(column: &Column) -> Option<String> {
    let ty = &column.ty;
    let implicit = match ty.labels.first() {
        Some(label) if ty.base == Base::Enum => label,
        _ if ty.base.is_number() => "0",
        _ => "",
    };
    let literal = column.default.clone().unwrap_or_else(|| Literal::Text(implicit.to_owned()));

    match (Cell::of_literal(&literal, ty)?, ty.base) {
        (Cell::Integer(number), Base::Enum) => ty.labels.get(usize::try_from(number - 1).ok()?).cloned(),
        (Cell::Integer(number), Base::Bit) if ty.length == 1 => Some(number.to_string()),
        (Cell::Integer(number), base) if base.is_number() => Some(i64::try_from(number).ok()?.to_string()),
        (Cell::Decimal(number), _) => Some(number.to_string()),
        (Cell::Float(number), _) if ty.length == 0 => Some(number.to_string()),
        (Cell::Text(text), base) if base.is_text() && !text.contains('\0') => Some(text),
        (Cell::Local(date, _), Base::Date) if date.year >= 100 => Some(print_date(since_epoch(date, 0)? / DAY_US)),
        (Cell::Local(date, time), Base::DateTime) if date.year >= 100 => since_epoch(date, time).map(print_timestamp),
        (_, _) => None,
    }
}
