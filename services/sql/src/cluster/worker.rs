//! The threads that run persistent queries.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_program::failure::{Failure, invalid};
use highwater_sql_cluster::{self as cluster, Decision, Folders, Node};
use highwater_sql_engine::{Catalog, Change, QueryStatus};
use highwater_streams::internal::{Activity, Folder, REQUESTS_MAX, STACK_BYTES, StateDir, Thread, Watchdog, runtime};
use highwater_streams_engine::{
    Directory, Driver, Endpoint, Input, Level, Machine, Membership, Outbox, Result, Settings,
};
use highwater_terminal::sanitize::one_line;
use slog::{Logger, info, warn};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{CommandTopic, Workers};
use crate::brokers::Context;
use crate::config::Config;

/// How often a thread publishes the status of its queries.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

/// A node, and the statements that wait for its decisions.
pub(crate) struct Worker {
    pub node: Node,
    waiting: BTreeMap<u64, mpsc::Sender<Decision>>,
    snapshot: watch::Sender<Snapshot>,
    snapshot_due: Instant,
}

/// What other threads know of a thread without waiting for it.
pub(super) struct Monitor {
    pub activity: Arc<Activity>,
    snapshot: watch::Receiver<Snapshot>,
}

#[derive(Default)]
struct Snapshot {
    statuses: BTreeMap<String, QueryStatus>,
    /// The first stall whose cause is in this server.
    stall: Option<String>,
}

/// What the threads of a server are started with.
pub(crate) struct Launch<'a> {
    pub config: &'a Config,
    pub context: &'a Arc<Context>,
    /// Where other servers reach this one.
    pub url: String,
    /// That of a headless server.
    pub fixed: Option<Catalog>,
    pub stop: watch::Receiver<bool>,
    pub log: &'a Logger,
}

/// Has a folder for each query.
struct ThreadFolder(PathBuf);

impl Launch<'_> {
    /// The set has a task for each thread, which ends with it. The folder of state is locked for as long as its value
    /// exists.
    pub fn start(self) -> Result<(Arc<Workers>, JoinSet<()>, StateDir), Failure> {
        let Self { config, context, url, fixed, stop, log } = self;
        let (service_id, streams) = (config.service_id().to_owned(), config.streams_keys());
        let keys = streams.clone().into_iter().chain([("application.id".to_owned(), service_id.clone())]);
        let settings =
            Settings::parse(&keys.collect()).map_err(|error| invalid(format_args!("ksql.streams.{error}")))?;
        let instance = context.services.environment.random();
        let state = StateDir::open(&settings, instance).map_err(Failure::failed)?;
        let ((publish, catalog), mut threads, mut ends) = (watch::channel(None), Vec::new(), JoinSet::new());
        let mut monitors = Vec::new();
        for number in 0..settings.threads {
            let (client, connector) = context.own.client().map_err(invalid)?;
            let watchdog_log = log.clone();
            let warn = move |line: &str| warn!(watchdog_log, "{}", one_line(line));
            let watchdog =
                Watchdog::start(&client, &connector, settings.stall_timeout, warn).map_err(Failure::failed)?;
            let snapshot = watch::Sender::new(Snapshot::default());
            monitors.push(Monitor { activity: watchdog.activity(), snapshot: snapshot.subscribe() });

            let (sender, requests) = tokio::sync::mpsc::channel(REQUESTS_MAX);
            let thread = Thread { connector, requests, stop: stop.clone(), watchdog };
            let folder = ThreadFolder(state.of_thread(number).0);
            let (service_id, streams, fixed, process) =
                (service_id.clone(), streams.clone(), fixed.clone(), state.process.clone());
            let (endpoint, services) =
                (Endpoint { instance, server: url.clone(), thread: number }, context.services.clone());
            let (publish, log, (ended, end)) =
                ((number == 0).then(|| publish.clone()), log.clone(), tokio::sync::oneshot::channel::<()>());
            let work = move || {
                let (memory_bytes, folders, _ended) = (settings.memory_bytes, Box::new(folder), ended);
                let config = cluster::Config {
                    service_id,
                    client,
                    streams,
                    memory_bytes,
                    process,
                    endpoint,
                    fixed,
                    services,
                    folders,
                    slice: None,
                    bug: None,
                };
                let worker =
                    Worker { node: Node::new(config), waiting: BTreeMap::new(), snapshot, snapshot_due: Instant(0) };
                let run = thread.run(worker, |worker, lines| worker.observe(publish.as_ref(), lines, &log));
                runtime()
                    .and_then(|runtime| runtime.block_on(run))
                    .unwrap_or_else(|error| warn!(log, "a thread has failed: {}", error));
            };
            std::thread::Builder::new()
                .name(format!("queries-{number}"))
                .stack_size(STACK_BYTES)
                .spawn(work)
                .map_err(Failure::failed)?;
            ends.spawn(async { _ = end.await });
            threads.push(sender);
        }

        let command_topic = fixed.is_none().then(|| CommandTopic::watch(&service_id, context, stop, log));
        let command_topic = command_topic.transpose().map_err(Failure::failed)?;
        let (context, log, peers) = (Arc::clone(context), log.clone(), Default::default());
        Ok((
            Arc::new_cyclic(|own| Workers {
                own: own.clone(),
                context,
                service_id,
                instance,
                threads,
                catalog,
                monitors,
                command_topic,
                peers,
                log,
            }),
            ends,
            state,
        ))
    }
}

impl Monitor {
    /// Why the thread or one of its queries makes no progress, if the cause is in this server.
    pub fn stall(&self) -> Option<String> {
        self.activity.stall().map(|stall| stall.to_string()).or_else(|| self.snapshot.borrow().stall.clone())
    }

    /// The status of a query on a thread that is blocked.
    pub fn last_status(&self, query: &str) -> QueryStatus {
        let mut status = self.snapshot.borrow().statuses.get(query).cloned().unwrap_or_default();
        status.stalled = self.activity.stall().map(|stall| stall.to_string()).or(status.stalled);
        status
    }
}

impl Worker {
    pub(super) fn submit(&mut self, sequence: u64, changes: &[Change], reply: mpsc::Sender<Decision>) {
        self.waiting.insert(self.node.submit(sequence, changes), reply);
    }

    fn take_snapshot(&self) -> Snapshot {
        let queries = self.node.catalog().into_iter().flat_map(|catalog| catalog.queries.keys());
        let statuses = queries.map(|id| (id.clone(), self.node.status(id))).collect();
        let stall = self.node.stats().find_map(|(id, stats)| {
            let stall = stats.stalled.iter().find(|stall| !stall.is_external)?;
            Some(format!("the query {id} is stalled: {stall}"))
        });
        Snapshot { statuses, stall }
    }

    /// A statement finds the new catalog when it gets its decision.
    fn observe(
        &mut self,
        publish: Option<&watch::Sender<Option<Arc<Catalog>>>>,
        lines: Vec<(Level, String)>,
        log: &Logger,
    ) {
        let sequence = |catalog: Option<&Arc<Catalog>>| catalog.map(|it| it.sequence);
        if let Some(publish) = publish.filter(|it| sequence(it.borrow().as_ref()) != sequence(self.node.catalog())) {
            publish.send_replace(self.node.catalog().cloned());
        }
        for (id, decision) in self.node.take_decisions() {
            _ = self.waiting.remove(&id).map(|reply| reply.send(decision));
        }
        for (level, line) in lines {
            match level {
                Level::Info => info!(log, "{}", one_line(&line)),
                Level::Warn => warn!(log, "{}", one_line(&line)),
            }
        }
    }
}

impl Machine for Worker {
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        self.node.handle(now, input, out);

        if self.snapshot_due <= now.mono {
            self.snapshot_due = now.mono + SNAPSHOT_INTERVAL;
            self.snapshot.send_replace(self.take_snapshot());
        }
    }

    fn poll_timeout(&self) -> Instant {
        self.node.poll_timeout()
    }

    fn outcome(&self) -> Option<&Result<()>> {
        self.node.outcome()
    }

    fn attach(&mut self, driver: Arc<dyn Driver>) {
        self.node.attach(driver);
    }

    fn memberships(&self) -> Vec<Membership> {
        self.node.memberships()
    }

    fn check(&self) {
        self.node.check();
    }
}

/// An id is part of a valid `application.id`, so it has no slash.
impl Folders for ThreadFolder {
    fn of_query(&self, id: &str) -> Box<dyn Directory> {
        Box::new(Folder(self.0.join(format!("query-{id}"))))
    }

    fn retain(&self, is_kept: &dyn Fn(&str) -> bool) {
        for entry in std::fs::read_dir(&self.0).into_iter().flatten().flatten() {
            if entry.file_name().to_str().and_then(|name| name.strip_prefix("query-")).is_some_and(|id| !is_kept(id)) {
                _ = std::fs::remove_dir_all(entry.path());
            }
        }
    }
}
