//! What an operator does with the bucket while the cluster runs, mostly with a second cluster.
//!
//! That one is a simulation of its own, without clients or faults, which runs in turns with this one. Only its requests
//! to the store are judged. At the end the operator tries to prune both clusters, and promotes the first.

use std::time::Duration;

use highwater_core::controller::revive_backup;
use highwater_core::disk::LogPath;
use highwater_core::metadata::remote::PointId;
use highwater_core::remote::framing::Framed as _;
use highwater_core::remote::lease::Lease;
use highwater_core::remote::names;
use highwater_core::remote::store::{Operation, StoreResult};
use highwater_core::restore::{self, Generations, Prune, RestoreError, RestoreOptions};
use highwater_core::time::WallMs;

use super::restore::{founder, sync_all};
use super::store::{CommandStore, describe};
use super::{Environment, Event, Phase, Simulation};
use crate::boot::config_of_incarnation;
use crate::broker::Broker;
use crate::clock::SimTime;
use crate::options::{Chore, Options};
use crate::oracle::Oracle;
use crate::report::Outcome;
use crate::rng::{Concern, Stream};
use crate::trace::Trace;

/// The length of a turn.
const TURN: Duration = Duration::from_millis(20);

/// A drill that renews no lease for so long may lose its objects. The shortest lease lasts a little longer.
const SILENCE_MAX: Duration = Duration::from_millis(2_500);

/// How far the chore has got.
pub(super) enum Stage {
    Due,
    /// The disks are copied. The copy is stale once the lease has passed this renewal.
    Copied(Box<Simulation>, u64),
    Running(Box<Neighbour>),
    Holding(PointId, SimTime),
    Done,
}

/// The second cluster.
pub(super) struct Neighbour {
    cluster: Box<Simulation>,
    began: SimTime,
    renewed_at: SimTime,
    /// What it has uploaded into the first cluster's generation.
    strays: Vec<String>,
}

/// Performs one turn of a chore. It may change the bucket, but only reads the first cluster's brokers.
struct BucketOperator<'a> {
    now: SimTime,
    seed: u64,
    options: &'a Options,
    brokers: &'a [Broker],
    oracle: &'a mut Oracle,
    trace: &'a mut Trace,
    outcome: &'a mut Outcome,
}

impl Stage {
    /// Performs one turn, and schedules the next unless the chore is done.
    pub fn advance(&mut self, env: &mut Environment) {
        let (chore, _, lasting) =
            env.options.tiers.as_ref().and_then(|tiers| tiers.chore).expect("the run has a chore");
        let now = env.queue.now();
        let mut operator = BucketOperator {
            now,
            seed: env.seed,
            options: &env.options,
            brokers: &env.brokers,
            oracle: &mut env.oracle,
            trace: &mut env.trace,
            outcome: &mut env.outcome,
        };
        let current = std::mem::replace(self, Self::Done);
        let stage = operator.advance(current, chore, lasting, env.phase);

        match stage {
            Ok(Self::Done) => {}
            Ok(stage) => {
                *self = stage;
                env.queue.schedule(now + TURN, Event::Chore);
            }
            Err(error) => env.oracle.require(false, "Restores", || format!("the chore {chore:?} fails: {error}")),
        }
    }
}

impl BucketOperator<'_> {
    fn advance(&mut self, stage: Stage, chore: Chore, lasting: Duration, phase: Phase) -> Result<Stage, RestoreError> {
        let now = self.now;
        match stage {
            Stage::Due | Stage::Copied(..) if phase != Phase::Chaos => Ok(Stage::Done),
            Stage::Due => self.begin_chore(chore),
            Stage::Copied(copy, sequence) if self.stored_sequence() > Some(sequence) => Ok(self.start_neighbour(copy)),
            Stage::Running(neighbour) if now.since(neighbour.began) >= lasting => self.remove_neighbour(&neighbour),
            Stage::Running(mut neighbour) => {
                self.run_neighbour(&mut neighbour);
                Ok(Stage::Running(neighbour))
            }
            Stage::Holding(point, since) if now.since(since) >= lasting => {
                self.oracle.tiers.protection = None;
                self.oracle.tiers.bucket.delete(&[names::hold(point)], now);
                Ok(Stage::Done)
            }
            waiting @ (Stage::Copied(..) | Stage::Holding(..) | Stage::Done) => Ok(waiting),
        }
    }

    fn begin_chore(&mut self, chore: Chore) -> Result<Stage, RestoreError> {
        let now = self.now;
        let generation = self.generation();
        let Some(sequence) = self.stored_sequence() else { return Ok(Stage::Due) };

        match (chore, self.oracle.newest_point().cloned()) {
            (Chore::StaleCopy | Chore::Backup, _) => {
                // The disks may know of a renewal that is not stored yet.
                Ok(self
                    .copy_disks(chore == Chore::Backup)
                    .map_or(Stage::Done, |copy| Stage::Copied(copy, sequence + 1)))
            }
            (Chore::LostClaim, point) => {
                // Without any object, the bucket would be taken for another.
                let listed = self.oracle.tiers.bucket.below(names::CLAIMS).map(|(name, _)| name.clone());
                let lost: Vec<_> =
                    listed.filter(|name| point.is_some() || names::parse_claim(name).is_some()).collect();
                self.oracle.tiers.bucket.delete(&lost, now);
                self.outcome.branch("tier: claim lost");
                Ok(Stage::Done)
            }
            (Chore::Hold | Chore::Drill { .. }, None) => Ok(Stage::Due),
            (Chore::Hold, Some(point)) => {
                restore::hold(&mut self.command_store(), &point)?;
                self.oracle.protect_newest_point(names::hold(point.id()), "");
                self.outcome.branch("tier: restore point held");
                Ok(Stage::Holding(point.id(), now))
            }
            (Chore::Drill { is_declared }, Some(point)) => {
                let mut drill = self.second_cluster();
                let options = RestoreOptions { is_drill: is_declared, ..RestoreOptions::default() };
                let founder = founder(&mut drill.env, options);
                let disk = &mut drill.env.brokers[0].disk;
                let restored = restore::restore(disk, &mut self.command_store(), &point, &founder, &mut ())?;
                sync_all(disk, &LogPath::root())?;
                self.oracle.protect_newest_point(names::lease(restored.generation), &names::logs_prefix(generation));
                Ok(self.start_neighbour(drill))
            }
        }
    }

    fn second_cluster(&self) -> Box<Simulation> {
        let seed = Stream::new(self.seed, Concern::Tiers, 7).bits();
        let options = Options { heal_at: SimTime::NEVER, ..self.options.of_restored_cluster(self.now) };
        let mut cluster = Box::new(Simulation::new(seed, options, None));
        cluster.env.oracle.tiers = Default::default();
        for broker in &mut cluster.env.brokers {
            broker.has_new_master_key = self.options.is_encrypted;
            broker.down = TURN;
        }
        cluster
    }

    /// `None` if the backup is damaged.
    fn copy_disks(&self, is_backup: bool) -> Option<Box<Simulation>> {
        let mut copy = self.second_cluster();
        for (original, broker) in self.brokers.iter().zip(&mut copy.env.brokers) {
            broker.disk = original.disk.durable(Stream::new(self.seed, Concern::Tiers, 8));
            if is_backup {
                let now = broker.now(SimTime(0));
                revive_backup(&mut broker.disk, now, false).ok()?;
                sync_all(&mut broker.disk, &LogPath::root()).ok()?;
            }
        }
        Some(copy)
    }

    fn start_neighbour(&mut self, cluster: Box<Simulation>) -> Stage {
        let now = self.now;
        self.trace.log(now, "operator", || "starts a second cluster on the bucket".to_owned());
        self.outcome.branch("tier: second cluster started");
        Stage::Running(Box::new(Neighbour { cluster, began: now, renewed_at: now, strays: Vec::new() }))
    }

    fn run_neighbour(&mut self, neighbour: &mut Neighbour) {
        let now = self.now;
        let logs = names::logs_prefix(self.generation());
        let cluster = &mut neighbour.cluster;
        cluster.env.queue.schedule(SimTime(0) + now.since(neighbour.began), Event::Chore);
        while let Some(event) = cluster.env.queue.pop().filter(|event| !matches!(event, Event::Chore)) {
            let Event::Store(transfer) = event else {
                cluster.dispatch(event);
                continue;
            };

            if let Operation::Swap { .. } = transfer.operation {
                neighbour.renewed_at = now;
            } else if let Operation::Put { name, .. } = &transfer.operation
                && name.starts_with(&logs)
            {
                neighbour.strays.push(name.clone());
            }
            cluster.store.respond(&mut cluster.env, &transfer, self.apply_foreign(&transfer.operation));
        }

        if now.since(neighbour.renewed_at) > SILENCE_MAX {
            self.oracle.tiers.protection = None;
        }
    }

    fn remove_neighbour(&mut self, neighbour: &Neighbour) -> Result<Stage, RestoreError> {
        let now = self.now;
        let own = self.generation();
        self.oracle.tiers.protection = None;
        if neighbour.renewed_at > neighbour.began {
            self.outcome.branch("tier: second cluster had a lease");
        }

        // Those of a later version are garbage only once the first cluster has uploaded as many.
        let bucket = &mut self.oracle.tiers.bucket;
        for stray in neighbour.strays.chunks(1) {
            bucket.delete(stray, now);
        }
        Generations::promote(
            &mut CommandStore(WallMs(0), |operation: &Operation| bucket.apply(operation, now, now)),
            own,
        )?;

        let config = config_of_incarnation(&neighbour.cluster.env.brokers[0]);
        let store = &mut self.command_store();
        for generation in Generations::read(store)?.claimed {
            // The operator passes `--discard-newest` only for the second cluster.
            if let Ok(prune) = Prune::plan(store, &config, generation)
                && (generation > own || prune.has_successor())
            {
                prune.run(store, true, &mut |_| {})?;
            }
        }
        Ok(Stage::Done)
    }

    fn command_store(&mut self) -> CommandStore<impl FnMut(&Operation) -> StoreResult> {
        let wall = self.brokers[0].now(self.now).wall;
        CommandStore(wall, |operation: &Operation| self.apply_foreign(operation))
    }

    fn apply_foreign(&mut self, operation: &Operation) -> StoreResult {
        let now = self.now;
        self.trace.log(now, "store", || format!("applies {} for the chore", describe(operation)));
        self.oracle.judge_foreign_operation(self.generation(), operation);
        self.oracle.tiers.bucket.apply(operation, now, now)
    }

    fn generation(&self) -> u64 {
        self.oracle.newest_image().map_or(0, |image| image.bucket().generation)
    }

    /// The number of the last renewal in the bucket.
    fn stored_sequence(&self) -> Option<u64> {
        let object = self.oracle.tiers.bucket.find(&names::lease(self.generation()))?;
        Some(Lease::from_bytes(object).expect("stored objects are intact").sequence)
    }
}
