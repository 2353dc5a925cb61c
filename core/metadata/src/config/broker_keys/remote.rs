//! The broker keys for tiered storage.

use highwater_keys::{INT_MAX, Key, KeyType};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "log.local.retention.bytes",
        KeyType::Long(-2, i64::MAX),
        "The default for the topic key local.retention.bytes.",
    ).default("-2"),
    Key::new(
        "log.local.retention.ms",
        KeyType::Long(-2, i64::MAX),
        "The default for the topic key local.retention.ms.",
    ).default("-2"),
    Key::new(
        "remote.log.manager.copy.max.bytes.per.second",
        KeyType::Long(1, i64::MAX),
        "The rate at which this broker uploads the records of tiered topics.",
    ).default("9223372036854775807"),
    Key::new(
        "remote.log.manager.fetch.max.bytes.per.second",
        KeyType::Long(1, i64::MAX),
        "The rate at which this broker downloads records from tiered storage.",
    ).default("9223372036854775807"),
    Key::new(
        "remote.storage.cache.bytes",
        KeyType::Long(1 << 10, i64::MAX),
        "The memory for records and indexes that were read from tiered storage, divided among the shards that \
         read. Highwater's own key.",
    ).default("268435456")
    .read_only(),
    Key::new(
        "remote.storage.delete.delay.ms",
        KeyType::Long(0, 31_536_000_000),
        "The time in milliseconds for which an object stays in the bucket after nothing refers to it any more, so \
         that reads in progress can finish. Highwater's own key.",
    ).default("600000")
    .read_only(),
    Key::new(
        "remote.storage.drill",
        KeyType::Boolean,
        "Whether this cluster is a drill, which leaves production's objects alone even if production is stopped. Set it \
         on every node of a copy before its first start. Highwater's own key.",
    ).default("false")
    .read_only(),
    Key::new(
        "remote.storage.extent.bytes",
        KeyType::Long(64, 64 << 20),
        "The size of the objects in which records are uploaded. They are read back in eighths. Highwater's own key.",
    ).default("16777216")
    .read_only(),
    Key::new(
        "remote.storage.page.entries",
        KeyType::Integer(2, 4096),
        "The number of extents in one page of a partition's manifest. Highwater's own key.",
    ).default("256")
    .read_only()
    .internal(),
    Key::new(
        "remote.storage.request.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds without progress after which a request to the object store is abandoned and retried. \
         Highwater's own key.",
    ).default("30000")
    .read_only(),
    Key::new(
        "remote.storage.restore.point.interval.ms",
        KeyType::Integer(0, INT_MAX),
        "The time in milliseconds between two restore points, from which `highwater cluster restore` creates a new \
         cluster. 0 turns them off, and deletes those in the bucket. All nodes need the same. Highwater's own key.",
    ).default("60000")
    .read_only(),
    Key::new(
        "remote.storage.restore.point.keep.daily",
        KeyType::Integer(0, 400),
        "The number of days, in UTC, whose first restore point is kept. Days without a point do not count. Deleted \
         and expired records stay in the bucket for as long. Highwater's own key.",
    ).default("0"),
    Key::new(
        "remote.storage.restore.point.keep.hourly",
        KeyType::Integer(0, 400),
        "The number of hours whose first restore point is kept. Hours without a point do not count. Deleted and \
         expired records stay in the bucket for as long. Highwater's own key.",
    ).default("0"),
    Key::new(
        "remote.storage.restore.replication.factor.max",
        KeyType::Integer(1, 32767),
        "The replication factor at which the topics of a restored cluster stop growing, if they had a higher one. Set \
         it after a restore onto fewer brokers. Highwater's own key.",
    ).default("32767"),
    Key::new(
        "remote.storage.s3.access.key.id",
        KeyType::Password,
        "The id of the access key for the bucket. Without it and without remote.storage.s3.credentials.file, the \
         variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN apply, and then \
         AWS_SHARED_CREDENTIALS_FILE. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.ca.file",
        KeyType::String,
        "A PEM file with the CAs that are trusted for the store's certificate. The default is AWS_CA_BUNDLE, and then \
         the system's CAs. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.checksum",
        KeyType::Choice(&["crc64nvme", "sha256"]),
        "How the store verifies an upload. Use sha256, which needs more CPU time, if the store rejects \
         crc64nvme. Highwater's own key.",
    ).default("crc64nvme")
    .read_only(),
    Key::new(
        "remote.storage.s3.credentials.file",
        KeyType::String,
        "A file in the format of ~/.aws/credentials, of which the profile AWS_PROFILE or default is used. A change \
         applies within a second, so keys can be replaced without a restart. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.endpoint",
        KeyType::String,
        "The URL of an S3-compatible store, to which the bucket is appended as a path. The default is \
         AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL, and then Amazon S3. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.instance.credentials.enable",
        KeyType::Boolean,
        "Whether a node without an access key uses the role of its pod, container or instance. Only then is the \
         cloud's metadata service contacted. Highwater's own key.",
    ).default("false")
    .read_only(),
    Key::new(
        "remote.storage.s3.proxy.url",
        KeyType::Password,
        "An HTTP proxy for the requests to the bucket, and for HTTPS requests for credentials: http://HOST:PORT, \
         with USER:PASSWORD@ before the host if it needs them. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.region",
        KeyType::String,
        "The bucket's region. The default is AWS_REGION, then AWS_DEFAULT_REGION, and then us-east-1. Highwater's own \
         key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.secret.access.key",
        KeyType::Password,
        "The secret of remote.storage.s3.access.key.id. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.sse.algorithm",
        KeyType::String,
        "The server-side encryption to request: AES256, aws:kms or aws:kms:dsse. The default is \
         AWS_SERVER_SIDE_ENCRYPTION, and then the bucket's own setting. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.sse.kms.key.id",
        KeyType::String,
        "The KMS key for server-side encryption, which implies aws:kms. The default is AWS_SSE_KMS_KEY_ID. \
         Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "remote.storage.s3.virtual.hosted.enable",
        KeyType::Boolean,
        "Whether the bucket's name goes before the host of remote.storage.s3.endpoint, instead of into the path. \
         Highwater's own key.",
    ).default("false")
    .read_only(),
    Key::new(
        "remote.storage.secrets.warning.enable",
        KeyType::Boolean,
        "Whether `highwater cluster health` warns that connectors' configurations have been in the bucket in clear \
         text. Turn it off once their passwords are changed. Highwater's own key.",
    ).default("true"),
    Key::new(
        "remote.storage.upload.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds after which committed records are uploaded although they fill neither an extent nor \
         a segment. Highwater's own key.",
    ).default("600000")
    .read_only(),
    Key::new(
        "remote.storage.url",
        KeyType::String,
        "The store for tiered topics and restore points: s3://BUCKET/PREFIX, or file:///FOLDER. All nodes need the \
         same. Highwater's own key.",
    )
    .read_only(),
];
