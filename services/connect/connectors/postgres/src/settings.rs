//! The PostgreSQL source's configuration keys, and their parsing into checked settings and filters.

use std::convert::identity;
use std::time::Duration;

use highwater_connect_api::{
    Access, Config, Importance, Key, KeyType, Pattern, Problem, Properties, SourcePartition, with_prefix,
};
use highwater_connect_net::postgres::{SSL_MODES, Server};
use postgres_protocol::authentication::md5_hash;

const INT_MAX: i64 = i32::MAX as i64;
/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;
/// Follows the name of the publication in the name of the one that has only inserts.
const INSERTS_SUFFIX: &str = "_inserts";
const MASKS: &str = "Use `column.exclude.list`, or a transform such as MaskField.";
const QUEUES: &str = "Batches are bounded by their size, and nothing is queued.";

pub const KEYS: &[Key] = &[
    Key::new("database.hostname", KeyType::String, "The host of the primary server.").required(),
    Key::new("database.port", KeyType::Integer(1, 65535), "Its port.").default("5432"),
    Key::new("database.user", KeyType::String, "A role with the REPLICATION attribute.").required(),
    Key::new("database.password", KeyType::Password, "Its password.").default("").importance(Importance::High),
    Key::new("database.dbname", KeyType::String, "The database to capture.").required(),
    Key::new("database.sslmode", KeyType::Choice(SSL_MODES), "Whether to use and verify TLS.").default("prefer"),
    Key::new("database.sslrootcert", KeyType::String, "A PEM file with the CAs to trust."),
    Key::new("database.sslcert", KeyType::String, "A PEM file with the client's certificate."),
    Key::new("database.sslkey", KeyType::String, "A PEM file with the client's key."),
    Key::new("database.sslpassword", KeyType::Password, "The password of that key."),
    Key::new("topic.prefix", KeyType::String, "Starts the name of each topic, and identifies the offset.")
        .aliases(&["database.server.name"])
        .required(),
    Key::new("topic.delimiter", KeyType::String, "Separates the parts of a topic's name.").default("."),
    Key::new("slot.name", KeyType::String, "The replication slot. Each connector needs its own.").default("debezium"),
    Key::new("slot.failover", KeyType::Boolean, "Whether a new slot is synchronized to standbys (PostgreSQL 17)."),
    Key::new("publication.name", KeyType::String, "The publication.").default("dbz_publication"),
    Key::new(
        "publication.autocreate.mode",
        KeyType::Choice(&["all_tables", "filtered", "no_tables", "disabled"]),
        "Which tables a missing publication is created for.",
    )
    .default("all_tables"),
    Key::new("publish.via.partition.root", KeyType::Boolean, "Whether a new publication merges a table's partitions."),
    Key::new(
        "replica.identity.autoset.values",
        KeyType::List,
        "Replica identities to set, as `TABLE:FULL`, or with `DEFAULT`, `NOTHING` or `INDEX NAME`.",
    ),
    Key::new("schema.include.list", KeyType::List, "Patterns for the schemas to capture.")
        .aliases(&["schema.whitelist"]),
    Key::new("schema.exclude.list", KeyType::List, "Patterns for the schemas to leave out.")
        .aliases(&["schema.blacklist"]),
    Key::new("table.include.list", KeyType::List, "Patterns for the tables to capture, as `SCHEMA.TABLE`.")
        .aliases(&["table.whitelist"])
        .importance(Importance::High),
    Key::new("table.exclude.list", KeyType::List, "Patterns for the tables to leave out.")
        .aliases(&["table.blacklist"]),
    Key::new("column.include.list", KeyType::List, "Patterns for the columns to capture, as `SCHEMA.TABLE.COLUMN`.")
        .aliases(&["column.whitelist"]),
    Key::new("column.exclude.list", KeyType::List, "Patterns for the columns to leave out of values.")
        .aliases(&["column.blacklist"]),
    Key::new("message.prefix.include.list", KeyType::List, "Patterns for the logical messages to capture."),
    Key::new("message.prefix.exclude.list", KeyType::List, "Patterns for the logical messages to leave out."),
    Key::new("message.key.columns", KeyType::String, "Keys other than the primary, as `TABLE:COLUMN,COLUMN;...`."),
    Key::new(
        "snapshot.mode",
        KeyType::Choice(&["initial", "always", "initial_only", "no_data", "never", "when_needed"]),
        "When the existing rows are read.",
    )
    .default("initial"),
    Key::new("snapshot.include.collection.list", KeyType::List, "Patterns for the tables of the snapshot."),
    Key::new(
        "snapshot.slice.ms",
        KeyType::Integer(0, INT_MAX),
        "How long the snapshot reads in one database transaction before the stream catches up.",
    )
    .default("30000"),
    Key::new(
        "offset.mismatch.strategy",
        KeyType::Choice(&["trust_offset", "no_validation", "trust_slot", "trust_greater_lsn"]),
        "With any value but `trust_offset`, a slot that is ahead of the offset is accepted and its gap is lost.",
    )
    .default("trust_offset"),
    Key::new("skipped.operations", KeyType::List, "Some of `c`, `u`, `d` and `t`, or `none`.").default("t"),
    Key::new("tombstones.on.delete", KeyType::Boolean, "Whether a tombstone follows a delete.").default("true"),
    Key::new("provide.transaction.metadata", KeyType::Boolean, "Whether transactions' ends and counts are sent."),
    Key::new("heartbeat.interval.ms", KeyType::Integer(0, INT_MAX), "The time between heartbeats, or 0.").default("0"),
    Key::new("heartbeat.action.query", KeyType::String, "A statement to run with each heartbeat."),
    Key::new("topic.heartbeat.prefix", KeyType::String, "Starts the name of the heartbeats' topic.")
        .default("__debezium-heartbeat"),
    Key::new("topic.transaction", KeyType::String, "Ends the name of the transactions' topic.").default("transaction"),
    Key::new(
        "status.update.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "How often an idle slot is advanced, and the catalog is checked.",
    )
    .default("10000"),
    Key::new("decimal.handling.mode", KeyType::Choice(&["precise", "double", "string"]), "The type of decimals.")
        .default("precise"),
    Key::new("money.fraction.digits", KeyType::Integer(0, 10), "The scale of `money`.").default("2"),
    Key::new(
        "time.precision.mode",
        KeyType::Choice(&["adaptive", "adaptive_time_microseconds", "microseconds", "connect"]),
        "The types of dates, times and timestamps without a zone.",
    )
    .default("adaptive"),
    Key::new("interval.handling.mode", KeyType::Choice(&["numeric", "string"]), "The type of intervals.")
        .default("numeric"),
    Key::new("hstore.handling.mode", KeyType::Choice(&["json", "map"]), "The type of `hstore`.").default("json"),
    Key::new(
        "binary.handling.mode",
        KeyType::Choice(&["bytes", "base64", "base64-url-safe", "hex"]),
        "The type of binary values.",
    )
    .default("bytes"),
    Key::new("include.unknown.datatypes", KeyType::Boolean, "Whether columns of other types are sent as binary text."),
    Key::new("unavailable.value.placeholder", KeyType::String, "Stands for a large value that has not changed.")
        .default("__debezium_unavailable_value"),
    Key::new("schema.name.adjustment.mode", KeyType::Choice(&["none", "avro"]), "Makes schemas' names valid in Avro.")
        .default("none"),
    Key::new("field.name.adjustment.mode", KeyType::Choice(&["none", "avro"]), "Makes fields' names valid in Avro.")
        .default("none"),
    Key::new("extended.headers.enabled", KeyType::Boolean, "Whether records have the header `__highwater.columns`.")
        .default("true"),
    Key::ignored("plugin.name", "The slot always uses `pgoutput`."),
    Key::ignored("max.batch.size", QUEUES),
    Key::ignored("max.queue.size", QUEUES).aliases(&["max.queue.size.in.bytes"]),
    Key::ignored("snapshot.fetch.size", QUEUES),
    Key::ignored("poll.interval.ms", "Changes are read as they arrive."),
    Key::ignored("include.schema.changes", "PostgreSQL's stream has no DDL."),
    Key::ignored("include.schema.comments", "Schemas have no comments."),
    Key::ignored("database.include.list", "Only `database.dbname` is read.").aliases(&["database.whitelist"]),
    Key::unsupported("column.mask.*", MASKS),
    Key::unsupported("column.truncate.*", MASKS),
    Key::unsupported("post.processors*", MASKS),
    Key::unsupported("snapshot.select.*", "Use a publication with a row filter."),
    Key::unsupported("slot.stream.params", "Use `table.include.list`, or a publication."),
    Key::unsupported("database.initial.statements", "Use `ALTER ROLE ... SET` for the connector's user.")
        .aliases(&["database.options", "driver.options"]),
    Key::unsupported("database.channelBinding", "Use `database.sslmode=verify-full`.")
        .aliases(&["driver.channelBinding", "database.gssEncMode", "driver.gssEncMode"])
        .accepting(&["disable", "allow", "prefer"]),
];

/// A checked configuration.
pub struct Settings {
    pub config: Config,
    pub server: Server,
    pub prefix: String,
    pub slot: String,
    pub publication: String,
    pub snapshot_mode: SnapshotMode,
    pub columns: Filter,
    pub messages: Filter,
    pub snapshot_tables: Filter,
    pub has_tombstones: bool,
    pub has_transactions: bool,
    pub heartbeat_interval: Duration,
    pub status_interval: Duration,
    /// For a table, the replica identity to give it.
    pub identities: Vec<(Pattern, Identity)>,
    schemas: Filter,
    tables: Filter,
    /// For a table, its key's columns.
    keys: Vec<(Pattern, Vec<Pattern>)>,
    skipped: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMode {
    Initial,
    Always,
    InitialOnly,
    NoData,
    WhenNeeded,
}

/// A value of `replica.identity.autoset.values`.
pub enum Identity {
    Default,
    Full,
    Nothing,
    Index(String),
}

/// An include list and an exclude list. Case is ignored.
#[derive(Default)]
pub struct Filter {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
}

impl Settings {
    pub fn new(config: &Config, access: &Access) -> Result<Self, Problem> {
        check(config)?;
        let millis = |key| Duration::from_millis(config.integer(key));
        let snapshot_key = "snapshot.include.collection.list";
        Ok(Self {
            config: config.clone(),
            server: server(config, access)?,
            prefix: config.string("topic.prefix").to_owned(),
            slot: config.string("slot.name").to_owned(),
            publication: config.string("publication.name").to_owned(),
            snapshot_mode: match config.string("snapshot.mode") {
                "initial" => SnapshotMode::Initial,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                _ => SnapshotMode::NoData,
            },
            columns: Filter::new(config, "column")?,
            messages: Filter::new(config, "message.prefix")?,
            snapshot_tables: Filter { include: patterns(snapshot_key, config.list(snapshot_key))?, exclude: vec![] },
            has_tombstones: config.boolean("tombstones.on.delete"),
            has_transactions: config.boolean("provide.transaction.metadata"),
            heartbeat_interval: millis("heartbeat.interval.ms"),
            status_interval: millis("status.update.interval.ms"),
            identities: identities(config)?,
            schemas: Filter::new(config, "schema")?,
            tables: Filter::new(config, "table")?,
            keys: message_keys(config)?,
            skipped: config.list("skipped.operations").into_iter().map(str::to_lowercase).collect(),
        })
    }

    pub fn partition(&self) -> SourcePartition {
        SourcePartition::new([("server", self.prefix.as_str())])
    }

    /// The names of the publication for all changes, and of the one for inserts.
    pub fn publications(&self) -> [String; 2] {
        [self.publication.clone(), format!("{}{INSERTS_SUFFIX}", self.publication)]
    }

    /// A hash of the keys that choose tables.
    pub fn filters_hash(&self) -> String {
        let keys = ["schema.include.list", "schema.exclude.list", "table.include.list", "table.exclude.list"];
        let lists = keys.map(|key| self.config.list(key).join(",")).join("\n");
        md5_hash(lists.as_bytes(), b"", [0; 4])[3..19].to_owned()
    }

    pub fn captures(&self, schema: &str, table: &str) -> bool {
        self.schemas.allows(schema) && self.tables.allows(&format!("{schema}.{table}"))
    }

    /// Whether `table.exclude.list` has a qualified name.
    pub fn excludes(&self, table: &str) -> bool {
        self.tables.exclude.iter().any(|pattern| pattern.matches(table))
    }

    /// Whether a transform would drop a table's truncation, or could send it to a topic that other tables share.
    pub fn diverts_truncations(&self) -> bool {
        let properties = self.config.properties();
        let aliases = properties.get("transforms").into_iter().flat_map(|list| list.split(','));
        let mut classes = aliases.filter_map(|alias| properties.get(&format!("transforms.{}.type", alias.trim())));
        classes.any(|class| ["Router", "ExtractNewRecordState"].iter().any(|end| class.trim().ends_with(end)))
    }

    pub fn skips(&self, operation: &str) -> bool {
        self.skipped.iter().any(|skipped| skipped == operation)
    }

    /// The patterns of `message.key.columns` for a qualified name.
    pub fn key_columns(&self, table: &str) -> Option<&[Pattern]> {
        self.keys.iter().find(|(pattern, _)| pattern.matches(table)).map(|(_, columns)| &columns[..])
    }

    /// Joins the parts, and replaces the characters that a topic's name cannot have.
    pub fn topic(&self, parts: &[&str]) -> String {
        parts.join(self.config.string("topic.delimiter")).replace(|character| !is_topic_character(character), "_")
    }
}

impl Filter {
    fn new(config: &Config, stem: &str) -> Result<Self, Problem> {
        let [include, exclude] = ["include", "exclude"].map(|kind| format!("{stem}.{kind}.list"));
        if !config.list(&include).is_empty() && !config.list(&exclude).is_empty() {
            return Err(Problem::new(exclude, format_args!("cannot be set together with {include}")));
        }
        let list = |key: &str| patterns(key, config.list(key));
        Ok(Self { include: list(&include)?, exclude: list(&exclude)? })
    }

    /// Whether a column is allowed. A list applies to it under any of the names that it and its table have had.
    pub fn allows_column<'a>(&self, table_names: &[String], names: impl IntoIterator<Item = &'a str>) -> bool {
        let qualify = |name| table_names.iter().map(move |table| format!("{table}.{name}"));
        let mut verdicts = names.into_iter().flat_map(qualify).map(|name| self.allows(&name));
        if self.include.is_empty() { verdicts.all(identity) } else { verdicts.any(identity) }
    }

    pub fn allows(&self, name: &str) -> bool {
        let is_in = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(name));
        (self.include.is_empty() || is_in(&self.include)) && !is_in(&self.exclude)
    }
}

fn is_topic_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-".contains(character)
}

fn check(config: &Config) -> Result<(), Problem> {
    if !config.string("topic.prefix").chars().all(is_topic_character) {
        return Err(Problem::new("topic.prefix", "may have only letters, digits, '.', '_' and '-'"));
    }

    let slot = config.string("slot.name");
    let is_slot_character = |character| matches!(character, 'a'..='z' | '0'..='9' | '_');
    if !(1..=NAME_BYTES_MAX).contains(&slot.len()) || !slot.chars().all(is_slot_character) {
        return Err(Problem::new("slot.name", "must have 1 to 63 lower-case letters, digits and underscores"));
    }
    if !(1..=NAME_BYTES_MAX - INSERTS_SUFFIX.len()).contains(&config.string("publication.name").len()) {
        return Err(Problem::new("publication.name", "must have 1 to 55 bytes"));
    }

    let is_operation = |word: &&str| ["c", "u", "d", "t", "none"].contains(&word.to_lowercase().as_str());
    if !config.list("skipped.operations").iter().all(is_operation) {
        return Err(Problem::new("skipped.operations", "must list some of c, u, d and t, or be none"));
    }
    Ok(())
}

fn server(config: &Config, access: &Access) -> Result<Server, Problem> {
    let host = config.string("database.hostname");
    access.check_host(host).map_err(|error| Problem::new("database.hostname", error))?;

    let given = with_prefix(config.properties(), "database.ssl");
    let mut ssl_keys = Properties::new();
    for (name, key) in [
        ("rootcert", "ssl.ca.location"),
        ("cert", "ssl.certificate.location"),
        ("key", "ssl.key.location"),
        ("password", "ssl.key.password"),
    ] {
        if let Some(value) = given.get(name).filter(|value| !value.is_empty()) {
            ssl_keys.insert(key.to_owned(), value.clone());
        }
    }

    Ok(Server {
        host: host.to_owned(),
        port: config.integer("database.port"),
        user: config.string("database.user").to_owned(),
        password: config.string("database.password").to_owned(),
        database: config.string("database.dbname").to_owned(),
        ssl_mode: config.string("database.sslmode").to_owned(),
        ssl_keys,
    })
}

fn patterns<'a>(key: &str, texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Pattern>, Problem> {
    texts
        .into_iter()
        .map(|text| Pattern::ignoring_case(text.trim()).map_err(|error| Problem::new(key, error)))
        .collect()
}

fn identities(config: &Config) -> Result<Vec<(Pattern, Identity)>, Problem> {
    const KEY: &str = "replica.identity.autoset.values";
    let invalid = || Problem::new(KEY, "must list TABLE:DEFAULT, TABLE:FULL, TABLE:NOTHING or TABLE:INDEX NAME");
    let parse = |entry: &str| {
        let (table, value) = entry.rsplit_once(':').ok_or_else(invalid)?;
        let (kind, index) = value.trim().split_once(' ').unwrap_or((value.trim(), ""));
        let identity = match (kind.to_uppercase().as_str(), index.trim()) {
            ("DEFAULT", "") => Identity::Default,
            ("FULL", "") => Identity::Full,
            ("NOTHING", "") => Identity::Nothing,
            ("INDEX", index) if !index.is_empty() => Identity::Index(index.to_owned()),
            _ => return Err(invalid()),
        };
        Ok((patterns(KEY, [table])?.remove(0), identity))
    };
    config.list(KEY).into_iter().map(parse).collect()
}

fn message_keys(config: &Config) -> Result<Vec<(Pattern, Vec<Pattern>)>, Problem> {
    const KEY: &str = "message.key.columns";
    let parse = |entry: &str| {
        let (table, columns) = entry.rsplit_once(':').ok_or(Problem::new(KEY, "must be TABLE:COLUMN,COLUMN;..."))?;
        Ok((patterns(KEY, [table])?.remove(0), patterns(KEY, columns.split(','))?))
    };
    config.optional(KEY).unwrap_or_default().split(';').filter(|entry| !entry.trim().is_empty()).map(parse).collect()
}
