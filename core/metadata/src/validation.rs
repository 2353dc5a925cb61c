//! The boundary between the broker and whatever checks records against schemas.
//!
//! A shard asks its [`RecordValidator`], which knows only what it has been told. A batch that it cannot judge leaves
//! the shard as a [`ValidationRequest`], and its produce request waits for the verdict.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::Ticket;
use highwater_storage::log::RecordError;

use crate::config::SchemaValidation;

/// Judges batches at once, from an immutable snapshot.
pub trait RecordValidator: fmt::Debug + Send + Sync {
    /// Checks every record of a batch, whose bytes are foreign input.
    fn validate(&self, batch: &ProducedBatch) -> Verdict;
}

/// A batch for a topic that validates schemas.
#[derive(Clone, Debug)]
pub struct ProducedBatch {
    /// The topic's name.
    pub topic: Arc<str>,
    /// What the topic checks.
    pub rules: SchemaValidation,
    /// The batch as the producer has sent it.
    pub bytes: Bytes,
}

/// The result of a validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every record passes.
    Valid,
    /// These records do not. There is at least one.
    Invalid(Vec<RecordError>),
    /// A record names a schema that cannot be looked up now.
    Unknown,
}

/// Batches that a shard's validator could not judge. The response has a verdict for each, in order.
#[derive(Clone, Debug)]
pub struct ValidationRequest {
    /// Returned with the response.
    pub ticket: Ticket,
    /// The batches.
    pub batches: Vec<ProducedBatch>,
}
