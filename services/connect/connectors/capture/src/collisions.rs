//! Tables and columns whose names become equal when they are adjusted for topics and fields.

use std::collections::BTreeMap;

use highwater_connect_api::{WarningKind, Warnings};

use crate::Common;

/// Starts the subjects of the warnings about a topic with several tables.
const SHARED_TOPIC: &str = "shared topic: ";

/// Whether [`Common::report_shared_topics`] has found several tables for a topic.
pub(crate) fn is_shared(topic: &str, warnings: &Warnings) -> bool {
    warnings.active().iter().any(|warning| warning.subject.strip_prefix(SHARED_TOPIC) == Some(topic))
}

impl Common {
    /// Updates the warnings about topics with several tables. `tables` has the namespace and name of each captured one.
    pub fn report_shared_topics<'a>(&self, tables: impl Iterator<Item = (&'a str, &'a str)>, warnings: &Warnings) {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (namespace, table) in tables {
            let topic = self.topic(&[&self.prefix, namespace, table]);
            topics.entry(topic).or_default().push(format!("{namespace}.{table}"));
        }
        topics.retain(|_, tables| tables.len() > 1);

        let still_holds = |subject: &str| subject.strip_prefix(SHARED_TOPIC).is_none_or(|own| topics.contains_key(own));
        warnings.retain(WarningKind::Other, still_holds);
        for (topic, tables) in &topics {
            let message = format!(
                "The tables {} share the topic {topic}, so rows with equal keys overwrite each other. Rename them, or \
                 capture them with connectors that have different prefixes.",
                tables.join(", ")
            );
            warnings.raise(WarningKind::Other, &format!("{SHARED_TOPIC}{topic}"), message);
        }
    }

    /// The first two columns that get the same field name.
    pub fn colliding_columns<'a>(&self, mut columns: impl Iterator<Item = &'a str>) -> Option<[&'a str; 2]> {
        let mut fields = BTreeMap::new();
        columns.find_map(|column| Some([fields.insert(self.field_name(column), column)?, column]))
    }
}
