//! One thread of a SQL server, as a machine: it follows the cluster's catalog, and runs its share of every persistent
//! query.
//!
//! For each query the thread has a *runner*, which starts and restarts the query's *member* of its Streams group. An
//! *owner* is the number by which responses and flushes find their member, or the reader of the command topic. The
//! catalog's *sequence* counts the statements that have changed it.
//!
//! Each query is a Streams application, so its tasks spread over the servers and move between them by themselves.
//!
//! Invariants:
//! * All servers have the same catalog at the same sequence.
//! * No query runs before the catalog is as new as this thread's start.
//! * A query that belongs to a user runs only while a recent [`Verdict`] allows it.
//! * A query that fails is started again after a pause, and fails no other.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod chains;
mod clearance;
mod commands;
mod environment;
mod memory;
mod planted;
mod pool;
mod runner;
mod turns;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::ClientConfig;
use highwater_sql_engine::{Catalog, Change, LogEntry, QueryStatus, Services};
use highwater_streams_engine::{
    Directory, Driver, Endpoint, Error, ErrorKind, Input, Machine, Member, Membership, Outbox, Query, Result, Rows,
    Stats, Untimed,
};

pub use self::chains::progress_topic;
use self::clearance::Clearance;
pub use self::clearance::{Verdict, Verdicts};
use self::commands::CommandLog;
pub use self::commands::Decision;
pub use self::planted::Bug;
use self::pool::Pool;
use self::runner::Runner;

/// How often the entries of the processing log are collected, connections expire, and memory is divided.
const COLLECT_INTERVAL: Duration = Duration::from_millis(250);
/// The owner of the command log's connections. Those of queries count from 1.
const COMMAND_LOG: u64 = 0;

/// What a [`Node`] is made from.
pub struct Config {
    /// Servers with the same one form a cluster.
    pub service_id: String,
    /// The configuration of the service's own Kafka clients.
    pub client: ClientConfig,
    /// The keys of Streams, other than `application.id`, and those for the errors of records.
    pub streams: BTreeMap<String, String>,
    /// The memory limit of all queries on this thread together.
    pub memory_bytes: usize,
    /// Identifies the folder of state, so it stays the same across restarts.
    pub process: String,
    /// Where other servers reach this thread.
    pub endpoint: Endpoint,
    /// The catalog of a headless server, which has no command topic.
    pub fixed: Option<Catalog>,
    /// For functions and formats.
    pub services: Services,
    /// For the queries' state.
    pub folders: Box<dyn Folders>,
    /// Overrides the most steps of a task between two polls of the network, and the pause after them.
    pub slice: Option<(usize, Duration)>,
    /// For the simulator.
    pub bug: Option<Bug>,
}

/// The local state of a thread's queries.
pub trait Folders {
    /// The state directory of one query.
    fn of_query(&self, id: &str) -> Box<dyn Directory>;
    /// Deletes the state of every query whose id `is_kept` rejects.
    fn retain(&self, is_kept: &dyn Fn(&str) -> bool);
}

/// The state machine for a SQL server's command log and persistent queries.
pub struct Node {
    config: Config,
    log: CommandLog,
    pool: Pool,
    clearance: Clearance,
    /// By the ids of their queries.
    runners: BTreeMap<String, Runner>,
    /// The sequence of the catalog that `runners` follow.
    followed: Option<u64>,
    /// The owner of the last member's connections and flushes.
    last_owner: u64,
    driver: Arc<dyn Driver>,
    /// Until this time, the queries that have lately blocked the thread process no records.
    rest_until: Instant,
    collect_at: Instant,
    is_stopping: bool,
    /// Its outcome, once it has stopped.
    result: Result<()>,
}

/// What the names of a cluster's groups and internal topics start with. ksqlDB has other names, since its formats are
/// others.
pub fn prefix(service_id: &str) -> String {
    format!("_highwater-sql-{service_id}")
}

/// The `application.id` of a query.
pub fn application(service_id: &str, query: &str) -> String {
    format!("{}query_{query}", prefix(service_id))
}

/// The topic that stores the catalog.
pub fn command_topic(service_id: &str) -> String {
    format!("{}command_topic", prefix(service_id))
}

/// The topic that stores what headless servers have chosen for the queries of their file.
pub fn choices_topic(service_id: &str) -> String {
    format!("{}file_choices", prefix(service_id))
}

/// The topic of the processing log.
pub fn log_topic(service_id: &str) -> String {
    format!("{service_id}ksql_processing_log")
}

impl Node {
    /// A node that starts with its first input.
    pub fn new(mut config: Config) -> Self {
        let pool = Pool::new(&config.client);
        // The pool authenticates the connections, so the clients that share them must not.
        config.client.login = None;
        Self {
            log: CommandLog::new(&config),
            config,
            pool,
            clearance: Clearance::default(),
            runners: BTreeMap::new(),
            followed: None,
            last_owner: COMMAND_LOG,
            driver: Arc::new(Untimed),
            rest_until: Instant(0),
            collect_at: Instant(0),
            is_stopping: false,
            result: Ok(()),
        }
    }

    /// The catalog, once it is as new as this node's start.
    pub fn catalog(&self) -> Option<&Arc<Catalog>> {
        self.log.catalog()
    }

    /// Proposes a statement's changes to the catalog of a sequence, with the next input. Returns the id of its
    /// [`Decision`].
    pub fn submit(&mut self, sequence: u64, changes: &[Change]) -> u64 {
        self.log.submit(sequence, changes)
    }

    /// The decisions since the last call. The catalog already has their effect.
    pub fn take_decisions(&mut self) -> Vec<(u64, Decision)> {
        std::mem::take(&mut self.log.decisions)
    }

    /// Replaces the verdicts, with the next input. `age` is the time since the brokers were asked for them.
    pub fn renew_verdicts(&mut self, now: Instant, verdicts: Arc<Verdicts>, age: Duration) {
        if self.clearance.renew(now, verdicts, age) {
            self.followed = None;
        }
    }

    /// Adds to the processing log, at most once.
    pub fn log(&mut self, entries: Vec<LogEntry>) {
        self.log.report(entries);
    }

    /// The status of a query on this thread.
    pub fn status(&self, query: &str) -> QueryStatus {
        self.runners.get(query).map(Runner::status).unwrap_or_default()
    }

    /// The statistics of each running query, with its id.
    pub fn stats(&self) -> impl Iterator<Item = (&str, Stats)> {
        self.runners.iter().filter_map(|(id, runner)| Some((id.as_str(), runner.member()?.1.stats())))
    }

    /// The partitions that a lookup reads, and their owners.
    ///
    /// # Errors
    /// The query does not run here, or the partition is moving.
    pub fn route(&self, query: &str, lookup: &Query) -> Result<Vec<(i32, Endpoint)>> {
        let (topology, member) = self.runners.get(query).and_then(Runner::member).ok_or_else(|| not_running(query))?;
        let routes = member.routes().find(topology, lookup)?;
        Ok(routes.into_iter().filter_map(|(partition, owner)| Some((partition, owner?.clone()))).collect())
    }

    /// Reads the committed state of a partition.
    ///
    /// # Errors
    /// This thread does not have it at present.
    pub fn look_up(&self, query: &str, lookup: &Query, partition: i32) -> Result<Rows> {
        self.runners.get(query).and_then(Runner::member).ok_or_else(|| not_running(query))?.1.query(lookup, partition)
    }

    /// For the simulator, as in the settings of Streams.
    pub fn set_slice(&mut self, slice: (usize, Duration)) {
        self.config.slice = Some(slice);
        for member in self.runners.values_mut().filter_map(Runner::member_mut) {
            member.set_slice(slice);
        }
    }

    /// For the simulator: the errors with which queries have ended since the last call, by their ids.
    pub fn take_errors(&mut self) -> Vec<(String, Error)> {
        self.runners.iter_mut().filter_map(|(id, runner)| Some((id.clone(), runner.error.take()?))).collect()
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.runners.values().filter_map(Runner::member).map(|(_, member)| member)
    }

    /// Passes an input to the command log or to a member.
    fn pass(&mut self, now: Now, owner: u64, input: Input, out: &mut Outbox) {
        let mut own = Outbox::default();
        let mut has_ended = false;
        if owner == COMMAND_LOG {
            self.log.handle(now, input, &mut own);
        } else if let Some((id, runner)) = self.runners.iter_mut().find(|(_, runner)| runner.owner == owner) {
            self.log.report(runner.handle(id, now, input, &mut own));
            for (_, line) in &mut own.lines {
                *line = format!("{id}: {line}");
            }
            has_ended = runner.member().is_none();
        }

        for effect in own.effects {
            self.pool.handle_effect(now.mono, owner, effect);
        }
        if has_ended {
            self.followed = None;
            self.pool.remove_owner(owner);
        }

        for flush in &mut own.flushes {
            flush.owner = owner;
        }
        out.flushes.append(&mut own.flushes);
        out.lines.append(&mut own.lines);
    }

    /// Tells each runner which version of its query it is to run. A runner goes when its query has gone and its member
    /// has ended.
    fn follow(&mut self, catalog: &Catalog, out: &mut Outbox) {
        let service_id = &self.config.service_id;
        for (id, chain) in catalog.chains() {
            let runner = self.runners.entry(id.to_owned()).or_default();
            runner.user.clone_from(&catalog.queries[id].owner);
            runner.link(chains::links(service_id, &chain), chains::neighbours(service_id, &chain));
        }

        for (id, runner) in &mut self.runners {
            let wanted = catalog.queries.get(id).filter(|query| !query.is_paused && !self.is_stopping);
            if !self.is_stopping {
                runner.set_suspended(id, wanted.and_then(|query| self.clearance.objection(query)), out);
            }

            let wanted = wanted.filter(|query| self.clearance.permits(query));
            if wanted.is_some() || self.is_stopping || !Bug::TerminatedRunsOn.is(self.config.bug) {
                runner.want(wanted);
            }
        }

        self.runners.retain(|id, runner| catalog.queries.contains_key(id) || runner.member().is_some());
        self.divide_memory();

        // The file of a headless server may lack a query by mistake, and its changelogs stay too.
        if self.config.fixed.is_none() {
            self.config.folders.retain(&|id| self.runners.contains_key(id));
        }
    }

    /// Divides the budget evenly among users, and each user's part among its queries.
    fn divide_memory(&mut self) {
        let mut by_user = BTreeMap::<_, Vec<_>>::new();
        for runner in self.runners.values_mut() {
            by_user.entry(runner.user.clone()).or_default().push(runner);
        }

        let budget_bytes = self.config.memory_bytes / by_user.len().max(1);
        for runners in by_user.into_values() {
            let tasks =
                runners.iter().filter_map(|runner| runner.member()).map(|(_, member)| member.local_tasks()).sum();
            let share = memory::share(budget_bytes, runners.len(), tasks);
            for runner in runners {
                runner.set_memory_bytes(share);
            }
        }
    }

    /// Sessions and queries rely on a catalog that never goes back, so only a new start can read the restored one.
    fn maybe_stop_after_restore(&mut self) {
        if self.log.is_ahead && !self.is_stopping {
            let problem = "the cluster was restored without the last changes of the catalog; start the server again, \
                           and repeat their statements";
            self.result = Err(Error::new(ErrorKind::State, problem));
            self.is_stopping = true;
            self.followed = None;
        }
    }

    fn run_due(&mut self, now: Now, out: &mut Outbox) {
        self.run_queries(now, out);

        if self.collect_at <= now.mono {
            self.collect_at = now.mono + COLLECT_INTERVAL;
            self.pool.expire(now.mono);
            self.divide_memory();
            for runner in self.runners.values() {
                self.log.report(runner.take_entries(now.mono));
            }
        }
        if self.log.poll_timeout() <= now.mono {
            self.pass(now, COMMAND_LOG, Input::Timeout, out);
        }
    }
}

impl Machine for Node {
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        match input {
            Input::Connection(id, input) => self.pool.handle_input(now.mono, id, input),
            Input::Flushed(flushed) => self.pass(now, flushed.owner, Input::Flushed(flushed), out),
            Input::Stop => {
                self.is_stopping = true;
                self.followed = None;
            }
            Input::Timeout => self.run_due(now, out),
        }

        while let Some(((owner, id), input)) = self.pool.inputs.pop_front() {
            self.pass(now, owner, Input::Connection(id, input), out);
        }
        out.effects.append(&mut self.pool.effects);

        self.maybe_stop_after_restore();
        if self.catalog().is_some() && self.clearance.advance(now.mono) {
            self.followed = None;
        }
        if let Some(catalog) = self.log.catalog().filter(|catalog| self.followed != Some(catalog.sequence)).cloned() {
            self.followed = Some(catalog.sequence);
            self.follow(&catalog, out);
        }
    }

    fn poll_timeout(&self) -> Instant {
        self.runners
            .values()
            .filter_map(|runner| runner.due)
            .fold(self.collect_at.min(self.log.poll_timeout()), Instant::min)
    }

    fn outcome(&self) -> Option<&Result<()>> {
        (self.is_stopping && self.runners.values().all(|runner| runner.member().is_none())).then_some(&self.result)
    }

    fn attach(&mut self, driver: Arc<dyn Driver>) {
        self.driver = driver;
    }

    fn memberships(&self) -> Vec<Membership> {
        self.members().flat_map(Member::memberships).collect()
    }

    fn check(&self) {
        assert!(self.pool.inputs.is_empty(), "every response has reached its query");
        assert!(self.runners.is_empty() || self.catalog().is_some(), "no query runs before the catalog is read");
        for member in self.members() {
            member.check();
        }
    }
}

fn not_running(query: &str) -> Error {
    Error::new(ErrorKind::Unavailable, format_args!("the query {query} does not run at present"))
}
