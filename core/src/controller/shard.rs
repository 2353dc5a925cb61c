//! The controller's shard, with its own log and its own syncs.
//!
//! After its [start](startup), every committed image is sent to the data shards.
//!
//! Invariants:
//! * Every published image contains this incarnation's registration. With an older one, the shards would resume leader
//!   epochs in which the broker may have acknowledged data that it has lost.
//! * No image is published before the previous incarnation's WALs are replayed and removed: the shards open their logs
//!   with the first image.
//! * Before its probes of the other members have ended, the node takes no part in the quorum, decides nothing,
//!   and leaves the directory's format as it is.
//! * At most one sync is in flight. Entries appended meanwhile share the next one.

mod startup;

use std::io;
use std::sync::Arc;

use highwater_security::encryption::Seed;
use highwater_wire::{AnyResponse, ErrorCode, JoinQuorumResponse, RaftMessagesResponse};
use rand_chacha::ChaCha12Rng;

pub(crate) use self::startup::draw_id;
use super::QuorumHost;
use super::adoption::Adoption;
use super::clock::{CLOCK_FILE, ClockWatch};
use super::cluster::{Cluster, ForwardedResponse, Local};
use super::identity::Identity;
use super::quorum::{MessageError, Quorum, QuorumEvent};
use super::space::SpaceMonitor;
use super::starts::ROLLED_BACK;
use super::{ControllerRequest, METADATA_LOG, clean_stop, page_cache};
use super::{Registration, Request};
use crate::config::BrokerConfig;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::{LogPath, Pin, SyncPostponed};
use crate::event::Event;
use crate::ids::{Incarnation, ShardId, SyncToken};
use crate::log::RecoveryPoints;
use crate::measure::{Gauge, Measures};
use crate::message::{QuorumRequest, ShardMessage};
use crate::metadata::racks::Voter;
use crate::metadata::{Image, METADATA_PARTITION};
use crate::outbox::{Halt, Input, Machine, Outbox, SyncRequest};
use crate::planted::{self, Bug};
use crate::replicated::{Asker, Origin, Refusal};
use crate::time::{Instant, Now, Reason};
use crate::timeouts::earliest;
use crate::unconfirmed::UnconfirmedLeaders;
use crate::wal::Replay;

/// Shard 0 of a node: owns the metadata log, runs the controller, and sends each committed image to the data shards.
pub struct ControllerShard {
    disk: DiskWithReserve,
    space: SpaceMonitor,
    clock: ClockWatch,
    config: Arc<BrokerConfig>,
    incarnation: Incarnation,
    host: QuorumHost,
    cluster: Cluster,
    adoption: Adoption,
    recovery_points: RecoveryPoints,
    replay: Replay,
    random: ChaCha12Rng,
    /// The randomness for data keys.
    secrets: ChaCha12Rng,
    /// The directories that need a sync, besides the log's own.
    directories: Vec<LogPath>,
    sync: SyncState,
    stop: StopState,
    /// How many data shards have stopped.
    stopped: usize,
    /// Whether this node must not contact others yet. The reset of the lost metadata log's recovery point must be
    /// durable first, so that the new log is not mistaken for the lost one. So must the number of this start.
    is_silent: bool,
    /// The events from opening, to be reported with the first input.
    events: Vec<Event>,
    /// The roster version last reported to the driver.
    roster_reported: i64,
    /// The value of the last [`ShardMessage::ImageStale`].
    is_image_stale: bool,
    /// The value of the last [`ShardMessage::LeaseExpired`].
    is_lease_expired: bool,
    unconfirmed: UnconfirmedLeaders,
    /// The contents of the identity file.
    identity: Identity,
    /// This incarnation's registration, while the start waits for the probes of the other members.
    unstarted: Option<Registration>,
}

/// The state of the shard's syncs.
#[derive(Debug)]
struct SyncState {
    /// Whether there were writes since the last sync was requested.
    is_due: bool,
    /// The sync in flight, and whether it covers files of the quorum.
    in_flight: Option<(SyncToken, bool)>,
    next_token: SyncToken,
}

/// The progress of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopState {
    /// No shutdown was requested.
    Serving,
    /// New requests are rejected, and appended entries are not yet durable.
    Draining,
    /// A checkpoint is written and not yet durable.
    Checkpointing,
    /// Nothing is left to do.
    Stopped,
}

impl ControllerShard {
    /// The committed image; `None` until this incarnation is registered.
    pub fn image(&self) -> Option<&Arc<Image>> {
        Some(self.host.view()).filter(|image| self.unstarted.is_none() && self.is_registered(image))
    }

    /// This node's quorum member.
    pub fn quorum(&self) -> &Quorum {
        self.host.quorum()
    }

    /// Asserts the invariants of the shard's parts. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.host.check();
    }

    #[cfg(test)]
    pub(super) fn disk_mut(&mut self) -> &mut crate::disk::memory::MemoryDisk {
        self.disk.downcast_mut().expect("tests use a disk in memory")
    }

    /// Advances the communication with other nodes, which may end in the bootstrap of a cluster.
    fn drive(&mut self, now: Now, out: &mut Outbox) -> Result<(), Halt> {
        if self.is_silent {
            return Ok(());
        }

        if let Some(registration) = &self.unstarted
            && !self.cluster.check_start(now, &self.host, registration, out)?
        {
            return Ok(());
        }
        if let Some(registration) = self.unstarted.take() {
            self.start(now, registration)?;
        }

        let (cluster, mut local) = self.split();
        cluster.drive(now, &mut local, out)?;
        self.store_cluster_id()?;
        if self.maybe_bootstrap(now)? { self.drive(now, out) } else { Ok(()) }
    }

    /// Handles the deadlines of the quorum and of the communication with other nodes.
    fn tick(&mut self, now: Now, out: &mut Outbox) -> Result<(), Halt> {
        if self.unstarted.is_some() {
            return Ok(());
        }
        self.host.handle_timeout(&mut self.disk, now)?;
        let (cluster, mut local) = self.split();
        cluster.handle_timeout(now, &mut local, out)
    }

    /// Registers this incarnation locally, if this node is the active controller.
    fn register(&mut self, now: Now, registration: Registration) -> Result<(), Halt> {
        if !self.host.is_active_controller() || !self.config.is_broker {
            return Ok(());
        }
        self.host.handle(&mut self.disk, now, Request::Register(registration))?;
        if self.is_registered(self.host.machine().image()) {
            return Ok(());
        }
        // On an idle local log, only a full disk can reject the registration.
        let error = io::ErrorKind::StorageFull.into();
        Err(Halt::Io { action: "cannot register the broker in", path: METADATA_LOG.into(), error })
    }

    /// Whether the shards may use an image. A controller-only node needs no registration, since it acknowledges no
    /// partition data.
    fn is_registered(&self, image: &Image) -> bool {
        if !self.config.is_broker {
            return !image.cluster_id().is_empty();
        }
        image.broker(self.config.node_id).is_some_and(|broker| broker.incarnation == self.incarnation)
    }

    fn handle_message(&mut self, now: Now, from: ShardId, message: ShardMessage, out: &mut Outbox) -> Result<(), Halt> {
        match message {
            ShardMessage::ControllerRequest { asker, request, is_forwarded } => {
                self.handle_request(now, Origin { shard: from, asker }, *request, is_forwarded, out)
            }
            ShardMessage::QuorumRequest { ticket, request } => {
                let response = Box::new(self.handle_quorum_request(now, *request, out)?);
                out.shards.push((from, ShardMessage::QuorumResponse { ticket, response }));
                Ok(())
            }
            ShardMessage::ImageAdopted { offset } => {
                self.adoption.adopted(from, offset);
                Ok(())
            }
            ShardMessage::Stopped => {
                self.stopped += 1;
                Ok(())
            }
            ShardMessage::SpaceDropped => self.check_space(now, out),
            ShardMessage::Unconfirmed(partitions) => {
                let was_empty = self.unconfirmed.is_empty();
                self.unconfirmed.replace(from, partitions);
                if was_empty != self.unconfirmed.is_empty() {
                    out.events.push(if was_empty { Event::Isolated } else { Event::IsolationEnded });
                }
                Ok(())
            }
            ShardMessage::Image(_)
            | ShardMessage::SpaceLevel(_)
            | ShardMessage::ImageStale(_)
            | ShardMessage::LeaseExpired(_)
            | ShardMessage::Clock(..)
            | ShardMessage::Leaps(_)
            | ShardMessage::UnconfirmedElsewhere(_)
            | ShardMessage::Fallback { .. }
            | ShardMessage::QuotaUsed(_)
            | ShardMessage::ReadsBucket(_)
            | ShardMessage::Suspected(_)
            | ShardMessage::SessionWoken { .. }
            | ShardMessage::ControllerResponse { .. }
            | ShardMessage::NotController { .. }
            | ShardMessage::QuorumResponse { .. }
            | ShardMessage::GroupRequest { .. }
            | ShardMessage::TxnRequest { .. }
            | ShardMessage::ShareSessionRequest { .. }
            | ShardMessage::ShareSessionResponse { .. }
            | ShardMessage::TxnResponse { .. }
            | ShardMessage::GroupResponse { .. }
            | ShardMessage::PartitionRequest { .. }
            | ShardMessage::PartitionResponse { .. } => {
                unreachable!("the controller is not told {message:?}")
            }
        }
    }

    fn handle_quorum_request(
        &mut self,
        now: Now,
        request: QuorumRequest,
        out: &mut Outbox,
    ) -> Result<AnyResponse, Halt> {
        let has_started = self.unstarted.is_none();
        let (cluster, mut local) = self.split();
        Ok(match request {
            QuorumRequest::Probe(request) => cluster.handle_probe(local.host, &request).into(),
            QuorumRequest::RaftMessages(request) if has_started => {
                cluster.handle_raft_messages(now, &mut local, request, out)?.into()
            }
            QuorumRequest::Join(request) if has_started => cluster.handle_join(now, &mut local, &request, out)?.into(),
            // The sender retries after either response.
            QuorumRequest::RaftMessages(_) => RaftMessagesResponse::default().into(),
            QuorumRequest::Join(_) => {
                JoinQuorumResponse { error_code: ErrorCode::NotController.code(), ..Default::default() }.into()
            }
        })
    }

    fn handle_request(
        &mut self,
        now: Now,
        origin: Origin,
        mut request: ControllerRequest,
        mut is_forwarded: bool,
        out: &mut Outbox,
    ) -> Result<(), Halt> {
        // The driver sends this request over the inter-node listener without knowing the active controller.
        if let ControllerRequest::AdmitNode(admission) = &mut request {
            is_forwarded = std::mem::replace(&mut admission.is_passed_on, true);
        }

        let refusal = match self.stop {
            StopState::Serving if self.unstarted.is_some() => Some(Refusal::Deposed),
            StopState::Serving if !is_forwarded || self.host.is_active_controller() => None,
            StopState::Serving => Some(Refusal::Deposed),
            StopState::Draining | StopState::Checkpointing | StopState::Stopped => Some(Refusal::Stopping),
        };
        let Some(refusal) = refusal else {
            let (cluster, mut local) = self.split();
            return cluster.ask(now, &mut local, origin, request, out);
        };

        match origin.asker {
            Asker::Gateway(ticket) if is_forwarded && request.is_client_api() => {
                out.shards.push((origin.shard, ShardMessage::NotController { ticket }));
            }
            _ => self.host.refuse(&Request::Ask { origin, entropy: 0, seed: Seed::default(), request }, refusal),
        }
        Ok(())
    }

    /// Borrows the cluster communication and the local decision state separately.
    fn split(&mut self) -> (&mut Cluster, Local<'_>) {
        let Self { cluster, host, disk, random, secrets, .. } = self;
        (cluster, Local { host, disk, random, secrets })
    }

    fn handle_synced(&mut self, now: Now, token: SyncToken, result: io::Result<()>) -> Result<(), Halt> {
        if SyncPostponed::matches(&result) {
            return self.disk.postpone_sync(now.mono, token).map_err(cannot_reserve);
        }

        self.disk.end_sync();
        let (expected, has_quorum) = self.sync.in_flight.take().expect("a sync ends after it was asked for");
        assert_eq!(token, expected, "syncs end in order");

        // After a failed fsync the state of the page cache is unknown, although the boot id stays the same.
        if result.is_err() {
            page_cache::distrust(&mut self.disk);
        }
        if !planted::is(Bug::FailedSyncIgnored) {
            result.map_err(|error| Halt::Io { action: "cannot sync", path: METADATA_LOG.into(), error })?;
        }

        self.is_silent = false;
        self.replay.handle_synced(&mut self.disk)?;
        self.sync.is_due |= self.replay.is_pending();
        if !has_quorum {
            return Ok(());
        }

        self.host.handle_synced(&mut self.disk, now)?;
        match self.recovery_points.record(&mut self.disk, &[(METADATA_PARTITION, self.host.quorum().recovery_point())])
        {
            // The older recovery point stays, which only makes recovery read more.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            recorded => recorded.map_err(cannot_record),
        }
    }

    /// Requests the next sync, if one is due and none is in flight.
    fn maybe_sync(&mut self, out: &mut Outbox) {
        if !self.is_sync_due() {
            return;
        }
        self.sync.is_due = false;

        let mut directories = std::mem::take(&mut self.directories);
        directories.extend(self.disk.take_dirty());
        let mut files: Vec<Pin> = Vec::new();
        let dirty = self.host.dirty(&self.disk);
        let has_quorum = dirty.is_some();
        if let Some(dirty) = dirty {
            files.extend(dirty.files);
            directories.extend(dirty.directories);
        }
        self.recovery_points.add_dirty(&self.disk, &mut files, &mut directories);
        self.replay.add_dirty(&self.disk, &mut files, &mut directories);
        directories.sort();
        directories.dedup();

        let token = self.sync.next_token;
        self.sync.next_token = SyncToken(token.0 + 1);
        self.sync.in_flight = Some((token, has_quorum));
        self.disk.begin_sync();
        out.syncs.push(SyncRequest { token, files, directories });
    }

    fn is_sync_due(&self) -> bool {
        (self.sync.is_due || self.host.needs_sync() || self.disk.is_dirty()) && self.sync.in_flight.is_none()
    }

    fn maybe_check_space(&mut self, now: Now, out: &mut Outbox) -> Result<(), Halt> {
        let is_due = self.space.poll_timeout(&self.disk).is_some_and(|(due, _)| due <= now.mono);
        if is_due { self.check_space(now, out) } else { Ok(()) }
    }

    fn check_space(&mut self, now: Now, out: &mut Outbox) -> Result<(), Halt> {
        if let Some(level) = self.space.check(now.mono, &mut self.disk, out).map_err(cannot_reserve)? {
            out.shards.extend(self.adoption.shards().map(|shard| (shard, ShardMessage::SpaceLevel(level))));
        }
        let (cluster, mut local) = self.split();
        cluster.note_disk_space(now, &mut local)
    }

    fn watches_clock(&self) -> bool {
        self.image().is_some() && self.stop == StopState::Serving
    }

    /// Looks for a leap of the clock. The first review precedes the publication of the first image.
    fn review_clock(&mut self, now: Now) -> Result<(), Halt> {
        if !self.watches_clock() {
            return Ok(());
        }

        let reviewed = self.clock.review(now, self.host.view(), &mut self.disk, &mut self.events);
        if reviewed.map_err(|error| Halt::Io { action: "cannot write to", path: CLOCK_FILE.into(), error })? {
            self.directories.push(LogPath::root());
            self.sync.is_due = true;
        }
        Ok(())
    }

    /// Takes the next step towards stopping, once the last one is durable.
    fn maybe_stop(&mut self, now: Now, out: &mut Outbox) -> Result<(), Halt> {
        let is_durable = self.host.is_durable() && !self.sync.is_due && self.sync.in_flight.is_none();
        match self.stop {
            StopState::Draining if is_durable => {
                self.host.checkpoint(&mut self.disk, now)?;
                self.record_clean_stop()?;
                self.stop = StopState::Checkpointing;
                self.sync.is_due = true;
            }
            StopState::Checkpointing if is_durable => {
                self.stop = StopState::Stopped;
                out.halt(Halt::Stopped);
            }
            StopState::Serving | StopState::Draining | StopState::Checkpointing | StopState::Stopped => {}
        }
        Ok(())
    }

    /// Writes the clean shutdown marker, if all data shards have stopped.
    fn record_clean_stop(&mut self) -> Result<(), Halt> {
        let own = self.image().and_then(|image| image.broker(self.config.node_id)).map(|broker| broker.epoch);
        let Some(broker_epoch) = own.filter(|_| self.stopped == self.adoption.shards().count()) else { return Ok(()) };
        self.directories.push(LogPath::root());
        match clean_stop::write(&mut self.disk, broker_epoch) {
            // The next start treats this shutdown as a crash.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            Err(error) => Err(Halt::Io { action: "cannot write to", path: "clean-stop".into(), error }),
            Ok(()) => Ok(()),
        }
    }

    fn measures(&self) -> Measures {
        let quorum = self.host.quorum();
        let leads = quorum.leading_term().is_some();
        let delay = self.clock.delay_max(self.host.view());
        Measures {
            gauges: [
                (Gauge::ActiveController, leads.into()),
                (Gauge::RetentionDelaySeconds, usize::try_from(delay.as_secs()).unwrap_or(usize::MAX)),
                (Gauge::UnconfirmedLeaders, self.unconfirmed.len()),
            ]
            .into(),
            is_lease_expired: self.is_lease_expired,
            space: self.disk.report(),
            image: self.image().cloned(),
            voters: quorum
                .members()
                .voters()
                .map(|voter| Voter { node: voter.node_id, rack: voter.rack.clone() })
                .collect(),
            ..Measures::default()
        }
    }

    /// Publishes events, committed images and the responses that are ready.
    fn deliver(&mut self, now: Now, out: &mut Outbox) {
        out.events.append(&mut self.events);
        for event in self.host.take_events().into_iter().map(Event::from) {
            // A copy from within the last start has its number. But the leader knows what it has acknowledged.
            if matches!(event, Event::Quorum(QuorumEvent::MessageRefused { reason: MessageError::CommitBeyondLog, .. }))
            {
                page_cache::distrust(&mut self.disk);
                out.halt(Halt::Damaged(format!("this node cannot be part of the cluster: {ROLLED_BACK}")));
            }
            out.events.push(event);
        }

        // This also happens before registration, which may need a connection that only the latest roster allows.
        let roster = self.host.view().roster();
        if std::mem::replace(&mut self.roster_reported, roster.version) != roster.version {
            out.events.push(Event::Roster(Arc::clone(roster)));
        }

        self.deliver_time(out);
        let newest = self.image().filter(|_| !self.replay.is_pending()).map(Arc::clone);
        if let Some(image) = newest.filter(|image| self.adoption.announce(image.offset())) {
            let images = self.adoption.shards().map(|shard| (shard, ShardMessage::Image(Arc::clone(&image))));
            out.shards.extend(images);
        }

        let is_stale = self.cluster.is_stale(self.host.view());
        if std::mem::replace(&mut self.is_image_stale, is_stale) != is_stale {
            out.shards.extend(self.adoption.shards().map(|shard| (shard, ShardMessage::ImageStale(is_stale))));
        }

        let is_expired = self.cluster.is_lease_expired();
        if std::mem::replace(&mut self.is_lease_expired, is_expired) != is_expired {
            out.shards.extend(self.adoption.shards().map(|shard| (shard, ShardMessage::LeaseExpired(is_expired))));
            out.events.extend(is_expired.then_some(Event::LeaseExpired));
        }

        let unadopted = self.image().is_none().then(|| self.host.view().offset());
        let answer = |Origin { shard, asker }, response| {
            (shard, ShardMessage::ControllerResponse { asker, response: Box::new(response), unadopted })
        };
        for (origin, response) in self.host.take_released() {
            if origin.shard == ShardId::CONTROLLER {
                if let Err(halt) = self.cluster.handle_own_response(now, &response) {
                    out.halt(halt);
                }
            } else if response.is_plain_heartbeat() {
                // Other brokers' heartbeats must not wait for a busy shard of this one.
                out.shards.push(answer(origin, response));
            } else {
                // The response waits until the data shards have the image, so that the client reads its own change.
                self.adoption.wait(origin, response);
            }
        }

        for ForwardedResponse { origin, response, image_offset } in self.cluster.take_responses() {
            match image_offset {
                Some(image) => self.adoption.wait_for(image, origin, response),
                None => self.adoption.wait(origin, response),
            }
        }

        out.shards.extend(self.adoption.take_ready().into_iter().map(|(origin, response)| answer(origin, response)));
    }

    /// Sends the data shards what they need to know the age of records.
    fn deliver_time(&mut self, out: &mut Outbox) {
        if let Some(leaps) = self.clock.take_changed() {
            out.shards.extend(self.adoption.shards().map(|shard| (shard, ShardMessage::Leaps(Arc::clone(&leaps)))));
            self.cluster.note_leaps(leaps);
        }
        for (node, wall) in self.cluster.take_clocks() {
            out.shards.extend(self.adoption.shards().map(|shard| (shard, ShardMessage::Clock(node, wall))));
        }
    }
}

impl Machine for ControllerShard {
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let result = match input {
            Input::Shard(from, message) => self.handle_message(now, from, message, out),
            Input::Synced { token, result } => self.handle_synced(now, token, result),
            Input::Timeout => {
                let ticked = self.tick(now, out).and_then(|()| self.maybe_check_space(now, out));
                out.syncs.extend(self.disk.take_sync_retry(now.mono));
                self.maybe_sync(out);
                ticked
            }
            Input::Peer(id, input) => {
                let (cluster, mut local) = self.split();
                cluster.handle_peer(now, &mut local, id, input, out)
            }
            Input::DiskWait(wait) => {
                let (cluster, mut local) = self.split();
                cluster.note_disk_wait(now, &mut local, wait, out)
            }
            Input::Measure | Input::TakeUsage => return out.measures.push(self.measures()),
            Input::Leave => {
                self.cluster.leave(now, &self.host);
                Ok(())
            }
            Input::Stop => {
                if self.stop == StopState::Serving {
                    self.stop = StopState::Draining;
                }
                Ok(())
            }
            Input::Connection(..)
            | Input::SigningKeys { .. }
            | Input::Validator(_)
            | Input::Activity(_)
            | Input::Stored(..)
            | Input::Validated(..)
            | Input::AuditSynced(_)
            | Input::JobDone { .. }
            | Input::WalWritten(..) => {
                unreachable!("the controller has no connections, no jobs and no WAL")
            }
        };

        let driven = result.and_then(|()| self.drive(now, out)).and_then(|()| self.review_clock(now));
        if let Err(halt) = driven.and_then(|()| self.maybe_stop(now, out)) {
            out.halt(halt);
        }
        self.deliver(now, out);
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        if self.is_sync_due() {
            return Some((Instant::default(), "sync the metadata log"));
        }
        if self.unstarted.is_some() {
            let check = self.cluster.start_check_due().map(|due| (due, "the probes of the other members"));
            return earliest(&[check, self.space.poll_timeout(&self.disk), self.disk.poll_timeout()]);
        }

        let host = self.host.poll_timeout().map(|due| (due, "a tick of the metadata quorum"));
        let cluster = self.cluster.poll_timeout(&self.host).filter(|_| !self.is_silent);
        let cluster = cluster.map(|due| (due, "the other nodes"));
        let clock = self.clock.poll_timeout().filter(|_| self.watches_clock()).map(|due| (due, "the wall clock"));
        earliest(&[host, cluster, clock, self.space.poll_timeout(&self.disk), self.disk.poll_timeout()])
    }
}

fn cannot_reserve(error: io::Error) -> Halt {
    Halt::Io { action: "cannot write to", path: "reserve".into(), error }
}

fn cannot_record(error: io::Error) -> Halt {
    Halt::Io { action: "cannot append to", path: "recovery-points".into(), error }
}
