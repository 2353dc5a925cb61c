//! The writer's side of a comparison.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::json_schema::graph::{Graph, Node, NodeId, Role, Types};

/// What is known about the values that a writer may put in one place. The default is any value.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Written {
    pub types: Types,
    /// The nodes that each value satisfies, with all that these apply through `allOf` and `$ref`.
    pub parts: BTreeSet<NodeId>,
    /// The branch that each value takes, for those `anyOf` and `oneOf` of the parts that have been split into cases.
    pub chosen: BTreeMap<(NodeId, Role), usize>,
}

impl Written {
    pub fn of_types(types: Types) -> Self {
        Self { types, ..Self::default() }
    }

    pub fn only(&self, types: Types) -> Self {
        Self { types: self.types & types, ..self.clone() }
    }

    /// Adds parts, and returns how many nodes that has visited.
    pub fn restrict(&mut self, graph: &Graph, nodes: impl IntoIterator<Item = NodeId>) -> usize {
        let mut pending = Vec::from_iter(nodes);
        let mut visited = 0;
        while let Some(id) = pending.pop() {
            visited += 1;
            let id = graph.resolve(id);
            if !graph[id].accepts_everything() && self.parts.insert(id) {
                self.types = self.types & graph[id].types;
                pending.extend(graph[id].conjuncts());
            }
        }
        visited
    }

    /// The steps that a copy costs.
    pub fn size(&self) -> usize {
        1 + self.parts.len() + self.chosen.len()
    }

    /// The steps that a pass over the keywords of all parts costs.
    pub fn weight(&self, graph: &Graph) -> usize {
        self.nodes(graph).map(|node| node.weight).sum()
    }

    pub fn nodes<'a>(&self, graph: &'a Graph) -> impl Iterator<Item = &'a Node> {
        self.parts.iter().map(move |&id| &graph[id])
    }

    /// The values that the parts give `keyword`.
    pub fn assertions<'a>(&self, graph: &'a Graph, keyword: &str) -> impl Iterator<Item = &'a Value> {
        self.nodes(graph).filter_map(move |node| node.assertions.get(keyword))
    }

    pub fn required<'a>(&self, graph: &'a Graph) -> BTreeSet<&'a str> {
        self.nodes(graph).flat_map(Node::required).collect()
    }

    /// All values by their canonical text, if they can be listed.
    pub fn values<'a>(&self, graph: &'a Graph) -> Option<BTreeMap<&'a str, &'a Value>> {
        static LITERALS: [(&str, Value); 3] =
            [("null", Value::Null), ("false", Value::Bool(false)), ("true", Value::Bool(true))];
        let mut lists = self.nodes(graph).filter_map(|node| node.values.as_ref());
        let mut values: BTreeMap<&str, &Value> = match lists.next() {
            Some(first) => first.iter().map(|(text, value)| (text.as_str(), value)).collect(),
            None if self.types.overlaps(!(Types::NULL | Types::BOOLEAN)) => return None,
            None => LITERALS.iter().map(|(text, value)| (*text, value)).collect(),
        };
        values.retain(|_, value| self.types.overlaps(Types::of(value)));
        for list in lists {
            values.retain(|text, _| list.contains_key(*text));
        }
        Some(values)
    }

    /// The first `anyOf` or `oneOf` that has not been split.
    pub fn next_union(&self, graph: &Graph) -> Option<(NodeId, Role)> {
        let mut unions = self.parts.iter().flat_map(|&id| [(id, Role::AnyOf), (id, Role::OneOf)]);
        unions.find(|&(id, role)| graph[id].child(role).is_some() && !self.chosen.contains_key(&(id, role)))
    }

    /// The nodes that no value satisfies: those under `not`, and the other branches of a `oneOf`.
    pub fn excluded(&self, graph: &Graph) -> Vec<NodeId> {
        let mut excluded: Vec<NodeId> = self.nodes(graph).filter_map(|node| node.child(Role::Not)).collect();
        for (&(id, role), &taken) in self.chosen.iter().filter(|((_, role), _)| *role == Role::OneOf) {
            let others = graph[id].edges(role).iter().enumerate().filter(|(position, _)| *position != taken);
            excluded.extend(others.map(|(_, edge)| edge.target));
        }
        excluded
    }
}
