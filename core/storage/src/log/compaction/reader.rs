//! The position of a compaction in its log, from which the next step reads.

use std::sync::Arc;

use highwater_base::ids::Offset;

use super::compactor::LogView;
use super::job::{CompactionStep, Task};
use crate::disk::{Disk, FileSlice};
use crate::encryption::Encryptor;
use crate::log::segment::Segment;
use crate::log::transactions::AbortedBatches;

/// The smallest byte budget of a step, whatever the configuration says.
const STEP_BYTES_MIN: u64 = 4096;

/// Divides the reading of a segment into steps, in both passes of a compaction.
#[derive(Debug)]
pub(super) struct Reader {
    /// The base offset of the current segment, and the position of its first unread batch.
    cursor: Option<(Offset, u64)>,
    step_bytes: u64,
    aborted: Arc<AbortedBatches>,
}

impl Reader {
    /// A reader at `position` in the segment that begins at `base`.
    pub fn new(base: Offset, position: u64, step_bytes: u64, aborted: AbortedBatches) -> Self {
        Self { cursor: Some((base, position)), step_bytes: step_bytes.max(STEP_BYTES_MIN), aborted: Arc::new(aborted) }
    }

    pub fn seek_to_segment(&mut self, base: Offset) {
        self.cursor = Some((base, 0));
    }

    /// Leaves the current segment. There is nothing to read until the next seek.
    pub fn stop(&mut self) {
        self.cursor = None;
    }

    /// Moves past the bytes that a step has read.
    pub fn consume(&mut self, bytes: u64) {
        if let Some((_, position)) = &mut self.cursor {
            *position += bytes;
        }
    }

    /// Pins the rest of the current segment, if there is any.
    pub fn unread(&self, disk: &dyn Disk, log: &LogView<'_>) -> Option<FileSlice> {
        let (base, position) = self.cursor?;
        let segment = &log.segments[base];
        (position < segment.size).then(|| FileSlice::new(disk.pin(segment.file), position, segment.size - position))
    }

    /// The segment after the current one.
    pub fn next_segment<'a>(&self, log: &LogView<'a>) -> Option<&'a Segment> {
        let (base, _) = self.cursor?;
        log.segments.range(base.advanced(1)..).next()
    }

    /// A step that performs `task` on the first batches of `slice`.
    pub fn step(&self, slice: FileSlice, log: &LogView<'_>, task: Task) -> CompactionStep {
        CompactionStep {
            slice,
            keys: log.encryptor.as_deref().map(Encryptor::keys).cloned(),
            budget: self.step_bytes,
            aborted: Arc::clone(&self.aborted),
            task,
        }
    }
}
