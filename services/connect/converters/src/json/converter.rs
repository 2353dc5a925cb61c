//! Kafka's `JsonConverter`: its configuration, and the choice between plain JSON and the envelope, an object with
//! `schema` and `payload`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connect_api::model::Schema;
use highwater_connect_api::{Data, Description, Error, HeaderConverter, Key, KeyType, Result, Setup};

use super::{DecimalFormat, Options, Reader, Writer, schema};
use crate::{DROP_UNKNOWN_FIELDS, Local};

const KEYS: &[Key] = &[
    Key::new("schemas.enable", KeyType::Boolean, "Whether every record is an object with its `schema` and `payload`.")
        .default("true"),
    Key::new(
        "schema.content",
        KeyType::String,
        "With `schemas.enable`, the schema of all records that a sink reads. They are then plain JSON.",
    ),
    Key::new(
        "decimal.format",
        KeyType::Choice(&["BASE64", "NUMERIC"]),
        "Whether a decimal is written as its unscaled bytes in Base64 or as a number. Both are read.",
    )
    .default("BASE64"),
    Key::new(
        "replace.null.with.default",
        KeyType::Boolean,
        "Whether a null is written and read as the default of its field, if there is one. Unless this is set, only \
         fields that are missing or required get their default.",
    ),
    DROP_UNKNOWN_FIELDS,
    Key::ignored("schemas.cache.size", "The cache of schemas has a fixed limit."),
];

/// The largest buffer that is kept from one record to the next.
const SCRATCH_BYTES_MAX: usize = 1 << 20;

pub(crate) struct JsonConverter {
    has_envelope: bool,
    /// `schema.content`. The inner `None` is the schema `null`.
    fixed_schema: Option<Option<Arc<Schema>>>,
    writer: Writer,
    reader: Reader,
    scratch: Vec<u8>,
}

impl Local for JsonConverter {
    const DESCRIPTION: Description = Description {
        classes: &["org.apache.kafka.connect.json.JsonConverter"],
        summary: "Converts to and from JSON, by default with the schema in every record.",
        keys: KEYS,
    };

    fn create(Setup { config, .. }: &Setup) -> Result<Self> {
        let is_numeric = config.string("decimal.format") == "NUMERIC";
        let keeps_nulls = config.optional("replace.null.with.default").is_none();
        let options = Options {
            decimal_format: if is_numeric { DecimalFormat::Numeric } else { DecimalFormat::Base64 },
            replaces_null_with_default: keeps_nulls || config.boolean("replace.null.with.default"),
        };
        let has_envelope = config.boolean("schemas.enable");
        let content = config.optional("schema.content").filter(|content| has_envelope && !content.is_empty());
        let fixed_schema =
            content.map(|text| schema::parse(text.as_bytes(), options)).transpose().map_err(|error| {
                Error::config(format_args!("schema.content: {error}"))
                    .with_remedy("Set it to what JsonConverter writes as a record's \"schema\".")
            })?;

        let mut writer = Writer::new(options);
        let mut reader = Reader::new(options);
        if keeps_nulls {
            writer = writer.keeping_nulls();
            reader = reader.keeping_nulls();
        }
        if config.boolean(DROP_UNKNOWN_FIELDS.name) {
            reader = reader.dropping_unknown_fields();
        }
        Ok(Self { has_envelope, fixed_schema, writer, reader, scratch: Vec::new() })
    }
}

impl HeaderConverter for JsonConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        if data.schema.is_none() && data.is_null() {
            return Ok(None);
        }
        self.scratch.clear();
        self.writer.write(data, &mut self.scratch)?;
        // One allocation of the exact size, into which the schema is copied once.
        let bytes = match self.has_envelope {
            true => [self.writer.envelope_head(data)?, &self.scratch, b"}"].concat(),
            false => self.scratch.clone(),
        };
        if self.scratch.capacity() > SCRATCH_BYTES_MAX {
            self.scratch = Vec::new();
        }
        Ok(Some(bytes.into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        let Some(bytes) = bytes else { return Ok(Data::NULL) };
        match &self.fixed_schema {
            Some(schema) => self.reader.read_payload(schema.as_ref(), bytes),
            None if self.has_envelope => self.reader.read_envelope(bytes),
            None => self.reader.read_payload(None, bytes),
        }
    }
}
