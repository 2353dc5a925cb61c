//! Writes records, with what their schema determines prepared once.

use highwater_connect_api::model::CodecError;
use highwater_connect_api::{Data, Error, Result, SchemaCache};

use super::encode::{Encoder, FieldNames};
use super::{Options, schema};

/// Writes [`Data`] as one line of JSON, as Java's `JsonConverter` does. Keep it from one record to the next.
#[derive(Debug, Default)]
pub struct Writer {
    options: Options,
    keeps_nulls: bool,
    names: SchemaCache<FieldNames>,
    /// `{"schema":…,"payload":`.
    heads: SchemaCache<std::result::Result<Vec<u8>, CodecError>>,
}

impl Writer {
    /// A writer with these options.
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// The same writer, which replaces only required values with their defaults.
    pub(super) fn keeping_nulls(self) -> Self {
        Self { keeps_nulls: true, ..self }
    }

    /// Appends the value without its schema. After an error `out` is as it was.
    pub fn write(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        let written = match &data.schema {
            Some(schema) => {
                let names = self.names.entry(schema, || FieldNames::of(schema));
                let mut encoder = Encoder::new(schema, names, self.options, out);
                encoder.keeps_nulls = self.keeps_nulls;
                encoder.value(schema.root(), &data.value, out, 0)
            }
            None => super::encode::schemaless(&data.value, out, 0),
        };
        written.inspect_err(|_| out.truncate(start)).map_err(Error::from)
    }

    /// Appends `{"schema":…,"payload":…}`. After an error `out` is as it was.
    pub fn write_envelope(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        out.extend_from_slice(self.envelope_head(data)?);
        self.write(data, out).inspect_err(|_| out.truncate(start))?;
        out.push(b'}');
        Ok(())
    }

    /// The envelope up to its payload.
    pub(super) fn envelope_head(&mut self, data: &Data) -> Result<&[u8]> {
        let Some(schema) = &data.schema else { return Ok(br#"{"schema":null,"payload":"#) };
        let head = self.heads.entry(schema, || {
            Ok([br#"{"schema":"#, schema::print(schema, self.options)?.as_slice(), br#","payload":"#].concat())
        });
        head.as_deref().map_err(|error| Error::data(error).with_remedy("Set the converter's schemas.enable to false."))
    }
}
