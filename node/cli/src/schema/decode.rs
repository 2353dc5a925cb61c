//! Turns the payloads that `consume` reads into JSON.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use highwater_client_machine::TopicPartition;
use highwater_formats::ParsedSchema;
use highwater_formats::framing::{KEY_HEADER, SchemaRef, VALUE_HEADER, split_message_indexes};
use highwater_formats::model::CodecError;
use highwater_formats::registry_client::SchemaCache;
use highwater_wire::records::Record;

use super::transcoder::{Transcoder, parse};
use crate::error::CliError;
use crate::options::ClientOptions;
use crate::registry::{Registry, RegistryOption, printable};

/// The text of the schemas that are kept.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The messages of one Protobuf schema whose codecs are kept.
const MESSAGES_MAX: usize = 64;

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
    #[command(flatten)]
    registry: RegistryOption,
}

/// Decodes the parts of a record that the flags name.
pub struct RecordDecoder<'a> {
    options: &'a DecodeOptions,
    registry: Registry,
    schemas: SchemaCache<Cached>,
}

struct Cached {
    schema: ParsedSchema,
    /// By the indexes of the Protobuf message; the other languages have one entry.
    transcoders: BTreeMap<Vec<usize>, Transcoder>,
}

impl<'a> RecordDecoder<'a> {
    /// A decoder, if the flags ask for one.
    pub fn new(options: &'a DecodeOptions, client: &ClientOptions) -> Result<Option<Self>, CliError> {
        let registry = (options.decode || options.decode_keys).then(|| client.registry(&options.registry));
        Ok(registry.transpose()?.map(|registry| Self { options, registry, schemas: SchemaCache::new(CACHE_BYTES_MAX) }))
    }

    /// The record with JSON in place of its payloads. Null stays null. It blocks while a new schema is fetched.
    pub fn decode(&mut self, partition: &TopicPartition, record: &Record) -> Result<Record, CliError> {
        let mut decoded = record.clone();
        for (part, is_wanted, header, bytes) in [
            ("key", self.options.decode_keys, KEY_HEADER, &mut decoded.key),
            ("value", self.options.decode, VALUE_HEADER, &mut decoded.value),
        ] {
            if let Some(bytes) = bytes.as_mut().filter(|_| is_wanted) {
                let prefix = record.headers.iter().rfind(|(name, _)| name == header);
                *bytes =
                    self.decode_part(prefix.and_then(|(_, prefix)| prefix.as_deref()), bytes).map_err(|error| {
                        let (TopicPartition { topic, index }, offset) = (partition, record.offset);
                        error.within(&format!("cannot decode the {part} at offset {offset} of {topic}-{index}"))
                    })?;
            }
        }
        Ok(decoded)
    }

    /// Decodes a key or a value, whose prefix is in `header` or else at its start.
    fn decode_part(&mut self, header: Option<&[u8]>, bytes: &[u8]) -> Result<Bytes, CliError> {
        let damaged = |error: CodecError| CliError::Damaged(printable(&error.to_string()));
        let (id, rest) = SchemaRef::split(header.unwrap_or(bytes)).map_err(damaged)?;
        let build = |closure: &_| Ok(Cached { schema: parse(closure)?, transcoders: BTreeMap::new() });
        let (transcoder, rest) = self.schemas.get(&self.registry, id, build)?.transcoder(rest).map_err(damaged)?;
        Ok(transcoder.decode(if header.is_some() { bytes } else { rest }).map_err(damaged)?.into())
    }
}

impl Cached {
    /// The transcoder for what follows a schema's id, and the bytes after the message indexes if there are any.
    fn transcoder<'b>(&mut self, bytes: &'b [u8]) -> Result<(&Transcoder, &'b [u8]), CodecError> {
        let is_protobuf = matches!(self.schema, ParsedSchema::Protobuf(_));
        let (indexes, rest) = if is_protobuf { split_message_indexes(bytes)? } else { (Vec::new(), bytes) };
        if self.transcoders.len() > MESSAGES_MAX {
            self.transcoders.clear();
        }
        let transcoder = match self.transcoders.entry(indexes) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let transcoder = Transcoder::new(&self.schema, entry.key())?;
                entry.insert(transcoder)
            }
        };
        Ok((transcoder, rest))
    }
}
