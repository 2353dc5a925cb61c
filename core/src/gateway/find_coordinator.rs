//! FindCoordinator, for groups and transactional ids. The coordinators' internal topics are created on first use.
//!
//! Sources: KIP-98, KIP-699 (several keys at once). Deliberately absent: Kafka's share coordinator.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_wire::{AnyResponse, ErrorCode};

use crate::config::BrokerConfig;
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::gateway::call::{Context, Outcome};
use crate::metadata::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_partition, coordinator_topics};

/// The first version that asks for several keys.
const SEVERAL_KEYS_VERSION: i16 = 4;

/// A request that waits for the internal topic to be created.
pub(super) struct FindCoordinatorCall {
    request: FindCoordinatorRequest,
    is_made: bool,
}

impl FindCoordinatorCall {
    /// Asks the controller for the topic, if there is none yet.
    ///
    /// # Errors
    /// The response, if there is nothing to wait for.
    pub(super) fn begin(context: &mut Context<'_>, request: FindCoordinatorRequest) -> Result<Self, Outcome> {
        let keys = if context.version < SEVERAL_KEYS_VERSION {
            std::slice::from_ref(&request.key)
        } else {
            &request.coordinator_keys
        };
        let missing = topic_of(request.key_type).ok().filter(|topic| context.image.topic(topic).is_none());
        let is_allowed = |key: &String| require(context, request.key_type, key).is_ok();
        let missing = missing.filter(|_| keys.is_empty() || keys.iter().any(is_allowed));
        let Some(topic) = missing.and_then(|topic| coordinator_topic(context.config, context.image, topic)) else {
            return Err(respond(context, &request).into());
        };
        let topics = vec![topic];
        context.ask_controller(ControllerRequest::CreateTopics(CreateTopicsRequest { topics, ..Default::default() }));
        Ok(Self { request, is_made: false })
    }

    /// Handles the controller's response to the topic's creation. After an error, clients retry.
    pub(super) fn handle_controller(&mut self, response: &ControllerResponse) {
        assert!(matches!(response, ControllerResponse::CreateTopics(_)), "a topic was to be made: {response:?}");
        self.is_made = true;
    }

    /// Whether the controller has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.is_made
    }

    /// The response to a complete request.
    pub(super) fn end(&self, context: &mut Context<'_>) -> AnyResponse {
        respond(context, &self.request)
    }
}

/// The definition of a coordinator's internal topic; `None` for any other name.
pub(super) fn coordinator_topic(config: &BrokerConfig, image: &Image, name: &str) -> Option<CreatableTopic> {
    let (_, config) = coordinator_topics(config).into_iter().find(|(topic, _)| *topic == name)?;
    let brokers = i16::try_from(image.brokers().count()).unwrap_or(i16::MAX).max(1);

    let segment_bytes = config.segment_bytes.to_string();
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", &segment_bytes)];
    let own: &[_] = match name {
        OFFSETS_TOPIC => &[("compression.type", "producer")],
        // A coordinator that had lost a decision could make the opposite one.
        _ => &[("compression.type", "uncompressed"), ("unclean.leader.election.enable", "false")],
    };
    let configs = configs
        .iter()
        .chain(own)
        .map(|&(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) });

    Some(CreatableTopic {
        name: name.to_owned(),
        num_partitions: config.partitions,
        replication_factor: config.replication_factor.min(brokers),
        configs: configs.collect(),
        ..Default::default()
    })
}

/// The topic whose leaders coordinate keys of a type, or why there is none.
fn topic_of(key_type: i8) -> Result<&'static str, (ErrorCode, &'static str)> {
    match key_type {
        FindCoordinatorRequest::GROUPS => Ok(OFFSETS_TOPIC),
        FindCoordinatorRequest::TRANSACTIONS => Ok(TRANSACTIONS_TOPIC),
        _ => Err((ErrorCode::InvalidRequest, "only groups and transactions have coordinators")),
    }
}

fn require(context: &mut Context<'_>, key_type: i8, key: &str) -> Result<(), ErrorCode> {
    match key_type {
        FindCoordinatorRequest::GROUPS => context.require(Operation::Describe, Resource::group(key)),
        FindCoordinatorRequest::TRANSACTIONS => context.require(Operation::Describe, Resource::transactional_id(key)),
        _ => Ok(()),
    }
}

fn respond(context: &mut Context<'_>, request: &FindCoordinatorRequest) -> AnyResponse {
    if context.version >= SEVERAL_KEYS_VERSION {
        let coordinators = request.coordinator_keys.iter().map(|key| find(context, request.key_type, key)).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() }.into();
    }
    let found = find(context, request.key_type, &request.key);
    // Kafka sends an error message even on success.
    let error_message = found.error_message.or_else(|| Some("NONE".to_owned()));
    let Coordinator { node_id, host, port, error_code, .. } = found;
    FindCoordinatorResponse { error_code, error_message, node_id, host, port, ..Default::default() }.into()
}

fn find(context: &mut Context<'_>, key_type: i8, key: &str) -> Coordinator {
    let refuse = |code: ErrorCode| Coordinator {
        key: key.to_owned(),
        node_id: -1,
        port: -1,
        error_code: code.code(),
        error_message: Some(code.to_string()),
        ..Default::default()
    };

    if let Err(code) = require(context, key_type, key) {
        return refuse(code);
    }
    let topic = match topic_of(key_type) {
        Ok(topic) => topic,
        Err((code, why)) => return Coordinator { error_message: Some(why.to_owned()), ..refuse(code) },
    };

    let leader = coordinator_partition(context.image, topic, key).and_then(|id| context.coordinator_of(id));
    let broker = leader.and_then(|leader| context.image.broker(leader));
    let Some((broker, endpoint)) = broker.and_then(|broker| Some((broker, broker.endpoint(context.listener_name())?)))
    else {
        return refuse(ErrorCode::CoordinatorNotAvailable);
    };

    Coordinator {
        key: key.to_owned(),
        node_id: broker.id.0,
        host: endpoint.host.clone(),
        port: i32::try_from(endpoint.port).unwrap_or(-1),
        ..Default::default()
    }
}
