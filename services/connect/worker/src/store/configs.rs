//! The configuration topic, in Java's format. A connector's record has the additional field `ownership`, which
//! other readers ignore.
//!
//! Task configurations take effect together, at the `commit-` record that follows them. A later `tasks-fencing-` record
//! says that the producers of all earlier tasks are fenced (KIP-618).
//!
//! Compaction keeps the order of the records that remain, so offsets tell which of two records is the later one. It
//! may remove a connector's first record but keep its target state, so nothing here relies on the connector existing.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::Properties;
use serde::{Deserialize, Serialize};
use serde_json::{from_slice, json};

use super::{Entry, Receipt, Store};
use crate::job::Job;
use crate::keys::TASKS_MAX;
use crate::node::ROOT_LOGGER;
use crate::{Level, Logger, Ownership, State, Target};

/// The `task.class` of the task configurations that Highwater has planned. Those that Java has left are not run.
pub(crate) const TASK_CLASS: &str = "highwater";

/// A worker's copy of the topic.
#[derive(Default)]
pub(crate) struct Configs {
    by_name: BTreeMap<String, Stored>,
    pub loggers: BTreeMap<String, Logger>,
    end: i64,
}

/// All that is stored under one connector's name.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    /// Empty if the connector does not exist.
    pub config: Properties,
    pub ownership: Option<Ownership>,
    /// The offset of the configuration.
    pub version: i64,
    pub target: Target,
    pub tasks: Vec<Properties>,
    /// The offset at which these tasks were committed.
    pub generation: Option<i64>,
    /// How many tasks may have had a producer, and the offset of the record that says so.
    pub fenced: Option<(u32, i64)>,
    /// The last request for a restart, with its offset.
    pub restart: Option<(RestartRequest, i64)>,
    /// The task configurations that wait for their `commit-` record, by task number.
    uncommitted: BTreeMap<u32, Properties>,
}

/// Java's request (KIP-745), with an additional field for a single task.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct RestartRequest {
    pub only_failed: bool,
    pub include_tasks: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<u32>,
}

#[derive(Deserialize)]
struct PropertiesRecord {
    properties: BTreeMap<String, Option<String>>,
}

#[derive(Deserialize)]
struct ConnectorRecord {
    ownership: Option<Ownership>,
}

#[derive(Deserialize)]
struct TargetRecord {
    state: Target,
    #[serde(rename = "state.v2")]
    state_v2: Option<Target>,
}

#[derive(Deserialize)]
struct CountRecord {
    #[serde(alias = "task-count")]
    tasks: u32,
}

#[derive(Deserialize)]
struct LoggerRecord {
    level: Level,
}

impl Configs {
    pub fn connector(&self, name: &str) -> Option<&Stored> {
        self.by_name.get(name).filter(|stored| !stored.config.is_empty())
    }

    pub fn connectors(&self) -> impl Iterator<Item = (&String, &Stored)> {
        self.by_name.iter().filter(|(_, stored)| !stored.config.is_empty())
    }

    pub fn jobs(&self) -> BTreeSet<Job> {
        let mut jobs = BTreeSet::new();
        for (name, stored) in self.connectors() {
            jobs.insert(Job::connector(name));
            for (task, _) in (0..).zip(&stored.tasks) {
                jobs.insert(Job::task(name, task));
            }
        }
        jobs
    }

    pub fn has(&self, job: &Job) -> bool {
        self.connector(&job.connector)
            .is_some_and(|stored| job.task.is_none_or(|task| (task as usize) < stored.tasks.len()))
    }

    /// The offset after the last record that has changed anything.
    pub fn end(&self) -> i64 {
        self.end
    }

    pub fn log_level(&self, logger: &str) -> Level {
        self.loggers.get(logger).or(self.loggers.get(ROOT_LOGGER)).map_or(Level::Info, |logger| logger.level)
    }

    pub(super) fn apply(
        &mut self,
        offset: i64,
        wall_ms: i64,
        key: &str,
        value: Option<&[u8]>,
    ) -> serde_json::Result<()> {
        if key == Store::Configs.barrier_key() {
            return Ok(());
        }

        // Workers compare their ends, and one that starts after a receipt has expired would never reach it.
        let is_receipt = value.is_none() && key.starts_with(Receipt::KEY_PREFIX);
        if !is_receipt {
            self.end = offset + 1;
        }

        let Some(value) = value else {
            self.apply_tombstone(key);
            return Ok(());
        };

        if let Some(name) = key.strip_prefix("connector-") {
            let mut config = properties_in(value)?;
            config.insert("name".to_owned(), name.to_owned());
            let ownership = from_slice::<ConnectorRecord>(value)?.ownership;
            let stored = self.entry(name);
            stored.config = config;
            stored.ownership = ownership;
            stored.version = offset;
        } else if let Some((name, task)) = key.strip_prefix("task-").and_then(Job::split_task) {
            self.entry(name).uncommitted.insert(task, properties_in(value)?);
        } else if let Some(name) = key.strip_prefix("commit-") {
            self.entry(name).commit(from_slice::<CountRecord>(value)?.tasks, offset);
        } else if let Some(name) = key.strip_prefix("target-state-") {
            let record: TargetRecord = from_slice(value)?;
            self.entry(name).target = record.state_v2.unwrap_or(record.state);
        } else if let Some(name) = key.strip_prefix("tasks-fencing-") {
            self.entry(name).fenced = Some((from_slice::<CountRecord>(value)?.tasks.min(TASKS_MAX), offset));
        } else if let Some(name) = key.strip_prefix("restart-connector-") {
            self.entry(name).restart = Some((from_slice(value)?, offset));
        } else if let Some(name) = key.strip_prefix("logger-cluster-") {
            let level = from_slice::<LoggerRecord>(value)?.level;
            self.loggers.insert(name.to_owned(), Logger { level, modified_ms: Some(wall_ms) });
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, key: &str) {
        if let Some(stored) = key.strip_prefix("connector-").and_then(|name| self.by_name.get_mut(name)) {
            // A connector that is created under the same name must still fence the tasks of this one.
            *stored = Stored { fenced: stored.fenced, ..Stored::default() };
        } else if let Some(stored) = key.strip_prefix("target-state-").and_then(|name| self.by_name.get_mut(name)) {
            stored.target = Target::Started;
        }
    }

    fn entry(&mut self, name: &str) -> &mut Stored {
        self.by_name.entry(name.to_owned()).or_default()
    }
}

impl Stored {
    /// Whether the tasks were planned by Highwater, for the current configuration.
    pub fn has_current_tasks(&self) -> bool {
        let is_ours = |task: &Properties| task.get("task.class").is_some_and(|class| class == TASK_CLASS);
        self.generation.is_some_and(|generation| generation > self.version) && self.tasks.iter().all(is_ours)
    }

    /// Whether all tasks from before the current ones have been fenced.
    pub fn is_fenced(&self) -> bool {
        self.fenced.map(|(_, offset)| offset) > self.generation
    }

    /// A commit whose tasks are incomplete, after compaction, leaves none. They are planned again.
    fn commit(&mut self, count: u32, offset: i64) {
        let mut uncommitted = std::mem::take(&mut self.uncommitted);
        let tasks: Option<Vec<_>> = (0..count).map(|task| uncommitted.remove(&task)).collect();
        self.generation = tasks.is_some().then_some(offset);
        self.tasks = tasks.unwrap_or_default();
    }
}

impl RestartRequest {
    /// Whether it restarts a task, or without one the connector, that is in this state.
    pub fn applies_to(self, task: Option<u32>, state: State) -> bool {
        let is_named = self.task == task || self.task.is_none() && self.include_tasks;
        is_named && (!self.only_failed || state == State::Failed)
    }
}

impl Entry {
    pub fn connector(name: &str, config: &Properties, ownership: Option<&Ownership>) -> Self {
        let mut record = json!({"properties": config});
        if let Some(ownership) = ownership {
            record["ownership"] = json!(ownership);
        }
        Self::json(Store::Configs, format!("connector-{name}"), &record)
    }

    /// Tombstones for a connector and for its tasks, whose configurations hold its secrets too.
    pub fn deletion(name: &str, tasks: usize) -> Vec<Self> {
        let keys = ["connector", "target-state", "commit", "restart-connector"].map(|kind| format!("{kind}-{name}"));
        let keys = keys.into_iter().chain((0..tasks).map(|task| format!("task-{name}-{task}")));
        keys.map(|key| Self::tombstone(Store::Configs, key)).collect()
    }

    /// New tasks in the place of `previous` ones.
    pub fn tasks(name: &str, tasks: &[Properties], previous: usize) -> Vec<Self> {
        let entry = |task: usize| match (format!("task-{name}-{task}"), tasks.get(task)) {
            (key, Some(config)) => Self::json(Store::Configs, key, &json!({"properties": config})),
            (key, None) => Self::tombstone(Store::Configs, key),
        };
        let commit = Self::json(Store::Configs, format!("commit-{name}"), &json!({"tasks": tasks.len()}));
        (0..tasks.len().max(previous)).map(entry).chain([commit]).collect()
    }

    pub fn target(name: &str, target: Target) -> Self {
        // Java workers from before KIP-875 read only `state`, and do not know `STOPPED`.
        let first_version = if target == Target::Stopped { Target::Paused } else { target };
        Self::json(Store::Configs, format!("target-state-{name}"), &json!({"state": first_version, "state.v2": target}))
    }

    pub fn fencing(name: &str, tasks: usize) -> Self {
        Self::json(Store::Configs, format!("tasks-fencing-{name}"), &json!({"task-count": tasks}))
    }

    pub fn restart(name: &str, request: RestartRequest) -> Self {
        Self::json(Store::Configs, format!("restart-connector-{name}"), &request)
    }

    pub fn logger(name: &str, level: Level) -> Self {
        Self::json(Store::Configs, format!("logger-cluster-{name}"), &json!({"level": level}))
    }
}

fn properties_in(value: &[u8]) -> serde_json::Result<Properties> {
    let properties = from_slice::<PropertiesRecord>(value)?.properties;
    Ok(properties.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(records: &[(&str, &str)]) -> Configs {
        let mut configs = Configs::default();
        for (offset, (key, value)) in (0..).zip(records) {
            configs.apply(offset, 0, key, Some(value.as_bytes()).filter(|value| !value.is_empty())).unwrap();
        }
        configs
    }

    const CONNECTOR: (&str, &str) = ("connector-a-1", r#"{"properties":{"file":"x","topic":null}}"#);
    const TASK: (&str, &str) = ("task-a-1-0", r#"{"properties":{"task.class":"highwater"}}"#);
    const COMMIT: (&str, &str) = ("commit-a-1", r#"{"tasks":1}"#);
    const FENCING: (&str, &str) = ("tasks-fencing-a-1", r#"{"task-count":1}"#);

    #[test]
    fn tasks_run_only_if_they_are_committed_after_the_configuration_and_fenced_after_that() {
        let javas = ("task-a-1-0", r#"{"properties":{"task.class":"org.example.Task"}}"#);
        for (records, expected) in [
            (&[CONNECTOR, TASK][..], (false, false)),
            (&[CONNECTOR, FENCING, TASK, COMMIT], (true, false)),
            (&[CONNECTOR, TASK, COMMIT, FENCING], (true, true)),
            (&[TASK, COMMIT, FENCING, CONNECTOR], (false, true)),
            (&[CONNECTOR, javas, COMMIT, FENCING], (false, true)),
            (&[CONNECTOR, COMMIT, TASK], (false, false)),
        ] {
            let configs = read(records);
            let stored = configs.connector("a-1").unwrap();
            assert_eq!((stored.has_current_tasks(), stored.is_fenced()), expected, "{records:?}");
        }
    }

    #[test]
    fn an_owner_is_read_from_the_record_and_never_from_the_properties() {
        let owner = |value| read(&[("connector-a", value)]).connector("a").unwrap().ownership.clone();
        let owned = r#"{"properties":{},"ownership":{"owner":{"name":"admin","first-administrator":true}}}"#;
        let admin = Ownership::of(highwater_security::Principal::named("admin", true));
        // A connector of 0.1.6 keeps its hosts.
        assert_eq!(owner(owned), Some(Ownership { needs_listed_hosts: false, ..admin }));
        assert_eq!(owner(r#"{"properties":{"owner":"User:admin","ownership":"User:admin"}}"#), None);
    }

    #[test]
    fn a_target_state_survives_the_compaction_of_the_first_configuration() {
        let configs = read(&[("target-state-a-1", r#"{"state":"PAUSED","state.v2":"STOPPED"}"#), CONNECTOR]);
        assert_eq!(configs.connector("a-1").unwrap().target, Target::Stopped);
    }

    #[test]
    fn a_receipt_changes_nothing() {
        let configs = read(&[CONNECTOR, ("target-state-receipt-0123456789abcdef", "")]);
        assert_eq!((configs.end(), configs.by_name.len()), (1, 1));
    }

    #[test]
    fn a_deleted_connector_leaves_only_the_number_of_tasks_to_fence() {
        let deleted = [CONNECTOR, TASK, COMMIT, FENCING, ("connector-a-1", "")];
        assert!(read(&deleted).jobs().is_empty());
        let configs = read(&[&deleted[..], &[CONNECTOR]].concat());
        assert_eq!(configs.jobs(), [Job::connector("a-1")].into());
        assert_eq!(configs.connector("a-1").unwrap().fenced, Some((1, 3)));
    }
}
