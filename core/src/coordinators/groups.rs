//! Group coordinators, hosted by the leaders of `__consumer_offsets`.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::machine::Coordinator;
use super::{Coordinators, HostedCoordinators, Hosting, respond};
use crate::config::GroupConfig;
use crate::disk::FileSlice;
use crate::event::Event;
use crate::group::{GroupCall, GroupClientRequest, GroupCoordinator, GroupRequest, GroupResponse, KnownGroups};
use crate::ids::{Offset, PartitionId, Ticket};
use crate::leaps::Leaps;
use crate::log::TransactionEnd;
use crate::message::ShardMessage;
use crate::metadata::{Image, OFFSETS_TOPIC};
use crate::outbox::{Job, Outbox};
use crate::partition::LocalReplicas;
use crate::planted::{self, Bug};
use crate::replicated::{Entry, Origin};
use crate::time::Now;

impl HostedCoordinators {
    /// Turns a client's call into a request for a group coordinator, with the random bits that the decision may need.
    pub(crate) fn group_request(
        &mut self,
        origin: Origin,
        GroupClientRequest { client, call, .. }: GroupClientRequest,
    ) -> GroupRequest {
        GroupRequest::Call { origin, entropy: self.entropy(), client, call }
    }

    /// Handles a request that is not part of a transaction.
    pub(crate) fn handle_group_request(
        &mut self,
        now: Now,
        id: PartitionId,
        incoming: (Origin, GroupRequest),
        must_wait: bool,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let requires_stable = matches!(call_of(&incoming.1), GroupCall::OffsetFetch { requires_stable: true, .. });
        if requires_stable && !planted::is(Bug::ReadWithoutRollCall) {
            return self.handle_confirmed_call::<GroupCoordinator>(now, id, incoming, must_wait, replicas, out);
        }
        self.handle_call::<GroupCoordinator>(now, id, incoming, must_wait, replicas, out);
    }

    /// Commits or rejects transactional offsets, according to the verdict of their verification.
    pub(crate) fn commit_verified(
        &mut self,
        now: Now,
        id: PartitionId,
        incoming: (Origin, GroupRequest),
        verdict: Result<(), ErrorCode>,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let error = match verdict {
            Ok(()) => return self.handle_call::<GroupCoordinator>(now, id, incoming, false, replicas, out),
            Err(ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError) => ErrorCode::NotCoordinator,
            Err(ErrorCode::NotEnoughReplicas) => ErrorCode::CoordinatorNotAvailable,
            Err(error) => error,
        };
        respond::<GroupCoordinator>(incoming.0, call_of(&incoming.1).error_response(error), out);
    }

    /// The partition and the groups of every coordinator that has loaded its log.
    pub(crate) fn known_groups(&self) -> impl Iterator<Item = (PartitionId, KnownGroups)> {
        let live = self.groups.by_partition.iter().filter(|(_, hosting)| hosting.is_live());
        live.filter_map(|(partition, hosting)| Some((*partition, hosting.hosted.view()?.clone())))
    }

    /// Whether the partition's group coordinator is still loading, and would miss a marker that is appended now.
    pub(crate) fn is_loading_groups(&self, id: PartitionId) -> bool {
        self.groups.by_partition.get(&id).is_some_and(|hosting| !hosting.is_live())
    }

    /// Whether [`Self::known_groups`] omits a coordinator.
    pub(crate) fn is_loading_any_groups(&self) -> bool {
        self.groups.by_partition.len() > self.known_groups().count()
    }

    /// Applies the marker at `offset` to the partition's group coordinator, if it has one.
    pub(crate) fn note_marker(&mut self, id: PartitionId, offset: Offset, end: &TransactionEnd, out: &mut Outbox) {
        let Some(Hosting { hosted, .. }) = self.groups.by_partition.get_mut(&id) else { return };
        hosted.replay(&[(offset, Entry::Marker(end.producer.id, end.marker.control))]);
        hosted.reach(offset.advanced(1));
        out.events.append(&mut Coordinator::take_events(hosted.machine_mut()));
    }
}

impl Coordinator for GroupCoordinator {
    type Config = GroupConfig;

    const TOPIC: &'static str = OFFSETS_TOPIC;
    const TIMEOUT: GroupRequest = GroupRequest::Timeout;
    const LOADED: GroupRequest = GroupRequest::Loaded;

    fn image(image: Arc<Image>) -> Option<GroupRequest> {
        Some(GroupRequest::Image(image))
    }

    fn note_leaps(&mut self, leaps: &Leaps) {
        self.set_leaps(leaps);
    }

    fn hosted(all: &HostedCoordinators) -> &Coordinators<Self> {
        &all.groups
    }

    fn hosted_mut(all: &mut HostedCoordinators) -> &mut Coordinators<Self> {
        &mut all.groups
    }

    fn begin(config: &Arc<GroupConfig>, image: Arc<Image>) -> Self {
        Self::new(Arc::clone(config), image)
    }

    fn timeout(config: &GroupConfig) -> Duration {
        config.offsets_commit_timeout
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.take_events().into_iter().map(Event::Group).collect()
    }

    fn read(view: &KnownGroups, request: &GroupRequest) -> Option<GroupResponse> {
        view.read(call_of(request))
    }

    fn error_response(request: &GroupRequest, error: ErrorCode) -> GroupResponse {
        call_of(request).error_response(error)
    }

    fn message(ticket: Ticket, response: GroupResponse) -> ShardMessage {
        ShardMessage::GroupResponse { ticket, response: Box::new(response) }
    }

    fn load(slices: Vec<FileSlice>) -> Job {
        Job::LoadGroups(slices)
    }

    fn check(&self) {
        self.check();
    }
}

fn call_of(request: &GroupRequest) -> &GroupCall {
    let GroupRequest::Call { call, .. } = request else { unreachable!("only clients wait for responses") };
    call
}
