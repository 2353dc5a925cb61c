//! Compares the records of a partition with those of its copy, and the places of groups among them.
//!
//! The copy may begin earlier, since retention runs independently, and end later, since producers may have moved.
//! Compaction runs independently too, so only the last record of each key counts in a compacted topic.

use std::collections::BTreeMap;

use highwater_connect_api::{Result, TopicPartition};
use highwater_wire::records::Record;

use super::Comparison;
use crate::cluster::Side;
use crate::reader::{fingerprint, is_compared_header};

/// The records between two reports of progress.
const PROGRESS_RECORDS: u64 = 256;

/// One pass over a partition and its copy, which the comparison's readers have open.
pub(super) struct Scan<'a, 'b> {
    pub comparison: &'a mut Comparison<'b>,
    pub partition: &'a TopicPartition,
    /// The source's high watermark.
    pub end: i64,
    pub groups: Vec<GroupPosition>,
}

/// A group's offsets in both clusters.
pub(super) struct GroupPosition {
    pub group: String,
    pub upstream: i64,
    pub downstream: i64,
    /// The number of records that it has passed only in the source.
    pub behind: u64,
    /// The number of records that it has passed only in the target.
    pub ahead: u64,
}

/// The last record of a key in the source.
#[derive(Default)]
struct Latest {
    offset: i64,
    fingerprint: u64,
    /// The highest timestamp of the key. A record with a higher one is from a producer that has moved.
    timestamp_max: i64,
    copy_offset: Option<i64>,
    /// Whether the copy, as far as it has been read, has this state of the key or a newer one.
    is_current: bool,
}

impl Scan<'_, '_> {
    pub async fn run(mut self, is_compacted: bool) -> Result<()> {
        let mut difference = if is_compacted { self.compare_keys().await? } else { self.compare_sequences().await? };
        if difference.is_none() && self.comparison.source.reader.position() < self.end {
            difference = Some("a transaction is open in the source".to_owned());
        }

        let partition = self.partition;
        let report = &mut self.comparison.report;
        if let Some(message) = difference {
            report.differ("records", partition, message);
            return Ok(());
        }

        for GroupPosition { group, behind, ahead, .. } in self.groups {
            if behind > 0 {
                report.differ("groups", group, format_args!("it would repeat {behind} records of {partition}"));
            } else if ahead > 0 {
                let message = format!("it is {ahead} records ahead in {partition}, and skips them unless it has moved");
                report.note("groups", group, message);
            }
        }
        Ok(())
    }

    /// Returns the first difference, unless the copy has the source's records in order and with none between them.
    async fn compare_sequences(&mut self) -> Result<Option<String>> {
        let mut has_matched = false;
        let mut surplus = 0_u64;

        while let Some(original) = self.next(Side::Source).await? {
            let offset = original.offset;
            loop {
                match self.next(Side::Target).await? {
                    Some(copy) if is_copy(&original, &copy) => break self.count_for_groups(offset, copy.offset),
                    Some(_) if !has_matched => surplus += 1,
                    Some(Record { offset: place, .. }) => {
                        return Ok(Some(format!("the record at offset {offset} differs from the copy's at {place}")));
                    }
                    None => return Ok(Some(format!("the copy lacks the record at offset {offset}"))),
                }
            }
            has_matched = true;
        }

        while self.next(Side::Target).await?.is_some() {
            surplus += 1;
        }
        if surplus > 0 {
            let message = format!("the copy has {surplus} more records before or after those of the source");
            self.comparison.report.note("records", self.partition, message);
        }
        Ok(None)
    }

    /// Returns a difference, unless the copy has the last record of each key or a newer one.
    async fn compare_keys(&mut self) -> Result<Option<String>> {
        let mut keys = BTreeMap::<Vec<u8>, Latest>::new();
        while let Some(record) = self.next(Side::Source).await? {
            let latest = keys.entry(record.key.as_deref().unwrap_or_default().to_vec()).or_default();
            latest.offset = record.offset;
            latest.fingerprint = fingerprint(&record);
            latest.timestamp_max = latest.timestamp_max.max(record.timestamp);
            latest.is_current = record.value.is_none();
        }

        while let Some(record) = self.next(Side::Target).await? {
            let Some(latest) = keys.get_mut(record.key.as_deref().unwrap_or_default()) else { continue };
            let is_same = fingerprint(&record) == latest.fingerprint;
            latest.is_current = is_same || record.timestamp > latest.timestamp_max;
            if is_same {
                latest.copy_offset = Some(record.offset);
            }
        }

        for latest in keys.values() {
            if let Some(copy_offset) = latest.copy_offset {
                self.count_for_groups(latest.offset, copy_offset);
            }
        }
        let first = keys.values().filter(|latest| !latest.is_current).map(|latest| latest.offset).min();
        Ok(first.map(|offset| format!("the record at offset {offset} is not the last of its key in the copy")))
    }

    async fn next(&mut self, side: Side) -> Result<Option<Record>> {
        let record = self.comparison.reader(side).next().await?;
        let compared = &mut self.comparison.report.compared;
        compared.records += u64::from(record.is_some());
        if compared.records.is_multiple_of(PROGRESS_RECORDS) {
            (self.comparison.on_progress)(*compared);
        }
        Ok(record)
    }

    fn count_for_groups(&mut self, offset: i64, copy_offset: i64) {
        for group in &mut self.groups {
            group.behind += u64::from(offset < group.upstream && copy_offset >= group.downstream);
            group.ahead += u64::from(offset >= group.upstream && copy_offset < group.downstream);
        }
    }
}

/// Whether two records are equal. One without a timestamp gets one when it is copied.
fn is_copy(original: &Record, copy: &Record) -> bool {
    let has_same_time = original.timestamp < 0 || original.timestamp == copy.timestamp;
    let [original_headers, copy_headers] =
        [original, copy].map(|record| record.headers.iter().filter(|(key, _)| is_compared_header(key)));
    has_same_time && original.key == copy.key && original.value == copy.value && original_headers.eq(copy_headers)
}
