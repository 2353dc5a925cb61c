//! Which operation must have come before which.
//!
//! The nodes are the operations, followed by their completions in order. Each completion leads to the next one and to
//! the operations invoked directly after it, so the real-time order, which relates nearly all pairs, takes no memory.

use super::components::Components;
use crate::checks::logs::{Logs, Position};
use crate::history::{NEVER, OperationId, Outcome};

/// Why one comes before another: a set of bits.
pub type Kinds = u8;
pub const WW: Kinds = 1;
pub const WR: Kinds = 2;
pub const RW: Kinds = 4;
pub const TIME: Kinds = 8;

/// An operation, or a completion.
pub type Node = u32;

#[derive(Clone, Copy)]
pub struct Edge {
    pub to: Node,
    pub kind: Kinds,
}

/// The graph of which operations must precede which.
pub struct Graph<'a> {
    logs: &'a Logs<'a>,
    /// Edges between operations that follow from records, and the index of each operation's first edge.
    edges: Vec<Edge>,
    starts: Vec<u32>,
    /// By operation: its completion's node, if it has certainly happened by then.
    completions: Vec<Option<Node>>,
    /// By completion: the first operation that was invoked after it.
    next_invoked: Vec<Node>,
}

impl<'a> Graph<'a> {
    pub fn new(logs: &'a Logs<'a>) -> Self {
        let operations = logs.history.len();
        let mut starts = vec![0; operations + 1];
        each_edge(logs, |from, _| starts[from.at() + 1] += 1);
        for at in 0..operations {
            starts[at + 1] += starts[at];
        }
        let mut edges = vec![Edge { to: 0, kind: 0 }; starts[operations] as usize];
        let mut free = starts.clone();
        each_edge(logs, |from, edge| {
            edges[free[from.at()] as usize] = edge;
            free[from.at()] += 1;
        });
        let mut graph = Self { logs, edges, starts, completions: vec![None; operations], next_invoked: Vec::new() };
        graph.order_in_time();
        graph
    }

    fn order_in_time(&mut self) {
        let history = self.logs.history;
        let ended = history.operations().map(|(id, operation)| (operation.ended(), id));
        let mut ended: Vec<(u32, OperationId)> = ended.filter(|(line, _)| *line != NEVER).collect();
        ended.sort_unstable();
        let mut invoked = history.operations().peekable();
        for ((line, id), node) in ended.into_iter().zip(history.len() as Node..) {
            self.completions[id.at()] = Some(node);
            while invoked.next_if(|(_, operation)| operation.invoked < line).is_some() {}
            self.next_invoked.push(invoked.peek().map_or(history.len() as Node, |(id, _)| id.0));
        }
    }

    pub fn nodes(&self) -> usize {
        self.completions.len() + self.next_invoked.len()
    }

    pub fn is_operation(&self, node: Node) -> bool {
        (node as usize) < self.completions.len()
    }

    /// The node's successor at a place, of these kinds; moves the place behind it.
    pub fn next(&self, node: Node, place: &mut u32, kinds: Kinds) -> Option<Node> {
        if !self.is_operation(node) {
            return self.next_in_time(node, place);
        }
        let edges = &self.edges[self.starts[node as usize] as usize..self.starts[node as usize + 1] as usize];
        while let Some(edge) = edges.get(*place as usize) {
            *place += 1;
            if edge.kind & kinds != 0 {
                return Some(edge.to);
            }
        }
        if *place as usize > edges.len() || kinds & TIME == 0 {
            return None;
        }
        *place += 1;
        self.completions[node as usize]
    }

    /// The successors of a completion: the next completion, and what was invoked between the two.
    fn next_in_time(&self, node: Node, place: &mut u32) -> Option<Node> {
        let at = node as usize - self.completions.len();
        let following = self.next_invoked.get(at + 1);
        *place += 1;
        if *place == 1 && following.is_some() {
            return Some(node + 1);
        }
        *place = (*place).max(2);
        let operation = self.next_invoked[at] + *place - 2;
        (operation < following.copied().unwrap_or(self.completions.len() as Node)).then_some(operation)
    }

    /// Whether one operation has ended before another began.
    pub fn is_earlier(&self, one: Node, other: Node) -> bool {
        let history = self.logs.history;
        history[OperationId(one)].ended() < history[OperationId(other)].invoked
    }

    /// The edges of a kind between members of one component.
    pub fn edges_within<'b>(
        &'b self,
        components: &'b Components,
        members: &'b [Node],
        kind: Kinds,
    ) -> impl Iterator<Item = (Node, Node)> + 'b {
        members.iter().flat_map(move |from| {
            let range = self.starts[*from as usize] as usize..self.starts[*from as usize + 1] as usize;
            let inside = move |edge: &&Edge| edge.kind == kind && components.are_together(*from, edge.to);
            self.edges[range].iter().filter(inside).map(|edge| (*from, edge.to))
        })
    }
}

/// Visits every edge that follows from records.
fn each_edge(logs: &Logs<'_>, mut call: impl FnMut(OperationId, Edge)) {
    let history = logs.history;
    let writer = |message| history.writer(message).filter(|writer| history[*writer].outcome != Outcome::Fail);
    let mut edge = |from: Option<OperationId>, to: Option<OperationId>, kind| {
        if let (Some(from), Some(to)) = (from, to)
            && from != to
        {
            call(from, Edge { to: to.0, kind });
        }
    };
    for position in 0..logs.positions() {
        if let Some(next) = logs.after(position) {
            edge(writer(logs.at(position)), writer(next), WW);
        }
    }
    let mut furthest: Vec<Option<(OperationId, Position)>> = vec![None; history.names()];
    for (id, operation) in history.operations().filter(|(_, operation)| operation.outcome != Outcome::Fail) {
        let mut before = None;
        for (read, position) in logs.reads_of(operation) {
            let from = writer(read.message);
            if from != before {
                edge(from, Some(id), WR);
                before = from;
            }
            let furthest = &mut furthest[history.key_of(read.message).at()];
            let known = furthest.filter(|(by, _)| *by == id).map(|(_, position)| position);
            *furthest = position.max(known).map(|position| (id, position));
        }
        for (read, _) in logs.reads_of(operation) {
            // Taken, so that a partition counts once for each operation.
            let furthest = furthest[history.key_of(read.message).at()].take_if(|(by, _)| *by == id);
            if let Some(next) = furthest.and_then(|(_, position)| logs.after(position)) {
                edge(Some(id), writer(next), RW);
            }
        }
    }
}
