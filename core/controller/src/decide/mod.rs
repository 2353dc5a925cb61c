//! The controller's decisions, as a state machine over the metadata log.
//!
//! The failover of a broker takes these steps:
//! 1. Its session expires (`liveness`): early if the Raft connection to it breaks, and at once if reconnecting fails.
//!    If its node was the active controller, the quorum first elects another.
//! 2. `brokers::decide_fencing` fences it.
//! 3. In the same decision, `transition` removes it from every ISR and elects new leaders, in new leader epochs.
//! 4. `QuorumHost` appends the records as one Raft entry. Each node publishes the new image once that is committed.
//!    The replicas then change roles (`partition/dispatch/metadata.rs` in `highwater-core`).
//! 5. The broker returns: after a restart it registers again (`registration`), a heartbeat unfences it, and the leaders
//!    propose it for their ISRs when it has caught up (`isr`).

mod acls;
mod administrators;
mod alter;
mod audit_topic;
mod brokers;
mod draft;
mod drain;
mod election;
mod features;
mod growth;
mod handover;
mod isr;
mod keys;
mod liveness;
mod partitions;
mod placement;
mod quotas;
mod reassignment;
mod registration;
mod remote;
mod roster;
mod rules;
mod schemas_topic;
mod tokens;
mod topics;
mod transition;
mod users;

use std::sync::Arc;

use highwater_base::ids::{BrokerId, Offset, RaftId};
use highwater_base::time::Now;
use highwater_base::time::{Instant, Reason};
use highwater_metadata::Image;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::replicated::{Decision, Origin, Refusal, StateMachine};
use highwater_security::encryption::Seed;
use highwater_wire::ErrorCode;

pub use self::acls::acl_filter;
pub(super) use self::brokers::{check_unregister, reject_unregister, still_running};
use self::draft::Draft;
use self::liveness::Liveness;
pub use self::liveness::Soft;
pub(super) use self::liveness::suspect_deadline;
pub use self::registration::{Registration, Starts};
pub(super) use self::roster::{check_key, check_revoke, reject_revoke};
pub use self::tokens::token_owner;
pub use self::topics::check_topic_name;
use crate::error::ApiError;
use crate::{ControllerRequest, ControllerResponse, describe_quorum, host};

/// Decides changes to the cluster's metadata. Its state is the latest appended [`Image`] and the broker sessions.
#[derive(Clone, Debug)]
pub struct Controller {
    image: Arc<Image>,
    liveness: Liveness,
}

/// An input of the controller.
#[derive(Clone, Debug)]
pub enum Request {
    /// Bootstraps a new cluster from an empty directory.
    Bootstrap {
        /// The cluster id.
        cluster_id: String,
        /// The quorum member of the first node.
        founder: Option<RaftId>,
    },
    /// The controller's own broker has started.
    Register(Registration),
    /// This controller has become active. Every broker gets a new session. That of the previous active controller is
    /// short, since its failure may have caused the election.
    BeginTerm {
        /// The previous active controller, if known.
        last_active: Option<BrokerId>,
    },
    /// A connection to a broker broke.
    ConnectionLost {
        /// The broker.
        broker: BrokerId,
        /// Whether reconnecting has failed too.
        is_refused: bool,
    },
    /// All nodes have the capability level of this version.
    CompleteUpgrade,
    /// UnregisterBroker has removed a member of the quorum that the metadata does not know. The response waits for the
    /// commit of that removal.
    ConfirmRemoval(Origin),
    /// The deadline from [`StateMachine::poll_timeout`] has passed.
    Timeout,
    /// A request from a client or a broker.
    Ask {
        /// Where the response goes.
        origin: Origin,
        /// Random bits for the decision, which has no source of randomness of its own.
        entropy: u128,
        /// Random bits for keys. Ids reveal `entropy`, so keys cannot use it.
        seed: Seed,
        /// The request.
        request: ControllerRequest,
    },
}

impl Controller {
    /// A controller with an empty image, on a node with this configuration.
    pub fn new(config: Arc<BrokerConfig>) -> Self {
        Self { image: Arc::new(Image::new(config)), liveness: Liveness::default() }
    }

    /// A controller with this image and no soft state.
    pub fn at(image: Arc<Image>) -> Self {
        Self { image, liveness: Liveness::default() }
    }

    /// Records that the log is applied up to `offset`.
    pub fn advance(&mut self, offset: Offset) {
        Arc::make_mut(&mut self.image).advance(offset);
    }

    /// The image at the end of the log, including uncommitted records.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }
}

impl StateMachine for Controller {
    type Request = Request;
    type Response = ControllerResponse;
    type Record = highwater_metadata::record::Record;
    type Soft = Soft;
    type View = Arc<Image>;

    fn decide(&self, now: Now, request: &Request) -> Decision<Self> {
        let wall = now.wall;
        let now = now.mono;
        let mut draft = Draft::new(&self.image);
        let mut replies = Vec::new();
        let mut soft = Vec::new();

        match request {
            Request::Bootstrap { cluster_id, founder } => {
                registration::decide_bootstrap(&mut draft, cluster_id, *founder);
            }
            Request::Register(registration) => {
                registration::decide_registration(&mut draft, registration);
            }
            Request::BeginTerm { last_active } => {
                soft.push(liveness::begin_term(&self.image, now));
                soft.push(handover::begin_term(&self.image, now));
                soft.extend(last_active.map(|broker| brokers::suspect(&draft, now, broker)));
            }
            Request::ConnectionLost { broker, is_refused: false } => soft.push(brokers::suspect(&draft, now, *broker)),
            // Reconnecting has failed too: the process has ended, or is unreachable.
            Request::ConnectionLost { broker, is_refused: true } => {
                soft.push(Soft::Suspected { broker: *broker, deadline: now });
            }
            Request::CompleteUpgrade => features::decide_own_level(&mut draft),
            Request::ConfirmRemoval(origin) => {
                replies.push((*origin, ControllerResponse::UnregisterBroker(Default::default())));
            }
            Request::Timeout => soft.extend(self.decide_timeout(&mut draft, now)),
            Request::Ask { origin, entropy, seed, request } => {
                let (response, contact) =
                    self.decide_request(&mut draft, Now { mono: now, wall }, request, *entropy, seed);
                replies.push((*origin, response));
                soft.extend(contact);
            }
        }

        // Any decision may unblock these background changes, so they follow each one and are committed with it.
        drain::advance(&mut draft);
        audit_topic::advance(&mut draft);
        growth::advance(&mut draft);
        keys::advance(&mut draft);
        soft.extend(handover::advance(&mut draft, now));

        Decision { records: draft.into_records(), replies, soft }
    }

    fn refuse(&self, request: &Request, refusal: Refusal) -> Vec<(Origin, ControllerResponse)> {
        match request {
            Request::Ask { origin, request, .. } => vec![(*origin, reject_request(request, &refusal.into()))],
            Request::ConfirmRemoval(origin) => {
                vec![(*origin, ControllerResponse::UnregisterBroker(reject_unregister(&refusal.into())))]
            }
            Request::Bootstrap { .. }
            | Request::Register(_)
            | Request::BeginTerm { .. }
            | Request::ConnectionLost { .. }
            | Request::CompleteUpgrade
            | Request::Timeout => Vec::new(),
        }
    }

    fn apply(&mut self, offset: Offset, record: &Self::Record) {
        Arc::make_mut(&mut self.image).apply(offset, record);
    }

    fn absorb(&mut self, soft: Soft) {
        self.liveness.absorb(soft);
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.liveness.poll_timeout(&self.image)
    }

    fn view(&self) -> Arc<Image> {
        Arc::clone(&self.image)
    }
}

impl Controller {
    /// Fences the brokers whose sessions have expired, ends overdue handovers, and elects preferred leaders if due.
    fn decide_timeout(&self, draft: &mut Draft, now: Instant) -> Option<Soft> {
        brokers::decide_fencing(draft, &self.liveness.expired_sessions(&self.image, now));
        self.liveness.handovers.decide_timeout(draft, now);

        if !self.liveness.is_balance_due(now) {
            return None;
        }
        election::decide_balance(draft);
        Some(Soft::Balanced { next: liveness::next_balance(&self.image, now) })
    }

    fn decide_request(
        &self,
        draft: &mut Draft,
        Now { mono: now, wall }: Now,
        request: &ControllerRequest,
        entropy: u128,
        seed: &Seed,
    ) -> (ControllerResponse, Option<Soft>) {
        use ControllerRequest as Req;
        use ControllerResponse as Resp;

        let response = match request {
            Req::CreateTopics(request) => Resp::CreateTopics(topics::decide_create(draft, request, entropy, seed)),
            Req::DeleteTopics(request) => Resp::DeleteTopics(topics::decide_delete(draft, request)),
            Req::CreatePartitions(request) => {
                Resp::CreatePartitions(partitions::decide_create(draft, request, entropy))
            }
            Req::AlterConfigs(request) => Resp::AlterConfigs(alter::decide_replace(draft, request, seed)),
            Req::IncrementalAlterConfigs(request) => {
                Resp::IncrementalAlterConfigs(alter::decide_incremental(draft, request, seed))
            }
            Req::AlterRemoteStorage(request) => Resp::AlterRemoteStorage(remote::decide(draft, request)),
            Req::AllocateProducerIds(request) => {
                Resp::AllocateProducerIds(registration::decide_producer_ids(draft, request))
            }
            Req::AlterPartition(request) => Resp::AlterPartition(isr::decide_alter(draft, request)),
            Req::BrokerRegistration(request) => {
                let response = registration::decide_request(draft, &self.liveness, now, request);
                let soft = registration::contact(draft.image(), now, request, &response);
                return (Resp::BrokerRegistration(response), soft);
            }
            Req::BrokerHeartbeat(request) => {
                let (response, soft) = brokers::decide_heartbeat(draft, &self.liveness, now, request);
                return (Resp::BrokerHeartbeat(response), soft);
            }
            Req::ElectLeaders(request) => Resp::ElectLeaders(election::decide_elect(draft, request)),
            Req::AlterPartitionReassignments(request) => {
                Resp::AlterPartitionReassignments(reassignment::decide_alter(draft, request))
            }
            Req::ListPartitionReassignments(request) => {
                Resp::ListPartitionReassignments(reassignment::list(draft.image(), request))
            }
            // `QuorumHost` handles these. Without a host there is no quorum.
            Req::DescribeQuorum(_) | Req::AddRaftVoter(_) | Req::RemoveRaftVoter(_) => {
                reject_request(request, &ErrorCode::NotController.into())
            }
            Req::UnregisterBroker(request) => {
                Resp::UnregisterBroker(brokers::decide_unregister(draft, wall.0, request))
            }
            Req::InviteNode(request) => Resp::InviteNode(roster::decide_invite(draft, wall.0, request)),
            Req::RevokeNode(request) => Resp::RevokeNode(roster::decide_revoke(draft, wall.0, request)),
            Req::AdmitNode(request) => Resp::AdmitNode(roster::decide_admit(draft, wall.0, request)),
            Req::UpdateFeatures(request) => Resp::UpdateFeatures(features::decide_update(draft, request)),
            Req::DrainBroker(request) => Resp::DrainBroker(drain::decide_drain(draft, request)),
            Req::CreateAcls(request) => Resp::CreateAcls(acls::decide_create(draft, request)),
            Req::DeleteAcls(request) => Resp::DeleteAcls(acls::decide_delete(draft, request)),
            Req::AlterUserScramCredentials(request) => {
                Resp::AlterUserScramCredentials(users::decide_alter(draft, request))
            }
            Req::AlterClientQuotas(request) => Resp::AlterClientQuotas(quotas::decide_alter(draft, request)),
            Req::CreateDelegationToken(request) => {
                Resp::CreateDelegationToken(tokens::decide_create(draft, request, wall, entropy))
            }
            Req::RenewDelegationToken(request) => {
                Resp::RenewDelegationToken(tokens::decide_renew(draft, request, wall))
            }
            Req::ExpireDelegationToken(request) => {
                Resp::ExpireDelegationToken(tokens::decide_expire(draft, request, wall))
            }
        };

        let changes_access =
            matches!(request, Req::CreateAcls(_) | Req::DeleteAcls(_) | Req::AlterUserScramCredentials(_));
        if changes_access && let Err(error) = administrators::keep_one(draft) {
            return (reject_request(request, &error), None);
        }
        (response, None)
    }
}

/// Builds the response that rejects a request, and each of its parts, with `error`.
pub fn reject_request(request: &ControllerRequest, error: &ApiError) -> ControllerResponse {
    use ControllerRequest as Req;
    use ControllerResponse as Resp;
    match request {
        Req::CreateTopics(request) => Resp::CreateTopics(topics::reject_create(request, error)),
        Req::DeleteTopics(request) => Resp::DeleteTopics(topics::reject_delete(request, error)),
        Req::CreatePartitions(request) => Resp::CreatePartitions(partitions::reject_create(request, error)),
        Req::AlterConfigs(request) => Resp::AlterConfigs(alter::reject_replace(request, error)),
        Req::IncrementalAlterConfigs(request) => {
            Resp::IncrementalAlterConfigs(alter::reject_incremental(request, error))
        }
        Req::AlterRemoteStorage(_) => Resp::AlterRemoteStorage(remote::response(error.code)),
        Req::AllocateProducerIds(_) => Resp::AllocateProducerIds(registration::reject_producer_ids(error.code)),
        Req::AlterPartition(_) => Resp::AlterPartition(isr::reject_alter(error)),
        Req::BrokerRegistration(_) => Resp::BrokerRegistration(registration::reject_registration(error.code)),
        Req::BrokerHeartbeat(_) => Resp::BrokerHeartbeat(brokers::reject_heartbeat(error.code)),
        Req::ElectLeaders(request) => Resp::ElectLeaders(election::reject_elect(request, error)),
        Req::AlterPartitionReassignments(_) => Resp::AlterPartitionReassignments(reassignment::reject_alter(error)),
        Req::ListPartitionReassignments(_) => Resp::ListPartitionReassignments(reassignment::reject_list(error)),
        Req::DescribeQuorum(_) => Resp::DescribeQuorum(describe_quorum::reject_describe(error)),
        Req::UnregisterBroker(_) => Resp::UnregisterBroker(brokers::reject_unregister(error)),
        Req::AddRaftVoter(_) => Resp::AddRaftVoter(host::reject_add(error)),
        Req::RemoveRaftVoter(_) => Resp::RemoveRaftVoter(host::reject_remove(error)),
        Req::UpdateFeatures(_) => Resp::UpdateFeatures(features::reject_update(error)),
        Req::DrainBroker(_) => Resp::DrainBroker(drain::reject_drain(error)),
        Req::CreateAcls(request) => Resp::CreateAcls(acls::reject_create(request, error)),
        Req::DeleteAcls(request) => Resp::DeleteAcls(acls::reject_delete(request, error)),
        Req::AlterUserScramCredentials(request) => Resp::AlterUserScramCredentials(users::reject_alter(request, error)),
        Req::AlterClientQuotas(request) => Resp::AlterClientQuotas(quotas::reject_alter(request, error)),
        Req::CreateDelegationToken(request) => Resp::CreateDelegationToken(tokens::reject_create(request, error.code)),
        Req::RenewDelegationToken(_) => Resp::RenewDelegationToken(tokens::reject_renew(error.code)),
        Req::ExpireDelegationToken(_) => Resp::ExpireDelegationToken(tokens::reject_expire(error.code)),
        Req::InviteNode(_) => Resp::InviteNode(roster::reject_invite(error)),
        Req::RevokeNode(_) => Resp::RevokeNode(roster::reject_revoke(error)),
        Req::AdmitNode(_) => Resp::AdmitNode(roster::reject_admit(error)),
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal {
            Refusal::Busy => ErrorCode::ThrottlingQuotaExceeded,
            Refusal::TooLarge => ErrorCode::PolicyViolation,
            Refusal::DiskFull => ErrorCode::KafkaStorageError,
            Refusal::TooFewReplicas => ErrorCode::NotEnoughReplicas,
            Refusal::Deposed | Refusal::Stopping => ErrorCode::NotController,
        };
        Self::new(code, refusal.to_string())
    }
}
