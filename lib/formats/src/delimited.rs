//! Delimited text, one record to a payload: ksqlDB's `DELIMITED` format, quoted as in RFC 4180.

#[cfg(test)]
mod tests;

use crate::SchemaError;
use crate::csv::{self, Fields, Syntax};
use crate::json::scalar::{self, Times};
use crate::json::utf8;
use crate::model::{Codec, CodecError, Field, Kind, Schema, Type, Value};

/// The codec of a struct whose fields have no parts, or of one such value.
///
/// An empty field is null, and `""` is the empty string. Bytes are base64. Dates and times are written as numbers, and
/// read from those or from ISO 8601.
#[derive(Clone, Debug)]
pub struct DelimitedCodec {
    schema: Schema,
    delimiter: char,
}

impl DelimitedCodec {
    /// The codec for values of `schema`.
    ///
    /// # Errors
    /// The schema is not flat or has no field, or the delimiter is a quote or ends a line.
    pub fn new(schema: Schema, delimiter: char) -> Result<Self, SchemaError> {
        let refuse = |place: &str, message: &str| Err(SchemaError { place: place.into(), message: message.into() });
        if matches!(delimiter, '"' | '\r' | '\n') {
            return refuse("", "the delimiter is a quote or a line break");
        }

        let codec = Self { schema, delimiter };
        let nested = match codec.fields() {
            Some([]) => return refuse("", "delimited text needs at least one field"),
            Some(fields) => fields.iter().find(|field| !is_flat(&field.ty)).map(|field| field.name.as_str()),
            None => (!is_flat(codec.schema.root())).then_some(""),
        };
        match nested {
            Some(place) => refuse(place, "delimited text cannot hold an array, map, struct, union or untyped value"),
            None => Ok(codec),
        }
    }

    fn fields(&self) -> Option<&[Field]> {
        if let Kind::Struct(id) = self.schema.root().kind { Some(self.schema[id].fields()) } else { None }
    }

    fn write(&self, ty: &Type, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        if ty.optional && *value == Value::Null {
            return Ok(());
        }

        let text = scalar::print(&ty.kind, value, Times::Numbers)?.text;
        // Without quotes, a byte order mark at the start of the payload would be dropped on reading.
        out.extend_from_slice(csv::quote(&text, &[self.delimiter, '\u{feff}']).as_bytes());
        Ok(())
    }
}

impl Codec for DelimitedCodec {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        let mut record = Fields::new(utf8(payload)?, self.delimiter, Syntax::Payload);
        let value = match self.fields() {
            Some(fields) => {
                let read_field =
                    |Field { name, ty }: &Field| read(ty, &mut record).map_err(|error| error.in_field(name));
                Value::Struct(fields.iter().map(read_field).collect::<Result<_, _>>()?)
            }
            None => read(self.schema.root(), &mut record)?,
        };

        if record.next().is_some() {
            return Err(CodecError::new("the record has more fields than the schema"));
        }
        Ok(value)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let Some(fields) = self.fields() else { return self.write(self.schema.root(), value, out) };
        let values = match value {
            Value::Struct(values) if values.len() == fields.len() => values,
            _ => return Err(CodecError::mismatch(format_args!("a struct of {} fields", fields.len()), value)),
        };

        for (position, (Field { name, ty }, value)) in fields.iter().zip(values).enumerate() {
            if position > 0 {
                out.extend(self.delimiter.encode_utf8(&mut [0; 4]).bytes());
            }
            self.write(ty, value, out).map_err(|error| error.in_field(name))?;
        }
        Ok(())
    }

    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        self.decode(payload).map(drop)
    }
}

/// Reads the next field of a record.
fn read(ty: &Type, record: &mut Fields<'_>) -> Result<Value, CodecError> {
    let field = record.next().ok_or_else(|| CodecError::new("the record ends before this field"))?;
    match field.map_err(|error| CodecError::new(error.to_string()))? {
        Some(text) => scalar::parse(&ty.kind, &text),
        None if ty.optional => Ok(Value::Null),
        // Other programs do not quote the empty string.
        None => ty.default.clone().map_or_else(|| scalar::parse(&ty.kind, ""), Ok),
    }
}

fn is_flat(ty: &Type) -> bool {
    !matches!(ty.kind, Kind::Any | Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) | Kind::Union(_))
}
