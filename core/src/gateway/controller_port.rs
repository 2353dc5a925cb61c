//! Keeps records off a `PLAINTEXT` controller listener, where brokers have a [listener] for them.
//!
//! That port serves anyone the quorum's requests, and `User:ANONYMOUS` the requests of administrators. Everything else
//! needs IdentifyBroker first.
//!
//! Deliberately absent: defence against a peer that acts as a member of the quorum. It can read and change the
//! metadata, as in Kafka, so `cluster health` warns of such a port.
//!
//! [listener]: crate::config::ReplicationListener

use std::collections::BTreeMap;
use std::net::IpAddr;

use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::Identity;
use highwater_wire::{ApiKey, ErrorCode, IdentifyBrokerRequest, IdentifyBrokerResponse, Uuid};

use super::Gateway;
use super::call::{Context, Outcome};
use crate::config::SecurityProtocol;
use crate::controller::ControllerRequest;
use crate::ids::{BrokerId, ConnectionId, ShardId};
use crate::message::ShardMessage;
use crate::outbox::{CloseReason, Flow, Outbox};

/// The brokers that have fallen back to this one's controller listener, with their epochs at that time.
pub(super) type Fallbacks = BTreeMap<BrokerId, i64>;

/// What nodes and operators need to run the quorum.
const QUORUM_APIS: &[ApiKey] = &[
    ApiKey::AddRaftVoter,
    ApiKey::AdmitNode,
    ApiKey::AllocateProducerIds,
    ApiKey::AlterPartition,
    ApiKey::AlterRemoteStorage,
    ApiKey::ApiVersions,
    ApiKey::BrokerHeartbeat,
    ApiKey::BrokerRegistration,
    ApiKey::DescribeCluster,
    ApiKey::DescribeQuorum,
    ApiKey::Envelope,
    ApiKey::IdentifyBroker,
    ApiKey::JoinQuorum,
    ApiKey::ProbeNode,
    ApiKey::RaftMessages,
    ApiKey::RemoveRaftVoter,
];

/// What administrators ask besides the controller's APIs.
const DESCRIBING_APIS: &[ApiKey] = &[
    ApiKey::DescribeAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::ListPartitionReassignments,
    ApiKey::Metadata,
];

impl Gateway {
    /// Notes that a broker has begun or ceased to use the controller listener for records.
    pub fn handle_fallback(&mut self, id: BrokerId, is_used: bool) {
        match self.image.broker(id).filter(|_| is_used) {
            Some(broker) => self.fallbacks.insert(id, broker.epoch),
            None => self.fallbacks.remove(&id),
        };
    }

    /// The identity with which a connection that has `identity` may use an API.
    pub(super) fn restrict(&self, id: ConnectionId, api: ApiKey, identity: Identity) -> Result<Identity, CloseReason> {
        let config = &self.config;
        let connection = &self.connections[&id];
        let is_restricted = connection.is_unidentified
            && (config.replication_listener.is_some() || !config.is_broker && config.identifies_itself())
            && config.listeners[connection.listener].protocol == SecurityProtocol::Plaintext;

        if !is_restricted || QUORUM_APIS.contains(&api) {
            Ok(identity)
        } else if self.is_adopted && (ControllerRequest::serves(api) || DESCRIBING_APIS.contains(&api)) {
            Ok(Identity::of(Principal::anonymous()))
        } else {
            Err(CloseReason::ControllerPort(api))
        }
    }

    /// From now on the connection counts as one of the listener between nodes.
    pub(super) fn admit_broker(&mut self, id: ConnectionId, out: &mut Outbox) {
        let connection = self.connections.get_mut(&id).expect("calls end with their connection");
        connection.listener = self.config.internal_index().unwrap_or(connection.listener);
        connection.identity = Some(Identity::of(Principal::Node));
        connection.is_unidentified = false;

        // A node does not reauthenticate.
        self.authenticator.close(id);
        out.flow.push((id, Flow::FromNode));
    }
}

/// Handles IdentifyBroker.
pub(super) fn identify(context: &mut Context<'_>, request: &IdentifyBrokerRequest) -> Outcome {
    if let Err(error) = check(context, request) {
        return IdentifyBrokerResponse { error_code: error.code() }.into();
    }
    let is_probe = !request.is_fallback && context.config.is_internal(context.caller.listener);
    if is_probe {
        return IdentifyBrokerResponse::default().into();
    }

    let broker = BrokerId(request.sender_id);
    if request.is_fallback || context.fallbacks.contains_key(&broker) {
        for shard in 1..=context.shards {
            context.out.shards.push((ShardId(shard), ShardMessage::Fallback { broker, is_used: request.is_fallback }));
        }
    }
    Outcome::BrokerIdentified
}

fn check(context: &mut Context<'_>, request: &IdentifyBrokerRequest) -> Result<(), ErrorCode> {
    let Context { config, image, caller, .. } = *context;
    context.require(Operation::ClusterAction, Resource::CLUSTER)?;

    let is_shown = |id| {
        image.broker(BrokerId(id)).is_some_and(|broker| request.incarnations.contains(&Uuid(broker.incarnation.0)))
    };
    let is_required = config.replication_listener.as_ref().is_some_and(|listener| listener.is_required);
    // A broker that is starting does not accept on its other listeners yet, which is no reason to fall back.
    let is_early =
        config.replication_listener.is_some() && image.broker(config.node_id).is_none_or(|own| own.is_fenced);

    if !config.identifies_itself() && !caller.is_node() || is_required && request.is_fallback {
        Err(ErrorCode::ClusterAuthorizationFailed)
    } else if request.receiver_id != config.node_id.0 || is_early && config.is_internal(caller.listener) {
        Err(ErrorCode::BrokerNotAvailable)
    } else if !is_shown(request.sender_id) && !is_shown(request.receiver_id) {
        Err(ErrorCode::StaleBrokerEpoch)
    } else {
        Ok(())
    }
}

/// What `cluster health` says about this broker's listener between nodes.
pub(super) fn warnings(context: &Context<'_>) -> Vec<String> {
    let Context { config, image, .. } = *context;
    if config.has_own_certificates() && config.access.policy.is_none() {
        return vec!["there is no authorizer, so any client can create a token and join as a node".to_owned()];
    }
    let Some(listener) = config.internal_listener().filter(|_| config.has_unauthenticated_nodes()) else {
        return Vec::new();
    };
    let name = &listener.name;
    let is_plaintext = listener.protocol == SecurityProtocol::Plaintext;
    let mut warnings = Vec::new();

    let is_loopback =
        listener.host == "localhost" || listener.host.parse().is_ok_and(|host: IpAddr| host.is_loopback());
    if config.secures_clients() && (!is_loopback || image.brokers().count() > 1) {
        let has_records = !is_plaintext || config.replication_listener.is_none();
        let reach = if has_records { "read and write every topic" } else { "change users and ACLs" };
        warnings.push(format!(
            "listener {name} is unauthenticated: a host that reaches it can act as a node, and {reach}; secure it"
        ));
    }

    let Some(replication) = config.replication_listener.as_ref().filter(|_| is_plaintext) else { return warnings };
    for broker in image.brokers().filter(|broker| context.fallbacks.get(&broker.id) == Some(&broker.epoch)) {
        warnings.push(format!(
            "broker {} cannot use listener {}, so its records cross {name} in clear text; its log has the reason",
            broker.id, replication.name
        ));
    }
    warnings
}
