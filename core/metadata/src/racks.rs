//! What the loss of a rack would stop, for `cluster health`, the console and the metrics.
//!
//! It judges the placement, as if every replica were in sync. Nodes without a rack count as one rack, and a cluster
//! whose brokers are in a single rack has no risks.

use std::collections::BTreeMap;
use std::fmt;

use highwater_wire::describe_quorum::ReplicaState;

use crate::{Image, Topic};

/// Partitions that one sentence names.
const NAMED_PARTITIONS_MAX: usize = 3;

/// The risks of a cluster, as its voters and partitions are added.
#[derive(Debug, Default)]
pub struct RackRisks<'a> {
    racks: BTreeMap<i32, &'a str>,
    /// How many brokers of each rack can take replicas.
    sizes: BTreeMap<&'a str, usize>,
    found: BTreeMap<(&'a str, Subject, Cause), Stopped>,
}

/// A voter of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// Its `node.id`.
    pub node: i32,
    /// Its rack if it is only a controller, or else empty.
    pub rack: String,
}

impl From<&ReplicaState> for Voter {
    fn from(replica: &ReplicaState) -> Self {
        Self { node: replica.replica_id, rack: replica.rack.clone() }
    }
}

/// What would stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The metadata quorum would lose its majority.
    Quorum,
    /// Partitions would fall below `min.insync.replicas`.
    Partitions,
}

/// Why it would stop, which decides the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    UnevenSpread,
    TooFewRacks,
    NoneToSpare,
}

#[derive(Debug, Default)]
struct Stopped {
    count: usize,
    names: Vec<String>,
}

/// One consequence of a rack's loss. It displays as a sentence with the remedy.
#[derive(Debug)]
pub struct RackRisk<'a> {
    /// The rack; empty for the nodes that have none.
    pub rack: &'a str,
    /// What would stop.
    pub subject: Subject,
    /// The number of partitions, or 1 for the quorum.
    pub count: usize,
    names: &'a [String],
    cause: Cause,
}

impl<'a> RackRisks<'a> {
    /// The risks of these voters, and of the topics that `includes` selects.
    pub fn of_image(image: &'a Image, voters: &'a [Voter], includes: impl Fn(&Topic) -> bool) -> Self {
        let mut risks = Self::default();
        for broker in image.brokers() {
            risks.add_broker(broker.id.0, broker.rack.as_deref(), broker.is_drained);
        }

        risks.add_voters(voters);
        for (topic, index, partition) in image.partitions().filter(|(topic, ..)| includes(topic)) {
            let replicas: Vec<_> = partition.replicas_before().map(|broker| broker.0).collect();
            risks.add_partition(&topic.name, index.0, &replicas, partition.isr_min);
        }
        risks
    }

    /// Adds a broker. All brokers come before the voters and the partitions.
    pub fn add_broker(&mut self, id: i32, rack: Option<&'a str>, is_drained: bool) {
        let rack = rack.unwrap_or_default();
        self.racks.insert(id, rack);
        *self.sizes.entry(rack).or_default() += usize::from(!is_drained);
    }

    /// Adds the metadata quorum.
    pub fn add_voters(&mut self, voters: &'a [Voter]) {
        for voter in voters {
            self.racks.entry(voter.node).or_insert(&voter.rack);
        }

        let nodes: Vec<_> = voters.iter().map(|voter| voter.node).collect();
        self.add(Subject::Quorum, &nodes, nodes.len() / 2 + 1, String::new);
    }

    /// Adds a partition that needs `isr_min` of its replicas.
    pub fn add_partition(&mut self, topic: &str, index: i32, replicas: &[i32], isr_min: usize) {
        self.add(Subject::Partitions, replicas, isr_min, || format!("{topic}-{index}"));
    }

    /// The risks, by rack.
    pub fn iter(&self) -> impl Iterator<Item = RackRisk<'_>> {
        self.found.iter().map(|(&(rack, subject, cause), Stopped { count, names })| RackRisk {
            rack,
            subject,
            count: *count,
            names,
            cause,
        })
    }

    fn add(&mut self, subject: Subject, members: &[i32], needed: usize, name: impl Fn() -> String) {
        if self.sizes.len() < 2 {
            return;
        }

        let mut by_rack = BTreeMap::<&str, usize>::new();
        for rack in members.iter().filter_map(|member| self.racks.get(member)) {
            *by_rack.entry(rack).or_default() += 1;
        }

        let spare = members.len().saturating_sub(needed);
        for (rack, _) in by_rack.into_iter().filter(|(_, lost)| *lost > spare) {
            let cause = self.cause(members.len(), spare);
            let stopped = self.found.entry((rack, subject, cause)).or_default();
            stopped.count += 1;
            if stopped.names.len() < NAMED_PARTITIONS_MAX {
                stopped.names.push(name());
            }
        }
    }

    fn cause(&self, members: usize, spare: usize) -> Cause {
        let safe_places: usize = self.sizes.values().map(|size| spare.min(*size)).sum();
        if spare == 0 {
            Cause::NoneToSpare
        } else if safe_places < members {
            Cause::TooFewRacks
        } else {
            Cause::UnevenSpread
        }
    }
}

impl RackRisk<'_> {
    fn remedy(&self) -> &'static str {
        match (self.subject, self.cause) {
            (Subject::Quorum, _) if self.rack.is_empty() => "set that key, also on nodes that are only controllers",
            (Subject::Quorum, Cause::UnevenSpread) => {
                "unless the controller moves a voter by itself, run `highwater quorum add` for a node of another \
                 rack, and `highwater quorum remove` for one of this"
            }
            (Subject::Quorum, Cause::TooFewRacks) => "add a node in another rack",
            (Subject::Quorum, Cause::NoneToSpare) => "run `highwater quorum add` until three racks have a voter",
            (Subject::Partitions, Cause::UnevenSpread) => "run `highwater cluster rebalance`",
            (Subject::Partitions, Cause::TooFewRacks) => {
                "add a broker in another rack, and run `highwater cluster rebalance`"
            }
            (Subject::Partitions, Cause::NoneToSpare) => {
                "give them more replicas than min.insync.replicas with `highwater reassignment start`"
            }
        }
    }
}

impl fmt::Display for RackRisk<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rack {
            "" => write!(out, "the loss of the nodes without broker.rack would stop ")?,
            rack => write!(out, "the loss of rack {rack} would stop ")?,
        }
        let names = self.names.join(", ");
        match (self.subject, self.count) {
            (Subject::Quorum, _) => write!(out, "the metadata quorum, and so every failover")?,
            (Subject::Partitions, ..=NAMED_PARTITIONS_MAX) => write!(out, "writes to {names}")?,
            (Subject::Partitions, count) => write!(out, "writes to {count} partitions, such as {names}")?,
        }
        write!(out, "; {}", self.remedy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Broker N is in the N-th of `racks`.
    fn cluster(racks: &str) -> RackRisks<'_> {
        let mut risks = RackRisks::default();
        for (id, rack) in (1..).zip(racks.split(' ')) {
            risks.add_broker(id, Some(rack), false);
        }
        risks
    }

    #[test]
    fn a_partition_is_at_risk_if_one_rack_has_more_replicas_than_it_can_spare() {
        for (racks, replicas, isr_min, expected) in [
            ("a b c a", vec![1, 2, 3], 2, vec![]),
            ("a a a", vec![1, 2, 3], 2, vec![]),
            ("a b c a", vec![1, 2, 4], 1, vec![]),
            ("a b c a", vec![1, 2, 4], 2, vec![("a", Cause::UnevenSpread)]),
            ("a b b a", vec![1, 2, 3], 2, vec![("b", Cause::TooFewRacks)]),
            ("a b c a", vec![1, 2], 2, vec![("a", Cause::NoneToSpare), ("b", Cause::NoneToSpare)]),
        ] {
            let mut risks = cluster(racks);
            risks.add_partition("t", 0, &replicas, isr_min);
            let found: Vec<_> = risks.iter().map(|risk| (risk.rack, risk.cause)).collect();
            assert_eq!(found, expected, "{replicas:?} in {racks}");
        }
    }

    /// Three controllers in one zone gave no warning.
    #[test]
    fn nodes_that_are_only_controllers_count_for_their_racks() {
        for (racks, expected) in [(["a", "b", "d"], None), (["a", "b", "b"], Some("b")), (["", "", ""], Some(""))] {
            let voters: Vec<_> = (7..).zip(racks).map(|(node, rack)| Voter { node, rack: rack.into() }).collect();
            let mut risks = cluster("a b c");
            risks.add_voters(&voters);
            assert_eq!(risks.iter().next().map(|risk| risk.rack), expected);
        }
    }

    #[test]
    fn a_risk_names_the_rack_what_stops_and_the_remedy() {
        let mut risks = cluster("a b a");
        let voters = [1, 2, 3].map(|node| Voter { node, rack: String::new() });
        risks.add_voters(&voters);
        for index in 0..4 {
            risks.add_partition("t", index, &[1, 3], 1);
        }
        assert_eq!(
            risks.iter().map(|risk| risk.to_string()).collect::<Vec<_>>(),
            [
                "the loss of rack a would stop the metadata quorum, and so every failover; add a node in another rack",
                "the loss of rack a would stop writes to 4 partitions, such as t-0, t-1, t-2; run `highwater cluster \
                 rebalance`",
            ]
        );
    }
}
