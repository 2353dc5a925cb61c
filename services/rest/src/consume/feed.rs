//! An instance's session, with the records that it has fetched and its positions.
//!
//! An *instance* is a consumer of the v2 API. A partition's *position* is the offset of the next record to hand out to
//! the HTTP caller. The caller has processed everything below the *acknowledged* offset, which automatic commits store.
//!
//! Invariants:
//! * A partition's position passes a record only when that is handed out, or by a seek or a reset.
//! * An acknowledged offset is an earlier position, so a commit never skips a buffered record.
//! * No fetch is sent while the buffer is full.
//! * The buffer is a cache: dropping it changes no position.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::Bound;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, TopicId};
use highwater_client_machine::{
    ConsumeError, Event, GroupConfig, GroupOffsets, MemberError, Operation, OutOfRange, Position, TopicPartition,
    Topics,
};
use highwater_wire::records::Record;

use super::backlog::Backlog;
use super::cluster::{Boundary, Cluster, Commits, Partitions};
use super::fetcher::{FetchEvent, Fetcher};
use super::history::History;
use super::settings::Settings;
use crate::Proxy;
use crate::failure::Failure;
use crate::session::{CALL_TIMEOUT, client_config};

/// The buffered bytes at which fetching pauses. The fetches in flight come on top.
const BUFFER_BYTES_MAX: usize = 1 << 20;
/// How long a fetch waits for records. A seek can wait as long behind it.
const FETCH_WAIT: Duration = Duration::from_millis(250);
/// How soon a group's leader notices new topics and partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);

/// A consumer instance's fetched records and positions, for one assignment or one membership of a group.
pub(super) struct Feed {
    fetcher: Fetcher,
    reset: Boundary,
    /// If set, the only assigned partitions that `reset` applies to. The others begin at their start.
    history: Option<History>,
    proxy: Rc<Proxy>,
    phase: Phase,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The partition that was read last.
    reading: Option<TopicPartition>,
    buffered_bytes: usize,
    /// Whether fetching waits for the next request for records, because memory was short.
    is_dormant: bool,
    /// A failure of the whole feed that has not been reported.
    failure: Option<Failure>,
}

/// The state of the group membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// There is none: partitions are assigned by hand.
    Standalone,
    Joining,
    Member,
    /// The group waits for [`Feed::release`].
    Revoked,
    /// The membership has failed, or one of its topics is deleted. A new feed must join.
    Stale,
}

#[derive(Default)]
struct Partition {
    /// None of them is empty.
    records: VecDeque<Backlog>,
    /// The topic that `records` are from.
    topic_id: Option<TopicId>,
    /// The offset after what has been fetched; unknown until the first fetch of a group's member.
    fetched_end: Option<Offset>,
    /// The position before the last page, if that has records of the partition and no seek has followed.
    page_start: Option<Offset>,
    /// The offset below which the caller has processed everything.
    acknowledged: Option<Offset>,
    /// Whether `acknowledged` has yet to be committed.
    is_commit_due: bool,
    /// Whether fetching has ended with a failure.
    is_stopped: bool,
    /// That failure, until it is reported.
    failure: Option<Failure>,
}

impl Feed {
    pub(super) fn new(cluster: &Cluster, settings: &Settings) -> Self {
        let host = &cluster.proxy.host;
        let mut config = client_config(&**host);
        config.metadata_age_max = METADATA_AGE_MAX;
        config.consumer.fetch_wait_max = FETCH_WAIT;
        config.consumer.isolation = settings.isolation;
        config.consumer.out_of_range = match settings.reset {
            Boundary::End if settings.is_reset_set => OutOfRange::Latest,
            Boundary::Start | Boundary::End => OutOfRange::Earliest,
        };
        Self {
            fetcher: Fetcher::new(&cluster.proxy, &cluster.caller, &config),
            reset: settings.reset,
            history: None,
            proxy: Rc::clone(&cluster.proxy),
            phase: Phase::Standalone,
            partitions: BTreeMap::new(),
            reading: None,
            buffered_bytes: 0,
            is_dormant: false,
            failure: None,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn member(&self) -> Option<GroupOffsets> {
        self.fetcher.client().group_offsets()
    }

    pub(super) fn partitions(&self) -> Partitions {
        self.partitions.keys().cloned().collect()
    }

    pub(super) fn join(&mut self, group: String, topics: Vec<String>, history: Option<History>) {
        assert!(self.phase == Phase::Standalone && self.partitions.is_empty(), "only a new feed joins a group");
        self.phase = Phase::Joining;
        self.history = history;
        let group = GroupConfig::eager(group, CALL_TIMEOUT);
        self.fetcher.submit([Operation::Subscribe { group, topics: Topics::Named(topics) }]);
    }

    /// Leaves the group, if the feed is in one. If that fails, the member's session expires.
    pub(super) async fn leave(mut self) {
        self.forget_partitions();
        self.fetcher.pause(true);
        self.fetcher.submit([Operation::Leave]);
        while !matches!(poll_fn(|context| self.fetcher.poll_next(context)).await, FetchEvent::Other(Event::Left(_))) {}
    }

    /// Gives up the revoked partitions, and joins the next generation.
    pub(super) fn release(&mut self) {
        if self.phase == Phase::Revoked {
            self.phase = Phase::Joining;
            self.partitions.clear();
            self.fetcher.submit([Operation::Release]);
        }
    }

    /// Assigns a partition by hand.
    pub(super) fn assign(&mut self, partition: TopicPartition, offset: Offset) {
        self.partitions.insert(partition.clone(), Partition::default());
        self.seek(&partition, offset);
    }

    pub(super) fn unassign(&mut self, partition: &TopicPartition) {
        self.drop_records(partition);
        self.partitions.remove(partition);
        self.fetcher.submit([Operation::Unassign(partition.clone())]);
    }

    /// Whether a partition is assigned, and not revoked.
    pub(super) fn owns(&self, partition: &TopicPartition) -> bool {
        self.phase != Phase::Revoked && self.partitions.contains_key(partition)
    }

    /// Continues a partition at an offset, if it is still assigned.
    pub(super) fn seek(&mut self, partition: &TopicPartition, offset: Offset) {
        self.drop_records(partition);
        let Some(state) = self.partitions.get_mut(partition).filter(|_| self.phase != Phase::Revoked) else { return };
        state.fetched_end = Some(offset);
        state.page_start = None;
        state.is_stopped = false;
        state.failure = None;
        self.fetcher.submit([Operation::Assign { partition: partition.clone(), from: Position::Offset(offset) }]);
    }

    /// Whether this many bytes are buffered, or as many as will be.
    pub(super) fn has_buffered(&self, bytes: usize) -> bool {
        self.buffered_bytes >= bytes.clamp(1, BUFFER_BYTES_MAX)
    }

    /// The next partition after `previous` that has records, in a circle.
    pub(super) fn next_with_records(&self, previous: Option<&TopicPartition>) -> Option<TopicPartition> {
        let start = previous.map_or(Bound::Unbounded, Bound::Excluded);
        let after = self.partitions.range::<TopicPartition, _>((start, Bound::Unbounded));
        after
            .chain(&self.partitions)
            .find(|(_, state)| !state.records.is_empty())
            .map(|(partition, _)| partition.clone())
    }

    /// The id of the topic that a partition's records are from, if it is known.
    pub(super) fn topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.partitions.get(partition)?.topic_id
    }

    /// Notes that the records that are taken from now on belong to a new page.
    pub(super) fn begin_page(&mut self) {
        for state in self.partitions.values_mut() {
            state.page_start = None;
        }
    }

    /// Returns to the positions before the last page, which its caller has not received.
    pub(super) fn take_back_page(&mut self) {
        for partition in self.partitions() {
            if let Some(start) = self.partitions[&partition].page_start {
                self.seek(&partition, start);
            }
        }
    }

    /// A cursor at a partition's position. Reading from it moves nothing before [`advance`](Self::advance).
    pub(super) fn cursor(&self, partition: &TopicPartition) -> Option<Backlog> {
        self.partitions.get(partition)?.records.front().cloned()
    }

    /// Moves a position from `start` to a cursor's. Returns false if the records have been dropped since.
    pub(super) fn advance(&mut self, start: Offset, cursor: Backlog) -> bool {
        let Some(state) = self.partitions.get_mut(cursor.partition()) else { return false };
        let Some(former) = state.records.pop_front_if(|front| front.position() == start) else { return false };
        state.page_start.get_or_insert(start);
        self.buffered_bytes = self.buffered_bytes + cursor.bytes() - former.bytes();
        if !cursor.is_empty() {
            state.records.push_front(cursor);
        }
        true
    }

    /// Prepares to read a partition. Only one keeps a decompressed batch, or a feed could wait for its own memory.
    pub(super) fn switch_to(&mut self, partition: &TopicPartition) {
        let Some(former) = self.reading.replace(partition.clone()).filter(|former| former != partition) else { return };
        if let Some(front) = self.partitions.get_mut(&former).and_then(|state| state.records.front_mut()) {
            front.close();
        }
    }

    /// Releases the buffer. Its records are fetched again after [`resume`](Self::resume).
    pub(super) fn evict(&mut self) {
        self.is_dormant = true;
        for partition in self.partitions() {
            self.maybe_forget_topic(&partition);
            if let Some(cursor) = self.cursor(&partition) {
                self.drop_records(&partition);
                self.fetcher.rewind(&partition, cursor.position());
            }
        }
    }

    /// Lets fetching continue after a shortage of memory.
    pub(super) fn resume(&mut self) {
        self.is_dormant = false;
    }

    /// The offset of the next record of each partition, where it is known.
    pub(super) fn positions(&self) -> Commits {
        self.partitions
            .iter()
            .filter_map(|(partition, state)| Some((partition.clone(), (state.position()?, None))))
            .collect()
    }

    /// Notes that the caller has processed all that was handed out.
    pub(super) fn acknowledge(&mut self) {
        for state in self.partitions.values_mut() {
            state.acknowledge();
        }
    }

    pub(super) fn is_commit_due(&self) -> bool {
        self.partitions.values().any(|state| state.is_commit_due)
    }

    /// The acknowledged offsets that are not committed.
    pub(super) fn due_commits(&self) -> Commits {
        let due = self.partitions.iter().filter(|(_, state)| state.is_commit_due);
        due.filter_map(|(partition, state)| Some((partition.clone(), (state.acknowledged?, None)))).collect()
    }

    /// Notes that these partitions need no commit until they are acknowledged again.
    pub(super) fn settle(&mut self, commits: &Commits) {
        for (partition, state) in &mut self.partitions {
            if commits.contains_key(partition) {
                state.is_commit_due = false;
            }
        }
    }

    /// Keeps a failure for the next request for records.
    pub(super) fn fail(&mut self, failure: Failure) {
        self.failure = Some(failure);
    }

    pub(super) fn has_failure(&self) -> bool {
        self.failure.is_some()
            || self.partitions.values().any(|state| state.failure.is_some() && state.records.is_empty())
    }

    /// Returns the failures that no buffered record precedes as one error, once.
    pub(super) fn report_failure(&mut self) -> Result<(), Failure> {
        let drained = self.partitions.values_mut().filter(|state| state.records.is_empty());
        let failures = self.failure.take().into_iter().chain(drained.filter_map(|state| state.failure.take()));
        failures.min_by_key(|failure| failure.status).map_or(Ok(()), Err)
    }

    /// The partitions whose failure has been reported, each with its position.
    pub(super) fn stopped(&self) -> BTreeMap<TopicPartition, Option<Offset>> {
        let stopped = self.partitions.iter().filter(|(_, state)| state.is_stopped && state.failure.is_none());
        stopped.map(|(partition, state)| (partition.clone(), state.position())).collect()
    }

    /// Keeps heartbeats and fetches going while `work` runs.
    pub(super) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let outcome = work.as_mut().poll(context);
            if outcome.is_pending() {
                self.drive(context);
            }
            outcome
        })
        .await
    }

    /// Handles all that the session has received. Returns whether there was anything.
    pub(super) fn drive(&mut self, context: &mut Context<'_>) -> bool {
        let mut has_changed = false;
        loop {
            self.fetcher.pause(self.is_dormant || self.buffered_bytes >= BUFFER_BYTES_MAX);
            let Poll::Ready(event) = self.fetcher.poll_next(context) else { return has_changed };
            match event {
                FetchEvent::Records(backlog) => {
                    self.handle_fetched(&backlog.partition().clone(), backlog.end(), Some(backlog));
                }
                FetchEvent::Rejected(failure) => {
                    self.is_dormant = true;
                    self.fail(failure);
                }
                FetchEvent::Other(event) => self.handle(event),
            }
            has_changed = true;
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::ReachedEnd { partition, offset } => self.handle_fetched(&partition, offset, None),
            Event::ConsumeFailed { partition, error } => self.handle_failed(&partition, &error),
            Event::Assigned { partitions } => self.handle_assigned(partitions),
            Event::Revoking { .. } => {
                self.phase = Phase::Revoked;
                for partition in self.partitions() {
                    self.drop_records(&partition);
                }
            }
            Event::Lost { .. } => {
                self.phase = Phase::Joining;
                self.forget_partitions();
            }
            Event::Left(outcome) => {
                self.phase = Phase::Stale;
                self.forget_partitions();
                self.failure = outcome.err().map(|error| member_failure(&error));
            }
            _ => {}
        }
    }

    /// Reads the group's whole assignment, from its committed offsets.
    fn handle_assigned(&mut self, partitions: Vec<(TopicPartition, Option<Offset>)>) {
        self.phase = Phase::Member;
        self.is_dormant = false;

        let image = self.proxy.host.image();
        let mut operations = Vec::new();
        for (partition, committed) in partitions {
            let is_new = self.history.as_ref().is_some_and(|history| !history.includes(&partition, &image));
            let reset = match self.reset {
                Boundary::End if !is_new => Position::Latest,
                Boundary::Start | Boundary::End => Position::Earliest,
            };
            self.partitions.insert(partition.clone(), Partition::default());
            operations.push(Operation::Assign { partition, from: committed.map_or(reset, Position::Offset) });
        }
        self.fetcher.submit(operations);
    }

    fn handle_fetched(&mut self, partition: &TopicPartition, end: Offset, records: Option<Backlog>) {
        self.maybe_forget_topic(partition);
        let Some(state) = self.partitions.get_mut(partition) else { return };
        self.buffered_bytes += records.iter().map(Backlog::bytes).sum::<usize>();
        state.records.extend(records);

        // Without a committed start, the partition's next owner would reset to a later end and skip records.
        if state.fetched_end.replace(end).is_none() && self.reset == Boundary::End {
            state.acknowledge();
        }
    }

    fn handle_failed(&mut self, partition: &TopicPartition, error: &ConsumeError) {
        let Some(state) = self.partitions.get_mut(partition) else { return };
        let failure = Failure::of_fetch(partition, error);
        if failure.status == 404 && self.phase != Phase::Standalone {
            self.phase = Phase::Stale;
        } else {
            state.is_stopped = true;
            state.failure = Some(failure);
        }
    }

    /// Drops the records of a deleted topic, whose offsets must not be fetched again from another of the same name.
    fn maybe_forget_topic(&mut self, partition: &TopicPartition) {
        let client = self.fetcher.client();
        let Some(state) = self.partitions.get_mut(partition) else { return };
        let Some(current) = client.position_topic_id(partition) else { return };
        if state.topic_id.replace(current).is_some_and(|former| former != current) {
            self.buffered_bytes -= state.records.drain(..).map(|backlog| backlog.bytes()).sum::<usize>();
            state.fetched_end = client.position(partition);
            state.page_start = None;
            state.acknowledged = None;
            state.is_commit_due = false;
        }
    }

    fn forget_partitions(&mut self) {
        self.partitions.clear();
        self.buffered_bytes = 0;
    }

    /// Empties a partition's buffer, and keeps its position.
    fn drop_records(&mut self, partition: &TopicPartition) {
        let Some(state) = self.partitions.get_mut(partition) else { return };
        state.fetched_end = state.position();
        self.buffered_bytes -= std::mem::take(&mut state.records).iter().map(Backlog::bytes).sum::<usize>();
    }
}

impl Partition {
    fn position(&self) -> Option<Offset> {
        self.records.front().map(Backlog::position).or(self.fetched_end)
    }

    fn acknowledge(&mut self) {
        let position = self.position();
        if self.acknowledged != position {
            self.acknowledged = position;
            self.is_commit_due = true;
        }
    }
}

/// The bytes of a record's key and value.
pub(super) fn payload_bytes(record: &Record) -> usize {
    [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum()
}

fn member_failure(error: &MemberError) -> Failure {
    match error {
        MemberError::Refused(code) => Failure::of_kafka(*code, Some("the instance cannot join its group")),
        MemberError::TimedOut(_) | MemberError::NotCommitted => Failure::new(503, error),
        MemberError::Malformed(_) => Failure::new(50002, error),
    }
}
