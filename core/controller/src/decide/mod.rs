//! The controller's decisions, as a machine over its log.

mod acls;
mod alter;
mod brokers;
mod draft;
mod drain;
mod election;
mod features;
mod growth;
mod isr;
mod keys;
mod liveness;
mod partitions;
mod placement;
mod quotas;
mod reassignment;
mod registration;
mod roster;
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
pub(super) use self::brokers::{check_unregister, refuse_unregister};
use self::draft::Draft;
pub use self::features::check_security;
use self::liveness::Liveness;
pub use self::liveness::Soft;
pub(super) use self::liveness::doubtful_deadline;
pub use self::registration::{METADATA_FEATURE, Registration};
pub use self::tokens::token_owner;
pub use self::topics::check_topic_name;
use crate::error::ApiError;
use crate::{ControllerRequest, ControllerResponse, describe_quorum, host};

/// Decides about the cluster's metadata. Its state is the newest appended [`Image`], and who was heard of when.
#[derive(Clone, Debug)]
pub struct Controller {
    image: Arc<Image>,
    liveness: Liveness,
}

/// What the controller decides about.
#[derive(Clone, Debug)]
pub enum Request {
    /// An empty directory starts a new cluster.
    Found {
        /// Its id.
        cluster_id: String,
        /// The member of the quorum that founds it.
        founder: Option<RaftId>,
    },
    /// The controller's own broker has started.
    Register(Registration),
    /// This controller decides from now on: every broker gets a fresh period to be heard of, but for the one that has
    /// decided until now a short one. There was a reason to elect another.
    BeginTerm {
        /// Who has decided until now, if this controller knows.
        last_active: Option<BrokerId>,
    },
    /// A connection to a broker broke.
    ConnectionLost {
        /// Which broker.
        broker: BrokerId,
        /// Whether another one cannot be made.
        is_refused: bool,
    },
    /// What [`StateMachine::poll_timeout`] has said is due.
    Timeout,
    /// Somebody asks.
    Ask {
        /// Who.
        origin: Origin,
        /// Random bits for what the decision must draw: deciding has none of its own.
        entropy: u128,
        /// The same for keys: ids are made of `entropy`, and give it away.
        seed: Seed,
        /// What.
        request: ControllerRequest,
    },
}

impl Controller {
    /// A controller that knows nothing yet, on a broker with this configuration.
    pub fn new(config: Arc<BrokerConfig>) -> Self {
        Self { image: Arc::new(Image::new(config)), liveness: Liveness::default() }
    }

    /// A controller that knows this much, and nothing that is not in the log.
    pub fn at(image: Arc<Image>) -> Self {
        Self { image, liveness: Liveness::default() }
    }

    /// Takes note that the log was applied up to here.
    pub fn advance(&mut self, offset: Offset) {
        Arc::make_mut(&mut self.image).advance(offset);
    }

    /// Everything that has been appended.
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
        let (wall, now) = (now.wall, now.mono);
        let mut draft = Draft::new(&self.image);
        let (mut replies, mut soft) = (Vec::new(), Vec::new());
        match request {
            Request::Found { cluster_id, founder } => {
                registration::decide_founding(&mut draft, cluster_id, *founder);
            }
            Request::Register(registration) => {
                registration::decide_registration(&mut draft, registration);
            }
            Request::BeginTerm { last_active } => {
                soft.push(liveness::begin_term(&self.image, now));
                soft.extend(last_active.map(|broker| brokers::doubt(&draft, now, broker)));
            }
            Request::ConnectionLost { broker, is_refused: false } => soft.push(brokers::doubt(&draft, now, *broker)),
            // Who does not listen any more has ended.
            Request::ConnectionLost { broker, is_refused: true } => {
                soft.push(Soft::Doubted { broker: *broker, deadline: now });
            }
            Request::Timeout => soft.extend(self.decide_timeout(&mut draft, now)),
            Request::Ask { origin, entropy, seed, request } => {
                let (response, heard) =
                    self.decide_request(&mut draft, Now { mono: now, wall }, request, *entropy, seed);
                replies.push((*origin, response));
                soft.extend(heard);
            }
        }
        drain::advance(&mut draft);
        growth::advance(&mut draft);
        keys::advance(&mut draft);
        Decision { records: draft.into_records(), replies, soft }
    }

    fn refuse(&self, request: &Request, refusal: Refusal) -> Vec<(Origin, ControllerResponse)> {
        match request {
            Request::Ask { origin, request, .. } => vec![(*origin, refuse_request(request, &refusal.into()))],
            Request::Found { .. }
            | Request::Register(_)
            | Request::BeginTerm { .. }
            | Request::ConnectionLost { .. }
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
    fn decide_timeout(&self, draft: &mut Draft, now: Instant) -> Option<Soft> {
        brokers::decide_fencing(draft, &self.liveness.silent(&self.image, now));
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
        use ControllerRequest as Asked;
        use ControllerResponse as Answer;
        let response = match request {
            Asked::CreateTopics(request) => Answer::CreateTopics(topics::decide_create(draft, request, entropy, seed)),
            Asked::DeleteTopics(request) => Answer::DeleteTopics(topics::decide_delete(draft, request)),
            Asked::CreatePartitions(request) => {
                Answer::CreatePartitions(partitions::decide_create(draft, request, entropy))
            }
            Asked::AlterConfigs(request) => Answer::AlterConfigs(alter::decide_replace(draft, request, seed)),
            Asked::IncrementalAlterConfigs(request) => {
                Answer::IncrementalAlterConfigs(alter::decide_incremental(draft, request, seed))
            }
            Asked::AllocateProducerIds(request) => {
                Answer::AllocateProducerIds(registration::decide_producer_ids(draft, request))
            }
            Asked::AlterPartition(request) => Answer::AlterPartition(isr::decide_alter(draft, request)),
            Asked::BrokerRegistration(request) => {
                let response = registration::decide_request(draft, &self.liveness, now, request);
                let soft = registration::heard(draft.image(), now, request, &response);
                return (Answer::BrokerRegistration(response), soft);
            }
            Asked::BrokerHeartbeat(request) => {
                let (response, soft) = brokers::decide_heartbeat(draft, &self.liveness, now, request);
                return (Answer::BrokerHeartbeat(response), soft);
            }
            Asked::ElectLeaders(request) => Answer::ElectLeaders(election::decide_elect(draft, request)),
            Asked::AlterPartitionReassignments(request) => {
                Answer::AlterPartitionReassignments(reassignment::decide_alter(draft, request))
            }
            Asked::ListPartitionReassignments(request) => {
                Answer::ListPartitionReassignments(reassignment::list(draft.image(), request))
            }
            // The host of a quorum answers in its stead: without one, there is nothing to describe.
            Asked::DescribeQuorum(_) | Asked::AddRaftVoter(_) | Asked::RemoveRaftVoter(_) => {
                refuse_request(request, &ErrorCode::NotController.into())
            }
            Asked::UnregisterBroker(request) => {
                Answer::UnregisterBroker(brokers::decide_unregister(draft, wall.0, request))
            }
            Asked::InviteNode(request) => Answer::InviteNode(roster::decide_invite(draft, wall.0, request)),
            Asked::AdmitNode(request) => Answer::AdmitNode(roster::decide_admit(draft, wall.0, request)),
            Asked::UpdateFeatures(request) => Answer::UpdateFeatures(features::decide_update(draft, request)),
            Asked::DrainBroker(request) => Answer::DrainBroker(drain::decide_drain(draft, request)),
            Asked::CreateAcls(request) => Answer::CreateAcls(acls::decide_create(draft, request)),
            Asked::DeleteAcls(request) => Answer::DeleteAcls(acls::decide_delete(draft, request)),
            Asked::AlterUserScramCredentials(request) => {
                Answer::AlterUserScramCredentials(users::decide_alter(draft, request))
            }
            Asked::AlterClientQuotas(request) => Answer::AlterClientQuotas(quotas::decide_alter(draft, request)),
            Asked::CreateDelegationToken(request) => {
                Answer::CreateDelegationToken(tokens::decide_create(draft, request, wall, entropy))
            }
            Asked::RenewDelegationToken(request) => {
                Answer::RenewDelegationToken(tokens::decide_renew(draft, request, wall))
            }
            Asked::ExpireDelegationToken(request) => {
                Answer::ExpireDelegationToken(tokens::decide_expire(draft, request, wall))
            }
        };
        (response, None)
    }
}

/// Answers a request, and each of its parts, with an error.
pub fn refuse_request(request: &ControllerRequest, error: &ApiError) -> ControllerResponse {
    use ControllerRequest as Asked;
    use ControllerResponse as Answer;
    match request {
        Asked::CreateTopics(request) => Answer::CreateTopics(topics::refuse_create(request, error)),
        Asked::DeleteTopics(request) => Answer::DeleteTopics(topics::refuse_delete(request, error)),
        Asked::CreatePartitions(request) => Answer::CreatePartitions(partitions::refuse_create(request, error)),
        Asked::AlterConfigs(request) => Answer::AlterConfigs(alter::refuse_replace(request, error)),
        Asked::IncrementalAlterConfigs(request) => {
            Answer::IncrementalAlterConfigs(alter::refuse_incremental(request, error))
        }
        Asked::AllocateProducerIds(_) => Answer::AllocateProducerIds(registration::refuse_producer_ids(error.code)),
        Asked::AlterPartition(_) => Answer::AlterPartition(isr::refuse_alter(error)),
        Asked::BrokerRegistration(_) => Answer::BrokerRegistration(registration::refuse_request(error.code)),
        Asked::BrokerHeartbeat(_) => Answer::BrokerHeartbeat(brokers::refuse_heartbeat(error.code)),
        Asked::ElectLeaders(request) => Answer::ElectLeaders(election::refuse_elect(request, error)),
        Asked::AlterPartitionReassignments(_) => Answer::AlterPartitionReassignments(reassignment::refuse_alter(error)),
        Asked::ListPartitionReassignments(_) => Answer::ListPartitionReassignments(reassignment::refuse_list(error)),
        Asked::DescribeQuorum(_) => Answer::DescribeQuorum(describe_quorum::refuse_describe(error)),
        Asked::UnregisterBroker(_) => Answer::UnregisterBroker(brokers::refuse_unregister(error)),
        Asked::AddRaftVoter(_) => Answer::AddRaftVoter(host::refuse_add(error)),
        Asked::RemoveRaftVoter(_) => Answer::RemoveRaftVoter(host::refuse_remove(error)),
        Asked::UpdateFeatures(_) => Answer::UpdateFeatures(features::refuse_update(error)),
        Asked::DrainBroker(_) => Answer::DrainBroker(drain::refuse_drain(error)),
        Asked::CreateAcls(request) => Answer::CreateAcls(acls::refuse_create(request, error)),
        Asked::DeleteAcls(request) => Answer::DeleteAcls(acls::refuse_delete(request, error)),
        Asked::AlterUserScramCredentials(request) => {
            Answer::AlterUserScramCredentials(users::refuse_alter(request, error))
        }
        Asked::AlterClientQuotas(request) => Answer::AlterClientQuotas(quotas::refuse_alter(request, error)),
        Asked::CreateDelegationToken(request) => {
            Answer::CreateDelegationToken(tokens::refuse_create(request, error.code))
        }
        Asked::RenewDelegationToken(_) => Answer::RenewDelegationToken(tokens::refuse_renew(error.code)),
        Asked::ExpireDelegationToken(_) => Answer::ExpireDelegationToken(tokens::refuse_expire(error.code)),
        Asked::InviteNode(_) => Answer::InviteNode(roster::refuse_invite(error)),
        Asked::AdmitNode(_) => Answer::AdmitNode(roster::refuse_admit(error)),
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
