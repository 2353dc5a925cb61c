//! Decides which settings the copy of a topic gets.
//!
//! A topic *inherits* a key that is not set on it from its brokers.
//!
//! Invariant: without `use.defaults.from`, an inherited value never makes an existing copy keep fewer records.
//!
//! Deliberately absent: inheriting the keys for durability, encryption and tiering, which are the target's policy.

use std::collections::BTreeMap;

use highwater_connect_api::{Config, Pattern, Result};
use highwater_wire::describe_configs::DescribeConfigsResourceResult as Row;

use crate::naming::Filter;

/// The source of a key that is set on the topic itself.
pub(crate) const SET_ON_TOPIC: i8 = 1;
pub(crate) const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The keys that decide which records a topic accepts, and how it keeps them.
pub(crate) const INHERITED_KEYS: [&str; 12] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// The value of each key; `None` for the target's default.
pub(crate) type Settings = BTreeMap<String, Option<String>>;

/// Decides which of a topic's keys are copied.
#[derive(Debug)]
pub(crate) struct ConfigRules {
    exclude: Option<Pattern>,
    defaults: Defaults,
}

/// Which inherited values are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defaults {
    All,
    /// Those of [`INHERITED_KEYS`].
    Essential,
    None,
}

impl ConfigRules {
    pub fn new(config: &Config) -> Result<Self> {
        let defaults = match config.optional("use.defaults.from") {
            Some("source") => Defaults::All,
            Some("target") => Defaults::None,
            _ => Defaults::Essential,
        };
        Ok(Self { exclude: Filter::patterns(config, "config.properties.exclude")?, defaults })
    }

    /// The settings of a new copy.
    pub fn settings(&self, source: &[Row]) -> Settings {
        let copied = source.iter().filter(|row| self.copies(row));
        copied.map(|row| (row.name.clone(), row.value.clone())).collect()
    }

    /// The changes of an existing copy, apart from the [`inherited_changes`](Self::inherited_changes).
    pub fn changes(&self, source: &[Row], copy: &[Row]) -> Settings {
        let mut changes = Settings::new();
        for row in source.iter().filter(|row| !self.excludes(row) && !self.inherits(row)) {
            let wanted = row.value.as_ref().filter(|_| self.copies(row));
            let own = copy.iter().find(|own| own.name == row.name && own.config_source == SET_ON_TOPIC);
            if own.and_then(|own| own.value.as_ref()) != wanted {
                changes.insert(row.name.clone(), wanted.cloned());
            }
        }
        changes
    }

    /// The inherited values that an existing copy lacks, and can take without losing records.
    pub fn inherited_changes(&self, source: &[Row], copy: &[Row]) -> Settings {
        let mut changes = Settings::new();
        for (row, wanted, current) in differences(source, copy) {
            if self.inherits(row) && !keeps_less(&row.name, wanted, current) {
                changes.insert(row.name.clone(), row.value.clone());
            }
        }
        changes
    }

    /// Describes the harmful differences that remain after the changes in `applied`.
    pub fn hazards(&self, source: &[Row], copy: &[Row], applied: &Settings) -> Vec<String> {
        let mut hazards = Vec::new();
        for (row, wanted, current) in differences(source, copy).filter(|(row, ..)| !applied.contains_key(&row.name)) {
            let advice = if row.name == TIMESTAMP_TYPE {
                "Only CreateTime preserves copied timestamps. Set the source's value when the producers move."
            } else if self.copies(row) && keeps_less(&row.name, current, wanted) {
                "The copy may lose records that the source keeps. Set the source's value on it."
            } else {
                continue;
            };
            hazards.push(format!("{} is {wanted} in the source and {current} in the copy. {advice}", row.name));
        }
        hazards
    }

    /// Whether a new copy gets the source's value.
    pub fn copies(&self, row: &Row) -> bool {
        let is_wanted = self.defaults == Defaults::All || row.config_source == SET_ON_TOPIC;
        (is_wanted && !self.excludes(row)) || self.inherits(row)
    }

    /// Fails if `config.properties.exclude` has needed too much work for a key. No result may be used then.
    pub fn check(&self) -> Result<()> {
        self.exclude.as_ref().map_or(Ok(()), Pattern::check)
    }

    fn inherits(&self, row: &Row) -> bool {
        let is_essential = self.defaults == Defaults::Essential && INHERITED_KEYS.contains(&row.name.as_str());
        is_essential && row.config_source != SET_ON_TOPIC && !self.excludes(row)
    }

    fn excludes(&self, row: &Row) -> bool {
        row.read_only || row.is_sensitive || self.exclude.as_ref().is_some_and(|pattern| pattern.selects(&row.name))
    }
}

/// The keys that both topics have with different values: the source's row, its value, and the copy's value.
pub(crate) fn differences<'a>(source: &'a [Row], copy: &'a [Row]) -> impl Iterator<Item = (&'a Row, &'a str, &'a str)> {
    source.iter().filter_map(|row| {
        let wanted = row.value.as_deref()?;
        let current = value_of(copy, &row.name)?;
        (has_other_item(wanted, current) || has_other_item(current, wanted)).then_some((row, wanted, current))
    })
}

/// The effective value of a key.
pub(crate) fn value_of<'a>(rows: &'a [Row], key: &str) -> Option<&'a str> {
    rows.iter().find(|row| row.name == key)?.value.as_deref()
}

/// Whether a topic with `value` deletes or rejects records that it keeps with `other`.
pub(crate) fn keeps_less(key: &str, value: &str, other: &str) -> bool {
    // A negative limit is none.
    let limit = |text: &str| text.parse().unwrap_or(u64::MAX);
    match key {
        "cleanup.policy" => has_other_item(value, other),
        "retention.ms"
        | "retention.bytes"
        | "delete.retention.ms"
        | "min.compaction.lag.ms"
        | "max.compaction.lag.ms"
        | "max.message.bytes"
        | "message.timestamp.after.max.ms" => limit(value) < limit(other),
        _ => false,
    }
}

/// Whether a comma-separated list has an item that `other` lacks.
fn has_other_item(list: &str, other: &str) -> bool {
    list.split(',').map(str::trim).any(|item| !item.is_empty() && other.split(',').all(|known| known.trim() != item))
}
