//! The trait that selects, splits and starts a kind of task.

use std::sync::Arc;

use highwater_client_machine::{OutgoingRecord, TopicPartition};

use crate::{
    Access, Config, Description, Pending, Permit, Problem, Properties, Result, Sink, Source, SourceOffset,
    SourceOffsets, Warnings,
};

/// A kind of connector. It has no state: one value serves all connectors of its class, on all threads.
pub trait Connector: Send + Sync {
    /// Its class names and keys.
    fn description(&self) -> &Description;

    /// Whether its tasks are sources or sinks.
    fn direction(&self) -> Direction;

    /// What it guarantees with this configuration.
    fn delivery(&self, config: &Config) -> Delivery;

    /// Checks what the table of keys cannot: keys that depend on each other, patterns, and paths. It opens no connection.
    fn check(&self, _config: &Config, _access: &Access) -> Vec<Problem> {
        Vec::new()
    }

    /// The topics that a source's configuration names, so that a missing permission shows before it is stored.
    fn topics(&self, _config: &Config) -> Vec<String> {
        Vec::new()
    }

    /// Splits the work into at most `tasks_max` tasks, and returns for each the keys to add to the connector's
    /// configuration. They are stored, so they must hold no secret.
    ///
    /// It is called again every `plan.interval.ms`. The tasks are restarted if the result differs.
    fn plan<'a>(&'a self, _context: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        let count = if self.direction() == Direction::Sink { tasks_max } else { 1 };
        Box::pin(async move { Ok(vec![Properties::new(); count]) })
    }

    /// Starts a task. `offsets` has the committed offsets of all of a source connector's tasks, and nothing for a sink.
    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>>;

    /// Checks a change of offsets that a user has requested, and applies it to what the other system stores. No task
    /// runs meanwhile. It may be repeated.
    fn alter_offsets<'a>(&'a self, _context: &'a Context, _change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The record to write, when the connector is deleted, to a topic that it has used. It is tried once.
    fn final_record(&self, _topic: &str) -> Option<OutgoingRecord> {
        None
    }
}

/// Which way records flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Into topics.
    Source,
    /// Out of topics.
    Sink,
}

/// How often a record reaches its target, despite crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Once.
    ExactlyOnce,
    /// Once, or again after a crash.
    AtLeastOnce,
}

/// A running task.
pub enum Task {
    /// Of a source connector.
    Source(Box<dyn Source>),
    /// Of a sink connector.
    Sink(Box<dyn Sink>),
}

/// What a connector or a task runs with.
#[derive(Clone, Debug)]
pub struct Context {
    /// The `group.id` of the workers. Together with `connector` it identifies state that is kept in the other system.
    pub group: String,
    /// The connector's name. It is users' text.
    pub connector: String,
    /// The task's number; 0 outside a task.
    pub task: u32,
    /// The connector's configuration with the task's additions, and with providers' references resolved.
    pub config: Config,
    /// The files and hosts that the configuration may name.
    pub access: Arc<Access>,
    /// The client keys by which the worker reaches its own cluster, for a connector that administers topics there.
    pub cluster: Arc<Properties>,
    /// What the connector's owner may do. It must be asked before `cluster` is used for a topic or a group.
    pub permit: Permit,
    /// Whether this is `connect try`: the task must leave nothing behind in the other system, and is never confirmed.
    pub is_trial: bool,
    /// Where it reports data that it does not deliver.
    pub warnings: Warnings,
}

/// New offsets of a stopped connector (KIP-875).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetChange {
    /// These offsets of a source. A reset lists every stored partition without an offset.
    Source(Vec<SourceOffset>),
    /// These offsets of a sink; `None` deletes one.
    Sink(Vec<(TopicPartition, Option<i64>)>),
    /// All offsets of a sink are deleted.
    SinkReset,
}
