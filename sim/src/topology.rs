//! The nodes of the network, and sets of links between them.

use std::fmt;

use crate::rng::Stream;

/// A broker or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Node {
    /// A broker, by its index.
    Broker(usize),
    /// A client, by its number.
    Client(usize),
}

/// A set of nodes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Nodes(u64);

/// The maximum number of brokers in a run.
pub const BROKERS_MAX: usize = 9;

/// A line between nodes that bytes do not cross.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkSet {
    /// The senders.
    pub from: Nodes,
    /// The receivers.
    pub to: Nodes,
    /// Whether the reverse direction is included.
    pub both_ways: bool,
}

/// The address of the listener for other nodes on a host. Each broker begins on the host with its own number.
pub fn node_address(host: usize) -> String {
    format!("broker-{host}:9093")
}

impl Nodes {
    /// These nodes.
    pub fn of(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self(nodes.into_iter().fold(0, |bits, node| bits | Self::bit(node)))
    }

    /// All nodes of a run.
    pub fn all(brokers: usize, clients: usize) -> Self {
        Self::of((0..brokers).map(Node::Broker).chain((0..clients).map(Node::Client)))
    }

    /// How many of them are brokers.
    pub fn brokers(self) -> usize {
        self.iter().filter(|node| matches!(node, Node::Broker(_))).count()
    }

    /// Those that are in this set and not in the other.
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether the set contains a node. Clients that start late are in no set.
    pub fn contains(self, node: Node) -> bool {
        self.0 & Self::bit(node) != 0
    }

    /// Each of them: the brokers first.
    pub fn iter(self) -> impl Iterator<Item = Node> {
        let brokers = (0..BROKERS_MAX).map(Node::Broker);
        let clients = (0..u64::BITS as usize - BROKERS_MAX).map(Node::Client);
        brokers.chain(clients).filter(move |node| self.contains(*node))
    }

    /// Some of them, and not all, as far as there are two.
    pub fn draw_part(self, rng: &mut Stream) -> Self {
        let part = Self(self.0 & rng.bits());
        if part.0 == 0 || part == self { self.draw_one(rng) } else { part }
    }

    /// One of them.
    pub fn draw_one(self, rng: &mut Stream) -> Self {
        let bits: Vec<u64> = (0..u64::BITS).map(|index| 1 << index).filter(|bit| self.0 & bit != 0).collect();
        Self(*rng.pick(&bits))
    }

    fn bit(node: Node) -> u64 {
        let index = match node {
            Node::Broker(index) => index,
            Node::Client(number) => BROKERS_MAX + number,
        };
        1_u64.checked_shl(index as u32).unwrap_or(0)
    }
}

impl LinkSet {
    /// Whether bytes from one node to another would have to cross it.
    pub fn is_between(&self, sender: Node, receiver: Node) -> bool {
        let crosses = |sender, receiver| self.from.contains(sender) && self.to.contains(receiver);
        crosses(sender, receiver) || self.both_ways && crosses(receiver, sender)
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Concern;

    #[test]
    fn a_network_partition_blocks_only_its_own_links() {
        let [one, two, client] = [Node::Broker(0), Node::Broker(1), Node::Client(0)];
        let links = |both_ways| LinkSet { from: Nodes::of([one]), to: Nodes::of([two]), both_ways };
        let stopped = |links: LinkSet| {
            let pairs = [(one, two), (two, one), (one, client), (client, two)];
            pairs.map(|(sender, receiver)| links.is_between(sender, receiver))
        };
        assert_eq!(stopped(links(false)), [true, false, false, false]);
        assert_eq!(stopped(links(true)), [true, true, false, false]);
    }

    #[test]
    fn a_part_leaves_somebody_on_each_side() {
        let mut rng = Stream::new(1, Concern::Faults, 0);
        let all = Nodes::all(1, 3);
        for _ in 0..200 {
            let part = all.draw_part(&mut rng);
            assert_ne!(part, Nodes::default());
            assert_ne!(all.without(part), Nodes::default());
        }
    }
}
