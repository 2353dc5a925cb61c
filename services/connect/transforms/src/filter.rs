//! `Filter`, and the predicates that decide which records it or any other transform gets.

use highwater_connect_api::{Description, Key, KeyType, Pattern, Plugin, Predicate, Record, Result, Transform};

use crate::keys::pattern;

pub(crate) const FILTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.Filter"],
        summary: "Drops the records that its predicate selects, and without a predicate all records.",
        keys: &[],
    },
    create: |_| Ok(Box::new(Filter)),
};

pub(crate) const HAS_HEADER_KEY: Plugin<dyn Predicate> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.predicates.HasHeaderKey"],
        summary: "Selects records that have a header of some name.",
        keys: &[Key::new("name", KeyType::String, "The name of the header.").required()],
    },
    create: |setup| Ok(Box::new(HasHeaderKey(setup.config.string("name").to_owned()))),
};

pub(crate) const RECORD_IS_TOMBSTONE: Plugin<dyn Predicate> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.predicates.RecordIsTombstone"],
        summary: "Selects records whose value is null.",
        keys: &[],
    },
    create: |_| Ok(Box::new(RecordIsTombstone)),
};

pub(crate) const TOPIC_NAME_MATCHES: Plugin<dyn Predicate> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.predicates.TopicNameMatches"],
        summary: "Selects records by their topic.",
        keys: &[Key::new("pattern", KeyType::String, "A regular expression that the whole name must match.").required()],
    },
    create: |setup| Ok(Box::new(TopicNameMatches(pattern(&setup.config, "pattern")?))),
};

struct Filter;

impl Transform for Filter {
    fn apply(&mut self, _record: Record) -> Result<Option<Record>> {
        Ok(None)
    }
}

struct HasHeaderKey(String);

impl Predicate for HasHeaderKey {
    fn test(&mut self, record: &Record) -> Result<bool> {
        Ok(record.headers.iter().any(|header| header.key == self.0))
    }
}

struct RecordIsTombstone;

impl Predicate for RecordIsTombstone {
    fn test(&mut self, record: &Record) -> Result<bool> {
        Ok(record.value.is_null())
    }
}

struct TopicNameMatches(Pattern);

impl Predicate for TopicNameMatches {
    fn test(&mut self, record: &Record) -> Result<bool> {
        self.0.matches(&record.topic)
    }
}
