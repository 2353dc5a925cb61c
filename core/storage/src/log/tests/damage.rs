//! Bit flips in data that recovery does not read again must be detected on read.

use highwater_wire::records::SoundBatches;

use super::*;

/// Before a batch's length and before its checksum lie its offset and its leader epoch, which no checksum covers.
const UNCHECKED: [std::ops::Range<usize>; 2] = [0..8, 12..16];

/// What a reader makes of a whole log: its bytes, if nothing about them is wrong.
fn read_soundly(log: &Log, disk: &MemoryDisk) -> Result<Vec<u8>, String> {
    let (mut sound, mut from) = (Vec::new(), log.start_offset());
    while from < log.end_offset() {
        let read = log.read(disk, from, log.end_offset(), 300, true).map_err(|error| error.to_string())?;
        assert!(read.bytes > 0, "a read below the end finds a batch, or says why not");
        for batch in SoundBatches(resolve(&read)) {
            let (header, bytes) = batch.map_err(|error| error.to_string())?;
            from = Offset(header.next_offset());
            sound.extend_from_slice(&bytes);
        }
    }
    Ok(sound)
}

/// A log was opened with a flipped bit in a segment that its checkpoint covers, since that is not read again. A length
/// that was wrong then hid the batches behind it: readers got nothing, forever.
#[test]
fn a_bit_flip_below_the_checkpoint_is_detected_on_read() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for at in 0..12 {
        append(&mut log, &mut disk, &batch(2, 1000 + at));
    }
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    let closed = log.segments.first().path(&dir());
    let starts: Vec<usize> = headers(disk.bytes(&closed).unwrap().to_vec().into())
        .iter()
        .scan(0, |end, header| Some(std::mem::replace(end, *end + header.size_in_bytes())))
        .collect();
    for at in 0..disk.bytes(&closed).unwrap().len() {
        let inside = at - starts.iter().rfind(|start| **start <= at).unwrap();
        if UNCHECKED.iter().any(|unchecked| unchecked.contains(&inside)) {
            continue;
        }
        let mut disk = disk.clone();
        disk.bytes_mut(&closed).unwrap()[at] ^= 1 << (at % 8);
        let (log, recovery) = Log::open(&mut disk, dir(), small(), log.end_offset(), now(3000)).unwrap();
        assert_eq!(recovery.bytes_read, 0, "a start does not read what a checkpoint covers");
        assert!(read_soundly(&log, &disk).is_err(), "byte {at}, {inside} of its batch");
    }
}

#[test]
fn a_look_up_by_timestamp_does_not_answer_from_a_damaged_batch() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    append(&mut log, &mut disk, &batch(2, 1000));
    let file = log.segments.active().path(&dir());
    *disk.bytes_mut(&file).unwrap().last_mut().unwrap() ^= 1;
    let TimestampAnswer::Search(search) = log.find_timestamp(&disk, 1000).unwrap() else { panic!("there is a record") };
    assert_eq!(search.run().unwrap_err().kind(), io::ErrorKind::InvalidData);
}

/// A follower whose leader had a length that was too large got the same bytes again and again, and never said a word.
#[test]
fn a_follower_refuses_a_batch_that_is_not_whole() {
    let (mut disk, mut leader_disk) = (MemoryDisk::new(), MemoryDisk::new());
    let mut leader = Log::create(&mut leader_disk, dir(), LogConfig::default()).unwrap();
    append(&mut leader, &mut leader_disk, &batch(2, 1000));
    let sound = read_all(&leader, &leader_disk);
    let mut follower = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    let refused = follower.append_as_follower(&mut disk, &sound.slice(..sound.len() - 1));
    assert!(matches!(refused, Err(AppendError::CorruptMessage(_))), "{refused:?}");
    assert_eq!(follower.end_offset(), Offset(0));
}

/// What a whole scrub finds, in steps of `budget` bytes.
pub(super) fn scrubbed(log: &Log, disk: &MemoryDisk, budget: u64) -> Vec<Corruption> {
    let (mut scrub, mut found) = (log.scrub(Offset(0)..Offset(i64::MAX)), Vec::new());
    while let Some(step) = log.scrub_step(disk, &mut scrub, budget) {
        found.extend(log.continue_scrub(disk, &mut scrub, step.run()));
    }
    found
}

#[test]
fn a_scrub_finds_every_flipped_bit_and_all_around_it_can_be_read() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    (0..12).for_each(|at| _ = append(&mut log, &mut disk, &batch(2, 1000 + at)));
    assert_eq!(scrubbed(&log, &disk, 1), []);
    let file = log.segments.first().path(&dir());
    let end = log.end_offset();
    let batch_len = batch(2, 1000).len();
    for at in 0..disk.bytes(&file).unwrap().len() {
        disk.bytes_mut(&file).unwrap()[at] ^= 1 << (at % 7);
        let found = scrubbed(&log, &disk, [1, 250, 4096][at % 3]);
        let [Corruption { offsets, .. }] = &found[..] else { panic!("byte {at}: {found:?}") };
        assert!(offsets.contains(&Offset((at / batch_len * 2) as i64)), "byte {at}: {found:?}");
        let before = resolve(&log.read(&disk, Offset(0), offsets.start, u64::MAX, true).unwrap());
        assert_eq!(before.len(), usize::try_from(offsets.start.0).unwrap() / 2 * batch_len, "byte {at}");
        let behind = resolve(&log.read(&disk, offsets.end, end, u64::MAX, true).unwrap());
        assert!(SoundBatches(behind).all(|batch| batch.is_ok()), "byte {at}");
        disk.bytes_mut(&file).unwrap()[at] ^= 1 << (at % 7);
    }
}

#[test]
fn a_scrub_step_on_bytes_that_were_truncated_meanwhile_is_repeated() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    (0..3).for_each(|_| _ = append(&mut log, &mut disk, &batch(2, 1000)));
    let file = log.segments.active().path(&dir());
    *disk.bytes_mut(&file).unwrap().last_mut().unwrap() ^= 1;
    let mut scrub = log.scrub(Offset(0)..Offset(6));
    let done = log.scrub_step(&disk, &mut scrub, 4096).unwrap().run();
    log.truncate_to(&mut disk, Offset(2)).unwrap();
    append(&mut log, &mut disk, &batch(9, 1000));
    assert_eq!(log.continue_scrub(&disk, &mut scrub, done), None);
    assert_eq!(log.scrub_step(&disk, &mut scrub, 4096).unwrap().run().bytes(), log.size_bytes());
}
