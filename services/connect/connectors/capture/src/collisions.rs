//! Tables and columns whose names become equal when they are adjusted for topics and fields.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use highwater_connect_api::{Error, Record, Result};

use crate::Common;

/// Finds the topics that several captured tables have.
#[derive(Default)]
pub(crate) struct SharedTopics {
    /// The qualified names of each topic's tables.
    tables: BTreeMap<String, Vec<String>>,
    shared: BTreeSet<String>,
}

impl SharedTopics {
    pub fn add(&mut self, common: &Common, namespace: &str, table: &str) {
        let topic = common.topic(&[&common.prefix, namespace, table]);
        let name = format!("{namespace}.{table}");
        let tables = self.tables.entry(topic.clone()).or_default();
        if !tables.contains(&name) {
            tables.push(name);
        }
        if tables.len() > 1 {
            self.shared.insert(topic);
        }
    }

    pub fn contains(&self, topic: &str) -> bool {
        self.shared.contains(topic)
    }

    /// The table of a topic that exactly one has.
    pub fn only_table(&self, topic: &str) -> Option<&str> {
        let [table] = &self.tables.get(topic)?[..] else { return None };
        Some(table)
    }

    /// Fails at a record for such a topic, unless the copies of all its tables `may_differ`.
    pub fn check(&self, records: &[Record], may_differ: impl Fn(&str) -> bool) -> Result<()> {
        for topic in &self.shared {
            let tables = &self.tables[topic];
            if tables.iter().all(|table| may_differ(table)) || !records.iter().any(|record| *record.topic == **topic) {
                continue;
            }

            let cause = format!("the tables {} share the topic {topic}, so their rows would mix", tables.join(", "));
            return Err(Error::config(cause).with_remedy(
                "Leave all but one to connectors with other prefixes, and run `highwater connect snapshot --repair` \
                 for it if it has records. To mix them, add them to repair.exclude.list.",
            ));
        }
        Ok(())
    }
}

impl Common {
    /// Fails if two columns of a table get the same field name.
    pub fn check_field_names<'a>(&self, table: impl Display, columns: impl Iterator<Item = &'a str>) -> Result<()> {
        let mut fields = BTreeMap::new();
        for column in columns {
            if let Some(other) = fields.insert(self.field_name(column), column) {
                let cause = format!("the columns {other} and {column} of {table} get the same field name");
                return Err(Error::config(cause).with_remedy("Exclude one, or set field.name.adjustment.mode=none."));
            }
        }
        Ok(())
    }
}
