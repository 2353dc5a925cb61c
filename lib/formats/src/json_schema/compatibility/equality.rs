//! Whether two subschemas have the same keywords throughout, annotations apart. It is how an unchanged subschema is
//! compatible whatever it contains.

use std::collections::BTreeMap;

use super::{Bounded, Comparison};
use crate::json_schema::graph::{Node, NodeId};

impl Comparison<'_> {
    /// Decides every pair that this one leads to, so that all calls together visit each pair once.
    pub(super) fn equal(&mut self, reader: NodeId, writer: NodeId) -> Bounded<bool> {
        let readers = self.reader;
        let writers = self.writer;
        let swapped = self.swapped;
        let key = |reader, writer| (swapped, readers.resolve(reader), writers.resolve(writer));
        let first = key(reader, writer);

        // A pair counts as equal until a difference is found, which ends cycles.
        let mut pending = vec![first];
        let mut different = Vec::new();
        let mut dependents: BTreeMap<_, Vec<_>> = BTreeMap::new();
        while let Some(pair) = pending.pop() {
            self.charge(1)?;
            if let Some(&equal) = self.equalities.get(&pair) {
                if !equal {
                    different.push(pair);
                }
                continue;
            }

            let (_, reader, writer) = pair;
            let read = &readers[reader];
            let written = &writers[writer];
            self.charge(read.weight.min(written.weight))?;
            self.equalities.insert(pair, true);
            if !same_keywords(read, written) {
                different.push(pair);
                continue;
            }

            for (read, written) in read.edges.iter().zip(&written.edges) {
                let inner = key(read.target, written.target);
                dependents.entry(inner).or_default().push(pair);
                pending.push(inner);
            }
        }

        // A difference spreads to every pair that leads to it.
        while let Some(pair) = different.pop() {
            self.equalities.insert(pair, false);
            different.extend(dependents.remove(&pair).into_iter().flatten());
        }
        Ok(self.equalities[&first])
    }
}

fn same_keywords(a: &Node, b: &Node) -> bool {
    (a.types, &a.values, &a.assertions) == (b.types, &b.values, &b.assertions)
        && a.edges.iter().map(|edge| (edge.role, &edge.name)).eq(b.edges.iter().map(|edge| (edge.role, &edge.name)))
}
