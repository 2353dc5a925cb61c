//! The configuration keys, and their parsing into checked settings.

use highwater_connect_api::{Access, Config, Context, Importance, Key, KeyType, Pattern, Problem};
use highwater_connect_capture::{Common, Filter, patterns, with_common_keys};
use highwater_connect_net::allowed_path;
use highwater_connect_sql::mysql_login::{Login, Tls};

use crate::schema::TableName;
use crate::server::is_system_database;

const INT_MAX: i64 = i32::MAX as i64;
const HISTORY: &str = "Table definitions are committed with the offsets.";
const STORES: &str = "Use PEM files in `database.ssl.ca`, `database.ssl.cert` and `database.ssl.key`.";
const SSL_MODES: &[&str] = &[
    "disabled",
    "preferred",
    "required",
    "verify_ca",
    "verify_identity",
    "disable",
    "trust",
    "verify-ca",
    "verify-full",
];
const SNAPSHOT_MODES: &[&str] = &[
    "initial",
    "always",
    "initial_only",
    "no_data",
    "schema_only",
    "never",
    "when_needed",
    "recovery",
    "schema_only_recovery",
];
const LOCKING_MODES: &[&str] = &["minimal", "minimal_percona", "minimal_percona_no_table_locks", "extended", "none"];

pub const KEYS: &[Key] = with_common_keys!(OWN_KEYS);

const OWN_KEYS: &[Key] = &[
    Key::new("database.hostname", KeyType::String, "The host of the server.").required(),
    Key::new("database.port", KeyType::Integer(1, 65535), "Its port.").default("3306"),
    Key::new("database.user", KeyType::String, "A user who may read the tables and the binlog.").required(),
    Key::new("database.password", KeyType::Password, "The password of `database.user`.")
        .default("")
        .importance(Importance::High),
    Key::new(
        "database.server.id",
        KeyType::Integer(1, u32::MAX as i64),
        "An id that no server or other connector has. The default is a hash of the connector's name.",
    ),
    Key::new("database.ssl.mode", KeyType::Choice(SSL_MODES), "Whether to use and verify TLS.").default("preferred"),
    Key::new("database.ssl.ca", KeyType::String, "A PEM file with the CAs to trust."),
    Key::new("database.ssl.cert", KeyType::String, "A PEM file with the client's certificate."),
    Key::new("database.ssl.key", KeyType::String, "A PEM file with the client's key."),
    Key::new("database.include.list", KeyType::List, "Patterns for the databases to capture.")
        .aliases(&["database.whitelist"])
        .importance(Importance::High),
    Key::new("database.exclude.list", KeyType::List, "Patterns for the databases to leave out.")
        .aliases(&["database.blacklist"]),
    Key::new("snapshot.mode", KeyType::Choice(SNAPSHOT_MODES), "When the existing rows are read.").default("initial"),
    Key::new(
        "snapshot.locking.mode",
        KeyType::Choice(LOCKING_MODES),
        "Any value but `none` lets a snapshot of MySQL lock one table briefly. With GTIDs, it must be set explicitly.",
    )
    .default("minimal"),
    Key::new("include.schema.changes", KeyType::Boolean, "Whether DDL is sent to the topic that the prefix names.")
        .default("true"),
    Key::new("include.query", KeyType::Boolean, "Whether `source.query` has a change's statement. MySQL only."),
    Key::new(
        "time.precision.mode",
        KeyType::Choice(&["adaptive_time_microseconds", "connect", "isostring", "microseconds", "nanoseconds"]),
        "The types of `DATE`, `TIME` and `DATETIME`.",
    )
    .default("adaptive_time_microseconds"),
    Key::new("bigint.unsigned.handling.mode", KeyType::Choice(&["long", "precise"]), "The type of `BIGINT UNSIGNED`.")
        .default("long"),
    Key::new("enable.time.adjuster", KeyType::Boolean, "Whether years below 100 are moved to 1970 to 2069.")
        .default("false"),
    Key::new(
        "cascade.handling.mode",
        KeyType::Choice(&["fail", "repair"]),
        "What follows a cascade that is not logged and can remove rows. A repair removes them only in Highwater's sinks.",
    )
    .default("fail"),
    Key::new(
        "zero.date.handling.mode",
        KeyType::Choice(&["fail", "substitute"]),
        "Whether a date such as `0000-00-00` is an error, or becomes null, the column's default or 1970-01-01.",
    )
    .default("fail"),
    Key::new(
        "schema.history.internal.skip.unparseable.ddl",
        KeyType::Boolean,
        "With `false`, DDL that is not understood fails the task. Otherwise the definition is read from the server.",
    )
    .aliases(&["database.history.skip.unparseable.ddl"]),
    Key::new(
        "binlog.buffer.bytes",
        KeyType::Integer(1, i64::MAX),
        "The memory for prepared XA transactions, and for the changes after a savepoint.",
    )
    .default("33554432"),
    Key::new(
        "connect.keep.alive.interval.ms",
        KeyType::Integer(1000, INT_MAX),
        "The time without an event or a heartbeat after which the connection counts as dead.",
    )
    .default("60000"),
    Key::ignored("schema.history.internal*", HISTORY),
    Key::ignored("database.history*", HISTORY),
    Key::ignored("database.dbname", "`database.include.list` chooses the databases."),
    Key::ignored("database.allowPublicKeyRetrieval", "The key is requested if the connection has no TLS.")
        .aliases(&["driver.allowPublicKeyRetrieval"]),
    Key::ignored("database.connectionTimeZone", "`TIMESTAMP` is read in UTC.").aliases(&[
        "database.serverTimezone",
        "driver.connectionTimeZone",
        "driver.serverTimezone",
    ]),
    Key::ignored("connector.adapter", "The kind of server is detected.")
        .aliases(&["database.protocol", "database.jdbc.driver"]),
    Key::ignored("connect.keep.alive", "A task that loses its connection is restarted.")
        .aliases(&["connect.timeout.ms"]),
    Key::ignored("binlog.buffer.size", "See `binlog.buffer.bytes`."),
    Key::ignored("snapshot.lock.timeout.ms", "A lock is awaited for a second at a time."),
    Key::ignored("snapshot.max.threads", "One connection streams the rows of the snapshot.")
        .aliases(&["min.row.count.to.stream.results"]),
    Key::ignored("event.processing.failure.handling.mode", "`errors.tolerance` applies to unreadable changes.")
        .aliases(&["event.deserialization.failure.handling.mode", "inconsistent.schema.handling.mode"]),
    Key::unsupported("database.ssl.keystore*", STORES),
    Key::unsupported("database.ssl.truststore*", STORES),
    Key::unsupported("database.useSSL", "Use `database.ssl.mode`.").accepting(&["false"]),
    Key::unsupported("database.initial.statements", "The connector sets up its sessions itself."),
    Key::unsupported("gtid.source.includes", "The transactions of all sources are read.")
        .aliases(&["gtid.source.excludes"]),
    Key::unsupported("converters", "Use a transform such as Cast or TimestampConverter."),
    Key::unsupported("column.propagate.source.type", "Read the types from the records of schema changes.")
        .aliases(&["datatype.propagate.source.type"]),
    Key::unsupported("include.schema.comments", "Schemas have no comments.").accepting(&["false"]),
    Key::unsupported("skip.messages.without.change", "Every update is sent.").accepting(&["false"]),
    Key::unsupported("table.ignore.builtin", "The server's own databases are not captured.").accepting(&["true"]),
    Key::unsupported("topic.naming.strategy", "Use a transform such as RegexRouter.")
        .accepting(&["io.debezium.schema.DefaultTopicNamingStrategy"]),
];

/// A checked configuration.
pub struct Settings {
    pub common: Common,
    pub snapshot_mode: SnapshotMode,
    databases: Filter,
    unrepaired: Vec<Pattern>,
    tls: Tls,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMode {
    Initial,
    Always,
    InitialOnly,
    NoData,
    /// Starts at the oldest binlog file.
    Never,
    WhenNeeded,
    /// Reads the definitions again, and keeps the position.
    Recovery,
}

impl Settings {
    pub fn new(config: &Config, access: &Access) -> Result<Self, Problem> {
        Ok(Self {
            common: Common::new(config, "database")?,
            snapshot_mode: match config.string("snapshot.mode") {
                "initial" => SnapshotMode::Initial,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                "never" => SnapshotMode::Never,
                "when_needed" => SnapshotMode::WhenNeeded,
                "recovery" | "schema_only_recovery" => SnapshotMode::Recovery,
                _ => SnapshotMode::NoData,
            },
            databases: Filter::new(config, "database")?,
            unrepaired: patterns("repair.exclude.list", config.list("repair.exclude.list"))?,
            tls: tls(config, access)?,
        })
    }

    pub fn login(&self) -> Login<'_> {
        let config = &self.common.config;
        Login {
            host: config.string("database.hostname"),
            port: config.integer("database.port"),
            user: config.string("database.user"),
            password: config.string("database.password"),
            tls: &self.tls,
        }
    }

    /// The id under which the connector registers as a replica.
    pub fn server_id(&self, context: &Context) -> u32 {
        self.common.config.optional_integer("database.server.id").unwrap_or_else(|| {
            let mut hash = flate2::Crc::new();
            hash.update(format!("{}/{}", context.group, context.connector).as_bytes());
            hash.sum() | 1 << 31
        })
    }

    pub fn captures_database(&self, database: &str) -> bool {
        !is_system_database(database) && self.databases.allows(database)
    }

    pub fn captures(&self, name: &TableName) -> bool {
        !is_system_database(&name.database) && self.common.captures(&name.database, &name.table)
    }

    /// Whether a table's rows are decoded, for records or as signals.
    pub fn decodes(&self, name: &TableName) -> bool {
        self.captures(name) || self.common.is_signal_table(&name.to_string())
    }

    /// Whether the operator accepts that a table's topic lacks the deletes of cascades.
    pub fn accepts_cascades(&self, table: &str) -> bool {
        self.common.config.string("cascade.handling.mode") == "repair" || self.may_differ(table)
    }

    /// Whether the operator accepts that a table's copies differ from it.
    pub fn may_differ(&self, table: &str) -> bool {
        self.unrepaired.iter().any(|pattern| pattern.selects(table))
    }

    /// Whether the initial snapshot reads a table.
    pub fn snapshots(&self, name: &TableName) -> bool {
        self.captures(name) && self.common.snapshot_tables.allows(&name.to_string())
    }
}

fn tls(config: &Config, access: &Access) -> Result<Tls, Problem> {
    let file = |key: &str| {
        let Some(path) = config.optional(key).filter(|path| !path.is_empty()) else { return Ok(None) };
        allowed_path(access, path).map(|_| Some(path.to_owned())).map_err(|error| Problem::new(key, error))
    };
    let certificate = file("database.ssl.cert")?;
    let key = file("database.ssl.key")?;
    if certificate.is_some() != key.is_some() {
        return Err(Problem::new("database.ssl.key", "must be set together with database.ssl.cert"));
    }

    let ca = file("database.ssl.ca")?;
    let mode = match config.string("database.ssl.mode") {
        "disabled" | "disable" => "disable",
        "preferred" | "required" | "trust" if ca.is_some() => "verify-ca",
        "preferred" => "prefer",
        "required" | "trust" => "require",
        "verify_ca" | "verify-ca" => "verify-ca",
        _ => "verify-full",
    };
    Ok(Tls { mode, ca, certificate, key, key_password: None })
}
