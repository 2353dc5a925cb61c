//! The state of [tiered storage](crate::remote) in an image.

use std::sync::Arc;

use highwater_base::ids::{Offset, PartitionId};

use super::journal::Touched;
use super::{Image, Map, Topic};
use crate::record::Record;
use crate::remote::{Bucket, LogId, RemoteLog, RetiredLog};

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

    /// The records of a snapshot, which follow those of all topics.
    pub(super) fn remote_records(&self) -> impl Iterator<Item = Record> {
        let bucket = (self.bucket != Bucket::default()).then_some(Record::Bucket(self.bucket));
        let logs = self.topics().flat_map(|topic| topic.remote_logs.values());
        let retired = self.retired_logs().map(|(id, since)| RetiredLog { id, since: Some(since.0) });
        bucket
            .into_iter()
            .chain(logs.map(|log| Record::RemoteLog(RemoteLog::clone(log))))
            .chain(retired.map(Record::RetiredLog))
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

    /// Retires the logs of a topic that is deleted, or is no longer tiered.
    pub(super) fn retire_logs(&mut self, topic: &mut Topic) {
        for log in std::mem::replace(&mut topic.remote_logs, Map::new_sync()).values() {
            self.retired_logs.insert_mut(log.id, self.offset);
        }
    }
}
