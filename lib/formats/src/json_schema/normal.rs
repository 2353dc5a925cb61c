//! The normalized text. Lists of subschemas keep their order, because a `$ref` can name a position in them.

use jsonschema::Draft;

use super::keywords::{self, MAPS};
use crate::json::Json;

/// A schema, or a list of schemas.
pub(super) fn schema(json: &Json) -> Json {
    match json {
        Json::Array(schemas) => Json::Array(schemas.iter().map(schema).collect()),
        Json::Object(object) => Json::Object(object.by_key().map(|(key, value)| (key, keyword(key, value))).collect()),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => data(json),
    }
}

fn keyword(name: &str, value: &Json) -> Json {
    match (name, value) {
        ("type", Json::Array(names)) if matches!(names[..], [Json::String(_)]) => names[0].clone(),
        ("type" | "required" | "enum", Json::Array(members)) => set(members),
        (_, Json::Object(map)) if MAPS.contains(&name) || name == "dependentRequired" => {
            let member = |value: &Json| value.as_array().map_or_else(|| schema(value), set);
            Json::Object(map.by_key().map(|(key, value)| (key, member(value))).collect())
        }
        _ if name == "prefixItems" || keywords::has_subschemas(name, Draft::Draft201909) => schema(value),
        _ => data(value),
    }
}

fn set(members: &[Json]) -> Json {
    let mut members: Vec<Json> = members.iter().map(data).collect();
    members.sort_by_cached_key(Json::to_string);
    Json::Array(members)
}

fn data(json: &Json) -> Json {
    match json {
        Json::Array(items) => Json::Array(items.iter().map(data).collect()),
        Json::Object(object) => Json::Object(object.by_key().map(|(key, value)| (key, data(value))).collect()),
        Json::Number(number) if number.as_str().contains('.') && !number.as_str().contains(['e', 'E']) => {
            Json::parse(number.as_str().trim_end_matches('0').trim_end_matches('.')).unwrap_or_else(|_| json.clone())
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => json.clone(),
    }
}
