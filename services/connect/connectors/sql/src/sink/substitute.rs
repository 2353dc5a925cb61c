//! Substitutes for values that are ordinary elsewhere and that PostgreSQL rejects.

use crate::database::{Class, Column};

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

/// The literal for a time outside a day, such as a duration in MySQL: null if possible, or else the nearest time.
pub fn time_of_day(text: &str, column: &Column) -> Option<&'static str> {
    let Class::Time(_) = column.class else { return None };
    let (hours, rest) = text.split_once(':')?;
    let nearest = match hours.parse::<i64>().ok()? {
        _ if hours.starts_with('-') => "'00:00:00'",
        24 if rest.contains(|digit| matches!(digit, '1'..='9')) => "'24:00:00'",
        25.. => "'24:00:00'",
        _ => return None,
    };
    Some(if column.is_nullable { "NULL" } else { nearest })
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
            assert_eq!(time_of_day(text, &column), expected, "{text}");
        }
    }
}
