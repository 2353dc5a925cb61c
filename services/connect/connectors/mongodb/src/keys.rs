//! The configuration keys.

use highwater_connect_api::KeyType::{Boolean, Choice, Class, List, Password};
use highwater_connect_api::{Config, Description, Key, KeyType, Problem};

/// The result of reading a configuration.
pub(crate) type Checked<T> = Result<T, Problem>;

const TEXT: KeyType = KeyType::String;
const COUNT: KeyType = KeyType::Integer(0, i32::MAX as i64);
const PROJECTION: KeyType = Choice(&["none", "allowlist", "blocklist", "whitelist", "blacklist"]);

pub(crate) const KEYS: &[Key] = &[
    Key::new("connection.uri", Password, "The `mongodb://` connection string.").default("mongodb://localhost:27017"),
    Key::new("connection.ssl.truststore", TEXT, "A file with the trusted CAs."),
    Key::new("connection.ssl.truststorePassword", Password, "The password of the truststore."),
    Key::new("connection.ssl.keystore", TEXT, "A file with the client's certificate and private key."),
    Key::new("connection.ssl.keystorePassword", Password, "The password of the keystore."),
    Key::new("server.api.version", Choice(&["1"]), "The version of the Stable API to declare."),
    Key::new("server.api.strict", Boolean, "Whether the server rejects commands outside that version."),
    Key::new("server.api.deprecation.errors", Boolean, "Whether the server rejects deprecated commands."),
    Key::new("database", TEXT, "The database. It is required, unless each topic overrides it."),
    Key::new("collection", TEXT, "The collection. The default is the topic's name."),
    Key::new("topic.override.*", TEXT, "`topic.override.TOPIC.KEY` sets a key for one topic."),
    Key::new("namespace.mapper", Class, "`FieldPathNamespaceMapper` takes the database or collection from a field.")
        .default("DefaultNamespaceMapper"),
    Key::new("namespace.mapper.key.database.field", TEXT, "The path of the key's field that names the database."),
    Key::new("namespace.mapper.key.collection.field", TEXT, "The path of the key's field that names the collection."),
    Key::new("namespace.mapper.value.database.field", TEXT, "The path of the value's field that names the database."),
    Key::new(
        "namespace.mapper.value.collection.field",
        TEXT,
        "The path of the value's field that names the collection.",
    ),
    Key::new("namespace.mapper.error.if.invalid", Boolean, "Whether a record without a string there is rejected.")
        .default("false"),
    Key::new("document.id.strategy", Class, "How `_id` is chosen.").default("BsonOidStrategy"),
    Key::new("document.id.strategy.overwrite.existing", Boolean, "Whether the value's own `_id` is replaced.")
        .default("false"),
    Key::new("document.id.strategy.uuid.format", Choice(&["string", "binary"]), "The type of `UuidStrategy`'s ids.")
        .default("string"),
    Key::new("document.id.strategy.partial.key.projection.type", PROJECTION, "How `PartialKeyStrategy` uses its list."),
    Key::new("document.id.strategy.partial.key.projection.list", List, "The paths for `PartialKeyStrategy`."),
    Key::new(
        "document.id.strategy.partial.value.projection.type",
        PROJECTION,
        "How `PartialValueStrategy` uses its list.",
    ),
    Key::new("document.id.strategy.partial.value.projection.list", List, "The paths for `PartialValueStrategy`."),
    Key::new("post.processor.chain", List, "The steps that change a document, in order.").default("DocumentIdAdder"),
    Key::new("key.projection.type", PROJECTION, "The default type for `PartialKeyStrategy`."),
    Key::new("key.projection.list", List, "The paths for a key projector, and the default for `PartialKeyStrategy`."),
    Key::new("value.projection.type", PROJECTION, "The default type for `PartialValueStrategy`."),
    Key::new(
        "value.projection.list",
        List,
        "The paths for a value projector, and the default for `PartialValueStrategy`.",
    ),
    Key::new("field.renamer.mapping", TEXT, "For `RenameByMapping`: a JSON array of `{oldName, newName}`."),
    Key::new("field.renamer.regexp", TEXT, "For `RenameByRegExp`: a JSON array of `{regexp, pattern, replace}`."),
    Key::new("writemodel.strategy", Class, "How a document is written.").default("DefaultWriteModelStrategy"),
    Key::new("delete.on.null.values", Boolean, "Whether a tombstone deletes its key's document.").default("false"),
    Key::new("delete.writemodel.strategy", Class, "How a tombstone's document is found.")
        .default("DeleteOneDefaultStrategy"),
    Key::new("change.data.capture.handler", Class, "`RdbmsHandler`, `MysqlHandler` or `PostgresHandler`."),
    Key::new("change.data.capture.handler.remove.null.values", Boolean, "Whether null columns are left out.")
        .default("false"),
    Key::new("unavailable.value.placeholder", TEXT, "A field with this value keeps its stored value. Empty for none.")
        .default("__debezium_unavailable_value"),
    Key::new(
        "repair.delete.enabled",
        Boolean,
        "Whether a repair deletes the documents that it has not written again. Unless it is set, they stop the task.",
    ),
    Key::new("max.batch.size", COUNT, "The most records in one command, up to 1000. 0 means 1000.").default("0"),
    Key::new("rate.limiting.every.n", COUNT, "The number of commands after which a task pauses.").default("0"),
    Key::new("rate.limiting.timeout", COUNT, "Milliseconds for which it pauses.").default("0"),
    Key::new(
        "mongo.errors.tolerance",
        Choice(&["none", "data", "all"]),
        "Replaces `errors.tolerance` for records that cannot be written. An outage never skips a record.",
    ),
    Key::ignored("mongo.errors.log.enable", "Use `errors.log.enable`."),
    Key::ignored("bulk.write.ordered", "Writes are always ordered, and continue after a skipped record."),
    Key::ignored("max.num.retries", "The worker restarts a failed task with backoff.")
        .aliases(&["retries.defer.timeout"]),
    Key::unsupported(
        "timeseries.*",
        "Create the collection yourself, and use InsertOneDefaultStrategy and the transform TimestampConverter.",
    )
    .accepting(&["false", "0"]),
    Key::unsupported("field.value.transformer", "Java classes are not loaded. Use a transform."),
    Key::unsupported("csfle.*", "Encrypt the fields before they are produced.").accepting(&["false"]),
    Key::unsupported("mongo.custom.auth.mechanism.*", "Use SCRAM or X.509 in connection.uri.").accepting(&["false"]),
];

pub(crate) const DESCRIPTION: Description = Description {
    classes: &["com.mongodb.kafka.connect.MongoSinkConnector"],
    summary: "Writes records and Debezium's changes to MongoDB collections, at least once.",
    keys: KEYS,
};

/// The value of a key, unless it is empty.
pub(crate) fn given<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

/// A class's name without `package`, which is relative to the Java sink's. A class elsewhere keeps its full name.
pub(crate) fn simple_name<'a>(class: &'a str, package: &str) -> &'a str {
    match class.rsplit_once('.') {
        Some((own, name)) if own.starts_with(&format!("com.mongodb.kafka.connect.sink.{package}")) => name,
        _ => class,
    }
}

/// The problem with a class that is not built in.
pub(crate) fn unknown_class(key: &str, class: &str, examples: &str) -> Problem {
    Problem::new(
        key,
        format_args!("{class} is not built in, and Java classes are not loaded; use one such as {examples}"),
    )
}
