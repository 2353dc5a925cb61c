//! What makes a machine a coordinator. Another kind of them is a machine, this for it, and its place in [`AllCoordinators`].

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::{AllCoordinators, Coordinators};
use crate::disk::FileSlice;
use crate::event::Event;
use crate::ids::{PartitionId, Ticket};
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::Job;
use crate::replicated::StateMachine;

/// A machine that coordinates something from one partition of an internal topic.
pub(in crate::partition) trait Coordinator: StateMachine + Sized {
    /// What it goes by.
    type Config;

    /// The topic whose partitions are its logs.
    const TOPIC: &'static str;

    /// The time of [`poll_timeout`](StateMachine::poll_timeout) has come.
    const TIMEOUT: Self::Request;

    /// The whole log has been applied.
    const LOADED: Self::Request;

    /// The cluster's metadata has changed; none if the machine does not go by them.
    fn image(image: Arc<Image>) -> Option<Self::Request>;

    /// Its log in this partition may be committed further than before.
    fn note_commit(_: &mut AllCoordinators, _: PartitionId) {}

    /// Where a shard keeps those of this kind.
    fn hosted(all: &AllCoordinators) -> &Coordinators<Self>;

    /// The same, to change them.
    fn hosted_mut(all: &mut AllCoordinators) -> &mut Coordinators<Self>;

    /// One that knows nothing yet. It is ready once its log and then [`LOADED`](Self::LOADED) have been handled.
    fn begin(config: &Arc<Self::Config>, image: Arc<Image>) -> Self;

    /// How long an answer waits for its commit.
    fn patience(config: &Self::Config) -> Duration;

    /// What has happened since this was last asked. A decision that is not committed may be among it.
    fn take_events(&mut self) -> Vec<Event>;

    /// Answers a request that only looks, from what is committed; none if it wants something else.
    fn read(view: &Self::View, request: &Self::Request) -> Option<Self::Response>;

    /// The answer to a client that says nothing but `error`.
    fn error_response(request: &Self::Request, error: ErrorCode) -> Self::Response;

    /// The answer on its way to the shard that has asked.
    fn message(ticket: Ticket, response: Self::Response) -> ShardMessage;

    /// Reads a part of its log.
    fn load(slices: Vec<FileSlice>) -> Job;

    /// Asserts its invariants.
    fn check(&self);
}
