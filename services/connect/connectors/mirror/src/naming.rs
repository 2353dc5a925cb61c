//! Which topics are copied, and what they are called in the target.
//!
//! An *alias* is a cluster's configured name. The default policy copies `orders` from the cluster `a` to `a.orders`, so
//! a name shows which clusters a topic has passed. The identity policy keeps the name.

use highwater_connect_api::{Config, Error, Pattern, Problem};

use crate::keys::IDENTITY_POLICY;

pub(crate) const HEARTBEATS: &str = "heartbeats";

/// A replication policy.
#[derive(Debug)]
pub(crate) struct Naming {
    pub source: String,
    pub target: String,
    separator: String,
    internal_separator: String,
    pub is_identity: bool,
}

impl Naming {
    pub fn new(config: &Config) -> Self {
        let separator = config.string("replication.policy.separator");
        let is_everywhere = config.boolean("replication.policy.internal.topic.separator.enabled");
        Self {
            source: config.string("source.cluster.alias").to_owned(),
            target: config.string("target.cluster.alias").to_owned(),
            separator: separator.to_owned(),
            internal_separator: if is_everywhere { separator } else { "." }.to_owned(),
            is_identity: config.string("replication.policy.class") == IDENTITY_POLICY,
        }
    }

    /// The name of a topic's copy. Heartbeats always get the prefix, because the target has its own.
    pub fn remote(&self, topic: &str) -> String {
        if self.is_identity && !self.is_heartbeats(topic) {
            return topic.to_owned();
        }
        format!("{}{}{topic}", self.source, self.separator)
    }

    pub fn checkpoints(&self) -> String {
        [&self.source, "checkpoints", "internal"].join(&self.internal_separator)
    }

    pub fn offset_syncs(&self) -> String {
        ["mm2-offset-syncs", &self.source, "internal"].join(&self.internal_separator)
    }

    pub fn is_heartbeats(&self, topic: &str) -> bool {
        topic.strip_suffix(HEARTBEATS).is_some_and(|prefix| prefix.is_empty() || self.ends_in_alias(prefix))
    }

    /// Whether a topic is never copied: it is internal, or it is the copy of one of the target's.
    pub fn is_excluded(&self, topic: &str) -> bool {
        let separator = &self.internal_separator;
        let is_mirrors = (topic.starts_with("mm2") && topic.ends_with(&format!("{separator}internal")))
            || topic.ends_with(&format!("{separator}checkpoints{separator}internal"));
        is_mirrors || topic.starts_with("__") || topic.starts_with('.') || self.has_passed(topic, &self.target)
    }

    /// Whether the name says that the topic is a copy from the cluster `alias`, directly or through others.
    pub fn has_passed(&self, topic: &str, alias: &str) -> bool {
        let has_prefixes = !self.separator.is_empty() && (!self.is_identity || self.is_heartbeats(topic));
        let mark = format!("{alias}{}", self.separator);
        has_prefixes && (topic.starts_with(&mark) || topic.contains(&format!("{}{mark}", self.separator)))
    }

    fn ends_in_alias(&self, prefix: &str) -> bool {
        !self.separator.is_empty() && prefix.ends_with(&self.separator)
    }
}

/// Checks the keys that become parts of topics' names.
pub(crate) fn check(config: &Config) -> impl Iterator<Item = Problem> {
    let is_legal = |part: &str| part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    ["source.cluster.alias", "replication.policy.separator"]
        .into_iter()
        .filter(move |key| !is_legal(config.string(key)))
        .map(|key| Problem::new(key, "must have only letters, digits, '.', '_' and '-', like a topic's name"))
}

/// Checks the keys of MirrorMaker 2's dedicated mode, such as `a->b.topics`. Ignoring one would copy everything.
pub(crate) fn check_flows(config: &Config) -> impl Iterator<Item = Problem> {
    let flow = format!("{}->{}.", config.string("source.cluster.alias"), config.string("target.cluster.alias"));
    ["topics", "groups"].into_iter().filter_map(move |key| {
        let name = format!("{flow}{key}");
        let value = config.properties().get(&name)?;
        let is_unused = value.trim() != config.properties().get(key).map_or(".*", |value| value.trim());
        is_unused.then(|| Problem::new(name, format_args!("is a key of the dedicated mode. Set {key} instead.")))
    })
}

/// Selects names by two lists of patterns. Exclusion takes precedence.
#[derive(Debug)]
pub(crate) struct Filter {
    include: Option<Pattern>,
    exclude: Option<Pattern>,
}

impl Filter {
    /// The filter of `key` and `key.exclude`.
    pub fn new(config: &Config, key: &str) -> Result<Self, Problem> {
        Ok(Self { include: Self::patterns(config, key)?, exclude: Self::patterns(config, &format!("{key}.exclude"))? })
    }

    /// The alternatives in a list; `None` if it is empty.
    pub fn patterns(config: &Config, key: &str) -> Result<Option<Pattern>, Problem> {
        let list = config.list(key);
        let pattern = (!list.is_empty()).then(|| Pattern::new(&list.join("|"))).transpose();
        pattern.map_err(|error| Problem::new(key, error))
    }

    /// The verdict holds only if [`Self::check`] passes afterwards.
    pub fn selects(&self, name: &str) -> bool {
        let matches = |pattern: &Option<Pattern>| pattern.as_ref().is_some_and(|pattern| pattern.selects(name));
        matches(&self.include) && !matches(&self.exclude)
    }

    /// Fails if a pattern has needed too much work for a name.
    pub fn check(&self) -> Result<(), Error> {
        self.include.iter().chain(&self.exclude).try_for_each(Pattern::check)
    }
}
