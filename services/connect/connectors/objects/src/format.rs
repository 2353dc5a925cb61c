//! The formats of objects.
//!
//! A *shape* is the encoding plan for one schema. An Avro or Parquet object holds rows of one shape. JSON and raw bytes
//! have a single shape for all rows.
//!
//! A row is encoded when it arrives, so that a bad one can be rejected alone. An object is compressed when it is
//! complete, so that an open one holds no compressor.

mod avro;
mod parquet;

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use highwater_connect_api::model::{Schema, Value};
use highwater_connect_api::{Config, Data, Error, Problem, Result, SchemaCache};
use highwater_connect_converters::json::{DecimalFormat, Options, Writer};

use crate::keys::class;
use crate::row::Needs;
use crate::{names, unblock};

/// How many of the latest schemas a new one is compared with.
const SHAPES_MAX: usize = 256;
/// What an object takes besides its rows: its path and its place in the partition.
const OBJECT_BYTES: usize = 512;
/// A smaller object is finished sooner than another thread starts.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// `format.class` with its options.
pub(crate) struct Format {
    class: Class,
    extension: String,
    by_address: SchemaCache<Result<Shape>>,
    /// Equal schemas share their objects although they were created apart.
    latest: VecDeque<(Arc<Schema>, Shape)>,
    last_id: ShapeId,
}

enum Class {
    Json { writer: Writer, gzip: Option<Compression> },
    Raw { separator: Vec<u8>, gzip: Option<Compression> },
    Avro(avro::Codec),
    Parquet(::parquet::basic::Compression),
}

/// Rows with the same id can share an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShapeId(u64);

/// What a format derives from a schema.
#[derive(Clone)]
pub(crate) struct Shape {
    pub(crate) id: ShapeId,
    plan: Plan,
}

#[derive(Clone)]
enum Plan {
    Lines(Option<Compression>),
    Avro(Arc<avro::Plan>),
    Parquet(Arc<parquet::Plan>),
}

/// The rows of one object.
pub(crate) enum Buffer {
    Lines(Vec<u8>, Option<Compression>),
    Avro(avro::Blocks),
    Parquet(parquet::Columns),
}

impl Format {
    pub(crate) fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let level = u32::try_from(config.integer::<i64>("s3.compression.level"));
        let gzip =
            (config.string("s3.compression.type") == "gzip").then(|| level.map(Compression::new).unwrap_or_default());
        let suffix = if gzip.is_some() { ".gz" } else { "" };

        let (class, extension) = match class(config, "format.class") {
            "JsonFormat" => (Class::Json { writer: json_writer(config), gzip }, format!(".json{suffix}")),
            "ByteArrayFormat" => (Class::Raw { separator: separator(config), gzip }, raw_extension(config)? + suffix),
            "AvroFormat" => (Class::Avro(avro::Codec::named(config.string("avro.codec"))), ".avro".to_owned()),
            "ParquetFormat" => {
                let (codec, extension) = parquet::codec(config.string("parquet.codec"));
                (Class::Parquet(codec), extension.to_owned())
            }
            _ => {
                return Err(Problem::new(
                    "format.class",
                    "must be JsonFormat, AvroFormat, ParquetFormat or ByteArrayFormat",
                ));
            }
        };

        if matches!(class, Class::Raw { .. }) && !config.list("kafka.columns").is_empty() {
            return Err(Problem::new("kafka.columns", "cannot be added to raw bytes"));
        }
        Ok(Self { class, extension, by_address: SchemaCache::default(), latest: VecDeque::new(), last_id: ShapeId(0) })
    }

    pub(crate) fn extension(&self) -> &str {
        &self.extension
    }

    pub(crate) fn needs(&self) -> Needs {
        match self.class {
            Class::Json { .. } | Class::Raw { .. } => Needs::Nothing,
            Class::Avro(_) => Needs::Schema,
            Class::Parquet(_) => Needs::Struct,
        }
    }

    /// The shape of a row that has what the format [`needs`](Self::needs).
    pub(crate) fn shape(&mut self, row: &Data) -> Result<Shape> {
        if let Class::Json { gzip, .. } | Class::Raw { gzip, .. } = self.class {
            return Ok(Shape { id: ShapeId(0), plan: Plan::Lines(gzip) });
        }

        let schema = row.schema.as_ref().expect("the format needs a schema");
        let derive = || {
            if let Some((_, shape)) = self.latest.iter().find(|(known, _)| known == schema) {
                return Ok(shape.clone());
            }
            self.last_id.0 += 1;
            let shape = Shape { id: self.last_id, plan: self.class.plan(schema)? };
            self.latest.truncate(SHAPES_MAX - 1);
            self.latest.push_front((Arc::clone(schema), shape.clone()));
            Ok(shape)
        };
        self.by_address.entry(schema, derive).clone()
    }

    /// Adds a row to a buffer of its shape. An error leaves the buffer as it was.
    pub(crate) fn push(&mut self, row: &Data, buffer: &mut Buffer) -> Result<()> {
        match (buffer, &mut self.class) {
            (Buffer::Avro(blocks), _) => blocks.push(&row.value),
            (Buffer::Parquet(columns), _) => columns.push(&row.value),
            (Buffer::Lines(lines, _), Class::Json { writer, .. }) => {
                writer.write(row, lines)?;
                lines.push(b'\n');
                Ok(())
            }
            (Buffer::Lines(lines, _), Class::Raw { separator, .. }) => {
                lines.extend_from_slice(raw(&row.value)?);
                lines.extend_from_slice(separator);
                Ok(())
            }
            (Buffer::Lines(..), Class::Avro(_) | Class::Parquet(_)) => unreachable!("the buffer is of this format"),
        }
    }
}

impl Class {
    fn plan(&self, schema: &Arc<Schema>) -> Result<Plan> {
        Ok(match *self {
            Self::Json { gzip, .. } | Self::Raw { gzip, .. } => Plan::Lines(gzip),
            Self::Avro(codec) => Plan::Avro(Arc::new(avro::Plan::new(schema, codec)?)),
            Self::Parquet(codec) => Plan::Parquet(Arc::new(parquet::Plan::new(schema, codec)?)),
        })
    }
}

impl Shape {
    pub(crate) fn buffer(self) -> Buffer {
        match self.plan {
            Plan::Lines(gzip) => Buffer::Lines(Vec::new(), gzip),
            Plan::Avro(plan) => Buffer::Avro(avro::Blocks::new(plan)),
            Plan::Parquet(plan) => Buffer::Parquet(parquet::Columns::new(plan)),
        }
    }
}

impl Buffer {
    /// The memory that the buffer uses.
    pub(crate) fn bytes(&self) -> usize {
        let row_bytes = match self {
            Self::Lines(lines, _) => lines.len(),
            Self::Avro(blocks) => blocks.bytes(),
            Self::Parquet(columns) => columns.bytes(),
        };
        OBJECT_BYTES + row_bytes
    }

    /// The content of the object.
    pub(crate) async fn finish(self) -> Result<Bytes> {
        if self.bytes() <= INLINE_BYTES_MAX { self.encode() } else { unblock(|| self.encode()).await }
    }

    fn encode(self) -> Result<Bytes> {
        let content = match self {
            Self::Lines(lines, None) => Ok(lines),
            Self::Lines(lines, Some(level)) => {
                let mut encoder = GzEncoder::new(Vec::new(), level);
                encoder.write_all(&lines).and_then(|()| encoder.finish()).map_err(Error::failed)
            }
            Self::Avro(blocks) => blocks.finish().map_err(Error::failed),
            Self::Parquet(columns) => columns.finish().map_err(Error::failed),
        };
        content.map(Bytes::from)
    }
}

fn json_writer(config: &Config) -> Writer {
    let is_numeric = config.string("json.decimal.format") == "NUMERIC";
    let decimal_format = if is_numeric { DecimalFormat::Numeric } else { DecimalFormat::Base64 };
    Writer::new(Options { decimal_format, replaces_null_with_default: false })
}

fn separator(config: &Config) -> Vec<u8> {
    // It is mostly white space, which `Config` trims.
    let given = config.properties().get("format.bytearray.separator").map_or("\n", String::as_str);
    given.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t").into_bytes()
}

fn raw_extension(config: &Config) -> std::result::Result<String, Problem> {
    let extension = config.string("format.bytearray.extension");
    let name = format!("a{extension}");
    let needs_escapes = names::segment(&name) != name;
    // A digit would read as a part of the offset before it.
    let starts_with_digit = extension.starts_with(|first: char| first.is_ascii_digit());
    if extension.len() <= 20 && !needs_escapes && !starts_with_digit {
        return Ok(extension.to_owned());
    }
    Err(Problem::new("format.bytearray.extension", "must be a short extension, such as .txt"))
}

fn raw(value: &Value) -> Result<&[u8]> {
    match value {
        Value::Bytes(bytes) => Ok(bytes),
        Value::String(text) => Ok(text.as_bytes()),
        other => Err(Error::data(format_args!("ByteArrayFormat cannot write a value of type {}", other.kind_name()))
            .with_remedy("Set value.converter to ByteArrayConverter.")),
    }
}
