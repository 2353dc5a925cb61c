//! From text to a [`Graph`]. A name must be defined before it is used, as in Java.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::graph::{Field, Graph, Logical, Name, Named, Node, NodeId, Primitive, Properties, Record, Shape, Union};
use crate::json::Json;
use crate::{CLOSURE_BYTES_MAX, Dependency, SCHEMA_BYTES_MAX, SchemaError};

/// The most bytes that all names may have once each is joined to its namespace, which the text states only once.
const QUALIFIED_BYTES_MAX: usize = 4 * CLOSURE_BYTES_MAX;

/// These are never properties: a type for which one has no meaning loses it.
const TYPE_ATTRIBUTES: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_ATTRIBUTES: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

type Parsed<T> = Result<T, SchemaError>;

pub(super) fn parse(text: &str, dependencies: &[Dependency<'_>], allows_any_name: bool) -> Parsed<Graph> {
    if dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>() + text.len() > CLOSURE_BYTES_MAX {
        return Err(invalid(format!("the schema and its references have more than {CLOSURE_BYTES_MAX} bytes")));
    }
    let mut parser = Parser { allows_any_name, ..Parser::default() };
    for Dependency { name, text } in dependencies {
        let in_reference = |error: SchemaError| SchemaError { message: format!("{name}: {}", error.message), ..error };
        parser.document(text).map_err(in_reference)?;
    }
    let imported_end = parser.nodes.len();
    let root = parser.document(text)?;
    Ok(Graph { nodes: parser.nodes, imported_end, root })
}

#[derive(Default)]
struct Parser {
    nodes: Vec<Node>,
    defined: BTreeMap<Name, NodeId>,
    qualified_bytes: usize,
    allows_any_name: bool,
}

impl Parser {
    fn document(&mut self, text: &str) -> Parsed<NodeId> {
        if text.len() > SCHEMA_BYTES_MAX {
            return Err(invalid(format!("the schema has more than {SCHEMA_BYTES_MAX} bytes")));
        }
        self.ty(&Json::parse(&blank_comments(text))?, "")
    }

    fn ty(&mut self, json: &Json, namespace: &str) -> Parsed<NodeId> {
        match json {
            Json::String(name) => match Primitive::parse(name) {
                Some(primitive) => Ok(self.add(Shape::Primitive(primitive), None, json)),
                None => self.reference(name, namespace).or_else(|_| self.reference(name, "")),
            },
            Json::Array(branches) => {
                let union = self.union(branches, namespace)?;
                Ok(self.add(Shape::Union(union), None, json))
            }
            Json::Object(_) => self.object(json, namespace),
            Json::Null | Json::Bool(_) | Json::Number(_) => {
                Err(invalid("a type must be a name, an object or an array"))
            }
        }
    }

    fn object(&mut self, json: &Json, namespace: &str) -> Parsed<NodeId> {
        let shape = match text(json, "type")? {
            "record" => return self.record(json, namespace, false),
            "error" => return self.record(json, namespace, true),
            "enum" => return self.define(enumeration(json, self.allows_any_name)?, json, namespace),
            "fixed" => return self.define(fixed(json)?, json, namespace),
            "array" => Shape::Array(self.inner(json, "items", namespace)?),
            "map" => Shape::Map(self.inner(json, "values", namespace)?),
            name => match Primitive::parse(name) {
                Some(primitive) => Shape::Primitive(primitive),
                None => return self.reference(name, namespace).map_err(under("type")),
            },
        };
        Ok(self.add(shape, None, json))
    }

    fn inner(&mut self, json: &Json, key: &str, namespace: &str) -> Parsed<NodeId> {
        self.ty(json.get(key).ok_or_else(|| invalid(format!("\"{key}\" is missing")))?, namespace).map_err(under(key))
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Parsed<NodeId> {
        let full = self.qualify(name, namespace)?;
        self.defined.get(&full).copied().ok_or_else(|| invalid(format!("the type \"{name:.200}\" is not defined")))
    }

    fn union(&mut self, items: &[Json], namespace: &str) -> Parsed<Union> {
        let branches = items.iter().enumerate().map(|(index, item)| self.ty(item, namespace).map_err(under(index)));
        let branches = branches.collect::<Parsed<Vec<_>>>()?;
        let mut names = BTreeSet::new();
        for (index, node) in branches.iter().map(|id| &self.nodes[id.0]).enumerate() {
            if matches!(node.shape, Shape::Union(_)) {
                return Err(under(index)(invalid("a union cannot be a branch of a union")));
            }
            if !names.insert(node.branch_name()) {
                return Err(under(index)(invalid(format!("the union has \"{:.200}\" twice", node.branch_name()))));
            }
        }
        let null = branches.iter().position(|id| matches!(self.nodes[id.0].shape, Shape::Primitive(Primitive::Null)));
        Ok(Union { branches, null })
    }

    fn record(&mut self, json: &Json, enclosing: &str, is_error: bool) -> Parsed<NodeId> {
        let id = self.define(Shape::Record(Record::default()), json, enclosing)?;
        let name = self.nodes[id.0].named.as_ref().expect("a definition has a name").name.clone();
        let namespace = name.namespace();
        let mut record = Record { is_error, ..Record::default() };
        for (index, item) in array(json, "fields")?.iter().enumerate() {
            let place = |error| under("fields")(under(index)(error));
            let field = self.field(item, namespace).map_err(place)?;
            if record.positions.insert(field.name.clone(), index).is_some() {
                return Err(place(invalid(format!("the record has the field \"{:.200}\" twice", field.name))));
            }
            record.fields.push(field);
        }
        self.nodes[id.0].shape = Shape::Record(record);
        Ok(id)
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Parsed<Field> {
        let name = text(json, "name")?;
        check_name(name, self.allows_any_name).map_err(under("name"))?;
        let ty = self.inner(json, "type", namespace)?;
        let default = json.get("default").map(|json| default(json, &self.nodes[ty.0].shape)).transpose();
        Ok(Field {
            name: name.to_owned(),
            ty,
            doc: doc(json),
            default: default.map_err(under("default"))?,
            order: json.get("order").map_or(Ok(None), order).map_err(under("order"))?,
            aliases: distinct(aliases(json)?).into_iter().map(str::to_owned).collect(),
            properties: properties(json, |key| FIELD_ATTRIBUTES.contains(&key)),
        })
    }

    fn define(&mut self, shape: Shape, json: &Json, enclosing: &str) -> Parsed<NodeId> {
        let namespace = json.get("namespace").and_then(Json::as_str).unwrap_or(enclosing);
        let name = self.qualify(text(json, "name")?, namespace)?;
        check_name(name.simple(), self.allows_any_name).map_err(under("name"))?;
        let taken = self.defined.insert(name.clone(), NodeId(self.nodes.len())).is_some();
        if taken || Primitive::parse(name.full()).is_some() {
            return Err(under("name")(invalid(format!("the type \"{:.200}\" is already defined", name.full()))));
        }
        let namespace = name.namespace();
        let aliases = aliases(json)?.into_iter().map(|alias| self.qualify(alias, namespace));
        let aliases = distinct(aliases.collect::<Parsed<_>>()?);
        for alias in &aliases {
            check_name(alias.simple(), self.allows_any_name).map_err(under("aliases"))?;
        }
        Ok(self.add(shape, Some(Named { name, doc: doc(json), aliases }), json))
    }

    fn add(&mut self, shape: Shape, named: Option<Named>, json: &Json) -> NodeId {
        let is_enum = matches!(shape, Shape::Enum { .. });
        let properties = properties(json, |key| TYPE_ATTRIBUTES.contains(&key) || (is_enum && key == "default"));
        self.nodes.push(Node { logical: Logical::of(json, &shape), shape, named, properties });
        NodeId(self.nodes.len() - 1)
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Parsed<Name> {
        self.qualified_bytes += namespace.len() + name.len();
        if self.qualified_bytes > QUALIFIED_BYTES_MAX {
            return Err(invalid(format!("the names with their namespaces have more than {QUALIFIED_BYTES_MAX} bytes")));
        }
        Ok(Name::new(name, namespace))
    }
}

fn enumeration(json: &Json, allows_any_name: bool) -> Parsed<Shape> {
    let symbols = texts(json, "symbols")?;
    let mut seen = BTreeSet::new();
    for (index, symbol) in symbols.iter().enumerate() {
        let place = |error| under("symbols")(under(index)(error));
        check_name(symbol, allows_any_name).map_err(place)?;
        if !seen.insert(*symbol) {
            return Err(place(invalid(format!("the enum has the symbol \"{symbol:.200}\" twice"))));
        }
    }
    let default = json.get("default").and_then(Json::as_str);
    if let Some(default) = default.filter(|default| !seen.contains(default)) {
        return Err(under("default")(invalid(format!("\"{default:.200}\" is not a symbol of the enum"))));
    }
    Ok(Shape::Enum { symbols: symbols.into_iter().map(str::to_owned).collect(), default: default.map(str::to_owned) })
}

fn fixed(json: &Json) -> Parsed<Shape> {
    // Java's largest array.
    const SIZE_MAX: i64 = i32::MAX as i64 - 8;
    match json.get("size").and_then(Json::as_i64) {
        Some(size @ 0..=SIZE_MAX) => Ok(Shape::Fixed(size as usize)),
        _ => Err(invalid(format!("\"size\" must be an integer from 0 to {SIZE_MAX}"))),
    }
}

/// The default of a float or double may be a string, since JSON has no other way to write NaN and the infinities.
fn default(json: &Json, shape: &Shape) -> Parsed<Json> {
    let Json::String(text) = json else { return Ok(json.clone()) };
    let is_float = matches!(shape, Shape::Primitive(Primitive::Float | Primitive::Double));
    if !is_float || ["NaN", "Infinity", "-Infinity"].contains(&text.as_str()) {
        return Ok(json.clone());
    }
    let number = text.trim().parse::<f64>().ok().and_then(|number| Json::parse(&format!("{number:e}")).ok());
    number.ok_or_else(|| invalid(format!("\"{text:.200}\" is not a number")))
}

fn order(json: &Json) -> Parsed<Option<&'static str>> {
    match json.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("ascending") => Ok(None),
        Some("descending") => Ok(Some("descending")),
        Some("ignore") => Ok(Some("ignore")),
        _ => Err(invalid("the order must be ascending, descending or ignore")),
    }
}

fn check_name(name: &str, allows_any: bool) -> Parsed<()> {
    if allows_any && !name.is_empty() {
        return Ok(());
    }
    let starts_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    if starts_well && name.chars().all(|next| next.is_alphanumeric() || next == '_') {
        return Ok(());
    }
    Err(invalid(format!("\"{name:.200}\" is not a name: use letters, digits and _, and no digit first")))
}

fn doc(json: &Json) -> Option<String> {
    json.get("doc").and_then(Json::as_str).map(str::to_owned)
}

fn aliases(json: &Json) -> Parsed<Vec<&str>> {
    if json.get("aliases").is_some() { texts(json, "aliases") } else { Ok(Vec::new()) }
}

fn properties(json: &Json, is_attribute: impl Fn(&str) -> bool) -> Properties {
    let entries = json.as_object().into_iter().flat_map(|object| object.iter());
    entries.filter(|(key, _)| !is_attribute(key)).map(|(key, value)| (key.to_owned(), value.clone())).collect()
}

fn distinct<T: Clone + Ord>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}

fn text<'a>(json: &'a Json, key: &str) -> Parsed<&'a str> {
    json.get(key).and_then(Json::as_str).ok_or_else(|| invalid(format!("\"{key}\" must be present and a string")))
}

fn array<'a>(json: &'a Json, key: &str) -> Parsed<&'a [Json]> {
    json.get(key).and_then(Json::as_array).ok_or_else(|| invalid(format!("\"{key}\" must be an array")))
}

fn texts<'a>(json: &'a Json, key: &str) -> Parsed<Vec<&'a str>> {
    let texts: Option<_> = array(json, key)?.iter().map(Json::as_str).collect();
    texts.ok_or_else(|| invalid(format!("\"{key}\" must have only strings")))
}

fn invalid(message: impl Into<String>) -> SchemaError {
    SchemaError { place: String::new(), message: message.into() }
}

/// Puts `step` in front of an error's JSON pointer.
fn under(step: impl Display) -> impl FnOnce(SchemaError) -> SchemaError {
    move |error| SchemaError { place: format!("/{step}{}", error.place), ..error }
}

/// Replaces the `//` and `/* */` comments that Java accepts with spaces, so that lines and columns stay as they are.
fn blank_comments(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let mut at = 0;
    let mut in_string = false;
    while at < bytes.len() {
        let comment_bytes = match bytes[at..] {
            [b'/', b'/', ..] if !in_string => text[at..].find(['\n', '\r']).unwrap_or(bytes.len() - at),
            [b'/', b'*', ..] if !in_string => match text[at + 2..].find("*/") {
                Some(inner) => inner + 4,
                None => break,
            },
            _ => {
                in_string ^= bytes[at] == b'"';
                at += if bytes[at] == b'\\' { 2 } else { 1 };
                continue;
            }
        };

        for byte in bytes[at..at + comment_bytes].iter_mut().filter(|byte| **byte != b'\n') {
            *byte = b' ';
        }
        at += comment_bytes;
    }
    String::from_utf8(bytes).expect("only whole characters were replaced")
}
