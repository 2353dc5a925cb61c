//! The queue of frames from a shard's connections to its machine.
//!
//! Produce requests and all other inputs have separate limits. So a heartbeat joins the machine's next batch however
//! many producers wait, and that batch is short.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::task::Waker;

use highwater_core::Input;
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::ConnectionInput;
use tokio::sync::Notify;

use crate::connection::is_produce;

/// Frames of one kind that may wait for the machine before their connections read no more.
const FRAMES_MAX: usize = 1024;
/// Their bytes.
const FRAME_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A queue within one thread: many connections, one machine. Each connection may overshoot the limits by one turn.
#[derive(Debug, Default)]
pub struct FrameQueue {
    inputs: RefCell<VecDeque<(ConnectionId, ConnectionInput)>>,
    produce: Usage,
    other: Usage,
    filled: Notify,
    waiting: RefCell<Vec<Waker>>,
}

/// What the queue holds of one kind.
#[derive(Debug, Default)]
struct Usage {
    frames: Cell<usize>,
    bytes: Cell<usize>,
}

impl FrameQueue {
    /// Adds what happened on a connection.
    pub fn push(&self, connection: ConnectionId, input: ConnectionInput) {
        let frame = bytes_of(&input);
        let usage = self.usage(is_produce(frame) == Some(true));
        usage.frames.set(usage.frames.get() + 1);
        usage.bytes.set(usage.bytes.get() + frame.len());

        self.inputs.borrow_mut().push_back((connection, input));
        self.filled.notify_one();
    }

    /// Whether a connection may read; if not, wakes it when that has changed.
    pub fn has_capacity_or_wakes(&self, is_producing: bool, waker: &Waker) -> bool {
        let usage = self.usage(is_producing);
        let has_capacity = usage.frames.get() < FRAMES_MAX && usage.bytes.get() < FRAME_BYTES_MAX;
        if !has_capacity {
            self.waiting.borrow_mut().push(waker.clone());
        }
        has_capacity
    }

    /// Bytes of the produce requests in the queue.
    pub fn produce_bytes(&self) -> usize {
        self.produce.bytes.get()
    }

    /// Waits until something was added.
    pub async fn filled(&self) {
        if self.inputs.borrow().is_empty() {
            self.filled.notified().await;
        }
    }

    /// Moves everything into `batch` and lets the connections read on.
    pub fn take_all(&self, batch: &mut Vec<Input>) {
        let inputs = std::mem::take(&mut *self.inputs.borrow_mut());
        batch.extend(inputs.into_iter().map(|(connection, input)| Input::Connection(connection, input)));
        for usage in [&self.produce, &self.other] {
            usage.frames.set(0);
            usage.bytes.set(0);
        }
        self.waiting.borrow_mut().drain(..).for_each(Waker::wake);
    }

    fn usage(&self, is_produce: bool) -> &Usage {
        if is_produce { &self.produce } else { &self.other }
    }
}

fn bytes_of(input: &ConnectionInput) -> &[u8] {
    match input {
        ConnectionInput::Frame(frame, _) => frame,
        ConnectionInput::Opened { .. }
        | ConnectionInput::OpenedInProcess
        | ConnectionInput::Release
        | ConnectionInput::Adopt(_)
        | ConnectionInput::Closed => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_full_of_produce_requests_takes_other_requests() {
        let queue = FrameQueue::default();
        queue.push(ConnectionId(1), ConnectionInput::Frame(vec![0; FRAME_BYTES_MAX].into(), None));
        assert!(!queue.has_capacity_or_wakes(true, Waker::noop()));
        assert!(queue.has_capacity_or_wakes(false, Waker::noop()));

        queue.take_all(&mut Vec::new());
        assert!(queue.has_capacity_or_wakes(true, Waker::noop()));
    }
}
