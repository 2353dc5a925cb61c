//! Turns a record's key and value into BSON documents. No value is rounded, and nesting is bounded.

use std::fmt;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Error, Record, Result};
use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, DateTime, Document, RawBsonRef, RawDocument};

use crate::extended_json;

/// MongoDB's limit on nesting.
const DEPTH_MAX: usize = 100;
const DAY_MS: i64 = 86_400_000;

/// The key and the value of a record; `None` where they are null.
pub(crate) struct Documents {
    /// A key that is not a document is an error only where it is used.
    pub key: Result<Option<Document>>,
    pub value: Option<Document>,
}

/// The key or the value of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
}

impl Documents {
    pub(crate) fn of(record: &Record) -> Result<Self> {
        Ok(Self {
            key: document(&record.key).map_err(|error| error.about("the key")),
            value: document(&record.value).map_err(|error| error.about("the value"))?,
        })
    }

    pub(crate) fn optional(&self, part: Part) -> Result<Option<&Document>> {
        match part {
            Part::Key => self.key.as_ref().map(Option::as_ref).map_err(Error::clone),
            Part::Value => Ok(self.value.as_ref()),
        }
    }

    pub(crate) fn required(&self, part: Part) -> Result<&Document> {
        self.optional(part)?.ok_or_else(|| Error::data(format_args!("the record has no {part} to identify a document")))
    }

    pub(crate) fn part_mut(&mut self, part: Part) -> Option<&mut Document> {
        match part {
            Part::Key => self.key.as_mut().ok()?.as_mut(),
            Part::Value => self.value.as_mut(),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// Rejects a value that is inside too many documents and arrays.
pub(crate) fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        return Err(Error::data(format_args!("it is nested deeper than MongoDB's limit of {DEPTH_MAX} levels")));
    }
    Ok(())
}

/// An integer of either width.
pub(crate) fn integer(value: &Bson) -> Option<i64> {
    value.as_i64().or(value.as_i32().map(i64::from))
}

fn document(data: &Data) -> Result<Option<Document>> {
    let schema = data.schema.as_deref();
    let converted = match &data.value {
        Value::Null => return Ok(None),
        Value::String(text) => extended_json::parse(text)?,
        Value::Bytes(bytes) => {
            let raw = RawDocument::from_bytes(bytes).map_err(invalid_bson)?;
            check_raw_depth(raw, 1)?;
            Bson::Document(raw.try_into().map_err(invalid_bson)?)
        }
        value => Place { schema, kind: schema.map(|schema| &schema.root().kind), depth: 0 }.convert(value)?,
    };

    let Bson::Document(document) = converted else {
        return Err(Error::data("it is not a document").with_remedy("Wrap it in one with the transform HoistField."));
    };
    Ok(Some(document))
}

/// The library decodes recursively and without a limit, so this check comes first.
fn check_raw_depth(document: &RawDocument, depth: usize) -> Result<()> {
    check_depth(depth)?;
    for element in document {
        let (_, value) = element.map_err(invalid_bson)?;
        let inner = match value {
            RawBsonRef::Document(inner) => inner,
            RawBsonRef::Array(items) => RawDocument::from_bytes(items.as_bytes()).map_err(invalid_bson)?,
            RawBsonRef::JavaScriptCodeWithScope(code) => code.scope,
            _ => continue,
        };
        check_raw_depth(inner, depth + 1)?;
    }
    Ok(())
}

fn invalid_bson(error: mongodb::bson::error::Error) -> Error {
    Error::data(format_args!("its bytes are not BSON: {error}")).with_remedy("Set the converter that fits the topic.")
}

/// A position in a value, with its type if there is a schema.
#[derive(Clone, Copy)]
struct Place<'a> {
    schema: Option<&'a Schema>,
    kind: Option<&'a Kind>,
    depth: usize,
}

impl<'a> Place<'a> {
    fn convert(self, value: &Value) -> Result<Bson> {
        check_depth(self.depth)?;
        Ok(match value {
            Value::Null => Bson::Null,
            Value::Boolean(flag) => Bson::Boolean(*flag),
            Value::Int8(number) => Bson::Int32((*number).into()),
            Value::Int16(number) => Bson::Int32((*number).into()),
            Value::Int32(number) => Bson::Int32(*number),
            Value::Int64(number) => Bson::Int64(*number),
            Value::Float32(number) => Bson::Double((*number).into()),
            Value::Float64(number) => Bson::Double(*number),
            Value::String(text) => Bson::String(text.clone()),
            Value::Bytes(bytes) => Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: bytes.to_vec() }),
            Value::Decimal(decimal) => Bson::Decimal128(decimal.to_string().parse().map_err(|_| too_precise())?),
            Value::Date(days) => Bson::DateTime(DateTime::from_millis(i64::from(*days) * DAY_MS)),
            Value::Time(ms) => Bson::DateTime(DateTime::from_millis((*ms).into())),
            Value::Timestamp(ms) => Bson::DateTime(DateTime::from_millis(*ms)),
            Value::Array(items) => {
                Bson::Array(items.iter().map(|item| self.item().convert(item)).collect::<Result<_>>()?)
            }
            Value::Map(entries) => self.convert_map(entries)?,
            Value::Struct(values) => self.convert_struct(values)?,
            Value::Enum(position) => self.convert_enum(*position)?,
            Value::Union(position, value) => self.convert_union(*position, value)?,
        })
    }

    /// The order of fields is part of a compound `_id`. It is that of the `HashMap` in which Java's converters return a
    /// map, so that a key finds the document that the Java connector has written.
    fn convert_map(self, entries: &[(Value, Value)]) -> Result<Bson> {
        let mut fields = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let Value::String(name) = key else { return Err(Error::data("a map has a key that is not a string")) };
            fields.push((name.clone(), self.item().convert(value)?));
        }

        let buckets = (fields.len() * 4).div_ceil(3).next_power_of_two().max(16);
        fields.sort_by_cached_key(|(name, _)| java_hash(name) as usize % buckets);
        Ok(Bson::Document(fields.into_iter().collect()))
    }

    fn convert_struct(self, values: &[Value]) -> Result<Bson> {
        let Some((schema, Kind::Struct(id))) = self.schema.zip(self.kind) else { return Err(mismatch()) };
        let mut document = Document::new();
        for (field, value) in schema[*id].fields().iter().zip(values) {
            let converted =
                self.inner(Some(&field.ty.kind)).convert(value).map_err(|error| error.about(&field.name))?;
            document.insert(&field.name, converted);
        }
        Ok(Bson::Document(document))
    }

    fn convert_enum(self, position: usize) -> Result<Bson> {
        let Some(Kind::Enum(symbols)) = self.kind else { return Err(mismatch()) };
        symbols.symbols().get(position).cloned().map(Bson::String).ok_or_else(mismatch)
    }

    /// As in Java's converters, a union is a struct with a field for each branch.
    fn convert_union(self, position: usize, value: &Value) -> Result<Bson> {
        let Some(Kind::Union(branches)) = self.kind else { return Err(mismatch()) };
        let chosen = branches.get(position).ok_or_else(mismatch)?;
        let mut document: Document = branches.iter().map(|branch| (branch.name.clone(), Bson::Null)).collect();
        document.insert(&chosen.name, self.inner(Some(&chosen.ty.kind)).convert(value)?);
        Ok(Bson::Document(document))
    }

    /// The place of an array's elements or a map's values.
    fn item(self) -> Self {
        match self.kind {
            Some(Kind::Array(ty) | Kind::Map(_, ty)) => self.inner(Some(&ty.kind)),
            _ => self.inner(None),
        }
    }

    fn inner(self, kind: Option<&'a Kind>) -> Self {
        Self { kind, depth: self.depth + 1, ..self }
    }
}

/// The hash by which Java's `HashMap` chooses a string's bucket.
fn java_hash(text: &str) -> u32 {
    let hash = text.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash ^ (hash >> 16)
}

fn too_precise() -> Error {
    Error::data("a decimal does not fit the 34 digits of Decimal128")
        .with_remedy("Send it as a string, for example with the source's decimal.handling.mode=string.")
}

fn mismatch() -> Error {
    Error::data("a value does not match its schema")
}
