//! The PostgreSQL source's configuration keys, and their parsing into checked settings.

use std::time::Duration;

use highwater_connect_api::{Access, Config, Importance, Key, KeyType, Pattern, Problem, Properties, with_prefix};
use highwater_connect_capture::{Common, Filter, patterns, with_common_keys};
use highwater_connect_net::postgres::{SSL_MODES, Server};
use postgres_protocol::authentication::md5_hash;

const INT_MAX: i64 = i32::MAX as i64;
/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;
/// Follows the name of the publication in the name of the one that has only inserts.
const INSERTS_SUFFIX: &str = "_inserts";

pub const KEYS: &[Key] = with_common_keys!(OWN_KEYS);

const OWN_KEYS: &[Key] = &[
    Key::new("database.hostname", KeyType::String, "The host of the primary server.").required(),
    Key::new("database.port", KeyType::Integer(1, 65535), "Its port.").default("5432"),
    Key::new("database.user", KeyType::String, "A role with the REPLICATION attribute.").required(),
    Key::new("database.password", KeyType::Password, "The password of `database.user`.")
        .default("")
        .importance(Importance::High),
    Key::new("database.dbname", KeyType::String, "The database to capture.").required(),
    Key::new("database.sslmode", KeyType::Choice(SSL_MODES), "Whether to use and verify TLS.").default("prefer"),
    Key::new("database.sslrootcert", KeyType::String, "A PEM file with the CAs to trust."),
    Key::new("database.sslcert", KeyType::String, "A PEM file with the client's certificate."),
    Key::new("database.sslkey", KeyType::String, "A PEM file with the client's key."),
    Key::new("database.sslpassword", KeyType::Password, "The password of that key."),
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
    Key::new(
        "incomplete.tables",
        KeyType::List,
        "Patterns for the tables whose records may lack updates and deletes, or have rounded keys.",
    ),
    Key::new("schema.include.list", KeyType::List, "Patterns for the schemas to capture.")
        .aliases(&["schema.whitelist"]),
    Key::new("schema.exclude.list", KeyType::List, "Patterns for the schemas to leave out.")
        .aliases(&["schema.blacklist"]),
    Key::new("message.prefix.include.list", KeyType::List, "Patterns for the logical messages to capture."),
    Key::new("message.prefix.exclude.list", KeyType::List, "Patterns for the logical messages to leave out."),
    Key::new(
        "snapshot.mode",
        KeyType::Choice(&["initial", "always", "initial_only", "no_data", "never", "when_needed"]),
        "When the existing rows are read.",
    )
    .default("initial"),
    Key::new(
        "offset.mismatch.strategy",
        KeyType::Choice(&["trust_offset", "no_validation", "trust_slot", "trust_greater_lsn"]),
        "With any value but `trust_offset`, a slot that is ahead of the offset is accepted and its gap is lost.",
    )
    .default("trust_offset"),
    Key::new(
        "status.update.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "How often an idle slot is advanced, and the catalog is checked.",
    )
    .default("10000"),
    Key::new("money.fraction.digits", KeyType::Integer(0, 10), "The scale of `money`.").default("2"),
    Key::new(
        "time.precision.mode",
        KeyType::Choice(&[
            "adaptive",
            "adaptive_time_microseconds",
            "microseconds",
            "nanoseconds",
            "isostring",
            "connect",
        ]),
        "The types of dates, times and timestamps without a zone.",
    )
    .default("adaptive"),
    Key::new("interval.handling.mode", KeyType::Choice(&["numeric", "string"]), "The type of intervals.")
        .default("numeric"),
    Key::new("hstore.handling.mode", KeyType::Choice(&["json", "map"]), "The type of `hstore`.").default("json"),
    Key::new("include.extension.datatypes", KeyType::Boolean, "Whether PostGIS and pgvector get Debezium's types."),
    Key::new(
        "include.unknown.datatypes",
        KeyType::Boolean,
        "Columns of other types are sent as strings. With `true` they are bytes, and with `false` left out.",
    ),
    Key::new("unavailable.value.placeholder", KeyType::String, "Stands for a large value that has not changed.")
        .default("__debezium_unavailable_value"),
    Key::ignored("plugin.name", "The slot always uses `pgoutput`."),
    Key::ignored("include.schema.changes", "PostgreSQL's stream has no DDL."),
    Key::ignored("include.schema.comments", "Schemas have no comments."),
    Key::ignored("database.include.list", "Only `database.dbname` is read.").aliases(&["database.whitelist"]),
    Key::ignored("truncate.handling.mode", "Use `skipped.operations`."),
    Key::ignored("slot.stream.params", "Use `table.include.list`, or a publication."),
    Key::ignored("database.initial.statements", "Use `ALTER ROLE ... SET` for the connector's user.")
        .aliases(&["database.options", "driver.options"]),
    Key::ignored("database.sslfactory", "Use `database.sslmode` and `database.sslrootcert`.")
        .aliases(&["driver.sslfactory"]),
    Key::unsupported("database.channelBinding", "Use `database.sslmode=verify-full`.")
        .aliases(&["driver.channelBinding", "database.gssEncMode", "driver.gssEncMode"])
        .accepting(&["disable", "allow", "prefer"]),
];

/// A checked configuration.
pub struct Settings {
    pub config: Config,
    pub common: Common,
    pub server: Server,
    pub slot: String,
    pub publication: String,
    pub snapshot_mode: SnapshotMode,
    pub messages: Filter,
    incomplete_tables: Vec<Pattern>,
    pub status_interval: Duration,
    /// For a table, the replica identity to give it.
    pub identities: Vec<(Pattern, Identity)>,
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

impl SnapshotMode {
    /// Whether the user has asked for a new snapshot if the stream cannot continue.
    pub fn repeats(self) -> bool {
        matches!(self, Self::WhenNeeded | Self::Always)
    }
}

impl Settings {
    pub fn new(config: &Config, access: &Access) -> Result<Self, Problem> {
        check(config)?;
        check_restrictions(config)?;
        Ok(Self {
            config: config.clone(),
            common: Common::new(config, "schema")?,
            server: server(config, access)?,
            slot: config.string("slot.name").to_owned(),
            publication: config.string("publication.name").to_owned(),
            snapshot_mode: match config.string("snapshot.mode") {
                "initial" => SnapshotMode::Initial,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                _ => SnapshotMode::NoData,
            },
            messages: Filter::new(config, "message.prefix")?,
            incomplete_tables: patterns("incomplete.tables", config.list("incomplete.tables"))?,
            status_interval: Duration::from_millis(config.integer("status.update.interval.ms")),
            identities: identities(config)?,
        })
    }

    /// The names of the publication for all changes, and of the one for inserts.
    pub fn publications(&self) -> [String; 2] {
        [self.publication.clone(), format!("{}{INSERTS_SUFFIX}", self.publication)]
    }

    /// Whether the user has accepted that a table's records are incomplete.
    pub fn accepts_gaps(&self, table: &str) -> bool {
        self.incomplete_tables.iter().any(|pattern| pattern.selects(table))
    }

    /// A hash of the keys that choose tables.
    pub fn filters_hash(&self) -> String {
        let keys = ["schema.include.list", "schema.exclude.list", "table.include.list", "table.exclude.list"];
        let lists = keys.map(|key| self.config.list(key).join(",")).join("\n");
        md5_hash(lists.as_bytes(), b"", [0; 4])[3..19].to_owned()
    }
}

fn check(config: &Config) -> Result<(), Problem> {
    let slot = config.string("slot.name");
    let is_slot_character = |character| matches!(character, 'a'..='z' | '0'..='9' | '_');
    if !(1..=NAME_BYTES_MAX).contains(&slot.len()) || !slot.chars().all(is_slot_character) {
        return Err(Problem::new("slot.name", "must have 1 to 63 lower-case letters, digits and underscores"));
    }
    if !(1..=NAME_BYTES_MAX - INSERTS_SUFFIX.len()).contains(&config.string("publication.name").len()) {
        return Err(Problem::new("publication.name", "must have 1 to 55 bytes"));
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

/// Fails for an ignored key whose value would have hidden tables or rows.
fn check_restrictions(config: &Config) -> Result<(), Problem> {
    let restrictions = [
        ("slot.stream.params", &["tables"][..], "Use `table.include.list`, or a publication."),
        ("database.initial.statements", &["role", "authorization", "row_security"], "Connect as the restricted user."),
    ];
    for (key, words, remedy) in restrictions {
        let value = config.optional(key).unwrap_or_default().to_ascii_lowercase();
        if words.iter().any(|word| value.contains(word)) {
            return Err(Problem::new(key, format_args!("is not supported, and seems to restrict the data. {remedy}")));
        }
    }
    Ok(())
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
