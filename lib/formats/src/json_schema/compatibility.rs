//! Proves that a reader's schema accepts every document that a writer's schema accepts.
//!
//! The writer's side is [over-approximated](Written): a keyword of the writer may be ignored. Every keyword of the
//! reader must be shown to hold, and is reported if it cannot be. So "compatible" is always true, and "incompatible"
//! may be too careful.
//!
//! Recursive schemas are compared by assuming that a pair holds while it is being compared. That is an induction over
//! the depth of a document, because the graph has no cycle that consumes no input.

mod arrays;
mod combined;
mod equality;
mod meanings;
mod objects;
mod scalars;
mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use self::written::Written;
use super::graph::{Graph, NodeId, Role, Types};
use super::validator::{self, Validator};
use crate::{DEPTH_MAX, INCOMPATIBILITIES_MAX, Incompatibility};

/// The work of one comparison. A step is about one keyword, property or branch.
const STEPS_MAX: usize = 2_000_000;
/// What compiling a pattern is charged.
const PATTERN_STEPS: usize = 5000;
/// The most comparisons within each other.
const NESTING_MAX: usize = 2 * DEPTH_MAX;

pub(super) fn check(reader: &Graph, writer: &Graph, is_lenient: bool) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        is_lenient,
        swapped: false,
        steps: 0,
        nesting: 0,
        verdicts: BTreeMap::new(),
        assumed: Vec::new(),
        equalities: BTreeMap::new(),
        patterns: BTreeMap::new(),
    };
    comparison.incompatibilities().unwrap_or_else(|TooComplex| {
        let message = format!("the comparison needs more than {STEPS_MAX} steps or {NESTING_MAX} levels");
        vec![Incompatibility { rule: "COMPARISON_TOO_COMPLEX", path: "#".to_owned(), message }]
    })
}

/// The comparison has reached one of its limits.
struct TooComplex;

type Bounded<T> = Result<T, TooComplex>;

/// An incompatibility whose path is not spelled out yet: most are found in a branch that is only being tried.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    node: NodeId,
    step: String,
    rule: &'static str,
    message: String,
}

#[derive(Clone, Default)]
struct Findings(BTreeSet<Rc<Finding>>);

impl Findings {
    fn add(&mut self, rule: &'static str, node: NodeId, step: impl Into<String>, message: impl Into<String>) {
        if self.0.len() < INCOMPATIBILITIES_MAX {
            self.0.insert(Rc::new(Finding { node, step: step.into(), rule, message: message.into() }));
        }
    }

    fn extend(&mut self, more: Self) {
        let room = INCOMPATIBILITIES_MAX - self.0.len();
        self.0.extend(more.0.into_iter().take(room));
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Whether the graphs are swapped, the reader's node, and what is written.
type Pair = (bool, NodeId, Written);

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    /// Whether a property may be added to an open content model. The result is then no proof.
    is_lenient: bool,
    /// Under a negation the graphs change sides.
    swapped: bool,
    steps: usize,
    nesting: usize,
    verdicts: BTreeMap<Pair, Findings>,
    /// The pairs that are assumed or proved to hold, oldest first. A proof may rest on any assumption before it.
    assumed: Vec<Pair>,
    equalities: BTreeMap<(bool, NodeId, NodeId), bool>,
    /// `None` for a pattern that cannot be compiled.
    patterns: BTreeMap<&'a str, Option<Validator>>,
}

impl Comparison<'_> {
    fn incompatibilities(&mut self) -> Bounded<Vec<Incompatibility>> {
        let findings = self.compare_with(Graph::ROOT, [Graph::ROOT])?;
        if findings.is_empty() {
            return self.logical_changes();
        }

        let report = |finding: &Rc<Finding>| Incompatibility {
            rule: finding.rule,
            path: self.reader.path(finding.node) + &finding.step,
            message: finding.message.clone(),
        };
        Ok(findings.0.iter().map(report).collect())
    }

    fn charge(&mut self, steps: usize) -> Bounded<()> {
        self.steps += steps;
        if self.steps > STEPS_MAX || self.nesting > NESTING_MAX { Err(TooComplex) } else { Ok(()) }
    }

    /// Those of `written` that satisfy the writer's `nodes` too.
    fn narrow(&mut self, written: &Written, nodes: impl IntoIterator<Item = NodeId>) -> Bounded<Written> {
        let mut narrowed = written.clone();
        let visited = narrowed.restrict(self.writer, nodes);
        self.charge(visited + narrowed.size())?;
        Ok(narrowed)
    }

    /// Compares `reader` with the values that satisfy all of the writer's `nodes`.
    fn compare_with(&mut self, reader: NodeId, nodes: impl IntoIterator<Item = NodeId>) -> Bounded<Findings> {
        let written = self.narrow(&Written::default(), nodes)?;
        self.compare(reader, &written)
    }

    /// Why `reader` may reject one of `written`.
    fn compare(&mut self, reader: NodeId, written: &Written) -> Bounded<Findings> {
        self.charge(written.size())?;
        let reader = self.reader.resolve(reader);
        if written.types == Types::NONE || self.reader[reader].accepts_everything() {
            return Ok(Findings::default());
        }

        let pair = (self.swapped, reader, written.clone());
        if let Some(known) = self.verdicts.get(&pair).cloned() {
            self.charge(known.0.len())?;
            return Ok(known);
        }

        // The pair is assumed to hold while it is compared, which ends the recursion.
        let earlier = self.assumed.len();
        self.verdicts.insert(pair.clone(), Findings::default());
        self.assumed.push(pair.clone());

        self.nesting += 1;
        let findings = self.decide(reader, written)?;
        self.nesting -= 1;

        // The assumption was false, so every proof made since is void.
        if !findings.is_empty() {
            for doubtful in self.assumed.drain(earlier..) {
                self.verdicts.remove(&doubtful);
            }
            self.charge(10 + findings.0.len())?;
            self.verdicts.insert(pair, findings.clone());
        }
        Ok(findings)
    }

    /// Compares a pair that has no verdict yet.
    fn decide(&mut self, reader: NodeId, written: &Written) -> Bounded<Findings> {
        for &part in &written.parts {
            if self.equal(reader, part)? {
                return Ok(Findings::default());
            }
        }

        self.charge(self.reader[reader].weight + written.weight(self.writer))?;
        let mut findings = scalars::compare_types(self.reader, reader, self.writer, written);
        let types_hold = findings.is_empty();
        if types_hold {
            self.compare_keywords(reader, written, &mut findings)?;
        }
        if findings.is_empty() {
            return Ok(findings);
        }

        // The findings may come from the over-approximation: try the writer's branches, or values, one by one.
        if let Some(cases) = self.split(written)? {
            findings = Findings::default();
            for case in cases {
                findings.extend(self.compare(reader, &case)?);
            }
        } else if types_hold && self.accepts_each_value(reader, written)? {
            findings = Findings::default();
        }
        Ok(findings)
    }

    fn compare_keywords(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        scalars::compare_assertions(self.reader, reader, self.writer, written, findings);
        if written.types.overlaps(Types::OBJECT) {
            self.compare_objects(reader, written, findings)?;
        }
        if written.types.overlaps(Types::ARRAY) {
            self.compare_arrays(reader, written, findings)?;
        }

        for (role, types) in [(Role::UnevaluatedProperties, Types::OBJECT), (Role::UnevaluatedItems, Types::ARRAY)] {
            let constrains = self.reader[reader].child(role).is_some_and(|id| !self.reader[id].accepts_everything());
            if constrains && written.types.overlaps(types) {
                let message = "beside a combinator or reference, this keyword allows no change to its schema";
                findings.add("UNEVALUATED_SCHEMA_CHANGED", reader, format!("/{}", role.keyword()), message);
            }
        }
        self.compare_combined(reader, written, findings)
    }

    /// Whether the writer lists its values, and each is valid for `reader`.
    fn accepts_each_value(&mut self, reader: NodeId, written: &Written) -> Bounded<bool> {
        let Some(values) = written.values(self.writer) else { return Ok(false) };
        let nodes = self.reader.reachable(reader);
        let weight: usize = nodes.iter().map(|&id| self.reader[id].weight).sum();
        let patterns = validator::patterns(self.reader, &nodes).len();
        self.charge(100 + weight * (10 + written.weight(self.writer) / 10) + patterns * PATTERN_STEPS)?;

        let Ok(validator) = Validator::new(self.reader, reader) else { return Ok(false) };
        Ok(values.values().all(|value| validator.validate(value).is_ok()))
    }

    /// Whether the writer's node accepts every value of `types` that the reader's node accepts.
    fn writer_includes(&mut self, writer: NodeId, reader: NodeId, types: Types) -> Bounded<bool> {
        self.swap();
        let read = self.narrow(&Written::of_types(types), [reader])?;
        let findings = self.compare(writer, &read)?;
        self.swap();
        Ok(findings.is_empty())
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
        self.swapped = !self.swapped;
    }
}
