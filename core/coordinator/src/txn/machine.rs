//! The coordinator as a state machine over its log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now, Reason, WallMs};
use highwater_metadata::config::TransactionConfig;
use highwater_metadata::replicated::{Decision, Origin, Refusal, StateMachine};
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType;
use rpds::RedBlackTreeMapSync as Map;

use super::TxnEvent;
use super::{PartitionNames, Status, TransactionalId, TxnCall, TxnRecord, TxnReply, TxnRequest, TxnResponse, TxnState};

/// Decides about the transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct TxnCoordinator {
    config: TransactionConfig,
    known: KnownTransactions,
    /// The ids that wait for their markers, by the offsets of their decisions.
    prepared: BTreeMap<Offset, TransactionalId>,
    deadlines: BTreeMap<TransactionalId, Instant>,
    due: BTreeSet<(Instant, TransactionalId)>,
    events: Vec<TxnEvent>,
}

/// All ids of a coordinator at one point of its log, each with the offset of its last record. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct KnownTransactions(Map<TransactionalId, (Offset, TxnState)>);

/// A change that is not in the log.
#[derive(Debug)]
pub enum Soft {
    /// When an id's transaction times out, or the id expires.
    Deadline(TransactionalId, Option<Instant>),
    /// An event to report.
    Event(TxnEvent),
}

impl TxnCoordinator {
    /// An empty coordinator. It is ready once it has applied its log and handled [`TxnRequest::Loaded`].
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            known: KnownTransactions::default(),
            prepared: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            due: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    /// The offsets of the decisions whose markers are missing, in order, beginning at `from`.
    pub fn decisions_from(&self, from: Offset) -> impl Iterator<Item = Offset> {
        self.prepared.range(from..).map(|(offset, _)| *offset)
    }

    /// The transaction that was decided at an offset, and how, unless it is complete.
    pub fn decided_at(&self, decision: Offset) -> Option<(&TxnState, ControlType)> {
        let state = self.known.get(self.prepared.get(&decision)?)?;
        let Status::Prepared(control) = state.status else { unreachable!("only prepared ids wait for markers") };
        Some((state, control))
    }

    /// The offset of the decision whose markers an id waits for.
    pub fn decision_of(&self, id: &str) -> Option<Offset> {
        self.known.0.get(id).map(|(offset, _)| *offset).filter(|offset| self.prepared.contains_key(offset))
    }

    /// The events since the last call. They may stem from uncommitted decisions.
    pub fn take_events(&mut self) -> Vec<TxnEvent> {
        std::mem::take(&mut self.events)
    }

    /// Asserts the module's invariants.
    pub fn check(&self) {
        for (id, state) in self.known.iter() {
            let is_prepared = matches!(state.status, Status::Prepared(_));
            assert_eq!(is_prepared, self.decision_of(id).is_some(), "{id} waits for markers while it is prepared");
            assert_ne!(is_prepared, self.deadlines.contains_key(id), "{id} has a deadline at all other times");
        }
        assert_eq!(self.due.len() + self.prepared.len(), self.known.0.size(), "nothing waits for an id that is gone");
    }

    fn decide_call(
        &self,
        decision: &mut Decision<Self>,
        now: Now,
        id: &TransactionalId,
        call: &TxnCall,
    ) -> TxnResponse {
        let known = self.known.get(id).ok_or(ErrorCode::InvalidProducerIdMapping);
        let next = match *call {
            TxnCall::Look => return Ok(TxnReply::Known(self.view())),
            TxnCall::Verify { producer, ref partitions } => {
                let state = known?;
                state.admit(producer)?;
                return Ok(TxnReply::Lacks(
                    partitions.iter().filter(|partition| !state.partitions.contains(*partition)).collect(),
                ));
            }
            TxnCall::Add { producer, ref partitions, bumps_epoch } => {
                known?.admit(producer)?;
                self.step(decision, now, id, known?.add(partitions, bumps_epoch, now.wall)?);
                return Ok(TxnReply::Lacks(PartitionNames::default()));
            }
            TxnCall::Init { timeout_ms, current, spare } => {
                let fresh = TxnState::new(spare, timeout_ms, now.wall);
                match known {
                    Ok(state) => state.init(current, fresh)?,
                    Err(_) => fresh,
                }
            }
            TxnCall::End { producer, control, bumps_epoch: false, .. } => known?.end(producer, control)?,
            TxnCall::End { producer, control, bumps_epoch: true, spare } => {
                known?.end_and_bump(producer, control, spare, now.wall)?
            }
        };

        let is_fencing = matches!(call, TxnCall::Init { current: None, .. })
            && known.is_ok_and(|state| state.status == Status::Ongoing);
        let must_ask_again = matches!(call, TxnCall::Init { .. }) && next.status != Status::Empty;
        let producer = next.successor();
        self.step(decision, now, id, next);

        if is_fencing {
            return Ok(TxnReply::Aborting);
        }
        if must_ask_again { Err(ErrorCode::ConcurrentTransactions) } else { Ok(TxnReply::Producer(producer)) }
    }

    /// Handles the earliest expired deadline: aborts the transaction, or expires the id.
    fn decide_timeout(&self, decision: &mut Decision<Self>, now: Now) {
        let Some((_, id)) = self.due.first().filter(|(at, _)| *at <= now.mono) else { return };
        let state = self.known.get(id).expect("deadlines end with their ids");
        if state.status == Status::Ongoing {
            self.step(decision, now, id, state.prepared(ControlType::Abort, true, None));
            decision.soft.push(Soft::Event(TxnEvent::TimedOut {
                id: id.to_string(),
                producer: state.producer.id,
                timeout_ms: state.timeout_ms,
            }));
        } else {
            decision.records.push(TxnRecord(id.clone(), None));
            decision.soft.push(Soft::Deadline(id.clone(), None));
        }
    }

    /// Moves an id to its next state, if that differs.
    fn step(&self, decision: &mut Decision<Self>, now: Now, id: &TransactionalId, mut next: TxnState) {
        let before = self.known.get(id);
        if before == Some(&next) {
            return;
        }
        next.updated = now.wall;
        let stays_open =
            next.status == Status::Ongoing && before.is_some_and(|before| before.status == Status::Ongoing);
        if !stays_open {
            decision.soft.push(Soft::Deadline(id.clone(), self.deadline(now, &next)));
        }
        decision.records.push(TxnRecord(id.clone(), Some(next)));
    }

    /// A state's deadline. The wall clock is read once, to account for time spent at another coordinator, so later
    /// clock jumps do not move the deadline.
    fn deadline(&self, now: Now, state: &TxnState) -> Option<Instant> {
        let (WallMs(since), allowed_ms) = match state.status {
            Status::Prepared(_) => return None,
            Status::Ongoing => (state.began, state.timeout_ms),
            Status::Empty | Status::Complete(_) => (state.updated, self.config.id_expiration_ms),
        };
        let left_ms = i64::from(allowed_ms).saturating_sub(now.wall.0.saturating_sub(since).max(0));
        Some(now.mono + Duration::from_millis(u64::try_from(left_ms).unwrap_or(0)))
    }
}

impl StateMachine for TxnCoordinator {
    type Request = TxnRequest;
    type Response = TxnResponse;
    type Record = TxnRecord;
    type Soft = Soft;
    type View = KnownTransactions;

    fn decide(&self, now: Now, request: &TxnRequest) -> Decision<Self> {
        let mut decision = Decision { records: Vec::new(), replies: Vec::new(), soft: Vec::new() };
        match request {
            TxnRequest::Call(origin, id, call) => {
                let response = self.decide_call(&mut decision, now, id, call);
                decision.replies.push((*origin, response));
            }
            TxnRequest::MarkersWritten(offset) => {
                if let Some((state, control)) = self.decided_at(*offset) {
                    self.step(&mut decision, now, &self.prepared[offset], state.completed(control));
                }
            }
            TxnRequest::Timeout => self.decide_timeout(&mut decision, now),
            TxnRequest::Loaded => {
                for (id, state) in self.known.iter() {
                    decision.soft.push(Soft::Deadline(id.clone(), self.deadline(now, state)));
                    if state.status == Status::Ongoing && planted::is(Bug::TransactionsOnlyInMemory) {
                        self.step(&mut decision, now, id, state.completed(ControlType::Abort));
                    }
                }
            }
        }
        decision
    }

    fn refuse(&self, request: &TxnRequest, refusal: Refusal) -> Vec<(Origin, TxnResponse)> {
        let TxnRequest::Call(origin, ..) = request else { return Vec::new() };
        let code = match refusal {
            Refusal::Busy | Refusal::TooFewReplicas => ErrorCode::CoordinatorNotAvailable,
            Refusal::TooLarge => ErrorCode::UnknownServerError,
            Refusal::DiskFull | Refusal::Stopping | Refusal::Deposed => ErrorCode::NotCoordinator,
        };
        vec![(*origin, Err(code))]
    }

    fn apply(&mut self, offset: Offset, TxnRecord(id, state): &TxnRecord) {
        if let Some(decision) = self.decision_of(id) {
            self.prepared.remove(&decision);
        }
        let Some(state) = state else {
            self.known.0.remove_mut(id);
            return;
        };
        if matches!(state.status, Status::Prepared(_)) {
            self.prepared.insert(offset, id.clone());
        }
        self.known.0.insert_mut(id.clone(), (offset, state.clone()));
    }

    fn absorb(&mut self, soft: Soft) {
        match soft {
            Soft::Deadline(id, deadline) => {
                if let Some(before) = self.deadlines.remove(&id) {
                    self.due.remove(&(before, id.clone()));
                }
                self.due.extend(deadline.map(|at| (at, id.clone())));
                self.deadlines.extend(deadline.map(|at| (id, at)));
            }
            Soft::Event(event) => self.events.push(event),
        }
    }

    #[inline]
    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.due.first().map(|(at, _)| (*at, "a transactional id"))
    }

    fn view(&self) -> KnownTransactions {
        self.known.clone()
    }
}

impl KnownTransactions {
    /// The state of one id.
    pub fn get(&self, id: &str) -> Option<&TxnState> {
        self.0.get(id).map(|(_, state)| state)
    }

    /// All ids, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &TxnState)> {
        self.0.iter().map(|(id, (_, state))| (id, state))
    }
}
