//! Tracks each group's current coordinator, whose responses alone count in the group's history.

use std::collections::BTreeMap;

use highwater_core::ids::LeaderEpoch;
use highwater_core::metadata::{OFFSETS_TOPIC, coordinator_partition};

use super::history::Partition;
use super::library::LibraryGroup;
use super::{Generation, GroupHistory, Oracle, Place, Violation};
use crate::clock::SimTime;

impl Oracle {
    /// A group's history.
    pub fn group(&mut self, group: usize) -> &mut GroupHistory {
        &mut self.groups[group]
    }

    /// The group of a name, if it is one of the run's.
    pub fn group_named(&mut self, name: &str) -> Option<&mut GroupHistory> {
        self.groups.iter_mut().find(|group| group.name == name)
    }

    /// How many groups there are.
    pub fn groups_count(&self) -> usize {
        self.groups.len()
    }

    /// The group whose members use the core's own client.
    pub fn library(&mut self) -> &mut LibraryGroup {
        self.library.as_mut().expect("only the library group's members call this")
    }

    /// The broker that coordinates the group of a name, by the newest image.
    pub fn coordinator(&self, group: &str) -> Option<usize> {
        let image = self.images.newest()?;
        let leader = image.partition(coordinator_partition(image, OFFSETS_TOPIC, group)?)?.leader?;
        usize::try_from(leader.0 - 1).ok()
    }

    /// The epoch in which another broker than this one has begun to coordinate a group, if one has.
    pub fn successor(&self, broker: Option<usize>, group: usize) -> Option<LeaderEpoch> {
        let (image, name) = (self.images.newest()?, &self.groups[group].name);
        let (log, other) = (coordinator_partition(image, OFFSETS_TOPIC, name)?, self.coordinator(name)?);
        let epoch = image.partition(log)?.leader_epoch;
        (other != broker? && self.replicas.epoch_at(other, log) == Some(epoch)).then_some(epoch)
    }

    /// Whether a broker coordinates a group. A former coordinator that is partitioned or blocked on its disk responds
    /// from stale state until it learns of its successor, and those responses are ignored.
    pub fn coordinates(&self, broker: Option<usize>, group: usize) -> bool {
        broker.is_some() && broker == self.coordinator(&self.groups[group].name)
    }

    /// Coordinators may have lost their latest decisions.
    pub fn coordinators_died(&mut self) {
        self.groups.iter_mut().for_each(GroupHistory::coordinator_died);
    }

    /// A broker has responded to a join. `known` is the group's generation when the request was sent. A coordinator
    /// that was paused during a failover may respond before it learns of that. The following assignment then never
    /// reaches the log, so no member uses that generation.
    pub fn joined(&mut self, broker: Option<usize>, group: usize, client: usize, number: i32, known: Generation) {
        if self.coordinates(broker, group) {
            let grown = self.groups[group].joined(client, number, known);
            self.note(grown);
        }
    }

    /// A broker has responded to a heartbeat that a member sent at `at`.
    pub fn heartbeat_answered(&mut self, broker: usize, group: usize, member: &str, at: SimTime) {
        if self.coordinates(Some(broker), group) {
            self.groups[group].heard_of(member, at);
        }
        let log = self
            .images
            .newest()
            .and_then(|image| coordinator_partition(image, OFFSETS_TOPIC, &self.groups[group].name));
        let is_deposed = log.is_some_and(|log| self.replicas.has_followed_since(broker, log, at));
        self.require(!is_deposed, "CoordinatorLeads", || {
            format!("broker {} accepted a heartbeat of {member} for a group that it does not coordinate", broker + 1)
        });
    }

    /// A coordinator has removed a member, possibly for a session timeout. Removals by a former coordinator are
    /// ignored.
    pub fn member_removed(&mut self, now: SimTime, broker: usize, group: &str, member: &str, is_silent: bool) {
        let leads = self.coordinator(group) == Some(broker);
        let Some(group) = self.group_named(group).filter(|_| leads) else { return };
        group.member_removed(member);
        let judged = if is_silent { group.silent(member, now) } else { Ok(()) };
        self.note(judged);
    }

    /// Every partition that a group reads.
    pub fn places_of_group(&self, group: usize) -> Vec<Place> {
        let mut places = self.places();
        places.retain(|place| self.groups[group].reads(place.topic));
        places
    }

    /// Whether a group is stable and has committed the end of all its partitions.
    pub fn group_is_settled(&mut self, group: usize) -> bool {
        let ends = self.group_ends(group);
        self.groups[group].is_settled(&ends)
    }

    /// A short description of a group's state and lag.
    pub fn describe_group(&self, group: usize) -> String {
        self.groups[group].describe(&self.group_ends(group))
    }

    fn group_ends(&self, group: usize) -> BTreeMap<Place, i64> {
        self.places_of_group(group).into_iter().map(|place| (place, self.end_at_least(place))).collect()
    }

    /// A partition of which that group has not read everything, if there is such a group.
    pub fn unread_by_library(&self) -> Option<Place> {
        let ends = self.places().into_iter().map(|place| (place, self.end_at_least(place))).collect();
        self.library.as_ref()?.unread(&ends)
    }
}

/// Checks that every group has processed a partition's records. After a loss under `flush=page-cache`, new records may
/// take offsets that a group has already passed.
pub(super) fn judge_groups(
    (groups, library): (&[GroupHistory], Option<&LibraryGroup>),
    place: Place,
    partition: &Partition,
    log_start: i64,
) -> Result<(), Violation> {
    if partition.era > 0 {
        return Ok(());
    }
    let readers: Vec<&GroupHistory> = groups.iter().filter(|group| group.reads(place.topic)).collect();
    let found = (0..).zip(&partition.slots).filter(|(offset, slot)| *offset >= log_start && slot.audited);
    for (offset, slot) in found {
        let is_acked = slot.acked.is_some();
        readers.iter().try_for_each(|group| group.judge(place, offset, is_acked))?;
        library.filter(|_| is_acked).map_or(Ok(()), |library| library.judge(place, offset))?;
    }
    Ok(())
}
