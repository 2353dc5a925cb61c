//! An encrypted log returns the same as its unencrypted twin.

use super::compaction::{compact_all, compacted, flush, put};
use super::*;
use crate::encryption::tests::keys;
use crate::encryption::{Encryptor, OVERHEAD};

fn encrypted(disk: &mut MemoryDisk, config: LogConfig) -> Log {
    let mut log = Log::create(disk, dir(), config).unwrap();
    log.encrypt_with(Encryptor::new(keys(0, &[1]), 0));
    log
}

fn is_on(disk: &MemoryDisk, text: &str) -> bool {
    let has = |bytes: &[u8]| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    disk.list(&dir()).unwrap().iter().any(|file| has(disk.bytes(&dir().join(&file.name)).unwrap()))
}

#[test]
fn every_range_reads_the_same_across_keys_a_restart_and_a_truncation() {
    let (mut disk, mut twin_disk) = (MemoryDisk::new(), MemoryDisk::new());
    let (mut log, mut twin) = (encrypted(&mut disk, small()), Log::create(&mut twin_disk, dir(), small()).unwrap());
    for at in 0..30 {
        if at == 10 {
            log = reopen(&mut disk, small(), Offset(0)).0;
            log.encrypt_with(Encryptor::new(keys(0, &[1, 2]), 1 << 64));
        }
        for (log, disk) in [(&mut log, &mut disk), (&mut twin, &mut twin_disk)] {
            if at == 20 {
                log.truncate_to(disk, Offset(33)).unwrap();
            }
            append(log, disk, &batch(1 + at % 3, 1000 + at as i64));
        }
    }
    assert!(is_on(&twin_disk, "value") && !is_on(&disk, "value"));
    let batches = headers(read_all(&log, &disk)).len();
    assert_eq!(log.size_bytes(), twin.size_bytes() + (batches * OVERHEAD) as u64);
    let offsets = || (0..=log.end_offset().0).map(Offset);
    for (from, end) in offsets().flat_map(|from| offsets().map(move |end| (from, end))) {
        let read = |log: &Log, disk| resolve(&log.read(disk, from, end, u64::MAX, true).unwrap());
        assert_eq!(read(&log, &disk), read(&twin, &twin_disk), "{from}..{end}");
    }
    let search = |log: &Log, disk| match log.find_timestamp(disk, 1025).unwrap() {
        TimestampAnswer::Search(search) => search.run().unwrap().unwrap(),
        TimestampAnswer::NotFound => panic!("a record is that new"),
    };
    assert_eq!(search(&log, &disk), search(&twin, &twin_disk));
}

#[test]
fn a_slice_is_read_in_pieces_of_any_size() {
    let mut disk = MemoryDisk::new();
    let mut log = encrypted(&mut disk, LogConfig::default());
    for count in [1, 20, 2, 1, 5] {
        append(&mut log, &mut disk, &batch(count, 1000));
    }
    for len_max in (BatchHeader::LEN as u64..1500).step_by(7) {
        let mut slice = log.read(&disk, Offset(0), log.end_offset(), u64::MAX, true).unwrap().slices.remove(0);
        let mut pieces = Vec::new();
        while slice.len > 0 {
            pieces.push(slice.take_front(len_max).unwrap());
        }
        assert_eq!(pieces.concat(), read_all(&log, &disk), "{len_max} bytes at a time");
    }
}

#[test]
fn compaction_encrypts_its_output_with_the_newest_key() {
    let mut disk = MemoryDisk::new();
    let mut log = encrypted(&mut disk, compacted());
    for at in 0..20 {
        put(&mut log, &mut disk, &[("secret", Some("old")), (&format!("secret {at}"), Some("stays"))]);
    }
    log.encrypt_with(Encryptor::new(keys(0, &[1, 2]), 1 << 64));
    log.roll(&mut disk).unwrap();
    flush(&mut log, &mut disk);
    let report = compact_all(&mut log, &mut disk, 5000);
    assert!(report.bytes_after < report.bytes_before && !is_on(&disk, "secret"), "{report:?}");
    let counts = headers(read_all(&log, &disk)).into_iter().map(|header| header.record_count);
    assert_eq!(counts.sum::<i32>(), 21);
    let mut first = inspect::SegmentReader::open(&mut disk, &log.segments[Offset(0)].path(&dir()), None).unwrap();
    let inspect::Found::Batch(batch) = first.next(&disk).unwrap() else { panic!("it has a batch") };
    assert_eq!(batch.key_version, Some(highwater_base::ids::KeyVersion(2)));
}

#[test]
fn with_the_keys_every_flipped_byte_is_found_and_none_reaches_a_reader() {
    let mut disk = MemoryDisk::new();
    let mut log = encrypted(&mut disk, LogConfig::default());
    for count in 1..4 {
        append(&mut log, &mut disk, &batch(count, 1000));
    }
    let path = log.segments.active().path(&dir());
    let sound = read_all(&log, &disk);
    for at in 0..disk.bytes(&path).unwrap().len() {
        disk.bytes_mut(&path).unwrap()[at] ^= 1;
        let verified = inspect::verify(&mut disk, &dir(), log.end_offset(), log.keys(), |_| {}).unwrap();
        assert!(verified.findings.iter().any(|finding| !finding.torn), "byte {at}");
        let read = log.read(&disk, Offset(0), log.end_offset(), u64::MAX, true).ok();
        let got = read.and_then(|read| read.slices.first()?.read().ok());
        assert!(got.is_none_or(|got| got == sound), "byte {at}");
        disk.bytes_mut(&path).unwrap()[at] ^= 1;
    }
}
