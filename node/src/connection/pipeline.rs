//! Keeps a client from having many large responses built at once.
//!
//! One read can bring thousands of small requests, such as Metadata, whose responses have the size of the broker's
//! state. As in Kafka, a connection has only one of these in progress. Writes stay pipelined.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_core::time::Instant;
use highwater_wire::ApiKey;

/// The APIs that clients pipeline for throughput. Their responses are no larger than a multiple of their requests.
const PIPELINED_APIS: [ApiKey; 9] = [
    ApiKey::Produce,
    ApiKey::OffsetCommit,
    ApiKey::Heartbeat,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::ShareAcknowledge,
];

/// A whole frame, and when its first byte was read.
type Frame = (Bytes, Option<Instant>);

/// The frames of one connection on their way to the machine, in order.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    frames: VecDeque<Frame>,
    /// Whether a request that is not pipelined has no response yet.
    is_awaiting: bool,
}

impl Pipeline {
    pub(super) fn push(&mut self, frame: Frame) {
        self.frames.push_back(frame);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// The next frame of a client, unless it has to wait. `is_backlogged` says that too many responses are unsent.
    pub(super) fn pop_for_client(&mut self, is_backlogged: bool) -> Option<Frame> {
        if !is_pipelined(&self.frames.front()?.0) {
            if self.is_awaiting || is_backlogged {
                return None;
            }
            self.is_awaiting = true;
        }
        self.frames.pop_front()
    }

    /// The next frame of a node, which may multiplex its requests.
    pub(super) fn pop_for_node(&mut self) -> Option<Frame> {
        self.frames.pop_front()
    }

    /// Ends the wait, unless the response is known to be that of a pipelined request.
    pub(super) fn handle_response(&mut self, api: Option<ApiKey>) {
        self.is_awaiting &= api.is_some_and(|api| PIPELINED_APIS.contains(&api));
    }
}

fn is_pipelined(frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    PIPELINED_APIS.iter().any(|api| Some(*api as i16) == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(pipeline: &mut Pipeline, is_backlogged: bool) -> usize {
        std::iter::from_fn(|| pipeline.pop_for_client(is_backlogged)).count()
    }

    #[test]
    fn a_large_response_is_built_only_after_the_last_one_is_on_its_way() {
        let mut pipeline = Pipeline::default();
        for api in [ApiKey::Produce, ApiKey::Fetch, ApiKey::OffsetCommit, ApiKey::Metadata, ApiKey::Produce] {
            pipeline.push((Bytes::copy_from_slice(&(api as i16).to_be_bytes()), None));
        }
        assert_eq!(passed(&mut pipeline, false), 3);

        pipeline.handle_response(Some(ApiKey::Produce));
        assert_eq!(passed(&mut pipeline, false), 0);

        pipeline.handle_response(Some(ApiKey::Fetch));
        assert_eq!(passed(&mut pipeline, true), 0);
        assert_eq!(passed(&mut pipeline, false), 2);
    }
}
