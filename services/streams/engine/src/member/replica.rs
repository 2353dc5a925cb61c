//! A member's copy of one task's state, in whatever role: it follows the changelogs, runs the task, or only keeps its file.
//!
//! The copy stays open when its role changes, so no two databases ever have the same file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{CommandId, Offset};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Client, Command, Completion, ConsumeError, Operation, Position, TopicPartition};

use super::{GLOBALS, Level, Member, Outbox, RETRY_PAUSE, Requests, Stats};
use crate::checkpoint::Checkpoint;
use crate::context::Shared;
use crate::description::check_store;
use crate::error::fail;
use crate::layout::{Layout, TaskId};
use crate::state::{Clock, Disk, DiskError, Layer, Marks, State};
use crate::task::Task;
use crate::topology::{Graph, StoreId, TopicId, TopicRole};
use crate::{Bug, Error, ErrorKind, Result, Settings};

/// How long an offset may be out of range, as it is for a deposed leader or for a member that has lost its task.
const OUT_OF_RANGE_TIMEOUT: Duration = Duration::from_secs(20);
const FILE_SUFFIX: &str = ".redb";

pub(super) struct Replica {
    pub role: Role,
    /// Whether it must give its task up.
    pub is_revoked: bool,
    pub state: State,
    pub feeds: Vec<Feed>,
    /// While it restores or runs: the task's last commit.
    pub committed: Committed,
    /// The request for that.
    pub lookup: Option<CommandId>,
    /// Nothing is asked or fetched again before.
    pub retry_at: Instant,
    pub purge_at: Instant,
    role_since: Instant,
    /// When it last ran its task or followed its changelogs, by the wall clock.
    current_at: i64,
    /// The partitions that the client reads for it, and whether each is paused.
    assigned: BTreeMap<TopicPartition, bool>,
    failing_since: Option<Instant>,
    /// Whether it has found state without offsets, and has asked for them again.
    has_asked_again: bool,
    /// `None` for a task without stores.
    local: Option<Local>,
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

#[derive(Default)]
pub(super) struct Committed {
    pub positions: BTreeMap<TopicId, i64>,
    pub checkpoint: Option<Checkpoint>,
}

struct Local {
    /// Tells it from an earlier file of its name.
    id: CommandId,
    disk: Disk,
    marks: Marks,
    flush_at: Instant,
    is_flushing: bool,
}

/// Writes committed state to the local disk.
pub struct Flush {
    /// For whoever has several members. It comes back in [`Flushed`].
    pub owner: u64,
    id: CommandId,
    disk: Disk,
    stores: Vec<(String, Arc<Layer>)>,
    marks: Marks,
}

/// The outcome of a [`Flush`].
pub struct Flushed {
    /// That of the [`Flush`].
    pub owner: u64,
    id: CommandId,
    outcome: Result<(), DiskError>,
}

impl Flush {
    /// Blocks until it is done.
    pub fn run(self) -> Flushed {
        Flushed { owner: self.owner, id: self.id, outcome: self.disk.write(&self.stores, &self.marks) }
    }
}

impl Replica {
    pub fn is_active(&self) -> bool {
        matches!(self.role, Role::Pending | Role::Restoring | Role::Running(_))
    }

    /// Whether it has once had all that its topics had.
    pub fn is_loaded(&self) -> bool {
        self.feeds.iter().all(|feed| feed.has_reached_end)
    }

    pub fn is_warm(&self, client: &Client, settings: &Settings) -> bool {
        let lag = || self.feeds.iter().map(|feed| client.lag(&feed.partition)).sum::<Option<u64>>();
        matches!(self.role, Role::Standby) && lag().is_some_and(|lag| lag <= settings.acceptable_lag)
    }

    /// Whether the brokers may have removed a tombstone that it has not read.
    fn is_old(&self, now: Now, settings: &Settings) -> bool {
        self.position() > 0 && now.wall.0.saturating_sub(self.current_at) > settings.state_age_max_ms()
    }

    pub fn is_flushing(&self) -> bool {
        self.local.as_ref().is_some_and(|local| local.is_flushing)
    }

    pub fn position(&self) -> i64 {
        self.feeds.iter().map(|feed| feed.position).fold(0, i64::saturating_add)
    }

    pub fn buffered_bytes(&self) -> usize {
        if let Role::Running(task) = &self.role { task.inputs.iter().map(|input| input.bytes).sum() } else { 0 }
    }

    pub fn take_role(&mut self, role: Role, now: Instant, requests: &mut Requests) {
        if std::mem::discriminant(&role) == std::mem::discriminant(&self.role) {
            return;
        }
        let follows = |role: &Role| matches!(role, Role::Standby | Role::Pending | Role::Restoring);
        if !follows(&role) || !follows(&self.role) {
            std::mem::take(&mut self.assigned)
                .into_keys()
                .for_each(|partition| requests.command(Command::Unassign(partition)));
        }
        (self.role, self.role_since, self.lookup, self.failing_since) = (role, now, None, None);
        self.is_revoked &= self.is_active();
    }

    pub fn commit(&mut self, committed: Committed, graph: &Graph) {
        self.state.commit();
        let marks = &committed.checkpoint.as_ref().expect("it was sealed with one").stores;
        self.feeds.iter_mut().for_each(|feed| feed.position = marks[&graph.stores[feed.store].name].end);
        self.committed = committed;
    }

    pub fn handle_fetch(
        &mut self,
        now: Instant,
        completion: Completion,
        stats: &mut Stats,
        out: &mut Outbox,
    ) -> Result<()> {
        let (partition, records, end) = match completion {
            Completion::Fetched { partition, records, .. } => (partition, records, None),
            Completion::ReachedEnd { partition, offset } => (partition, Vec::new(), Some(offset.0)),
            Completion::ConsumeFailed { partition, error } => {
                return self.handle_failure(now, &partition, &error, stats, out);
            }
            _ => return Ok(()),
        };
        if !self.assigned.contains_key(&partition) {
            return Ok(());
        }
        if let Role::Running(task) = &mut self.role {
            let input = task
                .inputs
                .iter_mut()
                .find(|input| input.partition == partition)
                .expect("it was assigned for the task");
            match end {
                Some(end) => {
                    task.is_dirty |= input.reach_end(end) && task.inputs.iter().all(|it| it.position.is_some())
                }
                None => input.extend(records),
            }
            return Ok(());
        }
        let feed = self.feeds.iter_mut().find(|feed| feed.partition == partition).expect("it was assigned for a store");
        for record in &records {
            let Some(key) = &record.key else { continue };
            self.state.restore(feed.store, key, record.value.as_deref(), record.timestamp)?;
        }
        stats.restored += records.len() as u64;
        feed.position = end.or(records.last().map(|record| record.offset + 1)).unwrap_or(feed.position);
        feed.has_reached_end |= end.is_some();
        Ok(())
    }

    fn handle_failure(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
        error: &ConsumeError,
        stats: &mut Stats,
        out: &mut Outbox,
    ) -> Result<()> {
        if self.assigned.remove(partition).is_none() {
            return Ok(());
        }
        if let (ConsumeError::OutOfRange(_), Role::Running(task)) = (error, &mut self.role)
            && let Some(input) = task.inputs.iter_mut().find(|input| input.is_progress && input.partition == *partition)
        {
            // Progress may expire. Its records are then read in the order of their offsets.
            stats.warn(now, "progress", out, || format!("cannot read {partition}: {error}; it is read from its start"));
            input.fetched = None;
            self.retry_at = now + RETRY_PAUSE;
            return Ok(());
        }
        // Failures that are far apart have different causes.
        let since = self.failing_since.filter(|_| now <= self.retry_at + OUT_OF_RANGE_TIMEOUT / 4).unwrap_or(now);
        (self.failing_since, self.retry_at) = (Some(since), now + RETRY_PAUSE);
        match (error, &self.role) {
            (ConsumeError::OutOfRange(_), Role::Standby | Role::Pending | Role::Restoring) => {
                self.state.is_damaged.set(true)
            }
            _ if now < since + OUT_OF_RANGE_TIMEOUT && !error.to_string().contains("AUTHORIZATION") => {
                stats.warn(now, "fetch", out, || format!("cannot read {partition}: {error}"));
            }
            (ConsumeError::OutOfRange(_), _) => {
                fail!(
                    Topic,
                    "cannot read {partition}: {error}, so records were deleted before they were processed; reset the group's offsets to go on without them"
                )
            }
            _ => fail!(Topic, "cannot read {partition}: {error}"),
        }
        Ok(())
    }

    /// Makes the client read what the role needs. An input is paused while much of it waits, as it does behind another.
    fn review_partitions(&mut self, now: Instant, shared: Shared<'_>, buffer_bytes: usize, requests: &mut Requests) {
        let mut want = |partition: &TopicPartition, from: Position, is_paused: bool| {
            if !self.assigned.contains_key(partition) && self.retry_at <= now {
                self.assigned.insert(partition.clone(), false);
                requests.command(Command::Unassign(partition.clone()));
                requests.command(Command::Assign { partition: partition.clone(), from });
            }
            if self.assigned.get_mut(partition).is_some_and(|was| std::mem::replace(was, is_paused) != is_paused) {
                let partitions = vec![partition.clone()];
                requests.operations.push(if is_paused {
                    Operation::Pause(partitions)
                } else {
                    Operation::Resume(partitions)
                });
            }
        };
        match &self.role {
            Role::Dormant => {}
            Role::Standby | Role::Pending | Role::Restoring => {
                for Feed { partition, position, .. } in &self.feeds {
                    want(
                        partition,
                        if *position == 0 { Position::Earliest } else { Position::Offset(Offset(*position)) },
                        false,
                    );
                }
            }
            Role::Running(task) => {
                for input in &task.inputs {
                    let is_stream =
                        input.is_stream(shared.graph) && shared.graph.topics[input.topic].role == TopicRole::External;
                    let start =
                        if is_stream && shared.settings.starts_at_end { Position::Latest } else { Position::Earliest };
                    want(
                        &input.partition,
                        input.fetched.map_or(start, |at| Position::Offset(Offset(at))),
                        input.bytes > buffer_bytes,
                    );
                }
            }
        }
    }

    /// Without a checkpoint, all that the changelogs have counts, so no transaction may be open in them.
    fn is_restored(&self, graph: &Graph, client: &Client) -> bool {
        let mark = |feed: &Feed| self.committed.checkpoint.as_ref()?.stores.get(&graph.stores[feed.store].name);
        self.feeds.iter().all(|feed| match mark(feed) {
            Some(mark) => feed.position >= mark.end,
            None => feed.has_reached_end && client.lag(&feed.partition) == Some(0),
        })
    }

    fn start(&mut self, id: TaskId, shared: Shared<'_>, now: Now, requests: &mut Requests) -> Result<()> {
        let checkpoint = self.committed.checkpoint.as_ref().filter(|_| !shared.settings.has(Bug::ClocksNotRestored));
        for feed in &self.feeds {
            let name = &shared.graph.stores[feed.store].name;
            self.state.clocks[feed.store] =
                checkpoint.and_then(|it| it.stores.get(name)).map_or(Clock::NEW, |mark| mark.clock);
            if self.committed.positions.is_empty() && !self.state.scan(feed.store, (&[], None), 1)?.is_empty() {
                // A member that has lost the task may have read its successor's first commit after the offsets.
                if !std::mem::replace(&mut self.has_asked_again, true) {
                    self.take_role(Role::Pending, now.mono, requests);
                    return Ok(());
                }
                let topic = &feed.partition.topic;
                fail!(
                    State,
                    "store {name} has state, but its inputs have no committed offsets and would be counted twice: set the group's offsets, or delete topic {topic}"
                );
            }
        }
        let mut task = Task::new(shared, id, &self.committed.positions, checkpoint.map_or(-1, |it| it.time), now);
        task.follow_progress(shared, &self.state, now.mono)?;
        self.take_role(Role::Running(task.into()), now.mono, requests);
        Ok(())
    }

    fn maybe_flush(&mut self, now: Now, is_urgent: bool, settings: &Settings, out: &mut Outbox) {
        let Some(local) = self.local.as_mut().filter(|it| !it.is_flushing && (is_urgent || it.flush_at <= now.mono))
        else {
            return;
        };
        if self.state.bytes()[2] == 0 {
            return;
        }
        local.marks.offsets = self.feeds.iter().map(|feed| (feed.partition.to_string(), feed.position)).collect();
        (local.marks.current_at, local.is_flushing, local.flush_at) =
            (self.current_at, true, now.mono + settings.flush_interval);
        out.flushes.push(Flush {
            owner: 0,
            id: local.id,
            disk: local.disk.clone(),
            stores: self.state.begin_flush(),
            marks: local.marks.clone(),
        });
    }
}

impl Member {
    /// Opens the files of this topology's tasks, so that the leader learns of them, and deletes those of others.
    pub(super) fn open_local_state(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let (graph, layout) = (&self.topology.0, self.layout.as_ref().expect("it was just adopted"));
        let tasks: BTreeMap<_, _> =
            layout.tasks(graph).chain([GLOBALS]).filter_map(|it| Some((file_name(graph, it)?, it))).collect();
        for name in self.directory.list().map_err(unusable)?.iter().filter(|name| name.ends_with(FILE_SUFFIX)) {
            match tasks.get(name) {
                Some(task) => self.open(now, *task, out)?,
                None => self.directory.remove(name).map_err(unusable)?,
            }
        }
        self.open_globals(now, out)
    }

    /// Also adds the partitions that their topics have got since.
    pub(super) fn open_globals(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if self.topology.0.global_stores().next().is_some() {
            self.open(now, GLOBALS, out)?;
            let (all, globals) = (
                feeds(&self.topology.0, self.layout.as_ref().expect("it was adopted"), GLOBALS),
                self.replicas.get_mut(&GLOBALS).expect("it is open"),
            );
            let new: Vec<_> =
                all.into_iter().filter(|new| !globals.feeds.iter().any(|old| old.partition == new.partition)).collect();
            globals.feeds.extend(new);
            globals.take_role(Role::Standby, now.mono, &mut self.requests);
        }
        Ok(())
    }

    /// Makes sure that a task has a replica, with whatever its file has.
    pub(super) fn open(&mut self, now: Now, task: TaskId, out: &mut Outbox) -> Result<()> {
        if self.replicas.contains_key(&task) {
            return Ok(());
        }
        let (graph, layout) = (&*self.topology.0, self.layout.as_ref().expect("it has tasks"));
        let mut replica = Replica {
            role: Role::Dormant,
            is_revoked: false,
            state: State::new(graph, &stores_of(graph, task)),
            feeds: feeds(graph, layout, task),
            committed: Committed::default(),
            lookup: None,
            retry_at: now.mono,
            purge_at: now.mono,
            role_since: now.mono,
            current_at: now.wall.0,
            assigned: BTreeMap::new(),
            failing_since: None,
            has_asked_again: false,
            local: None,
        };
        if let Some(name) = file_name(graph, task) {
            if let Err(DiskError::Damaged(reason)) = self.load(now, &name, &mut replica) {
                self.stats.rebuilds += 1;
                out.lines
                    .push((Level::Warn, format!("the local state in {name} is rebuilt from its changelog: {reason}")));
                replica.state = State::new(&self.topology.0, &stores_of(&self.topology.0, task));
                self.directory.remove(&name).map_err(unusable)?;
            }
            if replica.local.is_none() {
                self.load(now, &name, &mut replica)
                    .map_err(|(DiskError::Damaged(it) | DiskError::Failed(it))| unusable(it))?;
            }
        }
        self.replicas.insert(task, replica);
        Ok(())
    }

    fn load(&mut self, now: Now, name: &str, replica: &mut Replica) -> Result<(), DiskError> {
        let (graph, layout) = (&*self.topology.0, self.layout.as_ref().expect("it has tasks"));
        // A member may get every task, and a cache cannot shrink.
        let files = layout.tasks(graph).chain([GLOBALS]).filter(|task| !stores_of(graph, *task).is_empty()).count();
        let file = self.directory.open(name).map_err(|error| DiskError::Failed(error.to_string()))?;
        let (disk, found) =
            Disk::open(file, self.settings.memory_bytes / 4 / files, !self.settings.has(Bug::NoChecksums))?;
        let topics = replica
            .feeds
            .iter()
            .map(|feed| &graph.stores[feed.store])
            .map(|it| (it.name.clone(), layout.ids[it.topic]))
            .collect();
        let marks =
            found.unwrap_or(Marks { topics: BTreeMap::clone(&topics), current_at: now.wall.0, ..Marks::default() });
        if marks.topics != topics {
            return Err(DiskError::Damaged("it is of other stores or topics".to_owned()));
        }
        replica.state.read_from(&disk)?;
        replica.current_at = marks.current_at;
        replica
            .feeds
            .iter_mut()
            .for_each(|feed| feed.position = marks.offsets.get(&feed.partition.to_string()).copied().unwrap_or(0));
        let flush_at = now.mono + self.settings.flush_interval;
        replica.local = Some(Local { id: self.requests.next_id(), disk, marks, flush_at, is_flushing: false });
        Ok(())
    }

    /// Takes a task's last commit, and checks that it is of these stores.
    pub(super) fn restore(&mut self, now: Now, task: TaskId, mut committed: Committed) -> Result<()> {
        let (graph, layout) = (&self.topology.0, self.layout.as_ref().expect("it has tasks"));
        let replica = self.replicas.get_mut(&task).expect("it has asked");
        for spec in replica.feeds.iter().map(|feed| &graph.stores[feed.store]) {
            let Some(mark) = committed.checkpoint.as_mut().and_then(|it| it.stores.get_mut(&spec.name)) else {
                continue;
            };
            check_store(&spec.name, &mark.kind, Some(&spec.signature))?;
            if mark.topic != layout.ids[spec.topic] as u32 {
                let topic = &layout.names[spec.topic];
                fail!(
                    State,
                    "topic {topic} was deleted with the state of store {}: reset the group's offsets to compute it again",
                    spec.name
                );
            }
            mark.end = if self.settings.has(Bug::NoTailRestored) { 0 } else { mark.end };
        }
        replica.committed = committed;
        replica.take_role(Role::Restoring, now.mono, &mut self.requests);
        Ok(())
    }

    pub(super) fn handle_flushed(&mut self, Flushed { id, outcome, .. }: Flushed, out: &mut Outbox) -> Result<()> {
        let Some(replica) = self.replicas.values_mut().find(|it| it.local.as_ref().is_some_and(|local| local.id == id))
        else {
            return Ok(());
        };
        let local = replica.local.as_mut().expect("it was found by it");
        self.work_at = Some(Instant(0));
        match outcome.and_then(|()| replica.state.read_from(&local.disk)) {
            Ok(()) => local.is_flushing = false,
            Err(DiskError::Damaged(reason)) => {
                out.lines.push((Level::Warn, format!("cannot write the local state: {reason}")));
                replica.state.is_damaged.set(true);
            }
            Err(DiskError::Failed(reason)) => {
                replica.local = None;
                return Err(unusable(reason));
            }
        }
        Ok(())
    }

    pub(super) fn review_replicas(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        self.remove_unusable(now, out)?;
        let (graph, layout) = (&*self.topology.0, self.layout.as_ref().expect("it was adopted"));
        let (shared, budget) =
            (Shared { graph, layout, settings: &self.settings, globals: None }, self.settings.memory_bytes);
        let is_urgent = self.state_bytes()[2] > budget / 8 || self.ending.is_some();
        let inputs: usize = self
            .replicas
            .values()
            .map(|it| if let Role::Running(task) = &it.role { task.inputs.len() } else { 0 })
            .sum();
        for (id, replica) in &mut self.replicas {
            if matches!(replica.role, Role::Restoring)
                && !replica.is_revoked
                && replica.is_restored(graph, &self.client)
            {
                match replica.start(*id, shared, now, &mut self.requests) {
                    Err(_) if replica.state.is_damaged.get() => continue,
                    outcome => outcome?,
                }
                self.work_at = Some(now.mono);
            }
            let is_following = replica.feeds.iter().all(|feed| self.client.lag(&feed.partition).is_some());
            if matches!(replica.role, Role::Running(_)) || is_following || replica.position() == 0 {
                replica.current_at = now.wall.0;
            }
            // An old copy reads nothing before the checkpoint shows whether it has missed anything.
            if !replica.is_old(now, &self.settings) {
                replica.review_partitions(now.mono, shared, budget / 8 / inputs.max(1), &mut self.requests);
            }
            replica.maybe_flush(now, is_urgent || matches!(replica.role, Role::Dormant), &self.settings, out);
        }
        Ok(())
    }

    /// Deletes the copies that are damaged, too old to catch up, or no longer needed. One that has a role starts over.
    fn remove_unusable(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        let (settings, graph) = (&self.settings, &self.topology.0);
        let is_expired =
            |it: &Replica| matches!(it.role, Role::Dormant) && it.role_since + settings.cleanup_delay <= now.mono;
        let is_outdated = |it: &Replica| match it.role {
            Role::Standby => it.is_old(now, settings),
            Role::Restoring => it.is_old(now, settings) && !it.is_restored(graph, &self.client),
            Role::Dormant | Role::Pending | Role::Running(_) => false,
        };
        let doomed =
            self.replicas.iter().filter(|(_, it)| it.state.is_damaged.get() || is_expired(it) || is_outdated(it));
        for id in doomed.map(|(id, _)| *id).collect::<Vec<_>>() {
            if matches!(self.replicas[&id].role, Role::Running(_)) {
                self.roll_back(now);
            }
            let mut old = self.replicas.remove(&id).expect("it was just listed");
            let (role, is_revoked) = (std::mem::replace(&mut old.role, Role::Dormant), old.is_revoked);
            old.assigned.into_keys().for_each(|partition| self.requests.command(Command::Unassign(partition)));
            file_name(&self.topology.0, id).map_or(Ok(()), |name| self.directory.remove(&name)).map_err(unusable)?;
            if !matches!(role, Role::Dormant) {
                self.stats.rebuilds += 1;
                out.lines.push((
                    Level::Warn,
                    format!(
                        "the local state of {} is damaged or outdated, and is rebuilt",
                        file_name(&self.topology.0, id).unwrap_or_default()
                    ),
                ));
                self.open(now, id, out)?;
                let new = self.replicas.get_mut(&id).expect("it was just opened");
                (new.role, new.is_revoked, new.committed, new.retry_at) =
                    (role, is_revoked, old.committed, old.retry_at);
            }
        }
        Ok(())
    }
}

fn stores_of(graph: &Graph, task: TaskId) -> Vec<StoreId> {
    graph.parts.get(task.part).map_or_else(|| graph.global_stores().collect(), |part| part.stores.clone())
}

/// It has a store's name, which stays when sub-topologies get other numbers.
fn file_name(graph: &Graph, task: TaskId) -> Option<String> {
    let name = &graph.stores[*stores_of(graph, task).first()?].name;
    Some(if task == GLOBALS {
        format!("global{FILE_SUFFIX}")
    } else {
        format!("{name}-{}{FILE_SUFFIX}", task.partition)
    })
}

fn feeds(graph: &Graph, layout: &Layout, task: TaskId) -> Vec<Feed> {
    let of_store = |store: StoreId| {
        let topic = graph.stores[store].topic;
        let partitions = if task == GLOBALS { 0..layout.partitions[topic] } else { task.partition..task.partition + 1 };
        partitions.map(move |index| Feed {
            store,
            partition: layout.partition(topic, index),
            position: 0,
            has_reached_end: false,
        })
    };
    stores_of(graph, task).into_iter().flat_map(of_store).collect()
}

fn unusable(reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::State, format_args!("cannot use state.dir: {reason}"))
}
