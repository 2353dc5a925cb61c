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
        "The default of the topics' compression.gzip.level.",
    ),
    Key::new(
        "compression.lz4.level",
        Kind::Int,
        Some("9"),
        Check::Between(1, 17),
        "The default of the topics' compression.lz4.level.",
    )
    .ignored(),
    Key::new(
        "compression.type",
        Kind::String,
        Some("producer"),
        Check::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "The default of the topics' compression.type.",
    ),
    Key::new(
        "compression.zstd.level",
        Kind::Int,
        Some("3"),
        Check::Between(-131_072, 22),
        "The default of the topics' compression.zstd.level.",
    ),
    Key::new(
        "internal.log.segment.bytes",
        Kind::Int,
        None,
        Check::AtLeast(0),
        "As log.segment.bytes and before it, without its lower bound: for tests.",
    )
    .internal(),
    Key::new(
        "log.cleaner.backoff.ms",
        Kind::Long,
        Some("15000"),
        Check::AtLeast(0),
        "How long a shard waits before it looks again for a log to compact, where it found none.",
    ),
    Key::new(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long,
        Some("134217728"),
        Check::AtLeast(0),
        "How much memory compaction may use, in all shards together, to remember the newest offset of each key. A log with \
         more keys is compacted in several rounds.",
    ),
    Key::new(
        "log.cleaner.delete.retention.ms",
        Kind::Long,
        Some("86400000"),
        Check::AtLeast(0),
        "The default of the topics' delete.retention.ms.",
    ),
    Key::new(
        "log.cleaner.io.buffer.size",
        Kind::Int,
        Some("524288"),
        Check::AtLeast(0),
        "How many bytes one step of a compaction reads.",
    ),
    Key::new(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double,
        Some("1.7976931348623157E308"),
        Check::With(positive),
        "How many bytes compaction reads and writes in a second at most, in all shards together.",
    ),
    Key::new(
        "log.cleaner.max.compaction.lag.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "The default of the topics' max.compaction.lag.ms.",
    ),
    Key::new(
        "log.cleaner.min.cleanable.ratio",
        Kind::Double,
        Some("0.5"),
        Check::Fraction,
        "The default of the topics' min.cleanable.dirty.ratio.",
    ),
    Key::new(
        "log.cleaner.min.compaction.lag.ms",
        Kind::Long,
        Some("0"),
        Check::AtLeast(0),
        "The default of the topics' min.compaction.lag.ms.",
    ),
    Key::new(
        "log.cleanup.policy",
        Kind::List,
        Some("delete"),
        Check::OneOf(&["compact", "delete"]),
        "The default of the topics' cleanup.policy.",
    ),
    Key::new(
        "log.flush",
        Kind::String,
        Some("sync"),
        Check::OneOf(&["sync", "page-cache"]),
        "Highwater's own: the default of the topics' flush.",
    ),
    Key::new(
        "log.flush.interval.messages",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "The default of the topics' flush.messages.",
    )
    .ignored(),
    Key::new("log.flush.interval.ms", Kind::Long, None, Check::AtLeast(0), "The default of the topics' flush.ms.")
        .ignored(),
    Key::new(
        "log.index.interval.bytes",
        Kind::Int,
        Some("4096"),
        Check::AtLeast(0),
        "The default of the topics' index.interval.bytes.",
    ),
    Key::new(
        "log.index.size.max.bytes",
        Kind::Int,
        Some("10485760"),
        Check::AtLeast(4),
        "The default of the topics' segment.index.bytes.",
    )
    .ignored(),
    Key::new(
        "log.message.timestamp.after.max.ms",
        Kind::Long,
        Some("3600000"),
        Check::AtLeast(0),
        "The default of the topics' message.timestamp.after.max.ms.",
    ),
    Key::new(
        "log.message.timestamp.before.max.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "The default of the topics' message.timestamp.before.max.ms.",
    ),
    Key::new(
        "log.message.timestamp.type",
        Kind::String,
        Some("CreateTime"),
        Check::OneOf(&["CreateTime", "LogAppendTime"]),
        "The default of the topics' message.timestamp.type.",
    ),
    Key::new("log.preallocate", Kind::Boolean, Some("false"), Check::Any, "The default of the topics' preallocate.")
        .ignored(),
    Key::new("log.retention.bytes", Kind::Long, Some("-1"), Check::Any, "The default of the topics' retention.bytes."),
    Key::new(
        "log.retention.check.interval.ms",
        Kind::Long,
        Some("300000"),
        Check::AtLeast(1),
        "How often the broker looks for segments that are to be deleted.",
    )
    .read_only(),
    Key::new(
        "log.retention.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(-1),
        "The default of the topics' retention.ms, in hours.",
    )
    .read_only(),
    Key::new(
        "log.retention.minutes",
        Kind::Int,
        None,
        Check::AtLeast(-1),
        "The default of the topics' retention.ms, in minutes.",
    )
    .read_only(),
    Key::new("log.retention.ms", Kind::Long, None, Check::AtLeast(-1), "The default of the topics' retention.ms."),
    Key::new(
        "log.roll.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(1),
        "The default of the topics' segment.ms, in hours.",
    )
    .read_only(),
    Key::new(
        "log.roll.jitter.hours",
        Kind::Int,
        Some("0"),
        Check::AtLeast(0),
        "The default of the topics' segment.jitter.ms, in hours.",
    )
    .read_only()
    .ignored(),
    Key::new(
        "log.roll.jitter.ms",
        Kind::Long,
        None,
        Check::AtLeast(0),
        "The default of the topics' segment.jitter.ms.",
    )
    .ignored(),
    Key::new("log.roll.ms", Kind::Long, None, Check::AtLeast(1), "The default of the topics' segment.ms."),
    Key::new(
        "log.segment.bytes",
        Kind::Int,
        Some("1073741824"),
        Check::AtLeast(1024 * 1024),
        "The default of the topics' segment.bytes.",
    ),
    Key::new(
        "log.segment.delete.delay.ms",
        Kind::Long,
        Some("60000"),
        Check::AtLeast(0),
        "The default of the topics' file.delete.delay.ms.",
    )
    .ignored(),
    Key::new(
        "log.write.ahead.bytes",
        Kind::Long,
        Some("33554432"),
        Check::BetweenOr(16 * 1024, limits::WAL_BYTES_MAX.cast_signed(), 0),
        "Highwater's own: the size of the file, one for each core, in which one write makes small batches of any number of \
         partitions durable. With 0 every partition's own file is synced.",
    )
    .read_only(),
    Key::new(
        "message.max.bytes",
        Kind::Int,
        Some("1048588"),
        Check::AtLeast(0),
        "The default of the topics' max.message.bytes.",
    ),
    Key::new(
        "producer.id.expiration.ms",
        Kind::Int,
        Some("86400000"),
        Check::AtLeast(1),
        "How long a partition remembers a producer that has fallen silent.",
    ),
];

fn positive(text: &str) -> Result<(), String> {
    if text.parse().is_ok_and(|number: f64| number > 0.0) { Ok(()) } else { Err("must be greater than 0".into()) }
}
