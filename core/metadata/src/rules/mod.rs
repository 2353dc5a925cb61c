//! The rules that an operator has set for topics: for all, or for those with a prefix.
//!
//! Of a rule about a single topic, the longest prefix that sets the key applies. A limit on a total applies at every
//! prefix that has one. The brokers' own topics are exempt.
//!
//! The controller rejects a change that makes a [`Violation`] worse, so a topic that is older than a rule keeps working.

mod violation;

use std::fmt;
use std::sync::Arc;

use highwater_keys::Value;
use highwater_regex::Regex;
use rpds::RedBlackTreeMapSync as Map;

pub use self::violation::{Footprint, Violation};
use crate::config::{Configs, SCHEMAS_TOPIC, rule_key};
use crate::is_internal;

/// The rules of all prefixes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rules {
    /// By key, and then by prefix. No inner map is empty.
    by_key: Map<&'static str, Map<Arc<str>, Rule>>,
}

/// One key's value for one prefix.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The prefix of the topics that it applies to; empty for all.
    pub prefix: Arc<str>,
    /// Its key.
    pub key: &'static str,
    /// Its value, as it was set.
    pub value: Arc<str>,
    demand: Demand,
}

/// The parsed value of a rule.
#[derive(Clone, Debug)]
enum Demand {
    /// `false`, or a limit of -1.
    Lifted,
    Required,
    Limit(u64),
    Pattern(Regex),
}

impl Rules {
    /// Whether no rule is set.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// All rules, by key and prefix.
    pub fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.by_key.values().flat_map(Map::values)
    }

    /// The rules of exactly this prefix.
    pub fn configs(&self, prefix: &str) -> Configs {
        let own = self.by_key.values().filter_map(|by_prefix| by_prefix.get(prefix));
        own.map(|rule| (rule.key.to_owned(), rule.value.to_string())).collect()
    }

    /// The longest retention that a topic may have, in milliseconds.
    pub fn retention_ms_max(&self, topic: &str) -> Option<u64> {
        self.governing("retention.ms.max", topic)?.limit()
    }

    /// Sets or deletes a rule. A key or a value that this version does not know sets none.
    pub(crate) fn set(&mut self, prefix: &str, key: &str, value: Option<&str>) {
        let Some(key) = rule_key(key) else { return };
        let demand = value.and_then(|value| Demand::of(key.parse(value).ok()?));

        let mut by_prefix = self.by_key.get(key.name).cloned().unwrap_or_default();
        match value.zip(demand) {
            Some((value, demand)) => {
                let rule = Rule { prefix: prefix.into(), key: key.name, value: value.into(), demand };
                by_prefix.insert_mut(Arc::clone(&rule.prefix), rule);
            }
            None => drop(by_prefix.remove_mut(prefix)),
        }

        if by_prefix.is_empty() {
            self.by_key.remove_mut(key.name);
        } else {
            self.by_key.insert_mut(key.name, by_prefix);
        }
    }

    /// The rules of a key whose prefixes a topic has, the longest first.
    fn covering<'a>(&'a self, key: &str, topic: &str) -> impl Iterator<Item = &'a Rule> {
        let by_prefix = self.by_key.get(key).filter(|_| !is_exempt(topic));
        by_prefix
            .into_iter()
            .flat_map(move |rules| (0..=topic.len()).rev().filter_map(|end| rules.get(topic.get(..end)?)))
    }

    /// The rule of a key that applies to a topic.
    fn governing(&self, key: &str, topic: &str) -> Option<&Rule> {
        self.covering(key, topic).next().filter(|rule| !matches!(rule.demand, Demand::Lifted))
    }
}

impl Rule {
    fn limit(&self) -> Option<u64> {
        if let Demand::Limit(limit) = self.demand { Some(limit) } else { None }
    }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Self) -> bool {
        (&self.prefix, self.key, &self.value) == (&other.prefix, other.key, &other.value)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prefix, key, value, .. } = self;
        match &**prefix {
            "" => write!(f, "{key}={value} for all topics"),
            prefix => write!(f, "{key}={value} for the prefix {prefix}"),
        }
    }
}

impl Demand {
    fn of(value: Value) -> Option<Self> {
        match value {
            Value::Boolean(true) => Some(Self::Required),
            Value::Boolean(false) => Some(Self::Lifted),
            Value::Integer(limit) => Some(u64::try_from(limit).map_or(Self::Lifted, Self::Limit)),
            Value::Text(pattern) => Regex::new(&pattern).ok().map(Self::Pattern),
            Value::Double(_) | Value::List(_) => None,
        }
    }
}

/// The brokers create these topics on first use, and raise their replication as the cluster grows.
fn is_exempt(topic: &str) -> bool {
    is_internal(topic) || topic == SCHEMAS_TOPIC
}
