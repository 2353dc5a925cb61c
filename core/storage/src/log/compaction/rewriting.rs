//! The second pass of a compaction, which rewrites each *group* of adjacent segments into one output segment.
//!
//! A group's output is created, filled from its sources step by step, synced and swapped in. Only then does the next
//! group begin.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_wire::records::BatchHeader;

use super::compactor::{Action, LogView};
use super::job::{Rules, Task};
use super::offset_map::OffsetMap;
use super::reader::Reader;
use super::{Compacted, CompactionLimits, plan};
use crate::disk::Disk;
use crate::log::direct::WritePath;
use crate::log::names::Generation;
use crate::log::segment::Segment;

/// The progress of a compaction's second pass.
#[derive(Debug)]
pub(super) struct Rewriting {
    /// Decides which records are kept. It is `None` while a step has it.
    filter: Option<(OffsetMap, Box<Rules>)>,
    /// The base offsets of each remaining group's segments. The first group is the current one.
    groups: VecDeque<Vec<Offset>>,
    /// The segments of the current group that the reader has not reached.
    unread_sources: VecDeque<Offset>,
    output: Option<Segment>,
    /// Once the output is complete: the change whose sync makes it durable.
    output_change: Option<u64>,
    report: Compacted,
}

impl Rewriting {
    /// Plans the rewrite of the segments that `map` reaches into, as far as they end at or below `until`.
    pub fn new(log: &LogView<'_>, map: OffsetMap, until: Offset, limits: CompactionLimits, now: Now) -> Self {
        let retention_ms = log.config.delete_retention_ms.saturating_add(limits.clock_behind_ms);
        let rules = Box::new(Rules {
            start: log.start,
            now: now.wall.0,
            delete_horizon: now.wall.0.saturating_add(retention_ms),
            tombstones_until: limits.tombstones_until,
            dropped_tombstones: Offset(0),
            last_offset: Offset(-1),
            producers: Arc::new(log.producers.last_batches()),
            epoch: -1,
            epoch_start: Offset(-1),
            transactions: BTreeSet::new(),
            has_changed: false,
        });

        let cleaned_offset = map.end();
        Self {
            filter: Some((map, rules)),
            groups: plan::groups(log.segments, cleaned_offset, until, u64::from(log.config.segment_bytes)),
            unread_sources: VecDeque::new(),
            output: None,
            output_change: None,
            report: Compacted { cleaned_offset, ..Compacted::default() },
        }
    }

    /// Advances the pass until the log has to act.
    pub fn advance(&mut self, disk: &mut dyn Disk, log: &mut LogView<'_>, reader: &mut Reader) -> io::Result<Action> {
        if self.groups.is_empty() {
            return Ok(Action::Finish(self.report));
        }
        if let Some(change) = self.output_change {
            let is_durable = log.durability.is_change_synced(change);
            return Ok(if is_durable { self.finish_group(log) } else { Action::AwaitSync });
        }
        if self.output.is_none() {
            self.create_output(disk, log)?;
        }

        loop {
            if let Some(slice) = reader.unread(disk, log) {
                let (map, mut rules) = self.filter.take().expect("one step runs at a time");
                rules.last_offset = Offset(self.group_end(log).0 - 1);
                return Ok(Action::Run(reader.step(slice, log, Task::Rewrite(map, rules))));
            }
            let Some(base) = self.unread_sources.pop_front() else { break };
            reader.seek_to_segment(base);
        }

        // The sync that allows the swap must also cover the record of the dropped tombstones.
        let (_, rules) = self.filter.as_ref().expect("no step is running");
        if rules.dropped_tombstones > log.tombstones_from {
            return Ok(Action::RaiseTombstonesFrom(rules.dropped_tombstones));
        }

        reader.stop();
        self.complete_output(disk, log)
    }

    /// Takes back the map and the rules from a step that has run.
    pub fn return_filter(&mut self, map: OffsetMap, rules: Box<Rules>) {
        self.filter = Some((map, rules));
    }

    /// Appends the batches that a step has kept to the output.
    pub fn append(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut LogView<'_>,
        headers: &[BatchHeader],
        bytes: &[u8],
    ) -> io::Result<()> {
        let output = self.output.as_mut().expect("the current group has an output");
        let size = output.size + bytes.len() as u64 + headers.len() as u64 * log.batch_overhead;
        if u32::try_from(size).is_err() {
            let message = "a compacted segment would be larger than its index can address";
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }

        let interval = log.config.index_interval_bytes;
        match log.encryptor.as_mut().filter(|_| !planted::is(Bug::CompactionUnsealed)) {
            None => output.append(disk, WritePath::PageCache, &[bytes], headers, interval)?,
            Some(encryptor) => {
                let batches = with_records(headers, bytes);
                output.append_encrypted(disk, WritePath::PageCache, encryptor, batches, interval)?;
            }
        }
        log.durability.touch(output.file);
        Ok(())
    }

    /// The output that has not been swapped in.
    pub fn into_output(self) -> Option<Segment> {
        self.output
    }

    fn create_output(&mut self, disk: &mut dyn Disk, log: &mut LogView<'_>) -> io::Result<()> {
        // The output has the base offset of its first source, so only the generation gives it another file name.
        let group = &self.groups[0];
        let newest = group.iter().map(|base| log.segments[*base].generation.0).max().expect("a group is not empty");
        let output = Segment::create_rewritten(disk, log.dir, group[0], Generation(newest + 1))?;
        log.durability.touch(output.file);
        log.durability.touch_directory();

        self.unread_sources = group.iter().copied().collect();
        self.output = Some(output);
        Ok(())
    }

    /// Closes the output of a group that was read to its end, or discards it if it would change nothing.
    fn complete_output(&mut self, disk: &mut dyn Disk, log: &mut LogView<'_>) -> io::Result<Action> {
        let group_end = self.group_end(log);
        let output = self.output.as_mut().expect("the current group has an output");
        assert_eq!(output.next, group_end, "a rewritten segment reaches as far as those that it is made of");

        let (_, rules) = self.filter.as_mut().expect("no step is running");
        let has_changed = std::mem::take(&mut rules.has_changed);
        let group = &self.groups[0];
        let has_same_size = output.size == log.segments[group[0]].size;
        if group.len() == 1 && (!has_changed || has_same_size && planted::is(Bug::EqualSizeUnchanged)) {
            self.groups.pop_front();
            let output = self.output.take().expect("the current group has an output");
            return Ok(Action::Discard(output));
        }

        output.close_index(disk, log.dir)?;
        for file in output.files() {
            log.durability.touch(file);
        }
        self.output_change = Some(log.durability.touch_directory());
        Ok(Action::AwaitSync)
    }

    /// Hands the current group's durable output to the log.
    fn finish_group(&mut self, log: &LogView<'_>) -> Action {
        let mut output = self.output.take().expect("the current group has an output");
        let sources = self.groups.pop_front().expect("an output belongs to a group");
        self.output_change = None;

        self.report.segments_before += sources.len() as u64;
        self.report.segments_after += 1;
        self.report.bytes_before += sources.iter().map(|base| log.segments[*base].size).sum::<u64>();
        self.report.bytes_after += output.size;

        // The output is as old as its youngest source.
        let append_times: Option<Vec<i64>> = sources.iter().map(|base| log.segments[*base].appended_ms).collect();
        output.appended_ms = append_times.and_then(|times| times.into_iter().max());

        let cleaned_offset = output.next.min(self.report.cleaned_offset);
        Action::Swap { sources, output, cleaned_offset }
    }

    /// The offset after the current group's last batch.
    fn group_end(&self, log: &LogView<'_>) -> Offset {
        let last = self.groups[0].last().expect("a group is not empty");
        log.segments[*last].next
    }
}

/// The header and the records of each batch in `bytes`.
fn with_records<'a>(
    headers: &'a [BatchHeader],
    mut bytes: &'a [u8],
) -> impl Iterator<Item = (&'a BatchHeader, &'a [u8])> {
    headers.iter().map(move |header| {
        let batch = bytes.split_off(..header.size_in_bytes()).expect("each header has its batch");
        (header, &batch[BatchHeader::LEN..])
    })
}
