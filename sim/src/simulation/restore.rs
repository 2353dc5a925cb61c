//! Restores a second cluster from the bucket as it was at one moment, and runs it once the first has stopped.
//!
//! Properties:
//! * **Restores**: the restore of a bucket that has a point succeeds, and its check notices a missing object.

use std::io;

use highwater_core::Disk;
use highwater_core::disk::{LogPath, OpenMode};
use highwater_core::remote::point::RestorePoint;
use highwater_core::remote::store::Operation;
use highwater_core::restore::{Founder, RestoreError, RestoreOptions, Selection, check_complete, find_point, restore};
use highwater_core::time::WallMs;

use super::store::{CommandStore, Store};
use super::{Environment, Simulation};
use crate::boot::config_of_incarnation;
use crate::clock::SimTime;
use crate::disk::SimDisk;
use crate::oracle::{Oracle, Violation};
use crate::rng::{Concern, Stream};

/// Runs a cluster that is restored from the store's copy of the bucket. Its violation and its trace become this run's.
pub(super) fn maybe_run_restored(env: &mut Environment, store: &mut Store, events_max: u64) {
    let Some((at, bucket)) = store.copy.take().filter(|_| env.oracle.violation().is_none()) else { return };
    env.trace.log(env.queue.now(), "operator", || format!("restores the bucket of {at}; time begins again"));
    let rng = &mut Stream::new(env.seed, Concern::Tiers, 5);
    let seed = rng.bits();
    let mut options = env.options.of_restored_cluster(at);
    if rng.chance(500) && !env.options.faults.is_empty() {
        options.add_faults_after_restore(rng);
    }
    let mut restored = Simulation::new(seed, options, env.trace.text_log());
    restored.env.oracle.tiers.bucket = bucket;

    // A second cluster may have been production at that moment.
    let has_chore = env.options.tiers.as_ref().is_some_and(|tiers| tiers.chore.is_some());
    let generation = env.oracle.newest_point().map(|point| point.generation).filter(|_| has_chore);
    let selection = Selection { generation, number: None };
    if let Err(error) = restore_first_node(&mut restored.env, &mut env.oracle, selection, rng) {
        return env.oracle.violate(Violation { property: "Restores", witness: format!("the bucket of {at}: {error}") });
    }

    if restored.env.options.faults.is_empty() {
        restored.clients.maybe_audit_restore(&mut restored.env);
    }
    let outcome = restored.run(events_max);
    env.trace.append(outcome.events, outcome.trace_hash);
    env.outcome.branch("tier: cluster restored");
    if let Some(Violation { property, witness }) = outcome.violation {
        env.oracle
            .violate(Violation { property, witness: format!("after the restore of the bucket of {at}, {witness}") });
    }
}

/// The first node as a restore creates it. All nodes get the newest master key.
pub(super) fn founder(env: &mut Environment, options: RestoreOptions) -> Founder {
    for broker in &mut env.brokers {
        broker.has_new_master_key = env.options.is_encrypted;
    }
    let first = &mut env.brokers[0];
    Founder { config: config_of_incarnation(first), seed: first.seeds.seed(), now: first.now(SimTime(0)), options }
}

/// Removes a needed object from a copy of the bucket.
fn judge_lost_object(env: &mut Environment, point: &RestorePoint, rng: &mut Stream) {
    let mut bucket = env.oracle.tiers.bucket.clone();
    let lost = rng.pick(&env.oracle.objects_with_records(point)).clone();
    bucket.delete(std::slice::from_ref(&lost), SimTime(0));

    let mut store = CommandStore(WallMs(0), |operation: &Operation| bucket.apply(operation, SimTime(0), SimTime(0)));
    let is_noticed = check_complete(&mut store, point).is_err();
    env.oracle.require(is_noticed, "Restores", || format!("{point:?} counts as complete without {lost}"));
}

fn restore_first_node(
    env: &mut Environment,
    original: &mut Oracle,
    selection: Selection,
    rng: &mut Stream,
) -> Result<(), RestoreError> {
    let now = SimTime(0);
    let founder = founder(env, RestoreOptions::default());
    let mut store =
        CommandStore(founder.now.wall, |operation: &Operation| env.oracle.tiers.bucket.apply(operation, now, now));
    let point = find_point(&mut store, &founder.config.encryption.master_keys, selection)?;
    env.oracle.inherit(original, &point);
    judge_lost_object(env, &point, rng);

    let first = &mut env.brokers[0];
    let mut store = CommandStore(founder.now.wall, |operation: &Operation| {
        env.oracle.judge_store_operation(operation);
        env.oracle.tiers.bucket.apply(operation, now, now)
    });
    if restore(&mut first.disk, &mut store, &point, &founder, &mut ())?.aborted_transactions > 0 {
        original.count("tier: transaction aborted by a restore");
    }
    Ok(sync_all(&mut first.disk, &LogPath::root())?)
}

/// Makes a directory durable, with everything below it.
pub(super) fn sync_all(disk: &mut SimDisk, directory: &LogPath) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in disk.list(directory)? {
        let path = directory.join(&entry.name);
        if entry.is_dir {
            sync_all(disk, &path)?;
        } else {
            let file = disk.open(&path, OpenMode::Existing)?;
            files.push(disk.pin(file));
            disk.close(file);
        }
    }
    disk.complete(&disk.submit(&files, std::slice::from_ref(directory)))
}
