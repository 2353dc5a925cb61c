//! `allOf`, `anyOf`, `oneOf`, `not` and `if`.

use super::{Bounded, Comparison, Findings, Written, scalars};
use crate::json_schema::graph::{Edge, NodeId, Role, Types};

/// How many levels of properties are searched for one that tells two objects apart.
const DISCRIMINATOR_DEPTH_MAX: usize = 3;

impl Comparison<'_> {
    pub(super) fn compare_combined(
        &mut self,
        reader: NodeId,
        written: &Written,
        findings: &mut Findings,
    ) -> Bounded<()> {
        let node = &self.reader[reader];
        for conjunct in node.conjuncts() {
            findings.extend(self.compare(conjunct, written)?);
        }

        for role in [Role::AnyOf, Role::OneOf] {
            if node.child(role).is_none() || self.has_same_union(node.edges(role), written)? {
                continue;
            }
            if written.next_union(self.writer).is_some() {
                // Never reported: the caller goes on to compare each of the writer's branches.
                findings.add("COMBINED_TYPE_CHANGED", reader, "", "");
                continue;
            }
            for types in written.types.each() {
                self.compare_union(reader, role, &written.only(types), findings)?;
            }
        }

        if let Some(negated) = node.child(Role::Not)
            && !self.excludes(negated, written)?
        {
            findings.add("NOT_TYPE_EXTENDED", negated, "", "the reader excludes values that the writer allows");
        }
        self.compare_condition(reader, written, findings)
    }

    /// One case for each branch of the writer's next `anyOf` or `oneOf`.
    pub(super) fn split(&mut self, written: &Written) -> Bounded<Option<Vec<Written>>> {
        let Some((id, role)) = written.next_union(self.writer) else { return Ok(None) };
        let mut cases = Vec::new();
        for (position, edge) in self.writer[id].edges(role).iter().enumerate() {
            let mut case = self.narrow(written, [edge.target])?;
            case.chosen.insert((id, role), position);
            cases.push(case);
        }
        Ok(Some(cases))
    }

    /// Whether a part of the writer has a union of equal branches, in the same order.
    fn has_same_union(&mut self, branches: &[Edge], written: &Written) -> Bounded<bool> {
        for part in written.nodes(self.writer) {
            let theirs = part.edges(branches[0].role);
            let mut same = theirs.len() == branches.len();
            for (ours, theirs) in branches.iter().zip(theirs) {
                same = same && self.equal(ours.target, theirs.target)?;
            }
            if same {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// One branch must accept all of `written`, and in a `oneOf` no other may accept any.
    fn compare_union(&mut self, reader: NodeId, role: Role, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let mut candidates = Vec::new();
        for edge in self.reader[reader].edges(role) {
            if !self.is_disjoint(edge.target, written, DISCRIMINATOR_DEPTH_MAX)? {
                candidates.push(edge.target);
            }
        }

        let mut rejections = Findings::default();
        for (position, &branch) in candidates.iter().enumerate() {
            rejections = self.compare(branch, written)?;
            if rejections.is_empty() {
                let others =
                    candidates.iter().enumerate().filter(|(other, _)| role == Role::OneOf && *other != position);
                return self.compare_other_branches(others.map(|(_, other)| *other), written, findings);
            }
        }

        // The writer has no value of this type after all.
        if candidates.is_empty() && written.values(self.writer).is_some_and(|values| values.is_empty()) {
            return Ok(());
        }

        let rule = if candidates.is_empty() { "SUM_TYPE_NARROWED" } else { "COMBINED_TYPE_SUBSCHEMAS_CHANGED" };
        let message = format!("no branch accepts every {} of the writer", written.types.names().join(", "));
        findings.add(rule, reader, format!("/{}", role.keyword()), message);
        if candidates.len() == 1 {
            findings.extend(rejections);
        }
        Ok(())
    }

    /// Reports the first of the other branches of a `oneOf` that may accept one of `written` too.
    fn compare_other_branches(
        &mut self,
        others: impl Iterator<Item = NodeId>,
        written: &Written,
        findings: &mut Findings,
    ) -> Bounded<()> {
        for other in others {
            if !self.excludes(other, written)? {
                let message = "a value of the writer may match both this branch and another one";
                findings.add("ONE_OF_BRANCHES_OVERLAP", other, "", message);
                break;
            }
        }
        Ok(())
    }

    fn compare_condition(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let Some(condition) = node.child(Role::If) else { return Ok(()) };

        // Where the writer has the same condition, its own `then` and `else` are known to hold.
        let mut if_true = Vec::new();
        let mut if_false = Vec::new();
        for part in written.nodes(self.writer) {
            if let Some(theirs) = part.child(Role::If)
                && self.equal(condition, theirs)?
            {
                if_true.extend(part.child(Role::Then).into_iter().chain([theirs]));
                if_false.extend(part.child(Role::Else));
            }
        }

        for (role, known) in [(Role::Then, if_true), (Role::Else, if_false)] {
            let Some(consequence) = node.child(role) else { continue };
            let is_never_taken = match role == Role::Then {
                true => self.excludes(condition, written)?,
                false => self.compare(condition, written)?.is_empty(),
            };
            if !is_never_taken {
                let case = self.narrow(written, known)?;
                findings.extend(self.compare(consequence, &case)?);
            }
        }
        Ok(())
    }

    /// Whether `reader` is proved to accept none of `written`, also by what the writer itself excludes.
    fn excludes(&mut self, reader: NodeId, written: &Written) -> Bounded<bool> {
        if self.is_disjoint(reader, written, DISCRIMINATOR_DEPTH_MAX)? {
            return Ok(true);
        }
        for excluded in written.excluded(self.writer) {
            if self.writer_includes(excluded, reader, written.types)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the keywords of `reader` are proved to contradict those of `written`.
    fn is_disjoint(&mut self, reader: NodeId, written: &Written, levels: usize) -> Bounded<bool> {
        let node = &self.reader[self.reader.resolve(reader)];
        let common = node.types & written.types;
        self.charge(written.size())?;
        if common == Types::NONE {
            return Ok(true);
        }

        if let Some(ours) = &node.values {
            let enumerations = written.nodes(self.writer).filter(|part| part.values.is_some());
            self.charge(enumerations.map(|part| part.weight).sum())?;
            if let Some(theirs) = written.values(self.writer) {
                return Ok(!theirs.keys().any(|text| ours.contains_key(*text)));
            }
        }

        self.nesting += 1;
        let disjoint = (!common.overlaps(!Types::NUMBER) && scalars::ranges_are_disjoint(node, self.writer, written))
            || (common == Types::OBJECT && levels > 0 && self.has_discriminator(reader, written, levels - 1)?)
            || self.has_disjoint_subschema(reader, &written.only(common), levels)?;
        self.nesting -= 1;
        Ok(disjoint)
    }

    /// Whether one side requires a property for which the two have no value in common.
    fn has_discriminator(&mut self, reader: NodeId, written: &Written, levels: usize) -> Bounded<bool> {
        let node = &self.reader[self.reader.resolve(reader)];
        let names: Vec<&str> = written.nodes(self.writer).chain([node]).flat_map(|node| node.required()).collect();
        self.charge(names.len() / 8)?;

        for name in names {
            let values = self.property(written, name)?;
            if values.types == Types::NONE {
                return Ok(true);
            }
            for read in self.applied(node, name)?.surely {
                if self.is_disjoint(read, &values, levels)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn has_disjoint_subschema(&mut self, reader: NodeId, written: &Written, levels: usize) -> Bounded<bool> {
        let node = &self.reader[self.reader.resolve(reader)];
        for conjunct in node.conjuncts() {
            if self.is_disjoint(conjunct, written, levels)? {
                return Ok(true);
            }
        }

        // A union is disjoint only if all of its branches are.
        for branches in [node.edges(Role::AnyOf), node.edges(Role::OneOf)] {
            let mut all = !branches.is_empty();
            for branch in branches {
                all = all && self.is_disjoint(branch.target, written, levels)?;
            }
            if all {
                return Ok(true);
            }
        }

        let Some(negated) = node.child(Role::Not) else { return Ok(false) };
        Ok(self.compare(negated, written)?.is_empty())
    }
}
