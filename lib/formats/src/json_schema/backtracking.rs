//! The step limit of patterns with a look-around or a backreference.
//!
//! The `jsonschema` crate limits one match and not a document, and takes a match that reaches the limit for a mismatch,
//! which under `not` would accept the document. So each such pattern first runs here, on every string that it may apply
//! to, within one budget.

use std::collections::{BTreeMap, BTreeSet};

use fancy_regex::{Regex, RegexBuilder};
use serde_json::Value;

use super::graph::{Graph, NodeId, Role};
use super::pattern;
use crate::json::excerpt;
use crate::model::CodecError;

/// The engine does not report its steps, so a match is tried with these limits in turn, and charged each.
const BACKTRACKS: [usize; 3] = [16, 1024, BACKTRACKS_MAX];
pub(super) const BACKTRACKS_MAX: usize = 65_536;
/// The work for one document.
const STEPS_MAX: usize = 32_000_000;
/// A look-around may scan the whole string at each position and after each backtrack. This much of that is a step.
const BYTES_PER_STEP: usize = 64;

/// The backtracking patterns of a schema, and where they apply.
#[derive(Debug)]
pub(super) struct Backtracking {
    root: NodeId,
    places: BTreeMap<NodeId, Place>,
    /// Each pattern, compiled for each of [`BACKTRACKS`].
    patterns: Vec<(String, Vec<Regex>)>,
}

/// What a subschema may apply to a value. Conditions are ignored.
#[derive(Debug, Default)]
struct Place {
    /// A position in [`Backtracking::patterns`], as those of `name_patterns` are.
    pattern: Option<usize>,
    name_patterns: Vec<usize>,
    in_place: Vec<NodeId>,
    properties: BTreeMap<String, NodeId>,
    undeclared_properties: Option<NodeId>,
    any_property: Vec<NodeId>,
    names: Option<NodeId>,
    items: Vec<NodeId>,
}

impl Backtracking {
    /// Takes all patterns that `root` reaches. `None` if one cannot be compiled within `bytes_max`.
    pub fn new(graph: &Graph, root: NodeId, all: &BTreeSet<&str>, bytes_max: usize) -> Option<Self> {
        let mut patterns = Vec::new();
        // The engine backtracks for word boundaries too.
        for &text in
            all.iter().filter(|text| pattern::backtracking_parts(text) > 0 || text.to_lowercase().contains(r"\b"))
        {
            let strict = pattern::strict(text);
            let mut builder = RegexBuilder::new(&jsonschema_regex::to_rust_regex(&strict).ok()?);
            builder.delegate_size_limit(bytes_max).delegate_dfa_size_limit(bytes_max);
            let compiled = BACKTRACKS.iter().map(|&limit| builder.backtrack_limit(limit).build().ok());
            patterns.push((text.to_owned(), compiled.collect::<Option<_>>()?));
        }

        let position = |text: &str| patterns.binary_search_by(|(other, _)| other.as_str().cmp(text)).ok();
        let places = graph.reachable(root).into_iter().map(|id| (id, Place::new(graph, id, position))).collect();
        Some(Self { root, places, patterns })
    }

    /// Fails if matching the strings of `document` takes too many steps.
    pub fn check(&self, document: &Value) -> Result<(), CodecError> {
        self.visit(vec![self.root], document, &mut 0)
    }

    fn visit(&self, nodes: Vec<NodeId>, value: &Value, steps: &mut usize) -> Result<(), CodecError> {
        let places = self.applied(nodes);
        match value {
            _ if places.is_empty() => {}
            Value::String(text) => {
                for pattern in places.iter().filter_map(|place| place.pattern) {
                    self.run(pattern, text, steps)?;
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let nodes = places.iter().flat_map(|place| &place.items).copied().collect();
                    self.visit(nodes, item, steps).map_err(|error| error.in_element(index))?;
                }
            }
            Value::Object(members) => {
                for (name, member) in members {
                    self.visit_member(&places, name, member, steps).map_err(|error| error.in_field(excerpt(name)))?;
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
        Ok(())
    }

    fn visit_member(&self, places: &[&Place], name: &str, value: &Value, steps: &mut usize) -> Result<(), CodecError> {
        let mut nodes = Vec::new();
        for place in places {
            for &pattern in &place.name_patterns {
                self.run(pattern, name, steps)?;
            }
            nodes.extend(place.properties.get(name).copied().or(place.undeclared_properties));
            nodes.extend(&place.any_property);
        }
        self.visit(places.iter().filter_map(|place| place.names).collect(), &name.into(), steps)?;
        self.visit(nodes, value, steps)
    }

    /// The places of these nodes and of all that they apply to the same value.
    fn applied(&self, mut pending: Vec<NodeId>) -> Vec<&Place> {
        let mut found = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if found.insert(id) {
                pending.extend(&self.places[&id].in_place);
            }
        }
        found.iter().map(|id| &self.places[id]).collect()
    }

    fn run(&self, pattern: usize, text: &str, steps: &mut usize) -> Result<(), CodecError> {
        let (pattern, compiled) = &self.patterns[pattern];
        for (backtracks, regex) in BACKTRACKS.iter().zip(compiled) {
            *steps = steps.saturating_add((backtracks + text.len()).saturating_mul(1 + text.len() / BYTES_PER_STEP));
            if *steps <= STEPS_MAX && regex.is_match(text).is_ok() {
                return Ok(());
            }
        }
        Err(CodecError::new(format!("the pattern {:?} takes too many steps", excerpt(pattern))))
    }
}

impl Place {
    fn new(graph: &Graph, id: NodeId, position: impl Fn(&str) -> Option<usize>) -> Self {
        let pattern = graph[id].assertions.get("pattern").and_then(Value::as_str).and_then(&position);
        let mut place = Self { pattern, ..Self::default() };
        for edge in &graph[id].edges {
            match edge.role {
                Role::Reference
                | Role::AllOf
                | Role::AnyOf
                | Role::OneOf
                | Role::Not
                | Role::If
                | Role::Then
                | Role::Else
                | Role::DependentSchemas => place.in_place.push(edge.target),
                Role::Properties => {
                    place.properties.insert(edge.name.clone(), edge.target);
                }
                Role::PatternProperties => {
                    place.name_patterns.extend(position(&edge.name));
                    place.any_property.push(edge.target);
                }
                Role::AdditionalProperties | Role::UnevaluatedProperties => {
                    place.undeclared_properties = Some(edge.target)
                }
                Role::PropertyNames => place.names = Some(edge.target),
                Role::PrefixItems | Role::Items | Role::UnevaluatedItems | Role::Contains => {
                    place.items.push(edge.target)
                }
            }
        }
        place
    }
}
