use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::{env, fs, thread};

use highwater_core::Disk as _;
use highwater_core::disk::{FileSlice, LogPath, OpenMode, Pin};
use highwater_core::ids::FileId;
use tempfile::TempDir;

use super::slabs::IDLE_SWEEPS_MAX;
use super::{BLOCK, Location, SlabPool, probe};
use crate::disk::{DirectoryDisk, FileIds};

/// A file on a disk with the smallest cache, 4 MiB.
struct Fixture {
    root: TempDir,
    slabs: SlabPool,
    disk: DirectoryDisk,
    file: FileId,
}

impl Fixture {
    fn new() -> Option<Self> {
        let root = directory_with_direct_io()?;
        let disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let slabs = SlabPool::new(0, 1);
        let mut disk = disk.with_direct_io(Some(slabs.clone()));
        let file = disk.open(&LogPath::root().join("file"), OpenMode::New).unwrap();
        Some(Self { root, slabs, disk, file })
    }

    /// Appends to a file without headroom, which goes through the page cache, and waits until it has some.
    fn append_first(&mut self, bytes: &[u8]) {
        self.disk.append_direct(self.file, &[bytes]).unwrap();
        self.disk.node(self.file).bytes.allocation.await_request();
    }

    /// What another process finds after a sync.
    fn synced(&self) -> Vec<u8> {
        self.disk.syncer().sync(&[self.disk.pin(self.file)], &BTreeSet::new()).unwrap();
        self.stored()
    }

    fn stored(&self) -> Vec<u8> {
        fs::read(self.root.path().join("file")).unwrap()
    }

    fn is_in_memory(&self, position: u64) -> bool {
        let tail = self.disk.node(self.file).bytes.tail().unwrap();
        matches!(tail.locate(position, 1), Location::Memory(_))
    }
}

/// Lets the time pass after which slabs without appends are freed.
fn age(slabs: &SlabPool) {
    for _ in 0..=IDLE_SWEEPS_MAX {
        slabs.sweep();
    }
}

/// The temporary directory is often a tmpfs, which has no direct I/O. The test's own executable is usually on a disk.
fn directory_with_direct_io() -> Option<TempDir> {
    let parents = [env::temp_dir(), env::current_exe().unwrap().parent().unwrap().to_owned()];
    let mut directories = parents.iter().filter_map(|parent| tempfile::tempdir_in(parent).ok());
    let found = directories.find(|directory| probe(directory.path()).is_ok());
    if found.is_none() {
        // Not `eprintln!`, whose output is hidden for a test that passes.
        let test = thread::current().name().unwrap_or_default().to_owned();
        writeln!(io::stderr(), "SKIPPED {test}: none of {parents:?} has direct I/O; set TMPDIR to ext4 or XFS")
            .unwrap();
    }
    found
}

#[test]
fn a_direct_append_reaches_the_file_with_its_sync_and_is_padded_until_a_trim() {
    let Some(mut it) = Fixture::new() else { return };
    it.append_first(b"cached ");
    it.disk.append_direct(it.file, &[b"direct"]).unwrap();
    assert!(it.stored().starts_with(b"cached \0"));
    assert!(it.synced().starts_with(b"cached direct\0"));
    it.disk.append(it.file, &[b" cached"]).unwrap();
    assert!(it.stored().starts_with(b"cached direct cached\0"));
    it.disk.trim(it.file);
    assert_eq!(it.synced(), b"cached direct cached");
}

#[test]
fn a_full_disk_takes_the_padding_but_not_the_space_of_accepted_appends() {
    let Some(mut it) = Fixture::new() else { return };
    it.append_first(&[1]);
    it.disk.append_direct(it.file, &[&[2; BLOCK]]).unwrap();
    it.disk.preallocator.sweep(0);
    assert_eq!(it.stored(), [&[1][..], &[0; 2 * BLOCK - 1]].concat());

    it.disk.append_direct(it.file, &[&[3; BLOCK]]).unwrap();
    assert!(it.stored().starts_with(&[&[1][..], &[2; BLOCK], &[3; BLOCK]].concat()), "all is in the page cache");
}

/// A broker kept its whole cache for good once it had copied the replicas of a drained one.
#[test]
fn idle_slabs_are_freed_once_written_and_their_budget_is_used_again() {
    const BURST_BYTES: usize = 3 << 20;
    let Some(mut it) = Fixture::new() else { return };
    let mut expected = vec![0; BURST_BYTES];
    it.append_first(&expected);

    // Each burst fills one slab and half of the other, which the stager still has.
    for burst in 1..4 {
        let ends = [expected.len() as u64, (expected.len() + BURST_BYTES - 1) as u64];
        let bytes = vec![burst; BURST_BYTES];
        it.disk.append_direct(it.file, &[&bytes]).unwrap();
        expected.extend(bytes);

        age(&it.slabs);
        assert_eq!(ends.map(|position| it.is_in_memory(position)), [true; 2], "unwritten blocks stay");

        it.synced();
        it.slabs.sweep();
        assert_eq!(ends.map(|position| it.is_in_memory(position)), [false; 2]);
        assert!(FileSlice::new(it.disk.pin(it.file), 0, expected.len() as u64).read().unwrap() == expected);
        it.disk.node(it.file).bytes.allocation.await_request();
    }
}

#[test]
fn a_slab_stays_while_it_is_appended_to() {
    let Some(mut it) = Fixture::new() else { return };
    it.append_first(&[0; BLOCK]);
    for _ in 0..3 {
        it.disk.append_direct(it.file, &[&[1; BLOCK]]).unwrap();
        it.synced();
        (0..IDLE_SWEEPS_MAX).for_each(|_| it.slabs.sweep());
        assert!(it.is_in_memory(BLOCK as u64));
    }
}

/// Backups by `cp -al` and by a running `tar` got the records of later segments.
#[test]
fn a_file_is_not_recycled_while_it_has_another_link_or_reader() {
    let Some(mut it) = Fixture::new() else { return };
    it.append_first(b"old ");
    it.disk.append_direct(it.file, &[b"records"]).unwrap();
    it.synced();

    let link = it.root.path().join("backup");
    fs::hard_link(it.root.path().join("file"), &link).unwrap();
    assert!(!it.disk.recycle(it.file));

    let reader = fs::File::open(&link).unwrap();
    fs::remove_file(link).unwrap();
    assert!(!it.disk.recycle(it.file));
    assert_eq!(FileSlice::new(it.disk.pin(it.file), 0, 11).read().unwrap(), "old records");

    drop(reader);
    assert!(it.disk.recycle(it.file));
}

#[test]
fn a_direct_overwrite_changes_one_block() {
    let Some(mut it) = Fixture::new() else { return };
    it.disk.append(it.file, &[&[1; 2 * BLOCK]]).unwrap();
    it.disk.overwrite_direct(it.file, BLOCK as u64, &[2; BLOCK]).unwrap();
    assert_eq!(it.synced(), [[1; BLOCK], [2; BLOCK]].concat());
}

#[test]
fn recycling_changes_neither_pinned_bytes_nor_pages_in_a_socket() {
    for is_direct in [true, false] {
        let Some(mut it) = Fixture::new() else { return };
        it.disk.append(it.file, &[&[1; 4 * BLOCK]]).unwrap();
        let (old, pin) = (it.synced(), it.disk.pin(it.file));
        assert!(!it.disk.recycle(it.file));
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        let source = fs::File::open(it.root.path().join("file")).unwrap();
        assert_eq!(rustix::fs::sendfile(&sender, source, None, old.len()), Ok(old.len()));
        drop((pin, sender));
        assert!(it.disk.recycle(it.file));
        if is_direct {
            it.disk.append_direct(it.file, &[&[2; BLOCK + 1]]).unwrap();
            assert!(it.synced()[2 * BLOCK..].starts_with(&old[2 * BLOCK..]), "the blocks are kept");
        }
        it.disk.append(it.file, &[&[3; 2 * BLOCK]]).unwrap();
        assert!(!it.synced().contains(&1));
        let mut received = Vec::new();
        receiver.read_to_end(&mut received).unwrap();
        assert_eq!(received, old);
    }
}

#[test]
fn any_mix_of_operations_reads_back_while_another_thread_syncs_and_releases_space() {
    let Some(mut it) = Fixture::new() else { return };
    let (syncer, (requests, received)) = (it.disk.syncer(), mpsc::sync_channel::<(Pin, u64, Vec<u8>)>(1));
    let preallocator = it.disk.preallocator.clone();
    let slabs = it.slabs.clone();
    let thread = std::thread::spawn(move || {
        for (pin, position, expected) in received {
            if position % 8 == 1 {
                preallocator.sweep(0);
            }
            syncer.sync(&[pin.clone(), pin.clone()], &BTreeSet::new()).unwrap();
            if position % 8 == 2 {
                age(&slabs);
            }
            assert!(FileSlice::new(pin, position, expected.len() as u64).read().unwrap() == expected);
        }
    });
    let mut state = 1_u64;
    let mut below = |end: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % end
    };
    let (noise, mut model) = ((0..1_000_003).map(|_| below(256) as u8).collect::<Vec<_>>().repeat(7), Vec::new());
    for step in 0..3000 {
        let len = if step % 500 == 0 { 5 << 20 } else { [below(100), BLOCK, below(200_000)][below(3)] };
        let bytes = &noise[below(1_000_000)..][..len];
        let from = model.len().saturating_sub([below(20_000), below(6 << 20)][below(2)]);
        let expected = model[from..model.len().min(from + 100_000)].to_vec();
        let mut found = vec![0; 100_000];
        let read = it.disk.read_at(it.file, from as u64, &mut found).unwrap();
        assert!(found[..read] == expected, "step {step}");
        match below(100) {
            choice @ 0..70 => {
                let append = if choice < 62 { DirectoryDisk::append_direct } else { DirectoryDisk::append };
                model.extend_from_slice(bytes);
                let parts = [&bytes[..len / 3], &bytes[len / 3..]];
                assert_eq!(append(&mut it.disk, it.file, &parts).unwrap(), model.len() as u64);
            }
            70..95 => requests.send((it.disk.pin(it.file), from as u64, expected)).unwrap(),
            95..98 => it.disk.trim(it.file),
            _ => {
                it.disk.truncate(it.file, from as u64).unwrap();
                model.truncate(from);
            }
        }
    }
    drop(requests);
    thread.join().unwrap();
    it.disk.trim(it.file);
    assert!(it.synced() == model);
}
