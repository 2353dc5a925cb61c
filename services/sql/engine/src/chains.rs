//! Chains of persistent queries: whose progress a query waits for, and who depends on its own.
//!
//! Queries form a *chain* when one reads the topic that another writes. A writer's *progress* is how far its event time
//! has got. A reader waits for it, so that a slow writer's records are not late for a window or a join.

use std::collections::{BTreeMap, BTreeSet};

use highwater_sql_syntax::ast::SourceKind;

use crate::plan::{Operation, Step};
use crate::{Catalog, PersistentQuery, Source};

/// The place of a persistent query among the others.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// Each input topic that a query has ever written, with the ids of the queries to wait for.
    pub inputs: BTreeMap<String, BTreeSet<String>>,
    /// Whether its only input takes its time from a column that the writers do not go by.
    pub retimes_input: bool,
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
            for source in self.followed_sources(query) {
                readers.entry(&source.topic).or_default().push(query);
                // A newer server may run a plan that this one cannot read.
                if query.plan().ok().is_none_or(|plan| plan.root.steps().into_iter().any(needs_order)) {
                    ordered.insert(query.id.as_str());
                }
            }
        }

        let mut chains = BTreeMap::new();
        for query in self.queries.values() {
            let downstream = self.downstream_of(query, &readers);
            let sink = self.sources.get(&query.sink);
            let with_writers = |source: &Source| (source.topic.clone(), self.writers_of(&source.topic, &downstream));
            let chain = Chain {
                inputs: self.followed_sources(query).map(with_writers).collect(),
                retimes_input: self.followed_sources(query).any(|source| self.has_own_time(source)),
                output: sink.map(|sink| sink.topic.clone()),
                retimes_output: sink.is_some_and(|sink| sink.timestamp.is_some()),
                readers_need_order: !downstream.is_disjoint(&ordered),
            };
            chains.insert(query.id.as_str(), chain);
        }
        chains
    }

    /// The sources whose writers a query goes by. A join cannot compare their progress with times from the payload.
    fn followed_sources<'a>(&'a self, query: &'a PersistentQuery) -> impl Iterator<Item = &'a Source> {
        let sources = query.sources.iter().filter_map(|name| self.sources.get(name)).map(|source| &**source);
        let written = sources.filter(|source| self.written_topics.contains(&source.topic));
        written.filter(|source| query.sources.len() == 1 || !self.has_own_time(source))
    }

    /// Whether a source's time may differ from its records' timestamps. A query writes its sink's time there.
    pub(crate) fn has_own_time(&self, source: &Source) -> bool {
        source.timestamp.is_some() && !self.sinks.contains(&source.name)
    }

    pub(crate) fn sink_topic(&self, query: &PersistentQuery) -> Option<&str> {
        self.sources.get(&query.sink).map(|sink| sink.topic.as_str())
    }

    /// The ids of a topic's writers, except for those `downstream` of the reader, since they wait for it.
    pub(crate) fn writers_of(&self, topic: &str, downstream: &BTreeSet<&str>) -> BTreeSet<String> {
        let writers = self.queries.values().filter(|writer| self.sink_topic(writer) == Some(topic));
        writers.map(|writer| writer.id.clone()).filter(|id| !downstream.contains(id.as_str())).collect()
    }

    /// The ids of the queries that a query's rows reach, given the readers of each topic.
    fn downstream_of<'a>(
        &self,
        query: &'a PersistentQuery,
        readers: &BTreeMap<&str, Vec<&'a PersistentQuery>>,
    ) -> BTreeSet<&'a str> {
        let mut reached = BTreeSet::new();
        let mut unvisited = vec![query];
        while let Some(writer) = unvisited.pop() {
            for reader in self.sink_topic(writer).and_then(|topic| readers.get(topic)).into_iter().flatten() {
                if reached.insert(reader.id.as_str()) {
                    unvisited.push(reader);
                }
            }
        }
        reached
    }
}

pub(crate) fn needs_order(step: &Step) -> bool {
    let has_stream = || step.sources().iter().any(|source| source.kind == SourceKind::Stream);
    matches!(&step.operation, Operation::Aggregate(aggregation) if aggregation.window.is_some())
        || matches!(step.operation, Operation::Join(_)) && has_stream()
        || matches!(step.operation, Operation::Over(_) | Operation::WindowRows(_))
        || matches!(&step.operation, Operation::TopN(top) if top.expiry.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;

    /// The source ALIAS is a second name for the topic of B. Each query is named after its source and its sink.
    fn catalog(queries: &[(&str, &str)]) -> Catalog {
        let mut catalog = Catalog::default();
        let sources = [("A", "a"), ("B", "b"), ("ALIAS", "b"), ("C", "c")];
        catalog.apply(sources.map(|(name, topic)| Change::PutSource(Source::new(name, topic, 1))));
        for &(source, sink) in queries {
            catalog.apply([Change::PutQuery(PersistentQuery {
                id: format!("{source}_{sink}"),
                statement: String::new(),
                sources: vec![source.to_owned()],
                sink: sink.to_owned(),
                owns_sink: false,
                has_older_results: false,
                is_paused: false,
                obstacle: None,
                properties: BTreeMap::new(),
                owner: None,
                start_offsets: BTreeMap::new(),
                skipped_records: Vec::new(),
                plan_version: 0,
                plan: serde_json::Value::Null,
            })]);
        }
        catalog
    }

    fn inputs(catalog: &Catalog, query: &str) -> String {
        format!("{:?}", catalog.chains()[query].inputs)
    }

    #[test]
    fn a_query_follows_the_writers_of_its_topic_under_any_name() {
        let mut catalog = catalog(&[("A", "B"), ("ALIAS", "C")]);
        assert_eq!(inputs(&catalog, "A_B"), "{}");
        assert_eq!(inputs(&catalog, "ALIAS_C"), r#"{"b": {"A_B"}}"#);

        catalog.apply([Change::DropQuery("A_B".to_owned()), Change::DropSource("B".to_owned())]);
        assert_eq!(inputs(&catalog, "ALIAS_C"), r#"{"b": {}}"#, "its buffer may still have records");
    }

    #[test]
    fn queries_in_a_cycle_do_not_wait_for_each_other() {
        assert_eq!(inputs(&catalog(&[("A", "B"), ("B", "C"), ("C", "B")]), "B_C"), r#"{"b": {"A_B"}}"#);
    }
}
