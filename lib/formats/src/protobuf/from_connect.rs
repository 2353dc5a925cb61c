//! Prints Connect's types as a proto3 file, in the shape that Confluent's converter gives it.
//!
//! Fields are numbered by position. A struct is a message within the first message that uses it. Names, versions and
//! parameters are `params` of Confluent's options `field_meta` and `message_meta`.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::to_connect::{FIELD, NAME, PARAMETER, TYPE, VERSION};
use crate::DEPTH_MAX;
use crate::connect::{DATE_MESSAGE, Definitions, Metadata, Options, TIME_MESSAGE, scrub, scrub_fields, scrub_path};
use crate::model::{CodecError, Field, Kind, Schema, StructId, Type};

type Printed<T> = Result<T, CodecError>;
type Params = Vec<(String, String)>;

/// `schema` has no enum and no union.
pub(crate) fn from_connect(schema: &Schema, options: Options) -> Printed<String> {
    let mut printer = Printer { schema, options, definitions: Definitions::default(), imports: BTreeSet::new() };
    let mut body = String::new();
    let root = schema.root();
    let package = if let Kind::Struct(id) = root.kind {
        let package = schema[id].name().rsplit_once('.').map_or(String::new(), |(package, _)| scrub_path(package));
        let scope = if package.is_empty() { String::new() } else { format!(".{package}") };
        printer.message(id, root, &scope, &mut body, 0)?;
        package
    } else {
        let (keyword, wrapper) = scalar(&root.kind).ok_or_else(|| {
            CodecError::new("Protobuf needs a struct, a string, bytes, a boolean or a number as the whole value")
        })?;
        let options = printer.field_options(root, Vec::new());
        body = format!("message {wrapper} {{ {keyword} value = 1{options}; }}");
        "google.protobuf".to_owned()
    };
    let package = if package.is_empty() { package } else { format!("package {package};") };
    let imports: String = printer.imports.iter().map(|file| format!("import \"{file}\";")).collect();
    Ok(format!("syntax = \"proto3\"; {package} {imports} {body}"))
}

struct Printer<'a> {
    schema: &'a Schema,
    options: Options,
    /// By full name with a leading dot. Fields are in here too, since they share a scope with nested messages.
    definitions: Definitions,
    imports: BTreeSet<&'static str>,
}

impl Printer<'_> {
    /// Defines the message in `scope` unless it is defined, and returns its full name.
    fn message(&mut self, id: StructId, ty: &Type, scope: &str, out: &mut String, depth: usize) -> Printed<String> {
        if let Some(name) = self.definitions.find(self.schema, id) {
            return Ok(name.to_owned());
        }
        if depth > DEPTH_MAX {
            return Err(CodecError::new("the schema is too deeply nested"));
        }
        let own = self.schema[id].name();
        let fields = self.schema[id].fields();
        let simple = own.rsplit('.').next().filter(|name| !name.is_empty()).unwrap_or("ConnectDefault1");
        let name = self.definitions.define(id, &format!("{scope}.{}", scrub(simple)));
        let identifiers = scrub_fields(fields)?;
        for identifier in &identifiers {
            self.definitions.reserve(&format!("{name}.{identifier}"));
        }

        let mut params = Params::from_iter((name[1..] != *own).then(|| (NAME.to_owned(), own.to_owned())));
        params.extend(self.params(ty).into_iter().filter(|_| depth == 0));
        let mut body =
            self.meta(&params).map_or(String::new(), |meta| format!("option (confluent.message_meta) = {meta};"));
        for ((field, identifier), number) in fields.iter().zip(identifiers).zip(1..) {
            let declared = self.field_type(&field.ty, &name, &mut body, depth + 1);
            let declared = declared.map_err(|error| error.in_field(&field.name))?;
            let options = self.field_options(&field.ty, original_name(field, &identifier));
            write!(body, "{declared} {identifier} = {number}{options};").expect("a string takes any text");
        }
        write!(out, "message {} {{ {body} }}", &name[scope.len() + 1..]).expect("a string takes any text");
        Ok(name)
    }

    fn field_type(&mut self, ty: &Type, scope: &str, out: &mut String, depth: usize) -> Printed<String> {
        Ok(match (&ty.kind, scalar(&ty.kind)) {
            (Kind::Array(item), _) => format!("repeated {}", self.element(item, scope, out, depth)?),
            (Kind::Map(key, item), _) => {
                let keyword = scalar(&key.kind).map(|(keyword, _)| keyword);
                let key = keyword.filter(|keyword| !matches!(*keyword, "float" | "double" | "bytes"));
                let key =
                    key.ok_or_else(|| CodecError::new("a Protobuf map needs strings, integers or booleans as keys"))?;
                format!("map<{key}, {}>", self.element(item, scope, out, depth)?)
            }
            (_, Some((_, wrapper))) if ty.optional && self.options.wraps_optionals => {
                self.import("google/protobuf/wrappers.proto", &format!("google.protobuf.{wrapper}"))
            }
            (_, Some((keyword, _))) if ty.optional => format!("optional {keyword}"),
            _ => self.element(ty, scope, out, depth)?,
        })
    }

    fn element(&mut self, ty: &Type, scope: &str, out: &mut String, depth: usize) -> Printed<String> {
        Ok(match (&ty.kind, scalar(&ty.kind)) {
            (_, Some((keyword, _))) => keyword.to_owned(),
            (Kind::Struct(id), _) => self.message(*id, ty, scope, out, depth)?,
            (Kind::Decimal { .. }, _) => self.import("confluent/type/decimal.proto", "confluent.type.Decimal"),
            (Kind::Date, _) => self.import("google/type/date.proto", DATE_MESSAGE),
            (Kind::Time, _) => self.import("google/type/timeofday.proto", TIME_MESSAGE),
            (Kind::Timestamp, _) => self.import("google/protobuf/timestamp.proto", "google.protobuf.Timestamp"),
            (Kind::Any, _) => return Err(CodecError::new("Protobuf needs a schema for every value")),
            _ => return Err(CodecError::new("Protobuf has no array or map directly within another")),
        })
    }

    fn import(&mut self, file: &'static str, message: &str) -> String {
        self.imports.insert(file);
        format!(".{message}")
    }

    /// The options of an array or a map describe its values.
    fn field_options(&mut self, ty: &Type, mut params: Params) -> String {
        params.extend(self.params(if let Kind::Array(item) | Kind::Map(_, item) = &ty.kind { item } else { ty }));
        self.meta(&params).map_or(String::new(), |meta| format!(" [(confluent.field_meta) = {meta}]"))
    }

    fn params(&self, ty: &Type) -> Params {
        let implied = match ty.kind {
            Kind::Int8 => vec![(TYPE, "int8".to_owned())],
            Kind::Int16 => vec![(TYPE, "int16".to_owned())],
            Kind::Decimal { precision, scale } => precision
                .map(|digits| ("precision", digits.to_string()))
                .into_iter()
                .chain([("scale", scale.to_string())])
                .collect(),
            _ => Vec::new(),
        };
        // What a logical type implies is implied by its message too.
        let Metadata { name, version, parameters, .. } =
            Metadata::of(self.schema, &Type { kind: Kind::Any, ..ty.clone() });
        let own = [name.map(|name| (NAME, name)), version.map(|version| (VERSION, version.to_string()))];
        let named = implied.into_iter().chain(own.into_iter().flatten()).map(|(key, value)| (key.to_owned(), value));
        named.chain(parameters.into_iter().map(|(key, value)| (format!("{PARAMETER}{key}"), value))).collect()
    }

    fn meta(&mut self, params: &Params) -> Option<String> {
        params.first()?;
        self.imports.insert(super::builtin::META);
        let entries = params.iter().map(|(key, value)| format!("{{ key: {}, value: {} }}", quoted(key), quoted(value)));
        Some(format!("{{ params: [{}] }}", entries.collect::<Vec<_>>().join(", ")))
    }
}

fn original_name(field: &Field, identifier: &str) -> Params {
    Params::from_iter((field.name != identifier).then(|| (FIELD.to_owned(), field.name.clone())))
}

/// The keyword and the wrapper message of a scalar.
fn scalar(kind: &Kind) -> Option<(&'static str, &'static str)> {
    Some(match kind {
        Kind::Boolean => ("bool", "BoolValue"),
        Kind::Int8 | Kind::Int16 | Kind::Int32 => ("int32", "Int32Value"),
        Kind::Int64 => ("int64", "Int64Value"),
        Kind::Float32 => ("float", "FloatValue"),
        Kind::Float64 => ("double", "DoubleValue"),
        Kind::String => ("string", "StringValue"),
        Kind::Bytes => ("bytes", "BytesValue"),
        _ => return None,
    })
}

fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|character| match character {
        '"' | '\\' | '\0'..='\x1f' | '\x7f' => format!("\\{:03o}", u32::from(character)),
        _ => character.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
