//! What keeps a node from taking part in its cluster.

use highwater_client_machine::Address;
use highwater_wire::ErrorCode;

use crate::ids::BrokerId;

/// What a node waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// No listed node has a cluster, and these do not respond. Each comes with the error.
    ListedNodes(Vec<(Address, String)>),
    /// All listed nodes are new, and the first of them has not bootstrapped the cluster.
    FirstNode(Address),
    /// The first listed node lacks the controller role.
    FirstIsNoController(Address),
    /// A listed node has another list.
    OtherList(Address),
    /// A listed node has another cluster id.
    OtherClusterId {
        /// The node.
        address: Address,
        /// Its cluster id.
        cluster_id: String,
    },
    /// Two new nodes have the same id.
    SameNodeId(BrokerId),
    /// The node at a voter's address has another id.
    OtherNodeId {
        /// The voter's address.
        address: Address,
        /// The id of the node there.
        found: BrokerId,
    },
    /// The list leads only to this node, by a name that other nodes may share.
    SharedName(Address),
    /// This node would bootstrap the cluster, but its listener between nodes is unauthenticated and exposed.
    Authentication,
    /// This node knows that a cluster has existed, and no member of it responds.
    LostCluster(BrokerId),
    /// The quorum has no leader. The addresses that do not respond come with the error.
    Leader(Vec<(Address, String)>),
    /// The leader responds, but sends nothing to this node.
    Contact {
        /// The leader.
        leader: BrokerId,
        /// The address that this node advertises.
        own: Address,
    },
    /// The broker is not registered; with the controller's last error, if it has responded.
    Registration(Option<ErrorCode>),
}
