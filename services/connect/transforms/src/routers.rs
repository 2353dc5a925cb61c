//! `RegexRouter` and `TimestampRouter`, which change the topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_calendar_zoned::{DateFormat, Purpose};
use highwater_connect_api::{
    Config, Description, Error, Key, KeyType, Pattern, Plugin, Record, Result, Setup, Transform,
};

use crate::keys::{date_format, pattern, possibly_empty};

/// The most topics whose new names are cached.
const TOPICS_MAX: usize = 4096;
/// The longest name of a topic. A longer text, which an outbox table can hold, is not cached.
const TOPIC_BYTES_MAX: usize = 249;

pub(crate) const REGEX_ROUTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.RegexRouter"],
        summary: "Changes the topics that match a regular expression.",
        keys: &[
            Key::new("regex", KeyType::String, "A regular expression that the whole topic must match.").required(),
            Key::new(
                "replacement",
                KeyType::String,
                "The new topic, in which `$1` or `${name}` stands for a group. It must be set.",
            ),
        ],
    },
    create: |setup| Ok(Box::new(Renamer::new(&setup.config, "regex", "replacement")?)),
};

pub(crate) const TIMESTAMP_ROUTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.TimestampRouter"],
        summary: "Puts the record's timestamp into its topic.",
        keys: &[
            Key::new(
                "topic.format",
                KeyType::String,
                "The new topic, with the placeholders `${topic}` and `${timestamp}`.",
            )
            .default("${topic}-${timestamp}"),
            Key::new("timestamp.format", KeyType::String, "A pattern of Java's SimpleDateFormat, in UTC.")
                .default("yyyyMMdd"),
        ],
    },
    create: TimestampRouter::create,
};

/// Replaces the names that match a pattern, and remembers the results.
pub(crate) struct Renamer {
    pattern: Pattern,
    replacement: String,
    known: BTreeMap<String, Option<Arc<str>>>,
}

impl Renamer {
    pub fn new(config: &Config, pattern_key: &str, replacement_key: &str) -> Result<Self> {
        let replacement = possibly_empty(config, replacement_key)?.to_owned();
        let pattern = pattern(config, pattern_key)?;
        pattern.check_groups_of(&replacement).map_err(|error| error.about(replacement_key))?;
        Ok(Self { pattern, replacement, known: BTreeMap::new() })
    }

    /// The new name, if the whole of `name` matches.
    pub fn rename(&mut self, name: &str) -> Result<Option<Arc<str>>> {
        if let Some(known) = self.known.get(name) {
            return Ok(known.clone());
        }

        let renamed = if self.pattern.matches(name)? {
            Some(Arc::from(self.pattern.replace_first(name, &self.replacement)?))
        } else {
            None
        };

        if self.known.len() >= TOPICS_MAX {
            self.known.clear();
        }
        if name.len() <= TOPIC_BYTES_MAX {
            self.known.insert(name.to_owned(), renamed.clone());
        }
        Ok(renamed)
    }
}

impl Transform for Renamer {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if let Some(topic) = self.rename(&record.topic)? {
            record.topic = topic;
        }
        Ok(Some(record))
    }
}

struct TimestampRouter {
    topic_format: String,
    timestamp_format: DateFormat,
}

impl TimestampRouter {
    fn create(Setup { config, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let timestamp_format = date_format(config, "timestamp.format", Purpose::Print)?;
        Ok(Box::new(Self { topic_format: config.string("topic.format").to_owned(), timestamp_format }))
    }
}

impl Transform for TimestampRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let timestamp = record.timestamp.ok_or_else(|| Error::data("the record has no timestamp"))?;
        let topic = self.topic_format.replace("${topic}", &record.topic);
        let time = self.timestamp_format.format(timestamp).map_err(Error::data)?;
        record.topic = topic.replace("${timestamp}", &time).into();
        Ok(Some(record))
    }

    fn scatters_rows(&self) -> bool {
        true
    }
}
