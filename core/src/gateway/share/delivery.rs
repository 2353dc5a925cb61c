//! ShareFetch and ShareAcknowledge, over partitions that several shards may own.
//!
//! The acknowledgements go to all owners at once. The limits of a fetch hold for all shards together, so it first asks
//! one owner after the other for what it has in memory. If that is nothing, it waits at all of them. The first response
//! ends the other waits, and records that no longer fit are given back.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_security::acl::Operation;
use highwater_wire::share_fetch::{
    AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use highwater_wire::{ApiKey, ErrorCode, Records, ShareFetchRequest, ShareFetchResponse, Uuid};

use super::sessions::{CLOSING, OPENING, release_locks};
use super::{error_fields, parse, partition_id};
use crate::gateway::call::{Answer, Context, Outcome};
use crate::gateway::new_leaders::NewLeaders;
use crate::gateway::throttle::fetch_rate;
use crate::gateway::topics::TopicRef;
use crate::ids::{PartitionId, ShardId, Ticket};
use crate::limits::FETCH_WAIT_MAX;
use crate::message::{
    Acquired, SessionReply, SessionStep, SessionView, ShardMessage, ShareAcknowledgements, ShareBudget, ShareFetch,
    ShareMember, ShareRequest, ShareResponse,
};
use crate::outbox::Flow;

/// The acquire mode that splits a batch to reach `max_records`. No mode exceeds that limit.
const RECORD_LIMIT: i8 = 1;

/// How long a fetch waits if none of its partitions can be read. A client may retry at once and queue every error for
/// its application, which then sees errors long after their cause is gone.
const ERROR_WAIT_MAX: Duration = Duration::from_millis(500);

/// A request in progress.
pub(in crate::gateway) enum DeliveryCall {
    Joining(Joining),
    Serving(Serving),
    Failed(ErrorCode),
}

/// The request waits for other gateways to find or count sessions.
pub(in crate::gateway) struct Joining {
    request: ShareFetchRequest,
    step: SessionStep,
    session: Result<SessionView, ErrorCode>,
    replies_left: u16,
    other_sessions: usize,
    sessions_of_user: usize,
}

/// The request waits for the owners of its partitions.
pub(in crate::gateway) struct Serving {
    /// The fetch with its remaining budget, and without partitions.
    fetch: ShareFetch,
    /// The partitions to fetch, by shard, in the order in which they are tried.
    owners: Vec<(ShardId, Vec<PartitionId>)>,
    /// How many owners have been asked without waiting; `None` once the fetch waits at all of them.
    tried: Option<usize>,
    fetching: BTreeMap<Ticket, ShardId>,
    acknowledging: usize,
    /// Whether an owner has returned records or an error, or has ended the wait early.
    has_result: bool,
    rows: BTreeMap<PartitionId, Row>,
}

#[derive(Default)]
struct Row {
    fetch_error: Option<ErrorCode>,
    acknowledge_error: Option<ErrorCode>,
    acquired: Acquired,
}

impl DeliveryCall {
    pub fn begin(context: &mut Context<'_>, request: ShareFetchRequest) -> Self {
        let step = match parse::session_step(context, &request) {
            Ok(step) => step,
            Err(error) => return Self::Failed(error),
        };
        let local = context.share_sessions.handle_step(&step, context.image);
        let session = match step.epoch {
            OPENING => context.share_sessions.open(&step, context.caller.connection, context.image),
            _ => Err(ErrorCode::ShareSessionNotFound),
        };

        let mut replies_left = 1;
        if !matches!(local, SessionReply::Found(_)) {
            for shard in (1..=context.shards).map(ShardId).filter(|shard| *shard != context.share_sessions.shard) {
                let ticket = context.tickets.issue(context.call);
                context
                    .out
                    .shards
                    .push((shard, ShardMessage::ShareSessionRequest { ticket, step: step.clone().into() }));
                replies_left += 1;
            }
        }
        let mut call =
            Self::Joining(Joining { request, step, session, replies_left, other_sessions: 0, sessions_of_user: 0 });
        call.handle_session(context, local);
        call
    }

    pub fn handle_session(&mut self, context: &mut Context<'_>, reply: SessionReply) {
        let Self::Joining(joining) = self else { unreachable!("all gateways respond before the request goes on") };
        joining.replies_left -= 1;
        match reply {
            SessionReply::Counted(all, of_user) => {
                joining.other_sessions += all;
                joining.sessions_of_user += of_user;
            }
            SessionReply::Found(session) => joining.session = session,
            SessionReply::Unknown => {}
        }
        if joining.replies_left > 0 {
            return;
        }

        *self = match &joining.session {
            Err(error) => Self::Failed(*error),
            Ok(_) if joining.is_over_limit(context) => {
                context.share_sessions.discard(&joining.step.member);
                Self::Failed(ErrorCode::ShareSessionLimitReached)
            }
            Ok(session) => Self::Serving(Serving::begin(context, &mut joining.request, &joining.step.member, session)),
        };
    }

    pub fn handle_partitions(&mut self, context: &mut Context<'_>, ticket: Ticket, response: ShareResponse) {
        match (self, response) {
            (Self::Serving(serving), ShareResponse::Fetch(rows)) => serving.handle_fetched(context, ticket, rows),
            (Self::Serving(serving), ShareResponse::Acknowledge(rows)) => serving.handle_acknowledged(rows),
            (_, response) => unreachable!("not an answer to what was asked: {response:?}"),
        }
    }

    pub fn is_complete(&self) -> bool {
        match self {
            Self::Joining(_) => false,
            Self::Serving(serving) => serving.fetching.is_empty() && serving.acknowledging == 0,
            Self::Failed(_) => true,
        }
    }

    pub fn cancel(&self, context: &mut Context<'_>) {
        let Self::Serving(serving) = self else { return };
        serving.stop_waiting(context);
        for (id, row) in serving.rows.iter().filter(|(_, row)| !row.acquired.ranges.is_empty()) {
            serving.give_back(context, *id, &row.acquired);
        }
    }

    pub fn end(self, context: &mut Context<'_>) -> Outcome {
        let (response, batches) = match self {
            Self::Joining(_) => unreachable!("only complete requests end"),
            Self::Serving(serving) => serving.end(context),
            Self::Failed(error) => {
                let (error_code, error_message) = error_fields(error);
                (ShareFetchResponse { error_code, error_message, ..Default::default() }, Vec::new())
            }
        };
        if context.caller.api == ApiKey::ShareAcknowledge {
            return parse::as_acknowledged(response).into();
        }
        Outcome::Answer(Box::new(Answer { batches, ..Answer::without_records(response.into()) }))
    }
}

impl Joining {
    fn is_over_limit(&self, context: &Context<'_>) -> bool {
        let limit = context.image.share_settings().sessions_max;
        let limit_of_user = if context.image.authorizer().is_some() { limit - limit / 4 } else { limit };
        self.other_sessions >= limit || self.sessions_of_user >= limit_of_user
    }
}

impl Serving {
    fn begin(
        context: &mut Context<'_>,
        request: &mut ShareFetchRequest,
        member: &ShareMember,
        session: &SessionView,
    ) -> Self {
        let mut serving = Self {
            fetch: fetch_of(context, request, member, session),
            owners: Vec::new(),
            tried: Some(0),
            fetching: BTreeMap::new(),
            acknowledging: 0,
            has_result: false,
            rows: BTreeMap::new(),
        };
        serving.acknowledge(context, request);

        if request.share_session_epoch == CLOSING {
            release_locks(member, None, context.shards, context.out);
        } else if request.max_records > 0 && request.max_bytes > 0 {
            serving.find_owners(context, session);
            serving.continue_fetch(context);
        }
        serving
    }

    fn acknowledge(&mut self, context: &mut Context<'_>, request: &mut ShareFetchRequest) {
        let mut by_partition = BTreeMap::<_, Vec<AcknowledgementBatch>>::new();
        for topic in request.topics.drain(..) {
            for row in topic.partitions {
                let id = partition_id(topic.topic_id, row.partition_index);
                self.rows.entry(id).or_default();
                by_partition.entry(id).or_default().extend(row.acknowledgement_batches);
            }
        }

        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        for (id, batches) in by_partition.into_iter().filter(|(_, batches)| !batches.is_empty()) {
            let is_well_formed = parse::are_well_formed(&batches, request.is_renew_ack);
            match read_error(context, id).or((!is_well_formed).then_some(ErrorCode::InvalidRequest)) {
                None => by_shard.entry(ShardId::owner_of(id, context.shards)).or_default().push((id, batches)),
                error => self.rows.entry(id).or_default().acknowledge_error = error,
            }
        }
        let is_closing = request.share_session_epoch == CLOSING;
        for (shard, partitions) in by_shard {
            let acknowledgements = ShareAcknowledgements { member: self.fetch.member.clone(), is_closing, partitions };
            context.ask(shard, ShareRequest::Acknowledge(acknowledgements).into());
            self.acknowledging += 1;
        }
    }

    fn handle_acknowledged(&mut self, rows: Vec<(PartitionId, ErrorCode)>) {
        self.acknowledging -= 1;
        for (id, result) in rows {
            self.rows.entry(id).or_default().acknowledge_error = Some(result);
        }
    }

    /// Each fetch of a session begins with another partition, so that none starves.
    fn find_owners(&mut self, context: &mut Context<'_>, session: &SessionView) {
        let count = session.partitions.len();
        for &id in session.partitions.iter().cycle().skip(session.turn % count.max(1)).take(count) {
            let shard = ShardId::owner_of(id, context.shards);
            match (read_error(context, id), self.owners.iter_mut().find(|(owner, _)| *owner == shard)) {
                (None, Some((_, partitions))) => partitions.push(id),
                (None, None) => self.owners.push((shard, vec![id])),
                (error, _) => self.rows.entry(id).or_default().fetch_error = error,
            }
        }

        if self.owners.is_empty() && count > 0 {
            self.owners.push((context.share_sessions.shard, Vec::new()));
            self.fetch.deadline = self.fetch.deadline.min(Some(context.now.mono + ERROR_WAIT_MAX));
        }
    }

    fn continue_fetch(&mut self, context: &mut Context<'_>) {
        let Some(tried) = self.tried else { return };
        let next = self.owners.get(tried).filter(|_| self.owners.len() > 1 && !self.fetch.budget.is_spent());
        let (asked, deadline) = match next {
            Some(owner) => (vec![owner.clone()], None),
            None if self.has_result => return,
            None => (std::mem::take(&mut self.owners), self.fetch.deadline),
        };

        self.tried = deadline.is_none().then_some(tried + 1);
        for (shard, partitions) in asked {
            let fetch = ShareFetch { partitions, deadline, ..self.fetch.clone() };
            self.fetching.insert(context.ask(shard, ShareRequest::Fetch(fetch).into()), shard);
        }
    }

    fn handle_fetched(
        &mut self,
        context: &mut Context<'_>,
        ticket: Ticket,
        rows: Vec<(PartitionId, Result<Acquired, ErrorCode>)>,
    ) {
        self.fetching.remove(&ticket);
        let is_within_budget = self.tried.is_some() || !self.fetch.budget.is_used;
        let has_ended_early = self.tried.is_none() && Some(context.now.mono) < self.fetch.deadline;
        if (!rows.is_empty() || has_ended_early) && !std::mem::replace(&mut self.has_result, true) {
            self.stop_waiting(context);
        }

        for (id, result) in rows {
            match result {
                Ok(acquired) if is_within_budget || self.fetch.budget.admits(&acquired) => {
                    self.fetch.budget.spend_on(&acquired);
                    self.rows.entry(id).or_default().acquired = acquired;
                }
                Ok(acquired) => self.give_back(context, id, &acquired),
                Err(error) => self.rows.entry(id).or_default().fetch_error = Some(error),
            }
        }
        self.continue_fetch(context);
    }

    fn stop_waiting(&self, context: &mut Context<'_>) {
        for (&ticket, &shard) in &self.fetching {
            context.follow_up(shard, ticket, ShareRequest::StopWaiting.into());
        }
    }

    fn give_back(&self, context: &mut Context<'_>, id: PartitionId, acquired: &Acquired) {
        let request = ShareRequest::GiveBack(self.fetch.member.clone(), id, acquired.ranges.clone());
        context.follow_up(ShardId::owner_of(id, context.shards), Ticket::default(), request.into());
    }

    /// The response, and the batches for each of its gaps.
    fn end(self, context: &mut Context<'_>) -> (ShareFetchResponse, Vec<Vec<bytes::Bytes>>) {
        let lock_duration = context.image.share_config(&self.fetch.member.group).lock_duration;
        if let Some(connection) = context.caller.connection.filter(|_| self.fetch.budget.is_used) {
            context.out.flow.push((connection, Flow::AllowIdle(lock_duration)));
        }

        let acquisition_lock_timeout_ms = i32::try_from(lock_duration.as_millis()).unwrap_or(i32::MAX);
        let mut response = ShareFetchResponse { acquisition_lock_timeout_ms, ..Default::default() };
        let mut leaders = NewLeaders::default();
        let mut batches = Vec::new();
        for (id, mut row) in self.rows {
            let data = row.describe(context, id, &mut leaders);
            batches.extend(Some(row.acquired.batches).filter(|batches| !batches.is_empty()));
            let topic_id = Uuid(id.topic.0);
            match response.responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(data),
                None => response.responses.push(ShareFetchableTopicResponse { topic_id, partitions: vec![data] }),
            }
        }

        let endpoints = leaders.endpoints(context);
        response.node_endpoints =
            endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack }).collect();
        (response, batches)
    }
}

impl Row {
    fn describe(&mut self, context: &Context<'_>, id: PartitionId, leaders: &mut NewLeaders) -> PartitionData {
        let (error_code, error_message) = error_fields(self.fetch_error.unwrap_or(ErrorCode::None));
        let (acknowledge_error_code, acknowledge_error_message) =
            error_fields(self.acknowledge_error.unwrap_or(ErrorCode::None));
        let has_moved = [self.fetch_error, self.acknowledge_error].contains(&Some(ErrorCode::NotLeaderOrFollower));
        let (leader_id, leader_epoch) = if has_moved { leaders.name(context, id) } else { (0, 0) };
        let len = self.acquired.bytes() as usize;

        PartitionData {
            partition_index: id.index.0,
            error_code,
            error_message,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
            records: if len > 0 { Records::Gap { len } } else { Records::default() },
            acquired_records: std::mem::take(&mut self.acquired.ranges),
        }
    }
}

fn fetch_of(
    context: &Context<'_>,
    request: &ShareFetchRequest,
    member: &ShareMember,
    session: &SessionView,
) -> ShareFetch {
    let unsigned = |number: i32| u64::try_from(number).unwrap_or(0);
    let wait = Duration::from_millis(unsigned(request.max_wait_ms)).min(FETCH_WAIT_MAX);
    // A response beyond a second of the quota would be followed by a pause in which its locks expire.
    let quota = fetch_rate(context.image.access(), context.caller).unwrap_or(u64::MAX);
    let bytes = unsigned(request.max_bytes).min(context.config.fetch_max_bytes.into()).min(quota);

    ShareFetch {
        member: member.clone(),
        session: session.id,
        partitions: Vec::new(),
        budget: ShareBudget {
            records: request.max_records.into(),
            is_strict: request.share_acquire_mode == RECORD_LIMIT,
            bytes: bytes.cast_signed(),
            is_used: false,
        },
        bytes_min: if wait.is_zero() { 0 } else { unsigned(request.min_bytes).min(bytes) },
        deadline: Some(context.now.mono + wait),
    }
}

/// Why the caller cannot read a partition, if it cannot.
fn read_error(context: &mut Context<'_>, id: PartitionId) -> Option<ErrorCode> {
    TopicRef::Id(id.topic).partition_to(Operation::Read, context, id.index.0).err()
}
