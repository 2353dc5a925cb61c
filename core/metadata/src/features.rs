//! The cluster's feature levels, under the names that Kafka clients look for (KIP-584).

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

/// The capabilities of a broker's version. Each level includes all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CapabilityLevel {
    /// The capabilities of the first release.
    Basics = 0,
    /// Transactions: an older broker would return aborted records and reject transaction markers.
    Transactions = 1,
    /// Users, ACLs and quotas: an older broker stops when it reads their records.
    Security = 2,
    /// The requests, fields and formats that were added after `Security`, which an older broker cannot read.
    Hardening = 3,
    /// Fetches ahead of a follower's sync: an older leader would count the unsynced records.
    FetchAhead = 4,
    /// Full disks in the metadata: an older controller would never clear that mark.
    DiskSpace = 5,
    /// The audit topic: an older broker would let clients write and delete it.
    Audit = 6,
    /// Followers' sync reports: an older leader would take one for a fetch.
    SyncReports = 7,
    /// Share groups: an older coordinator would skip their records, and an older leader lacks their APIs.
    ShareGroups = 8,
    /// Tiered storage: an older broker stops when it reads its records.
    TieredStorage = 9,
    /// Planned handovers: an older leader would not confirm one.
    Handovers = 10,
    /// Leases on the bucket, and encrypted pieces: an older broker would delete without a lease, and drop the keys.
    BucketLeases = 11,
    /// IdentifyBroker, and the configurers of dead letters: an older broker would bypass the ACLs for both.
    InterBrokerListener = 12,
}

impl CapabilityLevel {
    /// The level of this version.
    pub const OWN: Self = Self::InterBrokerListener;

    /// Its number on the wire and in the metadata.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The level with this code. A newer broker supports at least what this version does.
    pub fn from_code(code: i32) -> Self {
        match code {
            ..=0 => Self::Basics,
            1 => Self::Transactions,
            2 => Self::Security,
            3 => Self::Hardening,
            4 => Self::FetchAhead,
            5 => Self::DiskSpace,
            6 => Self::Audit,
            7 => Self::SyncReports,
            8 => Self::ShareGroups,
            9 => Self::TieredStorage,
            10 => Self::Handovers,
            11 => Self::BucketLeases,
            12.. => Self::OWN,
        }
    }
}

/// Whether transactions are served.
pub fn has_transactions(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::Transactions)
}

/// Whether the metadata may contain users, ACLs and quotas.
pub fn has_security(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::Security)
}

/// Whether every broker supports [`CapabilityLevel::Hardening`].
pub fn has_hardening(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::Hardening)
}

/// Whether every broker supports [`CapabilityLevel::DiskSpace`].
pub fn tracks_full_disks(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::DiskSpace)
}

/// Whether every broker supports [`CapabilityLevel::Audit`].
pub fn protects_audit_topic(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::Audit)
}

/// Whether every broker supports [`CapabilityLevel::TieredStorage`].
pub fn has_tiered_storage(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::TieredStorage)
}

/// Whether every broker supports [`CapabilityLevel::Handovers`].
pub fn has_handovers(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::Handovers)
}

/// Whether every broker supports [`CapabilityLevel::InterBrokerListener`].
pub fn identifies_brokers(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::InterBrokerListener)
}

/// Whether groups get a [`Configurer`](crate::config::Configurer), which came with the same level.
pub fn records_configurers(image: &Image) -> bool {
    identifies_brokers(image)
}

/// Whether every broker supports [`CapabilityLevel::BucketLeases`].
pub fn has_bucket_leases(image: &Image) -> bool {
    image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::BucketLeases)
}

/// Whether share groups are served.
pub fn has_share_groups(image: &Image) -> bool {
    level(image, &SHARE_VERSION) >= 1
}

/// Whether share groups write dead letters.
pub fn has_dead_letters(image: &Image) -> bool {
    level(image, &SHARE_VERSION) >= 2
}

/// Whether every broker supports a feature.
pub fn is_available(image: &Image, name: &str) -> bool {
    if name == SHARE_VERSION.0 {
        return image.brokers().all(|broker| broker.knowledge >= CapabilityLevel::ShareGroups);
    }
    name != TRANSACTION_VERSION || has_transactions(image)
}

/// The cluster's level of a feature: the highest that all brokers support, unless an operator has set one.
pub fn level(image: &Image, (name, levels): &(&str, RangeInclusive<i16>)) -> i16 {
    if !is_available(image, name) {
        return 0;
    }
    image.feature(name).and_then(|level| i16::try_from(level).ok()).unwrap_or(*levels.end())
}
