//! The names of the topics that a subscriber wants. For a pattern they come from the list of all topics.

use std::time::Duration;

use highwater_base::time::Instant;
use highwater_wire::{AnyRequest, ErrorCode, MetadataRequest};

use super::link::malformed;
use super::{Context, MemberError};
use crate::admin::topics;
use crate::answer::Answer;
use crate::error_of;
use crate::operation::Topics;
use crate::purpose::{Purpose, Ticket};
use crate::wake::Wake;

/// The delay before a failed listing is repeated.
const LIST_RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Subscription {
    topics: Topics,
    /// Sorted; `None` before the first listing.
    names: Option<Vec<String>>,
    list_interval: Duration,
    list_at: Instant,
    asked: Option<Ticket>,
}

impl Subscription {
    pub fn new(topics: Topics, list_interval: Duration) -> Self {
        let names = match &topics {
            Topics::Named(names) => Some(sorted(names.clone())),
            Topics::Matching(_) => None,
        };
        let list_interval = list_interval.max(Duration::from_millis(100));
        Self { topics, names, list_interval, list_at: Instant::default(), asked: None }
    }

    pub fn names(&self) -> Option<&[String]> {
        self.names.as_deref()
    }

    pub fn maybe_list(&mut self, wake: &mut Wake, context: &mut Context<'_>) -> Result<(), MemberError> {
        if matches!(self.topics, Topics::Named(_)) || self.asked.is_some() {
            return Ok(());
        }
        if self.list_at > context.now {
            wake.at(self.list_at);
            return Ok(());
        }
        let ticket = context.network.ticket();
        let Some(connection) = context.network.any_ready(context.now, context.out) else { return Ok(()) };
        let request: AnyRequest = topics::list().into();
        let version = connection.version_for(request.key()).map_err(malformed)?;
        connection.send(context.now, &request, version, Purpose::Topics(ticket), context.out).map_err(malformed)?;
        self.asked = Some(ticket);
        Ok(())
    }

    /// Handles the list of topics, or the loss of the request for it.
    pub fn on_topics(&mut self, now: Instant, ticket: Ticket, answer: Option<&Answer>) {
        let (Some(_), Topics::Matching(matches)) = (self.asked.take_if(|asked| *asked == ticket), &self.topics) else {
            return;
        };
        let Some(Ok(response)) = answer.map(Answer::decode::<MetadataRequest>) else {
            self.list_at = now + LIST_RETRY_DELAY;
            return;
        };
        let topics = response.topics.into_iter().filter(|topic| {
            !topic.is_internal && error_of(topic.error_code).is_none_or(|code| code == ErrorCode::LeaderNotAvailable)
        });
        self.names = Some(sorted(topics.filter_map(|topic| topic.name).filter(|name| matches(name)).collect()));
        self.list_at = now + self.list_interval;
    }
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort_unstable();
    names.dedup();
    names
}
