//! What a connector's configuration allows its repairs.

use highwater_connect_api::{Config, Object, Pattern, Problem};

use crate::{common, patterns};

const EXCLUDE_KEY: &str = "repair.exclude.list";

/// The keys that concern repairs.
pub struct Policy {
    config: Config,
    excluded: Vec<Pattern>,
}

/// What a table's records become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// One topic, whose copies mirror the table.
    Copy,
    /// One topic, which lacks some kinds of changes on purpose.
    Archive,
    /// Events, which consumers would handle twice.
    Outbox,
    /// Several topics, by their content or time.
    Scattered,
}

impl Policy {
    pub fn new(config: &Config) -> Result<Self, Problem> {
        Ok(Self { config: config.clone(), excluded: patterns(EXCLUDE_KEY, config.list(EXCLUDE_KEY))? })
    }

    pub fn excludes(&self, table: &str) -> bool {
        self.excluded.iter().any(|pattern| pattern.selects(table))
    }

    /// Whether the operator has asked to skip truncations, which the default does only for other products' sake.
    pub fn keeps_truncated_rows(&self) -> bool {
        self.config.is_set("skipped.operations") && self.skips("t")
    }

    pub fn usage(&self, table: &str) -> Usage {
        let topic = self.topic(table);
        let mut usage = if ["c", "u", "d"].iter().any(|op| self.skips(op)) { Usage::Archive } else { Usage::Copy };

        let aliases = self.property("transforms").unwrap_or_default().split(',');
        for prefix in aliases.map(|alias| format!("transforms.{}", alias.trim())) {
            let Some(class) = self.property(&format!("{prefix}.type")) else { continue };
            if self.passes_over(&prefix, &topic) {
                continue;
            }
            if class.ends_with("EventRouter") {
                return Usage::Outbox;
            }
            if class.ends_with("TimestampRouter") || self.property(&format!("{prefix}.route.by.field")).is_some() {
                usage = Usage::Scattered;
            }
        }
        usage
    }

    /// The topic of a qualified name, before any transform.
    pub fn topic(&self, table: &str) -> String {
        let (namespace, name) = split(table);
        common::topic(&self.config, &[self.config.string("topic.prefix"), namespace, name])
    }

    /// The fields of an envelope's `source` that name a table.
    pub fn source(&self, table: &str) -> Object {
        let (namespace, name) = split(table);
        let database = self.property("database.dbname").unwrap_or(namespace);
        let prefix = self.config.string("topic.prefix");
        let fields = [("name", prefix), ("db", database), ("schema", namespace), ("table", name)];
        fields.into_iter().map(|(field, value)| (field.to_owned(), value.into())).collect()
    }

    /// Whether the predicate of the transform with this prefix is certain to leave out a topic.
    fn passes_over(&self, prefix: &str, topic: &str) -> bool {
        let Some(alias) = self.property(&format!("{prefix}.predicate")) else { return false };
        let is_negated =
            self.property(&format!("{prefix}.negate")).is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let pattern = self.property(&format!("predicates.{alias}.pattern"));
        pattern.is_some_and(|pattern| Pattern::new(pattern).and_then(|own| own.matches(topic)) == Ok(is_negated))
    }

    pub fn skips(&self, operation: &str) -> bool {
        self.config.list("skipped.operations").iter().any(|skipped| skipped.eq_ignore_ascii_case(operation))
    }

    fn property(&self, key: &str) -> Option<&str> {
        self.config.properties().get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }
}

fn split(table: &str) -> (&str, &str) {
    table.split_once('.').unwrap_or(("", table))
}
