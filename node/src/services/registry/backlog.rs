//! The batches that wait for the registry's thread.

use std::collections::VecDeque;

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::metadata::validation::ValidationRequest;

use crate::shard::{InboxSender, Message, ValidationRequests};

/// The most bytes of waiting batches. Their producers may have gone, so the shards' limits do not bound them.
const BYTES_MAX: usize = 128 << 20;
/// What a waiting batch takes beside its own bytes, roughly.
const OVERHEAD_BYTES: usize = 1024;

/// The queue of batches that wait for the registry's thread.
pub(super) struct Backlog {
    arriving: ValidationRequests,
    data_shards: Vec<InboxSender>,
    waiting: VecDeque<(ShardId, ValidationRequest)>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn new(arriving: ValidationRequests, data_shards: Vec<InboxSender>) -> Self {
        Self { arriving, data_shards, waiting: VecDeque::new(), bytes: 0 }
    }

    /// Waits until it has a request, or the broker ends.
    pub(super) async fn fill(&mut self) {
        if self.waiting.is_empty()
            && let Some((shard, request)) = self.arriving.recv().await
        {
            self.push(shard, request);
        }
        while let Ok((shard, request)) = self.arriving.try_recv() {
            self.push(shard, request);
        }
    }

    /// The oldest request. Dropping the future loses none.
    pub(super) async fn next(&mut self) -> Option<(ShardId, ValidationRequest)> {
        self.fill().await;
        let (shard, request) = self.waiting.pop_front()?;
        self.bytes -= bytes_of(&request);
        Some((shard, request))
    }

    fn push(&mut self, shard: ShardId, request: ValidationRequest) {
        if self.bytes >= BYTES_MAX {
            // Without verdicts, the batches fail with a retriable error.
            let failure = Message::Input(Input::Validated(request.ticket, Vec::new()));
            return self.data_shards[usize::from(shard.0) - 1].send(failure);
        }
        self.bytes += bytes_of(&request);
        self.waiting.push_back((shard, request));
    }
}

fn bytes_of(request: &ValidationRequest) -> usize {
    request.batches.iter().map(|batch| batch.bytes.len() + OVERHEAD_BYTES).sum()
}
