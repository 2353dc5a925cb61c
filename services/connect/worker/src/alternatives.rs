//! What to use in place of the well-known classes that are not built in.

/// Parts of class names in lower case, and the advice for a class that has one of them. The first match applies.
type Alternatives = &'static [(&'static [&'static str], &'static str)];

const JAVA_WORKER: &str = "A worker of Apache Kafka's Connect, with a group.id and storage topics of its own, can run \
                           any Java plug-in against this cluster.";

const CONNECTORS: Alternatives = &[
    (
        &["sqlserver", "oracle", "db2", "informix"],
        "This database needs Java's connector: only PostgreSQL, MySQL and MariaDB are built in.",
    ),
    (&["mongosource", "debezium.connector.mongodb.mongodbconnector"], "Reading from MongoDB needs Java's connector."),
    (&["mongodbsink", "mongodbatlassink"], "Use com.mongodb.kafka.connect.MongoSinkConnector."),
    (&["ftpsink"], "Use S3SinkConnector with store.url=file:///FOLDER, and upload that folder."),
    (
        &["ftp"],
        "Copy or mount the files into a folder, and use SpoolDirCsvSourceConnector or SpoolDirJsonSourceConnector.",
    ),
    (
        &["spooldir", "filepulse", "fssourceconnector"],
        "For a folder of text files, use SpoolDirCsvSourceConnector, SpoolDirJsonSourceConnector or \
         SpoolDirLineDelimitedSourceConnector.",
    ),
    (&["replicator"], "Use MirrorSourceConnector for topics, and MirrorCheckpointConnector for groups' offsets."),
    (
        &["s3source", "gcssource", "blobstoragesource"],
        "Copy JSON objects into a folder, and use SpoolDirSchemaLessJsonSourceConnector.",
    ),
    (
        &["s3sink", "gcssink", "blobstoragesink", "datalake", "hdfssink", "hdfs3sink"],
        "Use io.confluent.connect.s3.S3SinkConnector, with an S3-compatible endpoint or a mounted folder as store.url.",
    ),
    (
        &["snowflakesink", "bigquerysink", "redshiftsink", "deltalakesink", "icebergsink", "clickhousesink"],
        "Write Parquet with S3SinkConnector, and load the files from there.",
    ),
    (
        &["httpsink", "splunksink", "lambdasink", "functionssink", "datadog"],
        "Use io.confluent.connect.http.HttpSinkConnector with the service's HTTP endpoint.",
    ),
    (&["postgrescdc"], "Use io.debezium.connector.postgresql.PostgresConnector."),
    (&["mysqlcdc"], "Use io.debezium.connector.mysql.MySqlConnector."),
    (
        &["jdbc", "postgressink", "postgressource", "mysqlsink", "mysqlsource"],
        "For PostgreSQL, MySQL and MariaDB, use JdbcSourceConnector or JdbcSinkConnector.",
    ),
    (&["datagen", "voluble"], "Use io.confluent.kafka.connect.datagen.DatagenConnector."),
    (
        &["httpsource", "mqtt", "rabbitmq", "jms", "activemq", "redis", "cassandra", "kinesis", "pubsub", "salesforce"],
        "Use Java's connector, or put a program with this system's client into plugin.path.",
    ),
];

const PLUGINS: Alternatives = &[
    (&["tombstonehandler"], "Use org.apache.kafka.connect.transforms.Filter with the predicate RecordIsTombstone."),
    (&["transforms.filter"], "Use io.confluent.connect.transforms.Filter$Value, with a JSONPath as filter.condition."),
    (
        &["extracttopic", "contentbasedrouter"],
        "Use RegexRouter with a predicate, or io.debezium.transforms.outbox.EventRouter to route by a column.",
    ),
    (&["messagetimestamprouter"], "Use TimestampRouter, which takes the record's timestamp instead of a field."),
    (&["topicregexrouter", "changetopiccase"], "Use RegexRouter."),
    (&["transforms.drop$", "transforms.hash$"], "Use ReplaceField to remove fields, or MaskField to hide them."),
    (&["changecase", "patternrename"], "Use ReplaceField$Key or ReplaceField$Value with renames."),
    (&["avroconverter"], "Use io.confluent.connect.avro.AvroConverter, which has Confluent's wire format."),
    (&["protobufconverter"], "Use io.confluent.connect.protobuf.ProtobufConverter, which has Confluent's wire format."),
    (&["jsonconverter", "cloudeventsconverter"], "For plain JSON, use org.apache.kafka.connect.json.JsonConverter."),
    (
        &["bytearrayconverter", "binarydataconverter", "bytebufferconverter"],
        "Use org.apache.kafka.connect.converters.ByteArrayConverter.",
    ),
];

/// The message for a `connector.class` that is not installed.
pub fn missing_connector(class: &str) -> String {
    with_advice("no connector has this class; see /connector-plugins", CONNECTORS, class)
}

/// The message for a transform, predicate or converter that is not installed.
pub(crate) fn missing_plugin(class: &str) -> String {
    with_advice(&format!("no plug-in has the class {class}"), PLUGINS, class)
}

fn with_advice(cause: &str, alternatives: Alternatives, class: &str) -> String {
    let class = class.to_ascii_lowercase();
    match alternatives.iter().find(|(parts, _)| parts.iter().any(|part| class.contains(part))) {
        Some((_, advice)) => format!("{cause}. {advice} {JAVA_WORKER}"),
        None => format!("{cause}. {JAVA_WORKER}"),
    }
}
