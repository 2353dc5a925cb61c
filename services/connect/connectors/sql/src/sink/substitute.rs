//! Substitutes for values that are ordinary elsewhere and that the target's types cannot hold.
//!
//! Deliberately absent: values that only break a declared length or a constraint, which are the user's own rules.

use highwater_connect_api::model::Value;

use crate::database::{Class, Column};
use crate::dialect::Dialect;

/// The text with U+FFFD for each NUL, if it has any that the column cannot hold.
pub fn without_nul(text: &str, column: &Column) -> Option<String> {
    if text.contains('\0') {
        return Some(text.replace('\0', "\u{fffd}"));
    }

    // Unlike `jsonb`, the type `json` stores an escape as it is.
    if column.class != Class::Json || column.type_name != "jsonb" || !text.contains(r"\u0000") {
        return None;
    }
    let parts: Vec<_> = text.split(r"\\").map(|part| part.replace(r"\u0000", r"\ufffd")).collect();
    Some(parts.join(r"\\")).filter(|replaced| replaced != text)
}

/// The literal for a time that is outside a day in PostgreSQL, or beyond the longest duration in MySQL.
pub fn time_in_range(text: &str, column: &Column, dialect: Dialect) -> Option<String> {
    let Class::Time(_) = column.class else { return None };
    let (hours, rest) = text.split_once(':')?;
    let nearest = match (dialect, hours.parse::<i64>().ok()?) {
        (Dialect::Postgres, _) if hours.starts_with('-') => "00:00:00",
        (Dialect::Postgres, 24) if rest.contains(|digit| matches!(digit, '1'..='9')) => "24:00:00",
        (Dialect::Postgres, 25..) => "24:00:00",
        (Dialect::MySql, ..=-839) => "-838:59:59",
        (Dialect::MySql, 839..) => "838:59:59",
        (Dialect::Postgres | Dialect::MySql, _) => return None,
    };
    Some(null_or(nearest, column))
}

/// The literal for MySQL's year 0 in PostgreSQL, or for a date outside the years 0 to 9999 in MySQL.
pub fn date_in_range(text: &str, column: &Column, dialect: Dialect) -> Option<String> {
    if !matches!(column.class, Class::Date | Class::Timestamp { .. }) {
        return None;
    }

    let year = text.split_once('-').and_then(|(year, _)| year.parse::<u32>().ok());
    let nearest = match dialect {
        Dialect::Postgres if year == Some(0) => "0001-01-01",
        Dialect::MySql if text == "-infinity" || text.ends_with(" BC") => "0001-01-01",
        Dialect::MySql if text == "infinity" || year > Some(9999) => "9999-12-31",
        Dialect::Postgres | Dialect::MySql => return None,
    };
    Some(null_or(nearest, column))
}

/// The literal for a NaN or an infinity, which MySQL's numbers lack.
pub fn finite_number(value: &Value, column: &Column) -> Option<&'static str> {
    if !matches!(column.class, Class::Float32 | Class::Float64 | Class::Decimal(_)) {
        return None;
    }

    let is_special = match value {
        Value::Float32(number) => !number.is_finite(),
        Value::Float64(number) => !number.is_finite(),
        Value::String(text) => ["NaN", "Infinity", "-Infinity"].iter().any(|name| text.eq_ignore_ascii_case(name)),
        _ => false,
    };
    is_special.then_some(if column.is_nullable { "NULL" } else { "0" })
}

fn null_or(nearest: &str, column: &Column) -> String {
    if column.is_nullable { "NULL".to_owned() } else { format!("'{nearest}'") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_escaped_nul_is_replaced_in_jsonb() {
        let column = |name: &str| Column { type_name: name.to_owned(), ..Column::new("v", Class::Json) };
        assert_eq!(without_nul(r#""\\\u0000""#, &column("jsonb")).as_deref(), Some(r#""\\\ufffd""#));
        assert_eq!(without_nul(r#""\\u0000""#, &column("jsonb")), None);
        assert_eq!(without_nul(r#""\u0000""#, &column("json")), None);
    }

    #[test]
    fn a_time_outside_a_day_becomes_null_or_the_nearest() {
        for (text, is_nullable, expected) in [
            ("24:00:00", true, None),
            ("24:00:00.1", true, Some("NULL")),
            ("37:30:00", false, Some("'24:00:00'")),
            ("-00:00:01", false, Some("'00:00:00'")),
        ] {
            let column = Column { is_nullable, ..Column::new("v", Class::Time(6)) };
            assert_eq!(time_in_range(text, &column, Dialect::Postgres).as_deref(), expected, "{text}");
        }
    }
}
