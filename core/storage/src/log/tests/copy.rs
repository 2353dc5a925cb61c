//! A copy that follows a log through appends, retention, compaction and damage.

use super::compaction::{compact_all, compacted, flush};
use super::*;
use crate::log::copy::{Advanced, CopyError, LogCopy, Transfer};

struct Pair {
    source: MemoryDisk,
    log: Log,
    target: MemoryDisk,
    copy: LogCopy,
}

impl Pair {
    fn new(config: LogConfig) -> Self {
        let mut source = MemoryDisk::new();
        let log = Log::create(&mut source, dir(), config).unwrap();
        Self { source, log, target: MemoryDisk::new(), copy: LogCopy::new(dir()) }
    }

    fn append(&mut self, batches: usize) {
        for _ in 0..batches {
            append(&mut self.log, &mut self.source, &batch(1, 1000));
        }
        sync(&mut self.log, &self.source);
    }

    /// Also returns the offsets that were copied.
    fn advance(&mut self) -> Result<(Advanced, Vec<i64>), CopyError> {
        let mut offsets = Vec::new();
        let mut observer = |header: &BatchHeader| offsets.push(header.base_offset);
        let mut transfer = Transfer { source: &mut self.source, target: &mut self.target, observer: &mut observer };
        let advanced = self.copy.advance(&mut transfer, self.log.synced_offset())?;
        Ok((advanced, offsets))
    }

    #[track_caller]
    fn assert_equal(&self) {
        let mut target = self.target.clone();
        let (copied, recovery) = reopen(&mut target, small(), self.log.end_offset());
        assert_eq!(read_all(&copied, &target), read_all(&self.log, &self.source));
        assert_eq!(copied.start_offset(), self.log.start_offset());
        assert!(!recovery.has_changed_files(), "{recovery:?}");
    }
}

#[test]
fn a_copy_follows_appends_and_can_end_at_any_of_the_latest() {
    for end in 10..=30 {
        let mut pair = Pair::new(small());
        pair.append(10);
        flush(&mut pair.log, &mut pair.source);
        assert_eq!(pair.advance().unwrap().0, Advanced::Restarted);

        pair.append(20);
        flush(&mut pair.log, &mut pair.source);
        assert_eq!(pair.advance().unwrap(), (Advanced::Appended, (10..30).collect()));
        pair.assert_equal();

        pair.copy.finish(&mut pair.target, Offset(end)).unwrap();
        let (copied, recovery) = reopen(&mut pair.target, small(), Offset(end));
        assert_eq!((copied.end_offset(), recovery.bytes_truncated), (Offset(end), 0));
    }
}

#[test]
fn a_copy_that_retention_overtakes_restarts() {
    for start in [25, 40] {
        let mut pair = Pair::new(small());
        pair.append(10);
        pair.advance().unwrap();

        pair.append(30);
        pair.log.delete_records_before(&mut pair.source, Offset(start)).unwrap();
        pair.log.remove_deleted(&mut pair.source, Offset(40)).unwrap();
        flush(&mut pair.log, &mut pair.source);
        assert_eq!(pair.advance().unwrap().0, Advanced::Restarted);
        pair.assert_equal();
    }
}

#[test]
fn a_compaction_shows_in_a_copy_only_after_a_restart() {
    let mut pair = Pair::new(compacted());
    pair.append(20);
    pair.advance().unwrap();
    compact_all(&mut pair.log, &mut pair.source, 2000);
    flush(&mut pair.log, &mut pair.source);
    assert_eq!(pair.advance().unwrap(), (Advanced::Appended, Vec::new()));

    pair.append(20);
    compact_all(&mut pair.log, &mut pair.source, 2000);
    flush(&mut pair.log, &mut pair.source);
    assert_eq!(pair.advance().unwrap().0, Advanced::Restarted);
    pair.assert_equal();
}

/// Regression: with several logs that were compacted every second, no round of a backup was free of restarts.
#[test]
fn a_held_segment_is_copied_after_its_compaction() {
    let mut pair = Pair::new(compacted());
    pair.append(2);
    pair.advance().unwrap();
    pair.copy.hold_last_segment(&mut pair.source);

    pair.append(8);
    compact_all(&mut pair.log, &mut pair.source, 2000);
    flush(&mut pair.log, &mut pair.source);
    assert_eq!(pair.advance().unwrap(), (Advanced::Appended, (2..10).collect()));
}

#[test]
fn an_unfinished_write_is_left_out_but_corruption_is_an_error() {
    for is_checkpointed in [false, true] {
        let mut pair = Pair::new(small());
        pair.append(3);
        if is_checkpointed {
            flush(&mut pair.log, &mut pair.source);
        }
        let segment = pair.log.segments.active().path(&dir());
        pair.source.bytes_mut(&segment).unwrap().extend_from_slice(&batch(1, 1000)[..70]);
        pair.advance().unwrap();
        pair.assert_equal();

        pair.source.bytes_mut(&segment).unwrap()[70] ^= 1;
        pair.copy = LogCopy::new(dir());
        assert!(matches!(pair.advance(), Err(CopyError::Damaged { .. })));
    }
}
