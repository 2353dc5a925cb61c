//! Subschemas as nodes, and the keywords that apply one subschema from another as edges.
//!
//! Every draft is expressed in the keywords of 2020-12. Among the nodes that the root reaches, no cycle consists only
//! of edges that are [in place](Role::is_in_place).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{BitAnd, BitOr, Index, Not};

use serde_json::{Map, Value};

use crate::json::{Object, excerpt};

/// A position in [`Graph::nodes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeId(pub usize);

#[derive(Debug, Default)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
}

impl Graph {
    pub const ROOT: NodeId = NodeId(0);

    /// The first node from `id` on that is more than a `$ref`.
    pub fn resolve(&self, mut id: NodeId) -> NodeId {
        while let [Edge { role: Role::Reference, target, .. }] = self[id].edges[..]
            && !self[id].asserts()
        {
            id = target;
        }
        id
    }

    /// `root` and every node that it applies, directly or not.
    pub fn reachable(&self, root: NodeId) -> BTreeSet<NodeId> {
        let mut found = BTreeSet::new();
        let mut pending = vec![root];
        while let Some(id) = pending.pop() {
            if found.insert(id) {
                pending.extend(self[id].edges.iter().map(|edge| edge.target));
            }
        }
        found
    }

    /// The name of the node's document, `#`, and a JSON pointer.
    pub fn path(&self, id: NodeId) -> String {
        let ancestors: Vec<NodeId> = std::iter::successors(Some(id), |&id| self[id].parent).collect();
        ancestors.into_iter().rev().map(|id| self[id].step.as_str()).collect()
    }
}

impl Index<NodeId> for Graph {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }
}

/// One subschema. The default accepts everything.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// The subschema in whose text this one is written.
    pub parent: Option<NodeId>,
    /// What the node's path has beyond its parent's.
    pub step: String,
    /// What `type`, `enum` and `const` leave.
    pub types: Types,
    /// What `enum` and `const` leave, by canonical text.
    pub values: Option<BTreeMap<String, Value>>,
    /// The other keywords that constrain a value without a subschema.
    pub assertions: Map<String, Value>,
    /// The keywords that only the mapping to the model reads.
    pub annotations: Object,
    /// Sorted by role and name. The elements of a list keep their order.
    pub edges: Vec<Edge>,
    /// The steps that one pass over the node's own keywords costs.
    pub weight: usize,
    /// The longest chain of in-place edges from here.
    pub height: usize,
}

impl Node {
    /// Whether any keyword without a subschema constrains values.
    pub fn asserts(&self) -> bool {
        self.types != Types::ALL || self.values.is_some() || !self.assertions.is_empty()
    }

    pub fn accepts_everything(&self) -> bool {
        !self.asserts() && self.edges.is_empty()
    }

    pub fn edges(&self, role: Role) -> &[Edge] {
        let from = &self.edges[self.edges.partition_point(|edge| edge.role < role)..];
        &from[..from.partition_point(|edge| edge.role == role)]
    }

    /// The subschema of a keyword that has one.
    pub fn child(&self, role: Role) -> Option<NodeId> {
        self.edges(role).first().map(|edge| edge.target)
    }

    /// The subschema under `name` in a keyword that maps names to subschemas.
    pub fn named(&self, role: Role, name: &str) -> Option<NodeId> {
        let edges = self.edges(role);
        Some(edges[edges.binary_search_by(|edge| edge.name.as_str().cmp(name)).ok()?].target)
    }

    /// The subschemas that every value must satisfy too.
    pub fn conjuncts(&self) -> impl Iterator<Item = NodeId> {
        self.edges(Role::Reference).iter().chain(self.edges(Role::AllOf)).map(|edge| edge.target)
    }

    /// The value of a keyword such as `maxLength`.
    pub fn count(&self, keyword: &str) -> Option<u64> {
        let value = self.assertions.get(keyword)?;
        Some(value.as_u64().unwrap_or(u64::MAX))
    }

    pub fn required(&self) -> impl Iterator<Item = &str> {
        strings(self.assertions.get("required"))
    }

    pub fn requires(&self, name: &str) -> bool {
        let sorted = self.assertions.get("required").and_then(Value::as_array);
        sorted.is_some_and(|names| names.binary_search_by(|other| other.as_str().cmp(&Some(name))).is_ok())
    }
}

/// The strings of an array that may be missing.
pub(super) fn strings(array: Option<&Value>) -> impl Iterator<Item = &str> {
    array.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// A name as a step of a JSON pointer.
pub(super) fn pointer_step(keyword: &str, name: &str) -> String {
    format!("/{keyword}/{}", excerpt(name).replace('~', "~0").replace('/', "~1"))
}

#[derive(Debug)]
pub(super) struct Edge {
    pub role: Role,
    /// The property or pattern, if the keyword maps names to subschemas.
    pub name: String,
    pub target: NodeId,
}

/// A keyword that has subschemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Reference,
    AllOf,
    AnyOf,
    OneOf,
    Not,
    If,
    Then,
    Else,
    DependentSchemas,
    Properties,
    PatternProperties,
    AdditionalProperties,
    UnevaluatedProperties,
    PropertyNames,
    PrefixItems,
    Items,
    UnevaluatedItems,
    Contains,
}

impl Role {
    /// Whether the subschema applies to the same value, and not to a part of it.
    pub fn is_in_place(self) -> bool {
        self <= Self::DependentSchemas
    }

    pub fn keyword(self) -> &'static str {
        match self {
            Self::Reference => "$ref",
            Self::AllOf => "allOf",
            Self::AnyOf => "anyOf",
            Self::OneOf => "oneOf",
            Self::Not => "not",
            Self::If => "if",
            Self::Then => "then",
            Self::Else => "else",
            Self::DependentSchemas => "dependentSchemas",
            Self::Properties => "properties",
            Self::PatternProperties => "patternProperties",
            Self::AdditionalProperties => "additionalProperties",
            Self::UnevaluatedProperties => "unevaluatedProperties",
            Self::PropertyNames => "propertyNames",
            Self::PrefixItems => "prefixItems",
            Self::Items => "items",
            Self::UnevaluatedItems => "unevaluatedItems",
            Self::Contains => "contains",
        }
    }
}

/// A set of JSON types, in which integers and other numbers are apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Types(u8);

impl Types {
    pub const NONE: Self = Self(0);
    pub const NULL: Self = Self(1);
    pub const BOOLEAN: Self = Self(2);
    pub const INTEGER: Self = Self(4);
    const FRACTION: Self = Self(8);
    pub const NUMBER: Self = Self(4 | 8);
    pub const STRING: Self = Self(16);
    pub const ARRAY: Self = Self(32);
    pub const OBJECT: Self = Self(64);
    pub const ALL: Self = Self(127);

    const NAMES: [(&str, Self); 7] = [
        ("null", Self::NULL),
        ("boolean", Self::BOOLEAN),
        ("integer", Self::INTEGER),
        ("number", Self::FRACTION),
        ("string", Self::STRING),
        ("array", Self::ARRAY),
        ("object", Self::OBJECT),
    ];

    pub fn named(name: &str) -> Self {
        let found = Self::NAMES.into_iter().find(|(known, _)| *known == name);
        if name == "number" { Self::NUMBER } else { found.map_or(Self::NONE, |(_, types)| types) }
    }

    pub fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::NULL,
            Value::Bool(_) => Self::BOOLEAN,
            Value::Number(number) if number.as_f64().is_some_and(|number| number.fract() != 0.0) => Self::FRACTION,
            Value::Number(_) => Self::INTEGER,
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    /// The shortest value of `type` that has all of these.
    pub fn names(self) -> Vec<&'static str> {
        let named = if self.overlaps(Self::FRACTION) { self & !Self::INTEGER } else { self };
        Self::NAMES.into_iter().filter(|(_, one)| named.overlaps(*one)).map(|(name, _)| name).collect()
    }

    /// Each type by itself.
    pub fn each(self) -> impl Iterator<Item = Self> {
        Self::NAMES.into_iter().map(|(_, one)| one).filter(move |&one| self.overlaps(one))
    }

    pub fn overlaps(self, other: Self) -> bool {
        self & other != Self::NONE
    }
}

impl Default for Types {
    fn default() -> Self {
        Self::ALL
    }
}

impl BitAnd for Types {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Types {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Not for Types {
    type Output = Self;

    fn not(self) -> Self {
        Self(Self::ALL.0 & !self.0)
    }
}
