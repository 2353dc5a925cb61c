//! Finds the dates and times whose unit changes. Connect's converter names their logical type in `title`.
//!
//! Only the shapes that the converter prints are followed: properties, items, the values of a map, and a choice between
//! null and one other schema. In any other choice, nothing says which branches correspond.

use std::collections::BTreeSet;

use super::{Bounded, Comparison};
use crate::json_schema::codec::annotation;
use crate::json_schema::graph::{Graph, NodeId, Role, Types};
use crate::{INCOMPATIBILITIES_MAX, Incompatibility, meaning};

impl Comparison<'_> {
    /// Where the reader accepts the writer's values, but gives them another meaning.
    pub(super) fn logical_changes(&mut self) -> Bounded<Vec<Incompatibility>> {
        let readers = self.reader;
        let writers = self.writer;
        let mut found = Vec::new();
        let mut visited = BTreeSet::new();

        let mut pending = vec![(Graph::ROOT, Graph::ROOT)];
        while found.len() < INCOMPATIBILITIES_MAX
            && let Some((reader, writer)) = pending.pop()
        {
            let reader = self.without_null(readers, reader)?;
            let writer = self.without_null(writers, writer)?;
            if !visited.insert((reader, writer)) {
                continue;
            }

            let ours = annotation(&readers[reader], "title");
            let theirs = annotation(&writers[writer], "title");
            if meaning::is_temporal(ours) && meaning::is_temporal(theirs) && meaning::differs(ours, theirs) {
                found.push(meaning::mismatch(&readers.path(reader), ours, theirs));
            }

            self.charge(readers[reader].edges.len())?;
            for edge in readers[reader].edges.iter().rev() {
                if matches!(edge.role, Role::Properties | Role::AdditionalProperties | Role::Items)
                    && let Some(written) = writers[writer].named(edge.role, &edge.name)
                {
                    pending.push((edge.target, written));
                }
            }
        }
        Ok(found)
    }

    /// The only branch of a choice that is not null. Any other node stands for itself.
    fn without_null(&mut self, graph: &Graph, id: NodeId) -> Bounded<NodeId> {
        let id = graph.resolve(id);
        let branches = graph[id].edges(Role::OneOf);
        self.charge(branches.len())?;

        let mut others = branches.iter().filter(|branch| graph[branch.target].types != Types::NULL);
        Ok(match (others.next(), others.next()) {
            (Some(only), None) => graph.resolve(only.target),
            _ => id,
        })
    }
}
