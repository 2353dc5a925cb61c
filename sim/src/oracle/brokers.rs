//! The brokers' internal state as reported to the oracle, and the queries that faults and clients run on it.

use std::fmt;
use std::sync::Arc;

use highwater_core::Now;
use highwater_core::config::SCHEMAS_TOPIC;
use highwater_core::controller::quorum::Quorum;
use highwater_core::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId};
use highwater_core::metadata::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use highwater_core::partition::{Partitions, Scope};

use super::recreated_topics::topic_of;
use super::{Oracle, Place};
use crate::clock::SimTime;
use crate::faults::Trigger;

impl Oracle {
    /// An incarnation of a broker has published a metadata image.
    pub fn image_shown(&mut self, broker: usize, incarnation: u64, image: &Arc<Image>) {
        self.judge_stability_of_image(image);
        self.judge_replica_spread(image);
        let (offset, before) = match self.images.newest() {
            Some(newest) => (Some(newest.offset()), Some(coordinators(newest))),
            None => (None, None),
        };
        let result = self.images.newest().map_or(Ok(()), |newest| self.decisions.judge(newest, image));
        self.note(result);
        let result = self.images.show(broker, incarnation, image);
        self.note(result);
        self.images.take_turns().into_iter().for_each(|turn| self.count(turn));
        if let Some(newest) = self.images.newest().filter(|newest| Some(newest.offset()) != offset) {
            let lost = self.replicas.left_to_lossy(newest);
            let result = self.replicas.image_changed(newest, &self.unclean);
            self.begin_eras(&lost);
            self.note(result);
            self.count_partitions();
            self.follow_pointers();
        }
        if before != self.images.newest().map(|newest| coordinators(newest)) {
            self.coordinators_died();
        }
        self.note_unclean_elections(image);
        if let Some(newest) = self.images.newest() {
            let allow = newest.topics().filter(|topic| topic.config.unclean_leader_election_enable);
            self.unclean = allow.map(|topic| topic.id).collect();
        }
    }

    /// Starts a new era after an unclean election in a topic that allows one, typically under `flush=page-cache`.
    fn note_unclean_elections(&mut self, image: &Image) {
        for (number, known) in self.topics.iter().enumerate() {
            let Some(topic) = topic_of(image, known) else { continue };
            let allows = topic.config.unclean_leader_election_enable || self.unclean.contains(&topic.id);
            if !known.page_cache && !allows {
                continue;
            }
            for (index, row) in topic.partitions().filter(|(_, row)| row.is_recovering) {
                let place = Place { topic: number, partition: index.0 };
                let partition = self.partitions.entry(place).or_default();
                if partition.unclean_epoch < Some(row.leader_epoch) {
                    partition.begin_era();
                    partition.unclean_epoch = Some(row.leader_epoch);
                    *self.counts.entry("unclean leader elected").or_default() += 1;
                }
            }
        }
    }

    /// Checks the replicas of a shard, which may have changed.
    pub fn replicas_changed(
        &mut self,
        (at, now): (SimTime, Now),
        (broker, incarnation, shard): (usize, u64, ShardId),
        partitions: &Partitions,
    ) {
        self.replicas.note_clock(broker, at, now);
        self.shares.note_clock(at, now);
        self.note_time_for_tiers(at);
        let scope = self.replicas.take_scope(broker, shard);
        if scope == Scope::Changed && !partitions.has_changes() {
            return;
        }

        let newest = self.images.newest();
        let result = self.replicas.look(at, (broker, incarnation), (partitions, scope), newest, &mut self.decisions);
        if result.is_err() {
            // The check has stopped halfway, and a run that only the history checkers judge goes on.
            self.replicas.scopes.widen_all();
        }
        self.note(result);
        self.follow_leaders((broker, incarnation), partitions, scope);
        self.follow_shares(at, (broker, incarnation), partitions, scope);
        self.follow_transactions((broker, incarnation), partitions, scope);
    }

    /// The earliest time that a broker's clock may show.
    pub fn earliest_ms(&self, at: SimTime) -> i64 {
        self.replicas.earliest_ms(at)
    }

    /// Repeats the comparison of all replicas.
    pub fn compare_again(&mut self) {
        self.replicas.compare_again();
    }

    /// Checks a broker's Raft state, which may have changed.
    pub fn quorum_moved(&mut self, broker: usize, incarnation: u64, quorum: &Quorum) {
        let result = self.quorum.look(broker, incarnation, quorum);
        self.note(result);
    }

    /// Takes the triggers that only internal state reveals, each with its broker.
    pub fn take_triggers(&mut self) -> Vec<(Trigger, usize)> {
        std::mem::take(&mut self.replicas.triggers)
    }

    /// A broker has lost its disk.
    pub fn disk_lost(&mut self) {
        self.images.disk_lost();
    }

    /// An operator is about to unregister a broker.
    pub fn forget_asked(&mut self, broker: BrokerId) {
        self.images.forget_asked(broker);
    }

    /// Whether a broker may have been unregistered and have rejoined.
    pub fn may_be_forgotten(&self, broker: usize) -> bool {
        self.images.may_be_forgotten(broker)
    }

    /// Whether every partition of a broker with a minimum ISR above one has another complete replica.
    pub fn can_spare(&self, broker: usize) -> bool {
        self.images.can_spare(broker)
    }

    /// Whether a partition has another complete replica, a minimum ISR above one, and `flush` set to sync.
    pub fn can_spare_replica(&self, broker: usize, partition: PartitionId) -> bool {
        self.images.can_spare_replica(broker, partition)
    }

    /// Whether each partition of a broker either has another complete replica or has no other replica at all.
    pub fn can_doubt(&self, broker: usize, brokers: usize) -> bool {
        self.images.can_doubt(broker, brokers)
    }

    /// Whether a broker is in sync wherever it has a replica, on another disk than the one that it has lost.
    pub fn has_everything(&self, broker: usize, lost: Option<u128>) -> bool {
        self.images.has_everything(broker, lost)
    }

    /// The smallest minimum ISR size of all partitions. A topic about to be recreated counts with its planned value,
    /// since it may land on a broker that has just lost its disk.
    pub fn insync_min(&self) -> usize {
        let Some(image) = self.images.newest() else { return 0 };
        let topics = self.topics.iter().map(|topic| (topic.name.as_str(), topic.insync_min as usize));
        let least = |(name, planned)| match image.topic(name) {
            Some(topic) => topic.partitions().map(|(_, row)| row.isr_min).min(),
            None => Some(planned),
        };
        topics
            .chain([OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].map(|topic| (topic, usize::MAX)))
            .filter_map(least)
            .min()
            .unwrap_or(0)
    }

    /// The epoch in which a broker has registered last.
    pub fn epoch_of(&self, broker: usize) -> Option<i64> {
        self.images.epoch_of(broker)
    }

    /// The directory that a broker has registered last.
    pub fn directory_of(&self, broker: usize) -> Option<u128> {
        self.images.directory_of(broker)
    }

    /// Whether a broker was active in every image from an offset on.
    pub fn was_active_since(&self, broker: usize, offset: Offset) -> bool {
        self.images.was_active_since(broker, offset)
    }

    /// The metadata offset that an incarnation of a broker has published.
    pub fn shown_by(&self, broker: usize, incarnation: u64) -> Option<Offset> {
        self.images.shown_by(broker, incarnation)
    }

    /// The newest image that any broker has shown.
    pub fn newest_image(&self) -> Option<Arc<Image>> {
        self.images.newest().cloned()
    }

    /// The broker that leads a partition, or led it last, as far as that is known.
    pub fn leader(&self, place: Place) -> Option<usize> {
        let image = self.images.newest()?;
        let leader = topic_of(image, &self.topics[place.topic])?.partition(PartitionIndex(place.partition))?.leader?;
        usize::try_from(leader.0 - 1).ok()
    }

    /// The broker that leads `_schemas`, as far as that is known.
    pub fn leader_of_schemas(&self) -> Option<usize> {
        let leader = self.images.newest()?.topic(SCHEMAS_TOPIC)?.partition(PartitionIndex(0))?.leader?;
        usize::try_from(leader.0 - 1).ok()
    }

    /// Whether a partition has a newer leader epoch than this one, whose leader may therefore lack recent records.
    pub fn is_over(&self, place: Place, epoch: i32) -> bool {
        let newest = self.images.newest().and_then(|image| topic_of(image, &self.topics[place.topic]));
        let row = newest.and_then(|topic| topic.partition(PartitionIndex(place.partition)));
        row.is_some_and(|row| row.leader_epoch > LeaderEpoch(epoch))
    }

    /// Whether a broker knows that a leader epoch of a partition is over.
    pub fn is_over_at(&self, broker: usize, place: Place, epoch: i32) -> bool {
        self.partition_id(place).and_then(|id| self.replicas.epoch_at(broker, id)) > Some(LeaderEpoch(epoch))
    }

    /// The committed end offset of a partition.
    pub fn committed_end(&self, name: (&str, i32)) -> i64 {
        self.images
            .newest()
            .and_then(|image| image.partition_named(name))
            .map_or(0, |(id, _)| self.replicas.end_of(id).0)
    }

    /// Describes the replicas that still differ, if any do.
    pub fn differing_replicas(&self) -> Option<impl fmt::Display> {
        self.replicas.differing(self.images.newest()?)
    }

    /// Describes what keeps a cluster of this size from being fully recovered, if anything does.
    pub fn is_lacking(&self, brokers: usize) -> Option<String> {
        self.images.is_lacking(brokers)
    }
}

/// In which epochs groups are coordinated.
fn coordinators(image: &Image) -> Vec<LeaderEpoch> {
    let topic = image.topic(OFFSETS_TOPIC);
    topic.into_iter().flat_map(|topic| topic.partitions()).map(|(_, row)| row.leader_epoch).collect()
}
