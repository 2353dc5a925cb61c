// What the classes of connectors do. Their names are those of Java plug-ins, and say little to a newcomer.

/** By the shortest alias of each class: its name without the package and without "Connector". */
const PURPOSES = new Map([
  ["Datagen", "Generate sample records"],
  ["ElasticsearchSink", "Write to Elasticsearch"],
  ["FileStreamSink", "Write to a file"],
  ["FileStreamSource", "Follow a file"],
  ["HttpSink", "Send to an HTTP endpoint"],
  ["JdbcSink", "Write to a SQL database"],
  ["JdbcSource", "Poll a SQL database"],
  ["MariaDb", "Capture changes from MariaDB"],
  ["MirrorCheckpoint", "Mirror the offsets of groups"],
  ["MirrorHeartbeat", "Write heartbeats for mirroring"],
  ["MirrorSource", "Mirror another cluster's topics"],
  ["MongoSink", "Write to MongoDB"],
  ["MySql", "Capture changes from MySQL"],
  ["OpenSearchSink", "Write to OpenSearch"],
  ["OpensearchSink", "Write to OpenSearch"],
  ["Postgres", "Capture changes from PostgreSQL"],
  ["S3Sink", "Write to S3 or a folder"],
  ["SpoolDirCsvSource", "Read a folder of CSV files"],
  ["SpoolDirJsonSource", "Read a folder of JSON files"],
  ["SpoolDirLineDelimitedSource", "Read a folder of text files"],
  ["SpoolDirSchemaLessJsonSource", "Read a folder of JSON files as text"],
]);

/** The classes that are only another name for a class, with the same keys. */
const SYNONYMS = new Map([
  ["io.aiven.connect.jdbc.JdbcSinkConnector", "io.confluent.connect.jdbc.JdbcSinkConnector"],
  ["io.aiven.connect.jdbc.JdbcSourceConnector", "io.confluent.connect.jdbc.JdbcSourceConnector"],
  [
    "io.aiven.kafka.connect.opensearch.OpenSearchSinkConnector",
    "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector",
  ],
]);

/**
 * The plug-ins to offer: each under one name, in the order of their purposes.
 * @param {{class: string, type: string}[]} plugins
 */
export function offered(plugins) {
  return plugins
    .filter((plugin) => !plugins.some((other) => other.class === SYNONYMS.get(plugin.class)))
    .sort((a, b) => purposeOf(a.class).localeCompare(purposeOf(b.class)));
}

/** @param {string} name */
export function simpleClass(name) {
  return name.split(".").at(-1) ?? name;
}

/**
 * What a class does, in a few words. A class that is not built in keeps its name.
 * @param {string} name The class or an alias of it.
 */
export function purposeOf(name) {
  const simple = simpleClass(name);
  return PURPOSES.get(simple.replace(/Connector$/, "")) ?? simple;
}
