//! Opens the controller's shard: recovers the metadata log, bootstraps a cluster if there is none, and prepares this
//! incarnation's registration. None of that is visible before it is durable.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::Uuid;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::{ControllerShard, StopState, SyncState, cannot_record, cannot_reserve};
use crate::config::BrokerConfig;
use crate::controller::QuorumHost;
use crate::controller::adoption::Adoption;
use crate::controller::clock::{CLOCK_FILE, ClockWatch};
use crate::controller::cluster::Cluster;
use crate::controller::identity::{Identity, IdentityError};
use crate::controller::inventory::{Inventory, wal_events};
use crate::controller::quorum::QuorumConfig;
use crate::controller::space::SpaceMonitor;
use crate::controller::starts::Start;
use crate::controller::{METADATA_LOG, clean_stop, page_cache};
use crate::controller::{Registration, Request};
use crate::disk::reserve::DiskWithReserve;
use crate::disk::{Disk, LogPath};
use crate::event::Event;
use crate::ids::{BootId, Incarnation, Offset, RaftId, ShardId, SyncToken};
use crate::log::RecoveryPoints;
use crate::metadata::{METADATA_PARTITION, METADATA_TOPIC};
use crate::outbox::Halt;
use crate::planted::{self, Bug};
use crate::time::Now;
use crate::unconfirmed::UnconfirmedLeaders;
use crate::wal::Replay;

/// Why a node that has been part of a cluster does not bootstrap a new one.
const MEMBERSHIP_LOST: &str = "the metadata log (cluster-metadata) is missing, and no other node is configured; \
    restore that directory from a backup, or set controller.quorum.bootstrap.servers to the internal listeners of the \
    other nodes to rejoin the cluster";

/// Why a new node cannot join the nodes that its configuration lists.
const NO_LISTENER: &str = "other nodes are listed, but this node has no listener for them; add one named INTERNAL to \
    listeners, or name one in controller.listener.names";

impl ControllerShard {
    /// Recovers the metadata log or bootstraps a cluster, and registers this incarnation of the broker. `seed` must
    /// differ on every start, `boot` is the machine's boot id if known, and `shards` is the number of data shards.
    ///
    /// # Errors
    /// The directory is another node's, another cluster's or of a newer version, it is damaged, or the disk fails.
    pub fn open(
        config: Arc<BrokerConfig>,
        mut disk: Box<dyn Disk>,
        seed: [u8; 32],
        boot: Option<BootId>,
        now: Now,
        shards: u16,
    ) -> Result<Self, Halt> {
        let mut random = ChaCha12Rng::from_seed(seed);
        let mut secrets = ChaCha12Rng::from_seed(seed);
        secrets.set_stream(1);

        let found = Identity::read(disk.as_mut())?;
        if let Some(identity) = &found {
            identity.check(config.node_id, config.cluster_id.as_deref())?;
        }

        let mut disk =
            DiskWithReserve::open(disk, ShardId::CONTROLLER, shards, config.space).map_err(cannot_reserve)?;
        disk.remove_beyond(shards).map_err(cannot_reserve)?;
        let (replay, wal) = Replay::inspect(&mut disk)?;
        let mut recovery_points = RecoveryPoints::open(&mut disk, ShardId::CONTROLLER)?;
        let inventory = Inventory::take(&disk, &recovery_points).map_err(|error| Halt::Io {
            action: "cannot list",
            path: "partitions".into(),
            error,
        })?;
        recovery_points.retain(|partition| partition == METADATA_PARTITION);
        let point = recovery_points.get(METADATA_PARTITION).unwrap_or(Offset(0));

        let quorum = QuorumConfig {
            election_timeout: config.controller_quorum_election_timeout,
            seed: random.next_u64(),
            fresh_id: RaftId(random.next_u64().max(1)),
        };
        let quorum = match planted::is(Bug::WipedVoterVotes) {
            true => QuorumConfig { fresh_id: RaftId(u64::from(config.node_id.0.unsigned_abs())), ..quorum },
            false => quorum,
        };
        let dir = LogPath::root().join(METADATA_LOG);
        let (host, recovery) = QuorumHost::open(&mut disk, dir, Arc::clone(&config), &quorum, point, now)?;

        // A former member that has lost its metadata log must rejoin, and not bootstrap a second cluster.
        let has_lost_log = point > Offset(0) && !host.quorum().is_member();
        let was_member = has_lost_log || found.is_some() && !inventory.is_empty();
        if was_member && !host.quorum().is_member() && config.controller_quorum_bootstrap_servers.is_empty() {
            return Err(Halt::Refused(MEMBERSHIP_LOST.into()));
        }

        let mut events = vec![Event::LogRecovered {
            partition: METADATA_PARTITION,
            topic: METADATA_TOPIC.into(),
            bytes_read: recovery.bytes_read,
            bytes_truncated: recovery.bytes_truncated,
            log_end_offset: host.quorum().end_offset(),
        }];

        let incarnation = Incarnation(draw(&mut random));
        let mut identity = load_or_create_identity(&config, &host, &mut random, found.clone())?;
        let image = Arc::clone(host.machine().image());
        let is_new = found.is_none() && image.broker(config.node_id).is_none();
        let is_trusted = is_new || recovery_points.are_of(identity.directory_id);
        let is_trusted = is_trusted && inventory.trusts_wal(&wal, &image, config.node_id)?;

        replay.begin(&mut disk)?;
        if wal.shows_lost_writes() {
            // The boot id does not show it if the volume was detached or copied.
            page_cache::distrust(&mut disk);
        }

        let fresh_id = draw(&mut random);
        let failed = |error| Halt::Io { action: "cannot use", path: "page-cache".into(), error };
        let page_cache_id =
            page_cache::resume(&mut disk, boot, config.directory_created_ns, fresh_id).map_err(failed)?;
        events.extend(wal_events(&wal, page_cache_id.is_some_and(|id| id != fresh_id)));

        // If the lost replicas cannot be listed, a new directory id makes the controller treat all of them as lost.
        let lost = inventory.lost(&image, config.node_id).filter(|_| is_trusted);
        if lost.is_none() {
            identity.directory_id = draw_id(&mut random);
        }
        events.extend(has_lost_log.then_some(Event::MembershipLost));
        events.extend(inventory.events(&image, config.node_id, lost.is_none()));

        if has_lost_log {
            recovery_points.record(&mut disk, &[(METADATA_PARTITION, Offset(0))]).map_err(cannot_record)?;
        }
        recovery_points.note_directory(&mut disk, identity.directory_id).map_err(cannot_record)?;
        recovery_points.note_member(&mut disk, host.quorum().id().0).map_err(cannot_record)?;

        let failed = |error| Halt::Io { action: "cannot read", path: "clean-stop".into(), error };
        let previous_epoch = clean_stop::read(&mut disk).map_err(failed)?;
        let has_peers = host.quorum().members().iter().any(|member| member.broker() != config.node_id);
        let registered = image.broker(config.node_id);
        let start = Start { registered, directory_id: identity.directory_id, has_peers, random: incarnation.0 as u32 };
        let registration = Registration {
            starts: start.number(&mut disk)?,
            previous_epoch,
            page_cache_id,
            shards,
            lost: lost.unwrap_or_default(),
            sole: inventory.sole(&image, config.node_id, identity.directory_id),
            ..Registration::new(&config, incarnation, identity.directory_id)
        };

        let failed = |error| Halt::Io { action: "cannot read", path: CLOCK_FILE.into(), error };
        let clock = ClockWatch::open(&mut disk, now).map_err(failed)?;

        let raft_id = host.quorum().id();
        let mut cluster =
            Cluster::new(&config, &identity.cluster_id, &registration, raft_id, random.next_u64(), now.mono);
        if was_member {
            cluster.note_lost_membership();
        }

        let mut shard = Self {
            disk,
            space: SpaceMonitor::default(),
            clock,
            config,
            incarnation,
            host,
            cluster,
            adoption: Adoption::new(shards),
            recovery_points,
            replay,
            random,
            secrets,
            directories: vec![LogPath::root()],
            sync: SyncState { is_due: true, in_flight: None, next_token: SyncToken(0) },
            stop: StopState::Serving,
            stopped: 0,
            is_silent: has_lost_log || has_peers,
            events,
            roster_reported: 0,
            is_image_stale: false,
            is_lease_expired: false,
            unconfirmed: UnconfirmedLeaders::default(),
            identity,
            unstarted: None,
        };

        if has_peers {
            shard.unstarted = Some(registration);
        } else {
            shard.start(now, registration)?;
        }
        Ok(shard)
    }

    pub(super) fn start(&mut self, now: Now, registration: Registration) -> Result<(), Halt> {
        self.write_identity()?;
        self.bootstrap_or_check(now)?;
        self.register(now, registration)
    }

    /// Checks the identity against the log. Bootstraps a cluster if there is none to join.
    fn bootstrap_or_check(&mut self, now: Now) -> Result<(), Halt> {
        let image = Arc::clone(self.host.machine().image());
        let config = Arc::clone(&self.config);

        if !self.host.quorum().is_member() {
            let has_listener = config.internal_listener().is_some();
            if !config.controller_quorum_bootstrap_servers.is_empty() {
                return if has_listener { Ok(()) } else { Err(Halt::Refused(NO_LISTENER.into())) };
            }

            // A cluster id or a list suggests that other nodes exist, which may already form the cluster.
            let is_shared = config.cluster_id.is_some() || !config.controller_quorum_nodes.is_empty();
            let waits = is_shared && has_listener && config.controller_quorum_founding_delay > Duration::ZERO;
            return if waits && !planted::is(Bug::SecondClusterFounded) { Ok(()) } else { self.bootstrap(now) };
        }

        if image.cluster_id().is_empty() && self.host.is_active_controller() {
            self.name_cluster(now)?;
        } else if !image.cluster_id().is_empty() && image.cluster_id() != self.identity.cluster_id {
            let found = image.cluster_id().to_owned();
            let wanted = self.identity.cluster_id.clone();
            return Err(IdentityError::OtherCluster { found, wanted }.into());
        }
        Ok(())
    }

    /// Bootstraps the cluster if that falls to this node. Returns whether it did.
    pub(super) fn maybe_bootstrap(&mut self, now: Now) -> Result<bool, Halt> {
        let due = self.cluster.due_bootstrap(now, &self.host).filter(|_| self.stop == StopState::Serving);
        let Some(cluster_id) = due else { return Ok(false) };
        self.cluster.set_cluster_id(&cluster_id);
        self.bootstrap(now).map(|()| true)
    }

    fn bootstrap(&mut self, now: Now) -> Result<(), Halt> {
        let member = self.identity.as_member(&self.config, self.host.quorum().id());
        self.host.bootstrap(&mut self.disk, now, member)?;
        self.name_cluster(now)
    }

    fn name_cluster(&mut self, now: Now) -> Result<(), Halt> {
        if self.cluster.cluster_id().is_empty() {
            self.cluster.set_cluster_id(&Uuid(draw_id(&mut self.random)).to_string());
        }
        self.store_cluster_id()?;
        let cluster_id = self.identity.cluster_id.clone();
        let founder = Some(self.host.quorum().id());
        self.host.handle(&mut self.disk, now, Request::Bootstrap { cluster_id: cluster_id.clone(), founder })?;
        self.events.push(Event::ClusterBootstrapped { cluster_id });
        Ok(())
    }

    /// Writes the cluster id to the identity file, if it has just become known.
    pub(super) fn store_cluster_id(&mut self) -> Result<(), Halt> {
        if self.identity.cluster_id == self.cluster.cluster_id() {
            return Ok(());
        }
        self.cluster.cluster_id().clone_into(&mut self.identity.cluster_id);
        self.write_identity()
    }

    fn write_identity(&mut self) -> Result<(), Halt> {
        self.directories.push(LogPath::root());
        self.sync.is_due = true;
        let write = self.identity.write(&mut self.disk);
        write.map_err(|error| Halt::Io { action: "cannot write to", path: "the data directory".into(), error })
    }
}

impl From<IdentityError> for Halt {
    fn from(error: IdentityError) -> Self {
        match error {
            IdentityError::Abandoned(reason) => Self::Refused(reason),
            IdentityError::Io(error) => Self::Io { action: "cannot read", path: "highwater.meta".into(), error },
            error => Self::Damaged(error.to_string()),
        }
    }
}

/// The directory's identity: from its file, else from its log, else a new one. A node that has a list of nodes and no
/// cluster id leaves the id open.
fn load_or_create_identity(
    config: &BrokerConfig,
    host: &QuorumHost,
    random: &mut ChaCha12Rng,
    found: Option<Identity>,
) -> Result<Identity, Halt> {
    let image = host.machine().image();
    if let Some(identity) = found.clone().filter(|identity| !identity.cluster_id.is_empty()) {
        return Ok(identity);
    }

    let drawn = Some(draw_id(random)).filter(|_| config.controller_quorum_nodes.is_empty());
    let configured = config.cluster_id.clone().or(drawn.map(|id| Uuid(id).to_string())).unwrap_or_default();
    let cluster_id = Some(image.cluster_id()).filter(|id| !id.is_empty()).map_or(configured, str::to_owned);

    if let Some(identity) = found {
        let identity = Identity { cluster_id, ..identity };
        identity.check(config.node_id, config.cluster_id.as_deref())?;
        return Ok(identity);
    }

    let identity = match image.broker(config.node_id).or_else(|| image.brokers().next()) {
        Some(broker) => Identity { cluster_id, node_id: broker.id, directory_id: broker.directory_id },
        None => Identity { cluster_id, node_id: config.node_id, directory_id: draw_id(random) },
    };
    identity.check(config.node_id, config.cluster_id.as_deref())?;
    Ok(identity)
}

fn draw(random: &mut ChaCha12Rng) -> u128 {
    u128::from(random.next_u64()) << 64 | u128::from(random.next_u64())
}

/// An id whose text does not look like an option to command-line tools.
pub(crate) fn draw_id(random: &mut ChaCha12Rng) -> u128 {
    loop {
        let id = draw(random);
        if !Uuid(id).to_string().starts_with('-') {
            return id;
        }
    }
}
