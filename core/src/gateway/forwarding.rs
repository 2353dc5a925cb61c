//! Forwarding of requests to the controller. The controller trusts its brokers, so the receiving broker forwards only
//! the parts that the client's ACLs and quota allow. It rejects the rest itself, and merges both into one response.

use std::time::Duration;

use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_wire::create_topics::CreatableTopicResult;
use highwater_wire::delete_topics::{DeletableTopicResult, DeleteTopicState};
use highwater_wire::{
    AlterConfigsRequest, AnyResponse, ApiKey, CreateDelegationTokenRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, ErrorCode, IncrementalAlterConfigsRequest, UnregisterBrokerRequest,
    UnregisterBrokerResponse, UnregisterControllerRequest, UnregisterControllerResponse, Uuid,
};

use super::access::{NO_AUTHORIZER, token_requester};
use super::call::{Completion, Context};
use super::share::letters;
use super::throttle::is_rejected_for_mutations;
use crate::controller::{ApiError, ControllerRequest, ControllerResponse, reject_request, token_owner};
use crate::ids::{BrokerId, TopicId};
use crate::limits::CREATED_PARTITIONS_MAX;
use crate::metadata::Topic;

/// Resources in one change of configurations. The controller decides nothing else while it validates them.
const ALTERED_RESOURCES_MAX: usize = 10_000;

/// A request that waits for the controller.
pub(super) struct ControllerCall {
    answer: Option<ControllerResponse>,
    /// The responses for the parts that were not forwarded.
    withheld: Vec<ControllerResponse>,
    quota: MutationQuota,
}

/// A request's use of the quota for creating and deleting partitions (KIP-599).
#[derive(Default)]
struct MutationQuota {
    throttle_time: Duration,
}

impl ControllerCall {
    /// Forwards the permitted parts.
    pub(super) fn begin(context: &mut Context<'_>, mut request: ControllerRequest) -> Self {
        let mut quota = MutationQuota::default();
        match screen(context, &mut request, &mut quota) {
            Ok(withheld) => {
                context.ask_controller(request);
                Self { answer: None, withheld, quota }
            }
            Err(error) => Self { answer: Some(reject_request(&request, &error)), withheld: Vec::new(), quota },
        }
    }

    /// A node has one registration for all its roles, so this is UnregisterBroker for a node that is not a broker.
    pub(super) fn unregister_controller(context: &mut Context<'_>, request: &UnregisterControllerRequest) -> Self {
        let broker_id = request.controller_id;
        let request = ControllerRequest::UnregisterBroker(UnregisterBrokerRequest { broker_id });
        if context.image.broker(BrokerId(broker_id)).is_none() || !context.may(Operation::Alter, Resource::CLUSTER) {
            return Self::begin(context, request);
        }
        let message = format!("node {broker_id} is also a broker; unregister it as a broker");
        Self {
            answer: Some(reject_request(&request, &ApiError::new(ErrorCode::InvalidRequest, message))),
            withheld: Vec::new(),
            quota: MutationQuota::default(),
        }
    }

    /// Handles the response.
    pub(super) fn handle_controller(&mut self, response: ControllerResponse) {
        self.answer = Some(response);
    }

    /// Whether the controller has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.answer.is_some()
    }

    /// The response to a complete request.
    pub(super) fn end(self, context: &Context<'_>) -> Completion {
        use ControllerResponse as Answer;
        let mut answer = self.answer.expect("only complete requests end");
        if let Answer::CreateTopics(created) = &mut answer {
            for topic in &mut created.topics {
                maybe_hide_configs(context, topic);
            }
        }

        for part in self.withheld {
            match (&mut answer, part) {
                (Answer::CreateTopics(all), Answer::CreateTopics(part)) => all.topics.extend(part.topics),
                (Answer::CreatePartitions(all), Answer::CreatePartitions(part)) => all.results.extend(part.results),
                (Answer::DeleteTopics(all), Answer::DeleteTopics(part)) => all.responses.extend(part.responses),
                (Answer::AlterConfigs(all), Answer::AlterConfigs(part)) => all.responses.extend(part.responses),
                (Answer::IncrementalAlterConfigs(all), Answer::IncrementalAlterConfigs(part)) => {
                    all.responses.extend(part.responses)
                }
                (_, part) => unreachable!("no such part is withheld: {part:?}"),
            }
        }

        let response: AnyResponse = match answer {
            Answer::UnregisterBroker(response) if context.caller.api == ApiKey::UnregisterController => {
                controller_unregistered(response).into()
            }
            answer => answer.into(),
        };
        Completion { throttle_time: self.quota.throttle_time, ..Completion::of(response) }
    }
}

fn controller_unregistered(response: UnregisterBrokerResponse) -> UnregisterControllerResponse {
    let UnregisterBrokerResponse { throttle_time_ms, mut error_code, mut error_message } = response;
    if error_code == ErrorCode::BrokerIdNotRegistered.code() {
        error_code = ErrorCode::ControllerIdNotRegistered.code();
        error_message = Some(ErrorCode::ControllerIdNotRegistered.description().to_owned());
    }
    UnregisterControllerResponse { throttle_time_ms, error_code, error_message }
}

/// Removes the rejected parts from a request, and returns their responses.
///
/// # Errors
/// The whole request is rejected.
fn screen(
    context: &mut Context<'_>,
    request: &mut ControllerRequest,
    quota: &mut MutationQuota,
) -> Result<Vec<ControllerResponse>, ApiError> {
    use ControllerRequest as Asked;
    let operation = match request {
        Asked::CreateTopics(request) => return Ok(screen_creation(context, request, quota)),
        Asked::CreatePartitions(request) => return Ok(screen_growth(context, request, quota)),
        Asked::DeleteTopics(request) => return Ok(screen_deletion(context, request, quota)),
        Asked::AlterConfigs(request) => {
            check_altered_count(request.resources.len())?;
            return Ok(withhold(
                &mut request.resources,
                |resource| {
                    context.require_for_configs(
                        Operation::AlterConfigs,
                        resource.resource_type,
                        &resource.resource_name,
                    )?;
                    letters::sign_replacement(context, resource)
                },
                |resources| Asked::AlterConfigs(AlterConfigsRequest { resources, ..Default::default() }),
            ));
        }
        Asked::IncrementalAlterConfigs(request) => {
            check_altered_count(request.resources.len())?;
            return Ok(withhold(
                &mut request.resources,
                |resource| {
                    context.require_for_configs(
                        Operation::AlterConfigs,
                        resource.resource_type,
                        &resource.resource_name,
                    )?;
                    letters::sign_change(context, resource)
                },
                |resources| {
                    Asked::IncrementalAlterConfigs(IncrementalAlterConfigsRequest { resources, ..Default::default() })
                },
            ));
        }
        Asked::CreateDelegationToken(request) => return screen_token(context, request).map(|()| Vec::new()),
        Asked::RenewDelegationToken(request) => return sign(context, &mut request.requester).map(|()| Vec::new()),
        Asked::ExpireDelegationToken(request) => return sign(context, &mut request.requester).map(|()| Vec::new()),
        Asked::CreateAcls(_) | Asked::DeleteAcls(_) if context.image.authorizer().is_none() => {
            return Err(ApiError::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER));
        }
        Asked::ListPartitionReassignments(_) | Asked::DescribeQuorum(_) => Operation::Describe,
        Asked::AlterClientQuotas(_) => Operation::AlterConfigs,
        Asked::AlterUserScramCredentials(request) => {
            request.restores_administrator &= context.caller.is_node();
            Operation::Alter
        }
        Asked::CreateAcls(_)
        | Asked::DeleteAcls(_)
        | Asked::ElectLeaders(_)
        | Asked::AlterPartitionReassignments(_)
        | Asked::UpdateFeatures(_)
        | Asked::UnregisterBroker(_)
        | Asked::AddRaftVoter(_)
        | Asked::RemoveRaftVoter(_)
        | Asked::InviteNode(_)
        | Asked::RevokeNode(_)
        | Asked::DrainBroker(_) => Operation::Alter,
        Asked::AlterPartition(_)
        | Asked::BrokerRegistration(_)
        | Asked::BrokerHeartbeat(_)
        | Asked::AdmitNode(_)
        | Asked::AlterRemoteStorage(_)
        | Asked::AllocateProducerIds(_) => Operation::ClusterAction,
    };

    context.require(operation, Resource::CLUSTER)?;
    Ok(Vec::new())
}

fn check_altered_count(resources: usize) -> Result<(), ApiError> {
    if resources > ALTERED_RESOURCES_MAX {
        let message = format!("a request may alter at most {ALTERED_RESOURCES_MAX} resources");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

/// Removes the rows that `check` rejects, and builds a separate response for each.
fn withhold<T, E: Into<ApiError>>(
    rows: &mut Vec<T>,
    mut check: impl FnMut(&mut T) -> Result<(), E>,
    request_of: impl Fn(Vec<T>) -> ControllerRequest,
) -> Vec<ControllerResponse> {
    let mut answers = Vec::new();
    for mut row in std::mem::take(rows) {
        match check(&mut row) {
            Ok(()) => rows.push(row),
            Err(error) => answers.push(reject_request(&request_of(vec![row]), &error.into())),
        }
    }
    answers
}

/// Whether the caller may create a topic, by a permission on the cluster or on this topic.
pub(super) fn require_creation(context: &mut Context<'_>, name: &str) -> Result<(), ErrorCode> {
    context.protect_audit_topic(Operation::Create, name)?;
    if context.may_by_cluster(Operation::Create, Resource::topic(name)) {
        Ok(())
    } else {
        context.require(Operation::Create, Resource::topic(name))
    }
}

fn screen_creation(
    context: &mut Context<'_>,
    request: &mut CreateTopicsRequest,
    quota: &mut MutationQuota,
) -> Vec<ControllerResponse> {
    let is_real = !request.validate_only;
    withhold(
        &mut request.topics,
        |topic| {
            require_creation(context, &topic.name)?;
            let named = if topic.num_partitions < 0 { context.config.num_partitions } else { topic.num_partitions };
            let partitions =
                if topic.assignments.is_empty() { named.unsigned_abs() as usize } else { topic.assignments.len() };
            let is_new = is_real && context.image.topic(&topic.name).is_none();
            quota.charge(context, if is_new { partitions } else { 0 })
        },
        |topics| ControllerRequest::CreateTopics(CreateTopicsRequest { topics, ..Default::default() }),
    )
}

fn screen_growth(
    context: &mut Context<'_>,
    request: &mut CreatePartitionsRequest,
    quota: &mut MutationQuota,
) -> Vec<ControllerResponse> {
    let is_real = !request.validate_only;
    withhold(
        &mut request.topics,
        |topic| {
            context.require(Operation::Alter, Resource::topic(&topic.name))?;
            let before =
                context.image.topic(&topic.name).filter(|_| is_real).map_or(usize::MAX, Topic::partition_count);
            quota.charge(context, usize::try_from(topic.count).unwrap_or(0).saturating_sub(before))
        },
        |topics| ControllerRequest::CreatePartitions(CreatePartitionsRequest { topics, ..Default::default() }),
    )
}

fn screen_deletion(
    context: &mut Context<'_>,
    request: &mut DeleteTopicsRequest,
    quota: &mut MutationQuota,
) -> Vec<ControllerResponse> {
    let request_of = |topics| ControllerRequest::DeleteTopics(DeleteTopicsRequest { topics, ..Default::default() });
    let by_name = |name: &String| DeleteTopicState { name: Some(name.clone()), topic_id: Uuid::ZERO };
    let mut answers = withhold(&mut request.topics, |topic| check_deletion(context, topic, quota), request_of);
    answers.extend(withhold(
        &mut request.topic_names,
        |name| check_deletion(context, &by_name(name), quota),
        |names| request_of(names.iter().map(by_name).collect()),
    ));

    let rows = answers.iter_mut().filter_map(|answer| match answer {
        ControllerResponse::DeleteTopics(answer) => answer.responses.first_mut(),
        _ => None,
    });
    for row in rows {
        maybe_name(context, row);
    }
    answers
}

fn check_deletion(
    context: &mut Context<'_>,
    wanted: &DeleteTopicState,
    quota: &mut MutationQuota,
) -> Result<(), ErrorCode> {
    // The controller rejects a row with both a name and an id, or with neither, for any caller.
    if wanted.name.is_some() != (wanted.topic_id == Uuid::ZERO) {
        return Ok(());
    }

    let image = context.image;
    let topic = match &wanted.name {
        Some(name) => image.topic(name),
        None => image.topic_by_id(TopicId(wanted.topic_id.0)),
    };

    if !context.may_by_cluster(Operation::Delete, Resource::topic(topic.map_or("", |topic| &topic.name))) {
        // The controller may know a topic that this broker does not know yet, and for which no permission was checked.
        if let Some(name) = &wanted.name {
            context.require(Operation::Describe, Resource::topic(name))?;
        }
        let unknown =
            if wanted.name.is_some() { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::UnknownTopicId };
        context.require(Operation::Delete, Resource::topic(&topic.ok_or(unknown)?.name))?;
    }

    quota.charge(context, topic.map_or(0, Topic::partition_count))
}

/// Names a topic that was not deleted by its id, to a caller who may see it.
fn maybe_name(context: &Context<'_>, row: &mut DeletableTopicResult) {
    let topic = context.image.topic_by_id(TopicId(row.topic_id.0)).filter(|_| row.name.is_none());
    if let Some(topic) = topic.filter(|topic| context.may(Operation::Describe, Resource::topic(&topic.name))) {
        row.name = Some(topic.name.to_string());
    }
}

/// Permission to create a topic does not imply permission to read its configuration.
fn maybe_hide_configs(context: &Context<'_>, topic: &mut CreatableTopicResult) {
    if topic.error_code == ErrorCode::None.code()
        && !context.may(Operation::DescribeConfigs, Resource::topic(&topic.name))
    {
        *topic = CreatableTopicResult {
            name: std::mem::take(&mut topic.name),
            topic_id: topic.topic_id,
            topic_config_error_code: ErrorCode::TopicAuthorizationFailed.code(),
            configs: Some(Vec::new()),
            ..Default::default()
        };
    }
}

impl MutationQuota {
    /// Charges created or deleted partitions. A client over its quota is rejected if its version supports that, and
    /// throttled otherwise.
    fn charge(&mut self, context: &mut Context<'_>, partitions: usize) -> Result<(), ErrorCode> {
        let now = context.now.mono;
        let access = context.image.access();
        let caller = context.caller;
        let is_strict = is_rejected_for_mutations(caller) == Some(true);
        let debt = context.throttle.charge_mutations(now, access, caller, 0);
        if is_strict && !debt.is_zero() {
            self.throttle_time = debt;
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        let debt = context.throttle.charge_mutations(now, access, caller, partitions.min(CREATED_PARTITIONS_MAX));
        if !is_strict {
            self.throttle_time = debt;
        }
        Ok(())
    }
}

fn screen_token(context: &mut Context<'_>, request: &mut CreateDelegationTokenRequest) -> Result<(), ApiError> {
    sign(context, &mut request.requester)?;
    let (kind, name) = token_owner(request);
    if name != request.requester {
        context
            .require(Operation::CreateTokens, Resource { kind: ResourceType::User, name: &format!("{kind}:{name}") })?;
    }
    Ok(())
}

/// Sets the requester of a token request, overriding any value from the client.
fn sign(context: &Context<'_>, requester: &mut String) -> Result<(), ApiError> {
    *requester = context.caller.principal().name().map(ToString::to_string).unwrap_or_default();
    token_requester(context)?;
    Ok(())
}
