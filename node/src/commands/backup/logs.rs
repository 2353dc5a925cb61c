//! Copies all logs of a node in rounds, until one round can be [cut](highwater_core::log::cut).
//!
//! The first round copies the bulk. Each later one picks an instant and copies what was appended meanwhile, so the ends
//! after one round are the floors of the next.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_cli::progress::Progress;
use highwater_client::Clock;
use highwater_core::config::SCHEMAS_TOPIC;
use highwater_core::disk::LogPath;
use highwater_core::ids::{Offset, PartitionId, ShardId};
use highwater_core::limits::CLOCK_STEP_MAX;
use highwater_core::log::RecoveryPoints;
use highwater_core::log::copy::{Advanced, CopyError, LogCopy, Transfer};
use highwater_core::log::cut::{Ambiguous, Window, Writer};
use highwater_core::metadata::{TRANSACTIONS_TOPIC, Topic};
use highwater_core::partition::directory;
use highwater_core::time::WallMs;
use highwater_core::{Disk, Now};
use highwater_security::encryption::MasterKeys;
use highwater_wire::records::BatchHeader;
use rustix::process::{Resource, getrlimit};

use super::Failure;
use super::manifest::Summary;
use super::metadata::Metadata;
use super::transactions::TransactionLog;
use crate::commands::data_keys::DataKeys;

/// The rounds after which a backup gives up.
const ROUNDS_MAX: usize = 100;

/// The file descriptors that are not used to hold segments.
const DESCRIPTORS_RESERVED: u64 = 64;

/// The resolution of timestamps.
const TICK: Duration = Duration::from_millis(1);

/// The copies of a node's logs.
pub struct Logs<'a> {
    source: &'a mut dyn Disk,
    target: &'a mut dyn Disk,
    metadata: Metadata,
    masters: Option<MasterKeys>,
    partitions: BTreeMap<PartitionId, Partition>,
    clock: Clock,
    progress: Progress,
    bytes_copied: u64,
}

struct Partition {
    topic: Arc<str>,
    copy: LogCopy,
    /// The batches of the last round, unless the copy has restarted in it.
    window: Option<Window>,
}

struct Cut {
    ends: Vec<(PartitionId, Offset)>,
    transactions: Vec<TransactionLog>,
}

/// Why a round cannot be cut.
#[derive(Debug, thiserror::Error)]
enum Inconclusive {
    #[error("retention or compaction changes {0} faster than it is copied; use a faster target")]
    Restarted(LogPath),
    #[error("{SCHEMAS_TOPIC} was created meanwhile; run the command again")]
    SchemasCreated,
    #[error("transactions follow one another within a millisecond; run the command again under less load")]
    Ambiguous,
    #[error(
        "the node's timestamps do not match this machine's clock; run the command on the node's machine, and restart \
         the node if the clock has jumped"
    )]
    Clock,
}

impl<'a> Logs<'a> {
    pub fn new(
        source: &'a mut dyn Disk,
        target: &'a mut dyn Disk,
        metadata: Metadata,
        masters: Option<MasterKeys>,
    ) -> Self {
        Self {
            source,
            target,
            metadata,
            masters,
            partitions: BTreeMap::new(),
            clock: Clock::start(),
            progress: Progress::alone(),
            bytes_copied: 0,
        }
    }

    /// Writes the partitions, their recovery points and the metadata log.
    pub fn copy(mut self) -> Result<Summary, Failure> {
        // A missing key is reported before the long round.
        self.transaction_keys()?;
        self.target.create_dir(&LogPath::root().join(directory::PARTITIONS))?;

        let mut previous = self.run_round()?;
        let mut rounds = 1;
        loop {
            let instant = self.run_round()?;
            rounds += 1;
            match self.choose_cut(previous, instant)? {
                Ok(cut) => return self.finish(cut, instant),
                Err(_) if rounds < ROUNDS_MAX => previous = instant,
                Err(reason) => return Err(Failure::failed(format!("found no consistent state: {reason}"))),
            }
        }
    }

    /// Advances every copy, and then the metadata. Returns the round's instant.
    fn run_round(&mut self) -> Result<Now, Failure> {
        let instant = self.clock.now();
        thread::sleep(TICK);
        self.refresh_metadata()?;
        let recovery_points = RecoveryPoints::read(self.source)?;

        // Compacted topics often hold positions in other topics, as Connect's offsets do, so they are read earlier.
        let image = Arc::clone(&self.metadata.image);
        let mut partitions: Vec<_> = image.partitions().collect();
        partitions.sort_by_key(|(topic, ..)| (&*topic.name == SCHEMAS_TOPIC, !topic.config.cleanup_policy.compact));

        let mut holdable = held_segments_max();
        for (topic, index, _) in partitions {
            let id = PartitionId { topic: topic.id, index };
            if !self.exists(id) {
                continue;
            }
            let recovery_point = recovery_points.get(&id).copied().unwrap_or_default();
            if let Err(error) = self.advance(id, topic, instant.wall, recovery_point) {
                // A topic's deletion is in the metadata before its files go.
                self.refresh_metadata()?;
                if self.exists(id) {
                    return Err(error.into());
                }
            } else if topic.config.cleanup_policy.compact && holdable > 0 {
                holdable -= 1;
                self.partitions.get_mut(&id).expect("it has advanced").copy.hold_last_segment(self.source);
            }
        }
        self.refresh_metadata()?;
        Ok(instant)
    }

    fn exists(&self, id: PartitionId) -> bool {
        self.metadata.image.partition(id).is_some()
    }

    /// Reads the metadata again, and discards the copies of deleted topics.
    fn refresh_metadata(&mut self) -> Result<(), Failure> {
        let metadata = Metadata::read(self.source)?;
        // Recovery may have truncated batches that were copied.
        if metadata.incarnation != self.metadata.incarnation {
            return Err(Failure::failed("the node was started during the backup; run the command again"));
        }

        for (_, mut deleted) in self.partitions.extract_if(.., |id, _| metadata.image.partition(*id).is_none()) {
            deleted.copy.release(self.source);
            deleted.copy.discard(self.target)?;
        }
        self.metadata = metadata;
        Ok(())
    }

    fn advance(
        &mut self,
        id: PartitionId,
        topic: &Topic,
        instant: WallMs,
        recovery_point: Offset,
    ) -> Result<(), CopyError> {
        let partition = self.partitions.entry(id).or_insert_with(|| Partition {
            topic: Arc::clone(&topic.name),
            copy: LogCopy::new(directory::path_of(&topic.name, id)),
            window: None,
        });

        let writer = if topic.is_internal() { Writer::Coordinator } else { Writer::Producers };
        let mut window = Window::new(instant, writer, partition.copy.end_offset(), &partition.copy.producers());
        let mut observer = |header: &BatchHeader| {
            window.push(header);
            self.bytes_copied += header.size_in_bytes() as u64;
            self.progress.show(|_| format!("{} MB copied, now in {}", self.bytes_copied / 1_000_000, topic.name));
        };

        let mut transfer = Transfer { source: self.source, target: self.target, observer: &mut observer };
        let advanced = partition.copy.advance(&mut transfer, recovery_point)?;
        partition.window = (advanced == Advanced::Appended).then_some(window);
        Ok(())
    }

    fn choose_cut(&mut self, previous: Now, instant: Now) -> Result<Result<Cut, Inconclusive>, Failure> {
        let windows = match self.take_windows(previous, instant) {
            Ok(windows) => windows,
            Err(reason) => return Ok(Err(reason)),
        };

        let keys = self.transaction_keys()?;
        let mut transactions = Vec::new();
        for (id, partition) in self.partitions.iter().filter(|(_, partition)| &*partition.topic == TRANSACTIONS_TOPIC) {
            let dir = partition.copy.dir();
            let end = windows[id].cut(|_| None).expect("only a listed transaction is ambiguous");
            transactions.push(TransactionLog::read(self.target, dir, end, keys.of_log(dir)?)?);
        }

        let unfinished: BTreeMap<_, _> = transactions.iter().flat_map(TransactionLog::unfinished).collect();
        let mut ends = Vec::new();
        for (id, partition) in &self.partitions {
            let listed = |producer| {
                let (names, transaction) = unfinished.get(&producer)?;
                names.contains((&partition.topic, id.index.0)).then_some(*transaction)
            };
            match windows[id].cut(listed) {
                Ok(end) => ends.push((*id, end)),
                Err(Ambiguous) => return Ok(Err(Inconclusive::Ambiguous)),
            }
        }
        Ok(Ok(Cut { ends, transactions }))
    }

    /// The windows of the round that has just ended, if they meet the requirements of a cut.
    fn take_windows(&mut self, previous: Now, instant: Now) -> Result<BTreeMap<PartitionId, Window>, Inconclusive> {
        let now = self.clock.now();
        let clock_step_ms = (now.wall.0 - previous.wall.0) - millis(now.mono - previous.mono);
        if clock_step_ms.abs() > millis(TICK) {
            return Err(Inconclusive::Clock);
        }

        let schemas = self.metadata.image.partition_named((SCHEMAS_TOPIC, 0));
        if schemas.is_some_and(|(id, _)| !self.partitions.contains_key(&id)) {
            return Err(Inconclusive::SchemasCreated);
        }

        // Coordinators ignore a large forward jump of the clock for a while, and then date their records too early.
        let earliest = previous.wall.max(WallMs(instant.wall.0 - millis(CLOCK_STEP_MAX / 2)));
        let mut windows = BTreeMap::new();
        for (id, partition) in &mut self.partitions {
            let window =
                partition.window.take().ok_or_else(|| Inconclusive::Restarted(partition.copy.dir().clone()))?;
            if !window.is_dated_within(&(earliest..=now.wall)) {
                return Err(Inconclusive::Clock);
            }
            windows.insert(*id, window);
        }
        Ok(windows)
    }

    /// The keys of `__transaction_state`, the only topic whose records a backup reads.
    fn transaction_keys(&mut self) -> Result<DataKeys, CliError> {
        let Some(topic) = self.metadata.image.topic(TRANSACTIONS_TOPIC).filter(|topic| topic.keys.is_some()) else {
            return Ok(DataKeys::default());
        };
        let masters = self.masters.as_ref().ok_or_else(|| {
            CliError::Usage(format!("{TRANSACTIONS_TOPIC} is encrypted; use --keys-file or --keys-command"))
        })?;

        let keys = DataKeys::read(&mut self.metadata.files, masters)?;
        keys.of_log(&directory::path_of(&topic.name, PartitionId { topic: topic.id, ..PartitionId::default() }))?;
        Ok(keys)
    }

    fn finish(mut self, cut: Cut, instant: Now) -> Result<Summary, Failure> {
        for (id, end) in &cut.ends {
            let mut partition = self.partitions.remove(id).expect("the cut is of these partitions");
            partition.copy.release(self.source);
            partition.copy.finish(self.target, *end)?;
        }

        let mut aborted_transactions = 0;
        for log in cut.transactions {
            aborted_transactions += log.abort_open(self.target, instant)?;
        }

        // With these, the restored node reports a defect as corruption, and does not truncate it as a torn write.
        RecoveryPoints::open(self.target, ShardId(1))?.record(self.target, &cut.ends)?;
        self.metadata.write(self.target)?;

        Ok(Summary {
            cluster_id: self.metadata.image.cluster_id().to_owned(),
            node: self.metadata.node.0,
            timestamp: instant.wall.0,
            partitions: self.metadata.image.partition_count(),
            aborted_transactions,
        })
    }
}

/// How many segments a round may keep open. Those of the previous round are closed only as it proceeds.
fn held_segments_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX).saturating_sub(DESCRIPTORS_RESERVED) / 2
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
