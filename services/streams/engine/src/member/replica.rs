//! A member's copy of one task's state, in whatever role: it follows the changelogs, runs the task, or only keeps its file.
//!
//! A *checkpoint* is the metadata committed with a task's offsets, such as its stream time and changelog ends. A *mark*
//! is its entry for one store.
//!
//! The copy stays open when its role changes, so no two databases ever have the same file.
//!
//! Invariants, asserted by [`Replica::check`]:
//! * Only a replica that owns its task is revoked, and only a pending one waits for offsets.
//! * A dormant replica reads nothing.
//! * A running task has every changelog record up to its checkpoint.

mod conversion;
mod fetch;
mod local;
mod upkeep;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Client, TopicPartition};

pub(super) use self::conversion::Converter;
use self::local::LocalFile;
pub(super) use self::local::StateFolder;
pub use self::local::{Flush, Flushed};
use super::offsets::Lookup;
use super::{GLOBALS, Level, Outbox, Requests};
use crate::checkpoint::Checkpoint;
pub(super) use crate::checkpoint::Committed;
use crate::context::Shared;
use crate::layout::{Layout, TaskId};
use crate::state::{Clock, State};
use crate::task::Task;
use crate::topology::{Graph, StoreId};
use crate::{Bug, Error, Fault, Remedy, Result, Settings};

/// How long an offset may be out of range, as it is for a deposed leader or for a member that has lost its task.
const OUT_OF_RANGE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Replica {
    pub role: Role,
    /// Whether it must give its task up.
    pub is_revoked: bool,
    pub state: State,
    pub feeds: Vec<Feed>,
    /// While it restores or runs: the task's last commit.
    pub committed: Committed,
    /// The search for that commit.
    pub lookup: Lookup,
    /// Nothing is asked or fetched again before.
    pub retry_at: Instant,
    pub purge_at: Instant,
    role_since: Instant,
    /// When it last ran its task or followed its changelogs, by the wall clock.
    current_at: i64,
    /// The partitions that the client reads for it, and whether each is paused.
    assigned: BTreeMap<TopicPartition, bool>,
    failing_since: Option<Instant>,
    /// Since when a changelog has ended before its checkpoint.
    truncated_since: Option<Instant>,
    /// `None` for a task without stores.
    local: Option<LocalFile>,
}

pub(super) enum Role {
    Dormant,
    Standby,
    /// It owns the task, and waits for its committed offsets.
    Pending,
    /// It reads the changelogs up to the ends in its checkpoint.
    Restoring,
    Running(Box<Task>),
}

/// A changelog's partition, or a global table's.
pub(super) struct Feed {
    pub store: StoreId,
    partition: TopicPartition,
    /// The committed state has every record before this.
    pub position: i64,
    has_reached_end: bool,
}

impl Replica {
    /// A dormant replica without state.
    fn new(graph: &Graph, layout: &Layout, task: TaskId, now: Now) -> Self {
        Self {
            role: Role::Dormant,
            is_revoked: false,
            state: State::new(graph, &stores_of(graph, task)),
            feeds: feeds_of(graph, layout, task),
            committed: Committed::default(),
            lookup: Lookup::default(),
            retry_at: now.mono,
            purge_at: now.mono,
            role_since: now.mono,
            current_at: now.wall.0,
            assigned: BTreeMap::new(),
            failing_since: None,
            truncated_since: None,
            local: None,
        }
    }

    /// Whether it owns its task.
    pub fn is_active(&self) -> bool {
        matches!(self.role, Role::Pending | Role::Restoring | Role::Running(_))
    }

    /// Whether it has once had all that its topics had.
    pub fn is_loaded(&self) -> bool {
        self.feeds.iter().all(|feed| feed.has_reached_end)
    }

    /// Whether it is a standby that could take its task over.
    pub fn is_warm(&self, client: &Client, settings: &Settings) -> bool {
        matches!(self.role, Role::Standby) && self.lag(client).is_some_and(|lag| lag <= settings.acceptable_lag)
    }

    /// The sum of its changelog offsets.
    pub fn position(&self) -> i64 {
        self.feeds.iter().map(|feed| feed.position).fold(0, i64::saturating_add)
    }

    /// The memory of the fetched records that its task has yet to process.
    pub fn buffered_bytes(&self) -> usize {
        self.task().map_or(0, |task| task.inputs.iter().map(|input| input.bytes()).sum())
    }

    pub fn take_role(&mut self, role: Role, now: Instant, requests: &mut Requests) {
        if std::mem::discriminant(&role) == std::mem::discriminant(&self.role) {
            return;
        }
        if !role.reads_changelogs() || !self.role.reads_changelogs() {
            self.unassign_all(requests);
        }

        let is_starting = matches!(role, Role::Pending | Role::Restoring);
        self.lookup = Lookup { is_repeated: self.lookup.is_repeated && is_starting, ..Lookup::default() };
        self.role = role;
        self.role_since = now;
        self.failing_since = None;
        self.truncated_since = None;
        self.is_revoked &= self.is_active();
    }

    /// What its running task would commit now. The changelog ends are those before that commit.
    pub fn snapshot(&self, shared: Shared<'_>, pace: Option<i64>) -> Committed {
        let task = self.task().expect("only a running task commits");
        let stores = self.feeds.iter().map(|feed| (feed.store, feed.position, self.state.clocks[feed.store]));
        let mut checkpoint = Checkpoint::new(shared, task.id, task.stream_time, stores);
        checkpoint.pace = pace;
        checkpoint.deviations.clone_from(&task.deviations);
        checkpoint.holds = task.held_records() > 0;
        for input in &task.inputs {
            if let Some(placement) = input.placement {
                checkpoint.placements.insert(input.partition.topic.clone(), placement);
            }
            checkpoint.ahead.extend(input.outliers.highest_ahead().map(|time| (input.partition.topic.clone(), time)));
        }

        let positions = task.inputs.iter().filter_map(|input| Some((input.topic, input.offset_to_commit()?)));
        Committed { positions: positions.collect(), checkpoint: Some(checkpoint) }
    }

    /// Whether its task runs, and has never committed an offset for one of its streams.
    pub fn lacks_committed_start(&self, graph: &Graph) -> bool {
        let mut inputs = self.task().into_iter().flat_map(|task| &task.inputs);
        inputs.any(|input| input.is_stream(graph) && !self.committed.positions.contains_key(&input.topic))
    }

    /// Adds its task to the next commit, if the positions of all inputs are known.
    pub fn maybe_mark_dirty(&mut self) {
        if let Role::Running(task) = &mut self.role {
            task.is_dirty |= task.inputs.iter().all(|input| input.position.is_some());
        }
    }

    /// Applies a commit that has succeeded.
    pub fn commit(&mut self, committed: Committed, graph: &Graph) {
        self.state.commit();
        for feed in &mut self.feeds {
            feed.position = committed.mark(&graph.stores[feed.store]).expect("it was sealed with all stores").end;
        }
        self.committed = committed;
    }

    /// Asserts the invariants.
    pub fn check(&self, graph: &Graph) {
        assert!(self.is_active() || !self.is_revoked, "only an owner can give a task up");
        assert!(matches!(self.role, Role::Pending) || self.lookup.request.is_none(), "only a pending task asks");
        assert!(!matches!(self.role, Role::Dormant) || self.assigned.is_empty(), "a dormant replica reads nothing");

        if self.task().is_some() {
            let is_behind = self.feeds.iter().any(|feed| feed.position < self.committed_end(feed, graph));
            assert!(!is_behind, "a task runs only with all of its committed state");
        }
    }

    fn task(&self) -> Option<&Task> {
        if let Role::Running(task) = &self.role { Some(task) } else { None }
    }

    /// The changelog offsets that it has yet to read, if all leaders respond.
    fn lag(&self, client: &Client) -> Option<u64> {
        self.feeds.iter().map(|feed| client.lag(&feed.partition)).sum()
    }

    fn committed_end(&self, feed: &Feed, graph: &Graph) -> i64 {
        self.committed.mark(&graph.stores[feed.store]).map_or(0, |mark| mark.end)
    }

    /// Without an exact end, all that a changelog has counts, so no transaction may be open in it.
    fn is_restored(&self, feed: &Feed, graph: &Graph, client: &Client) -> bool {
        let has_exact_end = self.committed.mark(&graph.stores[feed.store]).is_some_and(|mark| !mark.has_tail);
        feed.position >= self.committed_end(feed, graph) && (has_exact_end || feed.is_at_end(client))
    }

    /// Fails if a changelog keeps ending before its checkpoint, as it does after an unclean leader election.
    fn check_changelog_ends(&mut self, now: Instant, graph: &Graph, client: &Client) -> Result<()> {
        let is_short = |feed: &&Feed| feed.is_at_end(client) && feed.position < self.committed_end(feed, graph);
        let Some(feed) = self.feeds.iter().find(is_short) else {
            self.truncated_since = None;
            return Ok(());
        };
        if now < *self.truncated_since.get_or_insert(now) + OUT_OF_RANGE_TIMEOUT {
            return Ok(());
        }

        let end = self.committed_end(feed, graph);
        let problem = format!("{} ends at offset {}, but was committed up to {end}", feed.partition, feed.position);
        Err(Error::diagnosed(Fault::ChangelogLost, Remedy::Reset, problem))
    }

    /// Runs the task, whose state is restored.
    fn start(
        &mut self,
        id: TaskId,
        shared: Shared<'_>,
        now: Now,
        requests: &mut Requests,
        out: &mut Outbox,
    ) -> Result<()> {
        if let Some(store) = self.store_without_checkpoint(shared.graph)? {
            // A member that has lost the task may have read its successor's first commit after the offsets.
            if !std::mem::replace(&mut self.lookup.is_repeated, true) {
                self.take_role(Role::Pending, now.mono, requests);
                return Ok(());
            }
            let mut sources = shared.graph.inputs(&shared.graph.parts[id.part]);
            if !sources.any(|topic| self.committed.positions.contains_key(&topic)) {
                let problem = format!("store {store} has state, but its inputs have no committed offsets");
                return Err(Error::diagnosed(Fault::OffsetsLost, Remedy::Reset, problem));
            }
            let warning = format!(
                "store {store} of task {id} has no checkpoint: if the group's offsets were set back, it counts \
                 records twice"
            );
            out.lines.push((Level::Warn, warning));
        }

        let stream_time = self.restore_clocks(shared)?;
        let mut task = Task::new(shared, id, &self.committed.positions, stream_time, now);
        if let Some(checkpoint) = &self.committed.checkpoint {
            task.resume_from(checkpoint, shared, now.mono);
        }
        task.follow_progress(shared, &self.state, now)?;
        self.take_role(Role::Running(task.into()), now.mono, requests);
        Ok(())
    }

    /// The name of a store with entries that no known commit accounts for.
    fn store_without_checkpoint<'a>(&self, graph: &'a Graph) -> Result<Option<&'a str>> {
        for feed in self.feeds.iter().filter(|feed| !graph.is_buffer(feed.store)) {
            let spec = &graph.stores[feed.store];
            if self.committed.mark(spec).is_none() && !self.state.scan(feed.store, (&[], None), 1)?.is_empty() {
                return Ok(Some(&spec.name));
            }
        }
        Ok(None)
    }

    /// Sets the stores' clocks, and returns the task's stream time.
    fn restore_clocks(&mut self, shared: Shared<'_>) -> Result<i64> {
        if shared.settings.has(Bug::ClocksNotRestored)
            || shared.settings.has(Bug::NoCheckpointLog) && self.committed.checkpoint.is_none()
        {
            self.state.clocks.fill(Clock::NEW);
            return Ok(-1);
        }

        let mut highest = -1;
        for feed in &self.feeds {
            let clock = match self.committed.mark(&shared.graph.stores[feed.store]) {
                Some(mark) => mark.clock,
                None => self.state.infer_clock(feed.store)?,
            };
            self.state.clocks[feed.store] = clock;
            highest = highest.max(clock.0);
        }
        Ok(self.committed.checkpoint.as_ref().map_or(highest, |checkpoint| checkpoint.time))
    }
}

impl Role {
    fn reads_changelogs(&self) -> bool {
        matches!(self, Self::Standby | Self::Pending | Self::Restoring)
    }
}

impl Feed {
    fn is_at_end(&self, client: &Client) -> bool {
        self.has_reached_end && client.lag(&self.partition) == Some(0)
    }
}

fn stores_of(graph: &Graph, task: TaskId) -> Vec<StoreId> {
    graph.parts.get(task.part).map_or_else(|| graph.global_stores().collect(), |part| part.stores.clone())
}

fn feeds_of(graph: &Graph, layout: &Layout, task: TaskId) -> Vec<Feed> {
    let mut feeds = Vec::new();
    for store in stores_of(graph, task) {
        let topic = graph.stores[store].topic;
        let partitions = if task == GLOBALS { 0..layout.partitions[topic] } else { task.partition..task.partition + 1 };
        for index in partitions {
            feeds.push(Feed { store, partition: layout.partition(topic, index), position: 0, has_reached_end: false });
        }
    }
    feeds
}
