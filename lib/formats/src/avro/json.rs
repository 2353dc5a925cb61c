//! Converts between the binary encoding and the specification's JSON encoding.
//!
//! * A union's value is `null` or `{"type": value}`, where a named type has its full name.
//! * `bytes` and `fixed` are strings with one character from U+0000 to U+00FF for each byte.
//! * Logical types have the form of their underlying types.
//!
//! Beyond the specification, a bare value is read for a union if it fits only one branch, a missing field has its
//! default, and floats that are not finite are `"NaN"`, `"Infinity"` and `"-Infinity"`. The form of [`logical`] is
//! read too.

mod logical;
mod print;
mod read;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Schema;
use super::graph::{Graph, NodeId, Shape};
use crate::json::{Json, Sink};
use crate::model::CodecError;

/// The JSON encoding of one schema.
#[derive(Debug)]
pub(crate) struct JsonEncoding {
    graph: Arc<Graph>,
    /// The position of each symbol of an enum and of each branch of a union.
    positions: BTreeMap<NodeId, BTreeMap<Box<str>, usize>>,
}

impl JsonEncoding {
    pub(crate) fn new(schema: &Schema) -> Self {
        let graph = Arc::clone(&schema.graph);
        let positions = graph.nodes.iter().enumerate().filter_map(|(index, node)| {
            let positions = match &node.shape {
                Shape::Enum { symbols, .. } => symbols.iter().map(|symbol| symbol.as_str().into()).zip(0..).collect(),
                Shape::Union(union) => {
                    union.branches.iter().map(|&branch| graph[branch].branch_name().into()).zip(0..).collect()
                }
                Shape::Primitive(_) | Shape::Array(_) | Shape::Map(_) | Shape::Record(_) | Shape::Fixed(_) => {
                    return None;
                }
            };
            Some((NodeId(index), positions))
        });
        Self { positions: positions.collect(), graph }
    }

    /// Appends the payload for a JSON text.
    pub(crate) fn encode(&self, text: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        read::read(self, &Json::parse(text)?, text.len(), false, out)
    }

    /// Like [`encode`](Self::encode), for a text that may have been meant as plain JSON. It rejects bytes that could be
    /// Base64 or the digits of a decimal, and a time that is not within a day.
    pub(crate) fn encode_unambiguous(&self, text: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        read::read(self, &Json::parse(text)?, text.len(), true, out)
    }

    /// A payload as one line of JSON.
    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, CodecError> {
        print::print(&self.graph, payload, false, None)
    }

    /// Like [`decode`](Self::decode), with logical types as their values.
    pub(crate) fn display(&self, payload: &[u8]) -> Result<String, CodecError> {
        print::print(&self.graph, payload, true, None)
    }

    /// Passes the text of [`display`](Self::display) to a sink, except its last piece, which is returned.
    pub(crate) fn stream(&self, payload: &[u8], sink: Sink<'_>) -> Result<String, CodecError> {
        print::print(&self.graph, payload, true, Some(sink))
    }
}
