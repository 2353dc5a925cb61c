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

/**
 * One plug-in for each purpose, in the order of the purposes. The others exist to take the configurations of other
 * vendors' connectors. Confluent's keys are the most widely known.
 * @param {{class: string, type: string}[]} plugins
 */
export function offered(plugins) {
  const rank = (/** @type {{class: string}} */ plugin) => Number(!plugin.class.startsWith("io.confluent."));
  const purpose = (/** @type {{class: string}} */ plugin) => purposeOf(plugin.class);
  // Two classes that are not built in may differ in nothing but their package.
  const isBuiltIn = (/** @type {{class: string}} */ plugin) => purpose(plugin) !== simpleClass(plugin.class);

  const sorted = plugins.toSorted((a, b) => purpose(a).localeCompare(purpose(b)) || rank(a) - rank(b));
  return sorted.filter((plugin, at) => at === 0 || !isBuiltIn(plugin) || purpose(plugin) !== purpose(sorted[at - 1]));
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
