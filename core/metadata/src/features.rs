//! What a cluster can do, by the names and levels that Kafka's clients look for (KIP-584).

use std::ops::RangeInclusive;

pub use highwater_base::features::{TRANSACTION_VERSION, TRANSACTIONS_BUMP_EPOCHS};

use super::Image;

/// Every feature, with the levels that this version runs at.
pub const SUPPORTED: [(&str, RangeInclusive<i16>); 4] = [
    ("eligible.leader.replicas.version", 1..=1),
    ("group.version", 1..=1),
    ("kraft.version", 1..=1),
    (TRANSACTION_VERSION, 0..=TRANSACTIONS_BUMP_EPOCHS),
];

/// What a broker's version knows. Each step knows all that those before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Knowledge {
    /// What the first release does.
    Basics = 0,
    /// Transactions: an older broker would show aborted records, and take no markers.
    Transactions = 1,
    /// Users, rules and quotas: an older broker stops at their records.
    Security = 2,
}

impl Knowledge {
    /// What this version knows.
    pub const OWN: Self = Self::Security;

    /// Its number on the wire and in the metadata.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// What a number says. A newer broker knows at least what this one does.
    pub fn from_code(code: i32) -> Self {
        match code {
            ..=0 => Self::Basics,
            1 => Self::Transactions,
            2.. => Self::OWN,
        }
    }
}

/// Whether transactions are served.
pub fn has_transactions(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= Knowledge::Transactions)
}

/// Whether the metadata may hold users, rules and quotas.
pub fn has_security(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= Knowledge::Security)
}

/// The level that the cluster runs a feature at: the highest that all brokers know, unless an operator has set one.
pub fn level(image: &Image, (name, levels): &(&str, RangeInclusive<i16>)) -> i16 {
    if *name == TRANSACTION_VERSION && !has_transactions(image) {
        return 0;
    }
    image.feature(name).and_then(|level| i16::try_from(level).ok()).unwrap_or(*levels.end())
}
