//! Kafka broker keys that have no meaning in Highwater but are common in a `server.properties`. They are validated,
//! stored and described, and otherwise ignored.
//!
//! Only tuning keys belong here: thread counts, buffer sizes, check intervals. A key that would give a false sense of
//! safety if it were ignored, above all a security key, is rejected like any unknown key.

use super::key::{Check, Key, Kind, MAX_LONG};

/// The keys, sorted by name.
pub const IGNORED_KEYS: &[Key] = &[
    dynamic("background.threads", "10", "How many threads do what is not urgent."),
    fixed("controller.quorum.append.linger.ms", "25", "How long the controller gathers records."),
    fixed("controller.quorum.election.backoff.max.ms", "1000", "How long a candidate waits after a lost election."),
    fixed("controller.quorum.fetch.timeout.ms", "2000", "How long a voter waits for word from the controller."),
    fixed("controller.quorum.request.timeout.ms", "2000", "How long a voter waits for an answer."),
    fixed("controller.quorum.retry.backoff.ms", "20", "How long a voter waits before it asks again."),
    fixed("controller.socket.timeout.ms", "30000", "How long a broker waits for the controller."),
    long("delegation.token.expiry.check.interval.ms", "3600000", "How often expired tokens are cleared away."),
    fixed("delete.records.purgatory.purge.interval.requests", "1", "How often answered deletions are cleared away."),
    fixed("fetch.purgatory.purge.interval.requests", "1000", "How often answered fetches are cleared away."),
    fixed("group.coordinator.threads", "4", "How many threads coordinate groups."),
    fixed("initial.broker.registration.timeout.ms", "60000", "How long a broker tries to register."),
    Key::new(
        "log.cleaner.io.buffer.load.factor",
        Kind::Double,
        Some("0.9"),
        Check::Fraction,
        "How full the cleaner's map of keys may get.",
    )
    .ignored(),
    dynamic("log.cleaner.threads", "1", "How many threads compact logs."),
    fixed("log.flush.offset.checkpoint.interval.ms", "60000", "How often recovery points are written."),
    long("log.flush.scheduler.interval.ms", MAX_LONG, "How often logs are looked through for something to flush."),
    fixed("log.flush.start.offset.checkpoint.interval.ms", "60000", "How often log starts are written."),
    fixed("metadata.log.segment.bytes", "1073741824", "How large a segment of the metadata log may get."),
    long("metadata.log.segment.ms", "604800000", "How old a segment of the metadata log may get."),
    fixed("metadata.max.idle.interval.ms", "500", "How often an idle controller writes a record."),
    long("metadata.max.retention.bytes", "104857600", "How much of the metadata log is kept."),
    long("metadata.max.retention.ms", "604800000", "How long the metadata log is kept."),
    fixed("metrics.num.samples", "2", "How many samples a metric keeps."),
    fixed("metrics.sample.window.ms", "30000", "How long a sample of a metric lasts."),
    dynamic("num.io.threads", "8", "How many threads serve requests."),
    dynamic("num.network.threads", "3", "How many threads read and write connections."),
    dynamic("num.recovery.threads.per.data.dir", "2", "How many threads recover logs at a start."),
    dynamic("num.replica.fetchers", "1", "How many threads fetch from each other broker."),
    fixed("offsets.load.buffer.size", "5242880", "How much a coordinator reads at once when it loads."),
    fixed("producer.purgatory.purge.interval.requests", "1000", "How often answered produces are cleared away."),
    fixed("queued.max.requests", "500", "How many requests wait before connections are read no more."),
    fixed("quota.window.num", "11", "How many samples a quota keeps."),
    fixed("quota.window.size.seconds", "1", "How long a sample of a quota lasts."),
    long("replica.high.watermark.checkpoint.interval.ms", "5000", "How often high watermarks are written."),
    fixed("replica.socket.receive.buffer.bytes", "65536", "The receive buffer of connections to other brokers."),
    fixed("replica.socket.timeout.ms", "30000", "How long a follower waits for its leader."),
    fixed("replication.quota.window.num", "11", "How many samples a replication quota keeps."),
    fixed("replication.quota.window.size.seconds", "1", "How long a sample of a replication quota lasts."),
    fixed("request.timeout.ms", "30000", "How long a broker waits for another one's answer."),
    fixed("share.coordinator.state.topic.min.isr", "2", "What the topic of share groups needs in sync."),
    fixed("share.coordinator.state.topic.num.partitions", "50", "How many partitions the topic of share groups has."),
    fixed("share.coordinator.state.topic.replication.factor", "3", "How many replicas the topic of share groups has."),
    fixed("share.coordinator.state.topic.segment.bytes", "104857600", "How large its segments may get."),
    fixed("socket.listen.backlog.size", "50", "How many connections wait to be accepted."),
    signed("socket.receive.buffer.bytes", "102400", "The receive buffer of a connection."),
    signed("socket.send.buffer.bytes", "102400", "The send buffer of a connection."),
    fixed("transaction.abort.timed.out.transaction.cleanup.interval.ms", "10000", "How often time-outs are sought."),
    fixed("transaction.remove.expired.transaction.cleanup.interval.ms", "3600000", "How often expired ids are sought."),
    fixed("transaction.state.log.load.buffer.size", "5242880", "How much a transaction coordinator reads at once."),
    fixed("transaction.state.log.min.isr", "2", "What the topic of transactions needs in sync."),
];

/// A read-only `int`.
const fn fixed(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    dynamic(name, default, doc).read_only()
}

/// An `int` that Kafka lets operators update dynamically.
const fn dynamic(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, Kind::Int, Some(default), Check::AtLeast(0), doc).ignored()
}

/// A read-only `long`.
const fn long(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, Kind::Long, Some(default), Check::Any, doc).ignored().read_only()
}

/// A read-only `int` for which -1 selects the operating system's default.
const fn signed(name: &'static str, default: &'static str, doc: &'static str) -> Key {
    Key::new(name, Kind::Int, Some(default), Check::AtLeast(-1), doc).ignored().read_only()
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
            assert!(!key.has_effect && supported_keys().all(|other| other.name != key.name), "{}", key.name);
        }
    }
}
