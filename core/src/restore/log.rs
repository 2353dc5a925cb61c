//! Writes the tail of a partition as a local log, and aborts the transactions that are open at its end.

use bytes::Bytes;
use highwater_storage::directory;
use highwater_wire::records::{Batches, ControlType, Marker};
use rand_chacha::ChaCha12Rng;

use super::download::Downloads;
use super::groups::GroupReset;
use super::{Plan, Progress, RestoreError, WrittenLog, bucket};
use crate::controller::draw_id;
use crate::disk::Disk;
use crate::encryption::{Decryptor, Encryptor};
use crate::ids::{Offset, PartitionId};
use crate::log::{History, Log};
use crate::metadata::{Image, OFFSETS_TOPIC, Topic};
use crate::planted::{self, Bug};
use crate::remote::manifest::Entry;
use crate::remote::names;
use crate::remote::point::LogCopy;
use crate::time::Now;

/// Writes the restored partitions' local logs, and aborts the transactions that are open at their ends.
pub(super) struct LogWriter<'a> {
    /// The metadata of the new cluster.
    image: &'a Image,
    groups: GroupReset<'a>,
    now: Now,
    random: &'a mut ChaCha12Rng,
}

impl<'a> LogWriter<'a> {
    pub(super) fn new(image: &'a Image, plan: &'a Plan, now: Now, random: &'a mut ChaCha12Rng) -> Self {
        Self { image, groups: GroupReset::new(plan, now.wall), now, random }
    }

    /// Creates a log from the next pieces.
    pub(super) fn write(
        &mut self,
        disk: &mut dyn Disk,
        downloads: &mut Downloads<'_, '_>,
        copy: &LogCopy,
        progress: &mut dyn Progress,
    ) -> Result<WrittenLog, RestoreError> {
        let id = copy.partition();
        let start = Offset(copy.start);
        let mut created = None;
        for piece in &copy.pieces {
            let append_times = vec![(Offset(piece.span.end), piece.span.newest_ms)];
            let history = History { append_times, ..History::default() };
            for (base, batch) in self.batches_in(downloads.take()?, copy, piece)? {
                let log = match &mut created {
                    Some(log) => log,
                    // The start may lie inside the first batch.
                    None => created.insert(self.create(disk, id, start.min(base))?),
                };
                log.append_replicated(disk, &batch, &history).map_err(RestoreError::disk)?;
            }
            progress.note_bytes(piece.span.bytes);
        }

        let mut log = created.map_or_else(|| self.create(disk, id, start), Ok)?;
        log.delete_records_before(disk, start).map_err(RestoreError::disk)?;
        let aborted_producers = self.append_corrections(disk, id, &mut log)?;
        Ok(WrittenLog { end: self.close(disk, log)?, aborted_producers })
    }

    /// The decrypted batches of a piece that reach beyond the tail's start, with their base offsets.
    fn batches_in(
        &mut self,
        object: Bytes,
        copy: &LogCopy,
        piece: &Entry,
    ) -> Result<Vec<(Offset, Bytes)>, RestoreError> {
        let id = copy.partition();
        let topic = self.topic(id);
        let name = names::piece(id, piece);
        let mut decryptor = topic.keys.as_ref().map(|keys| Decryptor::new(keys.of_partition(id.index)));

        let mut batches = Vec::new();
        for stored in Batches(bucket::batches_of(&name, piece, &copy.piece_key, object)?) {
            let (mut header, mut batch) = stored.map_err(|error| RestoreError::damaged(&name, error))?;
            if header.next_offset() <= copy.start {
                continue;
            }
            if let Some(decryptor) = &mut decryptor {
                (header, batch) = decryptor.decrypt(&batch).map_err(|error| RestoreError::damaged(&name, error))?;
            }
            if *topic.name == *OFFSETS_TOPIC {
                self.groups.note(&header, &batch);
            }
            batches.push((Offset(header.base_offset), batch));
        }
        Ok(batches)
    }

    fn create(&mut self, disk: &mut dyn Disk, id: PartitionId, base: Offset) -> Result<Log, RestoreError> {
        let topic = self.topic(id);
        let config = topic.config.log(self.image.producer_id_expiration_ms());
        let mut log = Log::create_at(disk, directory::path_of(&topic.name, id), config, base)?;
        if let Some(keys) = &topic.keys {
            log.encrypt_with(Encryptor::new(keys.of_partition(id.index), draw_id(self.random)));
        }
        Ok(log)
    }

    /// Appends abort markers and group records, in the new epoch: the lost cluster had other records at these offsets.
    /// Returns the producers whose transactions it has aborted.
    fn append_corrections(
        &mut self,
        disk: &mut dyn Disk,
        id: PartitionId,
        log: &mut Log,
    ) -> Result<Vec<i64>, RestoreError> {
        let mut aborted = Vec::new();
        let mut batches = Vec::new();
        for producer in log.describe_producers() {
            if producer.current_txn_start_offset < 0 || planted::is(Bug::RestoreOpenNotAborted) {
                continue;
            }
            let marker = Marker { control: ControlType::Abort, coordinator_epoch: producer.coordinator_epoch.max(0) };
            let epoch = i16::try_from(producer.producer_epoch).expect("a log's producer epochs have 16 bits");
            batches.push(marker.to_batch(producer.producer_id, epoch, self.now.wall.0));
            aborted.push(producer.producer_id);
        }
        batches.extend(self.groups.take_batches());

        let epoch = self.image.partition(id).expect("a point's metadata has its logs").leader_epoch;
        for batch in batches {
            log.append_internal(disk, epoch, &batch, self.now).map_err(RestoreError::disk)?;
        }
        Ok(aborted)
    }

    /// Leaves a checkpoint, so that the first start does not read the log again. No node starts before all is synced.
    fn close(&self, disk: &mut dyn Disk, mut log: Log) -> Result<Offset, RestoreError> {
        if let Some(dirty) = log.dirty(disk) {
            log.mark_synced(dirty.upto);
        }
        log.checkpoint(disk, self.now)?;
        let end = log.end_offset();
        log.close(disk);
        Ok(end)
    }

    fn topic(&self, id: PartitionId) -> &'a Topic {
        self.image.topic_by_id(id.topic).expect("a point's metadata has its logs")
    }
}
