//! Arbitrary requests that are sent unchanged, as an admin client needs them.
//!
//! A call waits for a connection to its target, is sent once, and ends with a response or an error. It is not retried,
//! because only the caller knows whether that is safe. The exception is a read that names no particular broker, if the
//! one that got it leaves the cluster.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, CommandId};
use highwater_base::limits::CLIENT_CALLS_MAX;
use highwater_base::time::Instant;
use highwater_wire::{AnyRequest, ApiKey, EncodeError, ErrorCode};

use super::answer::Answer;
use super::boundary::{Outbox, TopicPartition};
use super::config::ClientConfig;
use super::connection::Unsupported;
use super::event::Event;
use super::metadata::Metadata;
use super::network::Network;
use super::purpose::Purpose;
use super::wake::Wake;

/// The broker that a call is sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Any broker, the bootstrap addresses included.
    Any,
    /// The controller, or a broker that forwards requests to it.
    Controller,
    /// The broker with this id.
    Broker(BrokerId),
    /// The leader of a partition.
    Leader(TopicPartition),
}

/// The reason why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Too many calls are pending.
    #[error("{CLIENT_CALLS_MAX} calls are already pending")]
    TooMany,
    /// The broker and this client have no common version of the request.
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// The request cannot be encoded in the negotiated version.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The target does not exist, according to the metadata.
    #[error("{0}")]
    NoTarget(ErrorCode),
    /// The call timed out before the request was sent.
    #[error("no broker could be reached in time; {0}")]
    NotSent(String),
    /// The request was sent, and its outcome is unknown.
    #[error("the request was sent but got no response: {0}")]
    Unanswered(String),
}

#[derive(Debug)]
struct Call {
    target: Target,
    request: AnyRequest,
    is_sent: bool,
    deadline: Instant,
}

#[derive(Debug)]
pub(super) struct Calls {
    timeout: std::time::Duration,
    calls: BTreeMap<CommandId, Call>,
}

impl Calls {
    pub fn new(config: &ClientConfig) -> Self {
        Self { timeout: config.call_timeout, calls: BTreeMap::new() }
    }

    pub fn add(&mut self, now: Instant, id: CommandId, target: Target, request: AnyRequest, out: &mut Outbox) {
        if self.calls.len() >= CLIENT_CALLS_MAX {
            return answer(id, Err(CallError::TooMany), out);
        }
        if let Target::Leader(partition) = &target
            && !partition.has_valid_topic()
        {
            return answer(id, Err(CallError::NoTarget(ErrorCode::InvalidTopicException)), out);
        }
        let call = Call { target, request, is_sent: false, deadline: now + self.timeout };
        assert!(self.calls.insert(id, call).is_none(), "command {id} names two calls");
    }

    pub fn on_answer(&mut self, id: CommandId, result: Answer, out: &mut Outbox) {
        if self.calls.remove(&id).is_some() {
            answer(id, Ok(result), out);
        }
    }

    /// Redirects the reads among the requests to a broker that has left the cluster. Their loss is then not reported.
    pub fn redirect_reads(&mut self, purposes: &[Purpose]) {
        for purpose in purposes {
            if let Purpose::Call(id) = purpose
                && let Some(call) = self.calls.get_mut(id).filter(|call| call.may_be_redirected())
            {
                call.is_sent = false;
            }
        }
    }

    pub fn on_lost(&mut self, id: CommandId, reason: &str, out: &mut Outbox) {
        if self.calls.get(&id).is_some_and(|call| call.is_sent) {
            self.calls.remove(&id);
            answer(id, Err(CallError::Unanswered(reason.to_owned())), out);
        }
    }

    pub fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        let mut done = Vec::new();
        for (id, call) in &mut self.calls {
            wake.at(call.deadline);
            if let Err(error) = call.maybe_send(now, *id, metadata, network, out) {
                done.push(*id);
                answer(*id, Err(error), out);
            }
        }
        for id in done {
            self.calls.remove(&id);
        }
    }
}

impl Call {
    /// The caller of a particular broker must find that broker's successor itself.
    fn may_be_redirected(&self) -> bool {
        !matches!(self.target, Target::Broker(_)) && is_read(self.request.key())
    }

    fn maybe_send(
        &mut self,
        now: Instant,
        id: CommandId,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) -> Result<(), CallError> {
        if self.deadline <= now {
            let reason = network.last_failure().unwrap_or("the broker did not respond").to_owned();
            return Err(if self.is_sent { CallError::Unanswered(reason) } else { CallError::NotSent(reason) });
        }
        if self.is_sent {
            return Ok(());
        }

        let connection = match &self.target {
            Target::Any => network.any_ready(now, out),
            Target::Controller => match metadata.controller() {
                Some(controller) => network.ready(now, controller, out),
                None => {
                    metadata.refresh();
                    None
                }
            },
            Target::Broker(broker) => {
                metadata.want_broker(*broker);
                network.ready(now, *broker, out)
            }
            Target::Leader(partition) => match metadata.leader_or_error(partition).map_err(CallError::NoTarget)? {
                Some(leader) => network.ready(now, leader.broker, out),
                None => None,
            },
        };
        let Some(connection) = connection else { return Ok(()) };
        let version = connection.version_for(self.request.key())?;
        connection.send(now, &self.request, version, Purpose::Call(id), out)?;
        self.is_sent = true;
        Ok(())
    }
}

/// The reads that callers address to any broker, to the controller or to a leader. Repeating them changes nothing.
fn is_read(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::DescribeAcls
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::FindCoordinator
            | ApiKey::ListOffsets
            | ApiKey::ListPartitionReassignments
            | ApiKey::Metadata
    )
}

fn answer(id: CommandId, outcome: Result<Answer, CallError>, out: &mut Outbox) {
    out.events.push(Event::Answered { id, outcome });
}
