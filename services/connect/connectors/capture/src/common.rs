//! The checked values of the common keys.
//!
//! A *namespace* is PostgreSQL's schema or MySQL's database. A *qualified name* is `NAMESPACE.TABLE`.

use highwater_connect_api::{Config, Error, Pattern, Problem, SourcePartition, Warnings};

use crate::filter::{Filter, patterns};

/// How the classes end that reroute a truncation, drop it, or leave nothing of its envelope.
const DIVERTING_TRANSFORMS: [&str; 4] = ["Router", "ExtractNewRecordState", "UnwrapFromEnvelope", "ExtractField$Value"];

/// The settings that do not depend on the database.
pub struct Common {
    /// All keys of the connector.
    pub config: Config,
    /// `topic.prefix`.
    pub prefix: String,
    /// The columns that values have, as `NAMESPACE.TABLE.COLUMN`.
    pub columns: Filter,
    /// The columns that are known to be no copies of excluded ones.
    pub published_columns: Vec<Pattern>,
    /// The tables of the initial snapshot.
    pub snapshot_tables: Filter,
    /// Whether a tombstone follows a delete.
    pub has_tombstones: bool,
    /// Whether transaction metadata is sent.
    pub has_transactions: bool,
    /// The qualified name of the signalling table, if that channel is enabled.
    pub signal_table: Option<String>,
    /// The topic with signals, if that channel is enabled.
    pub signal_topic: Option<String>,
    namespaces: Filter,
    tables: Filter,
    /// For a table, its key's columns.
    keys: Vec<(Pattern, Vec<Pattern>)>,
    skipped: Vec<String>,
}

impl Common {
    /// Checks the common keys. `namespace` starts the names of the connector's lists of namespaces.
    pub fn new(config: &Config, namespace: &str) -> Result<Self, Problem> {
        check(config)?;
        crate::incremental::Policy::new(config)?;

        let prefix = config.string("topic.prefix");
        let given = |key| config.optional(key).filter(|value| !value.is_empty()).map(str::to_owned);
        let channels = config.list("signal.enabled.channels");
        let signal_topic = given("signal.kafka.topic").unwrap_or_else(|| format!("{prefix}-signal"));
        Ok(Self {
            config: config.clone(),
            prefix: prefix.to_owned(),
            columns: Filter::new(config, "column")?,
            published_columns: crate::filter::patterns("column.publish.list", config.list("column.publish.list"))?,
            snapshot_tables: Filter::including(config, "snapshot.include.collection.list")?,
            has_tombstones: config.boolean("tombstones.on.delete"),
            has_transactions: config.boolean("provide.transaction.metadata"),
            signal_table: given("signal.data.collection").filter(|_| channels.contains(&"source")),
            signal_topic: channels.contains(&"kafka").then_some(signal_topic),
            namespaces: Filter::new(config, namespace)?,
            tables: Filter::new(config, "table")?,
            keys: message_keys(config)?,
            skipped: config.list("skipped.operations").into_iter().map(str::to_lowercase).collect(),
        })
    }

    /// The source partition of the stream's offset.
    pub fn partition(&self) -> SourcePartition {
        SourcePartition::new([("server", self.prefix.as_str())])
    }

    /// Whether the filters allow a table.
    pub fn captures(&self, namespace: &str, table: &str) -> bool {
        self.namespaces.allows(namespace) && self.tables.allows(&format!("{namespace}.{table}"))
    }

    /// Whether `table.exclude.list` has a qualified name.
    pub fn excludes(&self, table: &str) -> bool {
        self.tables.excludes(table)
    }

    /// Fails if a pattern has needed too much work for a name. Nothing that was read since may be sent then.
    pub fn check_filters(&self) -> Result<(), Error> {
        for filter in [&self.namespaces, &self.tables, &self.columns, &self.snapshot_tables] {
            filter.check()?;
        }
        self.published_columns.iter().try_for_each(Pattern::check)?;
        for (table, columns) in &self.keys {
            table.check()?;
            columns.iter().try_for_each(Pattern::check)?;
        }
        Ok(())
    }

    /// Whether a transform would drop a table's truncation, or could send it to a topic that other tables share.
    pub fn diverts_truncations(&self) -> bool {
        let properties = self.config.properties();
        let aliases = properties.get("transforms").into_iter().flat_map(|list| list.split(','));
        let mut classes = aliases.filter_map(|alias| properties.get(&format!("transforms.{}.type", alias.trim())));
        classes.any(|class| DIVERTING_TRANSFORMS.iter().any(|end| class.trim().ends_with(end)))
    }

    /// Whether `skipped.operations` has an operation's code.
    pub fn skips(&self, operation: &str) -> bool {
        self.skipped.iter().any(|skipped| skipped == operation)
    }

    /// Like [`Self::skips`], and counts the change if it is skipped.
    pub fn skip_counted(&self, operation: &str, warnings: &Warnings) -> bool {
        let is_skipped = self.skips(operation);
        if is_skipped {
            let reason =
                if operation == "t" { "truncations, by skipped.operations" } else { "changes, by skipped.operations" };
            warnings.skip(1, reason);
        }
        is_skipped
    }

    /// Whether inserts into the table with this qualified name are signals.
    pub fn is_signal_table(&self, table: &str) -> bool {
        self.signal_table.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(table))
    }

    /// The name of a column's field.
    pub fn field_name(&self, column: &str) -> String {
        adjusted(column, self.config.string("field.name.adjustment.mode"))
    }

    /// The prefix of the names of a topic's schemas.
    pub fn schema_stem(&self, topic: &str) -> String {
        let mode = self.config.string("schema.name.adjustment.mode");
        topic.split('.').map(|part| adjusted(part, mode)).collect::<Vec<_>>().join(".")
    }

    /// The patterns of `message.key.columns` for a qualified name.
    pub fn key_columns(&self, table: &str) -> Option<&[Pattern]> {
        self.keys.iter().find(|(pattern, _)| pattern.selects(table)).map(|(_, columns)| &columns[..])
    }

    /// Joins the parts, and replaces the characters that a topic's name cannot have.
    pub fn topic(&self, parts: &[&str]) -> String {
        topic(&self.config, parts)
    }
}

/// [`Common::topic`].
pub(crate) fn topic(config: &Config, parts: &[&str]) -> String {
    parts.join(config.string("topic.delimiter")).replace(|character| !is_topic_character(character), "_")
}

fn is_topic_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-".contains(character)
}

fn check(config: &Config) -> Result<(), Problem> {
    if !config.string("topic.prefix").chars().all(is_topic_character) {
        return Err(Problem::new("topic.prefix", "may have only letters, digits, '.', '_' and '-'"));
    }

    let is_operation = |word: &&str| ["c", "u", "d", "t", "none"].contains(&word.to_lowercase().as_str());
    if !config.list("skipped.operations").iter().all(is_operation) {
        return Err(Problem::new("skipped.operations", "must list some of c, u, d and t, or be none"));
    }
    Ok(())
}

fn message_keys(config: &Config) -> Result<Vec<(Pattern, Vec<Pattern>)>, Problem> {
    const KEY: &str = "message.key.columns";
    let parse = |entry: &str| {
        let (table, columns) = entry.rsplit_once(':').ok_or(Problem::new(KEY, "must be TABLE:COLUMN,COLUMN;..."))?;
        Ok((patterns(KEY, [table])?.remove(0), patterns(KEY, columns.split(','))?))
    };
    config.optional(KEY).unwrap_or_default().split(';').filter(|entry| !entry.trim().is_empty()).map(parse).collect()
}

/// A name that is valid in Avro, unless the adjustment mode is `none`.
fn adjusted(name: &str, mode: &str) -> String {
    if mode == "none" {
        return name.to_owned();
    }
    let lead = if name.starts_with(|first: char| first.is_ascii_digit()) { "_" } else { "" };
    format!("{lead}{}", name.replace(|character: char| !character.is_ascii_alphanumeric(), "_"))
}
