//! The driver's work at the start of a broker process.

use std::sync::{Arc, LazyLock};

use highwater_core::config::BrokerConfig;
use highwater_core::controller::ControllerShard;
use highwater_core::controller::quorum::Quorum;
use highwater_core::ids::ShardId;
use highwater_core::metadata::Image;
use highwater_core::outbox::Halt;
use highwater_core::partition::{Partitions, Scope};
use highwater_core::shard::Shard;
use highwater_security::encryption::MasterKeys;
use highwater_security::sasl::{Credential, Hash};

use crate::broker::{Broker, BrokerMachine};
use crate::clock::SimTime;
use crate::options::MASTER_KEYS_LATER;
use crate::oracle::access::{ADMINISTRATOR, Password};

/// Those of the first administrator of a secured run.
static FIRST_CREDENTIALS: LazyLock<[Credential; 2]> = LazyLock::new(|| {
    Hash::ALL.map(|hash| Credential::of_password(hash, &Password::FIRST.secret(), Password::FIRST.salt()))
});

impl BrokerMachine for ControllerShard {
    fn check(&self, _: Scope) {
        Self::check(self);
    }

    fn image(&self) -> Option<&Arc<Image>> {
        Self::image(self)
    }

    fn partitions(&self) -> Option<&Partitions> {
        None
    }

    fn quorum(&self) -> Option<&Quorum> {
        Some(Self::quorum(self))
    }
}

impl BrokerMachine for Shard {
    fn check(&self, scope: Scope) {
        self.check_within(scope);
    }

    fn forget_changes(&mut self) {
        Self::forget_changes(self);
    }

    fn image(&self) -> Option<&Arc<Image>> {
        None
    }

    fn partitions(&self) -> Option<&Partitions> {
        Some(Self::partitions(self))
    }

    fn quorum(&self) -> Option<&Quorum> {
        None
    }
}

/// Creates the state machines of one incarnation of a broker, the controller's first.
///
/// # Errors
/// A shard cannot start.
pub fn boot(broker: &mut Broker, at: SimTime) -> Result<Vec<Box<dyn BrokerMachine>>, Halt> {
    let now = broker.now(at);
    let (config, disk, shards) = (&config_of_incarnation(broker), &broker.disk, broker.shards);
    let seed = broker.seeds.seed();
    let controller =
        ControllerShard::open(Arc::clone(config), Box::new(disk.clone()), seed, Some(broker.boot), now, shards)?;
    let mut machines: Vec<Box<dyn BrokerMachine>> = vec![Box::new(controller)];
    for id in (1..=shards).map(ShardId) {
        let shard = Shard::open(id, shards, Arc::clone(config), Box::new(disk.clone()), seed_of(seed, id), now)?;
        machines.push(Box::new(shard));
    }
    Ok(machines)
}

/// The configuration of this start.
pub fn config_of_incarnation(broker: &Broker) -> Arc<BrokerConfig> {
    let mut config = Arc::clone(&broker.config);
    if let Some(bytes) = broker.limits.bytes_in_progress {
        Arc::make_mut(&mut config).queued_max_unsynced_bytes = bytes;
    }
    if broker.has_new_master_key {
        Arc::make_mut(&mut config).encryption.master_keys =
            MasterKeys::parse(MASTER_KEYS_LATER).expect("the master keys are valid");
    }
    if config.access.policy.is_some() {
        Arc::make_mut(&mut config).access.administrator = Some((ADMINISTRATOR.to_owned(), FIRST_CREDENTIALS.to_vec()));
    }
    config
}

/// The seed of a data shard, distinct from those of the controller and other shards.
fn seed_of(mut seed: [u8; 32], id: ShardId) -> [u8; 32] {
    seed[..2].iter_mut().zip(id.0.to_le_bytes()).for_each(|(byte, id)| *byte ^= id);
    seed
}
