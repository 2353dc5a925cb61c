//! The model's schema for a [`Graph`], with the defaults of its fields.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::graph::{Graph, Logical, Node, NodeId, Primitive, Shape, Union};
use crate::json::Json;
use crate::model::{Enum, Field, Kind, Schema, SchemaBuilder, Type, Value};
use crate::{DEPTH_MAX, SCHEMA_BYTES_MAX};

/// The most values and bytes in all defaults together. The default of a record takes in those of the fields that it
/// leaves out, so a short text can describe a huge value. Beyond the limit a field has no default.
const DEFAULTS_SIZE_MAX: usize = SCHEMA_BYTES_MAX;

pub(super) fn model_schema(graph: &Graph) -> Schema {
    let mut builder = SchemaBuilder::default();
    let mut mapping = Mapping { graph, shared: BTreeMap::new(), size_left: DEFAULTS_SIZE_MAX };

    // Records may refer to each other, so all are declared before any is defined.
    let mut records = Vec::new();
    for (index, node) in graph.nodes.iter().enumerate() {
        let kind = match &node.shape {
            Shape::Record(record) => {
                let id = builder.declare(node.branch_name());
                records.push((id, record));
                Kind::Struct(id)
            }
            Shape::Enum { symbols, .. } => Kind::Enum(Arc::new(Enum::closed(node.branch_name(), symbols.clone()))),
            Shape::Primitive(_) | Shape::Array(_) | Shape::Map(_) | Shape::Union(_) | Shape::Fixed(_) => continue,
        };
        mapping.shared.insert(NodeId(index), kind);
    }

    for (id, record) in records {
        let fields = record.fields.iter().map(|field| {
            let default = field.default.as_ref().and_then(|json| mapping.default(field.ty, json, 0));
            Field::new(&field.name, Type { default, ..mapping.ty(field.ty) })
        });
        builder.define(id, fields.collect());
    }
    builder.finish(mapping.ty(graph.root))
}

struct Mapping<'a> {
    graph: &'a Graph,
    /// The records and enums.
    shared: BTreeMap<NodeId, Kind>,
    size_left: usize,
}

impl Mapping<'_> {
    fn ty(&self, id: NodeId) -> Type {
        let node = &self.graph[id];
        let kind = match (&node.shape, node.logical) {
            (_, Some(Logical::Date)) => Kind::Date,
            (_, Some(Logical::TimeMillis)) => Kind::Time,
            (_, Some(Logical::TimestampMillis)) => Kind::Timestamp,
            (Shape::Primitive(Primitive::Null), _) => return Type::optional(Kind::Union(Vec::new())),
            (Shape::Primitive(Primitive::Boolean), _) => Kind::Boolean,
            (Shape::Primitive(Primitive::Int), _) => Kind::Int32,
            (Shape::Primitive(Primitive::Long), _) => Kind::Int64,
            (Shape::Primitive(Primitive::Float), _) => Kind::Float32,
            (Shape::Primitive(Primitive::Double), _) => Kind::Float64,
            (Shape::Primitive(Primitive::String), _) => Kind::String,
            (Shape::Primitive(Primitive::Bytes) | Shape::Fixed(_), _) => match node.decimal() {
                Some((precision, scale)) => Kind::Decimal { precision: Some(precision), scale },
                None => Kind::Bytes,
            },
            (Shape::Array(items), _) => Kind::Array(self.ty(*items).into()),
            (Shape::Map(values), _) => Kind::Map(Box::new(Kind::String.into()), self.ty(*values).into()),
            (Shape::Union(union), _) => return self.union(union),
            (Shape::Record(_) | Shape::Enum { .. }, _) => self.shared[&id].clone(),
        };

        let name = if let Some(Logical::Other(name)) = node.logical { Some(name.to_owned()) } else { None };
        Type { name, ..kind.into() }
    }

    fn union(&self, union: &Union) -> Type {
        let others = union.branches.iter().enumerate().filter(|&(position, _)| Some(position) != union.null);
        let mut branches: Vec<_> =
            others.map(|(_, &id)| Field::new(self.graph[id].branch_name(), self.ty(id))).collect();
        let ty = if union.is_transparent() { branches.remove(0).ty } else { Kind::Union(branches).into() };
        Type { optional: union.null.is_some(), ..ty }
    }

    /// The value that `json` means, if it is a valid default. That of a union is of the first branch that it fits.
    fn default(&mut self, id: NodeId, json: &Json, depth: usize) -> Option<Value> {
        self.spend(json.as_str().or(json.as_number().map(|number| number.as_str())).map_or(0, str::len))?;
        let node = &self.graph[id];
        match (&node.shape, json) {
            (Shape::Union(union), _) => {
                self.spend(union.branches.len())?;
                let mut branches = union.branches.iter().enumerate();
                branches.find_map(|(position, &id)| Some(union.wrap(position, self.default(id, json, depth)?)))
            }
            (Shape::Enum { .. }, Json::String(symbol)) => {
                let Kind::Enum(symbols) = &self.shared[&id] else { return None };
                symbols.position(symbol).map(Value::Enum)
            }
            _ if depth == DEPTH_MAX => None,
            (Shape::Array(ty), Json::Array(items)) => {
                items.iter().map(|item| self.default(*ty, item, depth + 1)).collect::<Option<_>>().map(Value::Array)
            }
            (Shape::Map(ty), Json::Object(object)) => {
                let entries = object.iter().map(|(key, value)| {
                    self.spend(key.len())?;
                    Some((Value::String(key.to_owned()), self.default(*ty, value, depth + 1)?))
                });
                entries.collect::<Option<_>>().map(Value::Map)
            }
            (Shape::Record(record), Json::Object(object)) => {
                let values = record.fields.iter().map(|field| {
                    self.default(field.ty, object.get(&field.name).or(field.default.as_ref())?, depth + 1)
                });
                values.collect::<Option<_>>().map(Value::Struct)
            }
            _ => scalar_default(node, json),
        }
    }

    fn spend(&mut self, size: usize) -> Option<()> {
        self.size_left = self.size_left.checked_sub(1 + size)?;
        Some(())
    }
}

fn scalar_default(node: &Node, json: &Json) -> Option<Value> {
    let real = || json.as_f64().or_else(|| json.as_str()?.parse().ok());
    // Each character stands for one byte.
    let bytes = || json.as_str()?.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<Vec<u8>>>();
    match node.shape {
        Shape::Primitive(Primitive::Null) => (*json == Json::Null).then_some(Value::Null),
        Shape::Primitive(Primitive::Boolean) => json.as_bool().map(Value::Boolean),
        Shape::Primitive(Primitive::Int | Primitive::Long) => node.integer(json.as_i64()?),
        Shape::Primitive(Primitive::Float) => real().map(|number| Value::Float32(number as f32)),
        Shape::Primitive(Primitive::Double) => real().map(Value::Float64),
        Shape::Primitive(Primitive::String) => json.as_str().map(|text| Value::String(text.to_owned())),
        Shape::Primitive(Primitive::Bytes) => node.binary(&bytes()?).ok(),
        Shape::Fixed(size) => node.binary(&bytes().filter(|bytes| bytes.len() == size)?).ok(),
        Shape::Array(_) | Shape::Map(_) | Shape::Union(_) | Shape::Record(_) | Shape::Enum { .. } => None,
    }
}
