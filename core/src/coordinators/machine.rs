//! The interface of a hosted coordinator. A new kind needs a state machine, this trait, and a field in
//! [`HostedCoordinators`].

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::{Coordinators, HostedCoordinators};
use crate::disk::FileSlice;
use crate::event::Event;
use crate::ids::{PartitionId, Ticket};
use crate::leaps::Leaps;
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::Job;
use crate::replicated::StateMachine;

/// A state machine that coordinates from one partition of an internal topic.
pub(crate) trait Coordinator: StateMachine + Sized {
    /// Its configuration.
    type Config;

    /// The topic whose partitions are its logs.
    const TOPIC: &'static str;

    /// The request for the timeout from [`poll_timeout`](StateMachine::poll_timeout).
    const TIMEOUT: Self::Request;

    /// The request that follows the replay of the whole log.
    const LOADED: Self::Request;

    /// The request for a new metadata image. `None` if this kind does not use metadata.
    fn image(image: Arc<Image>) -> Option<Self::Request>;

    /// Called before each timeout, with the leaps of this broker's clock.
    fn note_leaps(&mut self, _: &Leaps) {}

    /// Called when the partition's committed offset may have advanced.
    fn note_commit(_: &mut HostedCoordinators, _: PartitionId) {}

    /// The shard's coordinators of this kind.
    fn hosted(all: &HostedCoordinators) -> &Coordinators<Self>;

    /// The shard's coordinators of this kind, for a change.
    fn hosted_mut(all: &mut HostedCoordinators) -> &mut Coordinators<Self>;

    /// Creates an empty coordinator. It is ready once it has handled its log and then [`LOADED`](Self::LOADED).
    fn begin(config: &Arc<Self::Config>, image: Arc<Image>) -> Self;

    /// How long a response may wait for its commit.
    fn timeout(config: &Self::Config) -> Duration;

    /// The events since the last call. They may include decisions that are not committed.
    fn take_events(&mut self) -> Vec<Event>;

    /// Serves a read-only request from the committed state. `None` for other requests.
    fn read(view: &Self::View, request: &Self::Request) -> Option<Self::Response>;

    /// A response that carries only `error`.
    fn error_response(request: &Self::Request, error: ErrorCode) -> Self::Response;

    /// The message that carries a response to the requesting shard.
    fn message(ticket: Ticket, response: Self::Response) -> ShardMessage;

    /// The job that reads a part of its log.
    fn load(slices: Vec<FileSlice>) -> Job;

    /// Asserts its invariants.
    fn check(&self);
}
