//! Delimited text, one record to a payload: ksqlDB's `DELIMITED` format, quoted as in RFC 4180.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use crate::SchemaError;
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
        let codec = Self { schema, delimiter };
        let is_flat = |ty: &Type| {
            !matches!(ty.kind, Kind::Any | Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) | Kind::Union(_))
        };
        let nested = match codec.fields() {
            _ if matches!(delimiter, '"' | '\r' | '\n') => {
                return refuse("", "the delimiter is a quote or a line break");
            }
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

    /// Reads the next field. `rest` is `None` after the last one.
    fn read(&self, ty: &Type, rest: &mut Option<&str>) -> Result<Value, CodecError> {
        let line = rest.ok_or_else(|| CodecError::new("the record ends before this field"))?;
        let (text, after) = match line.strip_prefix('"') {
            Some(quoted) => unquote(quoted).map(|(text, after)| (Some(Cow::Owned(text)), after))?,
            None => {
                let (text, after) = line.split_at(line.find([self.delimiter, '\r', '\n']).unwrap_or(line.len()));
                ((!text.is_empty()).then_some(Cow::Borrowed(text)), after)
            }
        };
        *rest = after.strip_prefix(self.delimiter);
        if rest.is_none() && !matches!(after, "" | "\n" | "\r\n") {
            return Err(CodecError::new("expected the delimiter or the end of the record after the field"));
        }
        match text {
            Some(text) => scalar::parse(&ty.kind, &text),
            None if ty.optional => Ok(Value::Null),
            // Other programs do not quote the empty string.
            None => ty.default.clone().map_or_else(|| scalar::parse(&ty.kind, ""), Ok),
        }
    }

    fn write(&self, ty: &Type, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        if ty.optional && *value == Value::Null {
            return Ok(());
        }
        let text = scalar::print(&ty.kind, value, Times::Numbers)?.text;
        if text.is_empty() || text.contains([self.delimiter, '"', '\r', '\n', '\u{feff}']) {
            out.extend(format!("\"{}\"", text.replace('"', "\"\"")).bytes());
        } else {
            out.extend(text.bytes());
        }
        Ok(())
    }
}

impl Codec for DelimitedCodec {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        let mut rest = Some(utf8(payload)?);
        let value = match self.fields() {
            Some(fields) => {
                let read = |Field { name, ty }: &Field| self.read(ty, &mut rest).map_err(|error| error.in_field(name));
                Value::Struct(fields.iter().map(read).collect::<Result<_, _>>()?)
            }
            None => self.read(self.schema.root(), &mut rest)?,
        };
        rest.map_or(Ok(value), |_| Err(CodecError::new("the record has more fields than the schema")))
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

/// The text up to the closing quote, and what follows that.
fn unquote(mut rest: &str) -> Result<(String, &str), CodecError> {
    let mut text = String::new();
    loop {
        let (piece, after) = rest.split_once('"').ok_or_else(|| CodecError::new("a quote is not closed"))?;
        text += piece;
        let Some(more) = after.strip_prefix('"') else { return Ok((text, after)) };
        text.push('"');
        rest = more;
    }
}
