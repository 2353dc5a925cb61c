//! Prints Connect's types as an Avro schema, with the properties and in the order that Confluent's converter has.

use crate::connect::{Definitions, Metadata, Options, scrub_fields, scrub_path};
use crate::json::Json;
use crate::model::{CodecError, Field, Kind, Schema, StructId, Type, Value};
use crate::{DEPTH_MAX, SCHEMA_BYTES_MAX};

const NAMESPACE: &str = "io.confluent.connect.avro";
/// The precision of a decimal that has none.
const PRECISION_DEFAULT: u32 = 64;

type Printed<T> = Result<T, CodecError>;
type Members = Vec<(&'static str, Json)>;

/// `schema` has no enum and no union.
pub(crate) fn from_connect(schema: &Schema, options: Options) -> Printed<String> {
    let mut printer = Printer { schema, options, definitions: Definitions::default(), types_left: SCHEMA_BYTES_MAX };
    Ok(printer.ty(schema.root(), 0)?.to_string())
}

struct Printer<'a> {
    schema: &'a Schema,
    options: Options,
    definitions: Definitions,
    types_left: usize,
}

impl Printer<'_> {
    /// A union's default must be of its first branch.
    fn ty(&mut self, ty: &Type, depth: usize) -> Printed<Json> {
        self.types_left = self.types_left.saturating_sub(1);
        if depth > DEPTH_MAX || self.types_left == 0 {
            return Err(CodecError::new("the schema is too large or too deeply nested"));
        }
        let required = self.required(ty, depth + 1)?;
        Ok(match (ty.optional, self.default(ty)) {
            (false, _) => required,
            (true, None) => Json::Array(vec!["null".into(), required]),
            (true, Some(_)) => Json::Array(vec![required, "null".into()]),
        })
    }

    fn required(&mut self, ty: &Type, depth: usize) -> Printed<Json> {
        let primitive = |name: &str| vec![("type", Json::from(name))];
        let mut members = match &ty.kind {
            Kind::Boolean => primitive("boolean"),
            Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Date | Kind::Time => primitive("int"),
            Kind::Int64 | Kind::Timestamp => primitive("long"),
            Kind::Float32 => primitive("float"),
            Kind::Float64 => primitive("double"),
            Kind::String => primitive("string"),
            Kind::Bytes => primitive("bytes"),
            Kind::Decimal { precision, scale } => {
                let precision = i64::from(precision.unwrap_or(PRECISION_DEFAULT));
                vec![("type", "bytes".into()), ("scale", i64::from(*scale).into()), ("precision", precision.into())]
            }
            Kind::Array(item) => vec![("type", "array".into()), ("items", self.ty(item, depth)?)],
            Kind::Map(key, item) if is_name(key) => vec![("type", "map".into()), ("values", self.ty(item, depth)?)],
            Kind::Map(key, item) => vec![("type", "array".into()), ("items", self.entry(key, item, depth)?)],
            Kind::Struct(id) => match self.definitions.find(self.schema, *id) {
                Some(name) => return Ok(absolute(name).as_str().into()),
                None => self.record(*id, depth)?,
            },
            Kind::Any | Kind::Enum(_) | Kind::Union(_) => {
                return Err(CodecError::new("Avro needs a schema for every value"));
            }
        };

        members.extend(self.properties(ty));
        members.extend(logical_type(ty).map(|name| ("logicalType", name.into())));
        Ok(if members.len() == 1 { members.remove(0).1 } else { object(members) })
    }

    fn record(&mut self, id: StructId, depth: usize) -> Printed<Members> {
        let name = match self.schema[id].name() {
            "" => format!("{NAMESPACE}.ConnectDefault"),
            name => scrub_path(name),
        };
        let name = self.definitions.define(id, &name);
        self.members(&name, self.schema[id].fields(), depth)
    }

    fn entry(&mut self, key: &Type, value: &Type, depth: usize) -> Printed<Json> {
        let name = self.definitions.reserve(&format!("{NAMESPACE}.MapEntry"));
        let mut members =
            self.members(&name, &[Field::new("key", key.clone()), Field::new("value", value.clone())], depth)?;
        members.extend((!name.ends_with("MapEntry")).then(|| ("connect.internal.type", "MapEntry".into())));
        Ok(object(members))
    }

    fn members(&mut self, name: &str, fields: &[Field], depth: usize) -> Printed<Members> {
        let mut printed = Vec::new();
        for (Field { name, ty }, identifier) in fields.iter().zip(scrub_fields(fields)?) {
            let json = self.ty(ty, depth).map_err(|error| error.in_field(name))?;
            let mut field = vec![("name", identifier.as_str().into()), ("type", json)];
            field.extend(self.default(ty).or(ty.optional.then_some(Json::Null)).map(|default| ("default", default)));
            field.extend(
                (*name != identifier && !self.options.omits_metadata).then(|| ("connect.field", name.as_str().into())),
            );
            printed.push(object(field));
        }
        Ok(vec![("type", "record".into()), ("name", absolute(name).as_str().into()), ("fields", Json::Array(printed))])
    }

    fn properties(&self, ty: &Type) -> Members {
        if self.options.omits_metadata {
            return Vec::new();
        }
        let Metadata { name, version, doc, parameters } = Metadata::of(self.schema, ty);
        let parameters = Some(parameters).filter(|all| !all.is_empty());
        let narrow = [(Kind::Int8, "int8"), (Kind::Int16, "int16")].into_iter().find(|(kind, _)| *kind == ty.kind);
        let properties = [
            ("connect.doc", doc.map(Json::String)),
            ("connect.version", version.map(|version| i64::from(version).into())),
            ("connect.parameters", parameters.map(|all| object(all.into_iter().map(|(k, v)| (k, Json::String(v)))))),
            ("connect.default", self.default(ty)),
            ("connect.name", name.map(Json::String)),
            ("connect.type", narrow.map(|(_, name)| name.into())),
        ];
        properties.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    fn default(&self, ty: &Type) -> Option<Json> {
        self.literal(ty, ty.default.as_ref().filter(|default| **default != Value::Null)?)
    }

    /// `None` if Avro cannot state the value.
    fn literal(&self, ty: &Type, value: &Value) -> Option<Json> {
        let part = |ty: &Type, value: &Value| {
            let is_null_first = ty.optional && self.default(ty).is_none();
            (is_null_first == (*value == Value::Null)).then(|| self.literal(ty, value))?
        };
        let latin1 = |bytes: &[u8]| Json::String(bytes.iter().map(|&byte| char::from(byte)).collect());
        Some(match (&ty.kind, value) {
            (_, Value::Bytes(bytes)) => latin1(bytes),
            (Kind::Decimal { scale, .. }, Value::Decimal(number)) => {
                latin1(&number.fit(None, *scale).ok()?.to_be_bytes())
            }
            (Kind::Array(item), Value::Array(items)) => {
                Json::Array(items.iter().map(|element| part(item, element)).collect::<Option<_>>()?)
            }
            (Kind::Map(key, item), Value::Map(entries)) if is_name(key) => {
                let entry =
                    |(name, value): &(Value, Value)| Some((part(key, name)?.as_str()?.to_owned(), part(item, value)?));
                Json::Object(entries.iter().map(entry).collect::<Option<_>>()?)
            }
            (Kind::Struct(id), Value::Struct(values)) => {
                let fields = self.schema[*id].fields();
                let members = scrub_fields(fields).ok()?.into_iter().zip(fields).zip(values);
                Json::Object(
                    members
                        .map(|((name, field), member)| Some((name, part(&field.ty, member)?)))
                        .collect::<Option<_>>()?,
                )
            }
            (Kind::Map(..), _) => return None,
            _ => Json::of_value(self.schema, ty, value)?,
        })
    }
}

/// Whether keys of this type are those of an Avro map.
fn is_name(key: &Type) -> bool {
    key.kind == Kind::String && !key.optional
}

/// A name without a dot would take the namespace that encloses it.
fn absolute(name: &str) -> String {
    if name.contains('.') { name.to_owned() } else { format!(".{name}") }
}

fn logical_type(ty: &Type) -> Option<&str> {
    match (&ty.kind, ty.name.as_deref()) {
        (Kind::Decimal { .. }, _) => Some("decimal"),
        (Kind::Date, _) => Some("date"),
        (Kind::Time, _) => Some("time-millis"),
        (Kind::Timestamp, _) => Some("timestamp-millis"),
        (
            Kind::Int64,
            name @ Some("time-micros" | "timestamp-micros" | "local-timestamp-millis" | "local-timestamp-micros"),
        )
        | (Kind::String, name @ Some("uuid")) => name,
        _ => None,
    }
}

fn object<K: Into<String>>(members: impl IntoIterator<Item = (K, Json)>) -> Json {
    Json::Object(members.into_iter().collect())
}
