//! A table of keys as Markdown rows. Each service has a test that compares them with its page of the manual.

use crate::{Key, KeyType, Presence};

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
        Presence::Optional => String::new(),
        Presence::Required => "required".to_owned(),
        Presence::Default(value) => format!("`{value}`"),
        Presence::Ignored => "ignored".to_owned(),
        Presence::Unsupported(_) => "rejected".to_owned(),
    }
}

fn values(key: &Key) -> String {
    match key.ty {
        KeyType::Integer(min, max) if max >= i32::MAX.into() => format!("from {min}"),
        KeyType::Integer(min, max) => format!("{min} to {max}"),
        KeyType::Choice(words) => words.join(", "),
        KeyType::String | KeyType::Password | KeyType::Boolean | KeyType::List | KeyType::Class => {
            format!("{:?}", key.ty).to_lowercase()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_all_names_and_the_default() {
        let keys = [Key::new("a", KeyType::Integer(1, 9), "A.").aliases(&["b"]).default("2"), Key::text("c", "", "C.")];
        assert_eq!(typed_rows(&keys), "| `a`, `b` | `2` | 1 to 9 | A. |\n| `c` |  | string | C. |\n");
        assert_eq!(rows(&keys), "| `a`, `b` | `2` | A. |\n| `c` |  | C. |\n");
    }
}
