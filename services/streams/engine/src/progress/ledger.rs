//! Works out which offsets each lane has written in a transaction, and makes its progress records.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. A *lane* is the
//! sequence of records that one upstream task has written to a partition. A *run* is a range of consecutive offsets of
//! one lane.
//!
//! One producer writes for all tasks of a member, in order within each partition. So the acknowledged offsets of a
//! partition, sorted, belong to its records in the order in which they were sent.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::{OutgoingRecord, TopicPartition};

use super::report::{Entry, LaneId, Run, writer_id};
use super::{ChannelId, Report};
use crate::context::Shared;

/// The lanes of a list of outgoing records: by channel and partition, each lane with its number of consecutive records.
#[derive(Default)]
pub(crate) struct Authors(Vec<Vec<Counts>>);

type Counts = Vec<(LaneId, u32)>;

/// The open transaction's writes to channels.
#[derive(Default)]
pub(crate) struct Ledger {
    authors: Authors,
    acknowledged: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    reports: BTreeMap<ChannelId, Vec<Report>>,
}

impl Authors {
    #[inline]
    pub(super) fn add(&mut self, channel: ChannelId, partition: i32, lane: LaneId) {
        let counts = self.counts_mut(channel, partition as usize);
        match counts.last_mut() {
            Some((last, count)) if *last == lane => *count += 1,
            _ => counts.push((lane, 1)),
        }
    }

    #[inline]
    fn counts_mut(&mut self, channel: ChannelId, partition: usize) -> &mut Counts {
        if self.0.len() <= channel {
            self.0.resize_with(channel + 1, Vec::new);
        }
        let partitions = &mut self.0[channel];
        if partitions.len() <= partition {
            partitions.resize_with(partition + 1, Vec::new);
        }
        &mut partitions[partition]
    }
}

impl Ledger {
    pub fn note_sent(&mut self, authors: Authors) {
        for (channel, partitions) in authors.0.into_iter().enumerate() {
            for (partition, counts) in partitions.into_iter().enumerate() {
                self.authors.counts_mut(channel, partition).extend(counts);
            }
        }
    }

    pub fn note_appended(&mut self, partition: TopicPartition, offsets: Range<Offset>) {
        self.acknowledged.entry(partition).or_default().push(offsets);
    }

    /// The lowest acknowledged offset of the transaction in a partition.
    pub fn first_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        self.acknowledged.get(partition)?.iter().map(|offsets| offsets.start).min()
    }

    pub fn add_reports(&mut self, channel: ChannelId, reports: &[Report]) {
        self.reports.entry(channel).or_default().extend_from_slice(reports);
    }

    /// One record for each partition of each channel with reports. `None` if the offset of some record is unknown.
    pub fn into_records(mut self, shared: Shared<'_>) -> Option<Vec<OutgoingRecord>> {
        let mut records = Vec::new();
        for (id, reports) in &self.reports {
            let channel = &shared.graph.channels[*id];
            for partition in 0..shared.layout.partitions[channel.topic] {
                let counts = self.authors.counts_mut(*id, partition as usize);
                let offsets = self.acknowledged.remove(&shared.layout.partition(channel.topic, partition));
                let mut runs = assign_offsets(counts, offsets.unwrap_or_default())?;

                let with_runs = |report: &Report| (report.clone(), runs.remove(&report.lane).unwrap_or_default());
                let entry = Entry {
                    writer: writer_id(&shared.settings.application),
                    tasks: channel.writing_tasks(shared).cast_unsigned(),
                    topic: shared.layout.ids[channel.topic] as u32,
                    reports: reports.iter().map(with_runs).collect(),
                };
                assert!(runs.is_empty(), "a lane that has written reports in the same transaction");
                records.push(OutgoingRecord {
                    topic: Arc::clone(&shared.layout.names[channel.progress]),
                    partition: Some(PartitionIndex(partition)),
                    value: Some(entry.encode()),
                    ..OutgoingRecord::default()
                });
            }
        }
        Some(records)
    }
}

/// Deals the offsets of one partition out to the lanes. `None` if there are too few.
fn assign_offsets(counts: &[(LaneId, u32)], mut offsets: Vec<Range<Offset>>) -> Option<BTreeMap<LaneId, Vec<Run>>> {
    offsets.sort_by_key(|range| range.start);
    let mut offsets: VecDeque<_> = offsets.into_iter().map(|range| range.start.0..range.end.0).collect();

    let mut runs = BTreeMap::<_, Vec<Run>>::new();
    for &(lane, mut left) in counts {
        let own = runs.entry(lane).or_default();
        while left > 0 {
            let range = offsets.front_mut()?;
            let count = i64::from(left).min(range.end - range.start) as u32;
            match own.last_mut() {
                Some(last) if last.end() == range.start => last.count += count,
                _ => own.push(Run { start: range.start, count }),
            }
            range.start += i64::from(count);
            left -= count;
            offsets.pop_front_if(|range| range.is_empty());
        }
    }
    Some(runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: LaneId = LaneId { task: 0, is_overtaken: false };
    const B: LaneId = LaneId { task: 1, is_overtaken: false };

    #[test]
    fn a_run_is_split_where_another_producer_has_written() {
        let offsets = vec![Offset(20)..Offset(24), Offset(10)..Offset(13)];
        let runs = assign_offsets(&[(A, 2), (B, 3), (A, 1), (A, 1)], offsets).unwrap();
        assert_eq!(runs[&A], [Run { start: 10, count: 2 }, Run { start: 22, count: 2 }]);
        assert_eq!(runs[&B], [Run { start: 12, count: 1 }, Run { start: 20, count: 2 }]);
    }

    #[test]
    fn nothing_is_reported_if_an_offset_is_unknown() {
        assert_eq!(assign_offsets(&[(A, 2), (B, 1)], vec![Offset(0)..Offset(2)]), None);
    }
}
