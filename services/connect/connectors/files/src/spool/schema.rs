//! SpoolDir's JSON form of a Connect schema.

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type};
use highwater_connect_api::{Error, Result};
use highwater_formats::connect::Metadata;
use highwater_formats::json::{Json, parse_scalar};

use super::values::text_of;

const MEMBERS: [&str; 10] = [
    "type",
    "name",
    "version",
    "doc",
    "parameters",
    "isOptional",
    "defaultValue",
    "fieldSchemas",
    "keySchema",
    "valueSchema",
];

/// Parses the schema of a struct.
pub(super) fn parse(text: &str) -> Result<Schema> {
    let json = Json::parse(text).map_err(Error::config)?;
    let mut builder = SchemaBuilder::default();
    let root = parse_type(&json, &mut builder)?;
    if !matches!(root.kind, Kind::Struct(_)) {
        return Err(Error::config("must have the type STRUCT"));
    }
    Ok(builder.finish(root))
}

/// The schema of a struct whose fields have types of `source`.
pub(super) fn of_fields(mut source: SchemaBuilder, name: &str, fields: Vec<Field>) -> Schema {
    let id = source.declare(name);
    source.define(id, fields);
    source.finish(Kind::Struct(id))
}

/// The fields of the outermost struct.
pub(super) fn fields(schema: &Schema) -> &[Field] {
    if let Kind::Struct(id) = schema.root().kind { schema[id].fields() } else { &[] }
}

fn parse_type(json: &Json, builder: &mut SchemaBuilder) -> Result<Type> {
    if let Some((unknown, _)) = members(json).find(|(name, _)| !MEMBERS.contains(name)) {
        return Err(Error::config(format_args!("{unknown:.100} is none of {}", MEMBERS.join(", "))));
    }

    let text = |member| json.get(member).and_then(Json::as_str).map(str::to_owned);
    let parameters = json.get("parameters").into_iter().flat_map(members);
    let metadata = Metadata {
        name: text("name"),
        version: json.get("version").and_then(Json::as_i64).and_then(|version| version.try_into().ok()),
        doc: text("doc"),
        parameters: parameters.map(|(name, value)| (name.to_owned(), text_of(value))).collect(),
    };

    let mut ty = metadata.apply(parse_kind(json, builder)?)?;
    ty.optional = json.get("isOptional").is_some_and(|flag| text_of(flag) == "true");
    if let Some(default) = json.get("defaultValue").filter(|default| **default != Json::Null) {
        ty.default = Some(parse_scalar(&ty.kind, &text_of(default))?);
    }
    Ok(ty)
}

fn parse_kind(json: &Json, builder: &mut SchemaBuilder) -> Result<Kind> {
    let member = |name| json.get(name).ok_or_else(|| Error::config(format_args!("the member {name} is missing")));
    let mut nested = |name| parse_type(member(name)?, builder).map(Box::new);
    Ok(match text_of(member("type")?).to_ascii_uppercase().as_str() {
        "BOOLEAN" => Kind::Boolean,
        "INT8" => Kind::Int8,
        "INT16" => Kind::Int16,
        "INT32" => Kind::Int32,
        "INT64" => Kind::Int64,
        "FLOAT32" => Kind::Float32,
        "FLOAT64" => Kind::Float64,
        "STRING" => Kind::String,
        "BYTES" => Kind::Bytes,
        "ARRAY" => Kind::Array(nested("valueSchema")?),
        "MAP" => Kind::Map(nested("keySchema")?, nested("valueSchema")?),
        "STRUCT" => parse_struct(json, builder)?,
        other => return Err(Error::config(format_args!("{other:.100} is not a type such as STRING or INT64"))),
    })
}

fn parse_struct(json: &Json, builder: &mut SchemaBuilder) -> Result<Kind> {
    let id = builder.declare(json.get("name").and_then(Json::as_str).unwrap_or_default());
    let mut fields = Vec::new();
    for (name, field) in json.get("fieldSchemas").into_iter().flat_map(members) {
        let ty = parse_type(field, builder).map_err(|error| error.about(format_args!("field {name:.100}")))?;
        fields.push(Field::new(name, ty));
    }
    builder.define(id, fields);
    Ok(Kind::Struct(id))
}

fn members(json: &Json) -> impl Iterator<Item = (&str, &Json)> {
    json.as_object().into_iter().flat_map(|object| object.iter())
}
