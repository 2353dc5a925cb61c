//! The mapping for the documents of a schema. The server infers what it leaves out.

use highwater_connect_api::Object;
use highwater_connect_api::model::{Field, Kind, Schema, StructId, Type};
use serde_json::{Value as Json, json};

use crate::dates::DateType;

/// The server's default limit on nested objects.
const DEPTH_MAX: usize = 20;
/// The most types that are visited. Structs that share other structs can expand exponentially.
const TYPES_MAX: usize = 10_000;
/// The longest string that is also indexed as a keyword, as in the server's dynamic mappings.
const KEYWORD_CHARS_MAX: usize = 256;
/// The server's default has the opposite order, and so reads a number of four digits as a year.
const MILLISECONDS_FIRST: &str = "epoch_millis||strict_date_optional_time";
const GENERATOR: &str = "highwater-connect";

struct Mapper<'a> {
    schema: &'a Schema,
    has_compact_maps: bool,
    has_dates: bool,
    /// The structs around the current type.
    enclosing: Vec<StructId>,
    visited: usize,
}

/// The mapping of an index, if the schema names its fields. Without `has_dates`, Debezium's dates are numbers or text.
pub(crate) fn of(schema: &Schema, has_compact_maps: bool, has_dates: bool) -> Option<Json> {
    let mut mapper = Mapper { schema, has_compact_maps, has_dates, enclosing: Vec::new(), visited: 0 };
    let properties = mapper.mapping(schema.root(), 0)?.get_mut("properties")?.take();

    let mut mapping = without_fields();
    mapping["properties"] = properties;
    mapping["_meta"]["debezium_dates"] = has_dates.into();
    Some(mapping)
}

/// The mapping of an index whose fields the server infers. By default it infers `float`, which keeps seven digits.
pub(crate) fn without_fields() -> Json {
    let doubles = json!({"match_mapping_type": "double", "mapping": {"type": "double"}});
    // With coercion, a field that starts with an integer would index a later 9.99 as 9.
    let longs = json!({"match_mapping_type": "long", "mapping": {"type": "long", "coerce": false}});
    json!({"dynamic_templates": [{"doubles": doubles}, {"longs": longs}], "_meta": {"generated_by": GENERATOR}})
}

/// Whether a mapping comes from this module, and so may be extended.
pub(crate) fn is_generated(mapping: &Json) -> bool {
    mapping["_meta"]["generated_by"] == GENERATOR
}

/// Whether a mapping is empty, or is [`without_fields`] and has not inferred any.
pub(crate) fn is_blank(mapping: &Json) -> bool {
    *mapping == json!({}) || (is_generated(mapping) && mapping["properties"].is_null())
}

/// Whether a mapping has Debezium's dates as dates. A user's, or an earlier release's, expects them unchanged.
pub(crate) fn has_dates(mapping: &Json) -> bool {
    mapping["_meta"]["debezium_dates"] == true
}

/// Removes the fields that `existing` has, whose types cannot change. Returns the paths of those that lose digits there.
pub(crate) fn remove_mapped(wanted: &mut Json, existing: &Json) -> Vec<String> {
    let mut narrowed = Vec::new();
    let Some(Json::Object(fields)) = wanted.get_mut("properties") else { return narrowed };
    fields.retain(|name, field| {
        let Some(mapped) = existing["properties"].get(name) else { return true };
        if field["type"] == "double" && mapped["type"] == "float" {
            narrowed.push(name.clone());
        }

        narrowed.extend(remove_mapped(field, mapped).into_iter().map(|path| format!("{name}.{path}")));
        field["properties"].as_object().is_some_and(|added| !added.is_empty())
    });
    narrowed
}

impl Mapper<'_> {
    fn mapping(&mut self, ty: &Type, depth: usize) -> Option<Json> {
        self.visited += 1;
        if depth >= DEPTH_MAX || self.visited > TYPES_MAX {
            return None;
        }

        let leaf = |name: &str| Some(json!({"type": name}));
        // With coercion, the server would index 9.99 as 9 after the field's type has changed.
        let integer = |name: &str| Some(json!({"type": name, "coerce": false}));
        let instant = || Some(json!({"type": "date", "format": MILLISECONDS_FIRST}));
        match &ty.kind {
            _ if self.has_dates && DateType::of(ty).is_some() => instant(),
            Kind::Any => None,
            Kind::Boolean => leaf("boolean"),
            Kind::Int8 => integer("byte"),
            Kind::Int16 => integer("short"),
            Kind::Int32 => integer("integer"),
            Kind::Int64 => integer("long"),
            Kind::Float32 => leaf("float"),
            Kind::Float64 | Kind::Decimal { .. } => leaf("double"),
            Kind::Bytes => leaf("binary"),
            Kind::Date => leaf("date"),
            Kind::Time | Kind::Timestamp => instant(),
            Kind::String | Kind::Enum(_) => {
                let keyword = json!({"type": "keyword", "ignore_above": KEYWORD_CHARS_MAX});
                Some(json!({"type": "text", "fields": {"keyword": keyword}}))
            }
            Kind::Array(element) => self.mapping(element, depth + 1),
            Kind::Map(key, _) if self.has_compact_maps && key.kind == Kind::String => leaf("object"),
            Kind::Map(key, value) => {
                let fields = [Field::new("key", Type::clone(key)), Field::new("value", Type::clone(value))];
                Some(self.object(&fields, depth))
            }
            Kind::Union(branches) => Some(self.object(branches, depth)),
            Kind::Struct(id) => self.structure(*id, depth),
        }
    }

    fn structure(&mut self, id: StructId, depth: usize) -> Option<Json> {
        if self.enclosing.contains(&id) {
            return None;
        }

        self.enclosing.push(id);
        let mapping = self.object(self.schema[id].fields(), depth);
        self.enclosing.pop();
        Some(mapping)
    }

    fn object(&mut self, fields: &[Field], depth: usize) -> Json {
        let mut properties = Object::new();
        for field in fields {
            if let Some(mapping) = self.mapping(&field.ty, depth + 1) {
                properties.insert(field.name.clone(), mapping);
            }
        }
        json!({"properties": properties})
    }
}
