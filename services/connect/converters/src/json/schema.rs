//! Prints and parses the `schema` in `JsonConverter`'s envelope, `{"schema":…,"payload":…}`.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connect_api::model::{CodecError, Field, Kind, Schema, SchemaBuilder, StructId, Type, Value};
use highwater_formats::connect::{self, Metadata};
use highwater_formats::json::Json;
use highwater_formats::{DEPTH_MAX, SCHEMA_BYTES_MAX};

use super::Options;
use super::decode::{Decoder, FILLED_BYTES_FREE};
use super::encode::{Encoder, FieldNames, write_name, write_string};
use super::lexer::Lexer;
use crate::java::number::write_integer;

type Result<T> = std::result::Result<T, CodecError>;

pub(super) fn print(schema: &Schema, options: Options) -> Result<Vec<u8>> {
    let names = FieldNames::of(schema);
    let encoder = Encoder::new(schema, &names, options, &[]);
    let mut printer = Printer { schema, encoder, open: BTreeSet::new(), out: Vec::new() };
    printer.ty(schema.root(), None, 0)?;
    Ok(printer.out)
}

struct Printer<'a> {
    schema: &'a Schema,
    encoder: Encoder<'a>,
    /// The structs that enclose the type at hand.
    open: BTreeSet<StructId>,
    out: Vec<u8>,
}

impl Printer<'_> {
    fn ty(&mut self, ty: &Type, field: Option<&str>, depth: usize) -> Result<()> {
        if depth >= DEPTH_MAX || self.out.len() > SCHEMA_BYTES_MAX {
            return Err(CodecError::new("the schema is too large or too deeply nested for an envelope"));
        }

        match (&ty.kind, field) {
            (Kind::Any, Some(name)) => return Err(CodecError::new(format!("the field {name} has no type"))),
            (Kind::Any, None) => self.out.extend_from_slice(b"null"),
            _ => {
                self.out.extend_from_slice(b"{\"type\":");
                write_string(type_name(&ty.kind), &mut self.out);
                self.parts(&ty.kind, depth + 1)?;
                self.attributes(ty)?;
                self.text("field", field);
                self.out.push(b'}');
            }
        }
        Ok(())
    }

    fn parts(&mut self, kind: &Kind, depth: usize) -> Result<()> {
        match kind {
            Kind::Array(item) => self.member("items").ty(item, None, depth),
            Kind::Map(key, item) => {
                self.member("keys").ty(key, None, depth)?;
                self.member("values").ty(item, None, depth)
            }
            Kind::Struct(id) if !self.open.insert(*id) => Err(CodecError::new(format!(
                "the struct {} contains itself, which an envelope cannot describe",
                self.schema[*id].name()
            ))),
            Kind::Struct(id) => {
                self.fields(self.schema[*id].fields(), depth)?;
                self.open.remove(id);
                Ok(())
            }
            Kind::Union(branches) => self.fields(&connect::union_fields(branches), depth),
            _ => Ok(()),
        }
    }

    fn fields(&mut self, fields: &[Field], depth: usize) -> Result<()> {
        self.member("fields").out.push(b'[');
        for (position, field) in fields.iter().enumerate() {
            if position > 0 {
                self.out.push(b',');
            }
            self.ty(&field.ty, Some(&field.name), depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn attributes(&mut self, ty: &Type) -> Result<()> {
        let Metadata { name, version, doc, parameters } = Metadata::of(self.schema, ty);
        self.member("optional").out.extend_from_slice(if ty.optional { b"true" } else { b"false" });
        self.text("name", name.as_deref());
        if let Some(version) = version {
            write_integer(version, &mut self.member("version").out);
        }
        self.text("doc", doc.as_deref());

        if !parameters.is_empty() {
            self.member("parameters").out.push(b'{');
            for (position, (name, value)) in parameters.iter().enumerate() {
                write_name(position, name, &mut self.out);
                write_string(value, &mut self.out);
            }
            self.out.push(b'}');
        }

        let Some(default) = ty.default.as_ref().filter(|default| **default != Value::Null) else { return Ok(()) };
        self.member("default");
        self.encoder.value(ty, default, &mut self.out, 0)
    }

    fn text(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            write_string(text, &mut self.member(name).out);
        }
    }

    /// Starts a member that is not the first.
    fn member(&mut self, name: &str) -> &mut Self {
        write_name(1, name, &mut self.out);
        self
    }
}

fn type_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::Int8 => "int8",
        Kind::Int16 => "int16",
        Kind::Int32 | Kind::Date | Kind::Time => "int32",
        Kind::Int64 | Kind::Timestamp => "int64",
        Kind::Float32 => "float",
        Kind::Float64 => "double",
        Kind::String | Kind::Enum(_) => "string",
        Kind::Bytes | Kind::Decimal { .. } => "bytes",
        Kind::Array(_) => "array",
        Kind::Map(..) => "map",
        Kind::Struct(_) | Kind::Union(_) => "struct",
        Kind::Any => unreachable!("data without a schema has no type"),
    }
}

/// `None` for the text `null`.
pub(super) fn parse(text: &[u8], options: Options) -> Result<Option<Arc<Schema>>> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(invalid(format_args!("it has more than {SCHEMA_BYTES_MAX} bytes")));
    }
    let json = Json::parse(std::str::from_utf8(text).map_err(invalid)?).map_err(invalid)?;
    if json == Json::Null {
        return Ok(None);
    }

    let mut parser = Parser { builder: SchemaBuilder::default(), options, filled_bytes_left: FILLED_BYTES_FREE };
    let root = parser.ty(&json)?;
    Ok(Some(Arc::new(parser.builder.finish(root))))
}

/// Builds a schema from its JSON. It needs no depth limit, since the nesting of a [`Json`] is bounded.
struct Parser {
    builder: SchemaBuilder,
    options: Options,
    /// The bytes that filling in missing fields may still add to the schema's defaults, all together.
    filled_bytes_left: usize,
}

impl Parser {
    fn ty(&mut self, json: &Json) -> Result<Type> {
        let text = |name| json.get(name).and_then(Json::as_str).map(str::to_owned);
        let metadata = Metadata {
            name: text("name"),
            version: json.get("version").and_then(Json::as_i64).map(|version| version as i32),
            doc: text("doc"),
            parameters: parameters(json)?,
        };

        let mut ty = metadata.apply(self.kind(json)?).map_err(invalid)?;
        ty.optional = json.get("optional") == Some(&Json::Bool(true));
        if let Some(default) = json.get("default") {
            let value = self.default(&ty, default).map_err(invalid)?;
            ty.default = (value != Value::Null).then_some(value);
        }
        Ok(ty)
    }

    fn kind(&mut self, json: &Json) -> Result<Kind> {
        let mut part = |name| self.ty(json.get(name).unwrap_or(&Json::Null)).map(Box::new);
        Ok(match json.get("type").and_then(Json::as_str).ok_or_else(|| invalid("a type is missing"))? {
            "boolean" => Kind::Boolean,
            "int8" => Kind::Int8,
            "int16" => Kind::Int16,
            "int32" => Kind::Int32,
            "int64" => Kind::Int64,
            "float" => Kind::Float32,
            "double" => Kind::Float64,
            "string" => Kind::String,
            "bytes" => Kind::Bytes,
            "array" => Kind::Array(part("items")?),
            "map" => Kind::Map(part("keys")?, part("values")?),
            "struct" => Kind::Struct(self.fields(json)?),
            other => return Err(invalid(format_args!("the type {other:.40} is unknown"))),
        })
    }

    fn fields(&mut self, json: &Json) -> Result<StructId> {
        let members = json.get("fields").and_then(Json::as_array).ok_or_else(|| invalid("a struct has no fields"))?;
        let id = self.builder.declare(json.get("name").and_then(Json::as_str).unwrap_or_default());

        let mut fields = Vec::new();
        let mut names = BTreeSet::new();
        for member in members {
            let name = member.get("field").and_then(Json::as_str).unwrap_or_default();
            if name.is_empty() || !names.insert(name) {
                return Err(invalid("a field has no name, or that of another"));
            }
            fields.push(Field::new(name, self.ty(member).map_err(|error| error.in_field(name))?));
        }

        self.builder.define(id, fields);
        Ok(id)
    }

    fn default(&mut self, ty: &Type, json: &Json) -> Result<Value> {
        let text = json.to_string();
        let mut decoder = Decoder::new(Lexer::new(text.as_bytes()), self.builder.structs(), self.options);
        decoder.filled_bytes_left = self.filled_bytes_left;

        let value = decoder.value(ty, 0);
        self.filled_bytes_left = decoder.filled_bytes_left;
        value
    }
}

fn parameters(json: &Json) -> Result<Vec<(String, String)>> {
    let members = json.get("parameters").and_then(Json::as_object).into_iter().flat_map(|object| object.iter());
    let parameter = |(name, value): (&str, &Json)| Some((name.to_owned(), value.as_str()?.to_owned()));
    members.map(parameter).collect::<Option<_>>().ok_or_else(|| invalid("a parameter is not a string"))
}

fn invalid(why: impl std::fmt::Display) -> CodecError {
    CodecError::new(format!("invalid schema: {why}"))
}
