//! The schemas of keys and values, given or generated, and the records that are made with them.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Struct, Type, Value};
use highwater_connect_api::{Config, Data, Error, Problem, Result};

use super::schema;
use super::settings::non_empty;
use super::values::Parser;

/// The keys that describe structs.
pub(super) struct Schemas {
    pub parser: Parser,
    /// The mapping of `value.schema`.
    pub given: Option<Mapping>,
    key: Option<Arc<Schema>>,
    key_fields: Vec<String>,
    key_name: String,
    value_name: String,
}

/// How the values of a struct become a record.
#[derive(Clone)]
pub(super) struct Mapping {
    pub value: Arc<Schema>,
    key: Arc<Schema>,
    /// For each field of the key, its position in the value.
    key_positions: Vec<usize>,
    timestamp_position: Option<usize>,
}

/// The parts of a record that come from a file's content.
pub(super) struct Entry {
    pub key: Data,
    pub value: Data,
    pub timestamp: Option<i64>,
}

impl Schemas {
    pub fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let parse =
            |key| non_empty(config, key).map(schema::parse).transpose().map_err(|error| Problem::new(key, error));
        let mut schemas = Self {
            parser: Parser::new(config)?,
            given: None,
            key: parse("key.schema")?.map(Arc::new),
            key_fields: config.list("schema.generation.key.fields").into_iter().map(str::to_owned).collect(),
            key_name: config.string("schema.generation.key.name").to_owned(),
            value_name: config.string("schema.generation.value.name").to_owned(),
        };

        let value = parse("value.schema")?;
        let timestamp_position = timestamp_position(config, value.as_ref().map_or(&[], schema::fields))?;
        if let Some(value) = value {
            let mapping = schemas.map(value).map_err(|error| Problem::new("key.schema", error))?;
            schemas.given = Some(Mapping { timestamp_position, ..mapping });
        } else if !config.boolean("schema.generation.enabled") {
            return Err(Problem::new("value.schema", "is required unless schema.generation.enabled is true"));
        }
        Ok(schemas)
    }

    /// The mapping with an optional string for each name.
    pub fn generate<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<Mapping> {
        let fields = names.map(|name| Field::new(name, Type::optional(Kind::String))).collect();
        self.map(schema::of_fields(SchemaBuilder::default(), &self.value_name, fields))
    }

    fn map(&self, value: Schema) -> Result<Mapping> {
        let fields = schema::fields(&value);
        let key = match &self.key {
            Some(key) => Arc::clone(key),
            None => {
                let copies = self.key_fields.iter().map(|name| Ok(fields[key_position(fields, name)?].clone()));
                schema::of_fields(SchemaBuilder::extending(&value), &self.key_name, copies.collect::<Result<_>>()?)
                    .into()
            }
        };

        let mut key_positions = Vec::new();
        for Field { name, ty } in schema::fields(&key) {
            let position = key_position(fields, name)?;
            let is_nested = matches!(ty.kind, Kind::Struct(_) | Kind::Array(_) | Kind::Map(..));
            if is_nested || ty.kind != fields[position].ty.kind {
                return Err(Error::config(format_args!(
                    "field {name} must have one scalar type in the key and the value"
                )));
            }
            key_positions.push(position);
        }
        Ok(Mapping { value: Arc::new(value), key, key_positions, timestamp_position: None })
    }
}

impl Mapping {
    pub fn fields(&self) -> &[Field] {
        schema::fields(&self.value)
    }

    pub fn definition(&self) -> &Struct {
        let Kind::Struct(id) = self.value.root().kind else { unreachable!("a value's schema is a struct") };
        &self.value[id]
    }

    /// The position of the value's field `name`.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.definition().position(name)
    }

    /// `values` has one value for each field.
    pub fn entry(&self, values: Vec<Value>) -> Entry {
        let key = self.key_positions.iter().map(|&position| values[position].clone()).collect();
        let timestamp = match self.timestamp_position.map(|position| &values[position]) {
            Some(Value::Timestamp(ms)) => Some(*ms),
            _ => None,
        };
        Entry {
            key: Data::new(&self.key, Value::Struct(key)),
            value: Data::new(&self.value, Value::Struct(values)),
            timestamp,
        }
    }
}

fn key_position(fields: &[Field], name: &str) -> Result<usize> {
    fields.iter().position(|field| field.name == name).ok_or_else(|| {
        Error::data(format_args!("the key's field {name} is not among the value's fields"))
            .with_remedy("Add it, or correct key.schema or schema.generation.key.fields.")
    })
}

fn timestamp_position(config: &Config, fields: &[Field]) -> std::result::Result<Option<usize>, Problem> {
    if config.string("timestamp.mode") != "FIELD" {
        return Ok(None);
    }
    let name = config.optional("timestamp.field").unwrap_or_default();
    let fits = |field: &Field| field.name == name && field.ty.kind == Kind::Timestamp && !field.ty.optional;
    match fields.iter().position(fits) {
        None => Err(Problem::new("timestamp.field", "must name a timestamp of value.schema that is not optional")),
        position => Ok(position),
    }
}
