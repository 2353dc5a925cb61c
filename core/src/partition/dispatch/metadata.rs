//! Metadata images: which logs the shard opens, leads, follows, reconfigures and removes.
//!
//! A failover arrives as an image with a new leader and a new leader epoch:
//! 1. The elected replica keeps its whole log (`become_leader`). Its high watermark stays where it was until every
//!    other ISR member has fetched in the new epoch.
//! 2. The others fetch from it (`keep_following`). An old leader that still runs fails its parked batches first
//!    (`become_follower`). No log is truncated yet, and followers send no OffsetForLeaderEpoch.
//! 3. Each fetch names the epoch of the follower's last record. If the logs diverge, the leader responds with a
//!    diverging epoch instead of records (`Replica::position` in `requests::fetch`).
//! 4. The follower finds the offset ([`Follower::divergence`]), truncates (`durability::truncations`), and repeats
//!    step 3.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use highwater_wire::ErrorCode;

use crate::disk::{LogPath, is_resource_exhausted};
use crate::event::Event;
use crate::ids::PartitionId;
use crate::log::{LogStart, OpenLogError};
use crate::metadata::{Image, Topic};
use crate::outbox::{Halt, Outbox};
use crate::partition::follower::Follower;
use crate::partition::leader::Leader;
use crate::partition::replica::{PartitionState, Replica};
use crate::partition::{Assignment, Hooks, Partitions, Readiness, directory, halt_of};
use crate::planted::{self, Bug};
use crate::time::Now;

impl Partitions {
    /// Applies an image to the partitions that have changed. The first call recovers every log of the shard.
    ///
    /// # Errors
    /// A master key is missing, or the directories on the disk do not fit the first image.
    pub(crate) fn adopt(
        &mut self,
        now: Now,
        image: &Arc<Image>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        let mut changed = match &self.image {
            Some(before) => image.partitions_changed_since(before),
            None => image.topics().flat_map(Topic::partition_ids).collect(),
        };
        if let Some(halt) = missing_master_key(image, &changed).filter(|_| self.config.is_broker) {
            return Err(halt);
        }

        let peers = image.brokers().map(|broker| broker.id).filter(|id| *id != self.config.broker);
        self.replicas.full_peers = peers.filter(|id| image.is_disk_full(*id)).collect();
        let before = self.image.replace(Arc::clone(image));

        // Logs that could not be opened are retried with every image.
        changed.extend(self.replicas.unopened.keys());
        let assigned = Assignment::of(image, &changed, &self.config);
        hooks.handle_image(now, image, &changed, &assigned);
        self.remove_unassigned(now, image, &changed, &assigned, hooks, out);

        // Only the first image shows which directories belong to partitions that left while the broker was down.
        if self.readiness == Readiness::Waiting {
            self.durability.reconcile_directories(&assigned, &self.config, &mut self.replicas, out)?;
        }

        let hosted: Vec<_> = assigned.keys().copied().collect();
        self.apply_assignments(now, assigned, hooks, out);

        // The shard becomes ready when a sync completes, so it needs one even if it has no logs.
        if self.readiness == Readiness::Waiting {
            self.readiness = Readiness::Recovered;
            self.replicas.syncs.mark_directory(LogPath::root().join(directory::PARTITIONS));
        }
        if self.readiness == Readiness::Ready {
            self.replication.isr_changes_mut().report_logs(hosted.into_iter(), image);
        }

        self.replication.adopt_rates(image, &changed, &self.replicas, &mut self.requests.watches);
        self.cleaning.adopt(image.cleaner(self.config.shards), now.mono);

        // A broker that is fenced or has restarted affects the ISRs of partitions that have not changed themselves.
        let reviewed = match before.is_none_or(|before| image.have_brokers_changed_since(&before)) {
            true => self.replicas.replicated(),
            false => changed.into_iter().filter(|id| self.replicas.is_replicated(*id)).collect(),
        };
        self.review_followers(now, &reviewed, image, hooks, out);
        Ok(())
    }

    /// Removes the replicas of the `changed` partitions that are no longer `assigned` to this shard.
    fn remove_unassigned(
        &mut self,
        now: Now,
        image: &Image,
        changed: &BTreeSet<PartitionId>,
        assigned: &BTreeMap<PartitionId, Assignment>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let stays = |id: &PartitionId| image.partition(*id).is_some() && planted::is(Bug::MovedReplicaKept);
        for &id in changed.iter().filter(|id| !assigned.contains_key(id) && !stays(id)) {
            if self.replicas.get_mut(id).is_some() || self.durability.truncations().is_removing(id) {
                hooks.handle_leadership_lost(now, id, self, out);
                self.remove(id, hooks, out);
            }
            if image.topic_by_id(id.topic).is_none() {
                self.traffic.remove(&id);
            }
        }
        self.replicas.unopened.retain(|id, _| assigned.contains_key(id));
    }

    /// Updates the open replicas among `assigned`, and opens the others.
    fn apply_assignments(
        &mut self,
        now: Now,
        assigned: BTreeMap<PartitionId, Assignment>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        #[cfg(planted)]
        let assigned = crate::partition::planted::maybe_hashed(assigned);
        for (id, assignment) in assigned {
            if self.durability.truncations().is_removing(id) {
                // The new log is created when the removal of the old one has finished.
                self.durability.truncations_mut().reassign(id, Some(assignment));
            } else if self.replicas.leaders.contains_key(&id) || self.replicas.followers.contains_key(&id) {
                self.reassign(now, id, assignment, hooks, out);
            } else {
                self.open_partition(now, id, assignment, hooks, out);
            }
        }
    }

    /// Retries the logs that could not be opened for lack of space, and hands over those that still cannot.
    pub(in crate::partition) fn retry_unopened(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        for (id, assignment) in std::mem::take(&mut self.replicas.unopened) {
            self.open_partition(now, id, assignment, hooks, out);
        }
        for &id in self.replicas.unopened.keys() {
            self.replication.isr_changes_mut().mark_due(id);
        }
    }

    fn reassign(&mut self, now: Now, id: PartitionId, assignment: Assignment, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let Assignment { state, log, keys } = assignment;
        self.replicas.reconfigure(id, log, keys);

        let is_led = self.replicas.leaders.contains_key(&id);
        let leads = state.leader == Some(self.config.broker);
        if *self.replicas.state_of(id) == state {
            return;
        }

        // A reassignment starts a new epoch with the same leader. After a larger step, another may have led in between.
        let epoch_step = state.leader_epoch.0 - self.replicas.state_of(id).leader_epoch.0;
        if !leads || epoch_step > 1 || epoch_step == 1 && planted::is(Bug::ShareEpochEndsLocks) {
            hooks.handle_leadership_lost(now, id, self, out);
        }

        match (is_led, leads) {
            (true, true) => self.keep_leading(now, id, state, hooks, out),
            (true, false) => self.become_follower(id, state, hooks, out),
            (false, true) => self.become_leader(now, id, state, hooks, out),
            (false, false) => self.keep_following(id, state, out),
        }
    }

    fn keep_leading(
        &mut self,
        now: Now,
        id: PartitionId,
        state: PartitionState,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let leader = self.replicas.leaders.get_mut(&id).expect("checked by the caller");
        let new_epoch = leader.state().leader_epoch != state.leader_epoch;
        let has_shrunk = !leader.state().isr.is_subset(&state.isr);
        if leader.state().isr != state.isr {
            self.replicas.isr_shrinks += u64::from(has_shrunk);
            self.replicas.isr_expands += u64::from(!state.isr.is_subset(&leader.state().isr));

            let topic = state.topic.to_string();
            let isr = state.isr.iter().copied().collect();
            out.events.push(Event::IsrChanged { partition: id, topic, isr });
        }

        let rejected = leader.adopt(state, now.mono);
        self.requests.watches.mark_changed(&leader.replica.watchers);
        self.requests.produces.reject(rejected, ErrorCode::NotLeaderOrFollower, out);
        if new_epoch {
            self.begin_epoch(now, id, hooks, out);
        }

        // The high watermark may have waited only for a member that has now left the ISR.
        if !(has_shrunk && planted::is(Bug::HighWatermarkStuckAfterShrink)) {
            self.replicas.syncs.mark_dirty(id);
            self.advance_leader(now, id, hooks, out);
        }
    }

    /// Turns a leader into a follower, keeping its log.
    fn become_follower(&mut self, id: PartitionId, state: PartitionState, hooks: &mut dyn Hooks, out: &mut Outbox) {
        hooks.handle_epoch_ended(id, self, out);

        // The next leader may lack the parked batches, so their producers must retry there.
        let mut leader = self.replicas.leaders.remove(&id).expect("checked by the caller");
        let parked = leader.take_parked();
        match !parked.is_empty() && planted::is(Bug::ParkedAcrossEpochs) {
            true => self.requests.produces.release(parked, out),
            false => self.requests.produces.reject(parked, ErrorCode::NotLeaderOrFollower, out),
        }

        let mut replica = leader.into_replica();
        self.requests.watches.mark_changed(&replica.watchers);
        if !planted::is(Bug::EpochNotEnded) {
            replica.log.end_epoch();
        }
        replica.state = state;
        self.begin_following(id, replica, out);
    }

    /// Turns a follower into the leader, keeping its log.
    pub(super) fn become_leader(
        &mut self,
        now: Now,
        id: PartitionId,
        state: PartitionState,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        // A leader never truncates: from now on the other replicas must match its log.
        self.durability.truncations_mut().cancel(id);

        let mut replica = self.replicas.followers.remove(&id).expect("checked by the caller").into_replica();
        self.requests.watches.mark_changed(&replica.watchers);
        // A failed leader cannot count its own departure from the ISR.
        self.replicas.isr_shrinks += u64::from(!replica.state.isr.is_subset(&state.isr));
        replica.state = state;
        self.begin_leading(now, id, replica, hooks, out);

        // A tiered replica does not lead yet if its log must first restart at the bucket's end.
        if self.replicas.leaders.contains_key(&id) {
            self.advance_leader(now, id, hooks, out);
        }
    }

    fn keep_following(&mut self, id: PartitionId, state: PartitionState, out: &mut Outbox) {
        let follower = self.replicas.followers.get_mut(&id).expect("checked by the caller");
        let known = &follower.replica.state;
        let is_same = (known.leader, known.leader_epoch) == (state.leader, state.leader_epoch);
        if known.counting != state.counting {
            // Data that is only in the page cache may now need an fsync to count.
            self.replicas.syncs.mark_dirty(id);
        }
        follower.adopt(state);
        if is_same {
            return;
        }

        // A pending truncation is from the previous leader epoch. The next fetch finds any divergence again.
        self.requests.watches.mark_changed(&follower.replica.watchers);
        self.durability.truncations_mut().cancel(id);
        self.follow_leader(id, out);
    }

    fn begin_leading(
        &mut self,
        now: Now,
        id: PartitionId,
        mut replica: Replica,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        self.replication.fetchers_mut().remove(id);

        // A tiered log that does not continue the bucket must restart at the bucket's end. The replica remains a
        // follower until the producers' state for that offset has been read.
        if let Some(pointer) = replica.required_restart() {
            if let Some(start) = self.restarts.start(now.mono, pointer, &mut self.replicas.cache) {
                self.replace_log(id, replica, start, out);
            } else {
                self.replicas.followers.insert(id, Follower::new(replica));
            }
            return;
        }
        replica.commit_to_pointer(&self.replicas.disk);

        let leader = Leader::new(replica, self.config.broker, self.config.replica_lag_max, now.mono);
        self.replicas.leaders.insert(id, leader);
        if self.replicas.is_replicated(id) {
            self.replication.isr_changes_mut().schedule_lag_check(now.mono);
        }

        self.replicas.syncs.mark_dirty(id);
        self.begin_epoch(now, id, hooks, out);
    }

    fn begin_following(&mut self, id: PartitionId, replica: Replica, out: &mut Outbox) {
        self.replicas.followers.insert(id, Follower::new(replica));
        self.replicas.syncs.mark_dirty(id);
        self.follow_leader(id, out);
    }

    /// Fetches from the leader, if there is one.
    fn follow_leader(&mut self, id: PartitionId, out: &mut Outbox) {
        let PartitionState { leader, leader_epoch, ref topic, .. } = self.replicas.followers[&id].replica.state;
        out.events.push(Event::BecameFollower { partition: id, topic: topic.to_string(), leader, leader_epoch });
        match leader {
            Some(leader) => self.replication.fetchers_mut().assign(id, leader, leader_epoch),
            None => self.replication.fetchers_mut().remove(id),
        }
    }

    pub(super) fn open_partition(
        &mut self,
        now: Now,
        id: PartitionId,
        assignment: Assignment,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        self.open_partition_at(now, id, assignment, &LogStart::default(), hooks, out);
    }

    /// Opens a log, or creates one that starts at `at`, and begins to lead or follow.
    pub(super) fn open_partition_at(
        &mut self,
        now: Now,
        id: PartitionId,
        assignment: Assignment,
        at: &LogStart,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let is_starting = matches!(self.readiness, Readiness::Waiting | Readiness::Recovered);
        if is_starting && self.durability.portions_mut().maybe_defer(id) {
            self.replicas.unopened.insert(id, assignment);
            return;
        }

        match self.durability.open_log(now, id, &assignment, at, &mut self.replicas, out) {
            // The log was lost, or was removed without its recovery point being reset.
            Ok(None) => self.durability.truncations_mut().begin_removal(
                id,
                Some(assignment),
                Vec::new(),
                &mut self.replicas.syncs,
            ),
            Ok(Some(mut log)) => {
                self.replicas.set_keys(&mut log, assignment.keys);
                // The partition may still be listed for a retry.
                self.replicas.unopened.remove(&id);
                self.replicas.syncs.mark_directory(LogPath::root().join(directory::PARTITIONS));

                let leads = assignment.state.leader == Some(self.config.broker);
                let replica = Replica::new(log, assignment.state);
                self.replicas.syncs.mark_dirty(id);
                if leads {
                    self.begin_leading(now, id, replica, hooks, out);
                } else {
                    self.begin_following(id, replica, out);
                }
            }
            Err(OpenLogError::Io { error, .. })
                if is_starting
                    && error.kind() == io::ErrorKind::QuotaExceeded
                    && self.durability.portions_mut().cut_short() =>
            {
                // File descriptors have run out. The portion now counts as full, so this call defers the log.
                self.open_partition_at(now, id, assignment, at, hooks, out);
            }
            Err(OpenLogError::Io { error, .. }) if is_resource_exhausted(&error) => {
                self.replicas.unopened.insert(id, assignment);
                self.replicas.report_shortage(id, &error, out);
            }
            Err(OpenLogError::Io { dir, error }) => out.halt(halt_of("cannot open the log in", dir.as_str(), error)),
            Err(damaged @ OpenLogError::Damaged { .. }) => out.halt(Halt::Damaged(damaged.to_string())),
        }
    }

    fn begin_epoch(&mut self, now: Now, id: PartitionId, hooks: &mut dyn Hooks, out: &mut Outbox) {
        let leader = self.replicas.leaders.get_mut(&id).expect("it has just been opened or adopted");
        let PartitionState { leader_epoch, ref topic, .. } = *leader.state();
        out.events.push(Event::BecameLeader { partition: id, topic: topic.to_string(), leader_epoch });
        if let Err(damaged) = leader.replica.log.begin_epoch(leader_epoch) {
            out.halt(Halt::Damaged(damaged.to_string()));
        }
        if self.requests.appender.may_have_rejected_before(now.mono, leader_epoch) {
            leader.replica.log.doubt_first_batches(now.mono);
        }
        if out.halt.is_none() {
            hooks.handle_epoch_ended(id, self, out);
            hooks.handle_epoch_begun(now, id, self, out);
        }
    }

    /// Removes the replica of a partition that was deleted or reassigned to other brokers.
    fn remove(&mut self, id: PartitionId, hooks: &mut dyn Hooks, out: &mut Outbox) {
        hooks.handle_epoch_ended(id, self, out);
        self.replication.fetchers_mut().remove(id);
        if self.durability.truncations().is_removing(id) {
            return self.durability.truncations_mut().reassign(id, None);
        }

        let replica = match (self.replicas.leaders.remove(&id), self.replicas.followers.remove(&id)) {
            (Some(mut leader), _) => {
                self.requests.produces.reject(leader.take_parked(), ErrorCode::NotLeaderOrFollower, out);
                leader.into_replica()
            }
            (None, Some(follower)) => follower.into_replica(),
            (None, None) => unreachable!("the caller has found it"),
        };
        self.requests.watches.mark_changed(&replica.watchers);
        out.events.push(Event::ReplicaLeft { partition: id, topic: replica.state.topic.to_string() });

        #[cfg(planted)]
        if self.keeps_for_namesake(id, out) {
            return replica.log.into_inner().close(&mut self.replicas.disk);
        }
        self.remove_log(id, replica.log.into_inner(), out);

        let is_reassigned = || self.image.as_ref().is_some_and(|image| image.partition(id).is_some());
        if is_reassigned() && planted::is(Bug::PointOutlivesLog) {
            self.durability.abandon_removal(id);
        }
    }

    /// Reviews the ISRs of partitions led here against their new state, or the brokers' new registrations.
    fn review_followers(
        &mut self,
        now: Now,
        replicated: &[PartitionId],
        image: &Image,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        for &id in replicated {
            self.replication.isr_changes_mut().review(now.mono, id, image, &mut self.replicas);
            // The high watermark no longer waits for a follower that has stopped joining.
            if !planted::is(Bug::HighWatermarkStuckAfterShrink) {
                self.advance_leader(now, id, hooks, out);
            }
        }
        if !replicated.is_empty() {
            self.replication.isr_changes_mut().schedule_lag_check(now.mono);
        }
    }
}

/// The halt for an image with a master key that this broker lacks. A broker must be able to host any topic.
fn missing_master_key(image: &Image, changed: &BTreeSet<PartitionId>) -> Option<Halt> {
    let mut topics = changed.iter().filter_map(|id| image.topic_by_id(id.topic));
    let (topic, key) = topics.find_map(|topic| Some((topic, topic.keys.as_ref()?.missing_master_key()?)))?;
    Some(Halt::Refused(format!(
        "topic {} is encrypted under the master key {key}, which this node does not have; configure the master keys \
         that the cluster's nodes were last started with in encryption.master.keys, encryption.master.keys.file or \
         encryption.master.keys.command",
        topic.name
    )))
}
