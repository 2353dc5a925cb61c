//! Keys and values before a table is applied to them.

use std::collections::BTreeMap;

/// Keys and values as the user wrote them.
pub type Properties = BTreeMap<String, String>;

/// The properties whose keys start with `prefix`, without it.
pub fn with_prefix(properties: &Properties, prefix: &str) -> Properties {
    let mut selected = Properties::new();
    for (key, value) in properties.range(prefix.to_owned()..) {
        let Some(rest) = key.strip_prefix(prefix) else { break };
        selected.insert(rest.to_owned(), value.clone());
    }
    selected
}

/// The items of a comma-separated list, trimmed, without empty ones.
pub fn list_items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn properties(pairs: &[(&str, &str)]) -> Properties {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn a_prefix_selects_its_keys_and_not_their_neighbours() {
        let all = properties(&[("ssl", "1"), ("ssl.a", "2"), ("ssl.b", "3"), ("sslmode", "4")]);
        assert_eq!(with_prefix(&all, "ssl."), properties(&[("a", "2"), ("b", "3")]));
    }
}
