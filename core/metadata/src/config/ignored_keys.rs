//! Kafka broker keys that have no meaning in Highwater but are common in a `server.properties`. They are validated,
//! stored and described, and otherwise ignored.
//!
//! Only tuning keys belong here: thread counts, buffer sizes, check intervals. A key that would give a false sense of
//! safety if it were ignored, above all a security key, is rejected like any unknown key.

use highwater_keys::{INT_MAX, Key, KeyType};

use crate::config::DEFAULT_LONG_MAX;

/// The keys, sorted by name.
pub const IGNORED_KEYS: &[Key] = &[
    dynamic("background.threads", "10", "The number of threads for background tasks."),
    fixed("controller.quorum.append.linger.ms", "25", "The time for which the controller batches writes."),
    fixed("controller.quorum.election.backoff.max.ms", "1000", "The maximum backoff after a lost election."),
    fixed("controller.quorum.fetch.timeout.ms", "2000", "The timeout for a voter's fetch from the controller."),
    fixed("controller.quorum.request.timeout.ms", "2000", "The timeout for a request between voters."),
    fixed("controller.quorum.retry.backoff.ms", "20", "The backoff before a voter retries a request."),
    fixed("controller.socket.timeout.ms", "30000", "The socket timeout between controller and broker."),
    long("delegation.token.expiry.check.interval.ms", "3600000", "The interval for removing expired tokens."),
    fixed("delete.records.purgatory.purge.interval.requests", "1", "The purge interval for DeleteRecords."),
    fixed("fetch.purgatory.purge.interval.requests", "1000", "The purge interval of the fetch purgatory."),
    fixed("group.coordinator.threads", "4", "The number of group coordinator threads."),
    fixed("initial.broker.registration.timeout.ms", "60000", "The timeout for a broker's first registration."),
    Key::new(
        "log.cleaner.io.buffer.load.factor",
        KeyType::Fraction,
        "The load factor of the log cleaner's dedupe buffer.",
    )
    .default("0.9")
    .without_effect(),
    dynamic("log.cleaner.threads", "1", "The number of log cleaner threads."),
    fixed("log.flush.offset.checkpoint.interval.ms", "60000", "The checkpoint interval for recovery points."),
    long("log.flush.scheduler.interval.ms", DEFAULT_LONG_MAX, "The interval for checking whether a log needs a flush."),
    fixed("log.flush.start.offset.checkpoint.interval.ms", "60000", "The checkpoint interval for log start offsets."),
    fixed("metadata.log.segment.bytes", "1073741824", "The maximum size of a metadata log segment."),
    long("metadata.log.segment.ms", "604800000", "The maximum age of a metadata log segment."),
    fixed("metadata.max.idle.interval.ms", "500", "The interval between no-op records of an idle controller."),
    long("metadata.max.retention.bytes", "104857600", "The retention size of the metadata log."),
    long("metadata.max.retention.ms", "604800000", "The retention time of the metadata log."),
    fixed("metrics.num.samples", "2", "The number of samples per metric."),
    fixed("metrics.sample.window.ms", "30000", "The duration of a metric sample."),
    dynamic("num.io.threads", "8", "The number of request handler threads."),
    dynamic("num.network.threads", "3", "The number of network threads."),
    dynamic("num.recovery.threads.per.data.dir", "2", "The number of threads for log recovery at startup."),
    dynamic("num.replica.fetchers", "1", "The number of replica fetcher threads per source broker."),
    fixed("offsets.load.buffer.size", "5242880", "The read buffer size for loading committed offsets."),
    fixed("producer.purgatory.purge.interval.requests", "1000", "The purge interval of the produce purgatory."),
    fixed("queued.max.requests", "500", "The capacity of the request queue."),
    fixed("quota.window.num", "11", "The number of samples per client quota."),
    fixed("quota.window.size.seconds", "1", "The duration of a client quota sample."),
    long("replica.high.watermark.checkpoint.interval.ms", "5000", "The checkpoint interval for high watermarks."),
    fixed("replica.socket.receive.buffer.bytes", "65536", "The socket receive buffer size for replication."),
    fixed("replica.socket.timeout.ms", "30000", "The socket timeout for replication."),
    fixed("replication.quota.window.num", "11", "The number of samples per replication quota."),
    fixed("replication.quota.window.size.seconds", "1", "The duration of a replication quota sample."),
    fixed("request.timeout.ms", "30000", "The timeout for a request to another broker."),
    fixed("share.coordinator.state.topic.min.isr", "2", "The minimum ISR size of the share group topic."),
    fixed("share.coordinator.state.topic.num.partitions", "50", "The partition count of the share group topic."),
    fixed("share.coordinator.state.topic.replication.factor", "3", "The replica count of the share group topic."),
    fixed("share.coordinator.state.topic.segment.bytes", "104857600", "The segment size of the share group topic."),
    fixed("socket.listen.backlog.size", "50", "The length of a listener's queue of pending connections."),
    signed("socket.receive.buffer.bytes", "102400", "The socket receive buffer size (SO_RCVBUF)."),
    signed("socket.send.buffer.bytes", "102400", "The socket send buffer size (SO_SNDBUF)."),
    fixed(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "10000",
        "The interval for aborting timed-out transactions.",
    ),
    fixed(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "3600000",
        "The interval for removing expired transactional ids.",
    ),
    fixed("transaction.state.log.load.buffer.size", "5242880", "The read buffer size for loading transactions."),
    fixed("transaction.state.log.min.isr", "2", "The minimum ISR size of __transaction_state."),
];

/// A read-only `int`.
const fn fixed(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    dynamic(name, default, doc).read_only()
}

/// An `int` that Kafka lets operators update dynamically.
const fn dynamic(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, KeyType::Integer(0, INT_MAX), doc).default(default).without_effect()
}

/// A read-only `long`.
const fn long(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, KeyType::LONG, doc).default(default).without_effect().read_only()
}

/// A read-only `int` for which -1 selects the operating system's default.
const fn signed(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, KeyType::Integer(-1, INT_MAX), doc).default(default).without_effect().read_only()
}

#[cfg(test)]
mod tests {
    use super::super::broker_keys::supported_keys;
    use super::*;

    #[test]
    fn names_are_sorted_valid_and_in_one_table_only() {
        assert!(IGNORED_KEYS.is_sorted_by(|left, right| left.name < right.name));
        for key in IGNORED_KEYS {
            assert!(key.default.is_some_and(|default| key.parse(default).is_ok()), "{}", key.name);
            assert!(!key.has_effect() && supported_keys().all(|other| other.name != key.name), "{}", key.name);
        }
    }
}
