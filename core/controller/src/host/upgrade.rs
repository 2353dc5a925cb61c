//! Raises the cluster's capability level once all nodes have that of this version.
//!
//! Every node is a member of the quorum, and names its level in each response to the leader. Registrations would not
//! do: a node that is only a controller has none, and a controller of version 0.1.6 records at most its own level.
//!
//! Invariant: only reports of the leader's own term count, so a node that has been down since then holds the upgrade up.

use std::collections::BTreeSet;

use highwater_base::ids::{BrokerId, RaftId};
use highwater_base::time::Now;
use highwater_metadata::features::{CapabilityLevel, is_upgrade_complete};
use highwater_storage::Halt;
use highwater_storage::disk::Disk;

use super::QuorumHost;
use crate::decide::Request;

impl QuorumHost {
    /// Records the capability level in a member's response.
    pub fn note_level(&mut self, member: RaftId, level: CapabilityLevel) {
        self.reported_levels.insert(member, level);
    }

    /// Raises the cluster's level, if this is the active controller and the upgrade waits for no node.
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn maybe_complete_upgrade(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        if !self.is_active_controller() || is_upgrade_complete(self.machine.image()) {
            return Ok(());
        }

        // A pending change may add a member whose level is unknown.
        if self.quorum.is_changing_members() || !self.awaited_nodes().is_empty() {
            return Ok(());
        }
        self.handle(disk, now, Request::CompleteUpgrade)
    }

    /// On the leader: the members and registered brokers for which the upgrade waits.
    pub(super) fn awaited_nodes(&self) -> BTreeSet<BrokerId> {
        let image = self.machine.image();
        if is_upgrade_complete(image) {
            return BTreeSet::new();
        }

        let members = self.quorum.members();
        let has_level = |id| id == self.quorum.id() || self.reported_levels.get(&id) >= Some(&CapabilityLevel::OWN);
        let behind = members.iter().filter(|member| !has_level(member.id())).map(|member| member.broker());

        // After the recovery of a quorum, brokers are registered that have not joined again.
        let outside = image.brokers().map(|broker| broker.id).filter(|id| members.of_broker(*id).next().is_none());
        behind.chain(outside).collect()
    }
}
