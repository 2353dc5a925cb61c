//! Prints Connect's types as a JSON Schema, with the annotations that Confluent's converter has.

use crate::DEPTH_MAX;
use crate::connect::{Metadata, Options};
use crate::json::Json;
use crate::model::{CodecError, Field, Kind, Schema, Type, Value};

/// The most types in the text, where a struct is repeated wherever it is used.
const TYPES_MAX: usize = 100_000;

type Printed<T> = Result<T, CodecError>;
type Members = Vec<(&'static str, Json)>;

/// `schema` has no enum and no union.
pub(crate) fn from_connect(schema: &Schema, options: Options) -> Printed<String> {
    Ok(Printer { schema, options, types_left: TYPES_MAX }.ty(schema.root(), None, 0)?.to_string())
}

struct Printer<'a> {
    schema: &'a Schema,
    options: Options,
    types_left: usize,
}

impl Printer<'_> {
    fn ty(&mut self, ty: &Type, position: Option<usize>, depth: usize) -> Printed<Json> {
        self.types_left = self.types_left.saturating_sub(1);
        if depth > DEPTH_MAX / 2 || self.types_left == 0 {
            return Err(CodecError::new("the schema is too large or too deeply nested, or a struct contains itself"));
        }
        let mut members = self.kind(&ty.kind, depth + 1)?;
        members.extend(self.annotations(ty));
        if ty.optional && ty.kind != Kind::Any {
            members = vec![("oneOf", Json::Array(vec![object([("type", "null".into())]), object(members)]))];
        }
        members.extend(position.map(|position| ("connect.index", (position as i64).into())));
        Ok(object(members))
    }

    fn kind(&mut self, kind: &Kind, depth: usize) -> Printed<Members> {
        let typed = |json: &str, connect: &str| vec![("type", json.into()), ("connect.type", connect.into())];
        let with = |mut members: Members, name, part| {
            members.push((name, part));
            members
        };
        Ok(match kind {
            Kind::Any | Kind::Enum(_) | Kind::Union(_) => Vec::new(),
            Kind::Boolean => vec![("type", "boolean".into())],
            Kind::String => vec![("type", "string".into())],
            Kind::Int8 => typed("integer", "int8"),
            Kind::Int16 => typed("integer", "int16"),
            Kind::Int32 | Kind::Date | Kind::Time => typed("integer", "int32"),
            Kind::Int64 | Kind::Timestamp => typed("integer", "int64"),
            Kind::Float32 => typed("number", "float32"),
            Kind::Float64 => typed("number", "float64"),
            Kind::Bytes => typed("string", "bytes"),
            Kind::Decimal { .. } => typed("number", "bytes"),
            Kind::Array(item) => vec![("type", "array".into()), ("items", self.ty(item, None, depth)?)],
            Kind::Map(key, item) if key.kind == Kind::String && !key.optional => {
                with(typed("object", "map"), "additionalProperties", self.ty(item, None, depth)?)
            }
            Kind::Map(key, item) => {
                let entry = [Field::new("key", (**key).clone()), Field::new("value", (**item).clone())];
                with(typed("array", "map"), "items", object(self.fields(&entry, depth)?))
            }
            Kind::Struct(id) => self.fields(self.schema[*id].fields(), depth)?,
        })
    }

    fn fields(&mut self, fields: &[Field], depth: usize) -> Printed<Members> {
        let properties = fields
            .iter()
            .enumerate()
            .map(|(position, Field { name, ty })| Ok((name.clone(), self.ty(ty, Some(position), depth)?)));
        let properties = Json::Object(properties.collect::<Printed<_>>()?);
        let closed = self.options.closes_objects.then_some(("additionalProperties", Json::Bool(false)));
        Ok([("type", "object".into()), ("properties", properties)].into_iter().chain(closed).collect())
    }

    fn annotations(&self, ty: &Type) -> impl Iterator<Item = (&'static str, Json)> + use<> {
        let Metadata { name, version, doc, parameters } = Metadata::of(self.schema, ty);
        let parameters = Some(parameters).filter(|all| !all.is_empty());
        let default = ty.default.as_ref().filter(|default| **default != Value::Null);
        let annotations = [
            ("title", name.map(Json::String)),
            ("description", doc.map(Json::String)),
            ("default", default.and_then(|default| Json::of_value(self.schema, ty, default))),
            ("connect.version", version.map(|version| i64::from(version).into())),
            ("connect.parameters", parameters.map(|all| object(all.into_iter().map(|(k, v)| (k, Json::String(v)))))),
        ];
        annotations.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

fn object<K: Into<String>>(members: impl IntoIterator<Item = (K, Json)>) -> Json {
    Json::Object(members.into_iter().collect())
}
