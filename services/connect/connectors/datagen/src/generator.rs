//! Loads the configured schema, and generates its records.

use std::sync::Arc;

use highwater_connect_api::model::{Codec, Kind, Schema, Type, Value};
use highwater_connect_api::{Access, Config, Data, Error, Problem, Record, Result};
use highwater_connect_net::allowed_path;
use highwater_formats::connect::{Decoding, Options};
use highwater_formats::json::Json;
use highwater_formats::{ParsedSchema, SCHEMA_BYTES_MAX, SchemaType};
use highwater_text::{Comments, text_file};

use crate::random::Random;
use crate::rule::Rules;
use crate::{annotations, quickstarts};

/// UTF-16 takes twice the bytes, after its byte order mark. The parser checks the size of the text.
const FILE_BYTES_MAX: u64 = 2 * SCHEMA_BYTES_MAX as u64 + 2;
const SCHEMA_KEYS: [&str; 3] = ["quickstart", "schema.string", "schema.filename"];

pub(crate) struct Generator {
    rules: Rules,
    codec: Box<dyn Codec>,
    decoding: Decoding,
    key_field: Option<String>,
    key_schema: Arc<Schema>,
}

impl Generator {
    pub fn new(config: &Config, access: &Access) -> std::result::Result<Self, Problem> {
        let non_empty = |key| config.optional(key).filter(|value| !value.is_empty());
        let sources: Vec<_> = SCHEMA_KEYS.into_iter().filter_map(|key| Some((key, non_empty(key)?))).collect();
        let [(key, value)] = sources[..] else {
            return Err(Problem::new("quickstart", format_args!("set exactly one of {}", SCHEMA_KEYS.join(", "))));
        };

        let invalid = |error| Problem::new(key, error);
        let (text, default_key_field) = match key {
            "quickstart" => quickstarts::find(value).map(|found| (found.schema(), Some(found.key))).map_err(invalid)?,
            "schema.filename" => (read_schema(value, access).map_err(invalid)?, None),
            _ => (value.to_owned(), None),
        };

        let generator = Self::compile(&text).map_err(invalid)?;
        let Some(name) = non_empty("schema.keyfield").or(default_key_field) else { return Ok(generator) };
        generator.with_key(name).ok_or_else(|| Problem::new("schema.keyfield", "must be a field of the schema"))
    }

    pub fn record(&self, topic: &Arc<str>, random: &mut Random) -> Result<Record> {
        // Passing through Avro gives enums and unions the form that they have after the Avro converter.
        let mut payload = Vec::new();
        self.codec.encode(&self.rules.generate(random)?, &mut payload)?;
        let value = Data::new(self.decoding.schema(), self.decoding.decode(&payload)?);

        let key = self.key_field.as_ref().and_then(|name| value.field(name)).cloned().unwrap_or(Value::Null);
        Ok(Record::new(Arc::clone(topic), Data::new(&self.key_schema, key), value))
    }

    fn compile(text: &str) -> Result<Self> {
        let parsed = ParsedSchema::parse(SchemaType::Avro, text, &[]).map_err(Error::config)?;
        let codec = parsed.codec(&[])?;
        let json = Json::parse(&parsed.canonical()).map_err(Error::config)?;
        if json.get("fields").is_none() {
            return Err(Error::config("must be the schema of a record"));
        }

        Ok(Self {
            rules: annotations::compile(codec.schema(), &json)?,
            codec,
            decoding: Decoding::new(&parsed, &[], Options::default())?,
            key_field: None,
            key_schema: Schema::new(Type::optional(Kind::String)).into(),
        })
    }

    fn with_key(self, name: &str) -> Option<Self> {
        let schema = self.decoding.schema();
        let Kind::Struct(id) = schema.root().kind else { return None };
        let field = &schema[id].fields()[schema[id].position(name)?];
        let key_schema = schema.with_root(field.ty.clone()).into();
        Some(Self { key_field: Some(name.to_owned()), key_schema, ..self })
    }
}

fn read_schema(path: &str, access: &Access) -> Result<String> {
    let resolved = allowed_path(access, path)?;
    if !resolved.is_file() {
        return Err(Error::config(format_args!("{path} is not a regular file"))
            .with_remedy("Put the file on every worker, or use schema.string or quickstart."));
    }

    text_file::read(&resolved, FILE_BYTES_MAX, Comments::Slashes)
        .map_err(|error| Error::config(format_args!("cannot read {path}: {error}")))
}
