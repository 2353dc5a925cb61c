//! Determines which brokers are healthy during faults.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::broker::Broker;
use crate::clock::SimTime;
use crate::network::Network;
use crate::topology::Node;

/// The elections that a quorum may need to agree on a controller, and the sessions until it fences a dead broker: a new
/// controller gives every broker a fresh session.
pub(super) const ELECTIONS_MAX: u32 = 4;
const SESSIONS_MAX: u32 = 2;

/// The lag periods until a leader notices a slow follower. It checks twice in each.
const LAGS_MAX: u32 = 2;

/// The time that the cluster is allowed for failure detection.
pub fn patience(brokers: &[Broker]) -> Duration {
    let config = &brokers[0].config;
    config.controller_quorum_election_timeout * ELECTIONS_MAX
        + config.broker_session_timeout * SESSIONS_MAX
        + config.replica_lag_time_max * LAGS_MAX
}

/// The healthy brokers that are connected to each other, if they include a majority of the voters. Empty if another
/// broker reaches only some of them, since it may take those for the whole cluster.
pub fn healthy_group(now: SimTime, brokers: &[Broker], network: &Network) -> BTreeSet<usize> {
    let all = 0..brokers.len();
    let are_connected =
        |one: usize, other: usize| one == other || !network.is_disturbed(Node::Broker(one), Node::Broker(other), now);
    let is_healthy = |index: &usize| {
        let broker = &brokers[*index];
        broker.is_ready() && broker.is_sound(now) && broker.is_there
    };
    let group_of = |index: usize| -> BTreeSet<usize> {
        all.clone().filter(is_healthy).filter(|other| are_connected(index, *other)).collect()
    };
    let group = all.clone().filter(is_healthy).map(group_of).max_by_key(BTreeSet::len).unwrap_or_default();
    let sees_all_or_none = |index: usize| {
        let seen = group.iter().filter(|member| are_connected(index, **member)).count();
        seen == group.len() || seen == 0 && !group.contains(&index)
    };
    // A broker may have become a voter and crashed before it learnt of that.
    let hears_most_voters = |index: &usize| {
        let voters = &brokers[*index].voters;
        voters.iter().filter(|voter| group.contains(voter)).count() * 2 > voters.len()
    };
    let is_enough = group.iter().all(hears_most_voters) && all.clone().all(sees_all_or_none) && network.is_steady();
    if is_enough { group } else { BTreeSet::new() }
}
