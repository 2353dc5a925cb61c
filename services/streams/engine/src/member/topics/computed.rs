//! Lets the brokers auto-create the outputs that the topology does not name: computed topics and dead letters.
//!
//! The producer itself creates no topic. It would bring a deleted changelog back with the brokers' defaults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_client_machine::{OutgoingRecord, Target};
use highwater_wire::metadata::MetadataRequest;

use super::metadata_request;
use crate::member::Requests;

/// The request is repeated while a topic is in use, since it may get lost, and the topic may be deleted.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::member) struct ComputedTopics {
    /// The client's `allow.auto.create.topics`.
    is_allowed: bool,
    /// The topology's own topics, which are never auto-created.
    declared: BTreeSet<Arc<str>>,
    /// Those with records since the last commit.
    in_use: BTreeSet<Arc<str>>,
    /// Those of the requests since `repeat_at` was set.
    requested: BTreeSet<Arc<str>>,
    repeat_at: Instant,
}

impl ComputedTopics {
    pub fn new(declared: &[Arc<str>], is_allowed: bool) -> Self {
        let declared = declared.iter().cloned().collect();
        Self { is_allowed, declared, in_use: BTreeSet::new(), requested: BTreeSet::new(), repeat_at: Instant(0) }
    }

    /// Notes the topics of records that are sent. Only records for undeclared topics lack a partition.
    pub fn note_sent(&mut self, records: &[OutgoingRecord]) {
        for record in records.iter().filter(|record| record.partition.is_none()) {
            if !self.in_use.contains(&record.topic) && !self.declared.contains(&record.topic) {
                self.in_use.insert(Arc::clone(&record.topic));
            }
        }
    }

    /// Notes that all records so far have reached their topics.
    pub fn note_committed(&mut self) {
        self.in_use.clear();
    }

    /// Its response is ignored: the producer waits for the topic, and reports if it does not appear.
    pub fn maybe_send(&mut self, now: Instant, requests: &mut Requests) {
        if self.repeat_at <= now {
            self.repeat_at = now + REPEAT_INTERVAL;
            self.requested.clear();
        }

        let due: Vec<_> = self.in_use.difference(&self.requested).cloned().collect();
        if self.is_allowed && !due.is_empty() {
            let request = metadata_request(due.iter().map(Arc::as_ref));
            requests.call(Target::Any, MetadataRequest { allow_auto_topic_creation: true, ..request });
            self.requested.extend(due);
        }
    }
}
