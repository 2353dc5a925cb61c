//! Emits the entries of closed windows, each as a unit of failure, and for a bounded time.
//!
//! The rest follows in later steps, before the next record. Where a step ends depends on the clock, so it ends early
//! only where no operator can notice the difference.
//!
//! A *step* is a task's unit of work between possible commits. A *unit of failure* is undone and skipped on its own.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::Result;
use crate::context::{CLOSE_MAX, Context};
use crate::state::{Entry, split_stamp};
use crate::topology::{Graph, NodeId, StoreId};

/// An operator that emits entries when their windows close.
pub(super) trait Closing {
    /// Forwards an entry that was just removed.
    fn emit_closed(&self, cx: &mut Context<'_>, node: NodeId, entry: &Entry) -> Result<()>;

    /// The key of an entry's dead letter.
    fn letter_key(entry: &Entry) -> Vec<u8>;

    /// The value of an entry's dead letter.
    fn letter_value(&self, _graph: &Graph, entry: &Entry) -> Bytes {
        Bytes::copy_from_slice(split_stamp(&entry.value).1)
    }

    /// Removes and emits the oldest entries with a time below `end`, and returns them.
    ///
    /// `is_last` says whether the operator emits nothing else in this step. It is only called for slow results.
    fn close_before(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        (store, end): (StoreId, i64),
        is_last: impl FnOnce(&mut Context<'_>) -> Result<bool>,
    ) -> Result<Vec<Entry>> {
        let mut entries = cx.state.oldest(store, end, CLOSE_MAX)?;
        if entries.is_empty() {
            return Ok(entries);
        }
        let start = cx.shared.settings.driver.elapsed();
        let mut is_last = Some(is_last);

        let graph = cx.shared.graph;
        let mut closed = 0;
        for entry in &entries {
            cx.state.remove(store, entry.slot())?;
            let bytes = || Some((Self::letter_key(entry).into(), self.letter_value(graph, entry)));
            cx.isolate(node, |cx| self.emit_closed(cx, node, entry), bytes)?;
            closed += 1;

            // Stopping early is considered only once, when the time slice runs out.
            if let Some(is_last) = is_last.take_if(|_| cx.shared.settings.is_slice_over(start))
                && cx.shared.graph.is_sole_feeder(node)
                && is_last(cx)?
            {
                break;
            }
        }

        cx.has_backlog |= closed < entries.len() || closed == CLOSE_MAX;
        entries.truncate(closed);
        Ok(entries)
    }
}

impl Graph {
    /// The operators that the records of `from` reach without passing `barrier`, including `from`.
    pub fn reached_from(&self, from: NodeId, barrier: Option<NodeId>) -> BTreeSet<NodeId> {
        let mut reached = BTreeSet::from([from]);
        // One pass is enough, since a child's id is greater than its parent's.
        for (id, node) in self.nodes.iter().enumerate().skip(from) {
            if reached.contains(&id) {
                reached.extend(node.children.iter().filter(|child| Some(**child) != barrier));
            }
        }
        reached
    }

    /// Whether two sets of operators have an operator, a store or a sink's topic in common.
    pub fn interact(&self, one: &BTreeSet<NodeId>, other: &BTreeSet<NodeId>) -> bool {
        let topics = |nodes: &BTreeSet<NodeId>| {
            let mut topics = BTreeSet::new();
            for node in nodes.iter().map(|node| &self.nodes[*node]) {
                topics.extend(node.stores.iter().map(|store| self.stores[*store].topic).chain(node.sink));
            }
            topics
        };
        !one.is_disjoint(other) || !topics(one).is_disjoint(&topics(other))
    }

    /// Whether nothing but an operator's results acts on the operators after it, within a step that reaches it.
    fn is_sole_feeder(&self, node: NodeId) -> bool {
        let after = self.reached_from(node, None);
        let is_feeding = |id: NodeId| {
            self.nodes[id].source.as_ref().is_some_and(|source| self.lineages[node].sources.contains(&source.topic))
        };
        let mut starts = (0..self.nodes.len()).filter(|id| is_feeding(*id) || self.nodes[*id].punctuation.is_some());
        !starts.any(|start| self.interact(&self.reached_from(start, Some(node)), &after))
    }
}
