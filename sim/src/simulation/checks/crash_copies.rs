//! Crashes and recovers copies of the logs, while their broker keeps running.
//!
//! A real crash costs a restart and an election, so a run has only a few, and other replicas hide most of what it
//! loses. A copy of one directory is cheap enough to be crashed during hundreds of syncs.
//!
//! Property:
//! * **RecoversAnyTime**: after a kill or a power loss, a log opens without its WAL and its recovery point. It has every
//!   batch that it had reported as flushed, and no batch from the old contents of a recycled file. After a kill it has
//!   all its batches, unless it had reported that they depend on a sync.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_core::disk::{LogPath, read_file};
use highwater_core::ids::{Offset, ShardId};
use highwater_core::log::Log;
use highwater_core::{Disk, Now};

use crate::broker::Broker;
use crate::clock::SimTime;
use crate::disk::SimDisk;
use crate::faults::Death;
use crate::options::{Options, Stress};
use crate::oracle::Oracle;
use crate::report::Outcome;
use crate::rng::{Concern, Stream};

/// How often a log with unsynced changes is copied during a sync.
const PER_MILLE: u32 = 150;

/// After a rare step of one of its logs, a shard's logs are copied during each of this many syncs.
pub const SYNCS_AFTER_RARE_STEP: u32 = 3;

/// The crashes of such a sync. A power loss has many more outcomes than a kill.
const DEATHS: [Death; 3] = [Death::Kill, Death::PowerLoss, Death::PowerLoss];

/// The bytes of a batch's base offset and length.
const BATCH_PREFIX_LEN: usize = 12;

/// Chooses the syncs during which copies of logs are crashed, and judges their recovery.
pub struct CrashCopies {
    is_enabled: bool,
    rng: Stream,
}

impl CrashCopies {
    pub fn new(seed: u64, options: &Options) -> Self {
        let is_enabled = matches!(options.stress, Stress::Recycling | Stress::Truncations);
        Self { is_enabled, rng: Stream::new(seed, Concern::Stress, 3) }
    }

    /// Checks the logs of a shard whose sync is about to end, which is when most is unsynced.
    pub fn judge(
        &mut self,
        now: SimTime,
        index: usize,
        shard: ShardId,
        broker: &mut Broker,
        oracle: &mut Oracle,
        outcome: &mut Outcome,
    ) {
        if !self.is_enabled {
            return;
        }
        let now = broker.now(now);
        let Some(process) = &mut broker.process else { return };
        let hosted = process.shard(shard);
        let deaths = match hosted.syncs_to_crash.checked_sub(1) {
            Some(left) => {
                hosted.syncs_to_crash = left;
                &DEATHS[..]
            }
            None if self.rng.chance(PER_MILLE) => std::slice::from_ref(self.rng.pick(&DEATHS)),
            None => return,
        };
        // A halted shard may have stopped halfway through a change.
        let is_halted = hosted.held.as_ref().is_some_and(|(_, outbox)| outbox.halt.is_some());
        let Some(partitions) = hosted.machine.partitions().filter(|_| !is_halted) else { return };

        let is_at_risk = |log: &&Log| !log.config().compact && broker.disk.has_unsynced(log.dir());
        for log in partitions.copies().map(|view| view.log).filter(is_at_risk) {
            for death in deaths {
                outcome.branch("copy of a log crashed");
                let rng = Stream::new(self.rng.bits(), Concern::Disk, 0);
                if let Err(what) = crash_and_recover(log, broker.disk.fork(log.dir(), rng), *death, now) {
                    let witness = || format!("broker {}, {} after a {death:?} now: {what}", index + 1, log.dir());
                    oracle.require(false, "RecoversAnyTime", witness);
                }
            }
        }
    }
}

/// Crashes `copy`, whose root is the directory of `log`, and checks what recovery finds.
fn crash_and_recover(log: &Log, mut copy: SimDisk, death: Death, now: Now) -> Result<(), String> {
    let written = stored_batches(&mut copy);
    let promised = if death == Death::Kill {
        copy.kill();
        if log.depends_on_sync() { log.flushed_offset() } else { log.end_offset() }
    } else {
        copy.lose_power();
        log.flushed_offset()
    };

    let files: Vec<_> = copy.list(&LogPath::root()).into_iter().flatten().map(|entry| entry.name).collect();
    let opened = Log::open(&mut copy, LogPath::root(), log.config().clone(), Offset(0), now);
    let (recovered, recovery) = opened.map_err(|error| error.to_string())?;
    let end = recovered.end_offset();
    let mut found = stored_batches(&mut copy);
    found.retain(|base, _| (recovered.start_offset()..end).contains(base));

    for (base, batch) in written.range(log.start_offset().min(promised)..promised) {
        if found.get(base) != Some(batch) {
            let safe = log.start_offset()..promised;
            let kept = recovered.start_offset()..end;
            return Err(format!(
                "the batch at {base} is lost: {safe:?} was safe, and {kept:?} was recovered from {files:?}: {recovery:?}"
            ));
        }
    }
    // A retried batch may equal a forged one, if the log has forgotten its producer.
    match found.iter().find(|(base, batch)| copy.is_forged(batch) && written.get(base) != Some(batch)) {
        Some((base, _)) => Err(format!("the batch at {base} is from the old contents of a recycled file")),
        None => Ok(()),
    }
}

/// The batches in the segment files of the root directory, by base offset. No code of the log is involved.
fn stored_batches(disk: &mut SimDisk) -> BTreeMap<Offset, Bytes> {
    const NO_FAULTS: &str = "a copy has no faults";
    let mut batches = BTreeMap::new();
    for entry in disk.list(&LogPath::root()).expect(NO_FAULTS).iter().filter(|entry| entry.name.ends_with(".log")) {
        let file = read_file(disk, &LogPath::root().join(&entry.name), u64::MAX).expect(NO_FAULTS);
        let mut rest = Bytes::from(file.unwrap_or_default());
        batches.extend(std::iter::from_fn(|| take_batch(&mut rest)));
    }
    batches
}

fn take_batch(bytes: &mut Bytes) -> Option<(Offset, Bytes)> {
    let (base, rest) = bytes.split_first_chunk()?;
    let base = Offset(i64::from_be_bytes(*base));
    let len = BATCH_PREFIX_LEN + u32::from_be_bytes(*rest.first_chunk()?) as usize;
    (BATCH_PREFIX_LEN < len && len <= bytes.len()).then(|| (base, bytes.split_to(len)))
}
