//! Runs competing tasks against a store in memory, in an order that a seed decides.
//!
//! A task can crash or pause before and after every request, and a new one can start at any time with another
//! configuration. A request can fail, take effect although it fails, be repeated, and take effect much later.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_api::Data;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::tests::{Rejected, partition, record, topic_ids};
use super::*;
use crate::budget::Budget;
use crate::store::{Store, Version};

const SEEDS: u64 = 300;
const END: i64 = 24;

/// A defect of the protocol, planted in the store's side of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    NoFencing,
    NoRecovery,
    PublishesBeforeTheCommit,
    DeletesTheStagedObjectFirst,
    CollectsLaterEpochs,
}

#[derive(Clone)]
enum Write {
    Put(String, Bytes),
    Swap(String, Bytes, Option<Version>),
    Copy(String, String),
    Delete(String),
}

struct World {
    objects: BTreeMap<String, Bytes>,
    in_flight: Vec<Write>,
    random: ChaCha8Rng,
    has_faults: bool,
    bug: Option<Bug>,
    violation: Option<String>,
}

/// A store in memory.
#[derive(Clone)]
pub(super) struct Memory(Rc<RefCell<World>>);

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn apply(&mut self, write: Write) -> bool {
        match write {
            Write::Swap(path, _, expected)
                if self.objects.get(&path).map(version) != expected && self.bug != Some(Bug::NoFencing) =>
            {
                return false;
            }
            Write::Put(path, bytes) | Write::Swap(path, bytes, _) => _ = self.objects.insert(path, bytes),
            Write::Delete(path) => _ = self.objects.remove(&path),
            Write::Copy(from, to) => {
                let Some(bytes) = self.objects.get(&from).cloned() else { return false };
                if self.objects.insert(to.clone(), bytes.clone()).is_some_and(|old| old != bytes) {
                    self.violation = Some(format!("{to} has changed"));
                }
            }
        }
        true
    }

    /// No offset is visible twice, and every one below `end` is visible.
    fn check(&mut self, end: i64) {
        let visible = self.objects.iter().filter(|(path, _)| path.starts_with("topics/t/"));
        let numbers = visible
            .flat_map(|(_, bytes)| str::from_utf8(bytes).unwrap().split(|character: char| !character.is_ascii_digit()));
        let mut offsets: Vec<i64> = numbers.filter_map(|number| number.parse().ok()).collect();
        offsets.sort_unstable();

        let expected: Vec<_> = (0..end).filter(|&offset| is_stored(offset)).collect();
        if !offsets.is_sorted_by(|left, right| left < right) || !offsets.starts_with(&expected) {
            self.violation = Some(format!("{end} is reported, and the store has {offsets:?}"));
        }
    }
}

impl Memory {
    pub(super) fn new(seed: u64) -> Self {
        let world = World {
            objects: BTreeMap::new(),
            in_flight: Vec::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            has_faults: false,
            bug: None,
            violation: None,
        };
        Self(Rc::new(RefCell::new(world)))
    }

    pub(super) fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.borrow().objects.clone()
    }

    fn below(&self, bound: usize) -> usize {
        self.0.borrow_mut().below(bound)
    }

    fn has(&self, bug: Bug) -> bool {
        self.0.borrow().bug == Some(bug)
    }

    async fn write(&self, write: Write) -> Result<bool> {
        pause().await;
        let result = self.write_now(write);
        pause().await;
        result.ok_or_else(|| Error::unavailable("timeout"))
    }

    fn write_now(&self, write: Write) -> Option<bool> {
        let mut world = self.0.borrow_mut();
        let fault = if world.has_faults { world.below(80) } else { usize::MAX };
        match fault {
            0 | 1 => world.in_flight.push(write.clone()),
            2 | 3 => _ = world.apply(write.clone()),
            _ => {}
        }
        // Faults 1 and 3 are retried by the client, so their write is applied twice.
        (![0, 2, 4].contains(&fault)).then(|| world.apply(write))
    }
}

#[async_trait(?Send)]
impl Store for Memory {
    async fn get(&self, path: &str) -> Result<Option<(Bytes, Version)>> {
        pause().await;
        let Some(mut bytes) = self.0.borrow().objects.get(path).cloned() else { return Ok(None) };
        let version = version(&bytes);
        if self.has(Bug::NoRecovery) && path.starts_with("ledger/") {
            bytes = format!("{}[]}}", version.0.split('[').next().unwrap()).into();
        }
        Ok(Some((bytes, version)))
    }

    async fn swap(&self, path: &str, bytes: Bytes, expected: Option<&Version>) -> Result<Option<Version>> {
        if self.has(Bug::PublishesBeforeTheCommit) && path.starts_with("ledger/") {
            let state: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
            for (number, to) in state["objects"].as_array().unwrap().iter().enumerate() {
                let from =
                    format!("{}/{}-{}-{number}", path.replace("offsets", "staged"), state["epoch"], state["sequence"]);
                self.write(Write::Copy(from, to.as_str().unwrap().to_owned())).await?;
            }
        }
        let is_swapped = self.write(Write::Swap(path.to_owned(), bytes.clone(), expected.cloned())).await?;
        Ok(is_swapped.then(|| version(&bytes)))
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.write(Write::Put(path.to_owned(), bytes)).await.map(drop)
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let early = self.has(Bug::DeletesTheStagedObjectFirst).then(|| self.0.borrow_mut().objects.remove(from));
        let copy = early
            .flatten()
            .map_or(Write::Copy(from.to_owned(), to.to_owned()), |bytes| Write::Put(to.to_owned(), bytes));
        if self.write(copy).await? { self.delete(from).await } else { Ok(()) }
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        pause().await;
        let prefix = format!("{folder}/");
        if self.has(Bug::CollectsLaterEpochs) {
            self.0.borrow_mut().objects.retain(|path, _| !path.starts_with(&prefix));
        }
        Ok(self.0.borrow().objects.keys().filter_map(|path| Some(path.strip_prefix(&prefix)?.to_owned())).collect())
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.write(Write::Delete(path.to_owned())).await.map(drop)
    }
}

fn version(bytes: &Bytes) -> Version {
    Version(String::from_utf8_lossy(bytes).into_owned())
}

/// Returns to the scheduler once.
async fn pause() {
    let mut is_resumed = false;
    std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut is_resumed, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Whether the record at `offset` has a value. The others are tombstones, which are ignored.
fn is_stored(offset: i64) -> bool {
    offset % 7 != 6
}

fn record_at(offset: i64) -> Record {
    let color = ["a", "b", "c"][offset as usize % 3];
    let record = record(0, offset, &format!(r#"{{"id":{offset},"color":"{color}"}}"#));
    if is_stored(offset) { record } else { Record { value: Data::NULL, ..record } }
}

/// A task that consumes the topic to its end.
fn task(store: &Memory, writer: u64) -> Pending<'static, Result<()>> {
    let store = store.clone();
    let config = crate::keys::config(&[
        ("partitioner.class", ["DefaultPartitioner", "FieldPartitioner", "HourlyPartitioner"][store.below(3)]),
        ("partition.field.name", "color"),
        ("flush.size", ["1", "3", "100"][store.below(3)]),
        ("behavior.on.null.values", "ignore"),
    ]);

    let now_ms = Rc::new(Cell::new(0));
    let clock = Rc::clone(&now_ms);
    let ledger = Ledger::new(Box::new(store.clone()), "ledger".to_owned(), writer);
    let share = Arc::<Budget>::default().join([2000, 1 << 20][store.below(2)]);
    let mut sink = ObjectSink::new(
        Settings::new(&config).unwrap(),
        ledger,
        share,
        Box::new(move || clock.get()),
        Warnings::default(),
    );

    Box::pin(async move {
        let resumed = sink.open(&[partition(0)], &SinkOffsets::new(), &topic_ids("first")).await?;
        let mut next = resumed.get(&partition(0)).copied().unwrap_or(0);
        store.0.borrow_mut().check(next);

        while next < END {
            let end = END.min(next + 1 + store.below(5) as i64);
            let batch = SinkBatch { records: (next..end).map(record_at).collect(), ends: [(partition(0), end)].into() };
            sink.put(batch, &mut Rejected::default()).await?;
            next = end;

            now_ms.set(now_ms.get() + [0, 60_000, 3_600_000][store.below(3)]);
            let flushed = sink.flush(if next == END { Flush::All } else { Flush::Due }).await?;
            store.0.borrow_mut().check(flushed.get(&partition(0)).copied().unwrap_or(0));
        }
        Ok(())
    })
}

/// Advances a task by up to `steps`, and returns its result if it has ended.
fn advance(task: &mut Pending<'static, Result<()>>, steps: usize) -> Option<Result<()>> {
    let mut context = Context::from_waker(Waker::noop());
    (0..steps)
        .find_map(|_| if let Poll::Ready(result) = task.as_mut().poll(&mut context) { Some(result) } else { None })
}

/// Lets a last task finish without faults, and returns the first thing that is wrong.
fn finish(store: &Memory) -> Option<String> {
    let mut world = store.0.borrow_mut();
    world.has_faults = false;
    for write in std::mem::take(&mut world.in_flight) {
        world.apply(write);
    }
    drop(world);

    advance(&mut task(store, u64::MAX), usize::MAX).unwrap().unwrap();
    let mut world = store.0.borrow_mut();
    world.check(END);
    world.violation.clone().or(world.objects.keys().find(|path| path.contains("staged")).cloned())
}

fn simulate(seed: u64, bug: Option<Bug>) -> Option<String> {
    let store = Memory::new(seed);
    store.0.borrow_mut().has_faults = true;
    store.0.borrow_mut().bug = bug;

    let mut tasks = Vec::new();
    for writer in 0..40 {
        let chosen = store.below(tasks.len().max(1));
        match store.below(10) {
            _ if tasks.is_empty() => tasks.push(task(&store, writer)),
            0 | 1 if tasks.len() < 3 => tasks.push(task(&store, writer)),
            2 => drop(tasks.swap_remove(chosen)),
            3 => {
                let mut world = store.0.borrow_mut();
                if let Some(write) = world.in_flight.pop() {
                    world.apply(write);
                }
            }
            _ if advance(&mut tasks[chosen], 1 + store.below(12)).is_some() => drop(tasks.swap_remove(chosen)),
            _ => {}
        }
    }
    finish(&store)
}

#[test]
fn each_offset_appears_once_whatever_tasks_and_requests_do() {
    for seed in 0..SEEDS {
        assert_eq!(simulate(seed, None), None, "replay with simulate({seed}, None)");
    }
}

#[test]
fn a_task_can_crash_or_outlive_its_successor_at_every_step() {
    for (seed, is_zombie) in [(1, false), (2, true)] {
        for steps in 0.. {
            let store = Memory::new(seed);
            let mut first = task(&store, 0);
            if advance(&mut first, steps).is_some() {
                assert!(steps > 20);
                break;
            }
            if is_zombie {
                advance(&mut task(&store, 1), 30);
                advance(&mut first, usize::MAX);
            }
            assert_eq!(finish(&store), None, "seed {seed}, {steps} steps");
        }
    }
}

#[test]
fn planted_bugs_are_found() {
    use Bug::*;
    for bug in [NoFencing, NoRecovery, PublishesBeforeTheCommit, DeletesTheStagedObjectFirst, CollectsLaterEpochs] {
        assert!((0..SEEDS).any(|seed| simulate(seed, Some(bug)).is_some()), "{bug:?} is not found");
    }
}
