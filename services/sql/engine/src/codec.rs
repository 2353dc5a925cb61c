//! The formats: between the bytes of a key or a value and its columns.

mod model;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use highwater_formats::connect::{self, Decoding, Options};
use highwater_formats::delimited::DelimitedCodec;
use highwater_formats::framing::{Framed, SchemaRef, write_message_indexes};
use highwater_formats::model::{Codec as _, Schema};
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_serdes::{Data, SerdeError};
use highwater_sql_expr::Value;
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::is_null;
use highwater_sql_syntax::{Type, fail};

pub(crate) use self::model::columns_of;
use crate::Columns;
use crate::source::{Encoding, Format};

type Result<T> = std::result::Result<T, SerdeError>;

/// The most writers' schemas that one codec keeps.
const SCHEMAS_MAX: usize = 256;
const DEFAULT_SCHEMA_NAME: &str = "io.confluent.ksql.avro_schemas.KsqlDataSourceSchema";

/// A schema registry. An error is transient unless the schema does not exist, so no record is skipped for an outage.
#[expect(clippy::missing_errors_doc, reason = "see above")]
pub trait Registry: Send + Sync {
    /// The schema that a record names.
    fn schema(&self, schema: SchemaRef) -> Result<ParsedSchema>;
    /// The id of a subject's latest version.
    fn latest(&self, subject: &str) -> Result<Option<i32>>;
    /// Registers a schema, and returns its id.
    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32>;
}

pub(crate) struct Codec {
    format: Format,
    /// A struct of all columns, or the type of a single one that is not wrapped.
    written: Type,
    /// The same with only the columns in use.
    read: Type,
    is_wrapped: bool,
    /// The positions of the columns in use.
    used: Vec<usize>,
    subject: String,
    registry: Arc<dyn Registry>,
    delimited: Option<DelimitedCodec>,
    writer: OnceLock<Writer>,
    readers: Mutex<BTreeMap<WrittenWith, Arc<Decoding>>>,
}

/// The schema that a record names, and its Protobuf message.
type WrittenWith = (Option<SchemaRef>, Vec<usize>);

struct Writer {
    prefix: Vec<u8>,
    view: Schema,
    encoding: connect::Encoding,
}

impl Codec {
    pub fn new(
        format: &Format,
        columns: &Columns,
        used: Vec<usize>,
        subject: String,
        registry: &Arc<dyn Registry>,
    ) -> highwater_sql_syntax::Result<Self> {
        let is_message = matches!(format.encoding, Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::Delimited);
        let is_wrapped = columns.len() != 1 || is_message || format.wraps && format.encoding != Encoding::Kafka;
        let ty = |columns: Columns| {
            if is_wrapped { Type::Struct(columns) } else { columns.into_iter().next().map_or(Type::Null, |it| it.1) }
        };
        let written = ty(columns.clone());
        let mut delimited = None;
        match format.encoding {
            _ if columns.is_empty() => {}
            Encoding::None => fail!("the format NONE has no columns"),
            Encoding::Kafka if !is_native(&written) => {
                fail!(
                    "the format KAFKA takes one column of INT, BIGINT, DOUBLE, STRING or BYTES; use another, such as JSON"
                )
            }
            Encoding::Delimited => {
                let codec = DelimitedCodec::new(model::schema_of(&written, ""), format.delimiter);
                delimited = Some(codec.map_err(highwater_sql_syntax::Error::new)?);
            }
            Encoding::Kafka
            | Encoding::Json
            | Encoding::Avro
            | Encoding::Protobuf
            | Encoding::ProtobufNosr
            | Encoding::JsonSr => {}
        }
        let (read, registry) = (ty(used.iter().map(|at| columns[*at].clone()).collect()), Arc::clone(registry));
        let (writer, readers) = Default::default();
        Ok(Self {
            format: format.clone(),
            written,
            read,
            is_wrapped,
            used,
            subject,
            registry,
            delimited,
            writer,
            readers,
        })
    }

    /// The columns in use. A source that uses none takes any bytes.
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<Value>> {
        let value = match self.format.encoding {
            _ if self.used.is_empty() => return Ok(Vec::new()),
            Encoding::None => Value::Null,
            Encoding::Kafka => read_native(bytes, &self.read)?,
            Encoding::Json | Encoding::JsonSr => {
                let unframed = bytes.get(5..).filter(|_| bytes[0] == 0).unwrap_or(bytes);
                json::read(unframed, &self.read).map_err(SerdeError::new)?
            }
            Encoding::Delimited => {
                let codec = self.delimited.as_ref().expect("it has columns");
                model::read(codec.decode(bytes).map_err(SerdeError::new)?, codec.schema(), &self.read)?
            }
            Encoding::Avro | Encoding::Protobuf | Encoding::ProtobufNosr => {
                let (decoding, payload) = self.reader(bytes)?;
                model::read(decoding.decode(payload).map_err(SerdeError::new)?, decoding.schema(), &self.read)?
            }
        };
        Ok(match value {
            Value::Struct(columns) if self.is_wrapped => columns,
            value => vec![value; self.used.len()],
        })
    }

    /// The bytes of all columns, or null for a single NULL that is not wrapped.
    pub fn encode(&self, mut columns: Vec<Value>) -> Result<Option<Vec<u8>>> {
        let (value, mut out) =
            (if self.is_wrapped { Value::Struct(columns) } else { columns.swap_remove(0) }, Vec::with_capacity(64));
        match (self.format.encoding, &self.delimited) {
            _ if is_null(&value) => return Ok(None),
            (_, Some(codec)) => codec.encode(&value, &mut out).map_err(SerdeError::new)?,
            (Encoding::Kafka | Encoding::None | Encoding::Delimited, _) => write_native(&value, &mut out),
            (Encoding::Json, _) => json::write(&value, &self.written, Times::Numbers, &mut out),
            (Encoding::Avro | Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::JsonSr, _) => {
                let Writer { prefix, view, encoding } = self.writer()?;
                out.extend(prefix);
                encoding.encode(&model::write(value, &self.written, view)?, &mut out).map_err(SerdeError::new)?;
            }
        }
        Ok(Some(out))
    }

    /// Registers the schema that it writes, if it has one.
    pub fn register(&self) -> Result<()> {
        if self.format.encoding.language().is_some() && !self.used.is_empty() {
            self.writer().map(drop)
        } else {
            Ok(())
        }
    }

    fn writer(&self) -> Result<&Writer> {
        if let Some(writer) = self.writer.get() {
            return Ok(writer);
        }
        let (language, options) = (self.format.encoding.language(), Options::default());
        let (view, encoding, id) = match self.format.schema_id {
            Some(id) => {
                let target = self.registry.schema(SchemaRef::Id(id))?;
                let view = Schema::clone(Decoding::new(&target, &[0], options).map_err(SerdeError::new)?.schema());
                let encoding = connect::Encoding::with_target(&view, target, options).map_err(SerdeError::new)?;
                (view, encoding, Some(id))
            }
            None => {
                let view =
                    model::schema_of(&self.written, self.format.schema_name.as_deref().unwrap_or(DEFAULT_SCHEMA_NAME));
                let encoding = connect::Encoding::derive(language.unwrap_or(SchemaType::Protobuf), &view, options)
                    .map_err(SerdeError::new)?;
                let id = language.map(|_| self.registry.register(&self.subject, encoding.target())).transpose()?;
                (view, encoding, id)
            }
        };
        let mut prefix = Vec::new();
        id.into_iter().for_each(|id| SchemaRef::Id(id).write(&mut prefix));
        if language == Some(SchemaType::Protobuf) {
            write_message_indexes(&[0], &mut prefix);
        }
        Ok(self.writer.get_or_init(|| Writer { prefix, view, encoding }))
    }

    fn reader<'a>(&self, bytes: &'a [u8]) -> Result<(Arc<Decoding>, &'a [u8])> {
        let (key, payload) = match self.format.encoding.language() {
            Some(language) => {
                let framed = Framed::with_header(None, bytes).map_err(SerdeError::new)?;
                framed
                    .payload(language)
                    .map(|(indexes, payload)| ((Some(framed.schema), indexes), payload))
                    .map_err(SerdeError::new)?
            }
            None => ((None, vec![0]), bytes),
        };
        let mut readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = readers.get(&key) {
            return Ok((Arc::clone(known), payload));
        }
        let schema = match key.0 {
            Some(schema) => self.registry.schema(schema)?,
            None => self.writer()?.encoding.target().clone(),
        };
        if readers.len() == SCHEMAS_MAX {
            readers.clear();
        }
        let decoding = Arc::new(Decoding::new(&schema, &key.1, Options::default()).map_err(SerdeError::new)?);
        readers.insert(key, Arc::clone(&decoding));
        Ok((decoding, payload))
    }
}

/// Whether Java has a serializer for it.
pub(crate) fn is_native(ty: &Type) -> bool {
    matches!(ty, Type::Int | Type::BigInt | Type::Double | Type::String | Type::Bytes)
}

pub(crate) fn read_native(bytes: &[u8], ty: &Type) -> Result<Value> {
    match ty {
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
        Value::Float64(number) => out.extend((number + 0.0).to_be_bytes()),
        Value::String(text) => out.extend(text.as_bytes()),
        Value::Bytes(bytes) => out.extend(bytes),
        _ => {}
    }
}
