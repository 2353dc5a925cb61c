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
        "The percentage of time that consumers may spend reading records that are not in the page cache, while the \
         disk is busy with fsyncs for producers. Raise it if a lagging consumer does not catch up; 100 disables the \
         throttle. Followers are exempt. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "fetch.max.bytes",
        Kind::Int,
        Some("57671680"),
        Check::AtLeast(1024),
        "The maximum number of bytes of records in one fetch response, even if the client requests more.",
    )
    .read_only(),
    Key::new(
        "max.incremental.fetch.session.cache.slots",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(0),
        "The maximum number of incremental fetch sessions that the broker caches. The slots are divided evenly among \
         the shards.",
    )
    .read_only(),
    Key::new(
        "replica.selector.class",
        Kind::String,
        None,
        Check::OneOf(&[LEADER_SELECTOR, RACK_AWARE_SELECTOR]),
        "Selects the replica that a consumer fetches from. With RackAwareReplicaSelector, a consumer that sets \
         client.rack fetches from a replica in its own rack (follower fetching). Otherwise consumers fetch from the \
         leader.",
    )
    .read_only(),
];
