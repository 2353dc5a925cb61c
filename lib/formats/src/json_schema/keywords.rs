//! What the keywords of one subschema mean in each draft. A keyword that its draft does not define is an annotation.

use std::collections::BTreeMap;

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::graph::{Node, Role, Types};
use crate::json::Json;

/// The keywords that constrain a value alike in every draft that has them, with the first such draft.
const ASSERTIONS: [(&str, Draft); 17] = [
    ("maxLength", Draft::Draft4),
    ("minLength", Draft::Draft4),
    ("pattern", Draft::Draft4),
    ("maximum", Draft::Draft4),
    ("minimum", Draft::Draft4),
    ("exclusiveMaximum", Draft::Draft6),
    ("exclusiveMinimum", Draft::Draft6),
    ("multipleOf", Draft::Draft4),
    ("maxProperties", Draft::Draft4),
    ("minProperties", Draft::Draft4),
    ("required", Draft::Draft4),
    ("dependentRequired", Draft::Draft201909),
    ("maxItems", Draft::Draft4),
    ("minItems", Draft::Draft4),
    ("uniqueItems", Draft::Draft4),
    ("maxContains", Draft::Draft201909),
    ("minContains", Draft::Draft201909),
];

const ANNOTATIONS: [&str; 7] =
    ["title", "description", "default", "connect.type", "connect.index", "connect.version", "connect.parameters"];

/// The keywords that map names to subschemas.
pub(super) const MAPS: [&str; 6] =
    ["properties", "patternProperties", "dependencies", "dependentSchemas", "definitions", "$defs"];

/// The draft that `$schema` names, if it is a known one.
pub(super) fn declared_draft(schema: &Json) -> Option<Draft> {
    let (_, address) = schema.get("$schema")?.as_str()?.split_once("://json-schema.org/")?;
    match address.trim_end_matches('#') {
        "draft-04/schema" => Some(Draft::Draft4),
        "draft-06/schema" => Some(Draft::Draft6),
        "draft-07/schema" => Some(Draft::Draft7),
        "draft/2019-09/schema" => Some(Draft::Draft201909),
        "draft/2020-12/schema" => Some(Draft::Draft202012),
        _ => None,
    }
}

/// Whether `$ref` makes the other keywords of `schema` void, as it does up to draft 7.
pub(super) fn is_only_reference(schema: &Json, draft: Draft) -> bool {
    draft <= Draft::Draft7 && schema.get("$ref").is_some()
}

/// Whether the value of `keyword` consists of subschemas.
pub(super) fn has_subschemas(keyword: &str, draft: Draft) -> bool {
    match keyword {
        "allOf" | "anyOf" | "oneOf" | "not" | "items" | "definitions" | "dependencies" => true,
        "properties" | "patternProperties" | "additionalProperties" => true,
        "additionalItems" => draft < Draft::Draft202012,
        "contains" | "propertyNames" => draft >= Draft::Draft6,
        "if" | "then" | "else" => draft >= Draft::Draft7,
        "$defs" | "dependentSchemas" | "unevaluatedProperties" | "unevaluatedItems" => draft >= Draft::Draft201909,
        "prefixItems" => draft >= Draft::Draft202012,
        _ => false,
    }
}

/// How `schema` applies the subschemas of its `keyword`, if at all.
pub(super) fn role(keyword: &str, schema: &Json, draft: Draft) -> Option<Role> {
    let has = |keyword: &str| schema.get(keyword).is_some();
    let is_tuple = schema.get("items").and_then(Json::as_array).is_some();
    // Without these, "unevaluated" means "additional", which can be compared.
    let applies_in_place = || {
        let references = ["$ref", "$dynamicRef", "$recursiveRef"];
        references.into_iter().chain(["allOf", "anyOf", "oneOf", "if", "dependencies", "dependentSchemas"]).any(has)
    };
    let has_rest = if is_tuple { has("additionalItems") } else { has("items") };

    Some(match keyword {
        _ if is_only_reference(schema, draft) => return None,
        "allOf" => Role::AllOf,
        "anyOf" => Role::AnyOf,
        "oneOf" => Role::OneOf,
        "not" => Role::Not,
        "if" => Role::If,
        "then" if has("if") => Role::Then,
        "else" if has("if") => Role::Else,
        "dependencies" if uses_dependencies(schema, draft) => Role::DependentSchemas,
        "dependentSchemas" => Role::DependentSchemas,
        "properties" => Role::Properties,
        "patternProperties" => Role::PatternProperties,
        "additionalProperties" => Role::AdditionalProperties,
        "unevaluatedProperties" if has("additionalProperties") => return None,
        "unevaluatedProperties" if applies_in_place() => Role::UnevaluatedProperties,
        "unevaluatedProperties" => Role::AdditionalProperties,
        "propertyNames" => Role::PropertyNames,
        "prefixItems" => Role::PrefixItems,
        "items" if is_tuple => Role::PrefixItems,
        "items" => Role::Items,
        "additionalItems" if is_tuple => Role::Items,
        "unevaluatedItems" if has_rest => return None,
        "unevaluatedItems" if applies_in_place() || has("contains") => Role::UnevaluatedItems,
        "unevaluatedItems" => Role::Items,
        "contains" => Role::Contains,
        _ => return None,
    })
}

/// 2019-09 split `dependencies` in two. It still counts in a schema that uses neither successor.
fn uses_dependencies(schema: &Json, draft: Draft) -> bool {
    draft <= Draft::Draft7 || (schema.get("dependentSchemas").is_none() && schema.get("dependentRequired").is_none())
}

/// The node for `schema`, without its place and its edges.
pub(super) fn node(schema: &Json, draft: Draft) -> Node {
    let annotations = ANNOTATIONS.into_iter().filter_map(|name| Some((name, schema.get(name)?.clone()))).collect();
    if is_only_reference(schema, draft) {
        return Node { annotations, ..Node::default() };
    }
    let mut types = declared_types(schema);
    let mut values = values(schema, draft);
    if let Some(values) = &mut values {
        values.retain(|_, value| types.overlaps(Types::of(value)));
        types = values.values().fold(Types::NONE, |types, value| types | Types::of(value));
    }
    let assertions = assertions(schema, draft);
    let value_texts = values.iter().flat_map(BTreeMap::keys).map(|text| 16 + text.len());
    let bytes: usize = value_texts.chain(assertions.values().map(|value| value.to_string().len())).sum();
    Node { types, values, assertions, annotations, weight: 1 + bytes / 16, ..Node::default() }
}

fn declared_types(schema: &Json) -> Types {
    let named = |name: &Json| name.as_str().map_or(Types::NONE, Types::named);
    match schema.get("type") {
        Some(Json::Array(names)) => names.iter().fold(Types::NONE, |types, name| types | named(name)),
        Some(name) => named(name),
        None if schema.as_bool() == Some(false) => Types::NONE,
        None => Types::ALL,
    }
}

fn values(schema: &Json, draft: Draft) -> Option<BTreeMap<String, Value>> {
    let by_text = |values: &[Json]| -> BTreeMap<String, Value> {
        values.iter().map(to_value).map(|value| (value.to_string(), value)).collect()
    };
    let listed = schema.get("enum").and_then(Json::as_array).map(by_text);
    let Some(constant) = schema.get("const").filter(|_| draft >= Draft::Draft6) else { return listed };
    let mut only = by_text(std::slice::from_ref(constant));
    only.retain(|text, _| listed.as_ref().is_none_or(|listed| listed.contains_key(text)));
    Some(only)
}

fn assertions(schema: &Json, draft: Draft) -> Map<String, Value> {
    let defined = ASSERTIONS.into_iter().filter(|(_, since)| draft >= *since);
    let mut found: Map<String, Value> =
        defined.filter_map(|(keyword, _)| Some((keyword.to_owned(), to_value(schema.get(keyword)?)))).collect();
    found.retain(|_, value| *value != Value::Bool(false));
    if let Some(Value::Array(names)) = found.get_mut("required") {
        names.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
    }

    // In draft 4, a flag makes the bound beside it exclusive.
    for (flag, bound) in [("exclusiveMaximum", "maximum"), ("exclusiveMinimum", "minimum")] {
        if schema.get(flag) == Some(&Json::Bool(true)) {
            let exclusive = found.remove(bound).map(|bound| (flag.to_owned(), bound));
            found.extend(exclusive);
        }
    }

    if let Some(dependencies) = schema.get("dependencies").and_then(Json::as_object)
        && uses_dependencies(schema, draft)
    {
        let lists = dependencies.iter().filter(|(_, names)| names.as_array().is_some());
        found.insert("dependentRequired".into(), lists.map(|(name, names)| (name, to_value(names))).collect());
    }
    if let Some(format) = schema.get("format").and_then(Json::as_str)
        && draft <= Draft::Draft7
        && jsonschema::options().is_known_format(draft, format)
    {
        found.insert("format".into(), format.into());
    }
    found
}

/// The value as the validator sees it. Equal values print the same: keys are sorted, and 1.0 is 1.
pub(super) fn to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => {
            let float = json.as_f64().unwrap_or_default();
            let integer = number.as_str().parse().ok().or((float.fract() == 0.0).then_some(float as i128));
            integer.and_then(serde_json::Number::from_i128).map_or(float.into(), Value::Number)
        }
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => items.iter().map(to_value).collect(),
        Json::Object(object) => object.by_key().map(|(key, value)| (key, to_value(value))).collect(),
    }
}
