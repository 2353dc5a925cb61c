//! Holds responses until all data shards have adopted the image that they depend on.
//!
//! A client that learns of a new topic may produce to it immediately, through any shard.

use std::collections::VecDeque;

use super::ControllerResponse;
use crate::ids::{Offset, ShardId};
use crate::planted::{self, Bug};
use crate::replicated::Origin;

/// Before any image.
const NEVER: Offset = Offset(i64::MIN);

/// The image offsets announced to and adopted by the data shards, and the responses that wait for them.
#[derive(Debug)]
pub(super) struct Adoption {
    announced: Offset,
    /// By shard, from shard 1.
    adopted: Vec<Offset>,
    waiting: VecDeque<(Offset, Origin, ControllerResponse)>,
}

impl Adoption {
    pub fn new(shards: u16) -> Self {
        assert!(shards > 0, "a broker has a data shard");
        Self { announced: NEVER, adopted: vec![NEVER; shards.into()], waiting: VecDeque::new() }
    }

    /// The shards that images go to.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        let last = u16::try_from(self.adopted.len()).expect("it was made of a u16");
        (1..=last).map(ShardId)
    }

    /// Records the announcement of the image at `offset`. Returns whether it is newer than the last one.
    pub fn announce(&mut self, offset: Offset) -> bool {
        let is_new = offset > self.announced;
        self.announced = self.announced.max(offset);
        is_new
    }

    /// Holds a response until every image announced so far is adopted.
    pub fn wait(&mut self, origin: Origin, response: ControllerResponse) {
        self.waiting.push_back((self.announced, origin, response));
    }

    /// Holds a response from a remote active controller until the image that reflects it is adopted.
    pub fn wait_for(&mut self, image: Offset, origin: Origin, response: ControllerResponse) {
        self.waiting.push_back((self.announced.max(image), origin, response));
    }

    /// Records that a shard has adopted the image at `offset`.
    pub fn adopted(&mut self, shard: ShardId, offset: Offset) {
        let at = usize::from(shard.0).checked_sub(1).expect("the controller's shard adopts nothing");
        assert!(offset <= self.announced, "a shard adopts what was announced");
        assert!(offset >= self.adopted[at], "a shard does not go back");
        self.adopted[at] = offset;
    }

    /// The responses that are ready to send, in order.
    pub fn take_ready(&mut self) -> Vec<(Origin, ControllerResponse)> {
        let everywhere = match planted::is(Bug::AnswersBeforeShardsKnow) {
            true => self.announced,
            false => self.adopted.iter().copied().min().expect("a broker has a data shard"),
        };
        let mut ready = Vec::new();
        while let Some((_, origin, response)) = self.waiting.pop_front_if(|(offset, ..)| *offset <= everywhere) {
            ready.push((origin, response));
        }
        ready
    }
}
