//! What a broker's start may depend on.
//!
//! Properties:
//! * **Starts**: neither the descriptor limit, nor a full disk while the reserve is complete, excuses a failed start.
//! * **ReplayHasSpace**: a WAL replay writes no more than its ballast frees. A full disk does not show this, because
//!   the WALs of a run are so small that the reserve would cover them.
//! * **ReserveLasts**: a shard that has nothing to delete does not use up its reserve on a full disk.

use std::io;

use highwater_core::disk::{DirEntry, LogPath, OpenMode};
use highwater_core::limits::RESERVE_FILE_BYTES;
use highwater_core::outbox::Halt;
use highwater_core::{Disk, wal};

use super::Environment;
use crate::disk::{INJECTED, OUT_OF_DESCRIPTORS, SimDisk};

/// Whether a broker has only the old master key and was unregistered while running, so that the rotation did not
/// wait for it.
pub(super) fn may_lack_master_key(env: &Environment, index: usize) -> bool {
    !env.brokers[index].has_new_master_key && env.oracle.may_be_forgotten(index)
}

/// Measures what a broker that is about to start has reserved.
pub(super) fn note_reserved(env: &mut Environment, index: usize) {
    let broker = &mut env.brokers[index];
    let (files, ballast_bytes) = broker.disk.undisturbed(measure_reserve);
    let files_per_shard = broker.config.space.reserve_bytes as usize / RESERVE_FILE_BYTES;
    broker.reserved.is_complete = files.len() == files_per_shard * (1 + usize::from(broker.shards));
    broker.reserved.ballast_bytes = broker.reserved.ballast_bytes.max(ballast_bytes);

    if env.options.space.is_some_and(|space| space.deletes_nothing) && broker.disk_faults.room.is_some() {
        env.oracle.require(files.iter().any(|file| file.name.starts_with("1.")), "ReserveLasts", || {
            format!("shard 1 of broker {} has used up its reserve, and could no longer delete a topic", index + 1)
        });
    }
}

/// A broker has started, so its WAL is replayed.
pub(super) fn note_ready(env: &mut Environment, index: usize) {
    let broker = &mut env.brokers[index];
    (broker.reserved.ballast_bytes, broker.intact_disk) = (0, None);
}

/// Checks a replay that restores this many bytes.
pub(super) fn judge_replay(env: &mut Environment, index: usize, bytes: u64) {
    env.outcome.branch("records restored from the WAL");
    let ballast_bytes = env.brokers[index].reserved.ballast_bytes;
    env.oracle.require(bytes <= ballast_bytes, "ReplayHasSpace", || {
        format!("broker {} restores {bytes} bytes, but has reserved {ballast_bytes} for that", index + 1)
    });
}

/// Whether a halt was caused by an injected disk error that the broker need not survive.
pub(super) fn is_of_the_disk(env: &Environment, index: usize, halt: &Halt) -> bool {
    let (broker, reason) = (&env.brokers[index], halt.to_string());
    if reason.contains(OUT_OF_DESCRIPTORS) {
        return broker.process.as_ref().is_some_and(|process| process.ready > 0);
    }
    if reason.contains(&io::Error::from(io::ErrorKind::StorageFull).to_string()) {
        let is_only_full = broker.disk_faults.room.is_some() && broker.disk_faults.full_per_mille == 0;
        let has_reserve = is_only_full && broker.reserved.is_complete;
        return !broker.is_ready() && !has_reserve;
    }
    reason.contains(INJECTED)
}

/// The reserve files, and the bytes of ballast.
fn measure_reserve(disk: &SimDisk) -> (Vec<DirEntry>, u64) {
    let (mut disk, directory) = (disk.clone(), LogPath::root().join("reserve"));
    let entries = disk.list(&directory).unwrap_or_default().into_iter();
    let (ballast, files): (Vec<_>, Vec<_>) = entries.partition(|entry| entry.name.starts_with(wal::DIRECTORY));
    let len = |name: &str| {
        let file = disk.open(&directory.join(name), OpenMode::Existing).expect("it was just listed");
        let len = disk.len(file).expect("the disk is undisturbed");
        disk.close(file);
        len
    };
    (files, ballast.iter().map(|entry| entry.name.as_str()).map(len).sum())
}
