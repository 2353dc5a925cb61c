//! The broker keys for serving fetch requests.

use crate::config::key::{Check, Key, Kind};

const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// The `replica.selector.class` with which consumers fetch from a replica in their own rack.
pub(in crate::config) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "fetch.backlog.disk.percent",
        Kind::Int,
        Some("50"),
        Check::Between(1, 100),
        "Highwater's own: how much of the time consumers may spend reading records that are not in memory, while the disk is busy \
         with syncs for producers. Raise it if a consumer does not catch up; 100 holds nobody back.",
    )
    .read_only(),
    Key::new(
        "fetch.max.bytes",
        Kind::Int,
        Some("57671680"),
        Check::AtLeast(1024),
        "The most that one fetch is answered with, whatever the client asks for.",
    )
    .read_only(),
    Key::new(
        "max.incremental.fetch.session.cache.slots",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(0),
        "How many fetch sessions the broker remembers.",
    )
    .read_only(),
    Key::new(
        "replica.selector.class",
        Kind::String,
        None,
        Check::OneOf(&[LEADER_SELECTOR, RACK_AWARE_SELECTOR]),
        "From whom consumers read that say where they stand: with RackAwareReplicaSelector, from a replica in their rack.",
    )
    .read_only(),
];
