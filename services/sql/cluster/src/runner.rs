//! One persistent query on one thread: starts its member, replaces it, and starts it again after a failure.
//!
//! A query is a Streams application, and the *member* is this thread's instance of it. Its *links* are the topics that
//! it shares with other queries, and its *neighbours* describe the queries at their other ends.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::ClientConfig;
use highwater_sql_engine::{
    ErrorHandling, IDLE_PROPERTY, LogEntry, Observer, Owner, PersistentQuery, QueryState, QueryStatus,
    dead_letter_topic,
};
use highwater_streams_engine::{
    Culprit, Driver, Error, Fault, Input, Level, Links, Machine as _, Member, Neighbours, Outbox, Policy, Settings,
    Stall, Topology,
};

use crate::Config;
use crate::environment::QueryEnvironment;

/// The pause after a failure doubles up to a minute, and starts over after a run of that length.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a stop is still reported after the next start, which may take a while to get the record's task.
const STOP_HOLD: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Runner {
    /// The number that tags the current member's connections and flushes.
    pub owner: u64,
    /// When it needs [`start`](Self::start) if it has no member, and else a timeout.
    pub due: Option<Instant>,
    /// The error with which its last member has ended.
    pub error: Option<Error>,
    /// When its last slice of measurable length has ended.
    pub served_at: Instant,
    /// The user to whom the query belongs.
    pub user: Option<Owner>,
    /// Why that user's permissions keep the query from running.
    suspended: Option<String>,
    wanted: Option<Arc<PersistentQuery>>,
    links: Links,
    neighbours: Neighbours,
    memory_bytes: usize,
    /// An error if the query could not start.
    running: Option<Result<Running, String>>,
    failure: Option<Failure>,
}

struct Failure {
    why: String,
    /// What the query has stopped before.
    culprit: Option<Culprit>,
    restart_at: Instant,
    pause: Duration,
    /// Until when it is reported even if a later member is healthy.
    held_until: Instant,
    /// Whether a later member has had all its tasks, and could read their inputs.
    is_over: bool,
}

struct Running {
    query: Arc<PersistentQuery>,
    application: String,
    links: Links,
    topology: Topology,
    observer: Arc<Observer>,
    environment: Arc<QueryEnvironment>,
    member: Box<Member>,
    /// Whether another version of the query is wanted, or none.
    is_outdated: bool,
    is_stopping: bool,
}

impl Runner {
    /// Sets its place among the other queries, before [`want`](Self::want). A member with other links is replaced.
    pub fn link(&mut self, links: Links, neighbours: Neighbours) {
        if let Some(member) = self.member_mut() {
            member.set_neighbours(&neighbours);
        }
        self.links = links;
        self.neighbours = neighbours;
    }

    pub fn set_memory_bytes(&mut self, bytes: usize) {
        self.memory_bytes = bytes;
        if let Some(member) = self.member_mut() {
            member.set_memory_bytes(bytes);
        }
    }

    /// Sets why the query is suspended, and logs a change.
    pub fn set_suspended(&mut self, id: &str, why: Option<&str>, out: &mut Outbox) {
        if self.suspended.as_deref() == why {
            return;
        }

        self.suspended = why.map(str::to_owned);
        out.lines.push(match why {
            Some(why) => (Level::Warn, format!("{id}: the query is suspended: {why}")),
            None => (Level::Info, format!("{id}: the query is no longer suspended")),
        });
    }

    /// Sets the version of the query to run, or none. A member of another version is stopped at its next input.
    pub fn want(&mut self, query: Option<&Arc<PersistentQuery>>) {
        if let Some(Ok(running)) = &mut self.running {
            running.is_outdated = query != Some(&running.query) || self.links != running.links;
        }
        if self.wanted.as_ref() != query {
            self.wanted = query.cloned();
            self.failure = None;
            self.due = Some(Instant(0)).filter(|_| query.is_some() || self.running.is_some());
        }
    }

    /// Creates a member for the wanted query. The caller must then pass a timeout, which also reports a failed start.
    pub fn start(&mut self, owner: u64, config: &Config, driver: &Arc<dyn Driver>) {
        self.owner = owner;
        self.running = self.wanted.clone().map(|query| Running::new(query, self, config));
        if let Some(member) = self.member_mut() {
            member.attach(Arc::clone(driver));
        }
    }

    /// Returns the last entries for the processing log if the member has ended now.
    pub fn handle(&mut self, id: &str, now: Now, input: Input, out: &mut Outbox) -> Vec<LogEntry> {
        if let Some(Ok(running)) = &mut self.running {
            running.member.handle(now, input, out);
            running.environment.set_legacy(running.member.has_legacy_keys());
            if running.is_outdated && !std::mem::replace(&mut running.is_stopping, true) {
                running.member.handle(now, Input::Stop, out);
            }
            self.due = Some(running.member.poll_timeout());
            if let Some(failure) = self.failure.as_mut().filter(|failure| !failure.is_over) {
                let stats = running.member.stats();
                failure.is_over = stats.is_ready && stats.unfetched == 0 && failure.held_until <= now.mono;
            }

            let Some(outcome) = running.member.outcome() else { return Vec::new() };
            self.error = outcome.clone().err();
        }

        let mut entries = Vec::new();
        let failure = match self.running.take() {
            None => return entries,
            Some(Err(why)) => Some((why, None)),
            Some(Ok(ended)) => {
                ended.observer.summarize(&ended.member.stats());
                entries = ended.observer.take_entries();
                // The next version may take the record that has stopped this one.
                let error = self.error.as_ref().filter(|error| error.culprit().is_none() || !ended.is_outdated);
                error.map(|error| (ended.query.explain_failure(error, &ended.application), error.culprit().cloned()))
            }
        };

        self.due = self.wanted.as_ref().map(|_| now.mono);
        if let Some((why, culprit)) = failure {
            entries.push(LogEntry::failure(id, &why));
            self.note_failure(now.mono, why, culprit, out);
        }
        self.with_user(entries)
    }

    pub fn member(&self) -> Option<(&Topology, &Member)> {
        self.running().map(|running| (&running.topology, &*running.member))
    }

    pub fn member_mut(&mut self) -> Option<&mut Member> {
        self.running.as_mut()?.as_mut().ok().map(|running| &mut *running.member)
    }

    pub fn take_entries(&self, now: Instant) -> Vec<LogEntry> {
        let Some(running) = self.running() else { return Vec::new() };
        running.observer.note_drops(now, || running.member.stats());
        self.with_user(running.observer.take_entries())
    }

    pub fn status(&self) -> QueryStatus {
        let stats = self.member().map(|(_, member)| member.stats()).unwrap_or_default();
        let failure = self.failure.as_ref().filter(|failure| !failure.is_over);
        let state = match failure {
            Some(failure) => QueryState::Failed(failure.why.clone()),
            None if self.wanted.is_some() => QueryState::Running,
            None => QueryState::Stopped,
        };
        let counts = self.running().map(|running| running.observer.counts(&stats)).unwrap_or_default();

        // A cause in this server comes first.
        let stalled = stats.stalled.iter().min_by_key(|stall| stall.is_external).map(Stall::to_string);
        QueryStatus {
            state,
            culprit: failure.and_then(|failure| failure.culprit.clone()),
            counts,
            tasks: stats.running,
            total_tasks: stats.tasks,
            lacks_counts: false,
            lag: stats.lag,
            stalled,
            suspended: self.suspended.clone(),
        }
    }

    /// Schedules the next start, after a pause that doubles while the query keeps failing.
    ///
    /// A query that has stopped before a record waits for a statement. It tries again all the same, but seldom, since
    /// the cause may be a topic's limit or a schema, which change without one.
    fn note_failure(&mut self, now: Instant, why: String, culprit: Option<Culprit>, out: &mut Outbox) {
        let recent = self.failure.take().filter(|last| now < last.restart_at + PAUSE_MAX);
        let pause = recent.map_or(PAUSE_MIN, |last| (2 * last.pause).min(PAUSE_MAX));
        let pause = if culprit.is_some() { PAUSE_MAX } else { pause };
        let line = format!("the query has failed, and starts again in {} s: {why}", pause.as_secs());
        out.lines.push((Level::Warn, line));

        // A task with such input moves to another member and takes a while to fail there, so all would look healthy.
        let fault = self.error.as_ref().and_then(Error::fault);
        let has_bad_input = matches!(fault, Some(Fault::RecordsDeleted | Fault::KeysMisplaced | Fault::RepairBlocked));
        let restart_at = now + pause;
        let held_until = match culprit {
            Some(_) => restart_at + STOP_HOLD,
            None if has_bad_input => restart_at + PAUSE_MAX,
            None => now,
        };

        self.due = self.due.map(|at| at + pause);
        self.failure = Some(Failure { why, culprit, restart_at, pause, held_until, is_over: false });
    }

    fn with_user(&self, entries: Vec<LogEntry>) -> Vec<LogEntry> {
        entries.into_iter().map(|entry| entry.owned_by(self.user.as_ref())).collect()
    }

    fn running(&self) -> Option<&Running> {
        self.running.as_ref()?.as_ref().ok()
    }
}

impl Running {
    fn new(query: Arc<PersistentQuery>, runner: &Runner, config: &Config) -> Result<Self, String> {
        if let Some(obstacle) = &query.obstacle {
            return Err(obstacle.clone());
        }

        let plan = query.plan().map_err(|error| error.message)?;
        let application = crate::application(&config.service_id, &query.id);
        let own = [
            ("application.id".to_owned(), application.clone()),
            ("errors.dead.letter.queue.topic.name".to_owned(), dead_letter_topic(&application)),
        ];
        let default = plan.partition_idle_ms().map(|ms| ("partition.idle.ms".to_owned(), ms.to_string()));
        let keys =
            default.into_iter().chain(config.streams.clone()).chain(query.properties.clone()).chain(own).collect();
        let settings = Settings::parse(&keys).map_err(|error| error.to_string())?;
        let mut settings = Settings {
            state_hash: plan.state_hash().filter(|_| config.fixed.is_some()),
            result_hash: query.result_hash(&plan).filter(|_| config.fixed.is_some()),
            memory_bytes: runner.memory_bytes,
            neighbours: runner.neighbours.clone(),
            slice: config.slice.unwrap_or(settings.slice),
            bug: crate::Bug::NoSortGrace.is(config.bug).then_some(highwater_streams_engine::Bug::NoSortGrace),
            skipped_records: query.skipped_records.clone(),
            commits_before_failure: true,
            ..settings
        };
        ErrorHandling::parse(&keys).map_err(|error| error.message)?.apply(&mut settings);
        if crate::Bug::RecreatedSink.is(config.bug) {
            settings.bug = Some(highwater_streams_engine::Bug::OutputsByName);
        }
        if crate::Bug::SkipsUnasked.is(config.bug) {
            settings.on_failure = Policy::Skip;
            settings.on_unreadable = Policy::Skip;
        }
        if !crate::Bug::LatestAtFirstRun.is(config.bug) {
            settings.start_offsets.clone_from(&query.start_offsets);
        }

        let mut services = config.services.clone();
        let environment = Arc::new(QueryEnvironment::new(services.environment));
        services.environment = Arc::clone(&environment) as _;
        if let Some(registry) = query.owner.as_ref().and_then(|owner| services.registry.restricted_to(owner)) {
            services.registry = registry;
        }

        let idle = keys.get(IDLE_PROPERTY).and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
        let (topology, observer) = plan.topology(&query.id, &services, idle).map_err(|error| error.message)?;
        let topology = topology.with_delay(plan.delay_ms()).with_links(&runner.links);

        let client = ClientConfig { seed: config.client.seed.wrapping_add(runner.owner), ..config.client.clone() };
        let member = Member::new(
            &topology,
            settings,
            client,
            config.folders.of_query(&query.id),
            &config.process,
            config.endpoint.clone(),
        );
        Ok(Self {
            query,
            application,
            links: runner.links.clone(),
            topology,
            observer,
            environment,
            member: member.into(),
            is_outdated: false,
            is_stopping: false,
        })
    }
}
