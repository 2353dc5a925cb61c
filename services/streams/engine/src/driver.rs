//! Runs a topology without brokers, threads or files, like Kafka Streams' `TopologyTestDriver`.
//!
//! The driver has a task for each partition of each sub-topology (`graph.parts`), with its stores in memory. It stands
//! in for the brokers: it appends records to the tasks' inputs, steps one task at a time, and feeds the output to the
//! tasks that read it.
//!
//! In an application, the tasks that write a repartition topic report the event time that they have reached, so that
//! its readers can merge records by time and close windows. A topic with such reports is a *channel*. The driver has no
//! reports: `earliest_task` keeps the order, and `run_until_idle` passes the times on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Now, WallMs};
use highwater_client_machine::{OutgoingRecord, partition_of_key};
use highwater_serdes::{Data, Topic, Writable};
pub use highwater_wire::records::Record as RawRecord;

use crate::context::{Output, Shared, SourceKey};
use crate::error::fail;
use crate::layout::Layout;
use crate::state::State;
use crate::task::Task;
use crate::topology::TopicRole;
use crate::{Query, Record, Result, Rows, Session, Settings, Stats, Topology, Windowed};

/// Pipes records through a topology in a test. Each record is processed to its end, also through repartitions, before
/// `pipe` returns.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, Record, TestDriver};
/// let builder = Builder::new();
/// builder.stream::<String, i64>("orders").group_by_key().count("counts").to("order-counts");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// // The suffix matters: a plain 250 is an `i32`, which has other bytes.
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
///
/// assert_eq!(driver.read("order-counts")?, [Record::new("ann".to_owned(), 1_i64, 1_000)]);
/// assert_eq!(driver.get("counts", &"ann".to_owned())?, Some(1_i64));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct TestDriver {
    topology: Topology,
    /// The full name and the partition count of each topic.
    layout: Layout,
    settings: Settings,
    tasks: Vec<(Task, State)>,
    /// The stores of the global tables.
    globals: State,
    out: Output,
    /// What was written to each topic and not read yet.
    written: BTreeMap<Arc<str>, Vec<RawRecord>>,
    /// The records of the traced topics, for dead letters.
    sources: BTreeMap<SourceKey, RawRecord>,
    now: Now,
}

impl TestDriver {
    /// A driver with one partition for each topic. Its wall clock starts at 0, and no timestamp counts as too far ahead.
    ///
    /// # Errors
    /// The topology has topics that cannot be co-partitioned.
    pub fn new(topology: &Topology) -> Result<Self> {
        Self::with_config(topology, [])
    }

    /// The same with configuration keys, such as the handlers for records that fail.
    ///
    /// # Errors
    /// Also if a key is invalid.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// builder.stream::<String, i64>("orders").to("archive");
    ///
    /// let keys = [("deserialization.exception.handler", "skip")];
    /// let mut driver = TestDriver::with_config(&builder.build()?, keys)?;
    /// driver.pipe("orders", "ann", "not a number", 0)?;
    /// assert!(driver.read::<String, i64>("archive")?.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_config<'a>(topology: &Topology, keys: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self> {
        let unlimited = i64::MAX.to_string();
        let defaults = [("application.id", "test".to_owned()), ("timestamp.after.max.ms", unlimited)];
        let given = keys.into_iter().map(|(key, value)| (key, value.to_owned()));
        let keys = defaults.into_iter().chain(given).map(|(key, value)| (key.to_owned(), value)).collect();
        Self::with_partitions(topology, Settings::parse(&keys)?, |_| 1)
    }

    /// A driver with several partitions. `partitions` returns their number for each external (not internal) topic.
    #[doc(hidden)]
    pub fn with_partitions(
        topology: &Topology,
        mut settings: Settings,
        partitions: impl Fn(&str) -> i32,
    ) -> Result<Self> {
        let graph = &*topology.0;
        let now = Now::default();
        settings.task_idle = Some(Duration::ZERO);
        settings.time_ahead_max_ms = i64::MAX;

        // Only the external topics count as existing. The layout derives the partitions of the internal ones.
        let existing =
            graph.topics.iter().map(|topic| (topic.role == TopicRole::External).then(|| partitions(&topic.name)));
        let layout = Layout::plan(graph, Layout::names(graph, &settings.application), &existing.collect::<Vec<_>>())?;
        let shared = Shared { graph, layout: &layout, settings: &settings, globals: None };

        let start = |id| {
            let no_offsets = BTreeMap::new();
            let no_stream_time = -1;
            let mut task = Task::new(shared, id, &no_offsets, no_stream_time, now);

            // Each input starts as if a fetch had found its partition empty.
            for input in &mut task.inputs {
                input.reach_end(0);
                input.lag = Some(0);
            }
            (task, State::new(graph, &graph.parts[id.part].stores))
        };
        let tasks = layout.tasks(graph).map(start).collect();
        let globals = State::new(graph, &graph.global_stores().collect::<Vec<_>>());

        Ok(Self {
            topology: topology.clone(),
            layout,
            settings,
            tasks,
            globals,
            out: Output::default(),
            written: BTreeMap::new(),
            sources: BTreeMap::new(),
            now,
        })
    }

    /// Processes a record.
    ///
    /// # Errors
    /// The topology does not read this topic, or the record fails and the configuration does not skip it.
    pub fn pipe<K: Writable, V: Writable>(
        &mut self,
        topic: impl Into<Topic<K, V>>,
        key: K,
        value: V,
        timestamp: i64,
    ) -> Result<()> {
        let topic = topic.into();
        let mut key_bytes = Vec::new();
        let mut value_bytes = Vec::new();
        let key = topic.encode_key(&key, &mut key_bytes)?.then(|| key_bytes.into());
        let value = topic.encode_value(&value, &mut value_bytes)?.then(|| value_bytes.into());

        if !self.append(topic.name(), None, RawRecord { timestamp, key, value, ..RawRecord::default() })? {
            fail!(Topic, "the topology does not read topic {}", topic.name());
        }
        self.run()
    }

    /// Takes the records that were written to a topic, internal ones included, since the last call.
    ///
    /// # Errors
    /// A record is not of these types.
    pub fn read<K: Data, V: Data>(&mut self, topic: impl Into<Topic<K, V>>) -> Result<Vec<Record<K, V>>> {
        let topic = topic.into();
        let decode = |record: RawRecord| {
            let key = topic.decode_key(record.key.as_deref())?;
            let value = topic.decode_value(record.value.as_deref())?;
            Ok(Record::new(key, value, record.timestamp))
        };
        self.written.remove(topic.name()).into_iter().flatten().map(decode).collect()
    }

    /// Moves the wall clock, for punctuations and [idle windows](crate::Builder::advance_time_when_idle).
    ///
    /// # Errors
    /// An operator fails.
    pub fn advance_wall_clock(&mut self, by: Duration) -> Result<()> {
        self.now.mono = self.now.mono + by;
        self.now.wall.0 = self.now.wall.0.saturating_add(crate::dsl::millis(by));
        self.run()
    }

    /// A key's value in a table's store.
    ///
    /// # Errors
    /// There is no such store, or it has other types.
    pub fn get<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Option<V>> {
        Ok(self.query(&Query::key(store, key)?)?.pairs::<K, V>()?.pop().map(|(_, value)| value))
    }

    /// A key's windows that are still in a store.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub fn windows<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Vec<(Windowed<K>, V)>> {
        self.query(&Query::times(store, key, 0, i64::MAX)?)?.windows()
    }

    /// A key's sessions that are still in a store.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub fn sessions<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Vec<(Session<K>, V)>> {
        self.query(&Query::times(store, key, 0, i64::MAX)?)?.sessions()
    }

    /// For SQL, which changes what happens to the records that fail.
    #[doc(hidden)]
    pub fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    /// Like [`read`](Self::read) for all topics, with the bytes and the headers.
    #[doc(hidden)]
    pub fn read_all(&mut self) -> BTreeMap<Arc<str>, Vec<RawRecord>> {
        std::mem::take(&mut self.written)
    }

    /// The memory of all stores, and the records that each operator has dropped.
    #[doc(hidden)]
    pub fn stats(&self) -> Stats {
        let mut stats = Stats::default();
        stats.state_bytes = self.tasks.iter().flat_map(|(_, state)| state.bytes()).sum();
        stats.add_drops(&self.topology.0, &self.out.dropped);
        for (task, _) in &self.tasks {
            stats.deviations.add(&task.deviations);
        }
        stats.last_skipped.clone_from(&self.out.skipped);
        stats
    }

    /// Appends a record without processing it. Returns whether the topology reads its topic.
    #[doc(hidden)]
    pub fn append(&mut self, topic: &str, partition: Option<i32>, record: RawRecord) -> Result<bool> {
        let graph = &self.topology.0;
        let Some(topic_id) = self.layout.names.iter().position(|name| **name == *topic) else { return Ok(false) };

        // A global table has no task, so its records go straight to its store.
        if let Some(store) = graph.global_stores().find(|store| graph.stores[*store].topic == topic_id) {
            if record.key.is_none() && record.value.is_some() {
                self.settings.check_keyless_global(topic)?;
            }
            let Some(key) = &record.key else { return Ok(true) };
            return self.globals.restore(store, key, record.value.as_deref(), record.timestamp).map(|()| true);
        }

        let by_key = |key: &bytes::Bytes| partition_of_key(key, self.layout.partitions[topic_id] as usize) as i32;
        let partition = partition.or(record.key.as_ref().map(by_key)).unwrap_or(0);
        let mut inputs = self.tasks.iter_mut().flat_map(|(task, _)| &mut task.inputs);
        let Some(input) = inputs.find(|input| input.topic == topic_id && input.partition.index.0 == partition) else {
            return Ok(false);
        };

        // The record gets the next offset of its partition, unless it brings a higher one.
        let offset = input.fetched.unwrap_or(0).max(record.offset);
        if graph.traced_sources.contains(&topic_id) {
            self.sources.insert((topic_id, partition, offset), record.clone());
        }
        input.extend(vec![RawRecord { offset, ..record }]);
        input.reach_end(offset + 1);
        Ok(true)
    }

    /// Processes all that was appended, with a commit after each step.
    #[doc(hidden)]
    pub fn run(&mut self) -> Result<()> {
        self.run_with_flush_interval(1)
    }

    /// Like [`run`](Self::run), and flushes a task's caches only at every so many steps, and at the end.
    pub(crate) fn run_with_flush_interval(&mut self, interval: usize) -> Result<()> {
        let mut steps = 1_usize;
        while self.step(steps.is_multiple_of(interval))? || interval > 1 && self.step(true)? {
            steps += 1;
            for OutgoingRecord { topic, partition, timestamp, key, value, headers } in self.out.take() {
                let record =
                    RawRecord { offset: 0, timestamp: timestamp.unwrap_or(self.now.wall).0, key, value, headers };
                self.append(&topic, partition.map(|index| index.0), record.clone())?;
                self.written.entry(topic).or_default().push(record);
            }
        }
        Ok(())
    }

    /// Like [`run`](Self::run), and then closes the windows that an application closes once all partitions are idle.
    #[doc(hidden)]
    pub fn run_until_idle(&mut self) -> Result<()> {
        self.run()?;

        // Each round takes event time across at least one more channel.
        for _ in 0..self.topology.0.channels.len() {
            self.propagate_event_time()?;
            self.run()?;
        }
        Ok(())
    }

    /// Applies the repairs of captured tables, which an application looks for several times a second.
    #[doc(hidden)]
    pub fn apply_repairs(&mut self) -> Result<()> {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };
        for (task, _) in &mut self.tasks {
            task.review_repairs(shared)?;
        }
        self.run()
    }

    /// Closes the windows that only [the delay](Topology::with_delay) keeps open, as after a pause of all sources.
    #[doc(hidden)]
    pub fn settle(&mut self) -> Result<()> {
        // The results of one task must reach the next while that still has its delay.
        for index in 0..self.tasks.len() {
            let graph = &*self.topology.0;
            let shared = Shared { graph, layout: &self.layout, settings: &self.settings, globals: None };
            self.tasks[index].0.settle(shared);
            self.run()?;
        }
        Ok(())
    }

    /// Sets the wall clock to a real one, and takes no step.
    #[doc(hidden)]
    pub fn set_wall_clock(&mut self, wall: WallMs) {
        let passed_ms = u64::try_from(wall.0.saturating_sub(self.now.wall.0)).unwrap_or(0);
        self.now.mono = self.now.mono + Duration::from_millis(passed_ms);
        self.now.wall = wall;
    }

    /// Closes the windows that an application closes while its inputs get only filtered records, or only records that
    /// are ahead of the wall clock. Returns whether an input has followed that clock.
    ///
    /// `next_time` is the lowest timestamp that the caller has yet to append. It takes the place of a probe.
    #[doc(hidden)]
    pub fn follow_outliers(&mut self, next_time: i64) -> Result<bool> {
        let mut has_outliers = false;
        let mut has_followed = false;
        for input in self.tasks.iter_mut().flat_map(|(task, _)| &mut task.inputs) {
            if self.topology.0.topics[input.topic].role != TopicRole::External {
                continue;
            }
            let time = input.outliers.clock_time(self.now).unwrap_or(-1).min(next_time);
            has_outliers |= !input.outliers.is_empty();
            has_followed |= time > input.time;
            input.time = input.time.max(time);
        }

        if has_outliers {
            let graph = &*self.topology.0;
            let shared = Shared { graph, layout: &self.layout, settings: &self.settings, globals: None };
            for (task, _) in &mut self.tasks {
                task.expect_outliers(shared);
            }
            self.run_until_idle()?;
        }
        Ok(has_followed)
    }

    /// Advances each input that reads a channel to the highest event time that a writer of the channel has reached.
    fn propagate_event_time(&mut self) -> Result<()> {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };

        let mut times = Vec::new();
        for (task, state) in &mut self.tasks {
            // This lets the time of an input close windows, which otherwise only records do.
            task.start_clocks(shared);
            times.extend(task.output_times(shared, state)?);
        }

        for input in self.tasks.iter_mut().flat_map(|(task, _)| &mut task.inputs) {
            for (channel, time) in &times {
                if shared.graph.channels[*channel].topic == input.topic {
                    input.time = input.time.max(*time);
                }
            }
        }
        Ok(())
    }

    /// Lets one task take a step, writes its changelog records and commits. Returns false if no task has work.
    fn step(&mut self, flushes: bool) -> Result<bool> {
        let globals = Some(&self.globals);
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals };

        // The earliest task is tried first, and then all tasks in their order.
        let earliest = earliest_task(&mut self.tasks, shared, self.now);
        for index in earliest.into_iter().chain(0..self.tasks.len()) {
            let (task, state) = &mut self.tasks[index];
            let has_stepped = task.step(shared, state, &mut self.out, self.now)?;
            let needs_flush = flushes && !state.caches.is_empty();
            if needs_flush {
                task.flush(shared, state, &mut self.out, self.now)?;
            }
            if has_stepped || needs_flush {
                for pending in std::mem::take(&mut self.out.letters) {
                    let letter =
                        pending.complete(self.sources.get(&pending.source), shared, &mut self.out.rejections)?;
                    self.out.push(letter);
                }
                crate::member::log_changes(shared, task, state, &mut self.out);
                state.commit_without_disk();
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs an interactive query on all partitions of a store, and merges their rows.
    #[doc(hidden)]
    pub fn query(&self, query: &Query) -> Result<Rows> {
        let graph = &self.topology.0;
        let store = query.store_in(graph)?;
        let owners = self.tasks.iter().filter(|(task, _)| graph.parts[task.id.part].stores.contains(&store));
        let global = graph.global_stores().any(|global| global == store).then_some(&self.globals);

        let mut rows = Rows::default();
        for state in owners.map(|(_, state)| state).chain(global) {
            rows.merge(query.run(state, store)?);
        }
        Ok(rows)
    }
}

/// The index of the task that should run next, so that no task gets ahead of the others in event time.
///
/// A task that has yet to emit results of an earlier record comes first. Otherwise it is the task with the earliest
/// record, or `None` once no external topic has a record left.
fn earliest_task(tasks: &mut [(Task, State)], shared: Shared<'_>, now: Now) -> Option<usize> {
    let mut earliest = None;
    let mut has_external = false;
    for (index, (task, _)) in tasks.iter_mut().enumerate() {
        if task.has_unfinished_work() {
            return Some(index);
        }
        for input in &mut task.inputs {
            let Some(time) = input.first_time(shared, now.wall) else { continue };
            has_external |= shared.graph.topics[input.topic].role == TopicRole::External;
            // At equal times a table comes before a stream, so that a join sees the update.
            let rank = (time, input.is_stream(shared.graph), index);
            earliest = Some(earliest.map_or(rank, |earliest| rank.min(earliest)));
        }
    }
    earliest.filter(|_| has_external).map(|(.., index)| index)
}
