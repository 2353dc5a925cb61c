//! Payloads of a JSON Schema, and its mapping to the model.
//!
//! A subschema gets a type only if Connect's annotations ask for one, or if the type loses nothing of any valid
//! document. Everything else is [`Kind::Any`].

use std::collections::BTreeMap;

use super::graph::{Graph, Node, NodeId, Role, Types};
use super::validator::Validator;
use super::{Schema, keywords, to_connect};
use crate::SchemaError;
use crate::json::{self, Dialect, Json, NEVER_NULL};
use crate::model::{self, Codec, CodecError, Field, Kind, SchemaBuilder, StructId, Type, Value};

/// The most arrays, maps and nullable wrappers between two structs. It ends the type of an array of itself.
const TYPE_DEPTH_MAX: usize = 8;

/// JSON that is checked against a JSON Schema when it is read and when it is written.
#[derive(Debug)]
pub struct JsonSchemaCodec {
    validator: Validator,
    model: model::Schema,
}

impl JsonSchemaCodec {
    /// Compiles the validator of `schema`.
    ///
    /// # Errors
    /// A pattern is invalid, or the patterns exceed their limits.
    pub fn new(schema: &Schema) -> Result<Self, SchemaError> {
        let validator = Validator::for_payloads(&schema.graph);
        let validator = validator.map_err(|error| SchemaError { place: String::new(), message: error.to_string() })?;
        Ok(Self { validator, model: Mapper::map(&schema.graph, false) })
    }
}

impl Codec for JsonSchemaCodec {
    fn schema(&self) -> &model::Schema {
        &self.model
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        self.validate(payload)?;
        json::decode(&self.model, Dialect::Connect, payload)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let start = out.len();
        json::encode(&self.model, Dialect::Connect, value, out)?;
        self.validate(&out[start..])
    }

    /// Judges by the JSON Schema alone. A valid number that is too large for its `connect.type` fails only `decode`.
    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        self.validator.validate(&keywords::to_value(&Json::parse(json::utf8(payload)?)?))
    }
}

pub(super) struct Mapper<'a> {
    graph: &'a Graph,
    /// Whether the mapping is that of `to_connect`.
    is_for_connect: bool,
    builder: SchemaBuilder,
    /// `None` for an object that is no struct.
    structs: BTreeMap<NodeId, Option<StructId>>,
    undefined: Vec<(NodeId, StructId)>,
}

impl Mapper<'_> {
    pub(super) fn map(graph: &Graph, is_for_connect: bool) -> model::Schema {
        let mut mapper = Mapper {
            graph,
            is_for_connect,
            builder: SchemaBuilder::default(),
            structs: BTreeMap::new(),
            undefined: Vec::new(),
        };
        let root = mapper.ty(Graph::ROOT, 0);
        while let Some((node, id)) = mapper.undefined.pop() {
            let fields = mapper.fields(&graph[node]);
            mapper.builder.define(id, fields);
        }
        mapper.builder.finish(root)
    }

    fn ty(&mut self, id: NodeId, depth: usize) -> Type {
        let id = self.graph.resolve(id);
        let node = &self.graph[id];
        if depth == TYPE_DEPTH_MAX {
            return Kind::Any.into();
        }
        if let Some(inner) = self.nullable(node) {
            return Type { optional: true, ..self.ty(inner, depth + 1) };
        }
        let kind = match node.types & !Types::NULL {
            Types::BOOLEAN => Kind::Boolean,
            Types::INTEGER | Types::NUMBER => number(node),
            Types::STRING if annotation(node, "connect.type") == "bytes" => Kind::Bytes,
            Types::STRING => Kind::String,
            Types::ARRAY if node.child(Role::PrefixItems).is_none() => Kind::Array(self.part(node, Role::Items, depth)),
            Types::OBJECT => self.object(id, depth),
            _ => Kind::Any,
        };
        let ty = if self.is_for_connect { to_connect::annotate(node, kind) } else { kind.into() };
        Type { optional: node.types.overlaps(Types::NULL), ..ty }
    }

    fn part(&mut self, node: &Node, role: Role, depth: usize) -> Box<Type> {
        Box::new(node.child(role).map_or(Kind::Any.into(), |id| self.ty(id, depth + 1)))
    }

    /// The other branch, if `node` is a union of null and one more.
    fn nullable(&self, node: &Node) -> Option<NodeId> {
        let branches = [Role::OneOf, Role::AnyOf].map(|role| node.edges(role));
        let [a, b] = branches.into_iter().find(|edges| edges.len() == 2)? else { return None };
        let a = a.target;
        let b = b.target;
        let is_null = |id| self.graph[self.graph.resolve(id)].types == Types::NULL;
        [(a, b), (b, a)].into_iter().find_map(|(null, other)| is_null(null).then_some(other))
    }

    fn object(&mut self, id: NodeId, depth: usize) -> Kind {
        let node = &self.graph[id];
        if node.child(Role::Properties).is_none() && node.child(Role::PatternProperties).is_none() {
            return Kind::Map(Box::new(Kind::String.into()), self.part(node, Role::AdditionalProperties, depth));
        }
        if !self.structs.contains_key(&id) {
            let declared = self.is_struct(node).then(|| self.builder.declare(annotation(node, "title")));
            self.undefined.extend(declared.map(|declared| (id, declared)));
            self.structs.insert(id, declared);
        }
        self.structs[&id].map_or(Kind::Any, Kind::Struct)
    }

    /// A struct has no room for undeclared properties, and does not tell a missing property from a null one.
    fn is_struct(&self, node: &Node) -> bool {
        let properties = node.edges(Role::Properties);
        let is_closed = node.child(Role::AdditionalProperties).is_some_and(|id| self.graph[id].types == Types::NONE);
        let is_lossless =
            is_closed && properties.iter().all(|edge| node.requires(&edge.name) || !self.may_be_null(edge.target));
        let is_connects = properties.iter().all(|edge| self.index(edge.target).is_some());
        node.child(Role::PatternProperties).is_none() && (is_lossless || is_connects || self.is_for_connect)
    }

    fn fields(&mut self, node: &Node) -> Vec<Field> {
        let mut properties: Vec<_> = node.edges(Role::Properties).iter().collect();
        // Nodes are numbered in the order of the text.
        properties.sort_by_key(|edge| (self.index(edge.target), edge.target));
        let mut fields = Vec::new();
        for edge in properties {
            let mut ty = self.ty(edge.target, 0);
            // Connect's converters write no `required`: a field of theirs is optional if it may be null.
            let is_connects = self.is_for_connect && self.index(edge.target).is_some();
            ty.optional |= !is_connects && !node.requires(&edge.name);
            if ty.optional && !self.may_be_null(edge.target) {
                ty.parameters.insert(NEVER_NULL.to_owned(), "true".to_owned());
            }
            fields.push(Field::new(&edge.name, ty));
        }
        fields
    }

    fn index(&self, id: NodeId) -> Option<i64> {
        self.graph[id].annotations.get("connect.index")?.as_i64()
    }

    /// Errs towards true.
    fn may_be_null(&self, id: NodeId) -> bool {
        let allows = |id| self.graph[self.graph.resolve(id)].types.overlaps(Types::NULL);
        let node = &self.graph[self.graph.resolve(id)];
        let unions = [node.edges(Role::AnyOf), node.edges(Role::OneOf)];
        allows(id) && unions.iter().all(|edges| edges.is_empty() || edges.iter().any(|edge| allows(edge.target)))
    }
}

pub(super) fn annotation<'a>(node: &'a Node, keyword: &str) -> &'a str {
    node.annotations.get(keyword).and_then(Json::as_str).unwrap_or_default()
}

fn number(node: &Node) -> Kind {
    let logical = annotation(node, "title").strip_prefix("org.apache.kafka.connect.data.");
    let scale = node.annotations.get("connect.parameters").and_then(|all| all.get("scale")?.as_str()?.parse().ok());
    let is_bounded = |keyword| node.assertions.get(keyword).is_some_and(serde_json::Value::is_i64);
    match (logical, annotation(node, "connect.type"), scale) {
        (Some("Date"), ..) => Kind::Date,
        (Some("Time"), ..) => Kind::Time,
        (Some("Timestamp"), ..) => Kind::Timestamp,
        (Some("Decimal"), _, Some(scale)) => Kind::Decimal { precision: None, scale },
        (_, "int8", _) => Kind::Int8,
        (_, "int16", _) => Kind::Int16,
        (_, "int32", _) => Kind::Int32,
        (_, "int64", _) => Kind::Int64,
        (_, "float32", _) => Kind::Float32,
        (_, "float64", _) => Kind::Float64,
        _ if node.types & Types::NUMBER == Types::INTEGER && is_bounded("minimum") && is_bounded("maximum") => {
            Kind::Int64
        }
        _ => Kind::Any,
    }
}
