//! Where a statement finds the catalog and the persistent queries: on the server's threads, or in a shell's own memory.
//!
//! The *catalog* lists the streams, tables, types and queries. Servers share it through the command topic, except a
//! *headless* one, which builds it from a file. Each thread drives a `Node`, which runs its share of every query.

mod command_topic;
mod guard;
mod lookup;
mod repairs;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::Duration;

use highwater_http_client as http;
use highwater_sql_cluster::{Decision, Node, application, progress_topic};
use highwater_sql_engine::{Catalog, Change, Error, LogEntry, Platform as _, QueryStatus, Result};
use highwater_sql_syntax::fail;
use highwater_streams::internal::Request;
use highwater_streams_engine::{Error as StreamsError, ErrorKind, Query, Rows};
use slog::{Logger, warn};

use self::command_topic::CommandTopic;
pub(crate) use self::guard::Inquirer;
use self::guard::Round;
pub(crate) use self::lookup::LOOKUP_PATH;
use self::worker::Monitor;
pub(crate) use self::worker::{Launch, Worker};
use crate::brokers::{Brokers, Context};

const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The internal topics of a terminated query are deleted when its members have had the time to end.
const CLEANUP_DELAY: Duration = Duration::from_secs(3);
/// How long a thread may be blocked before its last published status is used.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The part of the engine's platform that the brokers do not have.
pub(crate) trait Cluster: Send + Sync {
    fn catalog(&self) -> Arc<Catalog>;
    /// Applies changes to the catalog of version `sequence`. Returns false if that version is outdated.
    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool>;

    /// `None` if it runs no persistent queries.
    fn service_id(&self) -> Option<&str> {
        None
    }

    fn check_catalog(&self) -> Result<()> {
        Ok(())
    }

    fn status(&self, _query: &str) -> QueryStatus {
        QueryStatus::default()
    }

    fn is_suspended(&self, _query: &str) -> bool {
        false
    }

    fn skips_results(&self) -> bool {
        false
    }

    fn look_up(&self, _caller: &Brokers, query: &str, _lookup: &Query) -> Result<Rows> {
        fail!("the query {query} does not run")
    }

    fn log(&self, _entries: Vec<LogEntry>) {}
}

/// A catalog that only this process has.
#[derive(Default)]
pub(crate) struct Local(pub Mutex<Arc<Catalog>>);

/// The threads of a server. The first also takes its statements.
pub(crate) struct Workers {
    own: Weak<Self>,
    context: Arc<Context>,
    service_id: String,
    /// Whether the server's keys let queries go on without a result.
    skips_results: bool,
    /// A random number that identifies this process among the servers.
    instance: u64,
    threads: Vec<tokio::sync::mpsc::Sender<Request<Worker>>>,
    /// The catalog; `None` until it is up to date.
    pub catalog: tokio::sync::watch::Receiver<Option<Arc<Catalog>>>,
    /// The latest verdicts about the owners of queries.
    rounds: tokio::sync::watch::Receiver<Round>,
    /// The status that each thread has last published, so that `/ready` need not wait for a blocked thread.
    monitors: Vec<Monitor>,
    /// `None` on a headless server.
    command_topic: Option<Arc<CommandTopic>>,
    /// The other servers, by URL.
    peers: Mutex<BTreeMap<String, Arc<http::Endpoint>>>,
    log: Logger,
}

impl Cluster for Local {
    fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&lock(&self.0))
    }

    fn submit(&self, _: u64, changes: Vec<Change>) -> Result<bool> {
        Arc::make_mut(&mut lock(&self.0)).apply(changes);
        Ok(true)
    }
}

impl Workers {
    /// A query that makes no progress on this server, and the reason.
    pub fn stalled(&self) -> Option<String> {
        self.monitors.iter().find_map(Monitor::stall)
    }

    /// Whether the last check has found that the command topic does not keep the catalog.
    pub fn is_degraded(&self) -> bool {
        self.command_topic.as_ref().is_some_and(|topic| topic.has_fault())
    }

    /// Whether the brokers have lately let this server use its command topic.
    pub fn reaches_brokers(&self) -> bool {
        self.command_topic.as_ref().is_none_or(|topic| topic.is_reachable())
    }

    /// Whether queries run although the permissions of their creators cannot be checked.
    pub fn are_owners_unchecked(&self) -> bool {
        self.rounds.borrow().obstacle.is_some()
    }

    /// A query's status on one thread, or the last that it has published if it is blocked.
    fn status_on(&self, thread: usize, query: &str) -> QueryStatus {
        let monitor = &self.monitors[thread];
        let id = query.to_owned();
        let (reply, status) = mpsc::channel();
        _ = self.threads[thread].try_send(Box::new(move |worker| _ = reply.send(worker.node.status(&id))));

        while monitor.activity.blocked_for() < STATUS_TIMEOUT {
            match status.recv_timeout(RETRY_PAUSE) {
                Ok(status) => return status,
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
        }
        monitor.last_status(query)
    }

    /// Calls a function with a thread's node, and waits for the result.
    fn ask<T: Send + 'static>(
        &self,
        thread: usize,
        ask: impl FnOnce(&mut Node) -> T + Send + 'static,
    ) -> Result<T, StreamsError> {
        self.send(thread, |worker, reply| _ = reply.send(ask(&mut worker.node)))
    }

    /// Runs `work` on a thread, and waits for its reply, which may be sent later.
    fn send<T: Send + 'static>(
        &self,
        thread: usize,
        work: impl FnOnce(&mut Worker, mpsc::Sender<T>) + Send + 'static,
    ) -> Result<T, StreamsError> {
        let (reply, result) = mpsc::channel();
        let request: Request<Worker> = Box::new(|worker| work(worker, reply));

        // A request that is not delivered must be dropped, since that ends the wait.
        match self.threads.get(thread) {
            Some(thread) => _ = thread.blocking_send(request),
            None => drop(request),
        }
        result.recv().map_err(|_| unavailable("the server is stopping"))
    }

    /// Deletes the internal topics of what a statement has removed from the catalog.
    fn clean_up(self: Arc<Self>, before: &Catalog, queries: &[String]) {
        std::thread::sleep(CLEANUP_DELAY);

        let prefixes: Vec<_> = queries.iter().map(|id| application(&self.service_id, id) + "-").collect();
        let progress = &self.progress_topics(before) - &self.progress_topics(&self.catalog());
        let is_unused = |name: &str| progress.contains(name) || prefixes.iter().any(|prefix| name.starts_with(prefix));

        let brokers = Brokers::new(&self.context, self.clone(), self.context.own.clone());
        if let Err(error) = delete_topics(&brokers, is_unused) {
            let left: Vec<_> = prefixes.iter().map(|prefix| format!("{prefix}*")).chain(progress).collect();
            warn!(self.log, "the internal topics {} are left: {}", left.join(", "), error);
        }
    }

    /// The progress topics of a catalog. Each stays for as long as its stream or table, since a later query may read
    /// that from its start.
    fn progress_topics(&self, catalog: &Catalog) -> BTreeSet<String> {
        catalog.written_topics.iter().map(|topic| progress_topic(&self.service_id, topic)).collect()
    }
}

impl Cluster for Workers {
    fn service_id(&self) -> Option<&str> {
        Some(&self.service_id)
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone().unwrap_or_default()
    }

    fn check_catalog(&self) -> Result<()> {
        self.command_topic.as_ref().map_or(Ok(()), |topic| topic.require_intact())
    }

    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool> {
        let before = self.catalog();
        let dropped = dropped_queries(&changes);
        let needs_cleanup = !dropped.is_empty() || changes.iter().any(|change| drops_sink(&before, change));

        match self.send(0, move |worker, reply| worker.submit(sequence, &changes, reply)).map_err(Error::new)? {
            Decision::Applied => {
                if needs_cleanup && let Some(own) = self.own.upgrade() {
                    std::thread::Builder::new().spawn(move || own.clean_up(&before, &dropped)).map_err(Error::new)?;
                }
                Ok(true)
            }
            Decision::Outdated => Ok(false),
            Decision::Unknown(why) => {
                Err(Error { kind: highwater_sql_syntax::ErrorKind::Undecided, ..Error::new(why) })
            }
        }
    }

    fn status(&self, query: &str) -> QueryStatus {
        let mut status = self.status_on(0, query);
        for thread in 1..self.threads.len() {
            status.add(self.status_on(thread, query));
        }
        status
    }

    fn is_suspended(&self, query: &str) -> bool {
        self.rounds.borrow().denial(query).is_some()
    }

    fn skips_results(&self) -> bool {
        self.skips_results
    }

    fn look_up(&self, caller: &Brokers, query: &str, lookup: &Query) -> Result<Rows> {
        self.authorize(caller, query)?;
        self.look_up_with_retries(caller, query, lookup).map_err(Error::new)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        _ = self.threads[0].try_send(Box::new(|worker| worker.node.log(entries)));
    }
}

/// The ids of the queries that these changes terminate.
fn dropped_queries(changes: &[Change]) -> Vec<String> {
    let mut ids = Vec::new();
    for change in changes {
        if let Change::DropQuery(id) = change {
            ids.push(id.clone());
        }
    }
    ids
}

/// Whether a change drops a stream or table to which a query has written.
fn drops_sink(catalog: &Catalog, change: &Change) -> bool {
    let Change::DropSource(name) = change else { return false };
    catalog.sources.get(name).is_some_and(|source| catalog.written_topics.contains(&source.topic))
}

fn delete_topics(brokers: &Brokers, is_unused: impl Fn(&str) -> bool) -> Result<()> {
    for name in brokers.topics(None)?.keys().filter(|name| is_unused(name)) {
        brokers.delete_topic(name)?;
    }
    Ok(())
}

fn unavailable(why: impl std::fmt::Display) -> StreamsError {
    StreamsError::new(ErrorKind::Unavailable, why)
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
