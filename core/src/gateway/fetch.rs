//! Fetch: a long poll over partitions that several shards may own.
//!
//! The gateway first probes the owning shards for the available bytes, and they report changes from then on. When there
//! is enough, a partition has an error, or the wait expires, it divides the byte budget in request order and reads the
//! records. A shard that owns every partition of a fetch reads without that second step once there are enough bytes.
//!
//! A fetch begins without the idle partitions of its session. Those that change while it waits are added to it.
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

mod request;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::fetch::{
    EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use highwater_wire::{ErrorCode, Isolation, Records};

use self::request::{Fetcher, session_request};
use super::call::{Answer, Context, Outcome};
use super::fetch_session::{PartitionKey, SessionUse, Wanted};
use super::gather::{Gather, by_owner};
use super::new_leaders::NewLeaders;
use super::throttle::fetch_rate;
use super::topics::TopicRef;
use crate::disk::FileSlice;
use crate::ids::{ShardId, Ticket};
use crate::limits;
use crate::message::{FetchBudget, FetchTarget, PartitionRequest, ProbeOutcome, ReadOutcome, is_sync_report};
use crate::time::Instant;

/// The first version that knows KAFKA_STORAGE_ERROR (KIP-112).
const STORAGE_ERROR_VERSION: i16 = 6;

/// The first version that returns the current leader (KIP-595).
const CURRENT_LEADER_VERSION: i16 = 12;

/// The first version that returns that leader's address (KIP-951).
const NODE_ENDPOINTS_VERSION: i16 = 16;

/// A fetch in progress.
pub(super) struct FetchCall {
    session: SessionUse,
    fetcher: Fetcher,
    /// Whether its session had idle partitions when it began.
    omits_idle: bool,
    budget: FetchBudget,
    /// When `max_wait_ms` expires; `None` once it has, or if the fetch does not wait.
    deadline: Option<Instant>,
    rows: Vec<Row>,
    phase: Phase,
}

/// A partition of the request, in the order in which it is served.
struct Row {
    key: PartitionKey,
    /// The position to fetch from, or the partition's error.
    target: Result<FetchTarget, ErrorCode>,
}

enum Phase {
    /// The probes in progress, and the available bytes that they have reported for each row.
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
    /// Merges the request with its fetch session, and probes the owners for the available bytes.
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

        let fetcher = Fetcher::of(context, &request);
        if fetcher.replica.is_some() && !context.caller.is_node() {
            return Err(refuse(ErrorCode::NotLeaderOrFollower));
        }

        let is_report = is_sync_report(&request);
        let request = session_request(context, request);
        let session_id = request.id;
        let begun = context.sessions.begin(request, context.now.mono);
        send_session_updates(context, session_id);
        let (session, wanted) = begun.map_err(refuse)?;
        let rows: Vec<Row> = wanted.into_iter().map(|(key, wanted)| fetcher.row(context, key, wanted)).collect();
        if is_report {
            forward_sync_report(context, &rows);
            return Err(FetchResponse::default().into());
        }

        let deadline = (!wait.is_zero()).then(|| context.now.mono + wait);
        // A fetch that does not wait takes whatever is available.
        let budget = FetchBudget { min_bytes: if deadline.is_some() { min_bytes } else { 0 }, max_bytes };
        let phase = Phase::Probing { probes: BTreeMap::new(), found: Vec::new() };
        let omits_idle = context.sessions.idle_owners(session.id()).next().is_some();
        let mut call = Self { session, fetcher, omits_idle, budget, deadline, rows, phase };

        let unknown = if call.fetcher.replica.is_some() { ProbeOutcome::Refused } else { ProbeOutcome::Bytes(0) };
        call.probe_new_rows(context, unknown);
        Ok(call)
    }

    /// Adds partitions that were idle, if the fetch still waits. Otherwise the next fetch has them.
    pub(super) fn handle_woken(&mut self, context: &mut Context<'_>, woken: Vec<(PartitionKey, Wanted)>) {
        let Phase::Probing { probes, .. } = &self.phase else { return };
        if self.deadline.is_some() && probes.values().all(|probe| probe.watching) {
            self.rows.extend(woken.into_iter().map(|(key, wanted)| self.fetcher.row(context, key, wanted)));
            self.probe_new_rows(context, ProbeOutcome::Refused);
        }
    }

    /// Probes the rows that have been added since the last call. A row with an error gets the outcome `unknown`.
    fn probe_new_rows(&mut self, context: &mut Context<'_>, unknown: ProbeOutcome) {
        let Phase::Probing { probes, found } = &mut self.phase else { unreachable!("a fetch begins with probes") };
        let first = found.len();
        found.extend(self.rows[first..].iter().map(|row| row.target.err().map(|_| unknown)));
        let targets =
            self.rows.iter().enumerate().skip(first).filter_map(|(index, row)| Some((index, row.target.ok()?)));
        let owners = by_owner(targets.map(|(index, target)| (index, target.partition, target)), context.shards);

        let may_wait = !found.contains(&Some(ProbeOutcome::Refused));
        let watching = self.deadline.is_some() && may_wait;

        // A sole owner gets the budget, so that it can read without another round trip between the shards.
        let has_one_owner = probes.is_empty()
            && owners.len() == 1
            && context.sessions.idle_owners(self.session.id()).all(|owner| owners.contains_key(&owner));
        let budget = Some(self.budget).filter(|_| may_wait && has_one_owner);

        for (shard, (rows, targets)) in owners {
            if let Some((&ticket, probe)) = probes.iter_mut().find(|(_, probe)| probe.shard == shard) {
                probe.rows.extend(rows);
                context.follow_up(shard, ticket, PartitionRequest::ExtendWatch(targets));
            } else {
                let ticket = context.ask(shard, PartitionRequest::Probe { targets, watch: watching, budget });
                probes.insert(ticket, Probe { shard, rows, watching });
            }
        }
        self.maybe_read(context);
    }

    /// Handles a probe's first report, or a later change.
    pub(super) fn handle_probed(&mut self, context: &mut Context<'_>, ticket: Ticket, outcomes: Vec<ProbeOutcome>) {
        // A report may have been in flight when the read began.
        let Phase::Probing { probes, found } = &mut self.phase else { return };
        let probe = probes.get(&ticket).expect("a probe is answered while it is out");
        assert!(outcomes.len() <= probe.rows.len(), "a probe answers for the partitions that it has received");
        for (&row, outcome) in probe.rows.iter().zip(outcomes) {
            found[row] = Some(outcome);
        }
        self.maybe_read(context);
    }

    /// Ends the wait: the fetch reads whatever is available, as soon as every probe has reported.
    pub(super) fn handle_deadline(&mut self, context: &mut Context<'_>) {
        self.deadline = None;
        self.maybe_read(context);
    }

    /// The [expanded size](highwater_wire::decoder) of its rows.
    pub(super) fn expanded_bytes(&self) -> usize {
        self.rows.iter().map(|row| row.key.0.row_bytes()).sum()
    }

    /// When the long poll ends; `None` once it has.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline.filter(|_| matches!(self.phase, Phase::Probing { .. }))
    }

    /// Reads if there is enough, if something must be reported at once, or if the wait has expired.
    fn maybe_read(&mut self, context: &mut Context<'_>) {
        let Phase::Probing { found, .. } = &self.phase else { return };
        let Some(known) = found.iter().copied().collect::<Option<Vec<ProbeOutcome>>>() else { return };

        let bytes_max = |row: &Row| row.target.map_or(0, |target| target.bytes_max);
        let is_wait_over =
            self.deadline.is_none() || !self.omits_idle && self.rows.iter().all(|row| row.target.is_err());
        if is_wait_over || self.budget.is_met(self.rows.iter().map(bytes_max).zip(known.iter().copied())) {
            return self.read(context, known);
        }

        if known.iter().any(|outcome| matches!(outcome, ProbeOutcome::Watermark(_))) {
            // Consumers that are sent to followers see a record only when these know of the high watermark.
            let linger =
                if context.config.replica_selector_is_rack_aware { Duration::ZERO } else { limits::WATERMARK_LINGER };
            self.deadline = self.deadline.min(Some(context.now.mono + linger));
        }
    }

    /// Divides the byte budget and requests the records. The read also ends each owner's probe.
    fn read(&mut self, context: &mut Context<'_>, known: Vec<ProbeOutcome>) {
        let Phase::Probing { probes, .. } = &self.phase else { unreachable!("reads are asked for after probes") };
        let probes: BTreeMap<ShardId, Ticket> = probes.iter().map(|(ticket, probe)| (probe.shard, *ticket)).collect();
        let mut gather = self.gather();
        let grants = self.grants(&known, 0);
        let first = grants.iter().find(|(_, grant)| grant.at_least_one);
        let first = first.map(|(row, grant)| FirstRead { row: *row, bytes_max: grant.bytes_max });

        request_records(context, &mut gather, grants, |shard| Some(probes[&shard]));
        self.phase = Phase::Reading { gather, known, first };
    }

    /// A [`Gather`] for the reads, with the outcomes of the rejected rows already set.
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

            // The first partition with data gets a batch whatever its size, or the consumer could be stuck (KIP-74).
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
                // The rows that were added too late for this read are left to the next fetch. Only a topic that was
                // created again under its name can have moved one of them to another shard.
                let elsewhere = probes.values().flat_map(|other| other.rows.first());
                let late = elsewhere.chain(probe.rows.get(outcomes.len())).min().copied();
                for &other in probes.keys() {
                    context.tickets.redeem(other);
                }
                self.cancel(context);
                self.rows.truncate(late.unwrap_or(usize::MAX));

                let mut gather = self.gather();
                for (row, outcome) in probe.rows.into_iter().zip(outcomes).filter(|(row, _)| *row < self.rows.len()) {
                    gather.set(row, outcome);
                }
                self.phase = Phase::Reading { gather, known: Vec::new(), first: None };
            }
            Phase::Reading { gather, .. } => {
                gather.place(ticket, outcomes);
                self.maybe_read_less(context);
            }
        }
    }

    /// If the first batch has exceeded its grant, reads the partitions that no longer fit again, with smaller grants.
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
        request_records(context, gather, grants, |_| None);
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
        let mut builder = ResponseBuilder::new(self.session, self.fetcher.isolation);
        for (row, outcome) in self.rows.into_iter().zip(gather.finish()) {
            if context.sessions.note_outcome(self.session, &row.key, &outcome) {
                builder.push(context, row, outcome);
            } else if let Ok(target) = row.target {
                context.sessions.maybe_make_idle(self.session.id(), context.call, &row.key, target);
            }
        }

        send_session_updates(context, self.session.id());
        builder.finish(context, self.fetcher.replica.is_some())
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
        let response = FetchResponse { session_id: session.id(), ..Default::default() };
        let records = Vec::new();
        let topics = BTreeMap::new();
        let leaders = NewLeaders::default();
        Self { response, records, topics, leaders, isolation }
    }

    fn push(&mut self, context: &Context<'_>, row: Row, outcome: ReadOutcome) {
        let (topic, partition_index) = row.key;
        let len = outcome.bytes();

        // As in Kafka, the list of aborted transactions is null except for `read_committed` and these errors.
        let lists_aborted = match outcome.code {
            ErrorCode::None => self.isolation == Isolation::ReadCommitted,
            code => matches!(
                code,
                ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed
            ),
        };

        let code = match outcome.code {
            ErrorCode::KafkaStorageError if context.version < STORAGE_ERROR_VERSION => ErrorCode::NotLeaderOrFollower,
            code => code,
        };

        let mut data = PartitionData {
            partition_index,
            error_code: code.code(),
            high_watermark: outcome.high_watermark.0,
            last_stable_offset: outcome.last_stable_offset.0,
            log_start_offset: outcome.log_start_offset.0,
            aborted_transactions: lists_aborted.then_some(outcome.aborted),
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

fn send_session_updates(context: &mut Context<'_>, session: i32) {
    for (owner, update) in context.sessions.take_updates(session) {
        context.follow_up(owner, Ticket::default(), PartitionRequest::UpdateSession(Box::new(update)));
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

/// Requests the granted records from their owners, under the ticket of an owner's probe if there is one.
fn request_records(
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
