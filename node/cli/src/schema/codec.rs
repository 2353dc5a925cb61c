//! Converts between plain JSON and payloads, for a command that runs a registry of its own.

use std::path::Path;
use std::time::Duration;

use highwater_formats::framing::{Framed, VALUE_HEADER};
use highwater_formats::registry_client::{Closure, SchemaCache};
use highwater_formats::transcoder::{FramingEncoder, JsonForm, Transcoder};
use highwater_http_client::Endpoint;

use super::decode::CACHE_BYTES_MAX;
use super::encode::register_file;
use crate::error::CliError;
use crate::registry::{Connection, Registry};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A client of a registry without authentication. Its calls block.
pub struct SchemaCodec {
    registry: Registry,
    schemas: SchemaCache<Transcoder>,
}

impl SchemaCodec {
    /// It connects with its first request.
    pub fn new(url: &str) -> Result<Self, CliError> {
        let endpoint = Endpoint::new(url, None, TIMEOUT).map_err(|error| CliError::Failed(error.to_string()))?;
        Ok(Self { registry: Registry::new(Connection(endpoint)), schemas: SchemaCache::new(CACHE_BYTES_MAX) })
    }

    /// Registers the schema in a file, and returns its encoder.
    pub fn register(&self, subject: &str, path: &Path) -> Result<FramingEncoder, CliError> {
        register_file(&self.registry, subject, path.to_owned())
    }

    /// The JSON of a payload, if it names a schema and fits it.
    pub fn decode(&mut self, subject: &str, payload: &[u8]) -> Option<String> {
        let framed = Framed::new(&[], VALUE_HEADER, payload).ok()?;
        let build = |closure: &Closure| Ok(Transcoder::new(closure.parse()?, JsonForm::Plain));
        self.schemas.get(&self.registry, framed.schema, subject, build).ok()?.decode(&framed).ok()
    }
}
