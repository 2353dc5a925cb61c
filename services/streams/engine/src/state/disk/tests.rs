//! Compares a window store on a failing disk with a sorted map, and checks the bounds of a file's size and I/O.

use std::time::Duration;

use super::test_file::{Random, TestFile};
use super::*;
use crate::Builder;
use crate::state::{Blob, Entry, Slot, State};
use crate::topology::StoreId;

const STORE: StoreId = 0;
const KEYS: usize = 40;
const TIMES: usize = 30;

/// By time and key, which is the order of expiry.
type Model = BTreeMap<(i64, Vec<u8>), Blob>;

struct Subject {
    file: Arc<TestFile>,
    disk: Disk,
    state: State,
}

struct ModelRun {
    random: Random,
    subject: Subject,
    current: Model,
    committed: Model,
    /// What each flush has tried to write. Its index is in the marks.
    versions: Vec<Model>,
    /// The last of them that has succeeded.
    durable: usize,
    resumed_merges: usize,
}

impl Subject {
    fn open(file: Arc<TestFile>, table_bytes: usize) -> Result<Self, DiskError> {
        let options = DiskOptions { table_bytes, verifies_checksums: true };
        let disk = Disk::open(file.clone(), options)?;

        let builder = Builder::new();
        builder.window_store::<String, String>("windows", Duration::from_secs(1));
        builder.table::<String, String>("table");
        let mut state = State::new(&builder.build().unwrap().0, &[STORE]);
        state.attach(&disk, 8 * table_bytes);
        Ok(Self { file, disk, state })
    }

    fn put(&mut self, number: usize, value_bytes: Option<usize>) {
        let key = Slot { key: &number.to_be_bytes(), time: 0, extra: 0 }.key();
        self.state.put(STORE, key, value_bytes.map(|len| vec![7; len].into())).unwrap();
    }

    fn commit(&mut self) {
        self.state.seal(|_, _, _| {});
        self.state.commit();
    }

    fn commit_and_flush(&mut self) {
        self.commit();
        self.disk = self.disk.write(&self.state.begin_flush(), Marks::default()).unwrap();
        self.state.read_from(&self.disk);
    }
}

impl ModelRun {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        Self {
            subject: Subject::open(Arc::default(), 256 << random.below(7)).unwrap(),
            random,
            current: Model::new(),
            committed: Model::new(),
            versions: vec![Model::new()],
            durable: 0,
            resumed_merges: 0,
        }
    }

    fn step(&mut self) {
        match self.random.below(20) {
            0..=7 => self.change(),
            8..=11 => {
                self.subject.commit();
                self.committed = self.current.clone();
            }
            12..=14 => self.flush(None),
            15 => self.crash(),
            16 => {
                self.subject.state.roll_back();
                self.current = self.committed.clone();
            }
            17 => {
                let before = self.current.clone();
                self.subject.state.mark();
                self.change();
                self.expire();
                self.subject.state.undo();
                self.current = before;
            }
            _ => self.expire(),
        }
        self.check_one_key();
    }

    /// Some keys are too long to be inline.
    fn draw_key(&mut self) -> Vec<u8> {
        let number = self.random.below(KEYS);
        vec![1 + number as u8; number]
    }

    fn change(&mut self) {
        for _ in 0..1 << self.random.below(6) {
            let key = self.draw_key();
            let time = self.random.below(TIMES) as i64;
            let slot = Slot { key: &key, time, extra: 0 };
            if self.random.below(4) == 0 {
                self.subject.state.remove(STORE, slot).unwrap();
                self.current.remove(&(time, key));
            } else {
                let value = Blob::from(vec![self.random.below(256) as u8; (1 << self.random.below(10)) - 1]);
                self.subject.state.put(STORE, slot.key(), Some(value.clone())).unwrap();
                self.subject.state.index(STORE, slot).unwrap();
                self.current.insert((time, key), value);
            }
        }
    }

    fn expire(&mut self) {
        let end = self.random.below(TIMES) as i64;
        let limit = 1 + self.random.below(10);
        let due = self.current.extract_if(..(end, Vec::new()), |_, _| true).take(limit).collect();

        self.check_oldest(end, limit, &due);
        assert_eq!(self.subject.state.remove_oldest(STORE, end, limit).unwrap(), due.len());
    }

    fn flush(&mut self, changes_left: Option<usize>) {
        let version = self.versions.len();
        self.versions.push(self.committed.clone());
        self.subject.file.content().changes_left = changes_left;
        let marks = Marks { current_at: version as i64, ..Marks::default() };
        let outcome = self.subject.disk.write(&self.subject.state.begin_flush(), marks);

        // The task still reads the previous version.
        self.check_one_key();
        match outcome {
            Ok(disk) => {
                self.subject.state.read_from(&disk);
                self.subject.disk = disk;
                self.durable = version;
            }
            Err(error) => assert!(changes_left.is_some() && matches!(error, DiskError::Failed(_)), "{error}"),
        }
    }

    fn crash(&mut self) {
        let changes_max = 2 << self.random.below(5);
        let changes_left = self.random.below(changes_max);
        self.flush(Some(changes_left));
        if self.random.below(2) == 0 {
            self.subject.file.lose_power(&mut self.random);
        }
        self.restart();
    }

    fn restart(&mut self) {
        self.subject = Subject::open(self.subject.file.clone(), self.subject.disk.options.table_bytes).unwrap();
        self.resumed_merges += usize::from(self.subject.disk.is_compacting());

        let version = self.subject.disk.marks().map_or(0, |marks| marks.current_at as usize);
        assert!(version >= self.durable, "a flush that has succeeded is durable");
        self.committed = self.versions[version].clone();
        self.current = self.committed.clone();

        assert_eq!(self.subject.state.scan(STORE, (&[], None), usize::MAX).unwrap().len(), 2 * self.current.len());
        self.check_oldest(TIMES as i64, usize::MAX, &self.current.clone());
    }

    fn check_oldest(&mut self, end: i64, limit: usize, expected: &Model) {
        assert_entries(&self.subject.state.oldest(STORE, end, limit).unwrap(), expected.iter());
    }

    fn check_one_key(&mut self) {
        let key = self.draw_key();
        let first = self.random.below(TIMES) as i64;
        let last = first + self.random.below(TIMES) as i64;

        let found = self.subject.state.get(STORE, &Slot { key: &key, time: first, extra: 0 }.key()).unwrap();
        assert_eq!(found.as_ref(), self.current.get(&(first, key.clone())));
        let expected = (first..=last).filter_map(|time| self.current.get_key_value(&(time, key.clone())));
        assert_entries(&self.subject.state.fetch(STORE, &key, first, last).unwrap(), expected);
    }
}

fn assert_entries<'a>(found: &[Entry], expected: impl Iterator<Item = (&'a (i64, Vec<u8>), &'a Blob)>) {
    let found: Vec<_> = found.iter().map(|entry| (entry.time, &entry.key[..], &entry.value)).collect();
    let expected: Vec<_> = expected.map(|((time, key), value)| (*time, &key[..], value)).collect();
    assert_eq!(found, expected);
}

fn for_seeds(seeds: u64, mut test: impl FnMut(&mut ModelRun)) {
    for seed in 0..seeds {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| test(&mut ModelRun::new(seed))));
        assert!(outcome.is_ok(), "seed {seed} fails: cargo test -p highwater-streams-engine state::disk");
    }
}

#[test]
fn a_store_equals_its_model_through_aborts_crashes_and_torn_writes() {
    let mut resumed_merges = 0;
    for_seeds(40, |run| {
        for _ in 0..500 {
            run.step();
        }
        resumed_merges += run.resumed_merges;
    });
    assert!(resumed_merges > 10, "only {resumed_merges} crashes were within a merge");
}

/// The first crash may leave a header in the page cache alone, which the second then takes back.
#[test]
fn a_power_loss_after_a_kill_leaves_a_whole_version() {
    for_seeds(400, |run| {
        for changes_left in [None, Some(run.random.below(8)), Some(run.random.below(4))] {
            run.change();
            run.subject.commit();
            run.committed = run.current.clone();
            run.flush(changes_left);
            run.restart();
        }
        run.subject.file.lose_power(&mut run.random);
        run.restart();
    });
}

#[test]
fn no_flipped_bit_changes_a_result() {
    let mut subject = Subject::open(Arc::default(), 512).unwrap();
    for number in 0..20 {
        subject.put(number, Some(10));
    }
    subject.commit_and_flush();
    let read_all = || -> Option<Vec<_>> {
        let state = Subject::open(subject.file.clone(), 512).ok()?.state;
        let keys = (0..20_usize).map(|number| Slot { key: &number.to_be_bytes(), time: 0, extra: 0 }.key());
        keys.map(|key| state.get(STORE, &key).ok()).collect()
    };
    let expected = read_all().unwrap();

    let original = subject.file.content().bytes.clone();
    for (at, byte) in original.into_iter().enumerate().filter(|(_, byte)| *byte != 0) {
        subject.file.content().bytes[at] ^= 1 << (at % 8);
        assert!(read_all().is_none_or(|found| found == expected), "byte {at}");
        subject.file.content().bytes[at] = byte;
    }
}

#[test]
fn random_updates_have_bounded_amplification_and_deletions_free_the_disk() {
    const ENTRIES: usize = 8_000;
    const VALUE_BYTES: usize = 1_000;
    const LIVE_BYTES: usize = ENTRIES * VALUE_BYTES;
    const PASSES: usize = 6;

    let mut subject = Subject::open(Arc::default(), 128 << 10).unwrap();
    let update_all = |subject: &mut Subject, value_bytes| {
        for number in 1..=ENTRIES {
            subject.put(number * 7919 % ENTRIES, value_bytes);
            if number % 100 == 0 {
                subject.commit_and_flush();
                assert!(subject.file.content().bytes.len() < 3 * LIVE_BYTES);
            }
        }
    };
    for _ in 0..PASSES {
        update_all(&mut subject, Some(VALUE_BYTES));
    }
    assert!(subject.file.content().written_bytes < 5 * PASSES * LIVE_BYTES);

    // The filters spare a scan of one key the runs that lack it.
    subject.file.content().reads = 0;
    for number in 0..ENTRIES {
        assert_eq!(subject.state.fetch(STORE, &(number * 7919 % ENTRIES).to_be_bytes(), 0, 9).unwrap().len(), 1);
    }
    assert!(subject.file.content().reads < 3 * ENTRIES);

    update_all(&mut subject, None);
    for _ in 0..30 {
        subject.commit_and_flush();
    }
    assert!(subject.file.content().bytes.len() < LIVE_BYTES / 100);
}
