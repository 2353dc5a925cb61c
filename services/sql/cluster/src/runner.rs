//! One persistent query on one thread: starts its member, replaces it, and starts it again after a failure.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::ClientConfig;
use highwater_sql_engine::{IDLE_PROPERTY, LogEntry, Observer, PersistentQuery, QueryState, QueryStatus};
use highwater_streams_engine::{
    Error, Input, Level, Links, Machine as _, Member, Neighbours, Outbox, Settings, Topology,
};

use crate::Config;

/// The pause after a failure doubles up to a minute, and starts over after a run of that length.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A record that fails goes to the processing log, and never stops a query.
const FIXED_KEYS: [(&str, &str); 2] =
    [("deserialization.exception.handler", "skip"), ("processing.exception.handler", "skip")];

#[derive(Default)]
pub(crate) struct Runner {
    /// Of its member's connections and flushes.
    pub owner: u64,
    /// When it needs [`start`](Self::start) if it has no member, and else a timeout.
    pub due: Option<Instant>,
    /// The error with which its last member has ended.
    pub error: Option<Error>,
    wanted: Option<Arc<PersistentQuery>>,
    links: Links,
    neighbours: Neighbours,
    memory_bytes: usize,
    /// An error if the query could not start.
    running: Option<Result<Running, String>>,
    /// The last failure, its time, and the pause after it. A member that has all its tasks hides it.
    failure: Option<(String, Instant, Duration)>,
}

struct Running {
    query: Arc<PersistentQuery>,
    links: Links,
    topology: Topology,
    observer: Arc<Observer>,
    member: Box<Member>,
    is_stopping: bool,
}

impl Runner {
    /// Sets its place among the other queries. A member with other links is replaced.
    pub fn link(&mut self, links: Links, neighbours: Neighbours) {
        if let Some(member) = self.member_mut() {
            member.set_neighbours(&neighbours);
        }
        self.links = links;
        self.neighbours = neighbours;
    }

    pub fn want(&mut self, query: Option<&Arc<PersistentQuery>>, memory_bytes: usize) {
        self.memory_bytes = memory_bytes;
        self.member_mut().into_iter().for_each(|member| member.set_memory_bytes(memory_bytes));
        if self.wanted.as_ref() != query {
            (self.wanted, self.failure) = (query.cloned(), None);
            self.due = Some(Instant(0)).filter(|_| query.is_some() || self.running.is_some());
        }
    }

    /// A timeout must follow.
    pub fn start(&mut self, owner: u64, config: &Config) {
        self.owner = owner;
        self.running = self.wanted.clone().map(|query| Running::new(query, self, config));
    }

    /// Returns the cause if the query has failed now.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Option<String> {
        let outcome = match self.running.as_mut()? {
            Err(why) => Err(why.clone()),
            Ok(running) => {
                running.member.handle(now, input, out);
                let is_outdated = self.wanted.as_ref() != Some(&running.query) || self.links != running.links;
                if is_outdated && !std::mem::replace(&mut running.is_stopping, true) {
                    running.member.handle(now, Input::Stop, out);
                }
                self.due = Some(running.member.poll_timeout());
                self.error = running.member.outcome()?.clone().err();
                self.error.as_ref().map_or(Ok(()), |error| Err(running.query.explain_failure(error)))
            }
        };
        (self.running, self.due) = (None, self.wanted.as_ref().map(|_| now.mono));
        let why = outcome.err()?;
        let recent = self.failure.take().filter(|(_, at, pause)| now.mono < *at + *pause + PAUSE_MAX);
        let pause = recent.map_or(PAUSE_MIN, |(_, _, pause)| (2 * pause).min(PAUSE_MAX));
        out.lines
            .push((Level::Warn, format!("the query has failed, and starts again in {} s: {why}", pause.as_secs())));
        (self.due, self.failure) = (self.due.map(|at| at + pause), Some((why.clone(), now.mono, pause)));
        Some(why)
    }

    pub fn member(&self) -> Option<(&Topology, &Member)> {
        self.running().map(|it| (&it.topology, &*it.member))
    }

    pub fn member_mut(&mut self) -> Option<&mut Member> {
        self.running.as_mut()?.as_mut().ok().map(|it| &mut *it.member)
    }

    pub fn take_entries(&self, now: Instant) -> Vec<LogEntry> {
        let Some(running) = self.running() else { return Vec::new() };
        running.observer.note_drops(now, || running.member.stats());
        running.observer.take_entries()
    }

    pub fn status(&self) -> QueryStatus {
        let stats = self.member().map(|(_, member)| member.stats()).unwrap_or_default();
        let state = match &self.failure {
            Some((why, ..)) if !stats.is_ready => QueryState::Failed(why.clone()),
            _ if self.wanted.is_some() => QueryState::Running,
            _ => QueryState::Stopped,
        };
        let counts = self.running().map(|it| it.observer.counts(&stats)).unwrap_or_default();
        QueryStatus { state, counts, tasks: stats.running, lag: stats.lag, stalled: None }
    }

    fn running(&self) -> Option<&Running> {
        self.running.as_ref()?.as_ref().ok()
    }
}

impl Running {
    fn new(query: Arc<PersistentQuery>, runner: &Runner, config: &Config) -> Result<Self, String> {
        let application = crate::application(&config.service_id, &query.id);
        let own = FIXED_KEYS
            .into_iter()
            .chain([("application.id", &*application)])
            .map(|(key, it)| (key.to_owned(), it.to_owned()));
        let keys = config.streams.clone().into_iter().chain(query.properties.clone()).chain(own).collect();
        let settings = Settings::parse(&keys).map_err(|error| error.to_string())?;
        let settings = Settings {
            memory_bytes: runner.memory_bytes,
            neighbours: runner.neighbours.clone(),
            slice: config.slice.unwrap_or(settings.slice),
            ..settings
        };
        let idle = keys.get(IDLE_PROPERTY).and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
        let assembled = query.plan().and_then(|plan| plan.topology(&query.id, &config.services, idle));
        let (topology, observer) = assembled.map_err(|error| error.message)?;
        let topology = topology.with_links(&runner.links);
        let client = ClientConfig { seed: config.client.seed.wrapping_add(runner.owner), ..config.client.clone() };
        let member = Member::new(
            &topology,
            settings,
            client,
            config.folders.of_query(&query.id),
            &config.process,
            config.endpoint.clone(),
        );
        Ok(Self { query, links: runner.links.clone(), topology, observer, member: member.into(), is_stopping: false })
    }
}
