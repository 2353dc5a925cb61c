//! The cluster's feature levels, under the names that Kafka clients look for (KIP-584), and its capability level.
//!
//! Invariants:
//! * Until [`is_upgrade_complete`], no node writes or sends what [`CapabilityLevel::PREVIOUS`] cannot read.
//! * The cluster's capability level never falls.
//!
//! Deliberately absent: decisions by the level in a broker's registration, which is stale while that broker is down.

use std::ops::RangeInclusive;

pub use highwater_base::features::{TRANSACTION_VERSION, TRANSACTIONS_BUMP_EPOCHS};

use super::Image;

/// Level 1 enables share groups, and level 2 their dead letters.
pub const SHARE_VERSION: (&str, RangeInclusive<i16>) = ("share.version", 0..=2);

/// Every feature, with the levels that this version supports.
pub const SUPPORTED: [(&str, RangeInclusive<i16>); 5] = [
    ("eligible.leader.replicas.version", 1..=1),
    ("group.version", 1..=1),
    ("kraft.version", 1..=1),
    SHARE_VERSION,
    (TRANSACTION_VERSION, 0..=TRANSACTIONS_BUMP_EPOCHS),
];

/// The feature that holds the cluster's capability level. Every version stops at a record that raises it above its own.
pub const METADATA_FEATURE: &str = "highwater.metadata";

/// The records and messages that a version understands. Each level includes all lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CapabilityLevel(pub i8);

impl CapabilityLevel {
    /// The level of this version.
    pub const OWN: Self = Self(13);

    /// The level of version 0.1.6, the oldest that can run beside this one.
    pub const PREVIOUS: Self = Self(12);

    /// The lowest level that a node of this cluster may have.
    pub fn required_by(image: &Image) -> Self {
        if is_upgrade_complete(image) { Self::OWN } else { Self::PREVIOUS }
    }
}

/// Whether the cluster has [`CapabilityLevel::OWN`]: all its nodes have it, and no node of a lower level can return.
pub fn is_upgrade_complete(image: &Image) -> bool {
    image.feature(METADATA_FEATURE) >= Some(CapabilityLevel::OWN.0.into())
}

/// Whether share groups are served.
pub fn has_share_groups(image: &Image) -> bool {
    level(image, &SHARE_VERSION) >= 1
}

/// Whether share groups write dead letters.
pub fn has_dead_letters(image: &Image) -> bool {
    level(image, &SHARE_VERSION) >= 2
}

/// The cluster's level of a feature: the highest, unless an operator has set one.
pub fn level(image: &Image, (name, levels): &(&str, RangeInclusive<i16>)) -> i16 {
    image.feature(name).and_then(|level| i16::try_from(level).ok()).unwrap_or(*levels.end())
}
