//! What a worker reports about its jobs. A job is a connector, which plans its tasks, or one of these tasks.

use highwater_connect_api::{Direction, Error, Lag, Problem, Properties, SinkOffsets, SourceOffsets};
use serde::{Deserialize, Serialize};

use crate::Ownership;

/// A connector's configuration, with references to providers unresolved and secrets unmasked.
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectorInfo {
    /// Its name.
    pub name: String,
    /// `None` if this worker does not have its class.
    pub direction: Option<Direction>,
    /// Its configuration.
    pub config: Properties,
    /// The users for whom it runs, if it has an owner.
    pub ownership: Option<Ownership>,
    /// It changes whenever `config` or `ownership` does.
    pub version: i64,
    /// The configuration of each task.
    pub tasks: Vec<Properties>,
}

/// The status of a connector and of its tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectorStatus {
    /// `None` if this worker does not have its class.
    pub direction: Option<Direction>,
    /// Of the job that plans its tasks.
    pub connector: Status,
    /// By task number.
    pub tasks: Vec<Status>,
}

/// The status of one job. As JSON it is Java's status record, with more fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// What it does.
    pub state: State,
    /// The cause and the remedy, if it has failed.
    pub trace: Option<String>,
    /// The worker that has it, or had it last; empty if none had.
    pub worker_id: String,
    /// The generation of the group in which that worker got it.
    pub generation: i32,
    /// How often it has failed on that worker.
    pub failures: u32,
    /// The last of these failures, also once it runs again.
    pub last_failure: Option<String>,
    /// When it is restarted, in milliseconds since the Unix epoch, if it has failed.
    pub restart_at_ms: Option<i64>,
    /// What a task has done on that worker.
    pub progress: Progress,
    /// What its plug-ins have raised and not cleared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<StatusWarning>,
}

/// A [`Warning`](highwater_connect_api::Warning) in a status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusWarning {
    /// The name of its kind. A newer worker may have written one that this worker does not know.
    pub kind: String,
    /// What it concerns.
    pub subject: String,
    /// What has happened, and what to do.
    pub message: String,
    /// Whether it stays until it is repaired or acknowledged. Such a warning is not in the status topic.
    #[serde(skip)]
    pub is_lasting: bool,
}

/// What a job does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum State {
    /// It has no worker, or has not started yet.
    #[default]
    Unassigned,
    /// It runs.
    Running,
    /// Its connector is paused.
    Paused,
    /// The connector is stopped, and has no tasks.
    Stopped,
    /// It has failed, and has not been restarted successfully yet.
    Failed,
    /// A restart was requested.
    Restarting,
}

/// What a task has done on its current worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The records that a source has committed, or that a sink has been given.
    pub records: u64,
    /// The records that transforms have dropped.
    pub filtered: u64,
    /// The records that were skipped because of `errors.tolerance`.
    pub skipped: u64,
    /// The records that the connector has dropped because one of its keys asks for it.
    pub ignored: u64,
    /// When its offsets last moved, in milliseconds since the Unix epoch.
    pub last_progress_ms: Option<i64>,
    /// See [`Lag::records`].
    pub lag_records: Option<u64>,
    /// See [`Lag::bytes`].
    pub lag_bytes: Option<u64>,
    /// See [`Lag::ms`].
    pub lag_ms: Option<u64>,
}

impl Progress {
    pub(crate) fn set_lag(&mut self, lag: Lag) {
        self.lag_records = lag.records;
        self.lag_bytes = lag.bytes;
        self.lag_ms = lag.ms;
    }
}

/// The state that a user has requested for a connector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Target {
    /// Its tasks run.
    #[default]
    Started,
    /// Its tasks exist, but hold no connection and move no records.
    Paused,
    /// It has no tasks, so its offsets can be changed.
    Stopped,
}

/// A connector's committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Offsets {
    /// From the offsets topic.
    Source(SourceOffsets),
    /// From its consumer group.
    Sink(SinkOffsets),
}

/// Why a worker has not carried out a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// There is no such connector or task.
    #[error("{0} not found")]
    NotFound(String),
    /// The connector exists already.
    #[error("Connector {0} already exists")]
    Exists(String),
    /// The configuration is invalid.
    #[error("{}", Error::from(.0.clone()))]
    Invalid(Vec<Problem>),
    /// The request does not fit the connector or its state.
    #[error("{0}")]
    BadRequest(String),
    /// The connector would exceed its owner's share of the workers.
    #[error("{0}")]
    OverShare(Problem),
    /// A user for whom the connector runs lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// The brokers or the connector's system have failed. The request may have taken effect.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl Rejection {
    pub(crate) fn no_connector(name: &str) -> Self {
        Self::NotFound(format!("Connector {name}"))
    }
}
