//! What a cluster can do, by the names and levels that Kafka's clients look for (KIP-584).

use std::ops::RangeInclusive;

use super::Image;

/// The feature that says which protocol of transactions producers may use.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Its level from which each transaction has an epoch of its own (KIP-890).
pub const TRANSACTIONS_BUMP_EPOCHS: i16 = 2;

/// Every feature, with the levels that this version runs at.
pub const SUPPORTED: [(&str, RangeInclusive<i16>); 4] = [
    ("eligible.leader.replicas.version", 1..=1),
    ("group.version", 1..=1),
    ("kraft.version", 1..=1),
    (TRANSACTION_VERSION, 0..=TRANSACTIONS_BUMP_EPOCHS),
];

/// Whether transactions are served: an older broker would show aborted records, and take no markers.
pub fn has_transactions(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knows_transactions)
}

/// The level that the cluster runs a feature at: the highest that all brokers know, unless an operator has set one.
pub fn level(image: &Image, (name, levels): &(&str, RangeInclusive<i16>)) -> i16 {
    if *name == TRANSACTION_VERSION && !has_transactions(image) {
        return 0;
    }
    image.feature(name).and_then(|level| i16::try_from(level).ok()).unwrap_or(*levels.end())
}
