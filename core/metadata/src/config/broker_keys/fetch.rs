//! The broker keys for serving fetch requests.

use highwater_keys::{INT_MAX, Key, KeyType};

const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// The `replica.selector.class` with which consumers fetch from a replica in their own rack.
pub(in crate::config) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "fetch.backlog.disk.percent",
        KeyType::Integer(1, 100),
        "The percentage of time that consumers may spend reading records that are not in the page cache, while the \
         disk is busy with fsyncs for producers. Raise it if a lagging consumer does not catch up; 100 disables the \
         throttle. Followers are exempt. Highwater's own key.",
    )
    .default("50")
    .read_only(),
    Key::new(
        "fetch.max.bytes",
        KeyType::Integer(1024, INT_MAX),
        "The maximum number of bytes of records in one fetch response, even if the client requests more.",
    )
    .default("57671680")
    .read_only(),
    Key::new(
        "max.incremental.fetch.session.cache.slots",
        KeyType::Integer(0, INT_MAX),
        "The maximum number of incremental fetch sessions that the broker caches. The slots are divided evenly among \
         the shards.",
    )
    .default("1000")
    .read_only(),
    Key::new(
        "replica.selector.class",
        KeyType::Choice(&[LEADER_SELECTOR, RACK_AWARE_SELECTOR]),
        "Selects the replica that a consumer fetches from. With RackAwareReplicaSelector, a consumer that sets \
         client.rack fetches from a replica in its own rack (follower fetching). Otherwise consumers fetch from the \
         leader.",
    )
    .read_only(),
];
