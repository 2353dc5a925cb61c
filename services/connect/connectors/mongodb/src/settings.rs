//! The settings of each topic: the connector's keys, with `topic.override.TOPIC.*` applied.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connect_api::{Config, Problem, Properties, Record, Result, repair, tolerates_errors, with_prefix};

use crate::convert::Documents;
use crate::keys::{Checked, KEYS, given};
use crate::model::Model;
use crate::namespace::{Namespace, NamespaceMapper};
use crate::statement::Statement;

const OVERRIDE: &str = "topic.override.";
/// The most statements in one command.
const STATEMENTS_MAX: usize = 1000;

/// The settings of all topics.
pub(crate) struct Settings {
    /// For topics without overrides. It may be incomplete as long as no such topic is read.
    common: Checked<TopicSettings>,
    overridden: BTreeMap<String, TopicSettings>,
}

/// How the records of one topic are written.
pub(crate) struct TopicSettings {
    mapper: NamespaceMapper,
    model: Model,
    /// Whether a repair deletes documents, if the configuration says so.
    pub repair_deletes: Option<bool>,
    pub statements_max: usize,
    pub tolerance: Tolerance,
    /// The task pauses for `pause` after this many commands; never if it is 0.
    pub commands_per_pause: u32,
    pub pause: Duration,
}

/// What a record stands for.
pub(crate) enum Effect {
    Nothing,
    Write(Namespace, Statement),
    /// Debezium's truncate event.
    Truncation,
}

/// What happens to a record that cannot be written.
#[derive(Clone, Copy)]
pub(crate) enum Tolerance {
    /// The worker applies `errors.*`.
    Report,
    /// The task fails.
    Fail,
    /// The record is skipped with a warning.
    Skip,
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Checked<Self> {
        let topics = config.properties().get("topics").map_or("", String::as_str);
        let listed: Vec<_> = topics.split(',').map(str::trim).filter(|topic| !topic.is_empty()).collect();

        let mut overridden = BTreeMap::new();
        for (topic, overrides) in overrides_by_topic(config, &listed)? {
            let mut properties = config.properties().clone();
            properties.extend(overrides);

            let merged = Config::new(properties, KEYS).map_err(|mut problems| problems.remove(0));
            let settings = merged
                .and_then(|merged| TopicSettings::new(&merged))
                .map_err(|problem| Problem::new(format!("{OVERRIDE}{topic}.{}", problem.key), problem.message))?;
            overridden.insert(topic, settings);
        }

        let is_covered = !listed.is_empty() && listed.iter().all(|topic| overridden.contains_key(*topic));
        match TopicSettings::new(config) {
            Err(problem) if !is_covered => Err(problem),
            common => Ok(Self { common, overridden }),
        }
    }

    pub(crate) fn follows_repairs(&self) -> bool {
        self.common.iter().chain(self.overridden.values()).any(TopicSettings::follows_repairs)
    }

    /// The connector's database, or else that of its first topic.
    pub(crate) fn database(&self) -> &str {
        let first = self.common.iter().chain(self.overridden.values()).next();
        &first.expect("the common settings are complete unless topics override them").mapper.database
    }

    /// The settings for a topic, by its name after the transforms.
    pub(crate) fn of(&self, topic: &str) -> Checked<&TopicSettings> {
        match self.overridden.get(topic) {
            Some(settings) => Ok(settings),
            None => self.common.as_ref().map_err(Problem::clone),
        }
    }
}

impl TopicSettings {
    fn new(config: &Config) -> Checked<Self> {
        let statements_max = match config.integer("max.batch.size") {
            0 => STATEMENTS_MAX,
            size => STATEMENTS_MAX.min(size),
        };
        Ok(Self {
            mapper: NamespaceMapper::new(config)?,
            model: Model::new(config)?,
            repair_deletes: config.is_set("repair.delete.enabled").then(|| config.boolean("repair.delete.enabled")),
            statements_max,
            tolerance: Tolerance::new(config),
            commands_per_pause: config.integer("rate.limiting.every.n"),
            pause: Duration::from_millis(config.integer("rate.limiting.timeout")),
        })
    }

    pub(crate) fn follows_repairs(&self) -> bool {
        self.repair_deletes.unwrap_or(self.model.mirrors_rows())
    }

    /// The collection that the repairs of a topic concern.
    pub(crate) fn namespace(&self, topic: &str) -> Result<Namespace> {
        self.mapper.of_topic(topic).ok_or_else(|| repair::scattered_rows(topic))
    }

    pub(crate) fn has_envelopes(&self) -> bool {
        matches!(self.model, Model::Changes(_))
    }

    pub(crate) fn translate(&self, record: &Record) -> Result<Effect> {
        let documents = Documents::of(record)?;
        let is_truncation = documents.value.as_ref().is_some_and(|value| {
            let is_envelope = self.has_envelopes() || value.contains_key("source");
            is_envelope && value.get_str("op").ok() == Some("t")
        });

        // The mapper sees the fields before the post processors do. Its error counts only if there is a write.
        let namespace = self.mapper.map(&record.topic, &documents);
        match self.model.statement(record, documents) {
            Ok(Some(statement)) => Ok(Effect::Write(namespace?, statement)),
            Ok(None) => Ok(Effect::Nothing),
            // A collection of events stores a truncation like any other. In one of rows, it identifies no document.
            Err(_) if is_truncation => Ok(Effect::Truncation),
            Err(error) => Err(error),
        }
    }
}

impl Tolerance {
    fn new(config: &Config) -> Self {
        let common = |key| config.properties().get(key).map_or("", |value| value.trim());
        let is_tolerant = tolerates_errors(config);
        let has_dead_letters = !common("errors.deadletterqueue.topic.name").is_empty();
        match given(config, "mongo.errors.tolerance") {
            Some("none") => Self::Fail,
            Some(_) if !is_tolerant && !has_dead_letters => Self::Skip,
            _ => Self::Report,
        }
    }
}

fn overrides_by_topic(config: &Config, listed: &[&str]) -> Checked<BTreeMap<String, Properties>> {
    let is_overridable = |name: &str| {
        let is_global = name.starts_with("connection.") || name.starts_with("server.");
        !is_global && KEYS.iter().any(|key| key.covers(name) && !key.has_wildcard())
    };

    let mut topics: BTreeMap<String, Properties> = BTreeMap::new();
    for (name, value) in with_prefix(config.properties(), OVERRIDE) {
        // Both topics and keys contain dots, so a listed topic takes precedence, and then the longest key.
        let splits = name.match_indices('.').map(|(dot, _)| (&name[..dot], &name[dot + 1..]));
        let candidates = splits.filter(|(_, key)| is_overridable(key));
        let Some((topic, key)) = candidates.min_by_key(|(topic, _)| !listed.contains(topic)) else {
            return Err(Problem::new(format!("{OVERRIDE}{name}"), "does not end in a key that a topic can override"));
        };
        topics.entry(topic.to_owned()).or_default().insert(key.to_owned(), value);
    }
    Ok(topics)
}
