//! Where a statement finds the catalog and the persistent queries: on the server's threads, or in a shell's own memory.

mod command_topic;
mod worker;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::{Duration, Instant};

use highwater_http_client as http;
use highwater_sql_cluster::{Decision, Node, application, progress_topic};
use highwater_sql_engine::{Catalog, Change, Error, LogEntry, Platform as _, QueryStatus, Result};
use highwater_sql_syntax::fail;
use highwater_streams::internal::Request;
use highwater_streams_engine::{Endpoint, Error as StreamsError, ErrorKind, Query, Rows};
use serde::{Deserialize, Serialize};
use slog::{Logger, warn};

use self::command_topic::CommandTopic;
use self::worker::Monitor;
pub(crate) use self::worker::{Launch, Worker};
use crate::brokers::{Brokers, Context};

/// The route at which one server asks another for a key.
pub(crate) const LOOKUP_PATH: &str = "/lookup";
/// How long a lookup waits for a task that is moving, and for one server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The internal topics of a terminated query are deleted when its members have had the time to end.
const CLEANUP_DELAY: Duration = Duration::from_secs(3);
/// How long a thread may be blocked before its last published status is used.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
const PEERS_MAX: usize = 256;

/// The part of the engine's platform that the brokers do not have.
pub(crate) trait Cluster: Send + Sync {
    fn catalog(&self) -> Arc<Catalog>;
    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool>;

    fn check_catalog(&self) -> Result<()> {
        Ok(())
    }

    fn status(&self, _query: &str) -> QueryStatus {
        QueryStatus::default()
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
    instance: u64,
    threads: Vec<tokio::sync::mpsc::Sender<Request<Worker>>>,
    /// `None` until it is up to date.
    pub catalog: tokio::sync::watch::Receiver<Option<Arc<Catalog>>>,
    /// What each thread has last published, so that a probe need not wait for it.
    monitors: Vec<Monitor>,
    /// `None` on a headless server.
    command_topic: Option<Arc<CommandTopic>>,
    /// By URL.
    peers: Mutex<BTreeMap<String, Arc<http::Endpoint>>>,
    log: Logger,
}

/// The body of a request to [`LOOKUP_PATH`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Lookup {
    query: String,
    lookup: Query,
    partition: i32,
    owner: Endpoint,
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

    /// Reads a key that one of this server's threads has, if the caller may read its table.
    pub fn answer(
        &self,
        caller: &Brokers,
        Lookup { query, lookup, partition, owner }: Lookup,
    ) -> Result<Rows, StreamsError> {
        self.authorize(caller, &query).map_err(|error| StreamsError::new(ErrorKind::Config, error))?;
        let thread = if owner.instance == self.instance { owner.thread } else { usize::MAX };
        self.ask(thread, move |node| node.look_up(&query, &lookup, partition))?
    }

    fn authorize(&self, caller: &Brokers, query: &str) -> Result<()> {
        let catalog = self.catalog();
        let Some(sink) = catalog.queries.get(query).and_then(|it| catalog.sources.get(&it.sink)) else {
            fail!("there is no query {query}")
        };
        caller.authorize_lookup(&sink.topic)
    }

    /// A key that is not where Java's partitioner puts it is looked for in all partitions, since librdkafka has another
    /// by default.
    fn attempt(&self, caller: &Brokers, query: &str, lookup: &Query) -> Result<Rows, StreamsError> {
        let mut anywhere = lookup.clone();
        anywhere.key = None;
        for routed in [lookup.clone(), anywhere] {
            let id = query.to_owned();
            for (partition, owner) in self.ask(0, move |node| node.route(&id, &routed))?? {
                let request = Lookup { query: query.to_owned(), lookup: lookup.clone(), partition, owner };
                match self.forward(caller, request)? {
                    rows if rows.is_empty() => {}
                    rows => return Ok(rows),
                }
            }
        }
        Ok(Rows::default())
    }

    fn forward(&self, caller: &Brokers, request: Lookup) -> Result<Rows, StreamsError> {
        if request.owner.instance == self.instance {
            return self.answer(caller, request);
        }
        let peer = self.peer(&request.owner.server).map_err(|error| StreamsError::new(ErrorKind::Config, error))?;
        let (status, body) =
            caller.identity.send(&peer, "POST", LOOKUP_PATH, serde_json::to_vec(&request).ok()).map_err(unavailable)?;
        serde_json::from_slice(&body)
            .map_err(|_| unavailable(format_args!("{} has responded with status {status}", peer.url())))?
    }

    fn peer(&self, url: &str) -> Result<Arc<http::Endpoint>, http::FetchError> {
        let mut peers = lock(&self.peers);
        if !peers.contains_key(url) {
            if peers.len() == PEERS_MAX {
                peers.clear();
            }
            peers.insert(
                url.to_owned(),
                Arc::new(http::Endpoint::new(url, self.context.tls.as_ref(), ATTEMPT_TIMEOUT)?),
            );
        }
        Ok(Arc::clone(&peers[url]))
    }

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

    fn ask<T: Send + 'static>(
        &self,
        thread: usize,
        ask: impl FnOnce(&mut Node) -> T + Send + 'static,
    ) -> Result<T, StreamsError> {
        self.send(thread, |worker, reply| _ = reply.send(ask(&mut worker.node)))
    }

    fn send<T: Send + 'static>(
        &self,
        thread: usize,
        work: impl FnOnce(&mut Worker, mpsc::Sender<T>) + Send + 'static,
    ) -> Result<T, StreamsError> {
        let (reply, result) = mpsc::channel();
        _ = self.threads.get(thread).map(|it| it.blocking_send(Box::new(|worker| work(worker, reply))));
        result.recv().map_err(|_| unavailable("the server is stopping"))
    }

    /// Deletes the internal topics of what a statement has removed from the catalog.
    fn clean_up(self: Arc<Self>, before: &Catalog, queries: &[String]) {
        std::thread::sleep(CLEANUP_DELAY);
        let brokers = Brokers::new(&self.context, self.clone(), self.context.own.clone());
        let prefixes: Vec<_> = queries.iter().map(|id| application(&self.service_id, id) + "-").collect();
        let progress = &self.progress_topics(before) - &self.progress_topics(&self.catalog());
        let is_unused =
            |name: &&String| progress.contains(*name) || prefixes.iter().any(|prefix| name.starts_with(prefix));

        let topics = brokers.topics(None);
        let deleted =
            topics.and_then(|topics| topics.keys().filter(is_unused).try_for_each(|name| brokers.delete_topic(name)));
        if let Err(error) = deleted {
            let left: Vec<_> = prefixes.iter().map(|prefix| format!("{prefix}*")).chain(progress).collect();
            warn!(self.log, "the internal topics {} are left: {}", left.join(", "), error);
        }
    }

    /// Progress stays for as long as its stream or table, since a later query may read that from its start.
    fn progress_topics(&self, catalog: &Catalog) -> BTreeSet<String> {
        catalog.written_topics.iter().map(|topic| progress_topic(&self.service_id, topic)).collect()
    }
}

impl Cluster for Workers {
    fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone().unwrap_or_default()
    }

    fn check_catalog(&self) -> Result<()> {
        self.command_topic.as_ref().map_or(Ok(()), |topic| topic.require_intact())
    }

    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool> {
        let dropped: Vec<_> = changes
            .iter()
            .filter_map(|it| if let Change::DropQuery(id) = it { Some(id.clone()) } else { None })
            .collect();
        let before = self.catalog();
        let is_written =
            |name| before.sources.get(name).is_some_and(|source| before.written_topics.contains(&source.topic));
        let drops_sink = changes.iter().any(|change| matches!(change, Change::DropSource(name) if is_written(name)));

        match self.send(0, move |worker, reply| worker.submit(sequence, &changes, reply)).map_err(Error::new)? {
            Decision::Applied => {
                if let Some(own) = self.own.upgrade().filter(|_| drops_sink || !dropped.is_empty()) {
                    std::thread::Builder::new().spawn(move || own.clean_up(&before, &dropped)).map_err(Error::new)?;
                }
                Ok(true)
            }
            Decision::Outdated => Ok(false),
            Decision::Unknown(why) => fail!("{why}"),
        }
    }

    fn status(&self, query: &str) -> QueryStatus {
        let mut status = self.status_on(0, query);
        for thread in 1..self.threads.len() {
            status.add(self.status_on(thread, query));
        }
        status
    }

    fn look_up(&self, caller: &Brokers, query: &str, lookup: &Query) -> Result<Rows> {
        self.authorize(caller, query)?;
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        loop {
            match self.attempt(caller, query, lookup) {
                Err(error)
                    if error.kind() == ErrorKind::Unavailable
                        && Instant::now() < deadline
                        && !self.threads[0].is_closed() => {}
                outcome => return outcome.map_err(Error::new),
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn log(&self, entries: Vec<LogEntry>) {
        _ = self.threads[0].try_send(Box::new(|worker| worker.node.log(entries)));
    }
}

fn unavailable(why: impl std::fmt::Display) -> StreamsError {
    StreamsError::new(ErrorKind::Unavailable, why)
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
