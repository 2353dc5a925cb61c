//! JSON Schema: drafts 4, 6, 7 (the default), 2019-09 and 2020-12.
//!
//! A schema and its dependencies are parsed into one graph in which references are resolved and the differences
//! between drafts are gone. Compatibility is decided on that graph, and validators are compiled from it, so the two
//! agree on what a schema means and the `jsonschema` crate never sees a foreign URI.

mod backtracking;
mod codec;
mod compatibility;
mod from_connect;
mod graph;
mod keywords;
mod meta;
mod normal;
mod parser;
mod pattern;
#[cfg(test)]
mod tests;
mod to_connect;
mod validator;

use std::sync::Arc;

pub use self::codec::JsonSchemaCodec;
pub(crate) use self::from_connect::from_connect;
use self::graph::Graph;
pub(crate) use self::to_connect::ConnectCodec;
use crate::json::Json;
use crate::{CLOSURE_BYTES_MAX, Dependency, Incompatibility, SCHEMA_BYTES_MAX, SchemaError};

/// A valid JSON Schema with its references resolved. It holds no validator, and cloning it is cheap.
#[derive(Clone, Debug)]
pub struct Schema {
    document: Arc<Json>,
    graph: Arc<Graph>,
}

impl Schema {
    /// Parses `text`. A `$ref` may name one of `dependencies`, by its name or its `$id`, or a meta-schema.
    ///
    /// # Errors
    /// A text breaks its meta-schema or a limit, a reference has no target, or references form a cycle that consumes
    /// no part of a document.
    pub fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        if dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>() + text.len() > CLOSURE_BYTES_MAX {
            let message = format!("the schema and its references are larger than {CLOSURE_BYTES_MAX} bytes");
            return Err(SchemaError { place: String::new(), message });
        }
        let document = parse_document(text)?;
        let mut named = Vec::new();
        for Dependency { name, text } in dependencies {
            let in_dependency = |error| SchemaError { place: (*name).to_owned(), message: format!("{error}") };
            named.push((*name, parse_document(text).map_err(in_dependency)?));
        }
        let graph = parser::parse(&document, &named)?;
        Ok(Self { document: Arc::new(document), graph: Arc::new(graph) })
    }

    /// The text without white space. Keys keep their order and numbers their digits.
    pub fn canonical(&self) -> String {
        self.document.to_string()
    }

    /// The canonical text with keys and sets sorted, and without trailing zeros in fractions.
    pub fn normalized(&self) -> String {
        normal::schema(&self.document).to_string()
    }

    /// The `title` of the outermost schema.
    pub fn title(&self) -> Option<&str> {
        self.document.get("title")?.as_str()
    }

    /// Why `self` may reject a document that `writer` accepts. Empty only if it is proved that there is none.
    pub fn check_reads(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.graph, &writer.graph, false)
    }

    /// Like [`check_reads`](Self::check_reads), but an object that the writer leaves open is assumed to lack the
    /// properties that only the reader declares.
    pub fn check_reads_leniently(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.graph, &writer.graph, true)
    }
}

fn parse_document(text: &str) -> Result<Json, SchemaError> {
    if text.len() > SCHEMA_BYTES_MAX {
        let message = format!("the schema is larger than {SCHEMA_BYTES_MAX} bytes");
        return Err(SchemaError { place: String::new(), message });
    }
    Ok(Json::parse(text)?)
}
