//! What a session needs of the world. Every call may block its thread, for a bounded time.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_client_machine::Position;
use highwater_sql_expr::{Context, Environment, Value};
use highwater_sql_syntax::{Error, Result, Type};
use highwater_streams_engine::{Culprit, Deviations, Query, RawRecord, Rows};

use crate::{Action, Authority, Catalog, Change, Counts, LogEntry, Registry, Repairs, Reservation};

/// Kafka's default for `retention.ms`.
pub const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;

/// Brokers and servers, as one caller may use them.
#[expect(clippy::missing_errors_doc, reason = "each fails if its peer is unavailable or rejects the caller")]
pub trait Platform {
    /// What queries are compiled with. Its registry has the caller's permissions.
    fn services(&self) -> &Services;
    /// Whether the clock of its services runs, so that it shows which timestamps are in the future.
    fn has_wall_clock(&self) -> bool {
        true
    }
    /// The latest catalog that this server knows.
    fn catalog(&self) -> Arc<Catalog>;
    /// Fails if changes to the catalog cannot be stored safely.
    fn check_catalog(&self) -> Result<()> {
        Ok(())
    }
    /// Applies a statement's changes to the catalog of this sequence. Returns false, and has a newer one, if that is
    /// outdated.
    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool>;
    /// The status of a persistent query on this server.
    fn status(&self, query: &str) -> QueryStatus;
    /// Whether a persistent query is held back because its owner lacks a permission.
    fn is_suspended(&self, _query: &str) -> bool {
        false
    }
    /// Whether the server's keys let persistent queries go on without a result that they cannot write.
    fn skips_results(&self) -> bool {
        false
    }
    /// Reads a store of a persistent query, on whichever server has the key.
    fn look_up(&self, query: &str, lookup: &Query) -> Result<Rows>;
    /// Adds to the processing log.
    fn log(&self, entries: Vec<LogEntry>);
    /// The platform with the server's own permissions, if persistent queries report their progress.
    fn server(&self) -> Option<&dyn ServerPlatform> {
        None
    }
    /// What earlier starts have chosen, while a headless server runs its queries file.
    fn file_choices(&self) -> Option<&dyn FileChoices> {
        None
    }

    /// The brokers' authorizer, if they have identified the caller. Without it, nothing gets an owner.
    fn authority(&self) -> Option<&dyn Authority> {
        None
    }
    /// Adds an action of the caller to the audit log, with the error that has ended it.
    fn audit(&self, _action: &Action, _error: Option<&Error>) {}
    /// Makes sure that the audit log has a change even if this process crashes. Returns the id for its end.
    fn begin_change(&self, _action: &Action) -> Option<i64> {
        None
    }
    /// Ends a change that has been [audited](Self::audit).
    fn end_change(&self, _id: i64) {}
    /// An empty part of the caller's share of memory.
    fn reserve_memory(&self) -> Reservation {
        Reservation::default()
    }

    /// All topics, or the one of this name if it exists.
    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>>;
    /// The id of a topic.
    fn topic_id(&self, topic: &str) -> Result<u128>;
    /// Fails if [`create_topic`](Self::create_topic) would, and changes nothing.
    fn validate_topic(&self, topic: &NewTopic) -> Result<()>;
    /// Creates a topic, unless it exists.
    fn create_topic(&self, topic: &NewTopic) -> Result<()>;
    /// Deletes a topic.
    fn delete_topic(&self, name: &str) -> Result<()>;
    /// Fails unless the caller has a permission now. The topic need not exist.
    fn authorize(&self, topic: &str, access: Access) -> Result<()>;
    /// Appends records to partitions, and waits for their acknowledgement.
    fn produce(&self, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()>;
    /// The offset of a position in each of some partitions. Only committed records count.
    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>>;
    /// The end of each of some partitions, with the records of open transactions.
    fn high_watermarks(&self, topic: &str, partitions: &[i32]) -> Result<Vec<i64>> {
        self.offsets(topic, partitions, Position::Latest)
    }
    /// Reads the committed records of partitions, each from an offset.
    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>>;

    /// Sends a request to Connect's REST API, and returns the status and the body.
    fn call_connect(
        &self,
        method: &str,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<(u16, serde_json::Value)>;
    /// Waits.
    fn sleep(&self, ms: u64);
}

/// What a statement needs to know about persistent queries, such as their progress. Callers must not see what it reads.
pub trait ServerPlatform: Platform {
    /// The id of a persistent query's Streams application.
    fn application(&self, query: &str) -> String;
    /// The topic in which the writers of a topic report their progress.
    fn progress_topic(&self, topic: &str) -> String;
    /// What a persistent query has committed on all servers. `None` if the brokers do not say so promptly.
    fn deviations(&self, query: &str) -> Option<Deviations>;
    /// A topic's own retention, if the brokers give one that exceeds their default. Unlimited is `i64::MAX`.
    fn longer_retention_ms(&self, topic: &str) -> Option<i64>;
}

/// The choices for a queries file that all servers and all later starts must share. The first for a key is final.
#[expect(clippy::missing_errors_doc, reason = "each fails if the brokers are unavailable or reject the server")]
pub trait FileChoices {
    /// The choice for a key, if any server has made one.
    fn find(&self, key: &str) -> Result<Option<String>>;
    /// The choice for a key, which is the proposal unless another came first.
    fn choose(&self, key: &str, proposal: &str) -> Result<String>;
    /// Whether a server of any version has started a persistent query.
    fn has_started(&self, query: &str) -> Result<bool>;
}

/// What functions and formats use, on any thread.
#[derive(Clone)]
pub struct Services {
    /// The clock, and random numbers.
    pub environment: Arc<dyn Environment>,
    /// The schema registry.
    pub registry: Arc<dyn Registry>,
    /// The repairs of captured tables.
    pub repairs: Arc<Repairs>,
}

/// A topic's size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// Its partitions.
    pub partitions: i32,
    /// Its replication factor.
    pub replicas: i32,
}

/// A topic to create.
#[derive(Clone, Debug)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub partitions: i32,
    /// The replication factor, or `None` for the brokers' default.
    pub replicas: Option<i32>,
    /// Its configuration.
    pub configs: Vec<(&'static str, String)>,
}

/// A permission on a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// To consume.
    Read,
    /// To produce.
    Write,
    /// To delete the topic.
    Delete,
    /// To know of the topic and its schemas. Each of the others implies it.
    Describe,
}

/// The records of some partitions, which are named by their index in [`Platform::consume`].
pub trait Feed {
    /// Waits for records, for a fraction of a second at most.
    ///
    /// # Errors
    /// A partition cannot be read.
    fn poll(&mut self) -> Result<Polled>;

    /// Stops fetching a partition, or goes on.
    fn pause(&mut self, index: usize, is_paused: bool);
}

/// The result of [`Feed::poll`].
pub enum Polled {
    /// A partition's index, its records, and the next offset to fetch.
    Records(usize, Vec<RawRecord>, i64),
    /// Nothing has come.
    Idle,
    /// Nothing will come.
    End,
}

/// Where the rows of a query go. An error ends the query.
#[expect(clippy::missing_errors_doc, reason = "each fails if the client has gone or has cancelled")]
pub trait Output {
    /// Is called once, before any row. `is_endless` is true for a push query.
    fn begin(&mut self, columns: &[(String, Type)], is_endless: bool) -> Result<()>;
    /// A row. The deletion of a table's row has only its key.
    fn row(&mut self, row: &[Value], is_deletion: bool) -> Result<()>;
    /// Is called several times a second while a query waits or works, with the offsets that its present scan has read
    /// and must read.
    fn progress(&mut self, done: u64, total: u64) -> Result<()>;
    /// Something that the user should know about the result.
    fn warn(&mut self, message: &str);
}

/// A persistent query on one server.
#[derive(Clone, Debug, Default)]
pub struct QueryStatus {
    /// Whether it runs.
    pub state: QueryState,
    /// What it has stopped before, if that is why it has failed.
    pub culprit: Option<Culprit>,
    /// Since it has started.
    pub counts: Counts,
    /// The tasks that this server runs.
    pub tasks: Vec<String>,
    /// The number of tasks on all servers, or 0 if the query does not run.
    pub total_tasks: usize,
    /// Whether the counts of the other tasks were asked for in vain.
    pub lacks_counts: bool,
    /// The offsets that these have yet to process.
    pub lag: u64,
    /// Why one of these tasks makes no progress.
    pub stalled: Option<String>,
    /// Why its owner's permissions keep it from running.
    pub suspended: Option<String>,
}

/// Whether a persistent query runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum QueryState {
    /// It is paused, or unknown.
    #[default]
    Stopped,
    /// It runs, or waits for its tasks.
    Running,
    /// The query has failed for this reason, and is started again after a pause.
    Failed(String),
}

impl QueryStatus {
    /// Adds the status on another thread.
    pub fn add(&mut self, other: Self) {
        if matches!(other.state, QueryState::Failed(_)) {
            self.state = other.state;
            self.culprit = other.culprit;
        }
        self.counts.add(&other.counts);
        self.tasks.extend(other.tasks);
        self.total_tasks = self.total_tasks.max(other.total_tasks);
        self.lag += other.lag;
        self.stalled = self.stalled.take().or(other.stalled);
        self.suspended = self.suspended.take().or(other.suspended);
    }
}

impl Services {
    pub(crate) fn context(&self) -> Context {
        Context { environment: Arc::clone(&self.environment), subqueries: Vec::new() }
    }
}
