//! The warnings of a node that waits for its cluster: what it waits for, and the remedy.

use highwater_client_machine::Address;
use highwater_core::event::Wait;
use highwater_wire::ErrorCode;

const LIST: &str = "controller.quorum.voters or controller.quorum.bootstrap.servers";

/// The warning's text.
pub(super) fn warning(wait: &Wait) -> String {
    match wait {
        Wait::ListedNodes(failures) => format!(
            "waiting for the listed nodes: {}. This node joins as soon as one of them has a cluster, and a new cluster \
             forms only when all of them run. Start them, or correct {LIST}",
            shown(failures)
        ),
        Wait::FirstNode(address) => {
            format!("waiting for the first listed node, at {address}, to bootstrap the cluster: see its log")
        }
        Wait::FirstIsNoController(address) => format!(
            "waiting to form a cluster: the first listed node, at {address}, has no controller role. Begin {LIST} with \
             a controller on every node"
        ),
        Wait::OtherList(address) => format!(
            "waiting to form a cluster: the node at {address} has another list of nodes. Set {LIST} to the same list \
             on every node, including the node itself"
        ),
        Wait::OtherClusterId { address, cluster_id } => format!(
            "waiting to form a cluster: the node at {address} has another cluster.id, {}. Correct {LIST}, or set the \
             same cluster.id on every node and empty the data directories of new nodes that had another",
            cluster_id.escape_debug()
        ),
        Wait::SameNodeId(node) => format!(
            "waiting to form a cluster: two nodes have node.id {node}. Give each its own, or list them with their ids \
             in controller.quorum.voters, and empty their data directories"
        ),
        Wait::OtherNodeId { address, found } => format!(
            "waiting to form a cluster: the node at {address} has node.id {found}, which is not its id in \
             controller.quorum.voters. Correct one of them"
        ),
        Wait::SharedName(address) => format!(
            "waiting to form a cluster: {address} leads to this node, but may be a name that several nodes share. List \
             each node by its own name in {LIST}; for a single node, advertise that address in advertised.listeners"
        ),
        Wait::Authentication => "waiting to form a cluster: the inter-node listener is unauthenticated, so any host \
             that reaches it could act as a node. Secure it; on a trusted network, set \
             unsafe.allow.unauthenticated.nodes=true"
            .to_owned(),
        Wait::LostCluster(node) => format!(
            "waiting for a member of the existing cluster: node {node} knows of one, so no new cluster is formed, but \
             no member responds. Start the other nodes, or set {LIST} to their addresses. To begin anew, restart all \
             nodes with empty data directories"
        ),
        Wait::Leader(failures) => format!(
            "waiting for a leader of the metadata quorum, which needs a majority of the voters: {}. Start them; if \
             their addresses have changed, set {LIST} to the new ones; if most are lost for good, see `highwater \
             quorum recover --help`",
            shown(failures)
        ),
        Wait::Contact { leader, own } => format!(
            "waiting for the active controller, node {leader}, to connect to {own}. Make sure that it can reach that \
             address, or correct advertised.listeners; its log says if it has rejected this node"
        ),
        Wait::Registration(rejection) => format!("waiting to register as a broker: {}", of_registration(*rejection)),
    }
}

fn of_registration(rejection: Option<ErrorCode>) -> String {
    match rejection {
        None => "no registration is committed yet. Check the voters with `highwater quorum status`".to_owned(),
        Some(ErrorCode::DuplicateBrokerRegistration) => {
            "another running broker has this node.id. Stop it, or choose another id".to_owned()
        }
        Some(ErrorCode::UnsupportedVersion) => "the cluster runs a newer version. Upgrade this node".to_owned(),
        Some(code) => format!("the active controller responds \"{}\". See its log", code.description()),
    }
}

fn shown(failures: &[(Address, String)]) -> String {
    if failures.is_empty() {
        return "all known addresses respond".to_owned();
    }
    let each: Vec<_> = failures.iter().map(|(address, reason)| format!("{address} ({reason})")).collect();
    format!("no response from {}", each.join(", "))
}
