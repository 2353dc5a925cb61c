//! The parsed configuration, apart from that of the connection.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Config, Error, Problem, Result, tolerates_errors};

const TOPIC_PLACEHOLDER: &str = "${topic}";
const TIMESTAMP_FIELD: &str = "@timestamp";
const RESOURCES_KEY: &str = "topic.to.external.resource.mapping";
const INDEX_NAME_BYTES_MAX: usize = 255;

/// A parsed value, or what is wrong with a configuration key.
pub(crate) type Checked<T> = std::result::Result<T, Problem>;

/// Whose class name the configuration has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Vendor {
    Confluent,
    Aiven,
}

pub(crate) struct Settings {
    /// The targets that the configuration names, by topic.
    targets: BTreeMap<String, String>,
    /// The name of any other topic's target, with a placeholder for the topic.
    target_pattern: String,
    /// Whether all targets are named by the configuration and created by the user.
    pub has_external_targets: bool,
    pub data_stream: Option<DataStream>,
    pub positions_index: String,
    pub ignored_keys: TopicSet,
    pub ignored_schemas: TopicSet,
    pub has_compact_maps: bool,
    pub is_upsert: bool,
    pub version_header: Option<String>,
    pub tombstones: Tombstones,
    /// Whether a repair deletes documents, if the configuration says so.
    pub repair_deletes: Option<bool>,
    /// Whether a target that was deleted gets only the later records.
    pub ignores_deletions: bool,
    pub on_invalid: Behavior,
    pub on_malformed: Behavior,
    pub on_conflict: Behavior,
    /// Whether a replay goes on although the index does not have the order of a key's records.
    pub accepts_conflicts: bool,
    pub request_items_max: usize,
    /// The size of documents at which a request takes no more.
    pub request_bytes: usize,
}

pub(crate) struct DataStream {
    pub timestamp_field: String,
    /// The fields of which the first present is copied to `timestamp_field`.
    pub timestamp_sources: Vec<String>,
    pub template: Option<String>,
}

pub(crate) enum TopicSet {
    All,
    Only(BTreeSet<String>),
}

/// What a record with a null value does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tombstones {
    Ignore,
    Delete,
    Reject,
    /// It stops the task if it names a document, and is ignored otherwise.
    Undecided,
}

/// What becomes of a record that cannot be written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// `errors.tolerance` decides.
    Report,
    /// It is counted, and the status has the cause.
    Warn,
    /// It is only counted.
    Ignore,
}

impl Settings {
    pub(crate) fn new(config: &Config, vendor: Vendor) -> Checked<Self> {
        let usage = config.string("external.resource.usage");
        let has_external_targets = !matches!(usage, "disabled" | "none");
        if has_external_targets == config.list(RESOURCES_KEY).is_empty() {
            return Err(Problem::new(RESOURCES_KEY, "must be set together with external.resource.usage"));
        }

        let stream_pattern = data_stream_pattern(config)?;
        let is_stream = if has_external_targets { usage.ends_with("datastream") } else { stream_pattern.is_some() };
        let is_upsert = config.string("write.method") == "upsert";
        let settings = Self {
            targets: targets(config, if has_external_targets { RESOURCES_KEY } else { "topic.index.map" })?,
            target_pattern: stream_pattern.unwrap_or_else(|| TOPIC_PLACEHOLDER.to_owned()),
            has_external_targets,
            data_stream: is_stream.then(|| DataStream::new(config, vendor)),
            positions_index: configured_name("positions.index", config.string("positions.index"))?,
            ignored_keys: ignored_keys(config, is_upsert),
            ignored_schemas: TopicSet::new(config, "schema.ignore", "topic.schema.ignore"),
            has_compact_maps: config.boolean("compact.map.entries"),
            is_upsert,
            version_header: given(config, "external.version.header").map(str::to_owned),
            tombstones: tombstones(config, vendor),
            repair_deletes: repair_deletes(config),
            ignores_deletions: config.string("behavior.on.deleted.index") == "ignore",
            on_invalid: behavior(config, if config.boolean("drop.invalid.message") { "warn" } else { "fail" }),
            on_malformed: behavior(config, config.string("behavior.on.malformed.documents")),
            on_conflict: behavior(config, config.string("behavior.on.version.conflict")),
            accepts_conflicts: matches!(config.string("behavior.on.version.conflict"), "ignore" | "warn"),
            request_items_max: limit(config, "batch.size"),
            request_bytes: limit(config, "bulk.size.bytes"),
        };
        settings.check()?;
        Ok(settings)
    }

    fn check(&self) -> Checked<()> {
        let is_stream = self.data_stream.is_some();
        if is_stream && self.is_upsert {
            return Err(Problem::new("write.method", "must be insert, because a data stream is append-only"));
        }
        if is_stream && self.tombstones == Tombstones::Delete {
            return Err(Problem::new("behavior.on.null.values", "cannot be delete: a data stream is append-only"));
        }
        if self.version_header.is_some() && (is_stream || self.is_upsert) {
            return Err(Problem::new("external.version.header", "upserts and data streams have no external versions"));
        }
        Ok(())
    }

    /// Whether the documents of a topic stand for rows, which later records replace or delete.
    pub(crate) fn has_rows(&self, topic: &str) -> bool {
        self.data_stream.is_none() && !self.ignored_keys.contains(topic)
    }

    /// The index, alias or data stream to which the records of a topic go.
    pub(crate) fn target_of(&self, topic: &str) -> Result<String> {
        let name = match self.targets.get(topic) {
            Some(name) => name.clone(),
            None if self.has_external_targets => {
                return Err(Error::config(format_args!("the topic {topic} has no target"))
                    .with_remedy(format_args!("Add it to {RESOURCES_KEY}.")));
            }
            None => {
                let topic = topic.strip_prefix(['-', '_', '+']).unwrap_or(topic);
                self.target_pattern.replace(TOPIC_PLACEHOLDER, &topic.to_lowercase().replace(':', "_"))
            }
        };

        if !is_index_name(&name) || name == self.positions_index {
            return Err(Error::data(format_args!("{name:?} cannot be the name of an index for records"))
                .with_remedy("Rename the topic with topic.index.map or the transform RegexRouter."));
        }
        Ok(name)
    }
}

impl DataStream {
    fn new(config: &Config, vendor: Vendor) -> Self {
        let key = "data.stream.timestamp.field";
        let (field, sources) = match vendor {
            Vendor::Confluent => (TIMESTAMP_FIELD, config.list(key)),
            Vendor::Aiven => (given(config, key).unwrap_or(TIMESTAMP_FIELD), Vec::new()),
        };
        Self {
            timestamp_field: field.to_owned(),
            timestamp_sources: sources.into_iter().map(str::to_owned).collect(),
            template: given(config, "data.streams.existing.index.template.name").map(str::to_owned),
        }
    }
}

impl TopicSet {
    fn new(config: &Config, all_key: &str, list_key: &str) -> Self {
        if config.boolean(all_key) {
            return Self::All;
        }
        Self::Only(config.list(list_key).into_iter().map(str::to_owned).collect())
    }

    pub(crate) fn contains(&self, topic: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(topics) => topics.contains(topic),
        }
    }
}

/// The value of a key, unless it is empty.
pub(crate) fn given<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

fn limit(config: &Config, key: &str) -> usize {
    usize::try_from(config.integer::<i64>(key)).unwrap_or(usize::MAX).max(1)
}

fn ignored_keys(config: &Config, is_upsert: bool) -> TopicSet {
    if config.boolean("use.autogenerated.ids") && !is_upsert {
        TopicSet::All
    } else if config.string("key.ignore.id.strategy") == "record.key" {
        TopicSet::Only(BTreeSet::new())
    } else {
        TopicSet::new(config, "key.ignore", "topic.key.ignore")
    }
}

fn tombstones(config: &Config, vendor: Vendor) -> Tombstones {
    match (config.optional("behavior.on.null.values"), vendor) {
        (Some("delete"), _) => Tombstones::Delete,
        (Some("ignore"), _) => Tombstones::Ignore,
        (None, Vendor::Aiven) => Tombstones::Undecided,
        (Some(_), _) | (None, Vendor::Confluent) => Tombstones::Reject,
    }
}

/// A sink that is told to ignore tombstones keeps old documents on purpose.
fn repair_deletes(config: &Config) -> Option<bool> {
    let given = config.is_set("repair.delete.enabled").then(|| config.boolean("repair.delete.enabled"));
    given.or((config.optional("behavior.on.null.values") == Some("ignore")).then_some(false))
}

fn behavior(config: &Config, choice: &str) -> Behavior {
    // A worker that tolerates errors skips the record too, and also writes its dead letter.
    let is_tolerant = tolerates_errors(config);
    match choice {
        "warn" if !is_tolerant => Behavior::Warn,
        "ignore" if !is_tolerant => Behavior::Ignore,
        _ => Behavior::Report,
    }
}

fn targets(config: &Config, key: &str) -> Checked<BTreeMap<String, String>> {
    let mut targets = BTreeMap::new();
    for item in config.list(key) {
        let Some((topic, name)) = item.split_once(':') else {
            return Err(Problem::new(key, format_args!("{item:?} must have the form topic:index")));
        };
        if targets.insert(topic.trim().to_owned(), configured_name(key, name.trim())?).is_some() {
            return Err(Problem::new(key, format_args!("has the topic {topic} twice")));
        }
    }
    Ok(targets)
}

fn data_stream_pattern(config: &Config) -> Checked<Option<String>> {
    if config.boolean("data.stream.enabled") {
        let prefix = given(config, "data.stream.prefix").map(|prefix| format!("{prefix}-")).unwrap_or_default();
        return configured_name("data.stream.prefix", &format!("{prefix}{TOPIC_PLACEHOLDER}")).map(Some);
    }

    let kind = given(config, "data.stream.type").filter(|kind| !kind.eq_ignore_ascii_case("none"));
    match (kind, given(config, "data.stream.dataset")) {
        (Some(kind), Some(dataset)) => {
            let namespace = given(config, "data.stream.namespace").unwrap_or(TOPIC_PLACEHOLDER);
            configured_name("data.stream.dataset", &format!("{kind}-{dataset}-{namespace}")).map(Some)
        }
        (None, None) => Ok(None),
        _ => Err(Problem::new("data.stream.dataset", "must be set together with data.stream.type")),
    }
}

fn configured_name(key: &str, name: &str) -> Checked<String> {
    let name = name.to_lowercase();
    if !is_index_name(&name) {
        return Err(Problem::new(key, format_args!("{name:?} is not a valid name of an index")));
    }
    Ok(name)
}

/// Whether the server takes the name for one index, and not for a list, a wildcard, date math or an API.
fn is_index_name(name: &str) -> bool {
    name.len() <= INDEX_NAME_BYTES_MAX
        && !matches!(name, "" | "." | "..")
        && !name.starts_with(['-', '_', '+'])
        && !name.contains(|character: char| character.is_control() || "\\/*?\"<>| ,#:".contains(character))
}
