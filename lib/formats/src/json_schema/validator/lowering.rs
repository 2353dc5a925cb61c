//! Writes a graph as the flat document of draft 2020-12 that the `jsonschema` crate compiles.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::json_schema::graph::{Edge, Graph, NodeId, Role, Types};
use crate::json_schema::pattern;

/// The document for `root`, which reaches `nodes`. Each node that is not written inline is a member of `$defs`.
pub(super) fn document(graph: &Graph, root: NodeId, nodes: &BTreeSet<NodeId>) -> Value {
    let apart = nodes.iter().flat_map(|&id| graph[id].edges.iter().filter(move |edge| !is_inline(graph, id, edge)));
    let apart: BTreeSet<NodeId> = apart.map(|edge| edge.target).chain([root]).collect();
    let definitions: Value = apart.into_iter().map(|id| (id.0.to_string(), define(graph, id))).collect();

    let mut schema = json!({"$ref": pointer(root)});
    schema["$defs"] = definitions;
    schema
}

fn pointer(id: NodeId) -> String {
    format!("#/$defs/{}", id.0)
}

/// A leaf is written where it is used, which saves a reference for each field of a payload.
fn is_inline(graph: &Graph, from: NodeId, edge: &Edge) -> bool {
    let target = &graph[edge.target];
    edge.role != Role::Reference && target.parent == Some(from) && target.edges.is_empty()
}

/// The crate evaluates the subschemas beside an `unevaluated` keyword again, which takes exponential time where such
/// keywords are nested. It remembers results only for what is referred to twice, so these nodes are.
fn define(graph: &Graph, id: NodeId) -> Value {
    let lowered = lower(graph, id);
    if graph[id].child(Role::UnevaluatedProperties).or(graph[id].child(Role::UnevaluatedItems)).is_none() {
        return lowered;
    }

    let reference = json!({"$ref": format!("{}/$defs/once", pointer(id))});
    let mut twice = json!({"allOf": [reference, reference]});
    twice["$defs"]["once"] = lowered;
    twice
}

fn lower(graph: &Graph, id: NodeId) -> Value {
    let node = &graph[id];
    if node.types == Types::NONE {
        return Value::Bool(false);
    }

    let mut schema = Value::Object(node.assertions.clone());
    if let Some(Value::String(text)) = schema.get_mut("pattern") {
        *text = pattern::strict(text).into_owned();
    }
    if let Some(values) = &node.values {
        schema["enum"] = values.values().cloned().collect();
    } else if node.types != Types::ALL {
        schema["type"] = node.types.names().into();
    }

    let subschema = |edge: &Edge| {
        if is_inline(graph, id, edge) { lower(graph, edge.target) } else { json!({"$ref": pointer(edge.target)}) }
    };
    let mut all_of = Vec::new();
    for edges in node.edges.chunk_by(|a, b| a.role == b.role) {
        let role = edges[0].role;
        let subschemas = edges.iter().map(subschema);
        match role {
            Role::Reference => schema["$ref"] = pointer(edges[0].target).into(),
            Role::AllOf => all_of.extend(subschemas),
            Role::AnyOf | Role::OneOf => all_of.extend(lower_union(graph, edges, subschemas.collect())),
            Role::PrefixItems => schema[role.keyword()] = subschemas.collect(),
            Role::PatternProperties => {
                schema[role.keyword()] = edges.iter().map(|edge| pattern::strict(&edge.name)).zip(subschemas).collect();
            }
            Role::Properties | Role::DependentSchemas => {
                schema[role.keyword()] = edges.iter().map(|edge| edge.name.as_str()).zip(subschemas).collect();
            }
            Role::Not
            | Role::If
            | Role::Then
            | Role::Else
            | Role::PropertyNames
            | Role::Contains
            | Role::Items
            | Role::AdditionalProperties
            | Role::UnevaluatedProperties
            | Role::UnevaluatedItems => {
                schema[role.keyword()] = subschema(&edges[0]);
            }
        }
    }

    if !all_of.is_empty() {
        schema["allOf"] = all_of.into();
    }
    schema
}

/// The error of an `anyOf` or `oneOf` holds the errors of all its branches, a tree that a recursive schema makes
/// exponential. Under `if` none is built. Where the type selects the branch, the error is that branch's.
fn lower_union(graph: &Graph, edges: &[Edge], branches: Vec<Value>) -> Vec<Value> {
    let types: Vec<_> = edges.iter().map(|edge| graph[graph.resolve(edge.target)].types.names()).collect();
    let all: Vec<&str> = types.concat();
    let disjoint = all
        .iter()
        .try_fold(Types::NONE, |seen, name| (!seen.overlaps(Types::named(name))).then(|| seen | Types::named(name)));
    if disjoint.is_none() || types.iter().any(Vec::is_empty) {
        let union = Map::from_iter([(edges[0].role.keyword().to_owned(), branches.into())]);
        return vec![json!({"if": union, "else": false})];
    }

    let selected = types.iter().zip(branches).map(|(names, branch)| json!({"if": {"type": names}, "then": branch}));
    std::iter::once(json!({"type": all})).chain(selected).collect()
}
