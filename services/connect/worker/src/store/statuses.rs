//! The status topic, in Java's format.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{from_slice, json};

use super::{Entry, Store};
use crate::Status;
use crate::job::Job;

/// A worker's copy of the topic.
#[derive(Default)]
pub(crate) struct Statuses {
    pub jobs: BTreeMap<Job, Status>,
    /// By connector, the topics that it has used (KIP-558).
    pub topics: BTreeMap<String, BTreeSet<String>>,
}

impl Statuses {
    pub(super) fn apply(&mut self, key: &str, value: Option<&[u8]>) -> serde_json::Result<()> {
        if let Some((topic, connector)) =
            key.strip_prefix("status-topic-").and_then(|rest| rest.split_once(":connector-"))
        {
            let topics = self.topics.entry(connector.to_owned()).or_default();
            if value.is_some() {
                topics.insert(topic.to_owned());
            } else {
                topics.remove(topic);
            }
            if topics.is_empty() {
                self.topics.remove(connector);
            }
            return Ok(());
        }

        let task = key.strip_prefix("status-task-").and_then(Job::split_task).map(|(name, task)| Job::task(name, task));
        let Some(job) = task.or_else(|| key.strip_prefix("status-connector-").map(Job::connector)) else {
            return Ok(());
        };
        match value {
            Some(value) => self.jobs.insert(job, from_slice(value)?),
            None => self.jobs.remove(&job),
        };
        Ok(())
    }
}

impl Entry {
    pub fn status(job: &Job, status: Option<&Status>) -> Self {
        let key = match job.task {
            Some(task) => format!("status-task-{}-{task}", job.connector),
            None => format!("status-connector-{}", job.connector),
        };
        match status {
            Some(status) => Self::json(Store::Statuses, key, status),
            None => Self::tombstone(Store::Statuses, key),
        }
    }

    /// With `used`, the task that has used the topic and when; without, the tombstone.
    pub fn topic(connector: &str, topic: &str, used: Option<(u32, i64)>) -> Self {
        let key = format!("status-topic-{topic}:connector-{connector}");
        let Some((task, wall_ms)) = used else { return Self::tombstone(Store::Statuses, key) };
        let topic = json!({"name": topic, "connector": connector, "task": task, "discoverTimestamp": wall_ms});
        Self::json(Store::Statuses, key, &json!({"topic": topic}))
    }
}
