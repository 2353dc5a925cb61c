//! How a shard follows the metadata: which logs it opens, leads, follows, reconfigures and removes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::ErrorCode;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::follower::Follower;
use super::leader::Leader;
use super::replica::{PartitionState, Replica};
use super::{Assignment, Partitions, Readiness, directory, halt_of};
use crate::disk::{Disk, LogPath, is_refusal};
use crate::encryption::{PartitionKeys, Sealer};
use crate::event::Event;
use crate::ids::{Offset, PartitionId, ShardId};
use crate::log::{Log, LogConfig, OpenLogError, RecoveryPoints, RecoveryPointsError};
use crate::metadata::{Image, METADATA_PARTITION, Topic};
use crate::outbox::{Halt, Outbox};
use crate::planted::{self, Bug};
use crate::time::Now;

impl Partitions {
    /// Follows the metadata, for the partitions that have changed. The first time, this recovers every log that the shard has on its disk.
    pub fn adopt(&mut self, now: Now, image: &Arc<Image>, out: &mut Outbox) {
        if let Some(halt) = missing_master_key(image).filter(|_| self.config.is_broker) {
            return out.halt(halt);
        }
        self.coordinators.adopt(image);
        let mut changed = match self.image.replace(Arc::clone(image)) {
            Some(before) => image.partitions_changed_since(&before),
            None => image.topics().flat_map(Topic::partition_ids).collect(),
        };
        // What found no room is tried again with every image.
        changed.extend(self.unopened.keys());
        let assigned = Assignment::of(image, &changed, &self.config);
        let stays = |id: &PartitionId| image.partition(*id).is_some() && planted::is(Bug::MovedReplicaKept);
        let is_gone = |id: &PartitionId| changed.contains(id) && !assigned.contains_key(id) && !stays(id);
        let gone = self.hosted().into_iter().filter(is_gone).collect::<Vec<_>>();
        gone.into_iter().for_each(|id| self.remove(id, out));
        self.traffic.retain(|topic, _| image.topic_by_id(*topic).is_some());
        self.unopened.retain(|id, _| assigned.contains_key(id));
        if self.readiness == Readiness::Waiting
            && let Err(halt) = self.tidy_directories(&assigned, out)
        {
            return out.halt(halt);
        }
        #[cfg(planted)]
        let assigned = super::planted::maybe_hashed(assigned);
        for (id, assignment) in assigned {
            if self.cuts.is_clearing(id) {
                self.cuts.reassign(id, Some(assignment));
            } else if self.replicas.leaders.contains_key(&id) || self.replicas.followers.contains_key(&id) {
                self.reassign(now, id, assignment, out);
            } else {
                self.open_partition(now, id, assignment, out);
            }
        }
        if self.readiness == Readiness::Waiting {
            self.readiness = Readiness::Recovered;
            self.replicas.lane.mark_directory(LogPath::root().join(directory::PARTITIONS));
        }
        self.adopt_rates(image);
        self.cleaner.adopt(image.cleaner(self.config.shards), now.mono);
        self.review_followers(now, out);
        self.answer_deletions(now, out);
        self.answer_changed_watches(now, out);
    }

    /// Tries again to open what found no room.
    pub(super) fn retry_unopened(&mut self, now: Now, out: &mut Outbox) {
        for (id, assignment) in std::mem::take(&mut self.unopened) {
            self.open_partition(now, id, assignment, out);
        }
    }

    fn reassign(&mut self, now: Now, id: PartitionId, assignment: Assignment, out: &mut Outbox) {
        let Assignment { state, log, keys } = assignment;
        self.reconfigure(id, log, keys);
        let is_led = self.replicas.leaders.contains_key(&id);
        let leads = state.leader == Some(self.config.broker);
        if *self.state_of(id) == state {
            return;
        }
        match (is_led, leads) {
            (true, true) => self.keep_leading(now, id, state, out),
            (true, false) => self.step_down(id, state, out),
            (false, true) => self.take_lead(now, id, state, out),
            (false, false) => self.keep_following(id, state, out),
        }
    }

    fn reconfigure(&mut self, id: PartitionId, config: LogConfig, keys: Option<PartitionKeys>) {
        let replica = self.replicas.get_mut(id).expect("the caller looked");
        give_keys(&mut replica.log, keys, &mut self.serials);
        if *replica.log.config() != config {
            replica.log.set_config(config);
            self.replicas.lane.mark_dirty(id);
        }
    }

    fn state_of(&self, id: PartitionId) -> &PartitionState {
        let led = self.replicas.leaders.get(&id).map(Leader::state);
        led.unwrap_or_else(|| &self.replicas.followers[&id].replica.state)
    }

    fn keep_leading(&mut self, now: Now, id: PartitionId, state: PartitionState, out: &mut Outbox) {
        let leader = self.replicas.leaders.get_mut(&id).expect("the caller looked");
        let new_epoch = leader.state().leader_epoch != state.leader_epoch;
        let has_shrunk = !leader.state().isr.is_subset(&state.isr);
        if leader.state().isr != state.isr {
            let (topic, isr) = (state.topic.to_string(), state.isr.iter().copied().collect());
            out.events.push(Event::IsrChanged { partition: id, topic, isr });
        }
        let refused = leader.adopt(state, now.mono);
        self.watches.mark_changed(&leader.replica.watchers);
        self.produces.refuse(refused, ErrorCode::NotLeaderOrFollower, out);
        if new_epoch {
            self.begin_epoch(now, id, out);
        }
        if !(has_shrunk && planted::is(Bug::HighWatermarkStuckAfterShrink)) {
            self.replicas.lane.mark_dirty(id);
            self.note_progress(now, id, out);
        }
    }

    /// Goes on as a follower with the log that it has.
    fn step_down(&mut self, id: PartitionId, state: PartitionState, out: &mut Outbox) {
        self.end_coordinator(id, out);
        let mut leader = self.replicas.leaders.remove(&id).expect("the caller looked");
        let parked = leader.take_parked();
        match !parked.is_empty() && planted::is(Bug::ParkedAcrossEpochs) {
            true => self.produces.release(parked, out),
            false => self.produces.refuse(parked, ErrorCode::NotLeaderOrFollower, out),
        }
        let mut replica = leader.into_replica();
        self.watches.mark_changed(&replica.watchers);
        if !planted::is(Bug::EpochNotEnded) {
            replica.log.end_epoch();
        }
        replica.state = state;
        self.begin_following(id, replica, out);
    }

    /// Goes on as the leader with the log that it has.
    fn take_lead(&mut self, now: Now, id: PartitionId, state: PartitionState, out: &mut Outbox) {
        self.cuts.call_off(id);
        let mut replica = self.replicas.followers.remove(&id).expect("the caller looked").into_replica();
        self.watches.mark_changed(&replica.watchers);
        replica.state = state;
        self.begin_leading(now, id, replica, out);
        self.note_progress(now, id, out);
    }

    fn keep_following(&mut self, id: PartitionId, state: PartitionState, out: &mut Outbox) {
        let follower = self.replicas.followers.get_mut(&id).expect("the caller looked");
        let known = &follower.replica.state;
        let is_same = (known.leader, known.leader_epoch) == (state.leader, state.leader_epoch);
        if known.counting != state.counting {
            // What was only written so far may have to be synced to count.
            self.replicas.lane.mark_dirty(id);
        }
        follower.adopt(state);
        if is_same {
            return;
        }
        self.watches.mark_changed(&follower.replica.watchers);
        self.cuts.call_off(id);
        self.follow_leader(id, out);
    }

    fn begin_leading(&mut self, now: Now, id: PartitionId, replica: Replica, out: &mut Outbox) {
        self.fetchers.remove(id);
        let leader = Leader::new(replica, self.config.broker, self.config.replica_lag_max, now.mono);
        self.replicas.leaders.insert(id, leader);
        self.replicas.lane.mark_dirty(id);
        self.begin_epoch(now, id, out);
    }

    fn begin_following(&mut self, id: PartitionId, replica: Replica, out: &mut Outbox) {
        self.replicas.followers.insert(id, Follower::new(replica));
        self.replicas.lane.mark_dirty(id);
        self.follow_leader(id, out);
    }

    /// Fetches from the leader, if there is one.
    fn follow_leader(&mut self, id: PartitionId, out: &mut Outbox) {
        let PartitionState { leader, leader_epoch, ref topic, .. } = self.replicas.followers[&id].replica.state;
        out.events.push(Event::BecameFollower { partition: id, topic: topic.to_string(), leader, leader_epoch });
        match leader {
            Some(leader) => self.fetchers.assign(id, leader, leader_epoch),
            None => self.fetchers.remove(id),
        }
    }

    fn open_partition(&mut self, now: Now, id: PartitionId, assignment: Assignment, out: &mut Outbox) {
        self.open_partition_at(now, id, assignment, Offset(0), out);
    }

    /// Opens a log, or makes one that starts at `at`, and leads or follows.
    pub(super) fn open_partition_at(
        &mut self,
        now: Now,
        id: PartitionId,
        assignment: Assignment,
        at: Offset,
        out: &mut Outbox,
    ) {
        match self.open_log(now, id, &assignment, at, out) {
            // Its log was lost, or left this broker when nobody wrote that down.
            Ok(None) => self.clear(id, Some(assignment), Vec::new()),
            Ok(Some(mut log)) => {
                give_keys(&mut log, assignment.keys, &mut self.serials);
                // A later image may have opened what still waits to be tried again.
                self.unopened.remove(&id);
                self.replicas.lane.mark_directory(LogPath::root().join(directory::PARTITIONS));
                let leads = assignment.state.leader == Some(self.config.broker);
                let replica = Replica::new(log, assignment.state);
                if leads {
                    self.begin_leading(now, id, replica, out);
                } else {
                    self.begin_following(id, replica, out);
                }
            }
            Err(OpenLogError::Io { error, .. }) if is_refusal(&error) => {
                self.unopened.insert(id, assignment);
                self.replicas.note_disk_full(id, &error, out);
            }
            Err(OpenLogError::Io { dir, error }) => out.halt(halt_of("cannot open the log in", dir.as_str(), error)),
            Err(damaged @ OpenLogError::Damaged { .. }) => out.halt(Halt::Damaged(damaged.to_string())),
        }
    }

    /// Opens a log, or makes one; none if none is there, although it is claimed to hold something.
    fn open_log(
        &mut self,
        now: Now,
        id: PartitionId,
        assignment: &Assignment,
        at: Offset,
        out: &mut Outbox,
    ) -> Result<Option<Log>, OpenLogError> {
        let topic = &assignment.state.topic;
        let path = directory::path_of(topic, id);
        #[cfg(planted)]
        self.maybe_inherit(&path);
        let recovery_point = self.recovery_points.get(id).unwrap_or(Offset(0));
        let io = |error| OpenLogError::Io { dir: path.clone(), error };
        if !self.replicas.exists(&path).map_err(io)? {
            if recovery_point > Offset(0) {
                return Ok(None);
            }
            let config = assignment.log.clone();
            return self
                .replicas
                .disk
                .growing(|disk| Log::create_at(disk, path.clone(), config, at))
                .map(Some)
                .map_err(io);
        }
        let (log, recovery) =
            Log::open(&mut self.replicas.disk, path.clone(), assignment.log.clone(), recovery_point, now)?;
        out.events.push(Event::LogRecovered {
            partition: id,
            topic: topic.to_string(),
            bytes_read: recovery.bytes_read,
            bytes_truncated: recovery.bytes_truncated,
            log_end_offset: log.end_offset(),
        });
        Ok(Some(log))
    }

    fn begin_epoch(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let leader = self.replicas.leaders.get_mut(&id).expect("it has just been opened or adopted");
        let PartitionState { leader_epoch, ref topic, .. } = *leader.state();
        out.events.push(Event::BecameLeader { partition: id, topic: topic.to_string(), leader_epoch });
        if let Err(damaged) = leader.replica.log.begin_epoch(leader_epoch) {
            out.halt(Halt::Damaged(damaged.to_string()));
        }
        if out.halt.is_none() {
            self.begin_coordinator(now, id, out);
        }
    }

    /// Gives up the copy of a partition whose topic was deleted, or that has its replicas elsewhere now.
    fn remove(&mut self, id: PartitionId, out: &mut Outbox) {
        self.end_coordinator(id, out);
        self.fetchers.remove(id);
        if self.cuts.is_clearing(id) {
            return self.cuts.reassign(id, None);
        }
        let replica = match (self.replicas.leaders.remove(&id), self.replicas.followers.remove(&id)) {
            (Some(mut leader), _) => {
                self.produces.refuse(leader.take_parked(), ErrorCode::NotLeaderOrFollower, out);
                leader.into_replica()
            }
            (None, Some(follower)) => follower.into_replica(),
            (None, None) => unreachable!("the caller has found it"),
        };
        self.watches.mark_changed(&replica.watchers);
        out.events.push(Event::ReplicaLeft { partition: id, topic: replica.state.topic.to_string() });
        #[cfg(planted)]
        if self.keeps_for_namesake(id, out) {
            return replica.log.close(&mut self.replicas.disk);
        }
        self.put_aside(id, replica.log, out);
        let has_moved = || self.image.as_ref().is_some_and(|image| image.partition(id).is_some());
        if has_moved() && planted::is(Bug::PointOutlivesLog) {
            self.cuts.forget_clearing(id);
            self.recovery_points.forget(id);
        }
    }

    /// Looks at what the metadata says of other brokers: who counts, who may join an ISR, who must leave it.
    fn review_followers(&mut self, now: Now, out: &mut Outbox) {
        let Some(image) = self.image.clone() else { return };
        let replicated = self.replicated();
        for &id in &replicated {
            let leader = self.replicas.leaders.get_mut(&id).expect("it was found");
            leader.refresh_followers(&image);
            let is_proposed = leader.maybe_drop_from_isr(now.mono, &image)
                || leader.maybe_expand_isr(now.mono, &image)
                || leader.maybe_end_recovery(now.mono, &image)
                || leader.maybe_tell_synced(now.mono, &image);
            if is_proposed {
                self.alterations.mark_due(id);
            }
            // A follower that joins no more is waited for no more.
            if !planted::is(Bug::HighWatermarkStuckAfterShrink) {
                self.note_progress(now, id, out);
            }
        }
        let next = now.mono + self.config.replica_lag_max / 2;
        self.isr_check_due = self.isr_check_due.or(Some(next)).filter(|_| !replicated.is_empty());
    }

    /// Proposes ISRs without members that lag.
    pub(super) fn check_isrs(&mut self, now: Now) {
        self.isr_check_due = Some(now.mono + self.config.replica_lag_max / 2);
        let Some(image) = self.image.clone() else { return };
        for id in self.replicated() {
            let leader = self.replicas.leaders.get_mut(&id).expect("it was found");
            if leader.maybe_shrink_isr(now.mono, &image) || leader.maybe_end_recovery(now.mono, &image) {
                self.alterations.mark_due(id);
            }
        }
    }

    /// The partitions that are led, and whose ISR may have to change: that have other replicas, or are recovering.
    fn replicated(&self) -> Vec<PartitionId> {
        let may_change = |leader: &Leader| leader.state().replicas.len() > 1 || leader.state().is_recovering;
        let replicated = self.replicas.leaders.iter().filter(|(_, leader)| may_change(leader));
        replicated.map(|(&id, _)| id).collect()
    }

    /// Finishes removals that a crash interrupted, or that came while this broker was down, reports directories that nobody
    /// knows, and sees to it that nothing is claimed of logs that are gone for good.
    fn tidy_directories(&mut self, assigned: &BTreeMap<PartitionId, Assignment>, out: &mut Outbox) -> Result<(), Halt> {
        let root = LogPath::root().join(directory::PARTITIONS);
        let entries = self.replicas.disk.list(&root).map_err(|error| halt_of("cannot list", root.as_str(), error))?;
        let (shard, shards) = (self.config.shard, self.config.shards);
        let is_owned = |id: PartitionId| ShardId::owner_of(id, shards) == shard;
        let there: BTreeSet<PartitionId> = entries.iter().filter_map(|entry| directory::parse(&entry.name)).collect();
        // The metadata's log is the controller's, which claims and forgets it by itself.
        let is_here = |id: PartitionId| is_owned(id) || there.contains(&id);
        self.recovery_points.retain(|id| id != METADATA_PARTITION && is_here(id));
        let (mut remains, mut kept) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for entry in entries {
            let Some(id) = directory::parse(&entry.name).filter(|id| is_owned(*id)) else { continue };
            let path = root.join(&entry.name);
            if directory::is_deleted(&entry.name) {
                remains.entry(id).or_default().push(path);
            } else {
                kept.insert(id, path);
            }
        }
        for (id, remains) in remains {
            // What it is claimed to hold may be older than its end: the claim goes first.
            if self.recovery_points.get(id).is_some() && !kept.contains_key(&id) {
                self.clear(id, assigned.get(&id).cloned(), remains);
                continue;
            }
            for path in remains {
                self.replicas
                    .remove_directory(&path)
                    .map_err(|error| halt_of("cannot remove", path.as_str(), error))?;
            }
        }
        for id in self.recovery_points.claimed().collect::<Vec<_>>() {
            let is_gone = !kept.contains_key(&id) && !assigned.contains_key(&id) && !self.cuts.is_clearing(id);
            if is_gone && is_owned(id) {
                self.clear(id, None, Vec::new());
            }
        }
        kept.retain(|id, _| !assigned.contains_key(id));
        self.remove_unassigned(kept, out)
    }

    /// Removes the directories of partitions that have left this broker while it was down. That they have is proven only by
    /// metadata that go on from those by which the partition was here: by this start's registration, and by the same
    /// member's log. Anything else may be all that is left of a topic.
    fn remove_unassigned(&mut self, directories: BTreeMap<PartitionId, LogPath>, out: &mut Outbox) -> Result<(), Halt> {
        if directories.is_empty() {
            return Ok(());
        }
        let since = match RecoveryPoints::member_since(&mut self.replicas.disk) {
            Ok(since) => since.filter(|_| self.config.is_broker),
            Err(RecoveryPointsError::Io(error)) => return Err(halt_of("cannot read", "the recovery points", error)),
            Err(error @ RecoveryPointsError::Damaged(_)) => return Err(Halt::Damaged(error.to_string())),
        };
        for (id, directory) in directories {
            let path = directory.as_str().to_owned();
            let has_left = since.is_some_and(|since| self.recovery_points.is_recorded_since(id, since));
            if has_left && !planted::is(Bug::OldDirectoryKept) {
                self.put_directory_aside(id, &directory, out);
                out.events.push(Event::OldDirectoryRemoved { path });
            } else {
                out.events.push(Event::StrayDirectory { path });
            }
        }
        Ok(())
    }
}

/// Has a log seal with its topic's keys, if it has any.
fn give_keys(log: &mut Log, keys: Option<PartitionKeys>, serials: &mut ChaCha12Rng) {
    if let Some(keys) = keys.filter(|keys| log.keys() != Some(keys)) {
        log.seal_with(Sealer::new(keys, u128::from(serials.next_u64()) << 64 | u128::from(serials.next_u64())));
    }
}

/// Why a broker cannot work by an image: it must be able to take a replica of any topic.
fn missing_master_key(image: &Image) -> Option<Halt> {
    let (topic, key) = image.topics().find_map(|topic| Some((topic, topic.keys.as_ref()?.missing_master_key()?)))?;
    Some(Halt::Refused(format!(
        "topic {} is encrypted under the master key {key}, which this node does not have; give it the keys that the cluster's \
         nodes were last started with, by encryption.master.keys, its .file or its .command",
        topic.name
    )))
}
