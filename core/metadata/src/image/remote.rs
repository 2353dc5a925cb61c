//! The state of [tiered storage](crate::remote) in an image.

use std::sync::Arc;

use highwater_base::ids::{BrokerId, Offset, PartitionId, TopicId};

use super::journal::Touched;
use super::{Image, Map, Topic};
use crate::record::Record;
use crate::remote::{Bucket, LogId, RemoteLog, ReplicationGoal, RetiredLog};

impl Image {
    /// The cluster's use of the bucket.
    pub fn bucket(&self) -> Bucket {
        self.bucket
    }

    /// A tiered partition's pointer, once its leader has asked for one.
    pub fn remote_log(&self, id: PartitionId) -> Option<&Arc<RemoteLog>> {
        self.topic_by_id(id.topic)?.remote_logs.get(&id.index)
    }

    /// The logs whose objects are yet to be deleted, each with the offset at which it was retired.
    pub fn retired_logs(&self) -> impl Iterator<Item = (LogId, Offset)> {
        self.retired_logs.iter().map(|(id, since)| (*id, *since))
    }

    /// Whether a log is one of those.
    pub fn is_retired(&self, id: LogId) -> bool {
        self.retired_logs.contains_key(&id)
    }

    /// The broker that coordinates restore points.
    pub fn point_coordinator(&self) -> Option<BrokerId> {
        self.brokers().map(|broker| broker.id).find(|id| self.is_active(*id))
    }

    /// The replication factor that a restored topic has yet to reach.
    pub fn replication_goal(&self, topic: TopicId) -> Option<usize> {
        self.replication_goals.get(&topic).map(|factor| *factor as usize)
    }

    /// All topics that have such a goal.
    pub fn replication_goals(&self) -> impl Iterator<Item = (&Topic, usize)> {
        self.replication_goals.iter().map(|(id, factor)| (self.known_topic(*id), *factor as usize))
    }

    /// The records of a snapshot, which follow those of all topics.
    pub(super) fn remote_records(&self) -> impl Iterator<Item = Record> {
        let bucket = (self.bucket != Bucket::default()).then_some(Record::Bucket(self.bucket));
        let logs = self.topics().flat_map(|topic| topic.remote_logs.values());
        let retired = self.retired_logs().map(|(id, since)| RetiredLog { id, since: Some(since.0) });
        let goal = |(id, factor): (&TopicId, &u32)| ReplicationGoal { topic_id: (*id).into(), factor: Some(*factor) };
        bucket
            .into_iter()
            .chain(logs.map(|log| Record::RemoteLog(RemoteLog::clone(log))))
            .chain(retired.map(Record::RetiredLog))
            .chain(self.replication_goals.iter().map(goal).map(Record::ReplicationGoal))
    }

    pub(super) fn apply_remote_log(&mut self, log: &RemoteLog) {
        let id = log.id.partition();
        let mut topic = self.known_topic(id.topic).clone();
        topic.remote_logs.insert_mut(id.index, Arc::new(log.clone()));
        self.put_topic(topic, Touched::Partition(id));
    }

    pub(super) fn apply_retired_log(&mut self, retired: &RetiredLog) {
        match retired.since {
            Some(since) => self.retired_logs.insert_mut(retired.id, Offset(since)),
            None => drop(self.retired_logs.remove_mut(&retired.id)),
        }
    }

    pub(super) fn apply_replication_goal(&mut self, goal: &ReplicationGoal) {
        match goal.factor {
            Some(factor) => self.replication_goals.insert_mut(goal.topic_id.into(), factor),
            None => drop(self.replication_goals.remove_mut(&goal.topic_id.into())),
        }
    }

    /// Retires the logs of a topic that is deleted, or is no longer tiered.
    pub(super) fn retire_logs(&mut self, topic: &mut Topic) {
        for log in std::mem::replace(&mut topic.remote_logs, Map::new_sync()).values() {
            self.retired_logs.insert_mut(log.id, self.offset);
        }
    }
}
