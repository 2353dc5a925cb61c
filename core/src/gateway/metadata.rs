//! Metadata, including automatic topic creation.

use std::collections::BTreeMap;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic};
use highwater_wire::{ErrorCode, Uuid};

use super::audit::report_automatic;
use super::call::{Context, Outcome};
use super::describe;
use super::find_coordinator::coordinator_topic;
use super::forwarding::require_creation;
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::limits;
use crate::time::Instant;

/// A Metadata request, which may create the topics that it names.
pub(super) struct MetadataCall {
    request: MetadataRequest,
    /// Why topics could not be created.
    refused: BTreeMap<String, ErrorCode>,
    /// The topics that the controller has been asked for, until it responds.
    creating: Vec<String>,
    wait: Option<Wait>,
}

/// What a response waits for, and until when.
#[derive(Clone, Copy)]
enum Wait {
    /// For topics to be created. Other topics must not wait until there is a controller.
    Creation(Instant),
    /// For the controller's decision on a suspected leader (`suspected_brokers`).
    Leader(Instant),
}

/// The first version whose response may omit a topic's name. Requests have topic ids from version 10 on, but earlier
/// responses cannot report an unknown id.
const TOPIC_ID_VERSION: i16 = 12;

impl MetadataCall {
    /// Asks the controller for the topics that are named, are missing, and may be created on first use.
    ///
    /// # Errors
    /// The response to a request with topic ids in a version that does not support them.
    pub(super) fn begin(context: &mut Context<'_>, request: MetadataRequest) -> Result<Self, Outcome> {
        let named = |topic: &MetadataRequestTopic| topic.name.is_some() && topic.topic_id == Uuid::ZERO;
        if context.version < TOPIC_ID_VERSION && !request.topics.iter().flatten().all(named) {
            return Err(refuse_all(request).into());
        }

        let mut missing = if request.allow_auto_topic_creation && context.config.auto_create_topics_enable {
            missing_topics(context, &request)
        } else {
            Vec::new()
        };
        let forbidden = missing.iter().filter_map(|name| Some((name.clone(), require_creation(context, name).err()?)));
        let refused: BTreeMap<_, _> = forbidden.collect();
        missing.retain(|name| !refused.contains_key(name));

        // Naming a leader that has probably just failed would cost the client seconds, so the response waits.
        let mut wait = context.suspected.last(context.now.mono, context.image, &request).map(Wait::Leader);
        if !missing.is_empty() {
            let topics = missing.iter().map(|name| new_topic(context, name.clone()));
            let create = CreateTopicsRequest { topics: topics.collect(), ..Default::default() };
            context.ask_controller(ControllerRequest::CreateTopics(create));
            wait = Some(Wait::Creation(context.now.mono + limits::TOPIC_CREATION_WAIT_MAX));
        }
        Ok(Self { request, refused, creating: missing, wait })
    }

    /// Handles the controller's response for the missing topics.
    pub(super) fn handle_controller(&mut self, context: &mut Context<'_>, response: ControllerResponse) {
        let ControllerResponse::CreateTopics(response) = response else {
            unreachable!("topics were to be created: {response:?}")
        };
        report_automatic(context, &std::mem::take(&mut self.creating), Some(&response));

        let refused = response.topics.into_iter().filter_map(|topic| {
            // It is no error if another client has created the topic first.
            let code = ErrorCode::try_from(topic.error_code).ok()?;
            (!matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists)).then_some((topic.name, code))
        });
        self.refused.extend(refused);
        self.wait = None;
    }

    /// Waits no longer for a leader that the new image has replaced.
    pub(super) fn handle_image(&mut self, context: &Context<'_>) {
        let is_settled = || context.suspected.last(context.now.mono, context.image, &self.request).is_none();
        self.wait.take_if(|wait| matches!(wait, Wait::Leader(_)) && is_settled());
    }

    /// Ends the wait, so that the client gets the current metadata and can retry.
    pub(super) fn handle_deadline(&mut self, context: &mut Context<'_>) {
        context.tickets.forget(context.call);
        self.cancel(context);
        self.wait = None;
    }

    /// Reports the topics whose creation is no longer waited for.
    pub(super) fn cancel(&self, context: &mut Context<'_>) {
        report_automatic(context, &self.creating, None);
    }

    /// Whether it waits for topics to be created.
    pub(super) fn is_creating(&self) -> bool {
        !self.creating.is_empty()
    }

    /// The topics whose creation it waits for.
    pub(super) fn creating(&self) -> &[String] {
        &self.creating
    }

    /// When the request stops waiting for the controller; `None` if it does not wait.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.wait.map(|(Wait::Creation(until) | Wait::Leader(until))| until)
    }

    /// Whether nothing is waited for.
    pub(super) fn is_complete(&self) -> bool {
        self.wait.is_none()
    }

    /// The response to a complete request.
    pub(super) fn end(self, context: &mut Context<'_>) -> MetadataResponse {
        let mut response = describe::metadata(context, &self.request);
        for topic in &mut response.topics {
            let code = topic.name.as_ref().and_then(|name| self.refused.get(name));
            if let Some(code) = code.filter(|_| topic.error_code != ErrorCode::None.code()) {
                topic.error_code = code.code();
            }
        }
        response
    }
}

fn refuse_all(request: MetadataRequest) -> MetadataResponse {
    let refuse = |topic: MetadataRequestTopic| MetadataResponseTopic {
        error_code: ErrorCode::InvalidRequest.code(),
        name: Some(topic.name.unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    let topics = request.topics.into_iter().flatten().map(refuse).collect();
    MetadataResponse { topics, ..Default::default() }
}

/// The definition of an automatically created topic.
fn new_topic(context: &Context<'_>, name: String) -> CreatableTopic {
    if let Some(topic) = coordinator_topic(context.config, context.image, &name) {
        return topic;
    }
    CreatableTopic { name, num_partitions: -1, replication_factor: -1, ..Default::default() }
}

fn missing_topics(context: &Context<'_>, request: &MetadataRequest) -> Vec<String> {
    // A row with an id asks for that id, whatever name it has too.
    let by_name = request.topics.iter().flatten().filter(|topic| topic.topic_id == Uuid::ZERO);
    let mut missing: Vec<String> = by_name.filter_map(|topic| topic.name.clone()).collect();
    missing
        .retain(|name| context.image.topic(name).is_none() && context.may(Operation::Describe, Resource::topic(name)));
    missing.sort();
    missing.dedup();
    missing
}
