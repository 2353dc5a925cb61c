//! The coordinator's requests in one attempt. Each step goes to all leaders, and is repeated until all have done it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::{AnyResponse, TakeRestorePointRequest};

use super::plan::Layout;
use crate::ids::{BrokerId, PartitionId};
use crate::metadata::Image;
use crate::remote::framing::Framed as _;
use crate::remote::point::step::{Plan, Report, Step, StepRequest};
use crate::remote::point::{LogCopy, RestorePoint};
use crate::rpc::{BrokerRpc, RpcPurpose, StepId};
use crate::time::Instant;

/// The time that a broker has for a step of the cut.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for which a broker may be unreachable while it uploads.
const UPLOAD_SILENCE_MAX: Duration = Duration::from_secs(15);

/// A step is repeated after a quarter of the time that it has taken, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// One attempt to take a restore point: its remaining steps, and the leaders that have yet to do the current one.
pub(super) struct Attempt {
    token: u64,
    /// The point, as far as it is known.
    pub(super) point: RestorePoint,
    /// Whether it differs from the previous one.
    pub(super) is_changed: bool,
    layout: Layout,
    brokers: Vec<BrokerId>,
    /// The steps after the current one.
    steps: VecDeque<Step>,
    step_began: Instant,
    /// The brokers that have not done the current step.
    pending: BTreeMap<BrokerId, Call>,
    uploaded: BTreeMap<PartitionId, LogCopy>,
}

struct Call {
    step: Bytes,
    /// `None` while it is in flight.
    send_at: Option<Instant>,
    deadline: Instant,
    /// What the broker waits for, if its last response said so.
    waiting: Option<String>,
}

impl Attempt {
    /// Begins the cut for a point that has no number and no logs yet.
    pub(super) fn new(
        now: Instant,
        token: u64,
        point: RestorePoint,
        layout: Layout,
        plans: BTreeMap<BrokerId, Plan>,
    ) -> Self {
        let phases: BTreeSet<_> = layout.covered().map(|(_, phase)| phase as u32).collect();
        let cuts = phases.into_iter().map(Step::Cut);
        let mut attempt = Self {
            token,
            point,
            is_changed: false,
            layout,
            brokers: plans.keys().copied().collect(),
            steps: [Step::Hold(())].into_iter().chain(cuts).chain([Step::Release(())]).collect(),
            step_began: now,
            pending: BTreeMap::new(),
            uploaded: BTreeMap::new(),
        };

        for (broker, plan) in plans {
            attempt.call(now, broker, Step::Prepare(plan));
        }
        attempt
    }

    /// Begins the upload, if the cut is valid in `image`, which has given the attempt its number.
    pub(super) fn begin_upload(&mut self, image: &Image) -> Result<(), String> {
        self.layout = self.layout.confirm(image)?;
        self.point.number = image.bucket().attempt;
        self.steps.push_back(Step::Upload(self.point.number));
        Ok(())
    }

    /// Whether the upload has begun.
    pub(super) fn is_numbered(&self) -> bool {
        self.point.number != 0
    }

    /// When [`Self::advance`] is due.
    pub(super) fn poll_timeout(&self) -> Instant {
        let due = self.pending.values().map(|call| call.send_at.unwrap_or(call.deadline));
        due.min().unwrap_or(self.step_began)
    }

    /// Sends the requests that are due. Returns whether all steps are done.
    pub(super) fn advance(&mut self, now: Instant, image: &Image, rpcs: &mut Vec<BrokerRpc>) -> Result<bool, String> {
        while self.pending.is_empty() {
            let Some(step) = self.steps.pop_front() else { return Ok(true) };
            self.step_began = now;
            for broker in self.brokers.clone() {
                self.call(now, broker, step.clone());
            }
        }

        for (&broker, call) in &mut self.pending {
            if call.deadline <= now || !image.is_unfenced(broker) {
                return Err(format!("broker {broker}: {}", call.waiting.as_deref().unwrap_or("it does not respond")));
            }
            if call.send_at.take_if(|at| *at <= now).is_some() {
                rpcs.push(rpc(StepId { token: self.token, broker }, call.step.clone()));
            }
        }
        Ok(false)
    }

    /// Handles a broker's response. `None` if the request has failed.
    pub(super) fn handle_response(
        &mut self,
        now: Instant,
        id: StepId,
        response: Option<AnyResponse>,
    ) -> Result<(), String> {
        let is_uploading = self.is_numbered();
        let Some(call) = self.pending.get_mut(&id.broker).filter(|_| id.token == self.token) else { return Ok(()) };
        call.send_at = Some(now + ((now - self.step_began) / 4).clamp(PAUSE_MIN, PAUSE_MAX));
        call.waiting = None;
        let Some(AnyResponse::TakeRestorePoint(response)) = response else { return Ok(()) };

        let report = Report::from_bytes(&response.report);
        let report = report.map_err(|_| format!("broker {} has an incompatible version", id.broker))?;
        if let Some(reason) = report.failure {
            return Err(format!("broker {}: {reason}", id.broker));
        }
        if is_uploading {
            call.deadline = now + UPLOAD_SILENCE_MAX;
        }
        call.waiting = report.waiting;
        if call.waiting.is_none() {
            self.pending.remove(&id.broker);
            self.is_changed |= report.is_changed;
            self.uploaded.extend(report.logs.into_iter().map(|log| (log.partition(), log)));
        }
        Ok(())
    }

    /// Adds the logs to the point, after the upload.
    pub(super) fn complete(&mut self) -> Result<(), String> {
        for (id, _) in self.layout.covered() {
            self.point.logs.push(self.uploaded.remove(&id).ok_or_else(|| format!("no broker has uploaded {id}"))?);
        }
        Ok(())
    }

    /// Lets the brokers release their commits and segments, and returns the point.
    pub(super) fn end(self, image: &Image, rpcs: &mut Vec<BrokerRpc>) -> RestorePoint {
        let step = StepRequest { token: self.token, step: None }.to_bytes();
        for broker in self.brokers.into_iter().filter(|broker| image.broker(*broker).is_some()) {
            rpcs.push(rpc(StepId { token: self.token, broker }, step.clone()));
        }
        self.point
    }

    fn call(&mut self, now: Instant, broker: BrokerId, step: Step) {
        let step = StepRequest { token: self.token, step: Some(step) }.to_bytes();
        self.pending.insert(broker, Call { step, send_at: Some(now), deadline: now + STEP_TIMEOUT, waiting: None });
    }
}

fn rpc(id: StepId, step: Bytes) -> BrokerRpc {
    BrokerRpc { to: id.broker, request: TakeRestorePointRequest { step }.into(), purpose: RpcPurpose::RestorePoint(id) }
}
