//! The threads that run persistent queries.
//!
//! Each thread drives a `Node`, the state machine that follows the catalog and runs a share of every query. A
//! *decision* is the outcome of a submitted catalog change: applied, outdated or unknown.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::ClientConfig;
use highwater_http_access::Listeners;
use highwater_program::failure::{Failure, invalid};
use highwater_program::terminal::sanitize::one_line;
use highwater_sql_cluster::{self as cluster, Decision, Folders, Node};
use highwater_sql_engine::{Catalog, Change, ErrorHandling, QueryStatus, Services};
use highwater_streams::internal::{
    Activity, Folder, REQUESTS_MAX, Request, STACK_BYTES, StateDir, Thread, Watchdog, runtime,
};
use highwater_streams_engine::{
    Directory, Driver, Endpoint, Input, Level, Machine, Membership, Outbox, Result, Settings,
};
use slog::{Logger, info, warn};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::guard::{Guard, Inquirer, Round};
use super::{CommandTopic, Workers, repairs};
use crate::brokers::Context;
use crate::config::Config;
use crate::services::Restricted;

/// How often a thread publishes the status of its queries.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

/// A node, and the statements that wait for its decisions.
pub(crate) struct Worker {
    pub node: Node,
    waiting: BTreeMap<u64, mpsc::Sender<Decision>>,
    snapshot: watch::Sender<Snapshot>,
    snapshot_due: Instant,
    rounds: watch::Receiver<Round>,
}

/// What other threads know of a thread without waiting for it.
pub(super) struct Monitor {
    pub activity: Arc<Activity>,
    snapshot: watch::Receiver<Snapshot>,
}

#[derive(Default)]
struct Snapshot {
    statuses: BTreeMap<String, QueryStatus>,
    /// The first stall whose cause is in this server, among the queries without an owner.
    stall: Option<String>,
}

/// What the threads of a server are started with.
pub(crate) struct Launch<'a> {
    pub config: &'a Config,
    pub context: &'a Arc<Context>,
    pub listeners: &'a Listeners,
    /// Where other servers reach this one.
    pub url: String,
    /// The catalog of a headless server.
    pub fixed: Option<Catalog>,
    pub stop: watch::Receiver<bool>,
    pub log: &'a Logger,
}

/// What keeps the queries of each thread within their owners' permissions.
struct Restrictions {
    rounds: watch::Receiver<Round>,
    services: Services,
}

/// The handles of a running thread.
struct Started {
    requests: tokio::sync::mpsc::Sender<Request<Worker>>,
    monitor: Monitor,
    /// Closed when the thread ends, also by a panic.
    end: oneshot::Receiver<()>,
}

/// The channel on which the first thread publishes each new catalog.
type CatalogPublisher = watch::Sender<Option<Arc<Catalog>>>;

/// The state directory of one thread, with a folder for each query.
struct ThreadFolder(PathBuf);

impl Launch<'_> {
    /// Starts the threads. The set has a task for each thread, which ends with it. The state directory stays locked
    /// until the [`StateDir`] is dropped.
    pub fn start(self) -> Result<(Arc<Workers>, JoinSet<()>, StateDir), Failure> {
        let settings = self.settings()?;
        let instance = self.context.services.environment.random();
        let state = StateDir::open(&settings, instance).map_err(Failure::failed)?;

        let (inquirer, inquiries) = Inquirer::channel();
        let rounds = watch::Sender::new(Round::default());
        let restrictions = Restrictions { rounds: rounds.subscribe(), services: self.services(inquirer) };

        let (publisher, catalog) = watch::channel(None);
        let mut threads = Vec::new();
        let mut monitors = Vec::new();
        let mut ends = JoinSet::new();
        for number in 0..settings.threads {
            let endpoint = Endpoint { instance, server: self.url.clone(), thread: number };
            let publisher = (number == 0).then(|| publisher.clone());
            let Started { requests, monitor, end } =
                self.start_thread(&settings, &state, &restrictions, endpoint, publisher)?;

            threads.push(requests);
            monitors.push(monitor);
            ends.spawn(async { _ = end.await });
        }

        let Self { config, context, listeners, fixed, stop, log, .. } = self;
        let guard = Guard {
            identity: context.own.clone(),
            has_callers: listeners.callers.is_some() && fixed.is_none(),
            catalog: catalog.clone(),
            rounds,
            inquiries,
            threads: threads.clone(),
            audit: listeners.audit.clone(),
            log: log.clone(),
        };
        guard.start().map_err(Failure::failed)?;
        repairs::watch(context, catalog.clone(), stop.clone(), log).map_err(Failure::failed)?;

        let service_id = config.service_id().to_owned();
        let command_topic = match fixed {
            Some(_) => None,
            None => Some(CommandTopic::watch(&service_id, context, stop, log).map_err(Failure::failed)?),
        };

        let workers = Arc::new_cyclic(|own| Workers {
            own: own.clone(),
            context: Arc::clone(context),
            service_id,
            skips_results: ErrorHandling::parse(&config.streams_keys()).is_ok_and(ErrorHandling::skips_results),
            instance,
            threads,
            catalog,
            rounds: restrictions.rounds,
            monitors,
            command_topic,
            peers: Mutex::default(),
            log: log.clone(),
        });
        Ok((workers, ends, state))
    }

    /// The services of persistent queries. The brokers' ACLs say nothing about a registry with users of its own.
    fn services(&self, inquirer: Inquirer) -> Services {
        let mut services = self.context.services.clone();
        if let Some(registry) = self.context.callers_registry.clone() {
            services.registry = Arc::new(Restricted::new(registry, inquirer, self.listeners.audit.clone()));
        }
        services
    }

    /// The settings of Streams that apply to the whole server.
    fn settings(&self) -> Result<Settings, Failure> {
        let mut keys = self.config.streams_keys();
        keys.insert("application.id".to_owned(), self.config.service_id().to_owned());
        Settings::parse(&keys).map_err(|error| invalid(format_args!("ksql.streams.{error}")))
    }

    /// Starts the thread that `endpoint` names, and its watchdog.
    fn start_thread(
        &self,
        settings: &Settings,
        state: &StateDir,
        restrictions: &Restrictions,
        endpoint: Endpoint,
        publisher: Option<CatalogPublisher>,
    ) -> Result<Started, Failure> {
        let (client, connector) = self.context.own.client().map_err(invalid)?;
        let watchdog_log = self.log.clone();
        let warn = move |line: &str| warn!(watchdog_log, "{}", one_line(line));
        let watchdog = Watchdog::start(&client, &connector, settings.stall_timeout, warn).map_err(Failure::failed)?;

        let snapshot = watch::Sender::new(Snapshot::default());
        let monitor = Monitor { activity: watchdog.activity(), snapshot: snapshot.subscribe() };
        let (requests, inbox) = tokio::sync::mpsc::channel(REQUESTS_MAX);
        let thread = Thread { connector, requests: inbox, stop: self.stop.clone(), watchdog };

        let name = format!("queries-{}", endpoint.thread);
        let create_node = self.node_factory(settings, state, endpoint, client, restrictions.services.clone());
        let rounds = restrictions.rounds.clone();
        let log = self.log.clone();
        let (running, end) = oneshot::channel();
        let work = move || {
            let _running = running;
            let worker =
                Worker { node: create_node(), waiting: BTreeMap::new(), snapshot, snapshot_due: Instant(0), rounds };
            let run = thread.run(worker, |worker, lines| worker.observe(publisher.as_ref(), lines, &log));
            if let Err(error) = runtime().and_then(|runtime| runtime.block_on(run)) {
                warn!(log, "a thread has failed: {}", error);
            }
        };

        std::thread::Builder::new().name(name).stack_size(STACK_BYTES).spawn(work).map_err(Failure::failed)?;
        Ok(Started { requests, monitor, end })
    }

    /// A function that creates a thread's node. The node itself cannot be sent to another thread.
    fn node_factory(
        &self,
        settings: &Settings,
        state: &StateDir,
        endpoint: Endpoint,
        client: ClientConfig,
        services: Services,
    ) -> impl FnOnce() -> Node + Send + use<> {
        let service_id = self.config.service_id().to_owned();
        let streams = self.config.streams_keys();
        let memory_bytes = settings.memory_bytes;
        let process = state.process.clone();
        let fixed = self.fixed.clone();
        let folders = Box::new(ThreadFolder(state.of_thread(endpoint.thread).0));

        move || {
            Node::new(cluster::Config {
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
            })
        }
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
        let id = self.node.submit(sequence, changes);
        self.waiting.insert(id, reply);
    }

    fn take_snapshot(&self) -> Snapshot {
        let queries = self.node.catalog().into_iter().flat_map(|catalog| catalog.queries.keys());
        let statuses = queries.map(|id| (id.clone(), self.node.status(id))).collect();

        // A user can stall its own query, and must not take the server away from the others by that.
        let has_owner =
            |id: &str| self.node.catalog().and_then(|catalog| catalog.queries.get(id)?.owner.as_ref()).is_some();
        let stall = self.node.stats().filter(|(id, _)| !has_owner(id)).find_map(|(id, stats)| {
            let stall = stats.stalled.iter().find(|stall| !stall.is_external)?;
            Some(format!("the query {id} is stalled: {stall}"))
        });
        Snapshot { statuses, stall }
    }

    /// Passes on the node's output: its catalog, its decisions and its log lines.
    fn observe(&mut self, publisher: Option<&CatalogPublisher>, lines: Vec<(Level, String)>, log: &Logger) {
        // The catalog comes first, so that a statement finds it when it gets its decision.
        if let Some(publisher) = publisher {
            let published = publisher.borrow().as_ref().map(|catalog| catalog.sequence);
            let current = self.node.catalog();
            if current.map(|catalog| catalog.sequence) != published {
                publisher.send_replace(current.cloned());
            }
        }

        for (id, decision) in self.node.take_decisions() {
            if let Some(reply) = self.waiting.remove(&id) {
                _ = reply.send(decision);
            }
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
        if self.rounds.has_changed().unwrap_or(false) {
            let Round { asked_at, verdicts, .. } = self.rounds.borrow_and_update().clone();
            self.node.renew_verdicts(now.mono, verdicts, asked_at.elapsed());
        }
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

impl Folders for ThreadFolder {
    fn of_query(&self, id: &str) -> Box<dyn Directory> {
        // A query's id is part of a valid `application.id`, so it has no slash.
        Box::new(Folder(self.0.join(format!("query-{id}"))))
    }

    fn retain(&self, is_kept: &dyn Fn(&str) -> bool) {
        let Ok(entries) = std::fs::read_dir(&self.0) else { return };
        for entry in entries.flatten() {
            let name = entry.file_name();
            let query = name.to_str().and_then(|name| name.strip_prefix("query-"));
            if query.is_some_and(|id| !is_kept(id)) {
                _ = std::fs::remove_dir_all(entry.path());
            }
        }
    }
}
