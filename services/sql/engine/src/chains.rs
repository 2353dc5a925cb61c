//! Chains of persistent queries: whose progress a query waits for, and who depends on its own.

use std::collections::{BTreeMap, BTreeSet};

use highwater_sql_syntax::ast::SourceKind;

use crate::plan::{Operation, Step};
use crate::{Catalog, PersistentQuery};

/// The place of a persistent query among the others.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// Each input topic that a query has ever written, with the ids of the queries to wait for.
    pub inputs: BTreeMap<String, BTreeSet<String>>,
    /// The topic of its sink.
    pub output: Option<String>,
    /// Whether the sink takes its timestamps from a column.
    pub retimes_output: bool,
    /// Whether its rows lead to another query's window, or to its join of a stream.
    pub readers_need_order: bool,
}

impl Catalog {
    /// The chain of each query, by its id.
    pub fn chains(&self) -> BTreeMap<&str, Chain> {
        let mut readers = BTreeMap::<&str, Vec<&PersistentQuery>>::new();
        let mut ordered = BTreeSet::new();
        for query in self.queries.values() {
            for source in query.sources.iter().filter(|source| self.sinks.contains(*source)) {
                readers.entry(source).or_default().push(query);
                if query.plan().is_ok_and(|plan| plan.root.steps().into_iter().any(needs_order)) {
                    ordered.insert(query.id.as_str());
                }
            }
        }

        let mut chains = BTreeMap::new();
        for query in self.queries.values() {
            let downstream = downstream_of(query, &readers);
            let sink = self.sources.get(&query.sink);
            let chain = Chain {
                inputs: self.written_inputs(query, &downstream),
                output: sink.map(|sink| sink.topic.clone()),
                retimes_output: sink.is_some_and(|sink| sink.timestamp.is_some()),
                readers_need_order: !downstream.is_disjoint(&ordered),
            };
            chains.insert(query.id.as_str(), chain);
        }
        chains
    }

    /// A query does not wait for a writer that is also `downstream`, since that one waits for it.
    fn written_inputs(
        &self,
        query: &PersistentQuery,
        downstream: &BTreeSet<&str>,
    ) -> BTreeMap<String, BTreeSet<String>> {
        let mut inputs = BTreeMap::new();
        for name in query.sources.iter().filter(|name| self.sinks.contains(*name)) {
            let Some(source) = self.sources.get(name) else { continue };
            let writers = self.queries.values().filter(|writer| writer.sink == *name).map(|writer| &writer.id);
            inputs.insert(
                source.topic.clone(),
                writers.filter(|id| !downstream.contains(id.as_str())).cloned().collect(),
            );
        }
        inputs
    }
}

/// The ids of the queries that a query's rows reach.
fn downstream_of<'a>(query: &PersistentQuery, readers: &BTreeMap<&str, Vec<&'a PersistentQuery>>) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut unvisited = vec![query.sink.as_str()];
    while let Some(source) = unvisited.pop() {
        for reader in readers.get(source).into_iter().flatten() {
            if reached.insert(reader.id.as_str()) {
                unvisited.push(&reader.sink);
            }
        }
    }
    reached
}

fn needs_order(step: &Step) -> bool {
    let has_stream = || step.sources().iter().any(|source| source.kind == SourceKind::Stream);
    matches!(&step.operation, Operation::Aggregate(aggregation) if aggregation.window.is_some())
        || matches!(step.operation, Operation::Join(_)) && has_stream()
}
