//! Metadata and rule sets, which Confluent calls a data contract. The registry stores them; clients act on them.
//!
//! The *digest* is the MD5 hash of a schema with its metadata and rules, which is the schema's default GUID.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

/// Tags and properties of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    /// Tags, by the path of a field.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// Arbitrary properties.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    /// The names of the properties that clients must not log.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub sensitive: BTreeSet<String>,
}

impl Metadata {
    /// Adds the entries of `other`, which take precedence.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.extend(other.sensitive);
        self
    }

    /// What goes into the digest, in order.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        let tags = self.tags.iter().flat_map(|(path, tags)| std::iter::once(path).chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        tags.chain(properties).chain(&self.sensitive).map(String::as_str)
    }
}

/// The rules of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    /// Transformations between versions.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub migration_rules: Vec<Rule>,
    /// Conditions and transformations on values.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub domain_rules: Vec<Rule>,
    /// Transformations on the serialized payload.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub encoding_rules: Vec<Rule>,
    /// Where the rules run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enable_at: Option<String>,
}

impl RuleSet {
    /// All rules.
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }

    /// Appends the rules of `other`, which replace those of the same name.
    pub(crate) fn merge(self, other: Self) -> Self {
        let merge = |mut rules: Vec<Rule>, others: Vec<Rule>| {
            let replaced: BTreeSet<_> = others.iter().map(|rule| &rule.name).collect();
            rules.retain(|rule| !replaced.contains(&rule.name));
            rules.extend(others);
            rules
        };
        Self {
            migration_rules: merge(self.migration_rules, other.migration_rules),
            domain_rules: merge(self.domain_rules, other.domain_rules),
            encoding_rules: merge(self.encoding_rules, other.encoding_rules),
            enable_at: other.enable_at.or(self.enable_at),
        }
    }

    /// What goes into the digest, in order.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        self.rules().flat_map(Rule::texts)
    }
}

/// One rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rule {
    /// Its name, unique in its list.
    #[serde(deserialize_with = "or_default")]
    pub name: String,
    /// A description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doc: Option<String>,
    /// `CONDITION` or `TRANSFORM`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// When it runs, such as `WRITE` or `UPGRADE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// What runs it, such as `CEL`.
    #[serde(rename = "type", deserialize_with = "or_default")]
    pub executor: String,
    /// The tags of the fields that it applies to.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub tags: BTreeSet<String>,
    /// Parameters of the executor.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub params: BTreeMap<String, String>,
    /// The expression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expr: Option<String>,
    /// The action after success.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_success: Option<String>,
    /// The action after failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<String>,
    /// Whether clients skip it.
    #[serde(deserialize_with = "or_default")]
    pub disabled: bool,
}

impl Rule {
    fn texts(&self) -> impl Iterator<Item = &str> {
        let head = [Some(&self.name), self.doc.as_ref(), self.kind.as_ref(), self.mode.as_ref(), Some(&self.executor)];
        let params = self.params.iter().flat_map(|(name, value)| [name, value]);
        let tail = [&self.expr, &self.on_success, &self.on_failure].into_iter().flatten();
        let texts = head.into_iter().flatten().chain(&self.tags).chain(params).chain(tail);
        texts.map(String::as_str).chain(self.disabled.then_some("\u{1}"))
    }
}

/// Java and Go write `null` for an empty collection.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
