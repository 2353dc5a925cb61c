//! The types of pgvector and PostGIS.

use highwater_connect_api::model::{Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_capture::types::{named, versioned};

/// The flag in the type of an extended well-known binary (EWKB) which says that an SRID follows.
const HAS_SRID: i32 = 0x2000_0000;

/// A type that `include.extension.datatypes` maps.
#[derive(Clone, Copy, Debug)]
pub enum Extension {
    Vector,
    HalfVector,
    SparseVector,
    Geometry,
    Geography,
}

impl Extension {
    /// The type with this `pg_type.typname`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "vector" => Some(Self::Vector),
            "halfvec" => Some(Self::HalfVector),
            "sparsevec" => Some(Self::SparseVector),
            "geometry" => Some(Self::Geometry),
            "geography" => Some(Self::Geography),
            _ => None,
        }
    }

    pub fn ty(self, structs: &mut SchemaBuilder) -> Type {
        match self {
            Self::Vector => named(Kind::Array(Box::new(Kind::Float64.into())), "data.DoubleVector"),
            Self::HalfVector => named(Kind::Array(Box::new(Kind::Float32.into())), "data.FloatVector"),
            Self::SparseVector => {
                let items = Kind::Map(Box::new(Kind::Int16.into()), Box::new(Kind::Float64.into()));
                let fields = vec![Field::new("dimensions", Kind::Int16), Field::new("vector", items)];
                let ty = versioned(structs, "io.debezium.data.SparseDoubleVector", fields);
                Type { doc: Some("Sparse double vector".to_owned()), ..ty }
            }
            Self::Geometry => {
                let extensions = Kind::Map(Box::new(Kind::String.into()), Box::new(Kind::String.into()));
                let mut fields = spatial_fields();
                fields.push(Field::new("extensions", Type::optional(extensions)));
                let ty = versioned(structs, "io.debezium.data.geometry.Geometry", fields);
                Type { version: Some(2), doc: Some("Geometry".to_owned()), ..ty }
            }
            Self::Geography => {
                let ty = versioned(structs, "io.debezium.data.geometry.Geography", spatial_fields());
                Type { doc: Some("Geography".to_owned()), ..ty }
            }
        }
    }

    /// `None` if the text is not of this type, or does not fit its fields.
    pub fn value(self, text: &str) -> Option<Value> {
        match self {
            Self::Vector => vector(text, |item| item.parse().ok().map(Value::Float64)),
            Self::HalfVector => vector(text, |item| item.parse().ok().map(Value::Float32)),
            Self::SparseVector => sparse_vector(text),
            Self::Geometry => spatial(text).map(|[wkb, srid]| Value::Struct(vec![wkb, srid, Value::Null])),
            Self::Geography => spatial(text).map(|fields| Value::Struct(fields.into())),
        }
    }

    /// The text of a value without content.
    pub fn empty(self) -> &'static str {
        match self {
            Self::Vector | Self::HalfVector => "[]",
            Self::SparseVector => "{}/0",
            // GEOMETRYCOLLECTION EMPTY
            Self::Geometry | Self::Geography => "010700000000000000",
        }
    }
}

/// Reads `[1,2.5]`.
fn vector(text: &str, item: impl Fn(&str) -> Option<Value>) -> Option<Value> {
    let items = text.strip_prefix('[')?.strip_suffix(']')?.split_terminator(',');
    items.map(item).collect::<Option<_>>().map(Value::Array)
}

/// Reads `{1:2.5,7:1}/9`.
fn sparse_vector(text: &str) -> Option<Value> {
    let (items, dimensions) = text.strip_prefix('{')?.split_once("}/")?;
    let mut entries = Vec::new();
    for item in items.split_terminator(',') {
        let (index, value) = item.split_once(':')?;
        entries.push((Value::Int16(index.parse().ok()?), Value::Float64(value.parse().ok()?)));
    }
    Some(Value::Struct(vec![Value::Int16(dimensions.parse().ok()?), Value::Map(entries)]))
}

fn spatial_fields() -> Vec<Field> {
    vec![Field::new("wkb", Kind::Bytes), Field::new("srid", Type::optional(Kind::Int32))]
}

/// Reads EWKB in hexadecimal, which begins with its byte order and its type.
fn spatial(text: &str) -> Option<[Value; 2]> {
    let bytes = hex::decode(text).ok()?;
    let decode = if *bytes.first()? == 0 { i32::from_be_bytes } else { i32::from_le_bytes };
    let integer = |start: usize| bytes.get(start..)?.first_chunk().copied().map(decode);
    let srid = if integer(1)? & HAS_SRID == 0 { Value::Null } else { Value::Int32(integer(5)?) };
    Some([Value::Bytes(bytes.into()), srid])
}
