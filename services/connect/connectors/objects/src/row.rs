//! The row that is stored for a record: its value, with the columns of `kafka.columns`.
//!
//! The key and the headers' values are text, so a row's schema depends on nothing but that of the value.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Config, Data, Error, Origin, Problem, Record, Result, SchemaCache};
use highwater_connect_converters::json::{DecimalFormat, Options, Writer};

/// The column of a value that is no struct.
const VALUE_COLUMN: &str = "value";
/// The name of a string that is JSON text.
pub(crate) const JSON_TYPE: &str = "io.debezium.data.Json";
/// For JSON within a column, whose reader does not have the scale of a decimal.
pub(crate) const EMBEDDED_JSON: Options =
    Options { decimal_format: DecimalFormat::Numeric, replaces_null_with_default: false };

const COLUMNS: [(&str, Column); 6] = [
    ("topic", Column::Topic),
    ("partition", Column::Partition),
    ("offset", Column::Offset),
    ("timestamp", Column::Timestamp),
    ("key", Column::Key),
    ("headers", Column::Headers),
];

#[derive(Clone, Copy)]
enum Column {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
}

/// What a format needs of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    Nothing,
    Schema,
    Struct,
}

/// Converts records to rows.
pub(crate) struct Rows {
    columns: Vec<(String, Column)>,
    needs: Needs,
    /// The row's schema for each value's.
    schemas: SchemaCache<Result<Arc<Schema>>>,
    /// Stand-ins for the schema of a value that has none, and of a tombstone.
    json: Arc<Schema>,
    tombstone: Arc<Schema>,
    writer: Writer,
}

impl Rows {
    pub(crate) fn new(config: &Config, needs: Needs) -> std::result::Result<Self, Problem> {
        let wanted = config.list("kafka.columns");
        if let Some(unknown) = wanted.iter().find(|name| !COLUMNS.iter().any(|(known, _)| known == *name)) {
            let known = COLUMNS.map(|(name, _)| name).join(", ");
            return Err(Problem::new("kafka.columns", format_args!("{unknown} is not one of: {known}")));
        }

        let prefix = config.string("kafka.columns.prefix");
        let columns = COLUMNS.into_iter().filter(|(name, _)| wanted.contains(name));
        let mut builder = SchemaBuilder::default();
        let tombstone = builder.declare("Tombstone");
        Ok(Self {
            columns: columns.map(|(name, column)| (format!("{prefix}{name}"), column)).collect(),
            needs,
            schemas: SchemaCache::default(),
            json: Arc::new(Schema::new(Type { name: Some(JSON_TYPE.to_owned()), ..Kind::String.into() })),
            tombstone: Arc::new(builder.finish(Kind::Struct(tombstone))),
            writer: Writer::new(EMBEDDED_JSON),
        })
    }

    pub(crate) fn has_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    pub(crate) fn row(&mut self, record: Record, origin: &Origin) -> Result<Data> {
        let columns = self.columns.iter().map(|(_, column)| column.value(&record, origin, &mut self.writer));
        let columns: Vec<_> = columns.collect::<Result<_>>()?;

        // A schema that allows any value counts as none.
        let mut data = record.value;
        data.schema.take_if(|schema| schema.root().kind == Kind::Any);
        if data.is_null() {
            data = Data::new(&self.tombstone, Value::Struct(Vec::new()));
        } else if data.schema.is_none() && self.needs != Needs::Nothing {
            data = Data::new(&self.json, Value::String(json_text(&data, &mut self.writer)?));
        }

        match data.schema {
            _ if columns.is_empty() && self.needs != Needs::Struct => Ok(data),
            None => self.extend_map(data.value, columns),
            Some(schema) => {
                let schema = self.schemas.entry(&schema, || extend_schema(&schema, &self.columns)).clone()?;
                let mut values = if let Value::Struct(values) = data.value { values } else { vec![data.value] };
                values.extend(columns);
                Ok(Data { schema: Some(schema), value: Value::Struct(values) })
            }
        }
    }

    fn extend_map(&self, value: Value, columns: Vec<Value>) -> Result<Data> {
        let name = |name: &str| Value::String(name.to_owned());
        let mut entries = if let Value::Map(entries) = value { entries } else { vec![(name(VALUE_COLUMN), value)] };
        for ((column, kind), mut value) in self.columns.iter().zip(columns) {
            if entries.iter().any(|(key, _)| matches!(key, Value::String(key) if key == column)) {
                return Err(clash(column));
            }

            // Without a schema there are no structs, and times are numbers.
            match (kind, &mut value) {
                (Column::Timestamp, Value::Timestamp(ms)) => value = Value::Int64(*ms),
                (Column::Headers, Value::Array(headers)) => {
                    for header in headers {
                        let Value::Struct(parts) = std::mem::replace(header, Value::Null) else { continue };
                        *header = Value::Map([name("key"), name("value")].into_iter().zip(parts).collect());
                    }
                }
                _ => {}
            }
            entries.push((name(column), value));
        }
        Ok(Data::schemaless(Value::Map(entries)))
    }
}

impl Column {
    fn ty(self, builder: &mut SchemaBuilder) -> Type {
        match self {
            Self::Topic => Kind::String.into(),
            Self::Partition => Kind::Int32.into(),
            Self::Offset => Kind::Int64.into(),
            Self::Timestamp => Type::optional(Kind::Timestamp),
            Self::Key => Type::optional(Kind::String),
            Self::Headers => {
                let header = builder.declare("highwater.KafkaHeader");
                let fields = vec![Field::new("key", Kind::String), Field::new("value", Type::optional(Kind::String))];
                builder.define(header, fields);
                Kind::Array(Box::new(Kind::Struct(header).into())).into()
            }
        }
    }

    fn value(self, record: &Record, origin: &Origin, writer: &mut Writer) -> Result<Value> {
        Ok(match self {
            Self::Topic => Value::String(origin.partition.topic.clone()),
            Self::Partition => Value::Int32(origin.partition.index.0),
            Self::Offset => Value::Int64(origin.offset),
            Self::Timestamp => record.timestamp.map_or(Value::Null, Value::Timestamp),
            Self::Key => text(&record.key, writer)?,
            Self::Headers => {
                let mut headers = Vec::with_capacity(record.headers.len());
                for header in &record.headers {
                    let key = Value::String(header.key.clone());
                    headers.push(Value::Struct(vec![key, text(&header.data, writer)?]));
                }
                Value::Array(headers)
            }
        })
    }
}

fn extend_schema(schema: &Arc<Schema>, columns: &[(String, Column)]) -> Result<Arc<Schema>> {
    let (name, mut fields) = match schema.root().kind {
        Kind::Struct(_) if columns.is_empty() => return Ok(Arc::clone(schema)),
        // The struct may contain itself, and then needs a name other than the row's.
        Kind::Struct(id) if schema[id].name().is_empty() => ("Row".to_owned(), schema[id].fields().to_vec()),
        Kind::Struct(id) => (format!("{}Row", schema[id].name()), schema[id].fields().to_vec()),
        _ => ("Row".to_owned(), vec![Field::new(VALUE_COLUMN, schema.root().clone())]),
    };

    let mut builder = SchemaBuilder::extending(schema);
    for (name, column) in columns {
        if fields.iter().any(|field| field.name == *name) {
            return Err(clash(name));
        }
        fields.push(Field::new(name, column.ty(&mut builder)));
    }

    let row = builder.declare(name);
    builder.define(row, fields);
    Ok(Arc::new(builder.finish(Kind::Struct(row))))
}

/// Null and strings as they are, bytes in Base64, and anything else as JSON.
fn text(data: &Data, writer: &mut Writer) -> Result<Value> {
    match &data.value {
        Value::Null | Value::String(_) => Ok(data.value.clone()),
        Value::Bytes(_) => Ok(Value::String(json_text(data, writer)?.trim_matches('"').to_owned())),
        _ => json_text(data, writer).map(Value::String),
    }
}

fn json_text(data: &Data, writer: &mut Writer) -> Result<String> {
    let mut json = Vec::new();
    writer.write(data, &mut json)?;
    Ok(String::from_utf8(json).expect("JSON is UTF-8"))
}

fn clash(name: &str) -> Error {
    Error::data(format_args!("the value already has a field {name}")).with_remedy("Change kafka.columns.prefix.")
}
