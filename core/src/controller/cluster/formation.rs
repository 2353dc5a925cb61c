//! Decides whether a new node bootstraps a cluster, from what the listed nodes say of themselves.
//!
//! Only the first listed node does, and only if *every* listed node is new and has the same list. So:
//! * Two nodes with the same list never both bootstrap, and neither do two whose lists differ and share a node.
//! * A node that has lost its disk does not bootstrap while another listed node has the cluster, or may have it.
//! * A node that is added later, listed or not, finds a member and joins.
//!
//! A majority would not do: a node that has lost its disk and one that has never started are two of three.

use std::collections::BTreeMap;

use highwater_client_machine::Address;
use highwater_wire::ProbeNodeResponse;

use super::probes::Outcome;
use crate::config::ListedNode;
use crate::event::Wait;
use crate::ids::BrokerId;

/// The list as it is compared between nodes. Voters are compared by id, since each node may have its own name for them.
pub fn list_of(nodes: &[ListedNode]) -> Vec<String> {
    nodes.iter().map(|node| node.id.map_or_else(|| node.address.to_string(), |id| id.to_string())).collect()
}

/// Returns the id of the cluster that this node may bootstrap, empty if no node has one configured. `own` is what this
/// node would respond to a probe, and `outcomes` has all configured addresses but its own.
///
/// # Errors
/// This node must not bootstrap a cluster now.
pub fn decide_bootstrap(
    own: &ProbeNodeResponse,
    listed: &[ListedNode],
    outcomes: &BTreeMap<&Address, &Outcome>,
) -> Result<String, Wait> {
    let responded = || outcomes.iter().filter_map(|(address, outcome)| Some((*address, outcome.as_ref().ok()?)));
    let mut cluster_id = &own.node.cluster_id;
    for (address, other) in responded().filter(|(_, other)| !other.node.cluster_id.is_empty()) {
        if !cluster_id.is_empty() && *cluster_id != other.node.cluster_id {
            return Err(Wait::OtherClusterId { address: address.clone(), cluster_id: other.node.cluster_id.clone() });
        }
        cluster_id = &other.node.cluster_id;
    }

    let all = || responded().map(|(_, other)| &other.node).chain([&own.node]);
    if let Some(node) = all().find(|node| !node.is_new) {
        return Err(Wait::LostCluster(BrokerId(node.node_id)));
    }

    // A node that does not respond may have the cluster.
    let failures = failures(outcomes);
    if !failures.is_empty() {
        return Err(Wait::ListedNodes(failures));
    }

    // Two addresses may lead to one node, so only different Raft ids show that a node id is used twice.
    let mut raft_ids = BTreeMap::new();
    if let Some(twin) = all().find(|node| *raft_ids.entry(node.node_id).or_insert(node.raft_id) != node.raft_id) {
        return Err(Wait::SameNodeId(BrokerId(twin.node_id)));
    }

    if let Some((address, _)) = responded().find(|(_, other)| other.listed != own.listed) {
        return Err(Wait::OtherList(address.clone()));
    }

    check_first(own, listed, &responded().collect())?;
    Ok(cluster_id.clone())
}

/// The addresses that do not respond, with the errors.
pub fn failures(outcomes: &BTreeMap<&Address, &Outcome>) -> Vec<(Address, String)> {
    outcomes
        .iter()
        .filter_map(|(address, outcome)| Some(((*address).clone(), outcome.as_ref().err()?.clone())))
        .collect()
}

/// Checks that the voters are who the list says, and that this node is the first.
fn check_first(
    own: &ProbeNodeResponse,
    listed: &[ListedNode],
    responses: &BTreeMap<&Address, &ProbeNodeResponse>,
) -> Result<(), Wait> {
    let mut found = Vec::new();
    for node in listed {
        let response = if node.is_own { Some(own) } else { responses.get(&node.address).copied() };
        let response = response.ok_or_else(|| Wait::ListedNodes(vec![(node.address.clone(), "no response".into())]))?;
        if node.id.is_some_and(|id| id.0 != response.node.node_id) {
            return Err(Wait::OtherNodeId { address: node.address.clone(), found: BrokerId(response.node.node_id) });
        }
        found.push(response);
    }

    let Some((first, response)) = listed.first().zip(found.first()) else { return Ok(()) };
    let is_this_node = |response: &&ProbeNodeResponse| response.node.raft_id == own.node.raft_id;
    if !response.is_controller {
        Err(Wait::FirstIsNoController(first.address.clone()))
    } else if !is_this_node(response) {
        Err(Wait::FirstNode(first.address.clone()))
    } else if !first.is_own && found.iter().all(is_this_node) {
        // Behind the name of a service or a load balancer, each node may reach itself.
        Err(Wait::SharedName(first.address.clone()))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::probe_node::NodeState;

    use super::*;

    fn address(node: i32) -> Address {
        Address { host: format!("node-{node}"), port: 1 }
    }

    /// Listed nodes that know no name as their own, and what each responds.
    struct Nodes(Vec<ListedNode>, Vec<Outcome>);

    impl Nodes {
        fn new(count: i32) -> Self {
            let listed: Vec<_> =
                (1..=count).map(|n| ListedNode { id: None, address: address(n), is_own: false }).collect();
            let response = |node_id: i32| ProbeNodeResponse {
                node: NodeState { node_id, raft_id: (100 + node_id).into(), is_new: true, ..Default::default() },
                is_controller: true,
                listed: list_of(&listed),
                ..Default::default()
            };
            let outcomes = (1..=count).map(|node| Ok(response(node))).collect();
            Self(listed, outcomes)
        }

        fn with(mut self, node: usize, change: impl FnOnce(&mut ProbeNodeResponse)) -> Self {
            change(self.1[node - 1].as_mut().unwrap());
            self
        }

        fn decide(&self, node: usize) -> Result<String, Wait> {
            let outcomes = self.0.iter().map(|node| &node.address).zip(&self.1).collect();
            decide_bootstrap(self.1[node - 1].as_ref().unwrap(), &self.0, &outcomes)
        }
    }

    #[test]
    fn of_new_nodes_with_one_list_only_the_first_bootstraps() {
        let nodes = Nodes::new(3).with(3, |it| it.node.cluster_id = "c".into());
        let waits = Err(Wait::FirstNode(address(1)));
        assert_eq!([1, 2, 3].map(|node| nodes.decide(node)), [Ok("c".to_owned()), waits.clone(), waits]);
    }

    #[test]
    fn a_majority_of_new_nodes_does_not_bootstrap() {
        let mut nodes = Nodes::new(3);
        nodes.1[2] = Err("refused".into());
        assert_eq!(nodes.decide(1), Err(Wait::ListedNodes(vec![(address(3), "refused".into())])));
        for old in [1, 3] {
            let nodes = Nodes::new(3).with(old, |it| it.node.is_new = false);
            assert_eq!(nodes.decide(1), Err(Wait::LostCluster(BrokerId(old as i32))));
        }
    }

    #[test]
    fn nodes_that_disagree_do_not_bootstrap() {
        let check = |nodes: Nodes, expected| assert_eq!(nodes.decide(1), Err(expected));
        check(Nodes::new(3).with(2, |it| it.listed.reverse()), Wait::OtherList(address(2)));
        check(Nodes::new(3).with(2, |it| it.node.node_id = 3), Wait::SameNodeId(BrokerId(3)));
        check(Nodes::new(3).with(1, |it| it.is_controller = false), Wait::FirstIsNoController(address(1)));
        check(
            Nodes::new(3).with(1, |it| it.node.cluster_id = "a".into()).with(3, |it| it.node.cluster_id = "b".into()),
            Wait::OtherClusterId { address: address(3), cluster_id: "b".into() },
        );
        let mut voters = Nodes::new(3);
        voters.0[1].id = Some(BrokerId(7));
        check(voters, Wait::OtherNodeId { address: address(2), found: BrokerId(2) });
    }

    #[test]
    fn a_name_that_all_nodes_may_share_is_not_enough() {
        let mut nodes = Nodes::new(1);
        assert_eq!(nodes.decide(1), Err(Wait::SharedName(address(1))));
        nodes.0[0].is_own = true;
        assert_eq!(nodes.decide(1), Ok(String::new()));
    }
}
