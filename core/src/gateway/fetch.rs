//! Fetch: a long poll over partitions that several shards may own.
//!
//! The gateway first probes the owning shards for the available bytes, and they report changes from then on. When there
//! is enough, a partition has an error, or the wait expires, it divides the byte budget in request order and reads the
//! records. A shard that owns every partition of a fetch reads without that second step once there are enough bytes.
//!
//! For a consumer, the error of an unknown partition is returned together with the other partitions, so the fetch still
//! waits for records. A replica gets it at once, because its leader may learn of a new partition slightly later.
//!
//! Invariants:
//! * The grants never exceed the request's maximum, by the sizes known at the time. If the first batch exceeds its
//!   grant, the others get less.
//! * A watching probe is cancelled before its call ends.
//!
//! Sources: KIP-74 (response size), KIP-227 (sessions), KIP-320 and KIP-595 (epochs).

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_security::acl::Operation;
use highwater_wire::fetch::{
    EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    ReplicaState,
};
use highwater_wire::{ErrorCode, Isolation, Records};

use super::call::{Answer, Context, Outcome};
use super::fetch_session::{PartitionKey, SessionRequest, SessionUse, Wanted};
use super::gather::{Gather, by_owner};
use super::new_leaders::NewLeaders;
use super::throttle::fetch_rate;
use super::topics::TopicRef;
use crate::disk::FileSlice;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ShardId, Ticket};
use crate::limits;
use crate::message::{
    FetchBudget, FetchTarget, FetchingReplica, PartitionRequest, ProbeOutcome, ReadOutcome, is_sync_report,
};
use crate::time::{Instant, WallMs};

/// The first version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;

/// The first version that returns the current leader (KIP-595).
const CURRENT_LEADER_VERSION: i16 = 12;

/// The first version that returns that leader's address (KIP-951).
const NODE_ENDPOINTS_VERSION: i16 = 16;

/// The first version whose consumers know of followers (KIP-392).
const FOLLOWER_VERSION: i16 = 11;

/// A fetch in progress.
pub(super) struct FetchCall {
    session: SessionUse,
    isolation: Isolation,
    is_for_replica: bool,
    budget: FetchBudget,
    /// When it is answered whatever there is; `None` once that time has come.
    deadline: Option<Instant>,
    rows: Vec<Row>,
    phase: Phase,
}

/// A partition of the request, in the order in which it is served.
struct Row {
    key: PartitionKey,
    /// Where the reader stands, or why it cannot.
    target: Result<FetchTarget, ErrorCode>,
}

enum Phase {
    /// How much there is, by row, and which rows each probe covers.
    Probing { probes: BTreeMap<Ticket, Probe>, found: Vec<Option<ProbeOutcome>> },
    /// The records, by row.
    Reading { gather: Gather<ReadOutcome>, known: Vec<ProbeOutcome>, first: Option<FirstRead> },
}

/// The row that gets one batch whatever the limits, and what it was granted.
struct FirstRead {
    row: usize,
    bytes_max: u64,
}

struct Probe {
    shard: ShardId,
    rows: Vec<usize>,
    watching: bool,
}

impl FetchCall {
    /// Joins the request with its session and asks the owners how much there is.
    ///
    /// # Errors
    /// The response, where the session rejects the request or it is a sync report.
    pub(super) fn begin(context: &mut Context<'_>, request: FetchRequest) -> Result<Self, Outcome> {
        let refuse = |code: ErrorCode| Outcome::from(FetchResponse { error_code: code.code(), ..Default::default() });
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(limits::FETCH_WAIT_MAX);
        let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0).min(u64::from(context.config.fetch_max_bytes));
        // A larger response would be followed by a pause in which a consumer's session runs out.
        let max_bytes =
            fetch_rate(context.image.access(), context.caller).map_or(max_bytes, |rate| max_bytes.min(rate));
        let min_bytes = u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes);
        let replica = replica_of(&request);
        if replica.is_some() && !context.caller.is_node() {
            return Err(refuse(ErrorCode::NotLeaderOrFollower));
        }
        let isolation = Isolation::from_code(request.isolation_level);
        let knows_racks = context.config.replica_selector_is_rack_aware && replica.is_none();
        let rack = Some(request.rack_id.clone()).filter(|rack| knows_racks && !rack.is_empty());
        let is_report = is_sync_report(&request);
        let (session, wanted) =
            context.sessions.begin(session_request(context.version, request), context.now.mono).map_err(refuse)?;
        if wanted.len() > limits::FETCH_PARTITIONS_MAX {
            return Err(refuse(ErrorCode::InvalidRequest));
        }
        let rack = rack.as_deref();
        let row = |(key, wanted)| row(context, key, wanted, isolation, replica.as_ref(), rack);
        let rows: Vec<Row> = wanted.into_iter().map(row).collect();
        if is_report {
            forward_sync_report(context, &rows);
            return Err(FetchResponse::default().into());
        }

        let deadline = (!wait.is_zero()).then(|| context.now.mono + wait);
        // A fetch that does not wait takes whatever is available.
        let budget = FetchBudget { min_bytes: if deadline.is_some() { min_bytes } else { 0 }, max_bytes };
        let unknown = if replica.is_some() { ProbeOutcome::Refused } else { ProbeOutcome::Bytes(0) };
        let found = rows.iter().map(|row| row.target.err().map(|_| unknown)).collect();
        let phase = Phase::Probing { probes: BTreeMap::new(), found };
        let mut call = Self { session, isolation, is_for_replica: replica.is_some(), budget, deadline, rows, phase };
        call.probe(context);
        Ok(call)
    }

    fn probe(&mut self, context: &mut Context<'_>) {
        let Phase::Probing { probes, found } = &mut self.phase else { unreachable!("a fetch begins with probes") };
        let targets = self.rows.iter().enumerate().filter_map(|(index, row)| Some((index, row.target.ok()?)));
        let owners = by_owner(targets.map(|(index, target)| (index, target.partition, target)), context.shards);
        let may_wait = !found.contains(&Some(ProbeOutcome::Refused));
        let watching = self.deadline.is_some() && may_wait;
        let budget = Some(self.budget).filter(|_| may_wait && owners.len() == 1);
        for (shard, (rows, targets)) in owners {
            let ticket = context.ask(shard, PartitionRequest::Probe { targets, watch: watching, budget });
            probes.insert(ticket, Probe { shard, rows, watching });
        }
        self.maybe_read(context);
    }

    /// Takes what a probe has found, for the first time or again.
    pub(super) fn handle_probed(&mut self, context: &mut Context<'_>, ticket: Ticket, outcomes: Vec<ProbeOutcome>) {
        // A change may cross the unwatch on its way.
        let Phase::Probing { probes, found } = &mut self.phase else { return };
        let probe = probes.get(&ticket).expect("a probe is answered while it is out");
        assert_eq!(probe.rows.len(), outcomes.len(), "a probe answers for every partition");
        for (&row, outcome) in probe.rows.iter().zip(outcomes) {
            found[row] = Some(outcome);
        }
        self.maybe_read(context);
    }

    /// Answers with what there is, as soon as that is known.
    pub(super) fn handle_deadline(&mut self, context: &mut Context<'_>) {
        self.deadline = None;
        self.maybe_read(context);
    }

    /// When it is answered whatever there is; `None` once it is being answered, or will be when every probe has come
    /// back.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline.filter(|_| matches!(self.phase, Phase::Probing { .. }))
    }

    /// Reads if there is enough, if something must be reported at once, or if the wait has expired.
    fn maybe_read(&mut self, context: &mut Context<'_>) {
        let Phase::Probing { found, .. } = &self.phase else { return };
        let Some(known) = found.iter().copied().collect::<Option<Vec<ProbeOutcome>>>() else { return };
        let bytes_max = |row: &Row| row.target.map_or(0, |target| target.bytes_max);
        let is_time = self.deadline.is_none() || self.rows.iter().all(|row| row.target.is_err());
        if is_time || self.budget.is_met(self.rows.iter().map(bytes_max).zip(known.iter().copied())) {
            return self.read(context, known);
        }
        if known.iter().any(|outcome| matches!(outcome, ProbeOutcome::Watermark(_))) {
            // Consumers that are sent to followers see a record only when these know of the high watermark.
            let linger =
                if context.config.replica_selector_is_rack_aware { Duration::ZERO } else { limits::WATERMARK_LINGER };
            self.deadline = self.deadline.min(Some(context.now.mono + linger));
        }
    }

    /// Shares out the byte budget and asks for records. The owners forget the probes with it.
    fn read(&mut self, context: &mut Context<'_>, known: Vec<ProbeOutcome>) {
        let Phase::Probing { probes, .. } = &self.phase else { unreachable!("reads are asked for after probes") };
        let probes: BTreeMap<ShardId, Ticket> = probes.iter().map(|(ticket, probe)| (probe.shard, *ticket)).collect();
        let mut gather = self.gather();
        let grants = self.grants(&known, 0);
        let first = grants.iter().find(|(_, grant)| grant.at_least_one);
        let first = first.map(|(row, grant)| FirstRead { row: *row, bytes_max: grant.bytes_max });
        ask_for(context, &mut gather, grants, |shard| Some(probes[&shard]));
        self.phase = Phase::Reading { gather, known, first };
    }

    /// The outcomes to come, of which those are there that no owner has to be asked for.
    fn gather(&self) -> Gather<ReadOutcome> {
        let mut gather = Gather::new(self.rows.len());
        for (index, row) in self.rows.iter().enumerate() {
            if let Err(code) = row.target {
                gather.set(index, ReadOutcome::refused(code));
            }
        }
        gather
    }

    /// What each row may read, if the first batch takes `overrun` bytes more than its row is granted.
    fn grants(&self, known: &[ProbeOutcome], overrun: u64) -> Vec<(usize, FetchTarget)> {
        let mut budget = self.budget.max_bytes;
        let mut is_first = true;
        let mut grants = Vec::with_capacity(self.rows.len());
        for (index, row) in self.rows.iter().enumerate() {
            let Ok(target) = row.target else { continue };
            let bytes = available(&known[index]);
            let bytes_max = target.bytes_max.min(budget);
            let at_least_one = is_first && bytes > 0;
            budget -= bytes.min(bytes_max);
            if at_least_one {
                is_first = false;
                budget = budget.saturating_sub(overrun);
            }
            grants.push((index, FetchTarget { bytes_max, at_least_one, ..target }));
        }
        grants
    }

    /// Takes the records of one shard, which may have read everything by itself.
    pub(super) fn handle_read(&mut self, context: &mut Context<'_>, ticket: Ticket, outcomes: Vec<ReadOutcome>) {
        match &mut self.phase {
            Phase::Probing { probes, .. } => {
                let probe = probes.remove(&ticket).expect("a probe is answered while it is out");
                let mut gather = self.gather();
                probe.rows.into_iter().zip(outcomes).for_each(|(row, outcome)| gather.set(row, outcome));
                self.phase = Phase::Reading { gather, known: Vec::new(), first: None };
            }
            Phase::Reading { gather, .. } => {
                gather.place(ticket, outcomes);
                self.maybe_read_less(context);
            }
        }
    }

    /// Reads again what does not fit any more behind a first batch that was larger than what was granted for it.
    fn maybe_read_less(&mut self, context: &mut Context<'_>) {
        let Phase::Reading { gather, known, first: Some(first) } = &self.phase else { return };
        if !gather.is_complete() {
            return;
        }
        let overrun = gather.outcome(first.row).bytes().saturating_sub(first.bytes_max);
        if overrun == 0 {
            return;
        }
        let mut grants = self.grants(known, overrun);
        grants.retain(|(row, grant)| *row != first.row && gather.outcome(*row).bytes() > grant.bytes_max);
        let Phase::Reading { gather, .. } = &mut self.phase else { unreachable!("looked at above") };
        ask_for(context, gather, grants, |_| None);
    }

    /// Whether everything that is needed for the response has come.
    pub(super) fn is_complete(&self) -> bool {
        matches!(&self.phase, Phase::Reading { gather, .. } if gather.is_complete())
    }

    /// Stops watching, for a call that will not be answered.
    pub(super) fn cancel(&self, context: &mut Context<'_>) {
        let Phase::Probing { probes, .. } = &self.phase else { return };
        for (&ticket, probe) in probes.iter().filter(|(_, probe)| probe.watching) {
            context.follow_up(probe.shard, ticket, PartitionRequest::Unwatch);
        }
    }

    /// The response to a complete fetch.
    pub(super) fn end(self, context: &mut Context<'_>) -> Answer {
        let Phase::Reading { gather, .. } = self.phase else { unreachable!("only complete fetches end") };
        let mut builder = ResponseBuilder::new(self.session, self.isolation);
        for (row, outcome) in self.rows.into_iter().zip(gather.finish()) {
            if context.sessions.tell(self.session, &row.key, &outcome) {
                builder.push(context, row, outcome);
            }
        }
        builder.finish(context, self.is_for_replica)
    }
}

/// Collects the rows of one response.
struct ResponseBuilder {
    response: FetchResponse,
    records: Vec<Vec<FileSlice>>,
    topics: BTreeMap<TopicRef, usize>,
    leaders: NewLeaders,
    isolation: Isolation,
}

impl ResponseBuilder {
    fn new(session: SessionUse, isolation: Isolation) -> Self {
        let (SessionUse::Full { id } | SessionUse::Incremental { id }) = session;
        let response = FetchResponse { session_id: id, ..Default::default() };
        let (records, topics, leaders) = (Vec::new(), BTreeMap::new(), NewLeaders::default());
        Self { response, records, topics, leaders, isolation }
    }

    fn push(&mut self, context: &Context<'_>, row: Row, outcome: ReadOutcome) {
        let (topic, partition_index) = row.key;
        let len = outcome.bytes();
        // As Kafka has it: a list for who reads committed records only, and where there is no such partition.
        let has_list = match outcome.code {
            ErrorCode::None => self.isolation == Isolation::ReadCommitted,
            code => matches!(
                code,
                ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed
            ),
        };
        let mut data = PartitionData {
            partition_index,
            error_code: outcome.code.code(),
            high_watermark: outcome.high_watermark.0,
            last_stable_offset: outcome.last_stable_offset.0,
            log_start_offset: outcome.log_start_offset.0,
            aborted_transactions: has_list.then_some(outcome.aborted),
            preferred_read_replica: outcome.preferred_replica.map_or(-1, |replica| replica.0),
            history: outcome.history.into_wire(),
            ..Default::default()
        };
        if let Some((epoch, end)) = outcome.diverging_epoch {
            data.diverging_epoch = EpochEndOffset { epoch: epoch.0, end_offset: end.0 };
        }
        let is_moved = matches!(outcome.code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
        if let Some(target) = row.target.ok().filter(|_| is_moved && context.version >= CURRENT_LEADER_VERSION) {
            let (leader_id, leader_epoch) = self.leaders.name(context, target.partition);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
        if len > 0 {
            data.records = Records::Gap { len: usize::try_from(len).expect("a grant fits the address space") };
            self.records.push(outcome.records);
        }
        self.topic(topic).partitions.push(data);
    }

    /// The row group of a topic. Gaps are filled in order, so a topic's rows must not move once others follow.
    fn topic(&mut self, topic: TopicRef) -> &mut FetchableTopicResponse {
        let is_last = self.topics.get(&topic).is_some_and(|&at| at + 1 == self.response.responses.len());
        if !is_last {
            self.topics.insert(topic.clone(), self.response.responses.len());
            let (topic, topic_id) = topic.into_wire();
            self.response.responses.push(FetchableTopicResponse { topic, topic_id, ..Default::default() });
        }
        self.response.responses.last_mut().expect("pushed above, if it was not there")
    }

    fn finish(mut self, context: &Context<'_>, is_for_replica: bool) -> Answer {
        if context.version >= NODE_ENDPOINTS_VERSION {
            let endpoints = self.leaders.endpoints(context);
            let endpoints = endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack });
            self.response.node_endpoints = endpoints.collect();
        }
        Answer { response: self.response.into(), records: self.records, batches: Vec::new(), is_for_replica }
    }
}

/// Passes a follower's sync report to the owners of its partitions. Their errors reach the follower through its fetch.
fn forward_sync_report(context: &mut Context<'_>, rows: &[Row]) {
    let targets = rows.iter().filter_map(|row| row.target.ok()).enumerate();
    for (shard, (_, targets)) in
        by_owner(targets.map(|(index, target)| (index, target.partition, target)), context.shards)
    {
        context.follow_up(shard, Ticket::default(), PartitionRequest::SyncReport(targets));
    }
}

/// Asks the owners of rows for records, in place of the probes that are out.
fn ask_for(
    context: &mut Context<'_>,
    gather: &mut Gather<ReadOutcome>,
    grants: Vec<(usize, FetchTarget)>,
    probe: impl Fn(ShardId) -> Option<Ticket>,
) {
    let targets = grants.into_iter().map(|(row, target)| (row, target.partition, target));
    for (shard, (rows, targets)) in by_owner(targets, context.shards) {
        let request = PartitionRequest::Read { targets };
        let ticket = match probe(shard) {
            Some(ticket) => {
                context.follow_up(shard, ticket, request);
                ticket
            }
            None => context.ask(shard, request),
        };
        gather.expect(ticket, rows);
    }
}

fn available(outcome: &ProbeOutcome) -> u64 {
    match outcome {
        ProbeOutcome::Bytes(bytes) | ProbeOutcome::Watermark(bytes) | ProbeOutcome::News(bytes) => *bytes,
        ProbeOutcome::Refused => 0,
    }
}

/// The replica that a request comes from.
fn replica_of(request: &FetchRequest) -> Option<ReplicaState> {
    let state = &request.replica_state;
    let replica_id = if state.replica_id >= 0 { state.replica_id } else { request.replica_id };
    (replica_id >= 0).then_some(ReplicaState { replica_id, ..*state })
}

/// A member of the ISR in the reader's rack, where the leader is in another.
fn nearby(context: &Context<'_>, partition: PartitionId, rack: &str) -> Option<BrokerId> {
    let partition = context.image.partition(partition)?;
    let is_there = |id: &BrokerId| context.image.broker(*id).is_some_and(|broker| broker.rack.as_deref() == Some(rack));
    let member = partition.isr.iter().copied().find(is_there)?;
    (!partition.leader.as_ref().is_some_and(is_there)).then_some(member)
}

fn row(
    context: &Context<'_>,
    key: PartitionKey,
    wanted: Wanted,
    isolation: Isolation,
    replica: Option<&ReplicaState>,
    rack: Option<&str>,
) -> Row {
    let target = key.0.partition_to(Operation::Read, context, key.1).map(|partition| FetchTarget {
        partition,
        offset: wanted.offset,
        bytes_max: wanted.bytes_max,
        at_least_one: false,
        current_leader_epoch: epoch(wanted.current_leader_epoch),
        last_fetched_epoch: epoch(wanted.last_fetched_epoch),
        replica: replica.map(|state| FetchingReplica {
            broker: BrokerId(state.replica_id),
            broker_epoch: state.replica_epoch,
            wall: Some(WallMs(state.wall_ms)).filter(|wall| wall.0 >= 0),
            log_start_offset: wanted.log_start_offset,
            high_watermark: wanted.high_watermark,
            damaged_in: epoch(wanted.damaged_in_epoch),
            synced_offset: wanted.synced_offset,
        }),
        leader_only: context.version < FOLLOWER_VERSION,
        nearby: rack.and_then(|rack| nearby(context, partition, rack)),
        isolation,
    });
    Row { key, target }
}

/// An epoch field, where what is below 0 stands for "not known".
fn epoch(value: i32) -> Option<LeaderEpoch> {
    (value >= 0).then_some(LeaderEpoch(value))
}

/// What a request says of its session. A partition that it names twice counts once, as it stands last.
fn session_request(version: i16, request: FetchRequest) -> SessionRequest {
    let by_topic_id = version >= TOPIC_ID_VERSION;
    let is_follower = replica_of(&request).is_some();
    let mut places = BTreeMap::new();
    let mut wanted: Vec<(PartitionKey, Wanted)> = Vec::new();
    for topic in request.topics {
        let reference = TopicRef::new(by_topic_id, topic.topic, topic.topic_id);
        for partition in topic.partitions {
            let key = (reference.clone(), partition.partition);
            let want = Wanted {
                offset: Offset(partition.fetch_offset),
                bytes_max: u64::try_from(partition.partition_max_bytes).unwrap_or(0),
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: Offset(partition.log_start_offset),
                high_watermark: Offset(partition.high_watermark),
                damaged_in_epoch: partition.damaged_in_epoch,
                synced_offset: Some(Offset(partition.synced_offset)).filter(|offset| offset.0 >= 0),
            };
            match places.get(&key) {
                Some(&place) => wanted[place] = (key, want),
                None => {
                    places.insert(key.clone(), wanted.len());
                    wanted.push((key, want));
                }
            }
        }
    }
    let forgotten = request.forgotten_topics_data.into_iter().flat_map(|topic| {
        let reference = TopicRef::new(by_topic_id, topic.topic, topic.topic_id);
        topic.partitions.into_iter().map(move |partition| (reference.clone(), partition))
    });
    SessionRequest {
        is_follower,
        id: request.session_id,
        epoch: request.session_epoch,
        by_topic_id,
        forgotten: forgotten.collect(),
        wanted,
    }
}
