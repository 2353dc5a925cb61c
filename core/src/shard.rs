//! A shard: some partitions, some connections, one thread. Composition and dispatch only.
//!
//! The gateway and the partitions talk by the same messages whether they are in one shard or in two; what a shard says
//! to itself never leaves it.

#[path = "shard/txn_rpc_sender.rs"]
mod couriers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::FetchRequest;

use self::couriers::Couriers;
use crate::client::Address;
use crate::config::BrokerConfig;
use crate::disk::Disk;
use crate::gateway::Gateway;
use crate::ids::{BrokerId, ConnectionId, ShardId};
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::{Halt, Input, JobOutput, Machine, Outbox};
use crate::partition::{FetchNumber, Partitions, PartitionsConfig};
use crate::peer::{Peer, PeerEvent, Peers, PeersConfig};
use crate::replicated::{Asker, Origin};
use crate::time::{Instant, Now, Reason};

/// One of a broker's data shards.
pub struct Shard {
    id: ShardId,
    /// How many data shards there are.
    shards: u16,
    config: Arc<BrokerConfig>,
    gateway: Gateway,
    partitions: Partitions,
    /// The connections to the leaders of what this shard follows.
    leaders: Peers<(BrokerId, FetchNumber)>,
    couriers: Couriers,
    /// Where all those connections go.
    addresses: BTreeMap<BrokerId, Address>,
}

impl Shard {
    /// The data shard `id` of `shards`. It recovers its partitions when the first image arrives, and then reports
    /// [`Event::Ready`](crate::event::Event::Ready). What it draws is a function of `seed`, which must be another one at
    /// every start.
    ///
    /// # Errors
    /// The disk fails, or the recovery points are damaged.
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
            fetcher: config.fetcher(),
            replica_lag_max: config.replica_lag_time_max,
            write_ahead_bytes: config.log_write_ahead_bytes,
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
            partitions: Partitions::open(partitions, disk, seed, now)?,
            couriers: Couriers::new(config.node_id, &peers),
            leaders: Peers::new(peers),
            addresses: BTreeMap::new(),
            gateway: Gateway::new(id, shards, Arc::clone(&config), &seed),
            config,
        })
    }

    /// Asserts the invariants of everything in here. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.gateway.check();
        self.partitions.check();
    }

    /// The partitions, for a driver that wants to look.
    pub fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    fn handle_message(&mut self, now: Now, from: ShardId, message: ShardMessage, out: &mut Outbox) {
        match message {
            ShardMessage::PartitionRequest { ticket, request } => {
                self.partitions.handle_request(now, from, ticket, request, out);
            }
            ShardMessage::PartitionResponse { ticket, response } => {
                self.gateway.handle_partitions(now, ticket, response, out);
            }
            ShardMessage::GroupRequest { ticket, partition, ask } => {
                let origin = Origin::client(from, ticket);
                self.partitions.handle_group_request(now, origin, partition, ask, out);
            }
            ShardMessage::GroupResponse { ticket, response } => {
                self.gateway.handle_group(now, ticket, *response, out);
            }
            ShardMessage::TxnRequest { ticket, partition, ask } => {
                self.partitions.handle_txn_request(now, Origin::client(from, ticket), partition, *ask, out);
            }
            ShardMessage::TxnResponse { ticket, response } => self.gateway.handle_txn(now, ticket, response, out),
            ShardMessage::ControllerResponse { asker, response } => match asker {
                Asker::Gateway(ticket) => self.gateway.handle_controller(now, ticket, *response, out),
                Asker::Partitions(ticket) => self.partitions.handle_controller(now, ticket, *response, out),
                Asker::Node => unreachable!("the node asks from the controller's shard"),
            },
            ShardMessage::QuotaUsed(used) => self.gateway.handle_quota_use(now, used),
            ShardMessage::Doubted(broker) => self.gateway.handle_doubt(now, broker),
            ShardMessage::Image(image) => self.adopt(now, image, out),
            ShardMessage::NotController { ticket } => self.gateway.handle_not_controller(now, ticket, out),
            ShardMessage::QuorumResponse { ticket, response } => {
                self.gateway.handle_quorum(now, ticket, response, out);
            }
            ShardMessage::ControllerRequest { .. }
            | ShardMessage::QuorumRequest { .. }
            | ShardMessage::Stopped
            | ShardMessage::ImageAdopted { .. } => {
                unreachable!("only the controller is told that")
            }
        }
    }

    fn adopt(&mut self, now: Now, image: Arc<Image>, out: &mut Outbox) {
        self.follow_addresses(now, &image, out);
        if let Some(before) = self.partitions.adopted() {
            self.couriers.abandon_fenced(now.mono, before, &image, out);
        }
        self.partitions.adopt(now, &image, out);
        let offset = image.offset();
        self.gateway.adopt(now, image, out);
        out.shards.push((ShardId::CONTROLLER, ShardMessage::ImageAdopted { offset }));
    }

    /// Follows where the other brokers are.
    fn follow_addresses(&mut self, now: Now, image: &Image, out: &mut Outbox) {
        let name = &self.config.inter_broker_listener_name;
        let others = image.brokers().filter(|broker| broker.id != self.config.node_id);
        let addresses: BTreeMap<BrokerId, Address> =
            others.filter_map(|broker| Some((broker.id, broker.endpoint(name)?.address()?))).collect();
        if addresses != self.addresses {
            let events = self.leaders.set_brokers(now.mono, &addresses, out);
            self.couriers.each(|lane| lane.set_brokers(now.mono, &addresses, out));
            self.addresses = addresses;
            self.handle_leaders(now, events, out);
        }
    }

    fn handle_leaders(&mut self, now: Now, events: Vec<PeerEvent<(BrokerId, FetchNumber)>>, out: &mut Outbox) {
        for event in events {
            match event {
                PeerEvent::Answered((leader, number), answer) => match answer.decode::<FetchRequest>() {
                    Ok(response) => self.partitions.handle_fetched(now, leader, number, response, out),
                    Err(_) => self.partitions.handle_fetch_failed(now, leader, number),
                },
                PeerEvent::Lost { purpose: (leader, number), .. } => {
                    self.partitions.handle_fetch_failed(now, leader, number);
                }
                PeerEvent::Broken(leader) => {
                    out.shards.extend((1..=self.shards).map(|shard| (ShardId(shard), ShardMessage::Doubted(leader))));
                }
            }
        }
    }

    /// Sends the fetches that can be sent.
    fn fetch(&mut self, now: Now, out: &mut Outbox) {
        for fetch in self.partitions.poll_fetches(now) {
            let purpose = (fetch.leader, fetch.number);
            let request = fetch.request.into();
            let events = self.leaders.send(now.mono, Peer::Broker(fetch.leader), request, purpose, out);
            self.handle_leaders(now, events, out);
        }
    }

    /// Sends the errands that are due, and brings back those that have ended.
    fn run_errands(&mut self, now: Now, out: &mut Outbox) {
        loop {
            for errand in self.partitions.poll_errands(now, out) {
                self.couriers.send(now, errand, &mut self.gateway, out);
            }
            let Some((purpose, response)) = self.couriers.take_ended(&mut self.gateway) else { return };
            self.partitions.handle_errand(now, purpose, response, out);
        }
    }

    /// Carries what the shard says to itself, until nothing is left.
    fn deliver_local(&mut self, now: Now, out: &mut Outbox) {
        loop {
            self.run_errands(now, out);
            let own = self.id;
            let local: Vec<ShardMessage> =
                out.shards.extract_if(.., |(to, _)| *to == own).map(|(_, message)| message).collect();
            if local.is_empty() {
                return;
            }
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
            Input::Leave | Input::DiskWait(_) => unreachable!("only the controller's shard is told so"),
            Input::Peer(id, input) if Couriers::has(id) => self.couriers.handle(now.mono, id, input, out),
            Input::Peer(id, input) => {
                let events = self.leaders.handle(now.mono, id, input, out);
                self.handle_leaders(now, events, out);
            }
            Input::Shard(from, message) => self.handle_message(now, from, message, out),
            Input::Synced { token, result } => self.partitions.handle_synced(now, token, result, out),
            Input::Overwritten(result) => self.partitions.handle_overwritten(now, result, out),
            Input::JobDone { job, output } => match *output {
                JobOutput::LoginChecked(step) => self.gateway.handle_login_checked(now, job, step, out),
                output => self.partitions.handle_job(now, job, output, out),
            },
            Input::SigningKeys { listener, keys } => self.gateway.set_signing_keys(listener, keys),
            Input::Timeout => {
                self.gateway.handle_timeout(now, out);
                let events = self.leaders.handle_timeout(now.mono, out);
                self.handle_leaders(now, events, out);
                self.couriers.each(|lane| lane.handle_timeout(now.mono, out));
                self.partitions.handle_timeout(now, out);
            }
            Input::Measure => {
                let mut measures = self.partitions.measures();
                self.gateway.measure(&mut measures);
                return out.measures.push(measures);
            }
            Input::Stop => {
                self.gateway.handle_stop(now, out);
                self.partitions.handle_stop(now, out);
            }
        }
        self.fetch(now, out);
        self.deliver_local(now, out);
    }

    fn note_handled(&mut self, now: Instant) {
        self.partitions.note_handled(now);
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let leaders = self.leaders.poll_timeout().map(|at| (at, "connection to a leader"));
        let errands = self.couriers.poll_timeout().map(|at| (at, "connection for transactions"));
        [self.gateway.poll_timeout(), self.partitions.poll_timeout(), leaders, errands].into_iter().flatten().min()
    }
}

/// How long a leader may take to answer a follower's fetch.
fn fetch_timeout(config: &BrokerConfig) -> Duration {
    const BESIDE_WAIT: Duration = Duration::from_secs(10);
    config.replica_fetch_wait_max + BESIDE_WAIT
}

#[cfg(test)]
mod tests;
