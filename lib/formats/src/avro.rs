//! Apache Avro: schemas, their compatibility, and the binary encoding.
//!
//! What parses, and the text that is printed, follow Avro 1.11 for Java as Confluent's client uses it: clients look a
//! schema up by that text.
//!
//! The crate `apache-avro` 0.23 cannot do this. It drops the properties of primitive types (`connect.name`, unknown
//! logical types), sorts those of records, and refuses names such as `Größe` and defaults that Java accepts.

mod compatibility;
mod decode;
mod encode;
mod from_connect;
mod graph;
mod json;
mod mapping;
mod parse;
mod print;
#[cfg(test)]
mod tests;
mod to_connect;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) use self::from_connect::from_connect;
use self::graph::Graph;
pub(crate) use self::json::JsonEncoding;
use self::print::Form;
pub(crate) use self::to_connect::to_connect;
use crate::model::{self, Codec, CodecError, Value};
use crate::{Dependency, Incompatibility, SchemaError};

/// A parsed Avro schema with the types of its dependencies. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Schema {
    graph: Arc<Graph>,
}

impl Schema {
    /// Parses `text`, which may use every named type that `dependencies` define. Defaults are not validated.
    pub fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        Ok(Self { graph: Arc::new(parse::parse(text, dependencies, false)?) })
    }

    /// As [`Self::parse`], but names and symbols may have any characters.
    pub(crate) fn parse_nonstandard(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        Ok(Self { graph: Arc::new(parse::parse(text, dependencies, true)?) })
    }

    /// The text without white space and comments, with Avro's own attributes in a fixed order.
    pub fn canonical(&self) -> String {
        print::print(&self.graph, Form::Canonical)
    }

    /// The canonical text with properties and aliases sorted, and with one spelling for each default.
    pub fn normalized(&self) -> String {
        print::print(&self.graph, Form::Normalized)
    }

    /// Why this schema cannot read all data of `writer`. Empty if it can.
    pub fn check_reads(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.graph, &writer.graph)
    }

    /// The full name of the outermost type, if it is a record, an enum or a fixed.
    pub fn name(&self) -> Option<&str> {
        self.graph[self.graph.root].named.as_ref().map(|named| named.name.full())
    }

    /// The aliases of the fields that have any, by the full name of their record and by their own.
    pub fn field_aliases(&self) -> FieldAliases {
        let mut aliases = FieldAliases::new();
        for node in &self.graph.nodes {
            let graph::Shape::Record(record) = &node.shape else { continue };
            let Some(named) = &node.named else { continue };
            for field in record.fields.iter().filter(|field| !field.aliases.is_empty()) {
                let of_record = aliases.entry(named.name.full().to_owned()).or_default();
                of_record.insert(field.name.clone(), field.aliases.clone());
            }
        }
        aliases
    }
}

/// See [`Schema::field_aliases`].
pub type FieldAliases = BTreeMap<String, BTreeMap<String, Vec<String>>>;

/// Avro's binary encoding of one schema.
#[derive(Debug)]
pub struct AvroCodec {
    graph: Arc<Graph>,
    schema: model::Schema,
}

impl AvroCodec {
    /// The codec for payloads that were written with `schema`.
    pub fn new(schema: &Schema) -> Self {
        Self { graph: Arc::clone(&schema.graph), schema: mapping::model_schema(&schema.graph) }
    }
}

impl Codec for AvroCodec {
    fn schema(&self) -> &model::Schema {
        &self.schema
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        decode::read::<true>(&self.graph, payload)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        encode::write(&self.graph, value, out)
    }

    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        decode::read::<false>(&self.graph, payload).map(drop)
    }
}
