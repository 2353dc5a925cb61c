//! The sink's keys, and what they mean together.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connect_api::{Access, Config, Error, Importance, Key, KeyType, Problem};
use jiff::tz::TimeZone;

use super::SqlSink;
use super::datum::Datum;
use crate::dialect::{Dialect, TableName};
use crate::keys;
use crate::url::Url;

pub const KEYS: &[Key] = &[
    keys::URL,
    keys::USER,
    keys::PASSWORD,
    Key::new(
        "insert.mode",
        KeyType::Choice(&["insert", "multi", "upsert", "update"]),
        "Whether a record adds a row, adds or replaces the row with its key, or only replaces it. `multi` is `insert`.",
    )
    .default("insert")
    .importance(Importance::High),
    Key::new(
        "pk.mode",
        KeyType::Choice(&["none", "kafka", "record_key", "record_value", "record_header"]),
        "Where the primary key comes from. `kafka` is the record's topic, partition and offset.",
    )
    .default("none")
    .aliases(&["primary.key.mode"])
    .importance(Importance::High),
    Key::new(
        "pk.fields",
        KeyType::List,
        "The fields or headers of the primary key; all if empty. For a key without fields, and for `kafka`, the names \
         of the columns.",
    )
    .aliases(&["primary.key.fields"]),
    Key::new(
        "delete.enabled",
        KeyType::Boolean,
        "Whether tombstones and delete events delete rows, or are skipped. Unless it is set, the first stops a sink \
         whose key comes from the record.",
    )
    .default("false"),
    Key::new("truncate.enabled", KeyType::Boolean, "Whether truncate events delete all rows, or are skipped.")
        .default("false"),
    Key::new(
        "repair.delete.enabled",
        KeyType::Boolean,
        "Whether a repair deletes the rows that it has not written again. Unless it is set, the sink deletes them \
         where that is certain to be right, and otherwise stops.",
    ),
    Key::new(
        "exclusive.tables",
        KeyType::List,
        "The tables that only one topic writes to, and no application, as `NAME` or `SCHEMA.NAME`; `*` for all. A \
         repair deletes rows only in these, and in tables that the sink has created.",
    ),
    Key::new(
        "table.name.format",
        KeyType::String,
        "The table, as `NAME` or `SCHEMA.NAME`. It may contain `${topic}`, and fields of an envelope's source such as \
         `${source.table}`.",
    )
    .default("${topic}")
    .aliases(&["collection.name.format"]),
    Key::new(
        "table.name.normalize",
        KeyType::Boolean,
        "Whether characters of a topic other than letters, digits and underscores become underscores.",
    )
    .default("false"),
    Key::new("topics.to.tables.mapping", KeyType::List, "Pairs `TOPIC:TABLE` that take precedence over the format."),
    Key::new("auto.create", KeyType::Boolean, "Whether missing tables are created.").default("false"),
    Key::new(
        "auto.evolve",
        KeyType::Boolean,
        "Whether missing columns are added, narrow ones are widened, and captured renames and keys are followed.",
    )
    .default("false"),
    Key::new(
        "schema.evolution",
        KeyType::Choice(&["none", "basic"]),
        "`basic` is `auto.create` and `auto.evolve` together.",
    )
    .default("none"),
    Key::new(
        "fields.whitelist",
        KeyType::List,
        "The value's fields to write, as `FIELD` or `TOPIC:FIELD`; all if empty.",
    )
    .aliases(&["field.include.list"]),
    Key::new("field.exclude.list", KeyType::List, "The value's fields to leave out, as `FIELD` or `TOPIC:FIELD`."),
    Key::new(
        "unavailable.value.placeholder",
        KeyType::String,
        "What the source sends for a large value that has not changed. The column then keeps its value.",
    )
    .default("__debezium_unavailable_value"),
    Key::new("offsets.table.name", KeyType::String, "The table of the sink's offsets, as `NAME` or `SCHEMA.NAME`.")
        .default(OFFSETS_TABLE),
    Key::new(
        "foreign.key.checks",
        KeyType::Boolean,
        "Whether the database checks foreign keys and runs their actions for the sink's writes. In PostgreSQL, \
         `false` also disables ordinary triggers.",
    )
    .default("true"),
    Key::new(
        "foreign.key.wait.ms",
        KeyType::Integer(0, i32::MAX as i64),
        "How long a record that violates a foreign key waits for other records before it is rejected. By default, five \
         minutes, or 0 if `topics` names one topic.",
    ),
    Key::new(
        "rounding.enabled",
        KeyType::Boolean,
        "Whether a float or a time may lose digits that its column cannot hold. Otherwise its record fails.",
    )
    .default("false"),
    keys::TIME_ZONE,
    keys::QUOTING,
    Key::new("collection.naming.strategy", KeyType::Class, "Only Debezium's default class is accepted.")
        .aliases(&["table.naming.strategy"]),
    Key::new("column.naming.strategy", KeyType::Class, "Only Debezium's default class is accepted."),
    keys::DIALECT,
    keys::RETRIES,
    Key::ignored("batch.size", "A transaction holds what the worker has fetched, and statements are sized in bytes."),
    Key::ignored("use.reduction.buffer", "Successive upserts of a key are merged where the database needs it."),
    Key::ignored("table.whitelist", "It is a key of the source. Use `topics`.").aliases(&["table.include.list"]),
    Key::ignored("table.types", "Anything that the server can insert into is a target."),
    Key::ignored("connection.pool.*", "A task has one connection."),
];

/// The default of `offsets.table.name`.
pub const OFFSETS_TABLE: &str = "highwater_connect_offsets";
const FOREIGN_KEY_WAIT: Duration = Duration::from_secs(300);
const COORDINATES: [&str; 3] = ["__connect_topic", "__connect_partition", "__connect_offset"];

/// What a record does to its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Insert,
    Upsert,
    Update,
    Delete,
    Truncate,
}

/// Where the primary key comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMode {
    None,
    Kafka,
    Key,
    Value,
    Header,
}

/// A checked configuration.
pub struct Settings {
    pub dialect: Dialect,
    /// What a record with a row does.
    pub action: Action,
    pub key_mode: KeyMode,
    pub key_fields: Vec<String>,
    pub deletes: bool,
    pub truncates: bool,
    /// Whether the operator has said that deletes are skipped.
    pub keeps_deleted_rows: bool,
    /// The same for truncations.
    pub keeps_truncated_rows: bool,
    pub repair_deletes: Option<bool>,
    pub creates: bool,
    pub evolves: bool,
    pub placeholder: String,
    pub offsets_table: TableName,
    pub zone: TimeZone,
    pub checks_foreign_keys: bool,
    pub rounds: bool,
    pub foreign_key_wait: Duration,
    pub has_one_task: bool,
    exclusive_tables: Vec<String>,
    format: Format,
    formats_by_topic: BTreeMap<String, Format>,
    normalizes: bool,
    class: SqlSink,
    lowers_case: bool,
    included: Vec<String>,
    excluded: Vec<String>,
}

/// The pieces of a table's name, after those of its schema if it has one. Only the format's own dots separate them.
struct Format(Vec<Vec<Piece>>);

enum Piece {
    Text(String),
    Topic,
    Source(String),
}

impl Settings {
    pub fn new(class: SqlSink, config: &Config, access: &Access) -> Result<Self, Problem> {
        let dialect = Url::of(config, access)?.dialect;
        let list = |key| config.list(key).into_iter().map(str::to_owned).collect::<Vec<_>>();
        let given = |key| config.is_set(key).then(|| config.boolean(key));
        let is_basic = config.string("schema.evolution") == "basic";
        let is_quoted = config
            .optional(keys::QUOTING.name)
            .map_or(class == SqlSink::Confluent, |quoting| matches!(quoting, "always" | "true"));

        let mut settings = Self {
            dialect,
            action: action(config),
            key_mode: key_mode(config),
            key_fields: list("pk.fields"),
            deletes: config.boolean("delete.enabled"),
            truncates: config.boolean("truncate.enabled"),
            keeps_deleted_rows: given("delete.enabled") == Some(false),
            keeps_truncated_rows: given("truncate.enabled") == Some(false),
            repair_deletes: given("repair.delete.enabled"),
            creates: is_basic || config.boolean("auto.create"),
            evolves: is_basic || config.boolean("auto.evolve"),
            placeholder: config.string("unavailable.value.placeholder").to_owned(),
            offsets_table: offsets_table(config, dialect)?,
            zone: keys::time_zone(config)?,
            checks_foreign_keys: config.boolean("foreign.key.checks"),
            rounds: config.boolean("rounding.enabled"),
            foreign_key_wait: foreign_key_wait(config),
            has_one_task: config.properties().get("tasks.max").is_none_or(|count| count.trim() == "1"),
            exclusive_tables: list("exclusive.tables"),
            format: Format::parse("table.name.format", config.string("table.name.format"))?,
            formats_by_topic: formats_by_topic(config)?,
            normalizes: config.boolean("table.name.normalize"),
            class,
            lowers_case: dialect == Dialect::Postgres && !is_quoted,
            included: list("fields.whitelist"),
            excluded: list("field.exclude.list"),
        };

        if settings.key_mode == KeyMode::Kafka && settings.key_fields.is_empty() {
            settings.key_fields = COORDINATES.map(str::to_owned).into();
        }
        settings.check(config)?;
        Ok(settings)
    }

    fn check(&self, config: &Config) -> Result<(), Problem> {
        if self.key_mode == KeyMode::None && self.action != Action::Insert {
            return Err(Problem::new("pk.mode", "upserts and updates need a primary key"));
        }
        if self.deletes && !self.has_record_key() {
            return Err(Problem::new("delete.enabled", "needs a primary key from the record, such as record_key"));
        }
        if self.key_mode == KeyMode::Kafka && self.key_fields.len() != COORDINATES.len() {
            return Err(Problem::new("pk.fields", "must name three columns: for topic, partition and offset"));
        }
        if self.placeholder.is_empty() {
            return Err(Problem::new("unavailable.value.placeholder", "must not be empty"));
        }

        let is_custom = |class: &str| !(class.starts_with("io.debezium.") && class.contains(".Default"));
        let strategies = ["collection.naming.strategy", "column.naming.strategy"];
        match strategies.into_iter().find(|key| config.optional(key).is_some_and(is_custom)) {
            Some(key) => Err(Problem::new(key, "cannot load a Java class; use a name format or a transform")),
            None => Ok(()),
        }
    }

    /// Whether a table has one row for each of the records' whole keys.
    pub fn has_source_key(&self) -> bool {
        self.key_mode == KeyMode::Key && self.key_fields.is_empty() && self.action != Action::Insert
    }

    /// Whether a record's key stands for a row, which the table is to lose with its source.
    pub fn mirrors_rows(&self) -> bool {
        self.has_record_key() && (self.action != Action::Insert || self.deletes) && !self.keeps_deleted_rows
    }

    /// Whether a table is to lose the rows that a repair does not write again.
    pub fn follows_repairs(&self) -> bool {
        self.has_record_key() && self.repair_deletes.unwrap_or(self.mirrors_rows() && !self.keeps_truncated_rows)
    }

    fn has_record_key(&self) -> bool {
        !matches!(self.key_mode, KeyMode::None | KeyMode::Kafka)
    }

    /// Whether the operator has declared that all rows of a table come from one topic. Rows do not show their writer.
    pub fn is_exclusive(&self, table: &TableName) -> bool {
        let name = table.unquoted();
        self.exclusive_tables.iter().any(|entry| entry == "*" || *entry == name)
    }

    /// Whether a tombstone tells its table and its key. Where it does not, the delete event before it has done so.
    pub fn tombstones_name_rows(&self, topic: &str) -> bool {
        self.key_mode != KeyMode::Value && !self.needs_source(topic)
    }

    /// Whether the table of a topic's records depends on their envelopes.
    fn needs_source(&self, topic: &str) -> bool {
        self.format_of(topic).0.iter().flatten().any(|piece| matches!(piece, Piece::Source(_)))
    }

    /// The table of a record, whose envelope has `source`.
    pub fn table(&self, topic: &str, source: Option<Datum<'_>>) -> Result<TableName, Error> {
        let fill = |piece: &Piece| match piece {
            Piece::Text(text) => Ok(text.clone()),
            Piece::Topic if self.normalizes => {
                Ok(topic.replace(|character: char| !character.is_ascii_alphanumeric(), "_"))
            }
            Piece::Topic if self.class == SqlSink::Debezium => Ok(topic.replace('.', "_")),
            Piece::Topic => Ok(topic.to_owned()),
            Piece::Source(field) => {
                source.and_then(|source| source.field(field)?.text()).map(str::to_owned).ok_or_else(|| {
                    Error::data(format_args!("the record has no source.{field} for its table's name"))
                        .with_remedy("Send whole envelopes, or name the table after the topic.")
                })
            }
        };

        let part = |pieces: &Vec<Piece>| self.new_name(&pieces.iter().map(fill).collect::<Result<String, _>>()?);
        let mut parts = self.format_of(topic).0.iter().map(part).collect::<Result<Vec<_>, _>>()?;
        let name = parts.pop().expect("a format has a part");
        Ok(TableName { name, schema: parts.pop() })
    }

    /// What a table or a new column is called in the database.
    pub fn new_name(&self, name: &str) -> Result<String, Error> {
        self.dialect.check_name(name)?;
        Ok(if self.lowers_case { name.to_ascii_lowercase() } else { name.to_owned() })
    }

    /// Whether a field of a value is written.
    pub fn includes(&self, topic: &str, field: &str) -> bool {
        let mut included = fields_for(&self.included, topic).peekable();
        let is_included = included.peek().is_none() || included.any(|name| name == field);
        // A field finds its column in any case, so the column's spelling must exclude it too.
        is_included && !fields_for(&self.excluded, topic).any(|name| name.eq_ignore_ascii_case(field))
    }

    fn format_of(&self, topic: &str) -> &Format {
        self.formats_by_topic.get(topic).unwrap_or(&self.format)
    }
}

impl Format {
    fn parse(key: &str, mut rest: &str) -> Result<Self, Problem> {
        let mut parts = Vec::new();
        let mut pieces = Vec::new();
        let mut quote = None;
        while let Some(first) = rest.chars().next() {
            if let Some((reference, after)) = rest.strip_prefix("${").and_then(|inner| inner.split_once('}')) {
                pieces.push(match reference.strip_prefix("source.") {
                    Some(field) => Piece::Source(field.to_owned()),
                    None if reference == "topic" => Piece::Topic,
                    None => return Err(Problem::new(key, "may refer only to ${topic} and ${source.FIELD}")),
                });
                rest = after;
                continue;
            }

            rest = &rest[first.len_utf8()..];
            match (first, quote) {
                ('"' | '`', None) => quote = Some(first),
                // As in SQL, a doubled quote stands for itself.
                _ if quote == Some(first) && rest.starts_with(first) => {
                    rest = &rest[1..];
                    pieces.push(Piece::Text(first.into()));
                }
                _ if quote == Some(first) => quote = None,
                ('.', None) => parts.push(std::mem::take(&mut pieces)),
                _ => pieces.push(Piece::Text(first.into())),
            }
        }
        parts.push(pieces);

        if quote.is_some() || parts.len() > 3 || parts.iter().any(Vec::is_empty) {
            return Err(Problem::new(key, "must have the form NAME or SCHEMA.NAME"));
        }
        // A leading database can only be the one of the URL.
        Ok(Self(parts.split_off(parts.len().saturating_sub(2))))
    }
}

fn action(config: &Config) -> Action {
    match config.string("insert.mode") {
        "upsert" => Action::Upsert,
        "update" => Action::Update,
        _ => Action::Insert,
    }
}

/// The fields that a list of `FIELD` and `TOPIC:FIELD` has for a topic.
fn fields_for<'a>(entries: &'a [String], topic: &'a str) -> impl Iterator<Item = &'a str> {
    entries.iter().filter_map(move |entry| match entry.split_once(':') {
        Some((own, field)) => (own == topic).then_some(field),
        None => Some(entry.as_str()),
    })
}

fn foreign_key_wait(config: &Config) -> Duration {
    let has_one_topic = config.properties().get("topics").is_some_and(|list| !list.is_empty() && !list.contains(','));
    let default = if has_one_topic { Duration::ZERO } else { FOREIGN_KEY_WAIT };
    config.optional_integer("foreign.key.wait.ms").map_or(default, Duration::from_millis)
}

fn key_mode(config: &Config) -> KeyMode {
    match config.string("pk.mode") {
        "kafka" => KeyMode::Kafka,
        "record_key" => KeyMode::Key,
        "record_value" => KeyMode::Value,
        "record_header" => KeyMode::Header,
        _ => KeyMode::None,
    }
}

fn formats_by_topic(config: &Config) -> Result<BTreeMap<String, Format>, Problem> {
    const KEY: &str = "topics.to.tables.mapping";
    let parse = |pair: &str| {
        let (topic, table) = pair.split_once(':').ok_or_else(|| Problem::new(KEY, "must list TOPIC:TABLE pairs"))?;
        Ok((topic.trim().to_owned(), Format::parse(KEY, table.trim())?))
    };
    config.list(KEY).into_iter().map(parse).collect()
}

fn offsets_table(config: &Config, dialect: Dialect) -> Result<TableName, Problem> {
    let text = config.string("offsets.table.name");
    let (schema, name) = text.split_once('.').map_or((None, text), |(schema, name)| (Some(schema), name));

    // The table that saves large values while a row's key changes has this name with a suffix.
    let moved_name = format!("{name}{}", super::moved::SUFFIX);
    for part in schema.into_iter().chain([name, moved_name.as_str()]) {
        dialect.check_name(part).map_err(|error| Problem::new("offsets.table.name", error.cause))?;
    }
    Ok(TableName { schema: schema.map(str::to_owned), name: name.to_owned() })
}
