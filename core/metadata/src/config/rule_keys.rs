//! The keys of the [rules for topics](crate::rules).

use highwater_keys::{Check, INT_MAX, Key, KeyType};
use highwater_regex::Regex;

/// A limit, which -1 lifts for a longer prefix.
const LIMIT: KeyType = KeyType::Integer(-1, i64::MAX);

/// All keys of the rules, sorted by name.
pub const RULE_KEYS: &[Key] = &[
    Key::new(
        "bytes.total.max",
        LIMIT,
        "The most bytes that all these topics may retain together. Each replica counts with its retention.bytes and \
         segment.bytes, so every topic needs a retention.bytes.",
    ),
    Key::new("clean.election.required", KeyType::Boolean, "Whether unclean.leader.election.enable must be false."),
    Key::new(
        "compacted.exempt",
        KeyType::Boolean,
        "Whether topics with cleanup.policy=compact, which keep their keys forever, are exempt from retention.ms.max \
         and bytes.total.max.",
    ),
    Key::new("insync.replicas.min", KeyType::Integer(1, INT_MAX), "The least min.insync.replicas."),
    Key::new(
        "name.pattern",
        KeyType::String,
        "A regular expression, in Java's syntax, that the whole name of a topic must match.",
    )
    .check(Check::With(check_pattern)),
    Key::new("partitions.max", LIMIT, "The most partitions of one topic."),
    Key::new("partitions.total.max", LIMIT, "The most partitions of all these topics together."),
    Key::new("replication.factor.min", KeyType::Integer(1, INT_MAX), "The least replication factor."),
    Key::new("retention.ms.max", LIMIT, "The longest retention.ms."),
    Key::new("sync.required", KeyType::Boolean, "Whether flush must be sync."),
];

/// The key of a rule with this name.
pub fn rule_key(name: &str) -> Option<&'static Key> {
    Key::find_sorted(RULE_KEYS, name)
}

fn check_pattern(pattern: &str) -> Result<(), String> {
    if pattern.is_empty() {
        return Err("matches no name; .* matches all".to_owned());
    }
    Regex::new(pattern).map(drop).map_err(|error| format!("is not a valid regular expression: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_are_sorted() {
        assert!(RULE_KEYS.is_sorted_by_key(|key| key.name));
    }
}
