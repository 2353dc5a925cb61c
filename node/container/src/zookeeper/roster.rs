//! The record in ZooKeeper: a cluster's id and its brokers, of which the first bootstraps it.

use serde::{Deserialize, Serialize};

use super::JoinError;
use crate::net::Location;

/// The first of the ports for the listener between nodes.
const NODE_PORT_BASE: u16 = 21000;
const NODE_PORTS: u32 = 2000;
/// Generated ids are higher, as with Kafka's `reserved.broker.max.id`, so that none is another broker's configured id.
const RESERVED_ID_MAX: u32 = 1000;

/// The brokers that have registered.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Roster {
    cluster_id: String,
    members: Vec<Member>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Member {
    id: u32,
    /// The address of its container.
    host: String,
    client_port: u16,
    advertised: String,
    is_secured: bool,
}

/// A broker that is about to start.
pub(super) struct Candidate {
    /// Its configured or stored id.
    pub id: Option<u32>,
    /// The id of its data's cluster, or else one for a new cluster.
    pub cluster_id: String,
    /// Its advertised addresses, by which a broker without an id and data is recognized in a new container.
    pub advertised: String,
    /// The port of Kafka's inter-broker listener, which other containers can use.
    pub client_port: u16,
    /// The only host that this listener binds. The listener between nodes must not reach further.
    pub bound_host: Option<String>,
    pub has_data: bool,
    /// Whether an unauthenticated listener between nodes would bypass its security.
    pub is_secured: bool,
}

/// How a broker starts.
#[derive(Debug, Default)]
pub(super) struct Placement {
    pub id: u32,
    pub cluster_id: String,
    /// The address of its container; empty if that is unknown.
    pub host: String,
    /// The nodes to join. Without any, a broker without data bootstraps the cluster.
    pub others: Vec<Location>,
    /// Whether no other node can have the cluster.
    pub is_new_cluster: bool,
    /// The other container that had this id, which must be gone.
    pub predecessor: Option<Location>,
}

impl Roster {
    pub fn new(first: &Candidate) -> Self {
        Self { cluster_id: first.cluster_id.clone(), members: Vec::new() }
    }

    /// Adds a broker at `host`, or updates its entry.
    pub fn place(&mut self, candidate: &Candidate, host: &str) -> Result<Placement, JoinError> {
        if candidate.has_data && candidate.cluster_id != self.cluster_id {
            return Err(JoinError::OtherCluster {
                own: candidate.cluster_id.clone(),
                registered: self.cluster_id.clone(),
            });
        }

        let id = candidate.id.unwrap_or_else(|| self.id_for(&candidate.advertised));
        let others = || self.members.iter().filter(|member| member.id != id);
        if others().any(|member| member.is_secured || candidate.is_secured) {
            return Err(JoinError::Secured);
        }

        // If all brokers have lost their data, one must not wait for the others. If only the first has, they contact it
        // during its founding delay.
        let known = self.members.iter().position(|member| member.id == id);
        let may_bootstrap = known == Some(0) && !candidate.has_data;
        let moved = known.map(|at| &self.members[at]).filter(|member| member.host != host && !candidate.has_data);
        let placement = Placement {
            id,
            cluster_id: self.cluster_id.clone(),
            host: host.to_owned(),
            others: if may_bootstrap { Vec::new() } else { others().map(Member::address).collect() },
            is_new_cluster: others().next().is_none(),
            predecessor: moved.map(Member::address),
        };

        let member = Member {
            id,
            host: host.to_owned(),
            client_port: candidate.client_port,
            advertised: candidate.advertised.clone(),
            is_secured: candidate.is_secured,
        };
        match known {
            Some(at) => self.members[at] = member,
            None => self.members.push(member),
        }
        Ok(placement)
    }

    /// Whether a broker has an entry in the roster of its own cluster.
    pub fn has(&self, broker: &Candidate) -> bool {
        self.cluster_id == broker.cluster_id && self.members.iter().any(|member| Some(member.id) == broker.id)
    }

    pub fn client_addresses(&self) -> Vec<Location> {
        self.members.iter().map(|member| Location::new(&member.host, member.client_port)).collect()
    }

    fn id_for(&self, advertised: &str) -> u32 {
        match self.members.iter().find(|member| member.advertised == advertised) {
            Some(member) => member.id,
            None => self.members.iter().map(|member| member.id).fold(RESERVED_ID_MAX, u32::max).saturating_add(1),
        }
    }
}

impl Member {
    /// Its listener between nodes. A secured broker has none, so its client listener shows whether it runs.
    fn address(&self) -> Location {
        Location::new(&self.host, if self.is_secured { self.client_port } else { node_port(self.id) })
    }
}

impl Placement {
    /// For a broker that starts without ZooKeeper.
    pub fn unregistered(candidate: &Candidate) -> Self {
        Self {
            id: candidate.id.unwrap_or(1),
            cluster_id: candidate.cluster_id.clone(),
            host: candidate.bound_host.clone().unwrap_or_default(),
            ..Self::default()
        }
    }
}

/// Each id has its own port, since containers may share the host's network, or inherit each other's addresses.
pub(super) fn node_port(id: u32) -> u16 {
    NODE_PORT_BASE + (id % NODE_PORTS) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(id: Option<u32>, advertised: &str) -> Candidate {
        Candidate {
            id,
            cluster_id: advertised.to_owned(),
            advertised: advertised.to_owned(),
            client_port: 1,
            bound_host: None,
            has_data: false,
            is_secured: false,
        }
    }

    #[test]
    fn only_the_first_broker_bootstraps_and_each_keeps_its_id() {
        let mut roster = Roster::new(&new(None, "a"));
        for (candidate, host, expected) in [
            (new(Some(2), "a"), "h1", "2 joins [] at once"),
            (new(Some(1), "b"), "h2", "1 joins [h1:21002]"),
            (new(None, "c"), "h3", "1001 joins [h1:21002 h2:21001]"),
            (new(None, "c"), "h4", "1001 joins [h1:21002 h2:21001] after h3:22001"),
            (new(Some(2), "a"), "h1", "2 joins []"),
            (Candidate { has_data: true, ..new(Some(2), "a") }, "h5", "2 joins [h2:21001 h4:22001]"),
        ] {
            let placement = roster.place(&candidate, host).unwrap();
            let others: Vec<_> = placement.others.iter().map(Location::to_string).collect();
            let delay = if placement.is_new_cluster { " at once" } else { "" };
            let after = placement.predecessor.map(|node| format!(" after {node}")).unwrap_or_default();
            assert_eq!(format!("{} joins [{}]{delay}{after}", placement.id, others.join(" ")), expected);
            assert_eq!(placement.cluster_id, "a");
        }

        let foreign = Candidate { has_data: true, ..new(Some(4), "d") };
        assert!(matches!(roster.place(&foreign, "h6"), Err(JoinError::OtherCluster { .. })));
        let secured = Candidate { is_secured: true, ..new(Some(4), "d") };
        assert!(matches!(roster.place(&secured, "h6"), Err(JoinError::Secured)));
    }
}
