//! The configuration keys of the S3 sink, and the check for values that it does not support.

use highwater_connect_api::Importance::{High, Low};
use highwater_connect_api::KeyType::{Boolean, Choice, Class, Integer, List, Password, String as Text};
use highwater_connect_api::{Config, Key, Problem};

const YEAR_MS: i64 = 366 * 86_400_000;
const NO_MULTIPART: &str = "An object is uploaded in one request.";

pub(crate) const KEYS: &[Key] = &[
    Key::new("s3.bucket.name", Text, "The bucket. It is required unless `store.url` names a folder.").importance(High),
    Key::new("s3.region", Text, "The bucket's region.").default("us-west-2"),
    Key::new(
        "store.url",
        Text,
        "The endpoint of a store other than AWS, such as `http://minio:9000`, or a local folder as `file:///data/lake`.",
    )
    .importance(High),
    Key::new("aws.access.key.id", Text, "The id of the access key.").importance(High),
    Key::new("aws.secret.access.key", Password, "The secret of the access key.").importance(High),
    Key::new("aws.session.token", Password, "The token of a temporary access key.").importance(Low),
    Key::new(
        "s3.path.style.access.enabled",
        Boolean,
        "Whether the bucket is part of the path of a request. Otherwise it is part of the host's name.",
    )
    .default("true")
    .importance(Low),
    Key::new(
        "s3.conditional.writes",
        Boolean,
        "Whether the store supports `If-Match` and `If-None-Match` on PUT. Without them a task that has lost its \
         partitions is not fenced, and delivery is at least once.",
    )
    .default("true")
    .importance(Low),
    Key::new("s3.ssea.name", Choice(&["AES256", "aws:kms"]), "The server-side encryption to request.").importance(Low),
    Key::new("s3.sse.kms.key.id", Text, "The key for `aws:kms`.").importance(Low),
    Key::new("s3.ssl.*", Text, "Kafka's `ssl.*` keys for HTTPS, such as `s3.ssl.truststore.location`.").importance(Low),
    Key::new("s3.part.retries", Integer(0, 100), "How often a failed request is repeated before the task fails.")
        .default("3")
        .importance(Low),
    Key::new("s3.retry.backoff.ms", Integer(1, 60_000), "The wait before the first retry.")
        .default("200")
        .importance(Low),
    Key::new("topics.dir", Text, "The folder that has a folder for each topic. It may be empty.").default("topics"),
    Key::new(
        "format.class",
        Class,
        "`JsonFormat`, `AvroFormat`, `ParquetFormat` or `ByteArrayFormat`, with or without Confluent's package.",
    )
    .required(),
    Key::new("s3.compression.type", Choice(&["none", "gzip"]), "The compression of JSON and raw bytes.")
        .default("none"),
    Key::new("s3.compression.level", Integer(-1, 9), "The level of `s3.compression.type`; -1 for gzip's default.")
        .default("-1")
        .importance(Low),
    Key::new("json.decimal.format", Choice(&["BASE64", "NUMERIC"]), "How JSON has decimals.").default("BASE64"),
    Key::new("avro.codec", Choice(&["null", "deflate", "snappy", "zstandard"]), "The compression of Avro's blocks.")
        .default("null"),
    Key::new(
        "parquet.codec",
        Choice(&["none", "uncompressed", "snappy", "gzip", "zstd"]),
        "The compression of Parquet's pages.",
    )
    .default("snappy"),
    Key::new("format.bytearray.extension", Text, "The end of the names of raw objects.").default(".bin").importance(Low),
    Key::new(
        "format.bytearray.separator",
        Text,
        "What follows each raw value; a line feed by default. `\\n`, `\\r` and `\\t` are understood.",
    )
    .importance(Low),
    Key::new(
        "kafka.columns",
        List,
        "Columns to add to each row: any of `topic`, `partition`, `offset`, `timestamp`, `key` and `headers`.",
    ),
    Key::new("kafka.columns.prefix", Text, "The start of those columns' names.").default("_kafka_").importance(Low),
    Key::new(
        "behavior.on.null.values",
        Choice(&["fail", "ignore", "write"]),
        "What becomes of a tombstone. `write` stores a row that has only the `kafka.columns`.",
    )
    .default("fail"),
    Key::new("tombstone.encoded.partition", Text, "The folder of those rows, within the topic's.")
        .default("tombstone")
        .importance(Low),
    Key::new("flush.size", Integer(1, i32::MAX as i64), "The records of a topic partition that complete its objects.")
        .default("1000000")
        .importance(High),
    Key::new(
        "rotate.schedule.interval.ms",
        Integer(-1, YEAR_MS),
        "Objects are completed at every multiple of this interval on the clock of `timezone`, also if no further \
         record arrives; -1 for never.",
    )
    .default("60000")
    .importance(High),
    Key::new(
        "rotate.interval.ms",
        Integer(-1, YEAR_MS),
        "Objects are completed by a record whose time, by `timestamp.extractor`, is this long after that of their \
         first; -1 for never.",
    )
    .default("-1"),
    Key::new(
        "buffer.bytes.max",
        Integer(1 << 20, 1 << 31),
        "The memory for the buffered records of all such sinks in the worker together. Large objects are completed \
         early once half of it is used.",
    )
    .default("268435456"),
    Key::new(
        "partitioner.class",
        Class,
        "`DefaultPartitioner`, `FieldPartitioner`, `TimeBasedPartitioner`, `DailyPartitioner` or `HourlyPartitioner`, \
         with or without Confluent's package.",
    )
    .default("io.confluent.connect.storage.partitioner.DefaultPartitioner"),
    Key::new("partition.field.name", List, "The fields of `FieldPartitioner`. A dot leads into a nested field."),
    Key::new("path.format", Text, "The folders of `TimeBasedPartitioner` as a Joda pattern, such as `'day'=YYYY-MM-dd`."),
    Key::new("partition.duration.ms", Integer(-1, YEAR_MS), "`TimeBasedPartitioner` rounds times down to this.")
        .default("-1"),
    Key::new("timezone", Text, "The IANA time zone of folders and of the schedule.").default("UTC"),
    Key::new(
        "timestamp.extractor",
        Choice(&["Wallclock", "Record", "RecordField"]),
        "A record's time: when the sink receives it, its timestamp in Kafka, or its `timestamp.field`.",
    )
    .default("Wallclock"),
    Key::new("timestamp.field", Text, "A field with a timestamp, milliseconds since the epoch, or ISO 8601 text.")
        .default("timestamp"),
    Key::new("file.delim", Text, "What separates topic, partition and offset in a name.").default("+").importance(Low),
    Key::new("filename.offset.zero.pad.width", Integer(0, 20), "The least digits of the offset in a name.")
        .default("10")
        .importance(Low),
    Key::ignored("storage.class", "`store.url` selects the store."),
    Key::ignored("schema.compatibility", "Each schema has objects of its own, and no record is projected."),
    Key::ignored("schema.generator.class", "There is no Hive integration."),
    Key::ignored("locale", "Names of months and days are English."),
    Key::ignored("s3.part.size", NO_MULTIPART),
    Key::ignored("s3.http.send.expect.continue", NO_MULTIPART),
    Key::ignored("s3.elastic.buffer.*", "Buffers grow as needed."),
    Key::ignored("s3.wan.mode", "Transfer acceleration is not used."),
    Key::ignored("retry.backoff.ms", "The worker restarts a failed task with backoff."),
    Key::ignored("schemas.cache.config", "The cache of schemas has a fixed size."),
    Key::ignored("enhanced.avro.schema.support", "Enums and unions are always kept."),
    Key::ignored("connect.meta.data", "Avro schemas always have Connect's metadata."),
    Key::new("directory.delim", Text, "Only `/` is supported.").importance(Low),
    Key::new("store.kafka.keys", Boolean, "Only `false` is supported: see `kafka.columns`.").importance(Low),
    Key::new("store.kafka.headers", Boolean, "Only `false` is supported: see `kafka.columns`.").importance(Low),
    Key::new("s3.object.tagging", Boolean, "Only `false` is supported.").importance(Low),
    Key::new("s3.acl.canned", Text, "Only `private` is supported.").importance(Low),
    Key::new("s3.proxy.url", Text, "It must be empty: proxies are not supported.").importance(Low),
    Key::new("s3.sse.customer.key", Password, "It must be empty: SSE-C is not supported.").importance(Low),
    Key::new("s3.credentials.provider.class", Class, "Only AWS's default chain is supported.").importance(Low),
    Key::ignored("s3.credentials.provider.*", "No role is assumed. Set an access key, or give the worker the role.")
        .aliases(&["aws.sts.*", "sts.*"]),
    Key::unsupported("csfle.enabled", "Fields are neither encrypted nor decrypted.").accepting(&["false"]),
];

/// Keys whose neglect would change what is stored or who can read it: the values that do no harm, and a remedy.
const UNSUPPORTED: &[(&str, &[&str], &str)] = &[
    ("directory.delim", &["/"], "Folders are separated by /."),
    ("store.kafka.keys", &["false"], "Set kafka.columns=key to store keys in the rows."),
    ("store.kafka.headers", &["false"], "Set kafka.columns=headers to store headers in the rows."),
    ("s3.object.tagging", &["false"], "Set kafka.columns=offset to store offsets in the rows."),
    ("s3.acl.canned", &["private"], "Grant access with a bucket policy."),
    ("s3.proxy.url", &[], "Let the worker reach the store directly."),
    ("s3.sse.customer.key", &[], "Use s3.ssea.name."),
    (
        "s3.credentials.provider.class",
        &[
            "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
            "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
        ],
        "Remove the key: the default chain has aws.access.key.id, web identity, container and instance credentials.",
    ),
];

/// The keys that ask for something that this sink does not do.
pub(crate) fn unsupported(config: &Config) -> impl Iterator<Item = Problem> {
    UNSUPPORTED.iter().filter_map(|(key, harmless, remedy)| {
        let value = nonempty(config, key)?;
        let is_harmless = harmless.iter().any(|allowed| allowed.eq_ignore_ascii_case(value));
        (!is_harmless).then(|| Problem::new(*key, format_args!("this value is not supported. {remedy}")))
    })
}

/// The value of a key, unless it is empty.
pub(crate) fn nonempty<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

/// The name of a class of Confluent's without its package. Another vendor's class keeps it, and so matches nothing.
pub(crate) fn class<'a>(config: &'a Config, key: &str) -> &'a str {
    let name = config.string(key);
    name.strip_prefix("io.confluent.connect.").and_then(|rest| rest.rsplit('.').next()).unwrap_or(name)
}

/// A configuration with these keys, which is JSON unless they say otherwise.
#[cfg(test)]
pub(crate) fn config(keys: &[(&str, &str)]) -> Config {
    let pairs = [("format.class", "JsonFormat")].iter().chain(keys);
    Config::new(pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect(), KEYS).unwrap()
}
