//! The general broker keys, one module per subject, and the lookup of a key in all tables of a broker.

mod audit;
mod controller;
mod fetch;
mod http;
mod network;
mod node;
mod remote;
mod replication;
mod share;
mod topics;

use highwater_keys::Key;

use super::TLS_KEYS;
use super::access_keys::ACCESS_KEYS;
use super::coordinator_keys::COORDINATOR_KEYS;
use super::encryption::ENCRYPTION_KEYS;
use super::ignored_keys::IGNORED_KEYS;
use super::log_keys::LOG_KEYS;

pub(super) use fetch::RACK_AWARE_SELECTOR;

/// The tables of the broker keys, except for the table of ignored Kafka keys.
const TABLES: [&[Key]; 6] = [BROKER_KEYS, LOG_KEYS, COORDINATOR_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS];

/// The general broker keys, by subject.
const SUBJECTS: &[&[Key]] = &[
    audit::KEYS,
    controller::KEYS,
    fetch::KEYS,
    http::KEYS,
    network::KEYS,
    node::KEYS,
    remote::KEYS,
    replication::KEYS,
    share::KEYS,
    topics::KEYS,
];

/// The general broker keys, sorted by name: lookups use binary search, and DescribeConfigs lists them in this order.
pub const BROKER_KEYS: &[Key] = &sorted_by_name::<{ key_count(SUBJECTS) }>(SUBJECTS);

/// Aliases, each with the key that it stands for.
pub(super) const ALIASES: &[(&str, &str)] = &[("broker.id", "node.id"), ("log.dir", "log.dirs")];

/// The key with this name.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    TABLES.into_iter().chain([IGNORED_KEYS]).find_map(|keys| Key::find_sorted(keys, name))
}

/// The keys of [`TABLES`], in order.
pub(super) fn supported_keys() -> impl Iterator<Item = &'static Key> {
    TABLES.into_iter().flatten()
}

const fn key_count(tables: &[&[Key]]) -> usize {
    match tables {
        [] => 0,
        [first, rest @ ..] => first.len() + key_count(rest),
    }
}

/// Merges tables with `N` keys in total. It is an insertion sort because `sort` is not available at compile time.
const fn sorted_by_name<const N: usize>(mut tables: &[&[Key]]) -> [Key; N] {
    let mut sorted = [tables[0][0]; N];
    let mut len = 0;
    while let [table, later_tables @ ..] = tables {
        let mut keys = *table;
        while let [key, later_keys @ ..] = keys {
            let mut at = len;
            while at > 0 && is_less(key.name.as_bytes(), sorted[at - 1].name.as_bytes()) {
                sorted[at] = sorted[at - 1];
                at -= 1;
            }
            sorted[at] = *key;
            len += 1;
            keys = later_keys;
        }
        tables = later_tables;
    }

    assert!(len == N, "every slot holds a key of its own");
    sorted
}

/// `left < right`, at compile time.
const fn is_less(left: &[u8], right: &[u8]) -> bool {
    let mut at = 0;
    while at < left.len() && at < right.len() {
        if left[at] != right[at] {
            return left[at] < right[at];
        }
        at += 1;
    }
    left.len() < right.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_defaults_are_valid() {
        for keys in TABLES {
            assert!(keys.is_sorted_by(|left, right| left.name < right.name));
        }
        for key in supported_keys() {
            assert!(key.default.is_none_or(|default| key.parse(default).is_ok()), "{}", key.name);
            assert!(key.documentation().ends_with('.'), "{}", key.name);
        }
        for (alias, name) in ALIASES {
            assert!(broker_key(alias).is_none() && broker_key(name).is_some(), "{alias}");
        }
    }
}
