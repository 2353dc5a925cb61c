//! A shard: some partitions, some connections, one thread. Composition and dispatch only.
//!
//! The gateway and the data plane exchange the same messages whether they are in one shard or in two. A shard delivers
//! its messages to itself without the driver.

mod data_plane;
mod leader_survey;
mod rpc_sender;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::Address;
use highwater_wire::FetchRequest;

pub(crate) use self::data_plane::{DataInput, DataPlane};
use self::leader_survey::LeaderSurvey;
use self::rpc_sender::RpcSender;
use crate::config::BrokerConfig;
use crate::disk::Disk;
use crate::event::Event;
use crate::gateway::{Gateway, ShareInput};
use crate::ids::{BrokerId, ConnectionId, ShardId};
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::{Halt, Input, JobOutput, Machine, Outbox};
use crate::partition::{FetchLane, FetchNumber, Partitions, PartitionsConfig, Scope};
use crate::peer::{Peer, PeerEvent, Peers, PeersConfig};
use crate::replicated::{Asker, Origin};
use crate::rpc::RpcPurpose;
use crate::time::{Instant, Now, Reason};
use crate::timeouts::earliest;

/// The first connection id of [`FetchLane::CatchUp`]. The live lane has lower ids, and `rpc_sender` higher ones.
const FIRST_CATCH_UP_CONNECTION: ConnectionId = ConnectionId(1 << 31);

type FetchId = (BrokerId, FetchNumber);

/// One of a broker's data shards.
pub struct Shard {
    id: ShardId,
    /// How many data shards there are.
    shards: u16,
    config: Arc<BrokerConfig>,
    gateway: Gateway,
    data: DataPlane,
    /// The connections to the leaders of what this shard follows, for each [`FetchLane`].
    leaders: [Peers<FetchId>; 2],
    rpc_sender: RpcSender,
    survey: Option<LeaderSurvey>,
    /// The addresses of the other brokers.
    addresses: BTreeMap<BrokerId, Address>,
}

impl Shard {
    /// Opens the data shard `id` of `shards`. It recovers its partitions when the first image arrives, and then reports
    /// [`Event::Ready`]. All its random values derive from `seed`, which must differ at
    /// every start.
    ///
    /// # Errors
    /// The disk fails, or the recovery points are corrupt.
    pub fn open(
        id: ShardId,
        shards: u16,
        config: Arc<BrokerConfig>,
        disk: Box<dyn Disk>,
        seed: [u8; 32],
        now: Now,
    ) -> Result<Self, Halt> {
        assert!((1..=shards).contains(&id.0), "data shards are numbered from 1");
        let partitions = PartitionsConfig {
            shard: id,
            shards,
            broker: config.node_id,
            is_broker: config.is_broker,
            retention_check_interval: config.log_retention_check_interval,
            groups: Arc::clone(&config.groups),
            transactions: config.transactions,
            cleaner: config.cleaner(shards),
            scrub: config.scrub(shards),
            fetcher: config.fetcher(),
            replica_lag_max: config.replica_lag_time_max,
            session_timeout: config.broker_session_timeout,
            space: config.space,
            remote: config.remote(),
            write_ahead_bytes: config.log_write_ahead_bytes,
            write_ahead_bulk_bytes_per_s: config.log_write_ahead_bulk_bytes_per_s,
            write_ahead_is_adaptive: config.log_write_ahead_is_adaptive,
            direct_io: config.direct_io.filter(|_| disk.has_direct_io()),
        };
        let peers = PeersConfig {
            client_id: format!("broker-{}", config.node_id),
            bootstrap: Vec::new(),
            login: config.access.node_login.clone(),
            request_timeout: fetch_timeout(&config),
            seed: u64::from_le_bytes(seed[..8].try_into().expect("a seed has 32 bytes")),
            first_connection: ConnectionId(0),
        };
        Ok(Self {
            id,
            shards,
            data: DataPlane::open(partitions, disk, seed, now)?,
            rpc_sender: RpcSender::new(config.node_id, &peers),
            leaders: [peers.clone(), PeersConfig { first_connection: FIRST_CATCH_UP_CONNECTION, ..peers }]
                .map(Peers::new),
            survey: None,
            addresses: BTreeMap::new(),
            gateway: Gateway::new(id, shards, Arc::clone(&config), &seed),
            config,
        })
    }

    /// Asserts the invariants of everything in here. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.check_within(Scope::All);
    }

    /// The same, given that the replicas outside of `scope` have been checked in their current state.
    pub fn check_within(&self, scope: Scope) {
        self.gateway.check();
        self.data.check_within(scope);
    }

    /// Starts to record which replicas change from now on.
    pub fn forget_changes(&mut self) {
        self.data.partitions.forget_changes();
    }

    /// The partitions, for inspection by a driver.
    pub fn partitions(&self) -> &Partitions {
        &self.data.partitions
    }

    fn handle_message(&mut self, now: Now, from: ShardId, message: ShardMessage, out: &mut Outbox) {
        match message {
            ShardMessage::PartitionRequest { ticket, request } => {
                self.data.handle(now, DataInput::Request(from, ticket, request), out);
            }
            ShardMessage::PartitionResponse { ticket, response } => {
                self.gateway.handle_partitions(now, ticket, response, out);
            }
            ShardMessage::SessionWoken { session, partitions } => {
                self.gateway.handle_session_woken(now, session, &partitions, out);
            }
            ShardMessage::GroupRequest { ticket, partition, ask } => {
                let origin = Origin::client(from, ticket);
                self.data.handle(now, DataInput::GroupRequest(origin, partition, ask), out);
            }
            ShardMessage::GroupResponse { ticket, response } => {
                self.gateway.handle_group(now, ticket, *response, out);
            }
            ShardMessage::ShareSessionRequest { ticket, step } => {
                let reply = self.gateway.handle_session_step(&step);
                out.shards.push((from, ShardMessage::ShareSessionResponse { ticket, reply }));
            }
            ShardMessage::ShareSessionResponse { ticket, reply } => {
                self.gateway.handle_share(now, ticket, ShareInput::Session(reply), out);
            }
            ShardMessage::TxnRequest { ticket, partition, ask } => {
                let origin = Origin::client(from, ticket);
                self.data.handle(now, DataInput::TxnRequest(origin, partition, *ask), out);
            }
            ShardMessage::TxnResponse { ticket, response } => self.gateway.handle_txn(now, ticket, response, out),
            ShardMessage::ControllerResponse { asker, response, unadopted } => match asker {
                Asker::Gateway(ticket) => self.gateway.handle_controller(now, ticket, *response, unadopted, out),
                Asker::Partitions(ticket) => {
                    self.data.handle(now, DataInput::ControllerResponse(ticket, *response), out)
                }
                Asker::Node => unreachable!("the node asks from the controller's shard"),
            },
            ShardMessage::QuotaUsed(used) => self.gateway.handle_quota_use(now, used),
            ShardMessage::Suspected(broker) => self.gateway.handle_suspected_broker(now, broker),
            ShardMessage::ImageStale(is_stale) => self.gateway.handle_stale_image(now, is_stale, out),
            ShardMessage::LeaseExpired(is_expired) => self.handle_lease(now, is_expired, out),
            ShardMessage::Clock(node, wall) => self.data.handle(now, DataInput::Clock(node, wall), out),
            ShardMessage::Leaps(leaps) => self.data.handle(now, DataInput::Leaps(leaps), out),
            ShardMessage::Fallback { broker, is_used } => self.gateway.handle_fallback(broker, is_used),
            ShardMessage::UnconfirmedElsewhere(partitions) => self.gateway.handle_unconfirmed_elsewhere(partitions),
            ShardMessage::Unconfirmed(partitions) => self.gateway.handle_unconfirmed(from, partitions),
            ShardMessage::ReadsBucket(is_reading) => {
                self.data.handle(now, DataInput::ReadsBucket(from, is_reading), out)
            }
            ShardMessage::SpaceLevel(level) => self.data.handle(now, DataInput::SpaceLevel(level), out),
            ShardMessage::Image(image) => self.adopt(now, image, out),
            ShardMessage::NotController { ticket } => self.gateway.handle_not_controller(now, ticket, out),
            ShardMessage::QuorumResponse { ticket, response } => {
                self.gateway.handle_quorum(now, ticket, response, out);
            }
            ShardMessage::ControllerRequest { .. }
            | ShardMessage::QuorumRequest { .. }
            | ShardMessage::Stopped
            | ShardMessage::SpaceDropped
            | ShardMessage::ImageAdopted { .. } => {
                unreachable!("only the controller receives this message")
            }
        }
    }

    fn adopt(&mut self, now: Now, image: Arc<Image>, out: &mut Outbox) {
        self.update_addresses(now, &image, out);
        if let Some(before) = self.data.partitions.adopted() {
            self.rpc_sender.abandon_replaced(now.mono, before, &image, out);
        } else if self.id == ShardId(1) && image.access().credentials().len() == 0 {
            self.report_lack_of_users(out);
        }
        self.data.handle(now, DataInput::Image(Arc::clone(&image)), out);
        let offset = image.offset();
        self.gateway.adopt(now, image, out);
        out.shards.push((ShardId::CONTROLLER, ShardMessage::ImageAdopted { offset }));
    }

    /// The first node creates no administrator if it is only a controller, or had no listener with passwords then.
    fn report_lack_of_users(&self, out: &mut Outbox) {
        for (index, listener) in self.config.listeners.iter().enumerate() {
            let login = &self.config.access.logins[&listener.name];
            let needs_stored_users = listener.protocol.has_sasl() && login.bearer.is_none() && login.users.is_empty();
            if needs_stored_users && !self.config.is_internal(index) {
                out.events.push(Event::NoUsers { listener: listener.name.clone() });
            }
        }
    }

    fn handle_lease(&mut self, now: Now, is_expired: bool, out: &mut Outbox) {
        self.data.handle(now, DataInput::LeaseExpired(is_expired), out);
        self.gateway.handle_lease(is_expired);
        if is_expired && self.id == ShardId(1) {
            self.survey = Some(LeaderSurvey::new(self.config.node_id, now.mono));
        } else if self.survey.take().is_some() {
            self.broadcast(|| ShardMessage::UnconfirmedElsewhere(Arc::default()), out);
        }
    }

    fn maybe_survey_leaders(&mut self, now: Now, out: &mut Outbox) {
        let Some(survey) = self.survey.as_mut().filter(|survey| survey.due() <= now.mono) else { return };
        let Some(image) = self.data.partitions.adopted() else { return };
        for rpc in survey.next_requests(now.mono, image) {
            self.rpc_sender.send(now, rpc, &mut self.gateway, out);
        }

        let unconfirmed = Arc::new(survey.unconfirmed(now.mono, image));
        self.broadcast(|| ShardMessage::UnconfirmedElsewhere(Arc::clone(&unconfirmed)), out);
    }

    /// Sends a message to every data shard.
    fn broadcast(&self, message: impl Fn() -> ShardMessage, out: &mut Outbox) {
        out.shards.extend((1..=self.shards).map(|shard| (ShardId(shard), message())));
    }

    /// Updates the other brokers' addresses.
    fn update_addresses(&mut self, now: Now, image: &Image, out: &mut Outbox) {
        let name = &self.config.inter_broker_listener_name;
        let others = image.brokers().filter(|broker| broker.id != self.config.node_id);
        let addresses: BTreeMap<BrokerId, Address> =
            others.filter_map(|broker| Some((broker.id, broker.endpoint(name)?.address()?))).collect();
        if addresses != self.addresses {
            for lane in FetchLane::ALL {
                self.on_lane(now, lane, out, |peers, out| peers.set_brokers(now.mono, &addresses, out));
            }
            self.rpc_sender.each(|lane| lane.set_brokers(now.mono, &addresses, out));
            self.addresses = addresses;
        }
    }

    /// Takes a step on the connections of a lane, and handles its events.
    fn on_lane(
        &mut self,
        now: Now,
        lane: FetchLane,
        out: &mut Outbox,
        step: impl FnOnce(&mut Peers<FetchId>, &mut Outbox) -> Vec<PeerEvent<FetchId>>,
    ) {
        for event in step(&mut self.leaders[lane as usize], out) {
            match event {
                PeerEvent::Answered((leader, number), answer) => {
                    let response = answer.decode::<FetchRequest>().ok();
                    self.data.handle(now, DataInput::Fetched(leader, number, response), out);
                }
                PeerEvent::Lost { purpose: (leader, number), .. } => {
                    self.data.handle(now, DataInput::Fetched(leader, number, None), out);
                }
                // The leader may close that connection because it is idle.
                PeerEvent::Broken(_) if lane == FetchLane::CatchUp => {}
                PeerEvent::Broken(leader) => self.broadcast(|| ShardMessage::Suspected(leader), out),
            }
        }
    }

    /// Sends the fetches that can be sent.
    fn fetch(&mut self, now: Now, out: &mut Outbox) {
        for fetch in self.data.partitions.poll_fetches(now) {
            let purpose = (fetch.leader, fetch.number);
            let request = fetch.request.into();
            self.on_lane(now, fetch.lane, out, |peers, out| {
                peers.send(now.mono, Peer::Broker(fetch.leader), request, purpose, out)
            });
        }
    }

    /// Sends the inter-broker requests that are due, and returns the completed ones to their senders.
    fn run_rpcs(&mut self, now: Now, out: &mut Outbox) {
        loop {
            for rpc in self.data.poll_rpcs(now, out) {
                self.rpc_sender.send(now, rpc, &mut self.gateway, out);
            }
            while let Some(rpc) = self.gateway.take_rpc() {
                self.rpc_sender.send(now, rpc, &mut self.gateway, out);
            }
            match self.rpc_sender.take_completed(&mut self.gateway) {
                None => return,
                Some((RpcPurpose::Backlog(ticket) | RpcPurpose::ShareStart(Some(ticket)), response)) => {
                    self.gateway.handle_share(now, ticket, ShareInput::Broker(response.map(Box::new)), out);
                }
                Some((RpcPurpose::LeaderSurvey(broker), response)) => {
                    if let Some(survey) = &mut self.survey {
                        survey.handle_response(now.mono, broker, response);
                    }
                }
                Some((RpcPurpose::ProducerIds, _)) => {}
                Some((purpose, response)) => self.data.handle(now, DataInput::RpcResponse(purpose, response), out),
            }
        }
    }

    /// Delivers the shard's messages to itself, until none is left.
    fn deliver_local(&mut self, now: Now, out: &mut Outbox) {
        loop {
            self.run_rpcs(now, out);
            self.data.partitions.wake_idle_readers(now, out);
            let own = self.id;
            if out.shards.iter().all(|(to, _)| *to != own) {
                return;
            }
            let local: Vec<ShardMessage> =
                out.shards.extract_if(.., |(to, _)| *to == own).map(|(_, message)| message).collect();
            for message in local {
                self.handle_message(now, own, message, out);
            }
        }
    }
}

impl Machine for Shard {
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        match input {
            Input::Connection(id, input) => self.gateway.handle_connection(now, id, input, out),
            Input::Leave | Input::DiskWait(_) => unreachable!("only the controller's shard receives this input"),
            Input::Peer(id, input) if RpcSender::owns(id) => self.rpc_sender.handle(now.mono, id, input, out),
            Input::Peer(id, input) => {
                let lane = if id < FIRST_CATCH_UP_CONNECTION { FetchLane::Live } else { FetchLane::CatchUp };
                self.on_lane(now, lane, out, |peers, out| peers.handle(now.mono, id, input, out));
            }
            Input::Shard(from, message) => self.handle_message(now, from, message, out),
            Input::Synced { token, result } => self.data.handle(now, DataInput::Synced(token, result), out),
            Input::WalWritten(position, result) => self.data.handle(now, DataInput::WalWritten(position, result), out),
            Input::JobDone { job, output } => match *output {
                JobOutput::CredentialsChecked(step) => self.gateway.handle_credentials_checked(now, job, step, out),
                output => self.data.handle(now, DataInput::JobDone(job, output), out),
            },
            Input::SigningKeys { listener, keys } => self.gateway.set_signing_keys(listener, keys),
            Input::Validator(validator) => self.gateway.set_validator(validator),
            Input::Validated(ticket, verdicts) => self.gateway.handle_validated(now, ticket, verdicts, out),
            Input::AuditSynced(call) => self.gateway.handle_audit_synced(call, out),
            Input::Stored(id, result) => self.data.handle(now, DataInput::Stored(id, *result), out),
            Input::Timeout => {
                self.gateway.handle_timeout(now, out);
                for lane in FetchLane::ALL {
                    self.on_lane(now, lane, out, |peers, out| peers.handle_timeout(now.mono, out));
                }
                self.rpc_sender.handle_timeout(now.mono, out);
                self.maybe_survey_leaders(now, out);
                self.data.handle(now, DataInput::Timeout, out);
            }
            Input::Activity(samples) => return self.gateway.set_activity(samples),
            Input::Measure => {
                let mut measures = self.data.measures(now.mono);
                self.gateway.measure(&mut measures);
                return out.measures.push(measures);
            }
            Input::TakeUsage => return out.measures.push(self.gateway.take_usage(now.mono)),
            Input::Stop => {
                self.gateway.handle_stop(now, out);
                self.data.handle(now, DataInput::Stop, out);
            }
        }
        self.fetch(now, out);
        self.deliver_local(now, out);
        self.data.partitions.maybe_report_space(out);
    }

    fn note_handled(&mut self, now: Instant) {
        self.data.partitions.note_handled(now);
    }

    fn queued_request_bytes(&self) -> usize {
        self.gateway.queued_request_bytes()
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let leaders =
            self.leaders.iter().filter_map(Peers::poll_timeout).min().map(|at| (at, "connection to a leader"));
        let rpcs = self.rpc_sender.poll_timeout().map(|at| (at, "connection for transactions"));
        let survey = self.survey.as_ref().filter(|_| self.data.partitions.adopted().is_some());
        let survey = survey.map(|survey| (survey.due(), "survey of the leaders"));
        earliest(&[self.gateway.poll_timeout(), self.data.poll_timeout(), leaders, rpcs, survey])
    }
}

/// The timeout of a follower's fetch request.
fn fetch_timeout(config: &BrokerConfig) -> Duration {
    const BESIDE_WAIT: Duration = Duration::from_secs(10);
    config.replica_fetch_wait_max + BESIDE_WAIT
}

#[cfg(test)]
mod tests;
