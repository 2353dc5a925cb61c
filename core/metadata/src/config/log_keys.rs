//! The broker keys for log storage, retention and compaction.

use highwater_base::limits;
use highwater_keys::{Check, INT_MAX, Key, KeyType};

use crate::config::DEFAULT_LONG_MAX;

/// The keys, sorted by name. Most are defaults for topic keys.
pub const LOG_KEYS: &[Key] = &[
    Key::new("compression.gzip.level", KeyType::Integer(1, 9), "The default for the topic key compression.gzip.level.")
        .default("-1")
        .check(Check::Or(-1)),
    Key::new("compression.lz4.level", KeyType::Integer(1, 17), "The default for the topic key compression.lz4.level.")
        .default("9")
        .without_effect(),
    Key::new(
        "compression.type",
        KeyType::Choice(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "The default for the topic key compression.type: the codec with which batches are stored.",
    )
    .default("producer"),
    Key::new(
        "compression.zstd.level",
        KeyType::Integer(-131_072, 22),
        "The default for the topic key compression.zstd.level.",
    )
    .default("3"),
    Key::new(
        "internal.log.segment.bytes",
        KeyType::Integer(0, INT_MAX),
        "For tests: overrides log.segment.bytes, without its lower bound.",
    )
    .internal(),
    Key::new(
        "log.cleaner.backoff.ms",
        KeyType::Long(0, i64::MAX),
        "The time in milliseconds that the log cleaner of a shard waits when it finds no log to compact.",
    )
    .default("15000"),
    Key::new(
        "log.cleaner.dedupe.buffer.size",
        KeyType::Long(0, i64::MAX),
        "The memory in bytes for the log cleaner's map from each key to its latest offset, divided among all shards. A \
         log with more keys than fit is compacted in several passes.",
    )
    .default("134217728"),
    Key::new(
        "log.cleaner.delete.retention.ms",
        KeyType::Long(0, i64::MAX),
        "The default for the topic key delete.retention.ms: how long a compacted topic retains tombstones.",
    )
    .default("86400000"),
    Key::new(
        "log.cleaner.io.buffer.size",
        KeyType::Integer(0, INT_MAX),
        "The number of bytes that the log cleaner reads in one step of a compaction.",
    )
    .default("524288"),
    Key::new(
        "log.cleaner.io.max.bytes.per.second",
        KeyType::Double,
        "The maximum rate in bytes per second at which the log cleaner reads and writes, divided among all shards.",
    )
    .default("1.7976931348623157E308")
    .check(Check::With(positive)),
    Key::new(
        "log.cleaner.max.compaction.lag.ms",
        KeyType::Long(1, i64::MAX),
        "The default for the topic key max.compaction.lag.ms: the age at which a record is due for compaction.",
    )
    .default(DEFAULT_LONG_MAX),
    Key::new(
        "log.cleaner.min.cleanable.ratio",
        KeyType::Fraction,
        "The default for the topic key min.cleanable.dirty.ratio: the uncompacted fraction at which a log is \
         compacted.",
    )
    .default("0.5"),
    Key::new(
        "log.cleaner.min.compaction.lag.ms",
        KeyType::Long(0, i64::MAX),
        "The default for the topic key min.compaction.lag.ms: the minimum time that a record remains uncompacted.",
    )
    .default("0"),
    Key::new(
        "log.cleanup.policy",
        KeyType::Choices(&["compact", "delete"]),
        "The default for the topic key cleanup.policy: retention by time and size (delete), log compaction (compact), \
         or both.",
    )
    .default("delete"),
    Key::new(
        "log.direct.io.cache.bytes",
        KeyType::Long(0, i64::MAX),
        "The memory in bytes for the newest records that were written with direct I/O, shared by all partitions. \
         Consumers and followers that are further behind read from the disk. It is at least 4 MiB per shard. It is \
         allocated as needed, and freed about half a minute after its records were written. Highwater's own key.",
    )
    .default("100663296")
    .read_only(),
    Key::new(
        "log.direct.io.enable",
        KeyType::Boolean,
        "Whether partitions under bulk traffic write past the page cache, with O_DIRECT. Where the file system is \
         not ext4 or XFS, the broker logs that at startup and uses the page cache. Highwater's own key.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "log.direct.io.min.bytes",
        KeyType::Integer(1, INT_MAX),
        "A partition uses direct I/O while on average at least this many of its bytes wait for a sync. Highwater's \
         own key.",
    )
    .default("16384")
    .read_only(),
    Key::new(
        "log.direct.io.spare.bytes",
        KeyType::Long(0, i64::MAX),
        "The disk space in bytes for the files of deleted segments that are kept for reuse, divided evenly among the \
         shards. Such a file keeps its records for up to 11 minutes longer. 0 disables the reuse. Highwater's own \
         key.",
    )
    .default("8589934592")
    .read_only(),
    Key::new(
        "log.disk.min.free.bytes",
        KeyType::Long(-1, i64::MAX),
        "The free disk space in bytes below which the broker rejects records and hands its partitions over. It resumes \
         at 1.5 times this value. -1 means 5 % of the file system, and at most 1 GiB. 0 disables the threshold. \
         Highwater's own key.",
    )
    .default("-1")
    .read_only(),
    Key::new(
        "log.disk.reserve.bytes",
        KeyType::Long(128 << 10, 64 << 20),
        "The disk space in bytes that each shard holds in placeholder files, so that the broker can start and delete \
         data after another process has filled the disk. Highwater's own key.",
    )
    .default("1048576")
    .read_only(),
    Key::new(
        "log.flush",
        KeyType::Choice(&["sync", "page-cache"]),
        "The default for the topic key flush: whether a write is acknowledged after fsync (sync) or as soon as it is \
         in the page cache (page-cache). Highwater's own key.",
    )
    .default("sync"),
    Key::new(
        "log.flush.interval.messages",
        KeyType::Long(1, i64::MAX),
        "In Kafka, the default for the topic key flush.messages. Use log.flush to control fsync.",
    )
    .default(DEFAULT_LONG_MAX)
    .without_effect(),
    Key::new(
        "log.flush.interval.ms",
        KeyType::Long(0, i64::MAX),
        "In Kafka, the default for the topic key flush.ms. Use log.flush to control fsync.",
    )
    .without_effect(),
    Key::new(
        "log.index.interval.bytes",
        KeyType::Integer(0, INT_MAX),
        "The default for the topic key index.interval.bytes: the spacing of entries in a segment's index.",
    )
    .default("4096"),
    Key::new(
        "log.index.size.max.bytes",
        KeyType::Integer(4, INT_MAX),
        "The default for the topic key segment.index.bytes.",
    )
    .default("10485760")
    .without_effect(),
    Key::new(
        "log.message.timestamp.after.max.ms",
        KeyType::Long(0, i64::MAX),
        "The default for the topic key message.timestamp.after.max.ms: how far a record's timestamp may be ahead of \
         the broker's clock.",
    )
    .default("3600000"),
    Key::new(
        "log.message.timestamp.before.max.ms",
        KeyType::Long(0, i64::MAX),
        "The default for the topic key message.timestamp.before.max.ms: how far a record's timestamp may be behind the \
         broker's clock.",
    )
    .default(DEFAULT_LONG_MAX),
    Key::new(
        "log.message.timestamp.type",
        KeyType::Choice(&["CreateTime", "LogAppendTime"]),
        "The default for the topic key message.timestamp.type: whether records carry the producer's timestamp or the \
         broker's.",
    )
    .default("CreateTime"),
    Key::new("log.preallocate", KeyType::Boolean, "The default for the topic key preallocate.")
        .default("false")
        .without_effect(),
    Key::new(
        "log.retention.bytes",
        KeyType::LONG,
        "The default for the topic key retention.bytes: the size limit of a partition. -1 means no limit.",
    )
    .default("-1"),
    Key::new(
        "log.retention.check.interval.ms",
        KeyType::Long(1, i64::MAX),
        "The interval in milliseconds at which the broker checks for segments that retention deletes.",
    )
    .default("300000")
    .read_only(),
    Key::new(
        "log.retention.clock.leaps.ignore",
        KeyType::Boolean,
        "Whether a single broker leaves leaps of its clock out of the age of records: a stop of over an hour, the time \
         since a restored backup, or a clock that is set ahead. With false, earlier leaps count too. Highwater's own key.",
    )
    .default("true"),
    Key::new(
        "log.retention.hours",
        KeyType::Integer(-1, INT_MAX),
        "The default for the topic key retention.ms, in hours. It applies if neither log.retention.ms nor \
         log.retention.minutes is set. -1 means no time limit.",
    )
    .default("168")
    .read_only(),
    Key::new(
        "log.retention.minutes",
        KeyType::Integer(-1, INT_MAX),
        "The default for the topic key retention.ms, in minutes. It applies if log.retention.ms is not set. -1 means \
         no time limit.",
    )
    .read_only(),
    Key::new(
        "log.retention.ms",
        KeyType::Long(-1, i64::MAX),
        "The default for the topic key retention.ms: the age at which a segment is deleted. -1 means no time limit.",
    ),
    Key::new(
        "log.roll.hours",
        KeyType::Integer(1, INT_MAX),
        "The default for the topic key segment.ms, in hours. It applies if log.roll.ms is not set.",
    )
    .default("168")
    .read_only(),
    Key::new(
        "log.roll.jitter.hours",
        KeyType::Integer(0, INT_MAX),
        "The default for the topic key segment.jitter.ms, in hours.",
    )
    .default("0")
    .read_only()
    .without_effect(),
    Key::new("log.roll.jitter.ms", KeyType::Long(0, i64::MAX), "The default for the topic key segment.jitter.ms.")
        .without_effect(),
    Key::new(
        "log.roll.ms",
        KeyType::Long(1, i64::MAX),
        "The default for the topic key segment.ms: the age at which the active segment is rolled.",
    ),
    Key::new(
        "log.scrub.bytes.per.second",
        KeyType::Long(0, i64::MAX),
        "The maximum rate at which the broker reads its logs in the background to find corruption. The rate is \
         divided evenly among the shards. 0 disables the background scrub. Highwater's own key.",
    )
    .default("4194304")
    .read_only(),
    Key::new(
        "log.scrub.interval.ms",
        KeyType::Long(1, 365 * 86_400_000),
        "The minimum time from the beginning of one background scrub of all logs to the beginning of the next. \
         Highwater's own key.",
    )
    .default("86400000")
    .read_only(),
    Key::new(
        "log.segment.bytes",
        KeyType::Integer(1024 * 1024, INT_MAX),
        "The default for the topic key segment.bytes: the size at which the active segment is rolled.",
    )
    .default("1073741824"),
    Key::new(
        "log.segment.delete.delay.ms",
        KeyType::Long(0, i64::MAX),
        "The default for the topic key file.delete.delay.ms.",
    )
    .default("60000")
    .without_effect(),
    Key::new(
        "log.write.ahead.bulk.bytes.per.second",
        KeyType::Long(0, i64::MAX),
        "The broker's write rate up to which large batches use the WAL too, if syncs take 2 ms or more. They are then \
         acknowledged sooner, but written twice, so keep it below half of the disk's bandwidth. Each shard gets an \
         equal share. With 0, only small batches use the WAL. Unless this key is set, large batches also use the WAL \
         at higher rates while that is measured to be faster. Highwater's own key.",
    )
    .default("50331648")
    .read_only(),
    Key::new(
        "log.write.ahead.bytes",
        KeyType::Long(16 * 1024, limits::WAL_BYTES_MAX.cast_signed()),
        "The size in bytes of each shard's write-ahead log (WAL). One WAL write makes small appends to any number of \
         partitions durable (group commit), instead of one fsync per partition. 0 disables the WAL, so that the \
         segment of every partition is fsynced separately. If it is not set, more than 32 shards divide 1 GiB. \
         Highwater's own key.",
    )
    .default("33554432")
    .check(Check::Or(0))
    .read_only(),
    Key::new(
        "message.max.bytes",
        KeyType::Integer(0, INT_MAX),
        "The default for the topic key max.message.bytes: the maximum size of a record batch. It must not exceed \
         socket.request.max.bytes.",
    )
    .default("1048588"),
    Key::new(
        "producer.id.expiration.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds without a write after which a partition discards the state of an idempotent \
         producer.",
    )
    .default("86400000"),
];

fn positive(text: &str) -> Result<(), String> {
    if text.parse().is_ok_and(|number: f64| number > 0.0) { Ok(()) } else { Err("must be greater than 0".into()) }
}
