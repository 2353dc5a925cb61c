//! Resolves the topics that requests name against the metadata.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::decoder::ROW_BYTES;
use highwater_wire::{ErrorCode, Uuid};

use super::call::Context;
use crate::ids::{PartitionId, PartitionIndex, TopicId};
use crate::metadata::Image;

/// A topic as a request names it: by name, or by id where the version says so (KIP-516).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

impl TopicRef {
    /// Takes the name or the id, whichever the request's version uses.
    pub(super) fn new(by_id: bool, name: String, id: Uuid) -> Self {
        if by_id { Self::Id(TopicId(id.0)) } else { Self::Name(name) }
    }

    /// The [expanded size](highwater_wire::decoder) of a row for one of its partitions.
    pub(super) fn row_bytes(&self) -> usize {
        match self {
            Self::Name(name) => ROW_BYTES + name.len(),
            Self::Id(_) => ROW_BYTES,
        }
    }

    /// The topic's id, unless it is named and does not exist.
    pub(super) fn id(&self, image: &Image) -> Option<TopicId> {
        match self {
            Self::Name(name) => image.topic(name).map(|topic| topic.id),
            Self::Id(id) => Some(*id),
        }
    }

    /// The two fields of the response, one of which is empty.
    pub(super) fn into_wire(self) -> (String, Uuid) {
        match self {
            Self::Name(name) => (name, Uuid::ZERO),
            Self::Id(id) => (String::new(), Uuid(id.0)),
        }
    }

    /// Resolves a partition of the topic, and checks that the caller may perform `operation` on the topic.
    ///
    /// # Errors
    /// As [`Self::partition`], but `TOPIC_AUTHORIZATION_FAILED` for a name whether a topic has it or not.
    pub(super) fn partition_to(
        &self,
        operation: Operation,
        context: &mut Context<'_>,
        index: i32,
    ) -> Result<PartitionId, ErrorCode> {
        if context.image.authorizer().is_some() {
            let name = match self {
                Self::Name(name) => name.as_str(),
                Self::Id(id) => &context.image.topic_by_id(*id).ok_or(ErrorCode::UnknownTopicId)?.name,
            };
            context.require(operation, Resource::topic(name))?;
        }
        self.partition(context.image, index)
    }

    /// Resolves a partition of the topic, without authorization.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, or `UNKNOWN_TOPIC_ID` for an id that no topic has.
    pub(super) fn partition(&self, image: &Image, index: i32) -> Result<PartitionId, ErrorCode> {
        let topic = match self {
            Self::Name(name) => image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?,
            Self::Id(id) => image.topic_by_id(*id).ok_or(ErrorCode::UnknownTopicId)?,
        };
        let index = PartitionIndex(index);
        if topic.partition(index).is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok(PartitionId { topic: topic.id, index })
    }
}
