//! The formats: between the bytes of a key or a value and its columns.
//!
//! Columns are *wrapped* if they are the fields of a record, and not one bare value. They are *inferred* if they come
//! from a sample of an undeclared topic. *Native* bytes are those of Java's serializers, as in the format KAFKA.

mod coverage;
pub(crate) mod debezium;
mod envelope;
mod model;
mod schemas;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_formats::avro::FieldAliases;
use highwater_formats::delimited::DelimitedCodec;
use highwater_formats::model::Codec as _;
use highwater_serdes::{Data, SerdeError};
use highwater_sql_expr::Value;
use highwater_sql_expr::json::{self, FlatReader, ObjectWriter, Times, Typed};
use highwater_sql_expr::logical::ConnectSchema;
use highwater_sql_expr::value::is_null;
use highwater_sql_syntax::{Error, Type, fail};
use serde::de::IgnoredAny;

pub(crate) use self::coverage::{Coverage, has_struct};
pub(crate) use self::envelope::schema_of_envelope;
use self::envelope::{Envelopes, may_be_envelope};
pub(crate) use self::model::columns_of;
pub use self::schemas::Registry;
use self::schemas::Schemas;
use self::values::Conversion;
use crate::source::{Encoding, Format, Part};
use crate::{Columns, Source};

type Result<T> = std::result::Result<T, SerdeError>;

/// The key of a table's row for NULL, in the format KAFKA and inside a query. It is neither UTF-8 nor as long as a
/// number. A compacted topic takes no record without a key.
pub(crate) const NULL_KEY: &[u8] = b"\xffNULL";
/// The magic byte and the id before a payload with a registered schema.
const FRAME_BYTES: usize = 5;
/// The first capacity for an encoded column, so that few records need more.
const COLUMN_BYTES: usize = 48;

/// Reads and writes the keys or the values of a source.
pub(crate) struct Codec {
    encoding: Encoding,
    /// A struct of all columns, or the type of a single one that is not wrapped.
    written: Type,
    /// The type to decode: `written` with only the columns in use, followed by those that differ from one of them only
    /// in case.
    read: Type,
    /// The number of columns in use.
    width: usize,
    is_wrapped: bool,
    is_inferred: bool,
    coverage: Coverage,
    delimited: Option<DelimitedCodec>,
    schemas: Schemas,
    envelopes: Envelopes,
    /// The fast paths for wrapped JSON.
    flat_reader: Option<FlatReader>,
    object_writer: Option<ObjectWriter>,
}

impl Codec {
    /// `used` has the positions of the columns to read. Without it, all are read.
    pub fn new(
        source: &Source,
        part: Part,
        used: Option<&[usize]>,
        registry: &Arc<dyn Registry>,
    ) -> crate::Result<Self> {
        let format = source.format(part);
        let columns = format.inferred.clone().unwrap_or_else(|| source.columns_in(&part.role()));

        let is_wrapped = format.is_wrapped(columns.len());
        let written = if is_wrapped { Type::Struct(columns.clone()) } else { columns[0].1.clone() };
        let read = match used {
            Some(used) if is_wrapped => Type::Struct(columns_to_read(&columns, used)),
            Some(_) | None => written.clone(),
        };

        let delimited = if columns.is_empty() { Ok(None) } else { check_format(format, &written) };
        let about = |error| Error::new(format_args!("the {} of {}: {error}", part.name(), source.name));
        let is_json_object = is_wrapped && format.encoding == Encoding::Json;
        let width = used.map_or(columns.len(), <[usize]>::len);

        // An enclosing query may use only some of the columns of `*`.
        let coverage = if width < columns.len() { format.coverage.min(Coverage::Structs) } else { format.coverage };
        let mut flat_reader = FlatReader::new(&read, format.inferred.is_some()).filter(|_| is_json_object);
        if coverage == Coverage::Records {
            flat_reader = flat_reader.map(FlatReader::declining_others);
        }

        Ok(Self {
            encoding: format.encoding,
            width,
            coverage,
            is_wrapped,
            is_inferred: format.inferred.is_some(),
            delimited: delimited.map_err(about)?,
            schemas: Schemas::new(format, &written, &read, source.subject(part), registry),
            envelopes: Envelopes::default(),
            flat_reader,
            object_writer: is_json_object.then(|| ObjectWriter::new(&columns)),
            written,
            read,
        })
    }

    /// The columns in use. A source that uses none takes any bytes.
    #[inline(always)]
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<Value>> {
        if self.width == 0 {
            return Ok(Vec::new());
        }
        if let Some(reader) = self.flat_reader_for(bytes)
            && let Some(columns) = reader.read(bytes)
        {
            return Ok(columns);
        }

        Ok(match self.decode_value(bytes)? {
            Value::Struct(mut columns) if self.is_wrapped => {
                columns.truncate(self.width);
                columns
            }
            value => vec![value; self.width],
        })
    }

    /// The fast path, if it may be tried on these bytes.
    #[inline]
    pub fn flat_reader_for(&self, bytes: &[u8]) -> Option<&FlatReader> {
        self.flat_reader.as_ref().filter(|_| !may_be_envelope(bytes))
    }

    /// Fails unless a record has exactly the fields of its columns. Other bytes are left to [`decode`](Self::decode).
    pub fn check_fields(&self, bytes: &[u8]) -> Result<()> {
        let (Type::Struct(columns), Some(fields)) = (&self.written, self.field_names(bytes)) else { return Ok(()) };
        let has_column = |field: &String| columns.iter().any(|(name, _)| name.eq_ignore_ascii_case(field));
        if fields.len() == columns.len() && fields.iter().all(has_column) {
            return Ok(());
        }
        Err(SerdeError::new(format!(
            "it has the fields ({:.200}): declare exactly these as PRIMARY KEY. If the key has changed, also run \
             `highwater connect snapshot --repair`, and skip the older events",
            fields.join(", ")
        )))
    }

    fn field_names(&self, bytes: &[u8]) -> Option<Vec<String>> {
        match self.encoding {
            Encoding::Json if let Some(envelope) = self.envelope_schema(bytes) => {
                let fields = &envelope.fields.first()?.fields;
                (!fields.is_empty()).then(|| fields.iter().map(|schema| schema.field.clone()).collect())
            }
            Encoding::Json | Encoding::JsonSr => {
                let object: BTreeMap<String, IgnoredAny> = serde_json::from_slice(unframed(bytes)).ok()?;
                Some(object.into_keys().collect())
            }
            Encoding::Avro | Encoding::Protobuf => self.schemas.field_names(bytes),
            Encoding::Kafka
            | Encoding::Delimited
            | Encoding::None
            | Encoding::ProtobufNosr
            | Encoding::DebeziumJson
            | Encoding::DebeziumAvro => None,
        }
    }

    /// Whether a record says what its numbers count.
    pub fn has_schema(&self, bytes: &[u8]) -> bool {
        self.encoding.language().is_some() || may_be_envelope(bytes)
    }

    /// For JSON with Connect's schema: a struct whose only field is the payload.
    fn envelope_schema(&self, bytes: &[u8]) -> Option<Arc<ConnectSchema>> {
        if self.encoding == Encoding::Json { self.envelopes.whole_schema(unframed(bytes)) } else { None }
    }

    /// Whether bytes that [`decode`](Self::decode) rejects are well-formed, and only do not fit inferred columns.
    pub fn is_refuted_by(&self, bytes: &[u8]) -> bool {
        self.is_inferred
            && match self.encoding {
                Encoding::Json | Encoding::JsonSr | Encoding::DebeziumJson => {
                    json::read(unframed(bytes), &Type::Struct(Vec::new())).is_ok()
                }
                Encoding::Avro | Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::DebeziumAvro => {
                    self.schemas.is_well_formed(bytes)
                }
                Encoding::Kafka | Encoding::Delimited | Encoding::None => true,
            }
    }

    /// The bytes of all columns, or null for a single NULL that is not wrapped.
    pub fn encode(&self, mut columns: Vec<Value>) -> Result<Option<Vec<u8>>> {
        let mut out = Vec::with_capacity(COLUMN_BYTES * columns.len());
        if let Some(writer) = &self.object_writer {
            writer.write(&columns, &mut out);
            return Ok(Some(out));
        }

        let value = if self.is_wrapped { Value::Struct(columns) } else { columns.swap_remove(0) };
        if is_null(&value) {
            return Ok(None);
        }

        match (self.encoding, &self.delimited) {
            (_, Some(codec)) => codec.encode(&value, &mut out).map_err(SerdeError::new)?,
            (Encoding::Kafka | Encoding::None | Encoding::Delimited, None) => write_native(&value, &mut out),
            (Encoding::DebeziumJson | Encoding::DebeziumAvro, None) => {
                return Err(SerdeError::new("Debezium's formats can only be read"));
            }
            (Encoding::Json, None) => json::write(&value, &self.written, Times::Numbers, &mut out),
            (Encoding::Avro | Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::JsonSr, None) => {
                self.schemas.encode(value, &mut out)?;
            }
        }
        Ok(Some(out))
    }

    /// The bytes of a table's key that has a NULL. It fails if they would be read as another key.
    pub fn encode_key_with_null(&self, parts: Vec<Value>) -> Result<Vec<u8>> {
        let bytes = match (self.encode(parts.clone())?, self.encoding) {
            (Some(bytes), _) => bytes,
            (None, Encoding::Json) => b"null".to_vec(),
            (None, Encoding::Avro | Encoding::JsonSr) => self.schemas.encode_null()?,
            (None, _) => NULL_KEY.to_vec(),
        };

        let has_same_nulls = self.decode(&bytes)?.iter().map(is_null).eq(parts.iter().map(is_null));
        if !has_same_nulls {
            return Err(SerdeError::new(format!(
                "{} cannot express NULL in this key; use KEY_FORMAT='JSON', or COALESCE in GROUP BY",
                self.encoding.name()
            )));
        }
        Ok(bytes)
    }

    /// Whether a key whose columns are all NULL says so. JSON may also have only fields of other names.
    pub fn spells_null(&self, bytes: &[u8]) -> bool {
        let Some(writer) = &self.object_writer else { return true };
        let mut expected = Vec::new();
        writer.write(&vec![Value::Null; self.width], &mut expected);
        bytes.eq_ignore_ascii_case(&expected)
    }

    /// Registers the schema that it writes, if it has one.
    pub fn register(&self) -> Result<()> {
        if self.encoding.language().is_some() && self.width > 0 { self.schemas.register() } else { Ok(()) }
    }

    #[inline(never)]
    fn decode_value(&self, bytes: &[u8]) -> Result<Value> {
        let typed = Typed { ty: &self.read, schema: None, is_exact: self.is_inferred };
        match self.encoding {
            Encoding::None => Ok(Value::Null),
            Encoding::Kafka if self.is_inferred && self.read == Type::String => {
                str::from_utf8(bytes).map(|text| Value::String(text.to_owned())).map_err(SerdeError::new)
            }
            Encoding::Kafka => read_native(bytes, &self.read),
            Encoding::Json if let Some(name) = self.coverage.missed_field(unframed(bytes), &self.read) => {
                Err(SerdeError::new(format!("the field {name:.60} has no column")))
            }
            Encoding::Json | Encoding::DebeziumJson => {
                self.envelopes.read(unframed(bytes), typed, &self.written).map_err(SerdeError::new)
            }
            Encoding::JsonSr => {
                let schema = self.schemas.logical_types(bytes)?;
                Typed { schema: schema.as_deref(), ..typed }.read(unframed(bytes)).map_err(SerdeError::new)
            }
            Encoding::Delimited => {
                let codec = self.delimited.as_ref().expect("it has columns");
                let value = codec.decode(bytes).map_err(SerdeError::new)?;
                let former_names = &FieldAliases::new();
                Conversion { writer: codec.schema(), reader: None, former_names, is_exact: false, dropped_fields: &[] }
                    .read(value, &self.read)
            }
            Encoding::Avro | Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::DebeziumAvro => {
                self.schemas.decode(bytes)
            }
        }
    }
}

/// Fails if a format cannot have a type. Returns the codec of DELIMITED, which makes that check itself.
fn check_format(format: &Format, ty: &Type) -> crate::Result<Option<DelimitedCodec>> {
    match format.encoding {
        Encoding::None => fail!("the format NONE has no columns"),
        Encoding::Kafka if !is_native(ty) => {
            fail!(
                "the format KAFKA takes one column of INT, BIGINT, DOUBLE, STRING or BYTES; use another, such as JSON"
            )
        }
        Encoding::Delimited => {
            DelimitedCodec::new(model::schema_of(ty, ""), format.delimiter).map(Some).map_err(Error::new)
        }
        Encoding::Kafka
        | Encoding::Json
        | Encoding::Avro
        | Encoding::Protobuf
        | Encoding::ProtobufNosr
        | Encoding::JsonSr
        | Encoding::DebeziumJson
        | Encoding::DebeziumAvro => Ok(None),
    }
}

/// Fields match in any case. So a column is read with those that differ only in case, or it would get their values.
fn columns_to_read(columns: &Columns, used: &[usize]) -> Columns {
    let mut read: Columns = used.iter().map(|at| columns[*at].clone()).collect();
    let names: Vec<_> = read.iter().map(|(name, _)| name.to_uppercase()).collect();
    for (at, column) in columns.iter().enumerate() {
        if !used.contains(&at) && names.contains(&column.0.to_uppercase()) {
            read.push(column.clone());
        }
    }
    read
}

/// JSON without the id of a schema before it.
fn unframed(bytes: &[u8]) -> &[u8] {
    bytes.get(FRAME_BYTES..).filter(|_| bytes[0] == 0).unwrap_or(bytes)
}

/// Whether Java has a serializer for it.
pub(crate) fn is_native(ty: &Type) -> bool {
    matches!(ty, Type::Int | Type::BigInt | Type::Double | Type::String | Type::Bytes)
}

pub(crate) fn read_native(bytes: &[u8], ty: &Type) -> Result<Value> {
    match ty {
        _ if bytes == NULL_KEY && *ty != Type::Bytes => Ok(Value::Null),
        Type::Int => i32::decode(bytes).map(Value::Int32),
        Type::BigInt => i64::decode(bytes).map(Value::Int64),
        Type::Double => f64::decode(bytes).map(Value::Float64),
        Type::String => Ok(Value::String(String::from_utf8_lossy(bytes).into_owned())),
        _ => Ok(Value::Bytes(bytes.to_vec().into())),
    }
}

pub(crate) fn write_native(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Int32(number) => out.extend(number.to_be_bytes()),
        Value::Int64(number) => out.extend(number.to_be_bytes()),
        Value::Float64(number) => out.extend(number.to_be_bytes()),
        Value::String(text) => out.extend(text.as_bytes()),
        Value::Bytes(bytes) => out.extend(bytes),
        _ => {}
    }
}
