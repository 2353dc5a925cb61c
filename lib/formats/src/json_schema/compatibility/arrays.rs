//! Arrays and tuples.

use super::{Bounded, Comparison, Findings, Written, scalars};
use crate::json_schema::graph::{Node, NodeId, Role, Types};

impl Comparison<'_> {
    pub(super) fn compare_arrays(&mut self, reader: NodeId, written: &Written, findings: &mut Findings) -> Bounded<()> {
        let node = &self.reader[reader];
        let writers = self.writer;
        let prefix = |node: &Node| node.edges(Role::PrefixItems).len();
        let read_prefix = prefix(node);
        let written_prefix = written.nodes(writers).map(prefix).max().unwrap_or(0);
        let items_max = scalars::items_max(writers, written);

        // The position after both tuples stands for all later ones.
        for position in (0..=read_prefix.max(written_prefix)).take_while(|&position| (position as u64) < items_max) {
            let Some(read) = item(node, position) else { break };
            self.charge(written.size())?;
            let theirs: Vec<NodeId> = written.nodes(writers).filter_map(|node| item(node, position)).collect();
            let is_open = theirs.iter().all(|&id| writers[id].accepts_everything());
            let inner = self.compare_with(read, theirs)?;
            if inner.is_empty() {
                continue;
            }

            let is_closed = self.reader[read].types == Types::NONE;
            let in_read_tuple = position < read_prefix;
            let in_written_tuple = position < written_prefix;
            let rule = match (in_read_tuple, in_written_tuple) {
                (true, false) if is_open => "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                (false, true) if is_closed => "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                (false, true) => "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                (false, false) if is_closed => "ADDITIONAL_ITEMS_REMOVED",
                (false, false) if read_prefix > 0 => "ADDITIONAL_ITEMS_NARROWED",
                (true, true) | (false, false) => {
                    findings.extend(inner);
                    continue;
                }
            };
            findings.add(rule, read, "", format!("the reader may reject the writer's item at position {position}"));
        }

        if !self.contains_holds(reader, written)? {
            let message = "the writer's arrays may have too few or too many matching items";
            findings.add("CONTAINS_NARROWED", reader, "/contains", message);
        }
        Ok(())
    }

    /// Whether every array of the writer has an allowed number of items that match the reader's `contains`.
    fn contains_holds(&mut self, reader: NodeId, written: &Written) -> Bounded<bool> {
        let node = &self.reader[reader];
        let writers = self.writer;
        let Some(read) = node.child(Role::Contains) else { return Ok(true) };
        let least = |node: &Node| node.count("minContains").unwrap_or(1);
        let most = |node: &Node| node.count("maxContains").unwrap_or(u64::MAX);

        // Each bound may be proved by a different part of the writer.
        let mut enough = least(node) == 0;
        let mut not_too_many = most(node) == u64::MAX;
        for part in written.nodes(writers) {
            let Some(theirs) = part.child(Role::Contains) else { continue };
            if !enough && least(part) >= least(node) {
                enough = self.compare_with(read, [theirs])?.is_empty();
            }
            if !not_too_many && most(part) <= most(node) {
                not_too_many = self.writer_includes(theirs, read, Types::ALL)?;
            }
        }
        Ok(enough && not_too_many)
    }
}

/// The subschema of the item at `position`.
fn item(node: &Node, position: usize) -> Option<NodeId> {
    node.edges(Role::PrefixItems).get(position).map(|edge| edge.target).or(node.child(Role::Items))
}
