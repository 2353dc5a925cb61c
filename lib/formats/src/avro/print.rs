//! From a [`Graph`] to the text that Java's `Schema.toString` prints.
//!
//! It differs only where Java's text would parse to another schema: a name without a namespace keeps its leading dot
//! where it needs one, and no type of a dependency is inlined.

use std::collections::BTreeSet;
use std::fmt::LowerExp;

use super::graph::{Field, Graph, Logical, Name, Named, Node, NodeId, Primitive, Properties, Shape};
use crate::json::Json;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Canonical,
    Normalized,
}

pub(super) fn print(graph: &Graph, form: Form) -> String {
    let imported = graph.nodes[..graph.imported_end].iter().filter_map(|node| node.named.as_ref());
    let defined = imported.map(|named| &named.name).collect();
    let mut printer = Printer { graph, normalize: form == Form::Normalized, defined, out: String::new() };
    printer.ty(graph.root, "");
    printer.out
}

/// Visits the types in the order of the text, so it recurses no deeper than the text is nested.
struct Printer<'a> {
    graph: &'a Graph,
    normalize: bool,
    defined: BTreeSet<&'a Name>,
    out: String,
}

impl<'a> Printer<'a> {
    fn ty(&mut self, id: NodeId, namespace: &str) {
        let node = &self.graph[id];
        match (&node.shape, &node.named) {
            (_, Some(Named { name, .. })) if self.defined.contains(name) => {
                self.name(name, namespace, self.defined.contains(&Name::new(name.simple(), namespace)));
            }
            (Shape::Primitive(primitive), _) if node.properties.is_empty() => self.string(primitive.name()),
            (Shape::Union(union), _) => self.list(&union.branches, |printer, &branch| printer.ty(branch, namespace)),
            _ => self.object(node, namespace),
        }
    }

    fn object(&mut self, node: &'a Node, enclosing: &str) {
        let is_error = matches!(&node.shape, Shape::Record(record) if record.is_error && !self.normalize);
        self.out.push('{');
        self.key("type").string(if is_error { "error" } else { node.shape.name() });
        let namespace = node.named.as_ref().map_or(enclosing, |named| named.name.namespace());
        if let Some(Named { name, doc, .. }) = &node.named {
            self.defined.insert(name);
            self.key("name").string(name.simple());
            self.optional("namespace", (namespace != enclosing).then_some(namespace));
            self.optional("doc", doc.as_deref().filter(|doc| !(self.normalize && doc.is_empty())));
        }
        self.contents(&node.shape, namespace);
        self.properties(&node.properties, node.logical);
        if let Some(named) = &node.named {
            self.aliases(&named.aliases, |printer, alias| printer.name(alias, namespace, true));
        }
        self.out.push('}');
    }

    fn contents(&mut self, shape: &'a Shape, namespace: &str) {
        match shape {
            Shape::Primitive(_) | Shape::Union(_) => {}
            Shape::Array(items) => self.key("items").ty(*items, namespace),
            Shape::Map(values) => self.key("values").ty(*values, namespace),
            Shape::Record(record) => {
                self.key("fields").list(&record.fields, |printer, field| printer.field(field, namespace));
            }
            Shape::Enum { symbols, default } => {
                self.key("symbols").list(symbols, |printer, symbol| printer.string(symbol));
                self.optional("default", default.as_deref());
            }
            Shape::Fixed(size) => self.key("size").out.push_str(&size.to_string()),
        }
    }

    fn field(&mut self, field: &Field, namespace: &str) {
        self.out.push('{');
        self.key("name").string(&field.name);
        self.key("type").ty(field.ty, namespace);
        self.optional("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            let ty = self.normalize.then_some(field.ty);
            self.key("default").value(default, ty);
        }
        self.optional("order", field.order);
        self.aliases(&field.aliases, |printer, alias| printer.string(alias));
        self.properties(&field.properties, None);
        self.out.push('}');
    }

    /// `captured` says whether a name without a namespace would be read as one in `namespace`.
    fn name(&mut self, name: &Name, namespace: &str, captured: bool) {
        let simple = name.simple();
        let is_keyword = Primitive::parse(simple).is_some()
            || ["record", "enum", "array", "map", "union", "fixed"].contains(&simple);
        if name.namespace() == namespace && !is_keyword {
            self.string(simple);
        } else if name.namespace().is_empty() && !namespace.is_empty() && captured {
            self.string(&format!(".{simple}"));
        } else {
            self.string(name.full());
        }
    }

    fn aliases<T: Ord>(&mut self, aliases: &[T], print: impl FnMut(&mut Self, &T)) {
        let mut aliases: Vec<&T> = aliases.iter().collect();
        if self.normalize {
            aliases.sort();
        }
        if !aliases.is_empty() {
            self.key("aliases").list(aliases, print);
        }
    }

    fn properties(&mut self, properties: &Properties, logical: Option<Logical>) {
        let leading: &[&str] = match logical {
            Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
            Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
            Some(Logical::Date | Logical::TimeMillis | Logical::TimestampMillis | Logical::Other(_)) => {
                &["logicalType"]
            }
            None => &[],
        };
        let mut properties: Vec<_> = properties.iter().collect();
        if self.normalize {
            properties.sort_by_key(|&(key, _)| (!leading.contains(&key.as_str()), key));
        }
        for (key, value) in properties {
            self.key(key).value(value, None);
        }
    }

    /// With `ty`, numbers are spelled as values of that type: the default 0 of a double becomes 0.0.
    fn value(&mut self, json: &Json, ty: Option<NodeId>) {
        let shape = ty.map(|id| &self.graph[id].shape);
        if let Some(Shape::Union(union)) = shape {
            return self.value(json, union.branches.first().copied());
        }

        let inner = |key: &str| match shape {
            Some(Shape::Array(inner) | Shape::Map(inner)) => Some(*inner),
            Some(Shape::Record(record)) => record.field(key).map(|field| field.ty),
            _ => None,
        };
        match json {
            Json::Null | Json::Bool(_) => self.out.push_str(&json.to_string()),
            Json::Number(text) => self.out.push_str(&number(text.as_str(), shape)),
            Json::String(text) => self.string(text),
            Json::Array(items) => self.list(items, |printer, item| printer.value(item, inner(""))),
            Json::Object(object) => {
                let entries: Vec<_> = if self.normalize { object.by_key().collect() } else { object.iter().collect() };
                self.out.push('{');
                for (key, value) in entries {
                    self.key(key).value(value, inner(key));
                }
                self.out.push('}');
            }
        }
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, mut print: impl FnMut(&mut Self, T)) {
        self.out.push('[');
        for item in items {
            self.separate();
            print(self, item);
        }
        self.out.push(']');
    }

    fn optional(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.key(key).string(text);
        }
    }

    fn key(&mut self, key: &str) -> &mut Self {
        self.separate();
        self.string(key);
        self.out.push(':');
        self
    }

    fn separate(&mut self) {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
    }

    /// Escapes as Jackson does, whose hexadecimal digits are capitals.
    fn string(&mut self, text: &str) {
        self.out.push('"');
        for next in text.chars() {
            match next {
                '"' | '\\' => self.out.extend(['\\', next]),
                '\u{8}' => self.out.push_str("\\b"),
                '\u{c}' => self.out.push_str("\\f"),
                '\n' => self.out.push_str("\\n"),
                '\r' => self.out.push_str("\\r"),
                '\t' => self.out.push_str("\\t"),
                ..' ' => self.out.push_str(&format!("\\u{:04X}", u32::from(next))),
                _ => self.out.push(next),
            }
        }
        self.out.push('"');
    }
}

/// Integers keep their digits. Other numbers pass through a double, or through the floating-point type of `shape`.
fn number(text: &str, shape: Option<&Shape>) -> String {
    let text = if text == "-0" { "0" } else { text };
    let is_real = matches!(shape, Some(Shape::Primitive(Primitive::Float | Primitive::Double)));
    match (shape, text.parse::<f32>(), text.parse::<f64>()) {
        (Some(Shape::Primitive(Primitive::Float)), Ok(float), _) if float.is_finite() => java_real(float),
        (_, _, Ok(double)) if is_real || text.contains(['.', 'e', 'E']) => java_real(double),
        _ => text.to_owned(),
    }
}

/// A finite number as Java's `Double.toString` and `Float.toString` print it.
fn java_real(number: impl LowerExp + ToString) -> String {
    let with_point = |digits: &str| if digits.contains('.') { digits.to_owned() } else { format!("{digits}.0") };
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("a finite number has an exponent");
    match exponent.parse() {
        Ok(-3..=6) => with_point(&number.to_string()),
        _ => format!("{}E{exponent}", with_point(mantissa)),
    }
}
