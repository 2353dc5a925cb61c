//! A table of keys as Markdown rows. Each service has a test that compares them with its page of the manual.

use crate::{Check, Key, KeyType, Presence};

/// One line for each key, with its names, default, accepted values and meaning.
pub fn typed_rows(keys: &[Key]) -> String {
    let row = |key| format!("| {} | {} | {} | {} |\n", names(key), default(key), values(key), key.doc);
    keys.iter().map(row).collect()
}

/// One line for each key, with its names, default and meaning.
pub fn rows(keys: &[Key]) -> String {
    let row = |key| format!("| {} | {} | {} |\n", names(key), default(key), key.doc);
    keys.iter().map(row).collect()
}

fn names(key: &Key) -> String {
    let quoted: Vec<_> = key.names().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}

fn default(key: &Key) -> String {
    match key.presence {
        Presence::Optional => key.default.map_or_else(String::new, |value| format!("`{value}`")),
        Presence::Required => "required".to_owned(),
        Presence::Ignored => "ignored".to_owned(),
        Presence::Unsupported(_) => "rejected".to_owned(),
    }
}

/// What a key takes, as people read it.
pub fn values(key: &Key) -> String {
    let of_type = match key.ty {
        ty @ (KeyType::INT | KeyType::LONG) => ty.in_kafka().name(),
        KeyType::Short(min, max) | KeyType::Integer(min, max) | KeyType::Long(min, max) => {
            if key.ty.is_open_ended() {
                format!("from {min}")
            } else {
                format!("{min} to {max}")
            }
        }
        KeyType::Fraction => "0 to 1".to_owned(),
        KeyType::Choice(words) | KeyType::Choices(words) => words.join(", "),
        KeyType::String | KeyType::Password | KeyType::Class | KeyType::Boolean | KeyType::Double | KeyType::List => {
            key.ty.in_kafka().name()
        }
    };

    match key.check {
        None | Some(Check::With(_)) => of_type,
        Some(Check::Or(other)) => format!("{of_type}, or {other}"),
        Some(Check::Only(only)) => format!("only {only}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_all_names_and_the_default() {
        let keys = [
            Key::new("a", KeyType::Integer(1, 9), "A.").aliases(&["b"]).default("2"),
            Key::new("c", KeyType::String, "C."),
        ];
        assert_eq!(typed_rows(&keys), "| `a`, `b` | `2` | 1 to 9 | A. |\n| `c` |  | string | C. |\n");
        assert_eq!(rows(&keys), "| `a`, `b` | `2` | A. |\n| `c` |  | C. |\n");
    }
}
