//! The broker keys for log storage, retention and compaction.

use highwater_base::limits;

use super::key::{Check, Key, Kind, MAX_LONG};

/// The keys, sorted by name. Most are defaults for topic keys.
pub const LOG_KEYS: &[Key] = &[
    Key::new(
        "compression.gzip.level",
        Kind::Int,
        Some("-1"),
        Check::BetweenOr(1, 9, -1),
        "The default for the topic key compression.gzip.level.",
    ),
    Key::new(
        "compression.lz4.level",
        Kind::Int,
        Some("9"),
        Check::Between(1, 17),
        "The default for the topic key compression.lz4.level.",
    )
    .ignored(),
    Key::new(
        "compression.type",
        Kind::String,
        Some("producer"),
        Check::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "The default for the topic key compression.type: the codec with which batches are stored.",
    ),
    Key::new(
        "compression.zstd.level",
        Kind::Int,
        Some("3"),
        Check::Between(-131_072, 22),
        "The default for the topic key compression.zstd.level.",
    ),
    Key::new(
        "internal.log.segment.bytes",
        Kind::Int,
        None,
        Check::AtLeast(0),
        "For tests: overrides log.segment.bytes, without its lower bound.",
    )
    .internal(),
    Key::new(
        "log.cleaner.backoff.ms",
        Kind::Long,
        Some("15000"),
        Check::AtLeast(0),
        "The time in milliseconds that the log cleaner of a shard waits when it finds no log to compact.",
    ),
    Key::new(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long,
        Some("134217728"),
        Check::AtLeast(0),
        "The memory in bytes for the log cleaner's map from each key to its latest offset, divided among all shards. A \
         log with more keys than fit is compacted in several passes.",
    ),
    Key::new(
        "log.cleaner.delete.retention.ms",
        Kind::Long,
        Some("86400000"),
        Check::AtLeast(0),
        "The default for the topic key delete.retention.ms: how long a compacted topic retains tombstones.",
    ),
    Key::new(
        "log.cleaner.io.buffer.size",
        Kind::Int,
        Some("524288"),
        Check::AtLeast(0),
        "The number of bytes that the log cleaner reads in one step of a compaction.",
    ),
    Key::new(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double,
        Some("1.7976931348623157E308"),
        Check::With(positive),
        "The maximum rate in bytes per second at which the log cleaner reads and writes, divided among all shards.",
    ),
    Key::new(
        "log.cleaner.max.compaction.lag.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "The default for the topic key max.compaction.lag.ms: the age at which a record is due for compaction.",
    ),
    Key::new(
        "log.cleaner.min.cleanable.ratio",
        Kind::Double,
        Some("0.5"),
        Check::Fraction,
        "The default for the topic key min.cleanable.dirty.ratio: the uncompacted fraction at which a log is \
         compacted.",
    ),
    Key::new(
        "log.cleaner.min.compaction.lag.ms",
        Kind::Long,
        Some("0"),
        Check::AtLeast(0),
        "The default for the topic key min.compaction.lag.ms: the minimum time that a record remains uncompacted.",
    ),
    Key::new(
        "log.cleanup.policy",
        Kind::List,
        Some("delete"),
        Check::OneOf(&["compact", "delete"]),
        "The default for the topic key cleanup.policy: retention by time and size (delete), log compaction (compact), \
         or both.",
    ),
    Key::new(
        "log.direct.io.cache.bytes",
        Kind::Long,
        Some("100663296"),
        Check::AtLeast(0),
        "The memory in bytes for the newest records that were written with direct I/O, shared by all partitions. \
         Consumers and followers that are further behind read from the disk. It is at least 4 MiB per shard. It is \
         allocated as needed, and freed about half a minute after its records were written. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.direct.io.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether partitions under bulk traffic write past the page cache, with O_DIRECT. Where the file system is \
         not ext4 or XFS, the broker logs that at startup and uses the page cache. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.direct.io.min.bytes",
        Kind::Int,
        Some("16384"),
        Check::AtLeast(1),
        "A partition uses direct I/O while on average at least this many of its bytes wait for a sync. Highwater's \
         own key.",
    )
    .read_only(),
    Key::new(
        "log.direct.io.spare.bytes",
        Kind::Long,
        Some("8589934592"),
        Check::AtLeast(0),
        "The disk space in bytes for the files of deleted segments that are kept for reuse, divided evenly among the \
         shards. Such a file keeps its records for up to 11 minutes longer. 0 disables the reuse. Highwater's own \
         key.",
    )
    .read_only(),
    Key::new(
        "log.disk.min.free.bytes",
        Kind::Long,
        Some("-1"),
        Check::AtLeast(-1),
        "The free disk space in bytes below which the broker rejects records and hands its partitions over. It resumes \
         at 1.5 times this value. -1 means 5 % of the file system, and at most 1 GiB. 0 disables the threshold. \
         Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.disk.reserve.bytes",
        Kind::Long,
        Some("1048576"),
        Check::Between(128 << 10, 64 << 20),
        "The disk space in bytes that each shard holds in placeholder files, so that the broker can start and delete \
         data after another process has filled the disk. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.flush",
        Kind::String,
        Some("sync"),
        Check::OneOf(&["sync", "page-cache"]),
        "The default for the topic key flush: whether a write is acknowledged after fsync (sync) or as soon as it is \
         in the page cache (page-cache). Highwater's own key.",
    ),
    Key::new(
        "log.flush.interval.messages",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "In Kafka, the default for the topic key flush.messages. Use log.flush to control fsync.",
    )
    .ignored(),
    Key::new(
        "log.flush.interval.ms",
        Kind::Long,
        None,
        Check::AtLeast(0),
        "In Kafka, the default for the topic key flush.ms. Use log.flush to control fsync.",
    )
    .ignored(),
    Key::new(
        "log.index.interval.bytes",
        Kind::Int,
        Some("4096"),
        Check::AtLeast(0),
        "The default for the topic key index.interval.bytes: the spacing of entries in a segment's index.",
    ),
    Key::new(
        "log.index.size.max.bytes",
        Kind::Int,
        Some("10485760"),
        Check::AtLeast(4),
        "The default for the topic key segment.index.bytes.",
    )
    .ignored(),
    Key::new(
        "log.message.timestamp.after.max.ms",
        Kind::Long,
        Some("3600000"),
        Check::AtLeast(0),
        "The default for the topic key message.timestamp.after.max.ms: how far a record's timestamp may be ahead of \
         the broker's clock.",
    ),
    Key::new(
        "log.message.timestamp.before.max.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "The default for the topic key message.timestamp.before.max.ms: how far a record's timestamp may be behind the \
         broker's clock.",
    ),
    Key::new(
        "log.message.timestamp.type",
        Kind::String,
        Some("CreateTime"),
        Check::OneOf(&["CreateTime", "LogAppendTime"]),
        "The default for the topic key message.timestamp.type: whether records carry the producer's timestamp or the \
         broker's.",
    ),
    Key::new("log.preallocate", Kind::Boolean, Some("false"), Check::Any, "The default for the topic key preallocate.")
        .ignored(),
    Key::new(
        "log.retention.bytes",
        Kind::Long,
        Some("-1"),
        Check::Any,
        "The default for the topic key retention.bytes: the size limit of a partition. -1 means no limit.",
    ),
    Key::new(
        "log.retention.check.interval.ms",
        Kind::Long,
        Some("300000"),
        Check::AtLeast(1),
        "The interval in milliseconds at which the broker checks for segments that retention deletes.",
    )
    .read_only(),
    Key::new(
        "log.retention.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(-1),
        "The default for the topic key retention.ms, in hours. It applies if neither log.retention.ms nor \
         log.retention.minutes is set. -1 means no time limit.",
    )
    .read_only(),
    Key::new(
        "log.retention.minutes",
        Kind::Int,
        None,
        Check::AtLeast(-1),
        "The default for the topic key retention.ms, in minutes. It applies if log.retention.ms is not set. -1 means \
         no time limit.",
    )
    .read_only(),
    Key::new(
        "log.retention.ms",
        Kind::Long,
        None,
        Check::AtLeast(-1),
        "The default for the topic key retention.ms: the age at which a segment is deleted. -1 means no time limit.",
    ),
    Key::new(
        "log.roll.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(1),
        "The default for the topic key segment.ms, in hours. It applies if log.roll.ms is not set.",
    )
    .read_only(),
    Key::new(
        "log.roll.jitter.hours",
        Kind::Int,
        Some("0"),
        Check::AtLeast(0),
        "The default for the topic key segment.jitter.ms, in hours.",
    )
    .read_only()
    .ignored(),
    Key::new(
        "log.roll.jitter.ms",
        Kind::Long,
        None,
        Check::AtLeast(0),
        "The default for the topic key segment.jitter.ms.",
    )
    .ignored(),
    Key::new(
        "log.roll.ms",
        Kind::Long,
        None,
        Check::AtLeast(1),
        "The default for the topic key segment.ms: the age at which the active segment is rolled.",
    ),
    Key::new(
        "log.scrub.bytes.per.second",
        Kind::Long,
        Some("4194304"),
        Check::AtLeast(0),
        "The maximum rate at which the broker reads its logs in the background to find corruption. The rate is \
         divided evenly among the shards. 0 disables the background scrub. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.scrub.interval.ms",
        Kind::Long,
        Some("86400000"),
        Check::Between(1, 365 * 86_400_000),
        "The minimum time from the beginning of one background scrub of all logs to the beginning of the next. \
         Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.segment.bytes",
        Kind::Int,
        Some("1073741824"),
        Check::AtLeast(1024 * 1024),
        "The default for the topic key segment.bytes: the size at which the active segment is rolled.",
    ),
    Key::new(
        "log.segment.delete.delay.ms",
        Kind::Long,
        Some("60000"),
        Check::AtLeast(0),
        "The default for the topic key file.delete.delay.ms.",
    )
    .ignored(),
    Key::new(
        "log.write.ahead.bulk.bytes.per.second",
        Kind::Long,
        Some("50331648"),
        Check::AtLeast(0),
        "The broker's write rate up to which large batches use the WAL too, if syncs take 2 ms or more. They are then \
         acknowledged sooner, but written twice, so keep it below half of the disk's bandwidth. Each shard gets an \
         equal share. With 0, only small batches use the WAL. Unless this key is set, large batches also use the WAL \
         at higher rates while that is measured to be faster. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "log.write.ahead.bytes",
        Kind::Long,
        Some("33554432"),
        Check::BetweenOr(16 * 1024, limits::WAL_BYTES_MAX.cast_signed(), 0),
        "The size in bytes of each shard's write-ahead log (WAL). One WAL write makes small appends to any number of \
         partitions durable (group commit), instead of one fsync per partition. 0 disables the WAL, so that the \
         segment of every partition is fsynced separately. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "message.max.bytes",
        Kind::Int,
        Some("1048588"),
        Check::AtLeast(0),
        "The default for the topic key max.message.bytes: the maximum size of a record batch. It must not exceed \
         socket.request.max.bytes.",
    ),
    Key::new(
        "producer.id.expiration.ms",
        Kind::Int,
        Some("86400000"),
        Check::AtLeast(1),
        "The time in milliseconds without a write after which a partition discards the state of an idempotent \
         producer.",
    ),
];

fn positive(text: &str) -> Result<(), String> {
    if text.parse().is_ok_and(|number: f64| number > 0.0) { Ok(()) } else { Err("must be greater than 0".into()) }
}
