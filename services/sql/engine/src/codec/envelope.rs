//! What Connect's JSON converter writes by default: an object of a `schema` and a `payload`.
//!
//! The schema says which strings are decimals, and what an integer counts. A source declares either the payload's
//! fields, or the column `payload` itself.

use std::sync::{Arc, Mutex, PoisonError};

use highwater_sql_expr::Value;
use highwater_sql_expr::json::Typed;
use highwater_sql_expr::logical::ConnectSchema;
use highwater_sql_syntax::{Result, Type};
use serde::Deserialize;
use serde_json::value::RawValue;

const CONNECT_TYPES: [&str; 12] =
    ["struct", "array", "map", "string", "bytes", "boolean", "int8", "int16", "int32", "int64", "float", "double"];

/// Reads JSON with or without an envelope. It keeps the last schema and its text, since the records repeat it.
#[derive(Default)]
pub(super) struct Envelopes(Mutex<Option<(String, Arc<ConnectSchema>)>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    #[serde(borrow)]
    payload: &'a RawValue,
}

impl Envelopes {
    /// `declared` has all columns, and `typed` those in use.
    pub fn read(&self, bytes: &[u8], typed: Typed<'_>, declared: &Type) -> Result<Value> {
        let Some(envelope) = Envelope::parse(bytes) else { return typed.read(bytes) };
        let Some(whole) = self.schema_of(&envelope) else { return typed.read(bytes) };
        let schema = &whole.fields[0];
        if is_whole_envelope(declared, schema) {
            return Typed { schema: Some(&whole), ..typed }.read(bytes);
        }

        let payload = envelope.payload.get().as_bytes();
        let typed = Typed { schema: Some(schema), ..typed };
        match &schema.fields[..] {
            // The key of a captured table is a struct, even of one column.
            [only] if !declared.is_nested() => {
                let wrapper = Type::Struct(vec![(only.field.clone(), declared.clone())]);
                let wrapped = Typed { ty: &wrapper, ..typed }.read(payload)?;
                Ok(if let Value::Struct(mut fields) = wrapped { fields.swap_remove(0) } else { Value::Null })
            }
            _ => typed.read(payload),
        }
    }

    /// The schema of a whole document, if that is an envelope.
    pub fn whole_schema(&self, bytes: &[u8]) -> Option<Arc<ConnectSchema>> {
        self.schema_of(&Envelope::parse(bytes)?)
    }

    fn schema_of(&self, envelope: &Envelope<'_>) -> Option<Arc<ConnectSchema>> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().is_none_or(|(text, _)| text != envelope.schema.get()) {
            *last = Some((envelope.schema.get().to_owned(), Arc::new(envelope.whole_schema()?)));
        }
        last.as_ref().map(|(_, schema)| Arc::clone(schema))
    }
}

impl<'a> Envelope<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        if may_be_envelope(bytes) { serde_json::from_slice(bytes).ok() } else { None }
    }

    /// A struct whose only field is the payload.
    fn whole_schema(&self) -> Option<ConnectSchema> {
        let mut payload: ConnectSchema = serde_json::from_str(self.schema.get()).ok()?;
        if !CONNECT_TYPES.contains(&payload.kind.as_str()) {
            return None;
        }
        payload.field = "payload".to_owned();
        Some(ConnectSchema { fields: vec![payload], ..ConnectSchema::default() })
    }
}

/// Rules other documents out by their first field, so that they are not parsed twice.
#[inline]
pub(super) fn may_be_envelope(bytes: &[u8]) -> bool {
    let Some(fields) = bytes.trim_ascii_start().strip_prefix(b"{").map(<[u8]>::trim_ascii_start) else { return false };
    fields.starts_with(br#""schema""#) || fields.starts_with(br#""payload""#)
}

/// The schema of a whole document, if that is an envelope.
pub(crate) fn schema_of_envelope(bytes: &[u8]) -> Option<ConnectSchema> {
    Envelope::parse(bytes)?.whole_schema()
}

/// Whether a type describes the envelope. The rows of an outbox table have a `payload` of their own.
fn is_whole_envelope(declared: &Type, payload: &ConnectSchema) -> bool {
    let Type::Struct(columns) = declared else { return matches!(declared, Type::String | Type::Map(..)) };
    let is_of_envelope = |name: &str| name.eq_ignore_ascii_case("payload") || name.eq_ignore_ascii_case("schema");
    let is_of_payload = |name: &str| payload.fields.iter().any(|schema| schema.field.eq_ignore_ascii_case(name));

    columns.iter().any(|(name, _)| is_of_envelope(name))
        && columns.iter().all(|(name, _)| is_of_envelope(name) || !is_of_payload(name))
}
