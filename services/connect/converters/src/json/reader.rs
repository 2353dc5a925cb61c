//! Reads records, and each schema's text only once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use highwater_connect_api::model::{CodecError, Schema, Value};
use highwater_connect_api::{Data, Error, Result};

use super::decode::{Decoder, Loss};
use super::lexer::{Lexer, Token};
use super::{Options, schema};

/// The most schemas that a reader remembers.
const SCHEMAS_MAX: usize = 4096;
/// The most bytes of schemas' texts that a reader remembers.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// Reads one JSON value without a schema. An integer is an `Int64`, another number a `Float64`, and an object a map.
///
/// # Errors
/// Invalid JSON, also after the value, or a number that exceeds 64 bits.
pub fn read(bytes: &[u8]) -> Result<Value> {
    let mut decoder = Decoder::new(Lexer::new(bytes), &[], Options::default());
    decoder.is_exact = true;
    let value = decoder.schemaless(0)?;
    if decoder.loss.is_some() {
        return Err(Error::data("a number is too large for a float of 64 bits"));
    }
    if decoder.lexer.rest().is_empty() { Ok(value) } else { Err(decoder.lexer.expected("the end").into()) }
}

/// Whether the text is one JSON value.
pub fn is_valid(bytes: &[u8]) -> bool {
    serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok()
}

/// Reads records as Java's `JsonConverter` does. Records whose schemas have the same text share one `Arc`.
#[derive(Debug, Default)]
pub struct Reader {
    options: Options,
    keeps_nulls: bool,
    /// No key is a prefix of another, since each is a whole JSON object.
    schemas: BTreeMap<Box<[u8]>, Arc<Schema>>,
    text_bytes: usize,
    /// What the last record has lost.
    pub(super) loss: Option<Loss>,
}

impl Reader {
    /// A reader with these options.
    pub fn new(options: Options) -> Self {
        Self { options, ..Self::default() }
    }

    /// The same reader, which gives defaults only to values that are missing or required.
    pub(super) fn keeping_nulls(self) -> Self {
        Self { keeps_nulls: true, ..self }
    }

    /// Reads `{"schema":…,"payload":…}`.
    pub fn read_envelope(&mut self, bytes: &[u8]) -> Result<Data> {
        let mut lexer = Lexer::new(bytes);
        if !matches!(lexer.token()?, Token::Object) {
            return Err(no_envelope());
        }

        // A payload that follows its schema is read at once. Otherwise it is read at the end, from the saved lexer.
        let mut schema = None;
        let mut payload = None;
        let mut data = None;
        while let Some(name) = lexer.name()? {
            match (&*name, &schema) {
                ("schema", _) => {
                    schema = Some(self.schema(&mut lexer)?);
                    data = None;
                }
                ("payload", Some(schema)) => {
                    payload = Some(lexer.clone());
                    data = Some(self.payload(Option::as_ref(schema), &mut lexer)?);
                }
                ("payload", None) => {
                    payload = Some(lexer.clone());
                    lexer.skip_value(0)?;
                }
                _ => return Err(no_envelope()),
            }
        }

        let (Some(schema), Some(mut payload)) = (schema, payload) else { return Err(no_envelope()) };
        let data = data.map_or_else(|| self.payload(schema.as_ref(), &mut payload), Ok)?;
        self.check_end(&mut lexer);
        Ok(data)
    }

    /// Reads a payload without its envelope. As in Java, text after the value is ignored.
    pub(super) fn read_payload(&mut self, schema: Option<&Arc<Schema>>, bytes: &[u8]) -> Result<Data> {
        let mut lexer = Lexer::new(bytes);
        if lexer.rest().is_empty() {
            // Java reads an empty text as null without a schema, and as a value of the wrong type with one.
            lexer = Lexer::new(if schema.is_none() { b"null" } else { b"false" });
        }
        let data = self.payload(schema, &mut lexer)?;
        self.check_end(&mut lexer);
        Ok(data)
    }

    fn check_end(&mut self, lexer: &mut Lexer<'_>) {
        if !lexer.rest().is_empty() {
            self.loss = Some(Loss { action: "dropped the text after the first JSON value", field: None });
        }
    }

    fn payload(&mut self, schema: Option<&Arc<Schema>>, lexer: &mut Lexer<'_>) -> Result<Data> {
        let mut decoder = Decoder::new(lexer.clone(), schema.map_or(&[], |schema| schema.structs()), self.options);
        decoder.keeps_nulls = self.keeps_nulls;
        let value = match schema {
            Some(schema) => decoder.value(schema.root(), 0)?,
            None => decoder.schemaless(0)?,
        };
        *lexer = decoder.lexer;
        self.loss = decoder.loss;
        Ok(Data { schema: schema.cloned(), value })
    }

    fn schema(&mut self, lexer: &mut Lexer<'_>) -> std::result::Result<Option<Arc<Schema>>, CodecError> {
        // A known text at this place is the greatest key that is not above the rest, so its end need not be searched.
        let rest = lexer.rest();
        let candidate = self.schemas.range::<[u8], _>((Bound::Unbounded, Bound::Included(rest))).next_back();
        if let Some((text, schema)) = candidate.filter(|(text, _)| rest.starts_with(text)) {
            lexer.advance(text.len());
            return Ok(Some(Arc::clone(schema)));
        }

        let text = lexer.skip_value(0)?;
        let Some(schema) = schema::parse(text, self.options)? else { return Ok(None) };

        if self.schemas.len() == SCHEMAS_MAX || self.text_bytes + text.len() > TEXT_BYTES_MAX {
            self.schemas.clear();
            self.text_bytes = 0;
        }
        self.text_bytes += text.len();
        self.schemas.insert(text.into(), Arc::clone(&schema));
        Ok(Some(schema))
    }
}

fn no_envelope() -> Error {
    Error::data("the record is not a JSON object with only the fields \"schema\" and \"payload\"")
        .with_remedy("For plain JSON, set the converter's schemas.enable to false.")
}
