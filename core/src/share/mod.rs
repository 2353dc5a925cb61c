//! The share partitions that a shard leads: one queue for each share group and partition.
//!
//! The first request loads a queue from the group's coordinator, and it ends with the leadership, at a reset, or when
//! it has been idle for a while. An input only marks the queues that it concerns as dirty. The timeout that follows a
//! batch of inputs then serves their fetches and starts their reads and writes, so these are shared.
//!
//! | module | responsibility |
//! |---|---|
//! | `queue` | the decisions for one share partition, over its `runs`, `journal` and `chunks` |
//! | `pace`, `suspicion` | how many records a fetch gets, by the speed of the members and by the past of the records |
//! | `fetches` | fetches that wait for records or for a leadership check |
//! | `updates` | acknowledgements, redrives and starts that wait to be stored |
//! | `writer` | requests to the coordinators |
//! | `reader` | jobs that read the log, and the memory of their chunks |
//! | `letters` | dead letters |
//! | `retention` | which expired records no share group needs |
//!
//! Invariants, asserted by [`SharePartitions::check`]:
//! * Only partitions that are led here have queues.
//! * Every waiting request has a deadline.

mod backlog;
mod chunks;
mod fetches;
mod journal;
mod letters;
mod pace;
mod queue;
mod reader;
mod retention;
mod runs;
mod stagger;
mod suspicion;
mod updates;
mod warnings;
mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use self::fetches::Fetch;
use self::journal::{Entry, Mark};
use self::letters::Letters;
use self::queue::Queue;
use self::reader::Reads;
pub(crate) use self::retention::ProgressSurvey;
use self::suspicion::Rivals;
use self::updates::Update;
use self::writer::Writer;
use crate::event::{Event, ShareEvent, ShareWarning};
use crate::group::GroupId;
use crate::ids::{JobId, LeaderEpoch, PartitionId};
use crate::measure::ShareMeasures;
use crate::message::{PartitionResponse, ShareMember, ShareRequest, ShareResponse, ShareSessionId};
use crate::metadata::{Checked, Image};
use crate::outbox::Outbox;
use crate::partition::{self, Caller, LocalReplicas};
use crate::rpc::{BrokerRpc, QueueId};
use crate::time::{Instant, Now, Reason};

/// A timestamp that is further ahead is wrong: its record's delay counts from now, and it has no age.
const CLOCK_SKEW_MS_MAX: i64 = 10_000;

/// The queues of one shard.
const QUEUES_MAX: usize = 50_000;

/// Each queue may have this fraction of the shard's limit of runs, whatever the others have.
const RUNS_GUARANTEED_DIVISOR: usize = 10_000;

/// How often a queue checks that its state has not been reset, and frees what it does not use.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// A queue that has had no member and no work for so long is unloaded.
const QUEUE_IDLE_MAX: Duration = Duration::from_secs(300);

/// The number of a waiting request, in the order of arrival.
type RequestId = u64;

/// The share partitions that a shard leads, with one queue for each share group and partition.
#[derive(Default)]
pub(crate) struct SharePartitions {
    queues: BTreeMap<QueueId, Box<Hosted>>,
    groups: BTreeMap<GroupId, Group>,
    dirty: BTreeSet<QueueId>,
    timers: BTreeSet<(Instant, Timer)>,
    fetches: BTreeMap<RequestId, Fetch>,
    fetches_by_caller: BTreeMap<Caller, RequestId>,
    updates: BTreeMap<RequestId, Update>,
    reads: Reads,
    rpcs: Vec<BrokerRpc>,
    /// The last number that a queue or a request has got.
    last_number: u64,
    /// The sequence number of the last request to a coordinator.
    sequence: i64,
    runs: usize,
}

/// What the share partitions borrow from the rest of the shard.
pub(crate) struct Host<'a> {
    /// With the wall clock time that the brokers agree on.
    pub now: Now,
    pub image: &'a Image,
    pub replicas: &'a mut dyn LocalReplicas,
    pub out: &'a mut Outbox,
}

/// A queue, and what waits for it.
struct Hosted {
    group: GroupId,
    queue: Checked<Queue>,
    /// 0 until the state is loaded.
    state_id: i64,
    /// Until it has a start offset: the leader epoch after which the group owes all records, if there is one.
    owed_after: Option<LeaderEpoch>,
    /// The fetches that wait for records.
    waiting: BTreeSet<RequestId>,
    /// The fetches that have records of this queue, and wait for a leadership check.
    unconfirmed: BTreeSet<RequestId>,
    /// The updates that wait for the coordinator, each with its row.
    updates: VecDeque<(Mark, RequestId, usize)>,
    /// The updates that wait for a start offset, each with its row.
    starts: Vec<(RequestId, usize)>,
    /// The job in progress, if its result is still wanted.
    job: Option<JobId>,
    cache_misses: u8,
    /// Whether a fetch has come by since the last read.
    has_demand: bool,
    letters: Letters,
    /// The members that the next request asks the coordinator about.
    silent_members: Vec<String>,
    used_at: Instant,
    review_at: Instant,
    /// Its timer and its runs, as the shard has them on record.
    timer: Instant,
    runs: usize,
}

#[derive(Default)]
struct Group {
    queues: BTreeMap<PartitionId, QueueId>,
    writer: Writer,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Queue(QueueId),
    Fetch(RequestId),
    Update(RequestId),
    Writer(GroupId),
}

impl SharePartitions {
    pub fn handle_request(&mut self, host: &mut Host<'_>, caller: Caller, request: ShareRequest) {
        match request {
            ShareRequest::Fetch(request) => self.begin_fetch(host, caller, request),
            ShareRequest::StopWaiting => self.stop_waiting(host, caller),
            ShareRequest::GiveBack(member, partition, ranges) => {
                if let Some(id) = self.find(&member.group, partition) {
                    self.touch(id).queue.give_back(host.now.mono, &member.id, &ranges);
                }
            }
            ShareRequest::Acknowledge(request) => self.acknowledge(host, caller, &request),
            ShareRequest::Release(member, session) => self.release(host, &member, session),
            ShareRequest::Redrive(partition, request) => self.redrive(host, caller, partition, &request),
            ShareRequest::Start(group, partitions) => self.start(host, caller, &group, &partitions),
            ShareRequest::DescribeBacklog(starts) => {
                let backlogs = starts.into_iter().map(|(id, start)| backlog::describe(host, id, start)).collect();
                respond(caller, ShareResponse::DescribeBacklog(backlogs), host.out);
            }
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Wakes the fetches that wait for a partition's high watermark or for a leadership check.
    #[inline]
    pub fn note_progress(&mut self, partition: PartitionId) {
        if self.is_empty() {
            return;
        }
        let is_awaited = |hosted: &Hosted| !hosted.waiting.is_empty() || !hosted.unconfirmed.is_empty();
        let queues = self.queues.range(QueueId::all_of(partition));
        self.dirty.extend(queues.filter(|(_, hosted)| is_awaited(hosted)).map(|(id, _)| *id));
    }

    /// Wakes the queues of a partition, of which more has been read from tiered storage.
    pub fn note_loaded(&mut self, partition: PartitionId) {
        self.dirty.extend(self.queues.range(QueueId::all_of(partition)).map(|(id, _)| *id));
    }

    /// Applies the groups' settings in a new image.
    pub fn adopt(&mut self, image: &Image) {
        for (id, hosted) in &mut self.queues {
            let config = image.share_config(&hosted.group);
            if !Arc::ptr_eq(config, &hosted.queue.config) {
                self.dirty.insert(*id);
                if hosted.queue.reconfigure(config) {
                    hosted.job = None;
                }
            }
        }
    }

    /// Ends the queues of a partition whose leadership has ended.
    pub fn end_partition(&mut self, host: &mut Host<'_>, partition: PartitionId) {
        while let Some((&id, _)) = self.queues.range(QueueId::all_of(partition)).next() {
            self.close(host, id, Some(ErrorCode::NotLeaderOrFollower));
        }
    }

    /// Ends all queues.
    pub fn stop(&mut self, host: &mut Host<'_>) {
        while let Some((&id, _)) = self.queues.first_key_value() {
            self.end_partition(host, id.0);
        }
    }

    #[inline]
    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let due = if self.dirty.is_empty() { self.timers.first()?.0 } else { Instant(0) };
        Some((due, "share group"))
    }

    pub fn handle_timeout(&mut self, host: &mut Host<'_>) {
        while self.poll_timeout().is_some_and(|(due, _)| due <= host.now.mono) {
            if let Some(id) = self.dirty.pop_first() {
                self.advance(host, id);
                continue;
            }
            match self.timers.pop_first().expect("it is due").1 {
                Timer::Queue(id) => self.advance(host, id),
                Timer::Fetch(number) => self.expire_fetch(host, number),
                Timer::Update(number) => self.finish_update(host, number),
                Timer::Writer(group) => self.send_state(host, &group),
            }
        }
    }

    /// Takes the inter-broker requests to send.
    #[inline]
    pub fn take_rpcs(&mut self) -> Vec<BrokerRpc> {
        std::mem::take(&mut self.rpcs)
    }

    pub fn measures(&self, replicas: &dyn LocalReplicas) -> Vec<ShareMeasures> {
        let measure = |id: &QueueId, hosted: &Hosted| ShareMeasures {
            group: hosted.group.clone(),
            partition: id.0,
            counters: hosted.queue.counters,
            locked: hosted.queue.runs.counts().locked,
            blocked: hosted.queue.runs.counts().blocked,
            is_stalled: hosted.is_stalled(replicas, *id),
        };
        self.queues.iter().map(|(id, hosted)| measure(id, hosted)).collect()
    }

    /// Asserts the module's invariants.
    pub fn check(&self, is_led: impl Fn(PartitionId) -> bool) {
        for (id, hosted) in &self.queues {
            assert!(is_led(id.0), "{} has a queue because it is led", id.0);
            hosted.queue.memoized(Queue::check);
        }
        let deadlines = self.timers.iter().filter(|(_, timer)| matches!(timer, Timer::Fetch(_) | Timer::Update(_)));
        assert_eq!(deadlines.count(), self.fetches.len() + self.updates.len(), "a waiting request has one deadline");
    }

    fn find(&self, group: &str, partition: PartitionId) -> Option<QueueId> {
        self.groups.get(group)?.queues.get(&partition).copied()
    }

    fn hosted(&mut self, id: QueueId) -> &mut Hosted {
        self.queues.get_mut(&id).expect("a queue's id is forgotten when it ends")
    }

    /// A queue that is about to change.
    fn touch(&mut self, id: QueueId) -> &mut Hosted {
        self.dirty.insert(id);
        self.hosted(id)
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Finds a queue, or begins to load it.
    fn open(&mut self, host: &Host<'_>, group: &GroupId, partition: PartitionId) -> Result<QueueId, ErrorCode> {
        host.replicas.serving_leader(partition)?;
        if let Some(id) = self.find(group, partition) {
            return Ok(id);
        }
        if self.queues.len() >= QUEUES_MAX {
            return Err(ErrorCode::ShareSessionLimitReached);
        }

        let id = QueueId(partition, self.next_number());
        self.queues.insert(id, Box::new(Hosted::new(host, group, partition)));
        self.groups.entry(group.clone()).or_default().queues.insert(partition, id);
        self.dirty.insert(id);
        Ok(id)
    }

    /// Ends a queue and the requests that wait for it. Without an `error`, its fetches just end early.
    fn close(&mut self, host: &mut Host<'_>, id: QueueId, error: Option<ErrorCode>) {
        let hosted = self.queues.remove(&id).expect("a queue ends once");
        self.dirty.remove(&id);
        self.timers.remove(&(hosted.timer, Timer::Queue(id)));
        self.runs -= hosted.runs;
        self.reads.forget(id);
        self.leave_group(&hosted.group, id);

        for &number in hosted.waiting.iter().chain(&hosted.unconfirmed) {
            self.fail_fetch(host, number, id.0, error);
        }
        let updates = hosted.updates.into_iter().map(|(_, number, row)| (number, row));
        for (number, row) in updates.chain(hosted.starts) {
            match error {
                Some(error) => self.complete_row(host, number, row, error),
                None => self.handle_outdated_row(host, &hosted.group, number, row),
            }
        }
    }

    fn release(&mut self, host: &mut Host<'_>, member: &ShareMember, session: Option<ShareSessionId>) {
        self.cancel_fetches(host, member, session);
        let queues = self.groups.get(&member.group).into_iter().flat_map(|group| group.queues.values());
        for id in queues.copied().collect::<Vec<_>>() {
            self.touch(id).queue.release_member(host.now, &member.id, session);
        }
    }

    /// Does everything that a queue can do now.
    fn advance(&mut self, host: &mut Host<'_>, id: QueueId) {
        let runs_max = self.runs_max(host, id);
        let rivals = self.rivals(host, id);
        let hosted = self.hosted(id);
        if hosted.review_at <= host.now.mono && !hosted.review(host, id) {
            return self.close(host, id, None);
        }
        hosted.queue.runs_max = runs_max;
        hosted.queue.rivals = rivals;
        hosted.queue.handle_timeout(host.now);
        let leader = host.replicas.expect_leader(id.0);
        hosted.queue.give_up_deleted(host.now.mono, leader.replica.start_offset().0, &leader.state().gaps);

        // What a write has made available goes out before a scan can hold it back again.
        self.complete_updates(host, id);
        self.serve_fetches(host, id);
        self.hosted(id).queue.scan(host.now);
        self.serve_fetches(host, id);

        self.maybe_write_letters(host, id);
        self.maybe_read(host, id);
        self.maybe_confirm_start(id);
        self.maybe_schedule_write(host.now.mono, id);
        self.account_for(host, id);
    }

    fn rivals(&self, host: &Host<'_>, id: QueueId) -> Rivals {
        let of_topic = host.image.topic_by_id(id.0.topic).map_or(1, |topic| topic.partition_count());
        let of_group = self.groups[&self.queues[&id].group].queues.len();
        Rivals::new(of_topic.max(of_group), host.image.brokers().count())
    }

    /// The runs that a queue may have: all that the shard has left, or an equal part of its group's equal share.
    fn runs_max(&self, host: &Host<'_>, id: QueueId) -> usize {
        let limit = host.image.share_settings().runs_max;
        let hosted = &self.queues[&id];
        let of_others = self.runs - hosted.runs;

        // Groups that came first give up their surplus only as they finish records, so shares may double the total.
        let share = limit / self.groups.len() / self.groups[&hosted.group].queues.len();
        let share = share.min((2 * limit).saturating_sub(of_others));
        share.max(limit.saturating_sub(of_others)).max(limit.div_ceil(RUNS_GUARANTEED_DIVISOR))
    }

    /// Updates the shard's records of a queue's timer and memory, and reports its warnings.
    fn account_for(&mut self, host: &mut Host<'_>, id: QueueId) {
        let hosted = self.queues.get_mut(&id).expect("it has just advanced");
        let others = [hosted.queue.poll_timeout(), hosted.letters.retry_at];
        self.timers.remove(&(hosted.timer, Timer::Queue(id)));
        hosted.timer = others.into_iter().flatten().fold(hosted.review_at, Instant::min);
        self.timers.insert((hosted.timer, Timer::Queue(id)));

        self.runs -= hosted.runs;
        hosted.runs = hosted.queue.runs.len();
        self.runs += hosted.runs;

        for warning in hosted.queue.warnings.take() {
            let topic = host.replicas.expect_leader(id.0).state().topic.to_string();
            let event = ShareEvent { group: hosted.group.clone(), partition: id.0, topic, warning };
            host.out.events.push(Event::Share(Box::new(event)));
        }
        self.limit_chunks(id);
    }
}

impl Hosted {
    fn new(host: &Host<'_>, group: &GroupId, partition: PartitionId) -> Self {
        let now = host.now.mono;
        Self {
            group: group.clone(),
            queue: Checked::new(Queue::new(Arc::clone(host.image.share_config(group)), partition)),
            state_id: 0,
            owed_after: None,
            waiting: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            updates: VecDeque::new(),
            starts: Vec::new(),
            job: None,
            cache_misses: 0,
            has_demand: false,
            letters: Letters::default(),
            silent_members: Vec::new(),
            used_at: now,
            review_at: now + REVIEW_INTERVAL,
            timer: now,
            runs: 0,
        }
    }

    /// The periodic housekeeping. Returns whether the queue is still needed.
    fn review(&mut self, host: &Host<'_>, id: QueueId) -> bool {
        let now = host.now.mono;
        // Reviews at the same instant share their requests.
        self.review_at = (now + REVIEW_INTERVAL / 2).next_multiple_of(REVIEW_INTERVAL);
        // Fetches prefer what is in memory, so a partition without its ready records would starve beside a busy one.
        if now.since(self.used_at) >= REVIEW_INTERVAL && self.queue.runs.counts().ready == 0 {
            self.queue.chunks.truncate(0);
        }
        if self.is_stalled(host.replicas, id) {
            let unfinished = self.queue.runs.tracked();
            let is_own_limit = unfinished >= self.queue.config.unfinished_max;
            let warning =
                if is_own_limit { ShareWarning::Full(unfinished) } else { ShareWarning::ShardFull(unfinished) };
            self.queue.warnings.raise(now, warning);
        }

        self.silent_members = self.queue.silent_members(now);
        self.queue.journal.push(Entry::Probe);
        let has_members = self.queue.expire_members(now) || !self.waiting.is_empty();
        let has_work = self.queue.runs.counts().storing > 0 || self.queue.has_letters_to_write();
        has_members || has_work || now.since(self.used_at) < QUEUE_IDLE_MAX
    }

    /// Whether members are idle because the queue tracks as many records as it may.
    fn is_stalled(&self, replicas: &dyn LocalReplicas, id: QueueId) -> bool {
        let visible_end = replicas.expect_leader(id.0).replica.visible_end(self.queue.config.isolation);
        !self.waiting.is_empty() && self.queue.is_stalled(visible_end.0)
    }
}

impl QueueId {
    fn all_of(partition: PartitionId) -> std::ops::RangeInclusive<Self> {
        Self(partition, 0)..=Self(partition, u64::MAX)
    }
}

fn respond(caller: Caller, response: ShareResponse, out: &mut Outbox) {
    partition::respond(caller, PartitionResponse::Share(response), out);
}
