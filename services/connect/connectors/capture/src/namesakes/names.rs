//! What the name of a table or a column says about the one that it is derived from.

/// The endings by which people and migration tools name another version of a table or a column.
const VERSION_SUFFIXES: [&str; 8] = ["_new", "_old", "_tmp", "_copy", "_bak", "_backup", "_gho", "_v"];
/// The most words of a name that are combined.
const WORDS_MAX: usize = 12;

/// A name without what marks a partition or a version, as in `orders_2027_01` and `_orders_gho`.
pub(super) fn stem(name: &str) -> &str {
    let name = name.trim_start_matches('_').trim_end_matches(|symbol: char| symbol.is_ascii_digit() || symbol == '_');
    VERSION_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// A qualified column with the [`stem`] of its table.
pub(super) fn without_variant(column: &str) -> String {
    match column.splitn(3, '.').collect::<Vec<_>>()[..] {
        [namespace, table, name] => format!("{namespace}.{}.{name}", stem(table)),
        _ => column.to_owned(),
    }
}

/// Each run of consecutive words in a name, such as `users` in `all_users` and in `UsersBackup2`.
pub(super) fn phrases(name: &str) -> Vec<&str> {
    let mut words: Vec<(usize, usize)> = Vec::new();
    let mut previous = '_';
    for (index, symbol) in name.char_indices() {
        let end = index + symbol.len_utf8();
        let continues = previous.is_alphanumeric()
            && previous.is_numeric() == symbol.is_numeric()
            && !(previous.is_lowercase() && symbol.is_uppercase());
        match words.last_mut() {
            _ if !symbol.is_alphanumeric() => {}
            Some(word) if continues => word.1 = end,
            _ => words.push((index, end)),
        }
        previous = symbol;
    }

    words.truncate(WORDS_MAX);
    let mut phrases = Vec::new();
    for (first, (start, _)) in words.iter().enumerate() {
        phrases.extend(words[first..].iter().map(|(_, end)| &name[*start..*end]));
    }
    phrases
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_end_at_separators_digits_and_capitals() {
        assert_eq!(phrases("_all_users"), ["all", "all_users", "users"]);
        assert_eq!(phrases("KäuferAlt2"), ["Käufer", "KäuferAlt", "KäuferAlt2", "Alt", "Alt2", "2"]);
    }
}
