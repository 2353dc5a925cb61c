//! Group coordinators, hosted by the leaders of `__consumer_offsets`.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::machine::Coordinator;
use super::{AllCoordinators, Coordinators, Hosting, answer};
use crate::config::GroupConfig;
use crate::disk::FileSlice;
use crate::event::Event;
use crate::group::{GroupAsk, GroupCall, GroupCoordinator, GroupRequest, GroupResponse, KnownGroups};
use crate::ids::{Offset, PartitionId, Ticket};
use crate::log::TransactionEnd;
use crate::message::ShardMessage;
use crate::metadata::{Image, OFFSETS_TOPIC};
use crate::outbox::{Job, Outbox};
use crate::partition::Partitions;
use crate::partition::verification::Write;
use crate::planted::{self, Bug};
use crate::replicated::{Entry, Origin};
use crate::time::Now;

impl Partitions {
    /// Takes a client's request to the coordinator in one partition.
    pub fn handle_group_request(&mut self, now: Now, origin: Origin, id: PartitionId, ask: GroupAsk, out: &mut Outbox) {
        let GroupAsk { client, is_behind, call } = ask;
        let requires_stable = matches!(*call, GroupCall::OffsetFetch { requires_stable: true, .. });
        let request = GroupRequest::Call { origin, entropy: self.coordinators.entropy(), client, call };
        if let Some((producer, transaction)) = request.transaction() {
            let transaction = transaction.clone();
            return self.write_in_transaction(now, (id, producer), transaction, Write::Offsets(origin, request), out);
        }
        match requires_stable && !planted::is(Bug::ReadWithoutRollCall) {
            true => self.ask_confirmed::<GroupCoordinator>(now, id, (origin, request), is_behind, out),
            false => self.ask_coordinator::<GroupCoordinator>(now, id, (origin, request), is_behind, out),
        }
    }

    /// Commits offsets in a transaction, or refuses them, once it is known whether the transaction has this partition.
    pub(in crate::partition) fn commit_verified(
        &mut self,
        now: Now,
        id: PartitionId,
        asked: (Origin, GroupRequest),
        verdict: Result<(), ErrorCode>,
        out: &mut Outbox,
    ) {
        let error = match verdict {
            Ok(()) => return self.ask_coordinator::<GroupCoordinator>(now, id, asked, false, out),
            Err(ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError) => ErrorCode::NotCoordinator,
            Err(ErrorCode::NotEnoughReplicas) => ErrorCode::CoordinatorNotAvailable,
            Err(error) => error,
        };
        answer::<GroupCoordinator>(asked.0, call_of(&asked.1).error_response(error), out);
    }
}

impl AllCoordinators {
    /// The groups of every coordinator that has read its log.
    pub(in crate::partition) fn known_groups(&self) -> Vec<KnownGroups> {
        let live = self.groups.by_partition.values().filter(|hosting| hosting.is_live());
        live.filter_map(|hosting| hosting.hosted.view().cloned()).collect()
    }

    /// Whether a marker in this partition would pass its coordinator by.
    pub(in crate::partition) fn is_loading_groups(&self, id: PartitionId) -> bool {
        self.groups.by_partition.get(&id).is_some_and(|hosting| !hosting.is_live())
    }

    /// A marker was appended at `offset`: the partition's groups take it over, if it has any.
    pub(in crate::partition) fn note_marker(
        &mut self,
        id: PartitionId,
        offset: Offset,
        end: &TransactionEnd,
        out: &mut Outbox,
    ) {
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

    fn hosted(all: &AllCoordinators) -> &Coordinators<Self> {
        &all.groups
    }

    fn hosted_mut(all: &mut AllCoordinators) -> &mut Coordinators<Self> {
        &mut all.groups
    }

    fn begin(config: &Arc<GroupConfig>, image: Arc<Image>) -> Self {
        Self::new(Arc::clone(config), image)
    }

    fn patience(config: &GroupConfig) -> Duration {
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
    let GroupRequest::Call { call, .. } = request else { unreachable!("only clients wait for answers") };
    call
}
