//! The records of a progress topic. They are a stored format: a version byte, and an [`Entry`] in postcard's encoding.
//! The `open_end` of each report may follow.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::context::TIME_MAX;

const VERSION: u8 = 0;
/// More tasks than a sub-topology can have. A reader allocates a lane for each.
const TASKS_MAX: u32 = 100_000;

/// What one transaction reports to the readers of one partition.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The [`writer_id`] of the application.
    pub writer: u32,
    /// How many of its tasks write the topic.
    pub tasks: u32,
    /// The low bits of the id of the topic that the offsets belong to.
    pub topic: u32,
    pub reports: Vec<(Report, Vec<Run>)>,
}

/// The progress of one lane.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub lane: LaneId,
    /// The lane's later records have at least this timestamp, unless they are out of order in their source partition.
    pub time: i64,
    /// How far the task has read, if it has processed all that it knows of.
    pub caught_up: Option<Positions>,
    /// Whether `time` is that of a pending result, which a later record in any source partition will release.
    pub is_held: bool,
    /// If readers must not pass `time` even while the task is idle: the time in its sources that releases all results.
    pub held_until: Option<i64>,
    /// If the lane has only final results: no window that ends before this time is still open.
    #[serde(skip)]
    pub open_end: Option<i64>,
}

/// A sequence of records that is in the order of time if its source partitions are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LaneId {
    /// The partition number of the task that writes it.
    pub task: u32,
    /// The unmatched records of a join have a lane of their own, since later matches have overtaken them.
    pub is_overtaken: bool,
}

/// Consecutive offsets of one lane.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Run {
    pub start: i64,
    pub count: u32,
}

/// Offsets in the source partitions, by topic and partition. Without a partition, it is the sum over all of them.
///
/// It is a sorted list, since each lane of each task has one, mostly with a single entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Positions(Vec<((SourceTopic, Option<i32>), i64)>);

/// A topic as `NAME/ID`, since one that is created again may grow to the same offsets. Without an id, it matches any.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SourceTopic(String);

/// The ends of some topics, by name.
#[derive(Default)]
pub(crate) struct LogEnds(pub BTreeMap<String, TopicEnds>);

/// Where the partitions of a topic end.
#[derive(Clone, Debug, Default)]
pub struct TopicEnds {
    pub(crate) id: u128,
    pub(crate) offsets: Vec<Option<i64>>,
}

impl Entry {
    pub fn encode(&self) -> Bytes {
        let open_ends = self.reports.iter().map(|(report, _)| report.open_end).collect();
        encode_with_open_ends(&[VERSION], self, open_ends).into()
    }

    /// Returns `None` for the bytes of another program.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut entry, open_ends) = decode_with_open_ends::<Self>(bytes.strip_prefix(&[VERSION])?)?;
        for ((report, _), open_end) in entry.reports.iter_mut().zip(open_ends) {
            report.open_end = open_end;
        }

        let is_valid = |(report, _): &(Report, _)| report.lane.task < entry.tasks && report.time <= TIME_MAX;
        (entry.tasks <= TASKS_MAX && entry.reports.iter().all(is_valid)).then_some(entry)
    }
}

impl Run {
    pub fn end(self) -> i64 {
        self.start.saturating_add(self.count.into())
    }
}

impl Positions {
    /// Adds a position. If the partition is reached on two paths, the slower one counts.
    pub fn add(&mut self, topic: &SourceTopic, partition: Option<i32>, offset: i64) {
        match self.0.binary_search_by_key(&(topic, partition), |((topic, partition), _)| (topic, *partition)) {
            Ok(place) => self.0[place].1 = offset.min(self.0[place].1),
            Err(place) => self.0.insert(place, ((topic.clone(), partition), offset)),
        }
    }

    /// Adds the positions of all the lanes of a topic. They are summed up by topic, so that a report does not grow with
    /// the partitions upstream.
    pub fn add_lanes(&mut self, lanes: &[&Self]) {
        let mut lowest: Vec<_> = lanes.iter().flat_map(|lane| &lane.0).collect();
        lowest.sort_unstable();
        lowest.dedup_by(|(later, _), (first, _)| later == first);

        // A lane without positions is idle whatever its sources get, so the sums would lack its partitions.
        if lanes.iter().any(|lane| lane.0.is_empty()) {
            lowest.retain(|((_, partition), _)| partition.is_none());
        }
        let mut sums = BTreeMap::<&SourceTopic, i64>::new();
        for ((topic, partition), offset) in lowest {
            if partition.is_some() {
                let sum = sums.entry(topic).or_default();
                *sum = sum.saturating_add(*offset);
            } else {
                self.add(topic, None, *offset);
            }
        }
        for (topic, sum) in sums {
            self.add(topic, None, sum);
        }
    }

    /// Whether they cover all partitions of their topics, as they do behind a repartition.
    pub fn are_sums(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|((_, partition), _)| partition.is_none())
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|((topic, _), _)| topic.name())
    }

    /// Whether all partitions end at these positions. `None` if a broker has not said, is behind, or has
    /// another topic of that name.
    pub fn are_at(&self, ends: &LogEnds) -> Option<bool> {
        for ((topic, partition), offset) in &self.0 {
            if !topic.has_id(ends.0.get(topic.name())?.id) {
                return None;
            }
            match ends.of(topic.name(), *partition)?.cmp(offset) {
                Ordering::Less => return None,
                Ordering::Equal => {}
                Ordering::Greater => return Some(false),
            }
        }
        Some(true)
    }
}

impl SourceTopic {
    pub fn new(name: &str, short_id: u32) -> Self {
        Self(format!("{name}/{short_id}"))
    }

    fn name(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(name, _)| name)
    }

    fn has_id(&self, id: u128) -> bool {
        self.0.split_once('/').is_none_or(|(_, short_id)| short_id.parse() == Ok(id as u32))
    }
}

impl TopicEnds {
    /// Takes Kafka's id of the topic, and the high watermark of each partition for which a broker has given it.
    pub fn new(id: u128, offsets: Vec<Option<i64>>) -> Self {
        Self { id, offsets }
    }
}

impl LogEnds {
    /// The end of a partition, or the sum over all partitions.
    pub fn of(&self, topic: &str, partition: Option<i32>) -> Option<i64> {
        let ends = &self.0.get(topic).filter(|ends| !ends.offsets.is_empty())?.offsets;
        match partition {
            Some(index) => *ends.get(usize::try_from(index).ok()?)?,
            None => ends.iter().try_fold(0_i64, |sum, end| sum.checked_add((*end)?)),
        }
    }
}

/// Encodes a value after a prefix. The [`Report::open_end`] of each of its lanes follows, if any has one.
pub(super) fn encode_with_open_ends(prefix: &[u8], value: &impl Serialize, open_ends: Vec<Option<i64>>) -> Vec<u8> {
    let encoded = if open_ends.iter().any(Option::is_some) {
        postcard::to_extend(&(value, open_ends), prefix.to_vec())
    } else {
        postcard::to_extend(value, prefix.to_vec())
    };
    encoded.expect("all its lengths are known")
}

/// The reverse of [`encode_with_open_ends`], for the bytes after the prefix.
pub(super) fn decode_with_open_ends<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, Vec<Option<i64>>)> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    Some((value, postcard::from_bytes(rest).unwrap_or_default()))
}

/// Identifies an application among the writers of a topic.
pub(super) fn writer_id(application: &str) -> u32 {
    crc32fast::hash(application.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32, offset: i64) -> Positions {
        Positions([((SourceTopic("in".to_owned()), Some(partition)), offset)].into())
    }

    #[test]
    fn an_entry_keeps_its_bytes() {
        let report = Report {
            lane: LaneId { task: 1, is_overtaken: false },
            time: 5,
            caught_up: Some(at(1, 9)),
            is_held: false,
            held_until: None,
            open_end: None,
        };
        let entry = Entry { writer: 7, tasks: 2, topic: 3, reports: vec![(report, vec![Run { start: 4, count: 2 }])] };
        let bytes = [0, 7, 2, 3, 1, 1, 0, 10, 1, 1, 2, b'i', b'n', 1, 2, 18, 0, 0, 1, 8, 2];

        assert_eq!(entry.encode()[..], bytes);
        assert_eq!(Entry::decode(&bytes), Some(entry));
        assert!((0..bytes.len()).all(|len| Entry::decode(&bytes[..len]).is_none()));
    }

    #[test]
    fn summed_positions_are_at_the_end_only_if_each_is() {
        let mut sum = Positions::default();
        sum.add_lanes(&[&at(0, 10), &at(1, 20), &at(1, 20)]);
        let check =
            |ends: &[Option<i64>]| sum.are_at(&LogEnds([("in".to_owned(), TopicEnds::new(1, ends.to_vec()))].into()));

        assert_eq!(check(&[Some(10), Some(20)]), Some(true));
        assert_eq!(check(&[Some(10), Some(21)]), Some(false));
        assert_eq!(check(&[Some(10), Some(20), Some(1)]), Some(false), "a new partition has a record");
        assert_eq!(check(&[Some(10), None]), None, "a leader has not responded");
        assert_eq!(check(&[Some(10), Some(19)]), None, "a leader is deposed");
    }
}
