//! Objects: open, closed and partially open content models, required properties and dependencies.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Bounded, Comparison, Findings, PATTERN_STEPS, Written};
use crate::json::excerpt;
use crate::json_schema::graph::{Edge, Node, NodeId, Role, Types, pointer_step, strings};
use crate::json_schema::validator::Validator;

/// The subschemas that one node applies to one property.
#[derive(Default)]
pub(super) struct Applied {
    pub surely: Vec<NodeId>,
    /// Those that depend on a pattern which cannot be compiled.
    perhaps: Vec<NodeId>,
}

impl<'a> Comparison<'a> {
    pub(super) fn compare_objects(
        &mut self,
        reader: NodeId,
        written: &Written,
        findings: &mut Findings,
    ) -> Bounded<()> {
        let node = &self.reader[reader];
        let writers = self.writer;
        let declared = written.nodes(writers).chain([node]).flat_map(|node| node.edges(Role::Properties));
        for name in declared.map(|edge| edge.name.as_str()).collect::<BTreeSet<_>>() {
            self.compare_property(reader, written, name, findings)?;
        }

        self.compare_patterns(reader, written, findings)?;
        self.compare_additional(reader, written, findings)?;
        self.compare_required(reader, written, findings)?;
        self.compare_dependencies(reader, written, findings)?;

        if let Some(read) = node.child(Role::PropertyNames) {
            let theirs = written.nodes(writers).filter_map(|node| node.child(Role::PropertyNames));
            let names = self.narrow(&Written::of_types(Types::STRING), theirs)?;
            findings.extend(self.compare(read, &names)?);
        }
        Ok(())
    }

    /// A property that at least one side declares.
    fn compare_property(
        &mut self,
        reader: NodeId,
        written: &Written,
        name: &str,
        findings: &mut Findings,
    ) -> Bounded<()> {
        let node = &self.reader[reader];
        let writers = self.writer;
        let values = self.property(written, name)?;
        let Applied { surely, perhaps } = self.applied(node, name)?;

        let mut inner = Findings::default();
        let mut is_closed = false;
        for read in surely.into_iter().chain(perhaps) {
            is_closed |= self.reader[read].types == Types::NONE;
            inner.extend(self.compare(read, &values)?);
        }

        let declares = |node: &Node| node.named(Role::Properties, name).is_some();
        let is_removed = !declares(node);
        let is_added = !is_removed && !written.nodes(writers).any(declares);
        let is_added_to_open = is_added && values.parts.is_empty();

        // A branch of the writer's union may still declare the property.
        let is_tolerated =
            is_added_to_open && self.is_lenient && !self.swapped && written.next_union(writers).is_none();
        if is_tolerated || inner.is_empty() {
            return Ok(());
        }

        let (rule, problem) = if is_added_to_open {
            ("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "the writer's open content model allows any value for")
        } else if is_added {
            (
                "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the writer's partially open content model allows other values for",
            )
        } else if is_removed && is_closed {
            ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader's closed content model lacks")
        } else if is_removed {
            (
                "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the reader's partially open content model rejects values of",
            )
        } else {
            findings.extend(inner);
            return Ok(());
        };
        findings.add(rule, reader, pointer_step("properties", name), format!("{problem} {:?}", excerpt(name)));
        Ok(())
    }

    /// The properties that neither side declares, and that match a pattern of the reader.
    fn compare_patterns(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let writers = self.writer;
        for Edge { name, target, .. } in node.edges(Role::PatternProperties) {
            self.charge(written.size())?;
            let same: Vec<_> =
                written.nodes(writers).filter_map(|node| node.named(Role::PatternProperties, name)).collect();
            if !same.is_empty() {
                findings.extend(self.compare_with(*target, same)?);
            } else if !self.compare_rest(*target, written, &|theirs| !patterns_are_disjoint(name, theirs))?.is_empty() {
                let message = "the writer allows other values for the properties that match";
                findings.add("PATTERN_PROPERTY_ADDED", *target, "", message);
            }
        }
        Ok(())
    }

    /// The properties that neither side declares, and that match no pattern of the reader.
    fn compare_additional(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let Some(rest) = node.child(Role::AdditionalProperties) else { return Ok(()) };
        let inner =
            self.compare_rest(rest, written, &|theirs| node.named(Role::PatternProperties, theirs).is_none())?;
        if inner.is_empty() {
            return Ok(());
        }

        if self.reader[rest].types == Types::NONE {
            findings.add("ADDITIONAL_PROPERTIES_REMOVED", rest, "", "only the writer allows undeclared properties");
        } else {
            let message = "the writer allows other values for undeclared properties";
            findings.add("ADDITIONAL_PROPERTIES_NARROWED", rest, "", message);
            findings.extend(inner);
        }
        Ok(())
    }

    /// Compares `read` with the writer's additional properties, and with those of its patterns that are `relevant`.
    fn compare_rest(&mut self, read: NodeId, written: &Written, relevant: &dyn Fn(&str) -> bool) -> Bounded<Findings> {
        let mut findings = self.compare(read, &Written::default())?;
        for part in written.nodes(self.writer) {
            // Every part constrains every object, so one that is strict enough will do.
            let Some(rest) = part.child(Role::AdditionalProperties).filter(|_| !findings.is_empty()) else { continue };
            self.charge(part.weight)?;
            findings = self.compare_with(read, [rest])?;
            for edge in part.edges(Role::PatternProperties).iter().filter(|edge| relevant(&edge.name)) {
                findings.extend(self.compare_with(read, [edge.target])?);
            }
        }
        Ok(findings)
    }

    fn compare_required(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let theirs = written.required(self.writer);
        for name in node.required().filter(|name| !theirs.contains(name)) {
            let is_new = self.property(written, name)?.types == Types::NONE;
            let rule =
                if is_new { "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" } else { "REQUIRED_ATTRIBUTE_ADDED" };
            findings.add(rule, reader, "/required", format!("only the reader requires {:?}", excerpt(name)));
        }
        Ok(())
    }

    fn compare_dependencies(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let writers = self.writer;
        let required = written.required(writers);
        let dependencies = node.assertions.get("dependentRequired").and_then(Value::as_object);
        for (name, needed) in dependencies.into_iter().flatten() {
            let lists = written.assertions(writers, "dependentRequired");
            let theirs: BTreeSet<&str> = lists.flat_map(|lists| strings(lists.get(name))).collect();
            let needed: BTreeSet<&str> = strings(Some(needed)).collect();
            let missing = needed.difference(&theirs).find(|other| *other != name && !required.contains(*other));

            // A property that the writer never writes triggers no dependency.
            if self.property(written, name)?.types == Types::NONE {
                continue;
            }
            let Some(missing) = missing else { continue };

            let rule = match (theirs.is_empty(), theirs.is_subset(&needed)) {
                (true, _) => "DEPENDENCY_ARRAY_ADDED",
                (false, true) => "DEPENDENCY_ARRAY_EXTENDED",
                (false, false) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let message = format!("only the reader requires {:?} beside it", excerpt(missing));
            findings.add(rule, reader, pointer_step("dependencies", name), message);
        }
        self.compare_dependent_schemas(node, written, findings)
    }

    fn compare_dependent_schemas(&mut self, node: &Node, written: &Written, findings: &mut Findings) -> Bounded<()> {
        for Edge { role, name, target } in node.edges(Role::DependentSchemas) {
            if self.property(written, name)?.types == Types::NONE {
                continue;
            }

            let theirs: Vec<NodeId> = written.nodes(self.writer).filter_map(|node| node.named(*role, name)).collect();
            let objects = self.narrow(&written.only(Types::OBJECT), theirs.iter().copied())?;
            let inner = self.compare(*target, &objects)?;
            if theirs.is_empty() && !inner.is_empty() {
                findings.add("DEPENDENCY_SCHEMA_ADDED", *target, "", "only the reader has this dependency");
            } else {
                findings.extend(inner);
            }
        }
        Ok(())
    }

    /// The values that the property `name` may have in `written`.
    pub(super) fn property(&mut self, written: &Written, name: &str) -> Bounded<Written> {
        let mut nodes = Vec::new();
        for part in written.nodes(self.writer) {
            nodes.extend(self.applied(part, name)?.surely);
        }
        self.narrow(&Written::default(), nodes)
    }

    pub(super) fn applied(&mut self, node: &'a Node, name: &str) -> Bounded<Applied> {
        self.charge(1)?;
        let mut applied = Applied::default();
        applied.surely.extend(node.named(Role::Properties, name));
        for edge in node.edges(Role::PatternProperties) {
            match self.matches(&edge.name, name)? {
                Some(true) => applied.surely.push(edge.target),
                Some(false) => {}
                None => applied.perhaps.push(edge.target),
            }
        }

        // `additionalProperties` applies only where no declaration or pattern does.
        if applied.surely.is_empty() {
            let list = if applied.perhaps.is_empty() { &mut applied.surely } else { &mut applied.perhaps };
            list.extend(node.child(Role::AdditionalProperties));
        }
        Ok(applied)
    }

    /// Whether `name` matches `pattern`; `None` if the pattern cannot be compiled.
    fn matches(&mut self, pattern: &'a str, name: &str) -> Bounded<Option<bool>> {
        let compiling = if self.patterns.contains_key(pattern) { 0 } else { PATTERN_STEPS };
        self.charge(compiling + 1 + name.len() + pattern.len() / 16)?;
        let validator = self.patterns.entry(pattern).or_insert_with(|| Validator::for_pattern(pattern));
        Ok(validator.as_ref().map(|validator| validator.validate(&name.into()).is_ok()))
    }
}

/// Whether no name matches both patterns, as far as their literal prefixes tell.
fn patterns_are_disjoint(a: &str, b: &str) -> bool {
    literal_prefix(a).bytes().zip(literal_prefix(b).bytes()).any(|(a, b)| a != b)
}

/// What every match of `pattern` starts with.
fn literal_prefix(pattern: &str) -> &str {
    let Some(body) = pattern.strip_prefix('^').filter(|body| !body.contains('|')) else { return "" };
    let rest = body.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    let last_is_optional = rest.starts_with(['?', '*', '{']);
    &body[..(body.len() - rest.len()).saturating_sub(usize::from(last_is_optional))]
}
