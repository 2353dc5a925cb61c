//! Simplifications of a single fault, for shrinking.

use std::time::Duration;

use super::{Fault, ScheduledFault, Target};
use crate::clock::SimTime;
use crate::topology::{LinkSet, Node, Nodes};

/// Nanoseconds.
const MS: u64 = 1_000_000;

impl ScheduledFault {
    /// The same fault without one broker, with later brokers renumbered; `None` if it has no target left.
    pub(crate) fn without_broker(mut self, gone: usize) -> Option<Self> {
        self.target = match self.target {
            Target::Broker(index) if index == gone && !self.fault.is_of_network() => return None,
            Target::Broker(index) if index > gone => Target::Broker(index - 1),
            target => target,
        };
        self.without_nodes(|node| match node {
            Node::Broker(index) if index == gone => None,
            Node::Broker(index) if index > gone => Some(Node::Broker(index - 1)),
            node => Some(node),
        })
    }

    /// The same fault without some clients; `None` if one side of its links becomes empty.
    pub(crate) fn without_clients(self, are_gone: impl Fn(usize) -> bool) -> Option<Self> {
        self.without_nodes(|node| match node {
            Node::Client(number) if are_gone(number) => None,
            node => Some(node),
        })
    }

    fn without_nodes(mut self, left: impl Fn(Node) -> Option<Node>) -> Option<Self> {
        if let Some(links) = self.fault.links_mut() {
            links.from = Nodes::of(links.from.iter().filter_map(&left));
            links.to = Nodes::of(links.to.iter().filter_map(&left));
            if [links.from, links.to].contains(&Nodes::default()) {
                return None;
            }
        }
        Some(self)
    }

    /// The last broker that it names.
    pub(crate) fn broker_last(mut self) -> Option<usize> {
        let struck = match self.target {
            Target::Broker(index) => Some(index),
            Target::LeaderOf(..) | Target::LeaderOfSchemas | Target::Next(_) | Target::Everybody => None,
        };
        let links = self.fault.links_mut().map(|links| [links.from, links.to]).into_iter().flatten();
        let divided = links.flat_map(Nodes::iter).filter_map(|node| match node {
            Node::Broker(index) => Some(index),
            Node::Client(_) => None,
        });
        divided.chain(struck).max()
    }

    /// The faults that are one step simpler, the simplest first. Repeating this terminates.
    pub(crate) fn simpler(self) -> Vec<Self> {
        let mut found = Vec::new();
        if let Fault::Death { death, down, again, is_silent } = self.fault
            && (again > 0 || is_silent)
        {
            let plain = |again, is_silent| Self { fault: Fault::Death { death, down, again, is_silent }, ..self };
            found.extend([plain(0, false), plain(0, is_silent), plain(again, false)]);
        }
        found.extend(self.without_clients(|_| true));
        found.extend([8, 2].into_iter().filter_map(|times| self.shorter(times)));
        found.push(Self { at: SimTime(self.at.0 / MS * MS), ..self });
        found.retain(|scheduled| *scheduled != self);
        found
    }

    /// The same fault with its duration divided, in whole milliseconds; `None` if that is zero.
    fn shorter(mut self, times: u64) -> Option<Self> {
        let lasting = self.fault.lasting_mut()?;
        *lasting = Duration::from_millis(lasting.as_millis() as u64 / times);
        (!lasting.is_zero()).then_some(self)
    }
}

impl Fault {
    /// Whether it applies to the network rather than a broker.
    pub(super) fn is_of_network(self) -> bool {
        match self {
            Self::Degraded(what, ..) => what.is_of_network(),
            Self::Partition(..) | Self::PartialPartition(..) | Self::SlowLinks(..) => true,
            _ => false,
        }
    }

    fn links_mut(&mut self) -> Option<&mut LinkSet> {
        match self {
            Self::Partition(links, _) | Self::PartialPartition(links, _) | Self::SlowLinks(links, ..) => Some(links),
            _ => None,
        }
    }

    pub(super) fn lasting_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Self::Death { down: lasting, .. }
            | Self::NewAddress { down: lasting, .. }
            | Self::Stall(lasting)
            | Self::Apart(lasting)
            | Self::Partition(_, lasting)
            | Self::PartialPartition(_, lasting)
            | Self::Isolation { lasting, .. }
            | Self::SlowLinks(_, _, lasting)
            | Self::ClockLeap(_, lasting)
            | Self::HungDisk(_, lasting)
            | Self::OldCopy(_, lasting)
            | Self::Store(_, _, lasting)
            | Self::Degraded(_, _, lasting) => Some(lasting),
            Self::Resets | Self::ClockStep(_) | Self::Rot(_) | Self::Wal(_) | Self::LostDirectory(_) => None,
        }
    }
}
