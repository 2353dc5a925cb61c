//! Turns the payloads that `consume` reads into JSON.

use bytes::Bytes;
use highwater_client_machine::TopicPartition;
use highwater_formats::framing::{Framed, KEY_HEADER, VALUE_HEADER};
use highwater_formats::model::CodecError;
use highwater_formats::registry_client::{Closure, SchemaCache};
use highwater_formats::transcoder::{JsonForm, Transcoder};
use highwater_program::terminal::sanitize::printable;
use highwater_wire::records::Record;

use crate::error::CliError;
use crate::options::ClientOptions;
use crate::registry::{Registry, RegistryOption};

/// The text of the schemas that are kept.
pub(super) const CACHE_BYTES_MAX: usize = 16 << 20;

/// The schema flags of `consume`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Schemas")]
pub struct DecodeOptions {
    /// Print values as JSON, decoded with the schemas that they name. A value that cannot be decoded is an error.
    #[arg(long)]
    pub decode: bool,
    /// The same for keys.
    #[arg(long)]
    pub decode_keys: bool,
    /// Print Avro's JSON encoding or the proto3 JSON mapping, and not plain JSON.
    #[arg(long)]
    standard_json: bool,
    #[command(flatten)]
    registry: RegistryOption,
}

/// Decodes the parts of a record that the flags name.
pub struct RecordDecoder<'a> {
    options: &'a DecodeOptions,
    registry: Registry,
    schemas: SchemaCache<Transcoder>,
}

impl<'a> RecordDecoder<'a> {
    /// A decoder, if the flags ask for one.
    pub fn new(options: &'a DecodeOptions, client: &ClientOptions) -> Result<Option<Self>, CliError> {
        if !options.decode && !options.decode_keys {
            return Ok(None);
        }
        let registry = client.registry(&options.registry)?;
        Ok(Some(Self { options, registry, schemas: SchemaCache::new(CACHE_BYTES_MAX) }))
    }

    /// The record with JSON in place of its payloads. Null stays null. It blocks while a new schema is fetched.
    pub fn decode(&mut self, partition: &TopicPartition, record: &Record) -> Result<Record, CliError> {
        let mut decoded = record.clone();
        for (part, is_wanted, header, bytes) in [
            ("key", self.options.decode_keys, KEY_HEADER, &mut decoded.key),
            ("value", self.options.decode, VALUE_HEADER, &mut decoded.value),
        ] {
            if let Some(bytes) = bytes.as_mut().filter(|_| is_wanted) {
                let subject = format!("{}-{part}", partition.topic);
                *bytes = self.decode_part(record, &subject, header, bytes).map_err(|error| {
                    let TopicPartition { topic, index } = partition;
                    let offset = record.offset;
                    error.within(&format!("cannot decode the {part} at offset {offset} of {topic}-{index}"))
                })?;
            }
        }
        Ok(decoded)
    }

    fn decode_part(&mut self, record: &Record, subject: &str, header: &str, bytes: &[u8]) -> Result<Bytes, CliError> {
        let damaged = |error: CodecError| CliError::Damaged(printable(&error.to_string()));
        let framed = Framed::new(&record.headers, header, bytes).map_err(damaged)?;

        let form = if self.options.standard_json { JsonForm::Standard } else { JsonForm::Plain };
        let build = |closure: &Closure| Ok(Transcoder::new(closure.parse()?, form));
        let transcoder = self.schemas.get(&self.registry, framed.schema, subject, build)?;
        Ok(transcoder.decode(&framed).map_err(damaged)?.into())
    }
}
