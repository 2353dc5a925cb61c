//! The source's keys, and what they mean together.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::{Access, Config, Error, Importance, Key, KeyType, Pattern, Problem};
use jiff::tz::TimeZone;

use crate::dialect::Dialect;
use crate::keys;
use crate::url::Url;

const INT_MAX: i64 = i32::MAX as i64;
/// The last millisecond of the year 9999.
const MILLIS_MAX: i64 = 253_402_300_799_999;

/// The key by which a task learns its tables.
pub const TASK_TABLES: &str = "task.tables";

pub const KEYS: &[Key] = &[
    keys::URL,
    keys::USER,
    keys::PASSWORD,
    Key::new(
        "mode",
        KeyType::Choice(&["bulk", "incrementing", "timestamp", "timestamp+incrementing"]),
        "Whether each poll copies all rows, or those whose counter, timestamp or both have grown.",
    )
    .required(),
    Key::new(
        "incrementing.column.name",
        KeyType::String,
        "An integer column whose values are unique and grow. By default, the table's primary key if it is one integer.",
    ),
    Key::new("timestamp.column.name", KeyType::List, "Timestamp columns, of which the first that is not null counts."),
    Key::new(
        "incrementing.column.mapping",
        KeyType::List,
        "Pairs `PATTERN:COLUMN` that choose the incrementing column by a table's qualified name.",
    ),
    Key::new(
        "timestamp.columns.mapping",
        KeyType::List,
        "Pairs `PATTERN:[COLUMN|COLUMN]` that choose the timestamp columns by a table's qualified name.",
    ),
    Key::new("validate.non.null", KeyType::Boolean, "Whether these columns of a table must be declared NOT NULL.")
        .default("true"),
    Key::new("table.whitelist", KeyType::List, "The tables to read, as `NAME` or `SCHEMA.NAME`; all if empty.")
        .importance(Importance::High),
    Key::new("table.blacklist", KeyType::List, "The tables to leave out, as `NAME` or `SCHEMA.NAME`."),
    Key::new("table.include.list", KeyType::List, "Patterns for the tables to read, as `SCHEMA.NAME`."),
    Key::new("table.exclude.list", KeyType::List, "Patterns for the tables to leave out, as `SCHEMA.NAME`."),
    Key::new("schema.pattern", KeyType::String, "A `LIKE` pattern for PostgreSQL's schemas."),
    Key::new("catalog.pattern", KeyType::String, "A `LIKE` pattern for MySQL's databases. By default, the URL's."),
    Key::new("table.types", KeyType::List, "Some of `TABLE`, `PARTITIONED TABLE`, `VIEW` and `MATERIALIZED VIEW`.")
        .default("TABLE"),
    Key::new("query", KeyType::String, "A query to read instead of tables. It may have its own `WHERE` clause."),
    Key::new("query.suffix", KeyType::String, "SQL to append to each query, such as a `LIMIT`."),
    Key::new(
        "topic.prefix",
        KeyType::String,
        "What precedes a table's name in its topic. For a query, the whole topic.",
    )
    .default("")
    .importance(Importance::High),
    Key::new("poll.interval.ms", KeyType::Integer(1, INT_MAX), "The pause after all tables are read.").default("5000"),
    Key::new("batch.max.rows", KeyType::Integer(1, INT_MAX), "The rows of a batch; at most 10,000 are used.")
        .default("1000"),
    Key::new(
        "open.transactions",
        KeyType::Choice(&["wait", "ignore"]),
        "Whether reading stays behind the oldest open transaction. With `ignore`, rows that commit late are lost.",
    )
    .default("wait"),
    Key::new("timestamp.delay.interval.ms", KeyType::Integer(0, INT_MAX), "How much further to stay behind the clock.")
        .default("0"),
    Key::new(
        "timestamp.initial",
        KeyType::Integer(-1, MILLIS_MAX),
        "Milliseconds since the epoch after which a table without an offset starts; -1 for now.",
    )
    .aliases(&["timestamp.initial.ms"]),
    Key::new(
        "incrementing.initial",
        KeyType::Integer(i64::MIN, i64::MAX),
        "The value after which such a table starts.",
    ),
    Key::new(
        "numeric.mapping",
        KeyType::Choice(&["none", "precision_only", "best_fit", "best_fit_eager_double"]),
        "Which decimals become other numbers. `precision_only`: those of up to 18 digits without a fraction become \
         integers; `best_fit`: those with one also become doubles; `best_fit_eager_double`: so do all with a fraction.",
    ),
    Key::new("numeric.precision.mapping", KeyType::Boolean, "The older form of `numeric.mapping=precision_only`."),
    Key::new(
        "timestamp.granularity",
        KeyType::Choice(&[
            "connect_logical",
            "micros_long",
            "micros_string",
            "micros_iso_datetime_string",
            "nanos_long",
            "nanos_string",
            "nanos_iso_datetime_string",
        ]),
        "How timestamps are represented. `connect_logical` has milliseconds: if the key is not set, a finer value is \
         an error.",
    )
    .default("connect_logical"),
    keys::TIME_ZONE,
    Key::new(TASK_TABLES, KeyType::String, "A task's share of the tables. The connector sets it.")
        .importance(Importance::Low),
    keys::DIALECT,
    keys::RETRIES,
    Key::ignored("quote.sql.identifiers", "Names are always quoted, and columns are found in any case.")
        .aliases(&["sql.quote.identifiers"]),
    Key::ignored("table.poll.interval.ms", "The worker's `plan.interval.ms` says how often tables are listed."),
    Key::ignored("transaction.isolation.mode", "Each query reads one snapshot of committed rows."),
];

/// A checked configuration.
pub struct Settings {
    pub dialect: Dialect,
    pub database: String,
    pub uses_timestamp: bool,
    pub uses_counter: bool,
    pub timestamp_columns: ColumnChoice,
    pub counter_column: ColumnChoice,
    pub requires_not_null: bool,
    pub filter: Filter,
    pub query: Option<String>,
    pub suffix: String,
    /// Whether rows may come from a query or a view.
    pub reads_derived_rows: bool,
    pub topic_prefix: String,
    pub interval: Duration,
    pub batch_rows: usize,
    pub awaits_transactions: bool,
    pub delay_us: i64,
    pub initial_timestamp_ms: Option<i64>,
    pub initial_counter: Option<i64>,
    pub numeric_mapping: NumericMapping,
    pub granularity: Granularity,
    /// Whether the user has asked for milliseconds.
    pub drops_microseconds: bool,
    /// The columns whose values reach no record, and so need not be exact.
    pub removed_columns: BTreeSet<String>,
    pub zone: TimeZone,
}

/// Which tables are read.
pub struct Filter {
    /// The names in `table.whitelist`.
    pub listed: Vec<String>,
    /// The names in `table.blacklist`.
    pub unlisted: Vec<String>,
    pub included: Vec<Pattern>,
    pub excluded: Vec<Pattern>,
    pub schemas: Option<String>,
    pub types: Vec<String>,
}

/// Columns by table.
pub struct ColumnChoice {
    mapping: Vec<(Pattern, Vec<String>)>,
    default: Vec<String>,
}

/// The values of `numeric.mapping`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumericMapping {
    None,
    PrecisionOnly,
    BestFit,
    EagerDouble,
}

/// The values of `timestamp.granularity`, with their digits after the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Granularity {
    Logical,
    Long(u32),
    String(u32),
    Iso(u32),
}

impl Settings {
    pub fn new(config: &Config, access: &Access) -> Result<Self, Problem> {
        let Url { dialect, database, .. } = Url::of(config, access)?;
        let mode = config.string("mode");
        let granularity = granularity(config.string("timestamp.granularity"));
        let settings = Self {
            dialect,
            database,
            uses_timestamp: mode.contains("timestamp"),
            uses_counter: mode.contains("incrementing"),
            timestamp_columns: ColumnChoice::new(
                config,
                "timestamp.columns.mapping",
                config.list("timestamp.column.name"),
            )?,
            counter_column: ColumnChoice::new(
                config,
                "incrementing.column.mapping",
                text(config, "incrementing.column.name"),
            )?,
            requires_not_null: config.boolean("validate.non.null"),
            filter: Filter::new(config, dialect)?,
            query: text(config, "query").map(|query| query.trim_end_matches(';').to_owned()),
            suffix: text(config, "query.suffix").unwrap_or_default().to_owned(),
            topic_prefix: config.string("topic.prefix").to_owned(),
            interval: Duration::from_millis(config.integer("poll.interval.ms")),
            reads_derived_rows: config.is_set("query") || config.is_set("table.types"),
            batch_rows: config.integer("batch.max.rows"),
            awaits_transactions: config.string("open.transactions") == "wait",
            delay_us: config.integer::<i64>("timestamp.delay.interval.ms") * 1000,
            initial_timestamp_ms: config.optional_integer("timestamp.initial"),
            initial_counter: config.optional_integer("incrementing.initial"),
            numeric_mapping: numeric_mapping(config),
            granularity,
            drops_microseconds: granularity == Granularity::Logical && config.is_set("timestamp.granularity"),
            removed_columns: removed_columns(config),
            zone: keys::time_zone(config)?,
        };

        settings.check()?;
        Ok(settings)
    }

    pub fn is_bulk(&self) -> bool {
        !self.uses_timestamp && !self.uses_counter
    }

    fn check(&self) -> Result<(), Problem> {
        let ColumnChoice { mapping, default } = &self.timestamp_columns;
        if self.uses_timestamp && mapping.is_empty() && default.is_empty() {
            return Err(Problem::new("timestamp.column.name", "is required in this mode"));
        }
        if self.query.is_some() && !(self.filter.listed.is_empty() && self.filter.included.is_empty()) {
            return Err(Problem::new("query", "cannot be combined with a list of tables"));
        }
        if self.query.is_some() && self.topic_prefix.is_empty() {
            return Err(Problem::new("topic.prefix", "must name the topic of the query"));
        }
        if !self.topic_prefix.chars().all(is_topic_character) {
            return Err(Problem::new("topic.prefix", "may have only letters, digits, dots, underscores and hyphens"));
        }
        Ok(())
    }
}

impl Filter {
    fn new(config: &Config, dialect: Dialect) -> Result<Self, Problem> {
        let list = |key| config.list(key).into_iter().map(str::to_owned).collect();
        let patterns = |key| config.list(key).into_iter().map(|entry| pattern(key, entry)).collect::<Result<_, _>>();
        let schemas = text(config, if dialect == Dialect::Postgres { "schema.pattern" } else { "catalog.pattern" });
        Ok(Self {
            listed: list("table.whitelist"),
            unlisted: list("table.blacklist"),
            included: patterns("table.include.list")?,
            excluded: patterns("table.exclude.list")?,
            schemas: schemas.map(str::to_owned),
            types: config.list("table.types").into_iter().map(str::to_uppercase).collect(),
        })
    }
}

impl ColumnChoice {
    fn new<'a>(config: &Config, key: &str, default: impl IntoIterator<Item = &'a str>) -> Result<Self, Problem> {
        let entry = |pair: &str| {
            let (tables, columns) =
                pair.rsplit_once(':').ok_or_else(|| Problem::new(key, "must list PATTERN:COLUMN"))?;
            let columns = columns.trim().trim_matches(['[', ']']).split('|').map(|column| column.trim().to_owned());
            Ok((pattern(key, tables)?, columns.collect()))
        };
        let mapping = config.list(key).into_iter().map(entry).collect::<Result<_, Problem>>()?;
        Ok(Self { mapping, default: default.into_iter().map(str::to_owned).collect() })
    }

    /// The columns of the table that goes by these names.
    pub fn of(&self, names: &[String]) -> Result<&[String], Error> {
        for (pattern, columns) in &self.mapping {
            if pattern.matches_any(names)? {
                return Ok(columns);
            }
        }
        Ok(&self.default)
    }
}

pub fn is_topic_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

fn text<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

fn pattern(key: &str, text: &str) -> Result<Pattern, Problem> {
    Pattern::new(text).map_err(|error| Problem::new(key, error))
}

fn numeric_mapping(config: &Config) -> NumericMapping {
    match config.optional("numeric.mapping") {
        Some("precision_only") => NumericMapping::PrecisionOnly,
        Some("best_fit") => NumericMapping::BestFit,
        Some("best_fit_eager_double") => NumericMapping::EagerDouble,
        None if config.boolean("numeric.precision.mapping") => NumericMapping::PrecisionOnly,
        _ => NumericMapping::None,
    }
}

/// The fields that `ReplaceField` removes from every value, and that no other key of a transform mentions.
fn removed_columns(config: &Config) -> BTreeSet<String> {
    let properties = config.properties();
    let items = |key: &str| properties.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let mentions = |field: &str| {
        properties.iter().filter(|(key, value)| key.starts_with("transforms.") && value.contains(field)).count()
    };

    let mut removed = BTreeSet::new();
    for alias in items("transforms") {
        let own = |key: &str| items(&format!("transforms.{alias}.{key}"));
        let always_replaces =
            own("type").any(|class| class.ends_with("ReplaceField$Value")) && own("predicate").all(str::is_empty);
        if always_replaces {
            let excluded = own("exclude").chain(own("blacklist"));
            removed.extend(excluded.filter(|field| mentions(field) == 1).map(str::to_owned));
        }
    }
    removed
}

fn granularity(name: &str) -> Granularity {
    let digits = if name.starts_with("nanos") { 9 } else { 6 };
    match name.split_once('_') {
        Some((_, "long")) => Granularity::Long(digits),
        Some((_, "string")) => Granularity::String(digits),
        Some((_, "iso_datetime_string")) => Granularity::Iso(digits),
        _ => Granularity::Logical,
    }
}
