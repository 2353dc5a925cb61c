//! Builds the graph of a schema and its dependencies, and resolves references among them and nowhere else.

use std::collections::{BTreeMap, BTreeSet};

use highwater_http::percent;
use jsonschema::{Draft, Uri, uri};
use serde_json::Value;

use super::graph::{Edge, Graph, NodeId, Role, pointer_step};
use super::{keywords, meta, pattern};
use crate::json::{Json, excerpt};
use crate::{CLOSURE_BYTES_MAX, DEPTH_MAX, SchemaError};

/// The most subschemas in a schema and its dependencies. A node is some fifty times as large as the text `{}`.
const SUBSCHEMAS_MAX: usize = 200_000;
/// The longest URI of a resource. Every reference in the resource is resolved against it.
const URI_BYTES_MAX: usize = 2048;

pub(super) fn parse(root: &Json, dependencies: &[(&str, Json)]) -> Result<Graph, SchemaError> {
    let registered = || dependencies.iter().map(|(name, document)| (*name, document));
    let mut parser = Parser::default();
    let graph = build(&mut parser, root, registered());
    if !parser.lacks_meta_schema {
        return graph;
    }

    // Few schemas refer to a meta-schema, so only those pay for its nodes.
    let built_in = meta::documents();
    let all = registered().chain(built_in.iter().map(|(name, document)| (name.as_str(), document)));
    build(&mut Parser::default(), root, all)
}

fn build<'a>(
    parser: &mut Parser<'a>,
    root: &'a Json,
    dependencies: impl Iterator<Item = (&'a str, &'a Json)>,
) -> Result<Graph, SchemaError> {
    let nowhere = uri::from_str("").expect("the empty reference is valid");
    parser.add_document("", root, nowhere.clone())?;
    for (name, document) in dependencies {
        parser.names.entry(name).or_insert(parser.resources.len());
        // A name need not be a URI.
        let uri = join(&parser.resources[0].uri, name).unwrap_or_else(|| nowhere.clone());
        parser.add_document(name, document, uri)?;
    }
    let reachable = parser.link()?;
    let mut graph = std::mem::take(&mut parser.graph);
    let mut measured = BTreeSet::new();
    for id in reachable {
        measure(&mut graph, id, &mut Vec::new(), &mut measured)?;
    }
    Ok(graph)
}

/// A document, or a subschema with its own `$id`: what a URI without its fragment names.
struct Resource<'a> {
    root: &'a Json,
    uri: Uri<String>,
    draft: Draft,
}

#[derive(Default)]
struct Parser<'a> {
    graph: Graph,
    /// The text and the resource of each node.
    sources: Vec<(&'a Json, usize)>,
    /// Nodes by the address of their text. Never iterated.
    nodes: BTreeMap<*const Json, NodeId>,
    resources: Vec<Resource<'a>>,
    /// Resources by the name of the dependency.
    names: BTreeMap<&'a str, usize>,
    /// Resources by URI.
    uris: BTreeMap<String, usize>,
    anchors: BTreeMap<(usize, &'a str), NodeId>,
    /// By name, then by resource. `$recursiveAnchor` has the empty name.
    dynamic_anchors: BTreeMap<&'a str, BTreeMap<usize, NodeId>>,
    /// The size of the targets of references that had to be checked by themselves.
    rechecked_bytes: usize,
    /// Whether a reference without a target may be to a meta-schema.
    lacks_meta_schema: bool,
}

impl<'a> Parser<'a> {
    fn add_document(&mut self, name: &str, root: &'a Json, uri: Uri<String>) -> Result<NodeId, SchemaError> {
        let draft = keywords::declared_draft(root).unwrap_or(Draft::Draft7);
        let step = format!("{}#", excerpt(name));
        check_meta_schema(root, draft, &step)?;
        self.uris.entry(uri.as_str().to_owned()).or_insert(self.resources.len());
        let uri = identifier(root, draft).and_then(|id| join(&uri, id)).unwrap_or(uri);
        let resource = self.add_resource(Resource { root, uri, draft });
        self.add(root, resource, None, step)
    }

    fn add_resource(&mut self, resource: Resource<'a>) -> usize {
        self.uris.entry(resource.uri.as_str().to_owned()).or_insert(self.resources.len());
        self.resources.push(resource);
        self.resources.len() - 1
    }

    /// Adds `schema` and the subschemas that are written in it.
    fn add(
        &mut self,
        schema: &'a Json,
        outer: usize,
        parent: Option<NodeId>,
        step: String,
    ) -> Result<NodeId, SchemaError> {
        if let Some(&known) = self.nodes.get(&std::ptr::from_ref(schema)) {
            return Ok(known);
        }
        let id = NodeId(self.graph.nodes.len());
        if id.0 == SUBSCHEMAS_MAX {
            return Err(SchemaError {
                place: String::new(),
                message: format!("more than {SUBSCHEMAS_MAX} subschemas"),
            });
        }

        let resource = self.enter(schema, outer);
        let draft = self.resources[resource].draft;
        let mut node = keywords::node(schema, draft);
        node.parent = parent;
        node.step = step;
        self.graph.nodes.push(node);
        self.sources.push((schema, resource));
        self.nodes.insert(schema, id);
        self.add_anchors(id);

        let members = schema.as_object().into_iter().flat_map(|object| object.iter());
        for (keyword, value) in members.filter(|(keyword, _)| keywords::has_subschemas(keyword, draft)) {
            let role = keywords::role(keyword, schema, draft);
            for (name, step, subschema) in subschemas(keyword, value) {
                let target = self.add(subschema, resource, Some(id), step)?;
                if let Some(role) = role {
                    self.graph.nodes[id.0].edges.push(Edge { role, name: name.to_owned(), target });
                }
            }
        }
        Ok(id)
    }

    /// The resource of `schema`, which is written in `outer`.
    fn enter(&mut self, schema: &'a Json, outer: usize) -> usize {
        let Resource { root, uri, draft } = &self.resources[outer];
        if std::ptr::eq(*root, schema) || keywords::is_only_reference(schema, *draft) {
            return outer;
        }
        let draft = keywords::declared_draft(schema).unwrap_or(*draft);
        let id = identifier(schema, draft).filter(|id| !id.is_empty() && !id.starts_with('#'));
        match id.and_then(|id| join(uri, id)) {
            Some(uri) => self.add_resource(Resource { root: schema, uri, draft }),
            None => outer,
        }
    }

    fn add_anchors(&mut self, id: NodeId) {
        let (schema, resource) = self.sources[id.0];
        let Resource { root, draft, .. } = self.resources[resource];
        let text = |keyword| schema.get(keyword).and_then(Json::as_str);
        let is_recursive = schema.get("$recursiveAnchor") == Some(&Json::Bool(true)) && std::ptr::eq(root, schema);
        let (plain, dynamic) = match draft {
            Draft::Draft202012 => (text("$anchor"), text("$dynamicAnchor")),
            Draft::Draft201909 => (text("$anchor"), is_recursive.then_some("")),
            _ => (identifier(schema, draft).and_then(|id| Some(id.split_once('#')?.1)), None),
        };
        for name in plain.into_iter().chain(dynamic) {
            self.anchors.entry((resource, name)).or_insert(id);
        }
        if let Some(name) = dynamic {
            self.dynamic_anchors.entry(name).or_default().entry(resource).or_insert(id);
        }
    }

    /// Resolves the references of the nodes that the root reaches, and returns these nodes.
    fn link(&mut self) -> Result<BTreeSet<NodeId>, SchemaError> {
        let mut reached = BTreeSet::new();
        let mut pending = vec![Graph::ROOT];
        while let Some(id) = pending.pop() {
            if !reached.insert(id) {
                continue;
            }
            let references = self.references(id)?;
            let node = &mut self.graph.nodes[id.0];
            node.edges.extend(references);
            node.edges.sort_by(|a, b| (a.role, &a.name).cmp(&(b.role, &b.name)));
            node.weight += node.edges.iter().map(|edge| 1 + edge.name.len() / 16).sum::<usize>();
            pending.extend(node.edges.iter().map(|edge| edge.target));
        }
        Ok(reached)
    }

    fn references(&mut self, id: NodeId) -> Result<Vec<Edge>, SchemaError> {
        let (schema, resource) = self.sources[id.0];
        let dynamic = match self.resources[resource].draft {
            Draft::Draft202012 => Some("$dynamicRef"),
            Draft::Draft201909 => Some("$recursiveRef"),
            _ => None,
        };
        let mut edges = Vec::new();
        for keyword in std::iter::once("$ref").chain(dynamic) {
            let Some(reference) = schema.get(keyword).and_then(Json::as_str) else { continue };
            let found = self.look_up(resource, reference)?.ok_or("names nothing in the schema or its references");
            let target =
                found.and_then(|found| if keyword == "$ref" { Ok(found) } else { self.rebind(found, reference) });
            let target = target.map_err(|problem| SchemaError {
                place: self.graph.path(id),
                message: format!("{keyword} {:?} {problem}", excerpt(reference)),
            })?;
            let role = if edges.is_empty() { Role::Reference } else { Role::AllOf };
            edges.push(Edge { role, name: String::new(), target });
        }
        Ok(edges)
    }

    fn look_up(&mut self, from: usize, reference: &str) -> Result<Option<NodeId>, SchemaError> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let Some((resource, fragment)) = self.resource(from, address).zip(percent_decode(fragment)) else {
            self.lacks_meta_schema = address.contains("://json-schema.org/");
            return Ok(None);
        };
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Ok(self.anchors.get(&(resource, fragment.as_str())).copied());
        }
        let Some(schema) = follow(self.resources[resource].root, &fragment) else { return Ok(None) };
        if !self.nodes.contains_key(&std::ptr::from_ref(schema)) {
            // It is under a keyword that the meta-schema does not know, as OpenAPI's `components` is.
            self.rechecked_bytes += schema.to_string().len();
            if self.rechecked_bytes > CLOSURE_BYTES_MAX {
                let message = format!("references into unknown keywords cover more than {CLOSURE_BYTES_MAX} bytes");
                return Err(SchemaError { place: excerpt(reference), message });
            }
            check_meta_schema(schema, self.resources[resource].draft, &excerpt(reference))?;
        }
        self.add(schema, resource, None, excerpt(reference)).map(Some)
    }

    fn resource(&self, from: usize, address: &str) -> Option<usize> {
        if address.is_empty() {
            return Some(from);
        }
        let base = &self.resources[from].uri;
        self.names.get(address).copied().or_else(|| {
            let uri = join(base, address)?;
            if uri == *base { Some(from) } else { self.uris.get(uri.as_str()).copied() }
        })
    }

    /// The target of a dynamic reference that statically names `found`, if it is the same on every path.
    fn rebind(&self, found: NodeId, reference: &str) -> Result<NodeId, &'static str> {
        let name = reference.split_once('#').map_or("", |(_, name)| name);
        let bound = self.dynamic_anchors.get(name).filter(|all| all.get(&self.sources[found.0].1) == Some(&found));
        match bound {
            Some(all) if all.len() > 1 => {
                all.get(&0).copied().ok_or("has several targets: define its anchor in the root schema, or only once")
            }
            _ => Ok(found),
        }
    }
}

/// Sets the heights of `id` and of the nodes that it applies in place. `chain` has the nodes that led here.
fn measure(
    graph: &mut Graph,
    id: NodeId,
    chain: &mut Vec<NodeId>,
    measured: &mut BTreeSet<NodeId>,
) -> Result<usize, SchemaError> {
    if chain.contains(&id) {
        let message = "references form a cycle that consumes no part of the document".to_owned();
        return Err(SchemaError { place: graph.path(id), message });
    }
    if chain.len() + graph[id].height > DEPTH_MAX {
        let message = format!("references and combinators are nested more than {DEPTH_MAX} levels deep");
        return Err(SchemaError { place: graph.path(id), message });
    }

    if measured.insert(id) {
        let in_place = graph[id].edges.iter().filter(|edge| edge.role.is_in_place());
        let targets: Vec<NodeId> = in_place.map(|edge| edge.target).collect();
        chain.push(id);
        for target in targets {
            let height = 1 + measure(graph, target, chain, measured)?;
            graph.nodes[id.0].height = height.max(graph[id].height);
        }
        chain.pop();
    }
    Ok(graph[id].height)
}

fn check_meta_schema(schema: &Json, draft: Draft, place: &str) -> Result<(), SchemaError> {
    let meta = match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validator(),
        Draft::Draft6 => jsonschema::draft6::meta::validator(),
        Draft::Draft7 => jsonschema::draft7::meta::validator(),
        Draft::Draft201909 => jsonschema::draft201909::meta::validator(),
        _ => jsonschema::draft202012::meta::validator(),
    };
    let mut schema = keywords::to_value(schema);
    clear_references(&mut schema);
    if meta.is_valid(&schema) {
        return Ok(());
    }
    escape_lax_patterns(&mut schema);
    meta.validate(&schema).map_err(|error| SchemaError {
        place: format!("{place}{}", excerpt(error.instance_path().as_str())),
        message: format!("the meta-schema is violated: {}", excerpt(&error.masked().to_string())),
    })
}

/// Meta-schemas want a `$ref` to be a URI, but generators write `#/definitions/List<Order>`, and that resolves well.
fn clear_references(value: &mut Value) {
    match value {
        Value::Array(items) => {
            for item in items {
                clear_references(item);
            }
        }
        Value::Object(members) => {
            if let Some(Value::String(reference)) = members.get_mut("$ref") {
                reference.clear();
            }
            for member in members.values_mut() {
                clear_references(member);
            }
        }
        _ => {}
    }
}

/// Replaces each pattern that only a meta-schema would reject by a valid one. Different patterns stay different.
fn escape_lax_patterns(value: &mut Value) {
    let escaped = |text: String| {
        if pattern::is_lax(&text) { text.bytes().map(|byte| format!("%{byte:02x}")).collect() } else { text }
    };
    match value {
        Value::Array(items) => {
            for item in items {
                escape_lax_patterns(item);
            }
        }
        Value::Object(members) => {
            if let Some(Value::String(text)) = members.get_mut("pattern") {
                *text = escaped(std::mem::take(text));
            }
            if let Some(Value::Object(by_pattern)) = members.get_mut("patternProperties") {
                *by_pattern =
                    std::mem::take(by_pattern).into_iter().map(|(text, schema)| (escaped(text), schema)).collect();
            }
            for member in members.values_mut() {
                escape_lax_patterns(member);
            }
        }
        _ => {}
    }
}

/// The name, the step of the path and the text of each subschema in the value of `keyword`.
fn subschemas<'a>(keyword: &str, value: &'a Json) -> Vec<(&'a str, String, &'a Json)> {
    let mut found: Vec<_> = match value {
        Json::Object(map) if keywords::MAPS.contains(&keyword) => {
            map.iter().map(|(name, schema)| (name, pointer_step(keyword, name), schema)).collect()
        }
        Json::Array(list) => {
            list.iter().enumerate().map(|(at, schema)| ("", format!("/{keyword}/{at}"), schema)).collect()
        }
        single => vec![("", format!("/{keyword}"), single)],
    };
    found.retain(|(_, _, schema)| matches!(schema, Json::Object(_) | Json::Bool(_)));
    found
}

fn identifier(schema: &Json, draft: Draft) -> Option<&str> {
    schema.get(if draft == Draft::Draft4 { "id" } else { "$id" })?.as_str()
}

/// The URI that `reference` has in `base`, without a fragment.
fn join(base: &Uri<String>, reference: &str) -> Option<Uri<String>> {
    let address = reference.split_once('#').map_or(reference, |(address, _)| address);
    uri::resolve_against(&base.borrow(), address).ok().filter(|uri| uri.as_str().len() <= URI_BYTES_MAX)
}

fn follow<'a>(root: &'a Json, pointer: &str) -> Option<&'a Json> {
    pointer.split('/').skip(1).try_fold(root, |json, step| match json.as_array() {
        Some(items) => items.get(step.parse::<usize>().ok()?),
        None => json.get(&step.replace("~1", "/").replace("~0", "~")),
    })
}

/// Also reads `%+9` as `%09`, because every schema that a registry has stored must stay valid.
fn percent_decode(text: &str) -> Option<String> {
    percent::decode(&text.replace("%+", "%0")).ok()
}
