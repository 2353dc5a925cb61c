//! Payloads of a JSON Schema as Connect's types.
//!
//! Unlike the exact mapping of `codec`, this one gives a sink the types that it needs: an object with `properties` is a
//! struct, which drops the properties that it does not declare, an integer has 64 bits, and a number is a float.

use super::codec::{JsonSchemaCodec, Mapper, annotation};
use super::graph::{Node, Types};
use crate::connect::{MAP_ENTRIES, Metadata};
use crate::json::{self, Dialect};
use crate::model::{self, Codec, CodecError, Kind, Type, Value};

#[derive(Debug)]
pub(crate) struct ConnectCodec {
    model: model::Schema,
    validator: Option<JsonSchemaCodec>,
}

impl ConnectCodec {
    pub(crate) fn new(schema: &super::Schema, validates: bool) -> Result<Self, CodecError> {
        let validator = validates.then(|| JsonSchemaCodec::new(schema)).transpose();
        let validator = validator.map_err(|error| CodecError::new(error.to_string()))?;
        Ok(Self { model: Mapper::map(&schema.graph, true), validator })
    }

    fn maybe_validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        self.validator.as_ref().map_or(Ok(()), |validator| validator.validate(payload))
    }
}

impl Codec for ConnectCodec {
    fn schema(&self) -> &model::Schema {
        &self.model
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        self.maybe_validate(payload)?;
        json::decode(&self.model, Dialect::Connect, payload)
    }

    fn decode_with_dropped(&self, payload: &[u8]) -> Result<(Value, Option<String>), CodecError> {
        self.maybe_validate(payload)?;
        json::decode_with_dropped(&self.model, Dialect::Connect, payload)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let start = out.len();
        json::encode(&self.model, Dialect::Connect, value, out)?;
        self.maybe_validate(&out[start..])
    }

    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        self.decode(payload).map(drop)
    }
}

/// The type of a subschema with its annotations. Only a value without parts has a default.
pub(super) fn annotate(node: &Node, kind: Kind) -> Type {
    let kind = match (kind, node.types & !Types::NULL) {
        (Kind::Any, Types::INTEGER) => Kind::Int64,
        (Kind::Any, Types::NUMBER) => Kind::Float64,
        (kind, _) => kind,
    };
    let mut metadata = Metadata::from_properties(|name| node.annotations.get(name), "title", "description");
    if matches!(kind, Kind::Array(_)) && annotation(node, "connect.type") == "map" {
        metadata.parameters.push((MAP_ENTRIES.to_owned(), String::new()));
    }
    let ty = metadata.apply(kind.clone()).unwrap_or_else(|_| kind.into());
    let has_parts = matches!(ty.kind, Kind::Array(_) | Kind::Map(..) | Kind::Struct(_));
    let default = node.annotations.get("default").filter(|_| !has_parts).and_then(|default| {
        json::decode(&model::Schema::new(ty.clone()), Dialect::Connect, default.to_string().as_bytes()).ok()
    });
    Type { default, ..ty }
}
