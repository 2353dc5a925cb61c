//! Keeps a client from having many large responses built at once.
//!
//! One read can bring thousands of small requests, such as Metadata, whose responses have the size of the broker's
//! state. As in Kafka, a connection has only one of these in progress. Writes stay pipelined.
//!
//! The connection reads on behind a frame that waits, up to [`WAITING_BYTES_MAX`], and so notices when its client
//! leaves. The waiting writes are still served then: a producer with `acks=0` never sends them again.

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

/// The memory of waiting frames beyond which a connection is not read. No budget counts it.
const WAITING_BYTES_MAX: usize = 64 * 1024;

/// A whole frame, and when its first byte was read.
type Frame = (Bytes, Option<Instant>);

/// The frames of one connection on their way to the machine, in order.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    frames: VecDeque<Frame>,
    /// The sum of the frames' lengths.
    bytes: usize,
    /// Whether a request that is not pipelined has no response yet.
    is_awaiting: bool,
    /// Whether the connection sends no more responses.
    is_ending: bool,
}

impl Pipeline {
    pub(super) fn push(&mut self, frame: Frame) {
        if !(self.is_ending && api_of(&frame.0).is_some_and(ApiKey::is_read_only)) {
            self.bytes += frame.0.len();
            self.frames.push_back(frame);
        }
    }

    /// Whether a frame of `len` bytes may be read behind those that wait.
    pub(super) fn has_capacity_for(&self, len: usize) -> bool {
        self.is_empty() || self.bytes + self.frames.len() * size_of::<Frame>() + len <= WAITING_BYTES_MAX
    }

    /// Notes that no more responses are sent. From now on, requests that only read are dropped, and no other waits.
    pub(super) fn end(&mut self) {
        self.is_ending = true;
        self.bytes = 0;
        for frame in std::mem::take(&mut self.frames) {
            self.push(frame);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// The next frame of a client, unless it has to wait. `is_backlogged` says that too many responses are unsent.
    pub(super) fn pop_for_client(&mut self, is_backlogged: bool) -> Option<Frame> {
        if !self.is_ending && !is_pipelined(&self.frames.front()?.0) {
            if self.is_awaiting || is_backlogged {
                return None;
            }
            self.is_awaiting = true;
        }
        self.pop()
    }

    /// The next frame, without a wait: a node may multiplex its requests.
    pub(super) fn pop(&mut self) -> Option<Frame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.0.len();
        Some(frame)
    }

    /// Ends the wait, unless the response is known to be that of a pipelined request.
    pub(super) fn handle_response(&mut self, api: Option<ApiKey>) {
        self.is_awaiting &= api.is_some_and(|api| PIPELINED_APIS.contains(&api));
    }
}

fn is_pipelined(frame: &[u8]) -> bool {
    api_of(frame).is_some_and(|api| PIPELINED_APIS.contains(&api))
}

fn api_of(frame: &[u8]) -> Option<ApiKey> {
    ApiKey::try_from(i16::from_be_bytes(*frame.first_chunk()?)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(api: ApiKey) -> Frame {
        (Bytes::copy_from_slice(&(api as i16).to_be_bytes()), None)
    }

    fn passed(pipeline: &mut Pipeline, is_backlogged: bool) -> usize {
        std::iter::from_fn(|| pipeline.pop_for_client(is_backlogged)).count()
    }

    #[test]
    fn a_large_response_is_built_only_after_the_last_one_is_on_its_way() {
        let mut pipeline = Pipeline::default();
        for api in [ApiKey::Produce, ApiKey::Fetch, ApiKey::OffsetCommit, ApiKey::Metadata, ApiKey::Produce] {
            pipeline.push(frame(api));
        }
        assert_eq!(passed(&mut pipeline, false), 3);

        pipeline.handle_response(Some(ApiKey::Produce));
        assert_eq!(passed(&mut pipeline, false), 0);

        pipeline.handle_response(Some(ApiKey::Fetch));
        assert_eq!(passed(&mut pipeline, true), 0);
        assert_eq!(passed(&mut pipeline, false), 2);
    }

    #[test]
    fn only_writes_outlast_their_connection() {
        let mut pipeline = Pipeline::default();
        for api in [ApiKey::Fetch, ApiKey::Metadata, ApiKey::LeaveGroup, ApiKey::ListGroups, ApiKey::Produce] {
            pipeline.push(frame(api));
        }
        assert_eq!(passed(&mut pipeline, false), 1);

        pipeline.end();
        pipeline.push(frame(ApiKey::DescribeGroups));
        pipeline.push(frame(ApiKey::DeleteTopics));
        let rest: Vec<_> = std::iter::from_fn(|| pipeline.pop_for_client(true)).collect();
        assert_eq!(rest, [ApiKey::LeaveGroup, ApiKey::Produce, ApiKey::DeleteTopics].map(frame));
    }

    #[test]
    fn little_is_read_behind_a_frame_that_waits() {
        let mut pipeline = Pipeline::default();
        assert!(pipeline.has_capacity_for(100 * WAITING_BYTES_MAX));

        pipeline.push(frame(ApiKey::Metadata));
        assert!(pipeline.has_capacity_for(0));
        assert!(!pipeline.has_capacity_for(WAITING_BYTES_MAX));

        for _ in 0..WAITING_BYTES_MAX / size_of::<Frame>() {
            pipeline.push((Bytes::new(), None));
        }
        assert!(!pipeline.has_capacity_for(0));
    }
}
