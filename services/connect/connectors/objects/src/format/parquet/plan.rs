//! The Parquet schema for a schema of the model.
//!
//! What Parquet cannot express becomes a column of JSON text: a value without a schema, a struct without fields, and a
//! struct within itself.

use std::ops::Range;
use std::sync::Arc;

use highwater_connect_api::model::{Enum, Field, Kind, Schema, StructId, Type};
use highwater_connect_api::{Error, Result};
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::{SchemaDescriptor, Type as ParquetType, TypePtr};

use crate::row::JSON_TYPE;

/// What a nested type holds, its annotation, and the types of its parts.
type Group = (Content, Option<LogicalType>, Vec<TypePtr>);

/// The most columns. A short schema can have exponentially many, by using a struct again and again.
const COLUMNS_MAX: usize = 10_000;
/// What is nested more deeply is JSON. Arrow reads 100 levels, and a list of entries takes three.
const DEPTH_MAX: usize = 30;
/// The most digits of 64 bits, and of the 128 bits that query engines have.
const INT64_DIGITS_MAX: u32 = 18;
const DECIMAL_DIGITS_MAX: u32 = 38;

/// How the rows of one schema are written.
pub(crate) struct Plan {
    pub(super) root: Node,
    pub(super) descriptor: SchemaDescriptor,
    pub(super) compression: Compression,
}

/// A field at any depth.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) is_optional: bool,
    /// The columns of its leaves.
    pub(super) columns: Range<usize>,
    pub(super) content: Content,
}

pub(super) enum Content {
    Leaf(Leaf),
    Json(Arc<Schema>),
    Struct(Vec<Node>),
    /// A group with an optional field for each branch.
    Union(Vec<Node>),
    List(Box<Node>),
    /// The key and the value of a map.
    Entries(Box<[Node; 2]>),
}

/// How a value without parts is converted.
pub(super) enum Leaf {
    Plain,
    Decimal { precision: u32, scale: i32 },
    Enum(Arc<Enum>),
}

impl Plan {
    /// The root of `schema` must be a struct.
    pub(in crate::format) fn new(schema: &Schema, compression: Compression) -> Result<Self> {
        let Kind::Struct(id) = schema.root().kind else { unreachable!("a row is a struct") };
        if schema[id].fields().is_empty() {
            return Err(Error::data("the value has no fields").with_remedy("Set kafka.columns."));
        }

        let mut planner = Planner { schema, columns: 0, enclosing: vec![id] };
        let (fields, types) = planner.fields(schema[id].fields(), false, 0)?;
        let root = Node {
            name: String::new(),
            is_optional: false,
            columns: 0..planner.columns,
            content: Content::Struct(fields),
        };

        let message = ParquetType::group_type_builder("schema").with_fields(types).build().map_err(Error::data)?;
        Ok(Self { root, descriptor: SchemaDescriptor::new(Arc::new(message)), compression })
    }
}

struct Planner<'a> {
    schema: &'a Schema,
    columns: usize,
    /// The structs that the current field is in.
    enclosing: Vec<StructId>,
}

impl Planner<'_> {
    fn fields(&mut self, fields: &[Field], are_optional: bool, depth: usize) -> Result<(Vec<Node>, Vec<TypePtr>)> {
        fields.iter().map(|field| self.node(&field.name, &field.ty, are_optional, depth + 1)).collect()
    }

    fn node(&mut self, name: &str, ty: &Type, is_optional: bool, depth: usize) -> Result<(Node, TypePtr)> {
        let first = self.columns;
        let is_optional = is_optional || ty.optional || ty.kind == Kind::Any;
        let repetition = if is_optional { Repetition::OPTIONAL } else { Repetition::REQUIRED };

        let (content, parquet_type) = match self.group(ty, depth)? {
            Some((content, logical, fields)) => (content, group(name, repetition, logical, fields)?),
            None => self.leaf(name, repetition, ty)?,
        };
        Ok((Node { name: name.to_owned(), is_optional, columns: first..self.columns, content }, parquet_type))
    }

    /// The parts of a type, if it has any that Parquet can express.
    fn group(&mut self, ty: &Type, depth: usize) -> Result<Option<Group>> {
        Ok(Some(match &ty.kind {
            _ if depth >= DEPTH_MAX => return Ok(None),
            Kind::Struct(id) if !self.enclosing.contains(id) && !self.schema[*id].fields().is_empty() => {
                self.enclosing.push(*id);
                let (fields, types) = self.fields(self.schema[*id].fields(), false, depth)?;
                self.enclosing.pop();
                (Content::Struct(fields), None, types)
            }
            Kind::Union(branches) if !branches.is_empty() => {
                let (branches, types) = self.fields(branches, true, depth)?;
                (Content::Union(branches), None, types)
            }
            Kind::Array(element) => {
                let (element, ty) = self.node("element", element, false, depth + 1)?;
                (Content::List(Box::new(element)), Some(LogicalType::List), vec![repeated("list", vec![ty])?])
            }
            Kind::Map(key, value) => self.map(key, value, depth)?,
            _ => return Ok(None),
        }))
    }

    /// The parts of a map. Readers take only keys that are scalars and never null, so any other map becomes a list.
    fn map(&mut self, key: &Type, value: &Type, depth: usize) -> Result<Group> {
        let (key, key_type) = self.node("key", key, false, depth + 1)?;
        let (value, value_type) = self.node("value", value, false, depth + 1)?;
        let types = vec![key_type, value_type];

        let (logical, entries) = if matches!(key.content, Content::Leaf(_)) && !key.is_optional {
            (LogicalType::Map, repeated("key_value", types)?)
        } else {
            let entry = group("element", Repetition::REQUIRED, None, types)?;
            (LogicalType::List, repeated("list", vec![entry])?)
        };
        Ok((Content::Entries(Box::new([key, value])), Some(logical), vec![entries]))
    }

    fn leaf(&mut self, name: &str, repetition: Repetition, ty: &Type) -> Result<(Content, TypePtr)> {
        self.columns += 1;
        if self.columns > COLUMNS_MAX {
            return Err(Error::data(format_args!("the schema has more than {COLUMNS_MAX} columns")));
        }

        let json = || Content::Json(Arc::new(self.schema.with_root(ty.clone())));
        let (content, physical, logical) = match scalar(ty) {
            Some((leaf, physical, logical)) => (Content::Leaf(leaf), physical, logical),
            None => (json(), Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        };

        let mut builder = ParquetType::primitive_type_builder(name, physical).with_repetition(repetition);
        if let Content::Leaf(Leaf::Decimal { precision, scale }) = content {
            builder = builder.with_precision(precision.cast_signed()).with_scale(scale);
        }
        if physical == Physical::FIXED_LEN_BYTE_ARRAY {
            builder = builder.with_length(size_of::<i128>() as i32);
        }
        Ok((content, Arc::new(builder.with_logical_type(logical).build().map_err(Error::data)?)))
    }
}

fn group(name: &str, repetition: Repetition, logical: Option<LogicalType>, fields: Vec<TypePtr>) -> Result<TypePtr> {
    let builder = ParquetType::group_type_builder(name).with_repetition(repetition).with_logical_type(logical);
    builder.with_fields(fields).build().map(Arc::new).map_err(Error::data)
}

fn repeated(name: &str, fields: Vec<TypePtr>) -> Result<TypePtr> {
    group(name, Repetition::REPEATED, None, fields)
}

fn scalar(ty: &Type) -> Option<(Leaf, Physical, Option<LogicalType>)> {
    let name = ty.name.as_deref().unwrap_or_default();
    let (physical, logical) = match &ty.kind {
        Kind::Boolean => (Physical::BOOLEAN, None),
        Kind::Int8 => (Physical::INT32, Some(LogicalType::integer(8, true))),
        Kind::Int16 => (Physical::INT32, Some(LogicalType::integer(16, true))),
        Kind::Int32 if name == "io.debezium.time.Date" => (Physical::INT32, Some(LogicalType::Date)),
        Kind::Date => (Physical::INT32, Some(LogicalType::Date)),
        Kind::Int32 if name != "io.debezium.time.Time" => (Physical::INT32, None),
        Kind::Int32 | Kind::Time => (Physical::INT32, Some(LogicalType::time(false, TimeUnit::MILLIS))),
        Kind::Int64 => (Physical::INT64, time_of_int64(name)),
        Kind::Timestamp => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
        Kind::Float32 => (Physical::FLOAT, None),
        Kind::Float64 => (Physical::DOUBLE, None),
        Kind::String if name == JSON_TYPE => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        Kind::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Kind::Bytes => (Physical::BYTE_ARRAY, None),
        Kind::Enum(symbols) => {
            return Some((Leaf::Enum(Arc::clone(symbols)), Physical::BYTE_ARRAY, Some(LogicalType::String)));
        }
        Kind::Decimal { precision, scale } => return Some(decimal(*precision, *scale)),
        Kind::Any | Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) | Kind::Union(_) => return None,
    };
    Some((Leaf::Plain, physical, logical))
}

/// The logical type for Debezium's or Avro's name of a 64-bit time.
fn time_of_int64(name: &str) -> Option<LogicalType> {
    Some(match name.strip_prefix("io.debezium.time.").unwrap_or(name) {
        "MicroTime" | "time-micros" => LogicalType::time(false, TimeUnit::MICROS),
        "NanoTime" => LogicalType::time(false, TimeUnit::NANOS),
        "Timestamp" | "local-timestamp-millis" => LogicalType::timestamp(false, TimeUnit::MILLIS),
        "MicroTimestamp" | "local-timestamp-micros" => LogicalType::timestamp(false, TimeUnit::MICROS),
        "NanoTimestamp" | "local-timestamp-nanos" => LogicalType::timestamp(false, TimeUnit::NANOS),
        "timestamp-micros" => LogicalType::timestamp(true, TimeUnit::MICROS),
        "timestamp-nanos" => LogicalType::timestamp(true, TimeUnit::NANOS),
        _ => return None,
    })
}

/// A decimal that is too wide for query engines is text, which they do not round.
fn decimal(precision: Option<u32>, scale: i32) -> (Leaf, Physical, Option<LogicalType>) {
    // Parquet has no negative scale, and none above the precision.
    let zeros = scale.min(0).unsigned_abs();
    let scale = scale.max(0);
    let precision =
        precision.map_or(DECIMAL_DIGITS_MAX, |digits| digits.saturating_add(zeros)).max(scale.unsigned_abs()).max(1);
    if precision > DECIMAL_DIGITS_MAX {
        return (Leaf::Plain, Physical::BYTE_ARRAY, Some(LogicalType::String));
    }
    let physical = if precision <= INT64_DIGITS_MAX { Physical::INT64 } else { Physical::FIXED_LEN_BYTE_ARRAY };
    (Leaf::Decimal { precision, scale }, physical, Some(LogicalType::decimal(scale, precision.cast_signed())))
}
