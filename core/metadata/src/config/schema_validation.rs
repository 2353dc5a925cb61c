//! Which records of a topic must have a registered schema.

use highwater_keys::{Reader, Value};

pub(super) const KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub(super) const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub(super) const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
pub(super) const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
pub(super) const PAYLOAD_VALIDATION: &str = "schema.payload.validation";

/// Confluent's class names, in the order of [`SubjectNameStrategy`]'s variants.
pub(super) const STRATEGIES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// The subject under which the schema of a key or value must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    TopicName,
    /// The full name of the record or message.
    RecordName,
    /// `TOPIC-RECORDNAME`.
    TopicRecordName,
}

/// What a topic checks. At least one of `key` and `value` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaValidation {
    /// The strategy for keys, if they are checked.
    pub key: Option<SubjectNameStrategy>,
    /// The strategy for values, if they are checked.
    pub value: Option<SubjectNameStrategy>,
    /// Whether the payload must also be valid in its schema.
    pub checks_payload: bool,
}

impl SchemaValidation {
    pub(super) fn read(read: &Reader<impl Fn(&str) -> Option<Value>>) -> Option<Self> {
        use SubjectNameStrategy::{RecordName, TopicName, TopicRecordName};
        let strategy = |switch, name| {
            let name = read.boolean(switch).then(|| read.text(name))?;
            let position = STRATEGIES.iter().position(|known| *known == name).expect("it passed its check");
            Some([TopicName, RecordName, TopicRecordName][position])
        };
        let key = strategy(KEY_VALIDATION, KEY_STRATEGY);
        let value = strategy(VALUE_VALIDATION, VALUE_STRATEGY);
        key.or(value).map(|_| Self { key, value, checks_payload: read.boolean(PAYLOAD_VALIDATION) })
    }
}
