//! A topology without its code.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::topology::{Graph, NodeId};
use crate::{Error, Fault, Remedy, Result};

/// The structure of a [`Topology`](crate::Topology). It prints as text, and serde can save it.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, Description, Result};
/// fn describe(store: &str) -> Result<Description> {
///     let builder = Builder::new();
///     builder.stream::<String, i64>("orders").group_by_key().count(store).to("order-counts");
///     Ok(builder.build()?.describe())
/// }
///
/// let deployed = describe("counts")?;
/// assert!(describe("counts")?.check_upgrade_from(&deployed).is_ok());
/// // Renaming a store would lose its state.
/// assert!(describe("totals")?.check_upgrade_from(&deployed).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    sub_topologies: Vec<Vec<Operator>>,
    /// The kind of each store, by name.
    stores: BTreeMap<String, String>,
    /// The encodings of each store's keys and values, by name.
    #[serde(default)]
    types: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Operator {
    id: NodeId,
    name: String,
    reads: Option<String>,
    writes: Option<String>,
    stores: Vec<String>,
    children: Vec<NodeId>,
}

impl Description {
    pub(crate) fn of(graph: &Graph) -> Self {
        let operators = |nodes: &[NodeId]| nodes.iter().map(|node| Operator::of(graph, *node)).collect();
        let types = graph.store_types.iter().map(|(store, types)| (graph.stores[*store].name.clone(), types.clone()));
        let declared = (0..graph.stores.len()).filter(|id| !graph.is_buffer(*id)).map(|id| &graph.stores[id]);
        Self {
            types: types.collect(),
            sub_topologies: graph.parts.iter().map(|part| operators(&part.nodes)).collect(),
            stores: declared.map(|store| (store.name.clone(), store.signature.clone())).collect(),
        }
    }

    /// Checks that an application with the `old` topology can continue with this one. A running application makes the
    /// same check when it starts.
    ///
    /// # Errors
    /// A store of `old` is missing, or has another kind, other windows or other types.
    pub fn check_upgrade_from(&self, old: &Self) -> Result<()> {
        for (name, old_kind) in old.stores.iter().filter(|(_, kind)| *kind != "global") {
            check_store(name, old_kind, self.stores.get(name).map(String::as_str))?;
            if let Some((old_types, types)) = old.types.get(name).zip(self.types.get(name)) {
                check_store(name, old_types, Some(types))?;
            }
        }
        Ok(())
    }

    /// The graph in the language of Graphviz, for `dot -Tsvg`.
    pub fn to_dot(&self) -> String {
        let mut lines = Vec::new();
        for (number, operators) in self.sub_topologies.iter().enumerate() {
            lines.push(format!("subgraph cluster_{number} {{ label=\"sub-topology {number}\""));
            for operator in operators {
                operator.draw(&mut lines);
            }
            lines.push("}".to_owned());
        }

        // Topics lie outside the clusters that they connect.
        for operator in self.sub_topologies.iter().flatten() {
            operator.draw_topics(&mut lines);
        }
        format!("digraph topology {{\n  {}\n}}\n", lines.join("\n  "))
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, operators) in self.sub_topologies.iter().enumerate() {
            writeln!(f, "sub-topology {number}")?;
            for operator in operators {
                writeln!(f, "  {operator}")?;
            }
        }
        for (name, kind) in &self.stores {
            writeln!(f, "store {name}: {kind}")?;
        }
        Ok(())
    }
}

impl Operator {
    fn of(graph: &Graph, id: NodeId) -> Self {
        let node = &graph.nodes[id];
        let topic_name = |topic: usize| graph.topics[topic].name.clone();
        Self {
            id,
            name: node.name.clone(),
            reads: node.source.as_ref().map(|source| topic_name(source.topic)),
            writes: node.sink.map(topic_name),
            stores: node.stores.iter().map(|store| graph.stores[*store].name.clone()).collect(),
            children: node.children.clone(),
        }
    }

    fn draw(&self, lines: &mut Vec<String>) {
        let id = self.id;
        lines.push(format!("  {id} [label={:?}]", self.name));
        for child in &self.children {
            lines.push(format!("  {id} -> {child}"));
        }
        for store in &self.stores {
            lines.push(format!("  \"store {store}\" [shape=cylinder, label={store:?}]"));
            lines.push(format!("  {id} -> \"store {store}\" [style=dashed, dir=both]"));
        }
    }

    fn draw_topics(&self, lines: &mut Vec<String>) {
        for topic in self.reads.iter().chain(&self.writes) {
            lines.push(format!("\"topic {topic}\" [shape=box, label={topic:?}]"));
        }
        if let Some(topic) = &self.reads {
            lines.push(format!("\"topic {topic}\" -> {}", self.id));
        }
        if let Some(topic) = &self.writes {
            lines.push(format!("{} -> \"topic {topic}\"", self.id));
        }
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.id, self.name)?;
        for topic in self.reads.iter().chain(&self.writes) {
            write!(f, " {topic}")?;
        }
        if !self.stores.is_empty() {
            write!(f, " [{}]", self.stores.join(", "))?;
        }
        for child in &self.children {
            write!(f, " -> {child}")?;
        }
        Ok(())
    }
}

/// Fails unless a store whose state has the kind or the types `old` still exists as such.
pub(crate) fn check_store(name: &str, old: &str, new: Option<&str>) -> Result<()> {
    let Some(new) = new else {
        let problem = format!("the state of store {name} would be orphaned");
        return Err(Error::diagnosed(Fault::StoreOrphaned, Remedy::RevertTopology, problem));
    };
    if new != old {
        let problem = format!("store {name} was {old}, and is {new} now");
        return Err(Error::diagnosed(Fault::StoreChanged, Remedy::RevertTopology, problem));
    }
    Ok(())
}
