//! The racks of nodes that are only controllers, which do not register as brokers do.
//!
//! Such a node names its rack in every response to the leader of the quorum, which stores it with the member.

use std::collections::BTreeMap;

use crate::config::BrokerConfig;
use crate::controller::quorum::{Member, Quorum};
use crate::ids::RaftId;

/// This node's rack, and the recent reports of others.
pub struct ControllerRacks {
    /// Empty on a broker, and without `broker.rack`.
    own: String,
    reported: BTreeMap<RaftId, String>,
}

impl ControllerRacks {
    pub fn new(config: &BrokerConfig) -> Self {
        let own = config.rack.clone().filter(|_| !config.is_broker).unwrap_or_default();
        Self { own, reported: BTreeMap::new() }
    }

    /// What this node reports: its rack, or that it no longer has the stored one.
    pub fn report(&self, quorum: &Quorum) -> Option<String> {
        let stored = &quorum.members().member(quorum.id())?.rack;
        (!self.own.is_empty() || !stored.is_empty()).then(|| self.own.clone())
    }

    pub fn handle_reports(&mut self, reports: Vec<(RaftId, String)>) {
        self.reported.extend(reports);
    }

    /// A member with its new rack, for the leader to store. The others report theirs again.
    pub fn take_changed(&mut self, quorum: &Quorum) -> Option<Member> {
        let own = (quorum.id(), self.own.clone());
        std::mem::take(&mut self.reported).into_iter().chain([own]).find_map(|(id, rack)| {
            let stored = quorum.members().member(id)?;
            (stored.rack != rack).then(|| Member { rack, ..stored.clone() })
        })
    }
}
