//! Less of the same: what a fault can do without while somebody looks for the smallest schedule that still fails.

use std::time::Duration;

use super::{Fault, Strike, Whom};
use crate::clock::SimTime;
use crate::cut::{Cut, Node, Nodes};

/// Nanoseconds.
const MS: u64 = 1_000_000;

impl Strike {
    /// The same in a world without one broker, whose successors move up; none if nobody is left whom it strikes.
    pub(crate) fn without_broker(mut self, gone: usize) -> Option<Self> {
        self.whom = match self.whom {
            Whom::Broker(index) if index == gone && !self.fault.is_of_network() => return None,
            Whom::Broker(index) if index > gone => Whom::Broker(index - 1),
            whom => whom,
        };
        self.without_nodes(|node| match node {
            Node::Broker(index) if index == gone => None,
            Node::Broker(index) if index > gone => Some(Node::Broker(index - 1)),
            node => Some(node),
        })
    }

    /// The same in a world without some clients; none if its cut divides nobody then.
    pub(crate) fn without_clients(self, are_gone: impl Fn(usize) -> bool) -> Option<Self> {
        self.without_nodes(|node| match node {
            Node::Client(number) if are_gone(number) => None,
            node => Some(node),
        })
    }

    fn without_nodes(mut self, left: impl Fn(Node) -> Option<Node>) -> Option<Self> {
        if let Some(cut) = self.fault.cut_mut() {
            cut.from = Nodes::of(cut.from.iter().filter_map(&left));
            cut.to = Nodes::of(cut.to.iter().filter_map(&left));
            if [cut.from, cut.to].contains(&Nodes::default()) {
                return None;
            }
        }
        Some(self)
    }

    /// The last broker that it names.
    pub(crate) fn broker_last(mut self) -> Option<usize> {
        let struck = match self.whom {
            Whom::Broker(index) => Some(index),
            Whom::LeaderOf(..) | Whom::Next(_) | Whom::Everybody => None,
        };
        let cut = self.fault.cut_mut().map(|cut| [cut.from, cut.to]).into_iter().flatten();
        let divided = cut.flat_map(Nodes::iter).filter_map(|node| match node {
            Node::Broker(index) => Some(index),
            Node::Client(_) => None,
        });
        divided.chain(struck).max()
    }

    /// What is one step simpler, the simplest first. Whoever goes on like this comes to an end.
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
        found.retain(|strike| *strike != self);
        found
    }

    /// The same for so many times less long, in whole milliseconds; none if that is no time.
    fn shorter(mut self, times: u64) -> Option<Self> {
        let lasting = self.fault.lasting_mut()?;
        *lasting = Duration::from_millis(lasting.as_millis() as u64 / times);
        (!lasting.is_zero()).then_some(self)
    }
}

impl Fault {
    /// Whether it strikes the network, not a broker.
    pub(super) fn is_of_network(self) -> bool {
        match self {
            Self::Worse(what, ..) => what.is_of_network(),
            Self::Partition(..) | Self::PartialPartition(..) | Self::SlowLinks(..) => true,
            _ => false,
        }
    }

    fn cut_mut(&mut self) -> Option<&mut Cut> {
        match self {
            Self::Partition(cut, _) | Self::PartialPartition(cut, _) | Self::SlowLinks(cut, ..) => Some(cut),
            _ => None,
        }
    }

    pub(super) fn lasting_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Self::Death { down: lasting, .. }
            | Self::Stall(lasting)
            | Self::Apart(lasting)
            | Self::Partition(_, lasting)
            | Self::PartialPartition(_, lasting)
            | Self::Isolation { lasting, .. }
            | Self::SlowLinks(_, _, lasting)
            | Self::ClockLeap(_, lasting)
            | Self::HungDisk(_, lasting)
            | Self::OldCopy(_, lasting)
            | Self::Worse(_, _, lasting) => Some(lasting),
            Self::Resets | Self::ClockStep(_) | Self::Rot(_) | Self::LostDirectory(_) => None,
        }
    }
}
