//! Values as documents.
//!
//! A document is what `JsonConverter` writes, except where that would not fit the mapping of its schema: a decimal is a
//! number, a date is ISO 8601 text, and the entries of a map that is no object are `{"key":…,"value":…}`.
//! [Debezium's dates](crate::dates) are converted for an index that has mapped them as dates.

use highwater_calendar::iso;
use highwater_connect_api::model::{Field, Kind, Schema, Type, Value};
use highwater_connect_api::{Data, Error, Result};
use highwater_connect_converters::json::{self, write_string};

use crate::dates::DateType;

/// The deepest nesting of a value. By default the server accepts 20 levels of objects.
const DEPTH_MAX: usize = 100;

pub(crate) struct DocumentWriter {
    json: json::Writer,
    has_compact_maps: bool,
}

/// Writes one value that has a schema.
struct Encoder<'a> {
    writer: &'a mut DocumentWriter,
    schema: &'a Schema,
    has_dates: bool,
    out: &'a mut Vec<u8>,
}

impl DocumentWriter {
    pub(crate) fn new(has_compact_maps: bool) -> Self {
        let options = json::Options { replaces_null_with_default: false, ..json::Options::default() };
        Self { json: json::Writer::new(options), has_compact_maps }
    }

    /// A JSON object on one line.
    pub(crate) fn write(&mut self, data: &Data, ignores_schema: bool, has_dates: bool) -> Result<String> {
        let mut out = Vec::new();
        match &data.schema {
            Some(schema) if !ignores_schema => {
                Encoder { writer: self, schema, has_dates, out: &mut out }.value(schema.root(), &data.value, 0)?;
            }
            _ => self.json.write(data, &mut out)?,
        }

        if !out.starts_with(b"{") {
            return Err(Error::data(format_args!("a value of type {} is not a JSON object", data.value.kind_name()))
                .with_remedy("Read JSON text with JsonConverter, or wrap the value with HoistField$Value."));
        }
        String::from_utf8(out).map_err(Error::data)
    }
}

impl Encoder<'_> {
    fn value(&mut self, ty: &Type, value: &Value, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return Err(Error::data(format_args!("the value is nested deeper than {DEPTH_MAX} levels")));
        }

        let schema = self.schema;
        let date = DateType::of(ty).filter(|_| self.has_dates).and_then(|date_type| date_type.convert(value));
        let value = date.as_ref().unwrap_or(value);
        match (&ty.kind, value) {
            (_, Value::String(text)) => write_string(text, self.out),
            (_, Value::Decimal(number)) => self.text(&number.to_string()),
            (_, Value::Date(days)) => write_string(&iso::print_date(i64::from(*days)), self.out),
            (_, Value::Time(ms)) => self.text(&ms.to_string()),
            (_, Value::Timestamp(ms)) => self.text(&ms.to_string()),
            (Kind::Enum(names), Value::Enum(position)) if *position < names.symbols().len() => {
                write_string(&names.symbols()[*position], self.out);
            }
            (Kind::Struct(id), Value::Struct(values)) if values.len() == schema[*id].fields().len() => {
                self.fields(schema[*id].fields(), values, depth + 1)?;
            }
            (Kind::Union(branches), Value::Union(position, value)) if *position < branches.len() => {
                self.fields(&branches[*position..], std::slice::from_ref(value), depth + 1)?;
            }
            (Kind::Array(element), Value::Array(values)) => {
                self.list(*b"[]", values, |encoder, value| encoder.value(element, value, depth + 1))?;
            }
            (Kind::Map(key, element), Value::Map(entries)) => self.map(key, element, entries, depth + 1)?,
            _ => self.writer.json.write(&Data::schemaless(value.clone()), self.out)?,
        }
        Ok(())
    }

    fn fields(&mut self, fields: &[Field], values: &[Value], depth: usize) -> Result<()> {
        self.list(*b"{}", fields.iter().zip(values), |encoder, (field, value)| {
            write_string(&field.name, encoder.out);
            encoder.text(":");
            encoder.value(&field.ty, value, depth)
        })
    }

    fn map(&mut self, key_type: &Type, value_type: &Type, entries: &[(Value, Value)], depth: usize) -> Result<()> {
        if self.writer.has_compact_maps && key_type.kind == Kind::String {
            return self.list(*b"{}", entries, |encoder, (key, value)| {
                let Value::String(key) = key else {
                    return Err(Error::data("a map has a null key").with_remedy("Set compact.map.entries=false."));
                };
                write_string(key, encoder.out);
                encoder.text(":");
                encoder.value(value_type, value, depth)
            });
        }

        self.list(*b"[]", entries, |encoder, (key, value)| {
            encoder.text(r#"{"key":"#);
            encoder.value(key_type, key, depth)?;
            encoder.text(r#","value":"#);
            encoder.value(value_type, value, depth)?;
            encoder.text("}");
            Ok(())
        })
    }

    /// Writes elements between brackets, with commas between them.
    fn list<T>(
        &mut self,
        [open, close]: [u8; 2],
        elements: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        self.out.push(open);
        for (position, element) in elements.into_iter().enumerate() {
            if position > 0 {
                self.text(",");
            }
            write(self, element)?;
        }
        self.out.push(close);
        Ok(())
    }

    fn text(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }
}
