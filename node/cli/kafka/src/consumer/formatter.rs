//! Formats a record by the properties of Kafka's `DefaultMessageFormatter`.

use bytes::Bytes;
use highwater_client::{Data, Message, SerdeError};

use crate::error::{self, usage};
use crate::flags::Arguments;
use crate::java;
use crate::settings::Settings;

const DESERIALIZER_PACKAGE: &str = "org.apache.kafka.common.serialization.";

type Deserializer = fn(&[u8]) -> Result<String, SerdeError>;

const DESERIALIZERS: &[(&str, Deserializer)] = &[
    ("StringDeserializer", |bytes| Ok(String::from_utf8_lossy(bytes).into_owned())),
    ("ShortDeserializer", |bytes| Ok(i16::decode(bytes)?.to_string())),
    ("IntegerDeserializer", |bytes| Ok(i32::decode(bytes)?.to_string())),
    ("LongDeserializer", |bytes| Ok(i64::decode(bytes)?.to_string())),
    ("FloatDeserializer", |bytes| f32::decode(bytes).map(java::float)),
    ("DoubleDeserializer", |bytes| f64::decode(bytes).map(java::double)),
];

/// The fields in their order, with the property that selects each.
const FIELDS: [(&str, Field); 8] = [
    ("print.timestamp", Field::Timestamp),
    ("print.partition", Field::Partition),
    ("print.offset", Field::Offset),
    ("print.delivery", Field::Absent("Delivery")),
    ("print.epoch", Field::Absent("Epoch")),
    ("print.headers", Field::Headers),
    ("print.key", Field::Key),
    ("print.value", Field::Value),
];

pub struct Formatter {
    fields: Vec<Field>,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Option<Deserializer>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    /// A field for which Kafka's console consumer never has a value either.
    Absent(&'static str),
    Headers,
    Key,
    Value,
}

impl Formatter {
    pub fn new(arguments: &Arguments) -> error::Result<Self> {
        let mut settings = Settings::read(arguments.value("formatter-config"))?;
        for (flag, key) in [("key-deserializer", "key.deserializer"), ("value-deserializer", "value.deserializer")] {
            if let Some(class) = arguments.value(flag) {
                settings.set(key, class);
            }
        }
        settings.set_pairs(&arguments.values("formatter-property"));

        let mut fields = Vec::new();
        for (key, field) in FIELDS {
            if settings.take_boolean(key, field == Field::Value) {
                fields.push(field);
            }
        }

        let formatter = Self {
            fields,
            field_separator: settings.take_or("key.separator", "\t"),
            line_separator: settings.take_or("line.separator", "\n"),
            headers_separator: settings.take_or("headers.separator", ","),
            null_literal: settings.take_or("null.literal", "null"),
            key_deserializer: take_deserializer(&mut settings, "key.deserializer")?,
            value_deserializer: take_deserializer(&mut settings, "value.deserializer")?,
            headers_deserializer: take_deserializer(&mut settings, "headers.deserializer")?,
        };
        settings.warn_of_unused("formatter");
        Ok(formatter)
    }

    pub fn prints_timestamps(&self) -> bool {
        self.fields.contains(&Field::Timestamp)
    }

    pub fn format(&self, message: &Message, timestamp_type: &str) -> Result<Vec<u8>, SerdeError> {
        let mut line = Vec::new();
        for (index, field) in self.fields.iter().enumerate() {
            line.extend(match field {
                Field::Timestamp => format!("{timestamp_type}:{}", message.timestamp).into_bytes(),
                Field::Partition => format!("Partition:{}", message.partition).into_bytes(),
                Field::Offset => format!("Offset:{}", message.offset).into_bytes(),
                Field::Absent(label) => format!("{label}:NOT_PRESENT").into_bytes(),
                Field::Headers => self.headers(message)?,
                Field::Key => self.deserialize(self.key_deserializer, &message.key)?,
                Field::Value => self.deserialize(self.value_deserializer, &message.value)?,
            });

            let is_last = index + 1 == self.fields.len();
            let separator = if is_last { &self.line_separator } else { &self.field_separator };
            line.extend_from_slice(separator.as_bytes());
        }
        Ok(line)
    }

    fn headers(&self, message: &Message) -> Result<Vec<u8>, SerdeError> {
        if message.headers.is_empty() {
            return Ok(b"NO_HEADERS".to_vec());
        }

        let mut pairs = Vec::new();
        for (key, value) in &message.headers {
            pairs.push([key.as_bytes(), b":", &self.deserialize(self.headers_deserializer, value)?].concat());
        }
        Ok(pairs.join(self.headers_separator.as_bytes()))
    }

    fn deserialize(&self, deserializer: Option<Deserializer>, bytes: &Option<Bytes>) -> Result<Vec<u8>, SerdeError> {
        match (bytes, deserializer) {
            (None, _) => Ok(self.null_literal.clone().into_bytes()),
            (Some(bytes), None) => Ok(bytes.to_vec()),
            (Some(bytes), Some(deserializer)) => deserializer(bytes).map(String::into_bytes),
        }
    }
}

fn take_deserializer(settings: &mut Settings, key: &str) -> error::Result<Option<Deserializer>> {
    let Some(class) = settings.take(key) else { return Ok(None) };
    match DESERIALIZERS.iter().find(|(name, _)| class.trim().strip_prefix(DESERIALIZER_PACKAGE) == Some(name)) {
        Some((_, deserializer)) => Ok(Some(*deserializer)),
        None => Err(usage(format!(
            "{key} supports only {DESERIALIZER_PACKAGE}{{{}}}; `highwater consume` decodes records with schemas",
            java::join(DESERIALIZERS.iter().map(|(name, _)| name), ", ")
        ))),
    }
}
