//! Reads records, and each schema's text only once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use highwater_connect_api::model::{CodecError, Schema, Value};
use highwater_connect_api::{Data, Error, Result};

use super::decode::Decoder;
use super::lexer::{Lexer, Token};
use super::{Options, schema};

/// The most schemas that a reader remembers.
const SCHEMAS_MAX: usize = 4096;
/// The most bytes of schemas' texts that a reader remembers.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// Reads one JSON value without a schema. An object is a map. An integer is an `Int64` and another number a `Float64`,
/// unless only a decimal has all of its digits.
///
/// # Errors
/// Invalid JSON, also after the value.
pub fn read(bytes: &[u8]) -> Result<Value> {
    let mut decoder = Decoder::new(Lexer::new(bytes), &[], Options::default());
    let value = decoder.schemaless(0)?;
    if decoder.lexer.rest().is_empty() { Ok(value) } else { Err(decoder.lexer.expected("the end").into()) }
}

/// Whether the text is one JSON value.
pub fn is_valid(bytes: &[u8]) -> bool {
    serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok()
}

/// Reads the records of `JsonConverter`. Records whose schemas have the same text share one `Arc`.
#[derive(Debug, Default)]
pub struct Reader {
    options: Options,
    keeps_nulls: bool,
    drops_unknown_fields: bool,
    /// No key is a prefix of another, since each is a whole JSON object.
    schemas: BTreeMap<Box<[u8]>, Arc<Schema>>,
    text_bytes: usize,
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

    /// The same reader, which skips the members that a schema lacks.
    pub(super) fn dropping_unknown_fields(self) -> Self {
        Self { drops_unknown_fields: true, ..self }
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
        check_end(&mut lexer)?;
        Ok(data)
    }

    /// Reads a payload without its envelope. As in Java, an empty text without a schema is null.
    pub(super) fn read_payload(&mut self, schema: Option<&Arc<Schema>>, bytes: &[u8]) -> Result<Data> {
        let mut lexer = Lexer::new(bytes);
        if schema.is_none() && lexer.rest().is_empty() {
            return Ok(Data::NULL);
        }
        let data = self.payload(schema, &mut lexer)?;
        check_end(&mut lexer)?;
        Ok(data)
    }

    fn payload(&self, schema: Option<&Arc<Schema>>, lexer: &mut Lexer<'_>) -> Result<Data> {
        let mut decoder = Decoder::new(lexer.clone(), schema.map_or(&[], |schema| schema.structs()), self.options);
        decoder.keeps_nulls = self.keeps_nulls;
        decoder.drops_unknown_fields = self.drops_unknown_fields;
        let value = match schema {
            Some(schema) => decoder.value(schema.root(), 0),
            None => decoder.schemaless(0),
        };

        let value = value.map_err(|error| {
            Error::data(error).with_remedy(match decoder.has_unknown_field {
                true => "Add it to the schema. JsonConverter leaves such members out with drop.unknown.fields=true.",
                false => "Correct the producer or the schema, and skip such records with errors.tolerance=all.",
            })
        })?;
        *lexer = decoder.lexer;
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

/// Fails if there is text after the value. Producers in C may send their string's terminator.
fn check_end(lexer: &mut Lexer<'_>) -> Result<()> {
    if lexer.rest().iter().all(|byte| *byte == 0) {
        return Ok(());
    }
    Err(Error::data("the record has more text after its first JSON value")
        .with_remedy("Read such records with StringConverter, or skip them with errors.tolerance=all."))
}

fn no_envelope() -> Error {
    Error::data("the record is not a JSON object with only the fields \"schema\" and \"payload\"")
        .with_remedy("For plain JSON, set the converter's schemas.enable to false.")
}
