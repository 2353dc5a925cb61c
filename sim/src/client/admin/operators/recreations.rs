//! Deletes topics that are in use. The admin finds them missing and recreates them under the same names.

use highwater_core::ids::TopicId;
use highwater_core::metadata::Image;
use highwater_wire::delete_topics::DeleteTopicState;
use highwater_wire::{AnyResponse, DeleteTopicsRequest, ErrorCode};

use super::Operation;
use crate::client::Context;
use crate::client::admin::About;
use crate::client::link::Link;
use crate::clock::SimTime;
use crate::rng::Stream;

/// An operator that deletes topics in use, so that they are recreated.
#[derive(Debug)]
pub struct Recreations {
    rng: Stream,
    /// The topic that is to go, until it is known that it has.
    doomed: Option<usize>,
}

/// How often an idle admin deletes a topic.
const DELETES_PER_MILLE: u32 = 60;

/// The first version of `DeleteTopics` with topic ids. A late request by name could delete the recreated topic.
const VERSION: i16 = 6;

impl Recreations {
    /// Nothing was deleted yet.
    pub fn new(rng: Stream) -> Self {
        Self { rng, doomed: None }
    }

    /// May request the deletion of a topic; returns whether it did.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        if !self.rng.chance(DELETES_PER_MILLE) {
            return false;
        }
        let topics = context.oracle.topics().iter().enumerate();
        let there: Vec<usize> = topics.filter(|(_, topic)| !topic.is_gone).map(|(number, _)| number).collect();
        let topic = *self.rng.pick(&there);
        context.oracle.topic_given_up(topic);
        self.doomed = Some(topic);
        self.pursue(link, context)
    }

    /// Retries a pending deletion; returns whether there was one.
    pub fn pursue(&self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        let Some(topic) = self.doomed else { return false };
        let topic = &context.oracle.topics()[topic];
        let state = DeleteTopicState { name: None, topic_id: topic.id.expect("only an existing topic is deleted") };
        context
            .trace
            .log(context.now, link.name(), || format!("requests the deletion of {} {}", topic.name, state.topic_id));
        let operation = Operation::Remake(TopicId(state.topic_id.0), context.now);
        let request = DeleteTopicsRequest { topics: vec![state], timeout_ms: 1000, ..DeleteTopicsRequest::default() };
        link.ask(request, VERSION, About::Operation(operation), context);
        true
    }

    /// Handles the response to a deletion, which all shards of that broker must have applied.
    pub fn answered(
        &mut self,
        broker: usize,
        (id, asked_at): (TopicId, SimTime),
        response: &AnyResponse,
        context: &mut Context<'_>,
    ) {
        let AnyResponse::DeleteTopics(response) = response else {
            return context
                .oracle
                .require(false, "Answers", || format!("unexpected response to DeleteTopics: {response:?}"));
        };
        let code = response.responses.first().map(|row| row.error_code);
        match code.and_then(|code| ErrorCode::try_from(code).ok()) {
            // A retry gets the second code.
            Some(ErrorCode::None | ErrorCode::UnknownTopicId) => {
                self.doomed = None;
                context.oracle.count("topic deleted for recreation");
                let is_gone = |image: &Image| image.topic_by_id(id).is_none();
                context.oracle.require_known(broker, asked_at, is_gone, || format!("the deletion of topic {id}"));
            }
            Some(error) if error.retriable() => {}
            error => context.oracle.require(false, "Answers", || format!("DeleteTopics failed with {error:?}")),
        }
    }
}
