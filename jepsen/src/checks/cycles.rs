//! Cycles: operations of which each must have come before the next, and the last before the first.
//!
//! * **ww**: one sent the record directly before that of the other.
//! * **wr**: one has sent what the other has read.
//! * **rw**: one has read up to a record, and the other has sent the next.
//! * **time**: one completed before the other was invoked, in the same process or not.
//!
//! Kafka's transactions do not isolate writes, and a reader may lag. So G0 (cycles of ww) and G1c with ww are legal and
//! only counted, as are all cycles that need rw: G-single with one such edge, G2 with more. Only G1c without ww is an
//! error.
//!
//! The counts are of strongly connected components. For the first few, the report shows the shortest cycle found within
//! [`VISITS_MAX`]; a component in which no cycle with a single rw is found by then counts as G2.
//!
//! Sources: Adya 1999, and Elle (Kingsbury and Alvaro 2020), whose names these are.

mod components;
mod explain;
mod graph;
mod path;

use super::logs::Logs;
use crate::report::{Anomaly, Findings};
use components::Components;
use graph::{Graph, RW, TIME, WR, WW};
use path::Search;

/// How many nodes the searches for short cycles may visit before each returns its best result.
const VISITS_MAX: usize = 4_000_000;

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    let graph = Graph::new(logs);
    let all = Components::of(&graph, WW | WR | RW | TIME);
    if all.lists.is_empty() {
        return;
    }
    let mut search = Search::new(&graph, VISITS_MAX);
    let learnt = all.split(&graph, WR | TIME);
    for members in &learnt.lists {
        findings.add(Anomaly::G1c, None, || explain::cycle(logs, search.cycle(&learnt, members, WR, WR | TIME)));
    }
    let written = all.split(&graph, WW | TIME);
    for members in &written.lists {
        findings.add_legal(Anomaly::G0, || explain::cycle(logs, search.cycle(&written, members, WW, WW | TIME)));
    }
    let both = all.split(&graph, WW | WR | TIME);
    for members in both.lists.iter().filter(|members| !members.iter().any(|member| learnt.is_cyclic(*member))) {
        if graph.edges_within(&both, members, WR).next().is_some() {
            findings.add_legal(Anomaly::G1c, || explain::cycle(logs, search.cycle(&both, members, WR, WW | WR | TIME)));
        }
    }
    unseen_writes(logs, &graph, &all, &mut search, findings);
}

fn unseen_writes(
    logs: &Logs<'_>,
    graph: &Graph<'_>,
    all: &Components,
    search: &mut Search<'_>,
    findings: &mut Findings<'_>,
) {
    for members in all.lists.iter().filter(|members| graph.edges_within(all, members, RW).next().is_some()) {
        match search.any_cycle(all, members, RW, WW | WR | TIME) {
            Some(cycle) => findings.add_legal(Anomaly::GSingle, || explain::cycle(logs, cycle)),
            None => findings
                .add_legal(Anomaly::G2, || explain::cycle(logs, search.cycle(all, members, RW, WW | WR | RW | TIME))),
        }
    }
}
