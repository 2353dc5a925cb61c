//! Tasks that exchange records and reports through logs in memory. Each test decides which task runs when.

mod producers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_base::time::{Now, WallMs};
use highwater_client_machine::{OutgoingRecord, TopicPartition};
use highwater_serdes::Data;

use super::{Ledger, LogEnds, TopicEnds};
use crate::context::{Output, Shared};
use crate::layout::{Layout, TaskId};
use crate::state::State;
use crate::task::Task;
use crate::topology::TopicRole;
use crate::{Builder, JoinWindow, RawRecord, Settings, Stream, Topology, Windows};

const IDLE: Duration = Duration::from_secs(1);
const WALL_MS: i64 = 1_000_000;
/// A timestamp from a clock that is half an hour fast.
const AHEAD: i64 = WALL_MS + 1_800_000;
const WINDOW: Duration = Duration::from_millis(10);
const FAST: TaskId = TaskId { part: 0, partition: 0 };
const SLOW: TaskId = TaskId { part: 0, partition: 1 };
const READER: TaskId = TaskId { part: 1, partition: 0 };

type Logs = BTreeMap<TopicPartition, Vec<RawRecord>>;

/// An application whose external topics have two partitions.
struct Application {
    topology: Topology,
    layout: Layout,
    settings: Settings,
    tasks: BTreeMap<TaskId, (Task, State)>,
    logs: Logs,
    /// A topic whose fetches do not arrive.
    unfetched: &'static str,
    now: Now,
}

impl Application {
    fn new(define: impl FnOnce(&Builder)) -> Self {
        Self::with_delay(0, define)
    }

    fn with_delay(delay_ms: u32, define: impl FnOnce(&Builder)) -> Self {
        let builder = Builder::new();
        define(&builder);
        let topology = builder.build().unwrap().with_delay(delay_ms);
        let graph = &topology.0;
        let existing: Vec<_> =
            graph.topics.iter().map(|topic| (topic.role == TopicRole::External).then_some(2)).collect();

        // The tests write one key to all partitions.
        let keys = [("application.id", "app"), ("deserialization.exception.handler", "skip"), ("check.keys", "false")];
        let mut application = Self {
            layout: Layout::plan(graph, Layout::names(graph, "app"), &existing).unwrap(),
            settings: Settings::parse(&keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into()).unwrap(),
            topology: topology.clone(),
            tasks: BTreeMap::new(),
            logs: Logs::new(),
            unfetched: "",
            now: Now { wall: WallMs(WALL_MS), ..Now::default() },
        };
        for id in application.layout.clone().tasks(graph) {
            application.start(id);
        }
        application
    }

    /// Starts a task, or starts it again from its last commit.
    fn start(&mut self, id: TaskId) {
        let graph = &*self.topology.0;
        let shared = Shared { graph, layout: &self.layout, settings: &self.settings, globals: None };
        let (old, state) = self.tasks.remove(&id).unzip();
        let state = state.unwrap_or_else(|| State::new(graph, &graph.parts[id.part].stores));
        let inputs = old.iter().flat_map(|task| &task.inputs);
        let positions = inputs.filter_map(|input| Some((input.topic, input.offset_to_commit()?))).collect();

        let mut task = Task::new(shared, id, &positions, -1, self.now);
        task.follow_progress(shared, &state, self.now).unwrap();
        self.tasks.insert(id, (task, state));
    }

    /// Writes records of the key "k", whose values are their timestamps.
    fn write(&mut self, topic: &str, partition: i32, times: &[i64]) {
        let log = self.logs.entry(TopicPartition::new(topic, PartitionIndex(partition))).or_default();
        for &timestamp in times {
            let value = Some(timestamp.to_be_bytes().to_vec().into());
            log.push(RawRecord {
                offset: log.len() as i64,
                timestamp,
                key: Some("k".into()),
                value,
                headers: Vec::new(),
            });
        }
    }

    /// Lets each of these tasks fetch, work, probe and commit. Returns the new values of the topic "out".
    fn run(&mut self, ids: &[TaskId]) -> Vec<i64> {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };
        for id in ids {
            let peers = self.tasks.values().filter(|(peer, _)| peer.id.part == id.part);
            let peer_time = peers.map(|(peer, _)| peer.stream_time).max().unwrap();
            let (task, state) = self.tasks.get_mut(id).unwrap();
            task.handle_peer_time(peer_time);
            fetch(task, &self.logs, self.unfetched);

            let mut out = Output::default();
            while task.step(shared, state, &mut out, self.now).unwrap() {}
            probe(task, shared, &self.logs, self.now);
            while task.step(shared, state, &mut out, self.now).unwrap() {}

            let mut ledger = Ledger::default();
            task.seal_progress(shared, state, &mut ledger, self.now.mono).unwrap();
            state.seal(|_, _, _| {});
            state.commit_without_disk();
            ledger.note_sent(std::mem::take(&mut out.authors));
            append(out.take(), &mut self.logs, &mut ledger);
            append(ledger.into_records(shared).unwrap(), &mut self.logs, &mut Ledger::default());
        }
        let results = self.logs.extract_if(.., |partition, _| partition.topic == "out").flat_map(|(_, log)| log);
        results.map(|record| i64::decode(&record.value.unwrap()).unwrap()).collect()
    }

    /// Runs all tasks until every partition has long been idle.
    fn pause(&mut self) -> Vec<i64> {
        let all: Vec<_> = self.tasks.keys().copied().collect();
        let mut results = Vec::new();
        for _ in 0..6 {
            results.extend(self.run(&all));
            self.wait(IDLE);
        }
        results
    }

    fn wait(&mut self, time: Duration) {
        self.now.mono = self.now.mono + time;
    }
}

fn fetch(task: &mut Task, logs: &Logs, unfetched: &str) {
    for input in task.inputs.iter_mut().filter(|input| input.partition.topic != unfetched) {
        let log = logs.get(&input.partition).map_or(&[][..], Vec::as_slice);
        input.extend(log[input.fetched.unwrap_or(0) as usize..].to_vec());
        input.reach_end(log.len() as i64);
        input.lag = Some(0);
    }
}

fn probe(task: &mut Task, shared: Shared<'_>, logs: &Logs, now: Now) {
    let mut topics = BTreeSet::new();
    task.begin_probe(shared, now, &mut topics);

    let mut ends = LogEnds::default();
    for topic in &topics {
        let end = |index| logs.get(&TopicPartition::new(topic, PartitionIndex(index))).map_or(0, Vec::len) as i64;
        let place = shared.layout.names.iter().position(|name| **name == **topic).unwrap();
        ends.0.insert(topic.clone(), TopicEnds::new(shared.layout.ids[place], vec![Some(end(0)), Some(end(1))]));
    }
    task.handle_log_ends(&ends, shared);
}

fn append(records: Vec<OutgoingRecord>, logs: &mut Logs, ledger: &mut Ledger) {
    for OutgoingRecord { topic, partition, timestamp, key, value, headers } in records {
        let partition = TopicPartition::new(&*topic, partition.unwrap_or(PartitionIndex(0)));
        let log = logs.entry(partition.clone()).or_default();
        let offset = log.len() as i64;
        log.push(RawRecord { offset, timestamp: timestamp.map_or(0, |time| time.0), key, value, headers });
        ledger.note_appended(partition, Offset(offset)..Offset(offset + 1));
    }
}

/// Sends a stream to a window in one task, and to "out" in the order in which that task takes it.
fn gather(stream: &Stream<String, i64>) {
    let gathered = stream.repartition("all", Some(1));
    gathered.to("out");
    _ = gathered.group_by_key().windowed_by(Windows::tumbling(WINDOW)).count("counts");
}

fn gathering() -> Application {
    Application::new(|builder| gather(&builder.stream("in")))
}

const NOTHING: [i64; 0] = [];

#[test]
fn records_are_merged_by_time_and_keep_the_order_of_their_partition() {
    let mut app = gathering();
    app.write("in", 0, &[10, 30, 25, 50]);
    app.write("in", 1, &[20, 40]);
    assert_eq!(app.run(&[FAST, READER]), NOTHING);
    assert_eq!(app.run(&[SLOW, READER]), [10, 20, 30, 25, 40]);
}

#[test]
fn an_empty_partition_holds_nobody_back_after_the_idle_time() {
    let mut app = gathering();
    app.write("in", 0, &[10]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), NOTHING);
    app.wait(IDLE);
    assert_eq!(app.run(&[READER]), [10]);

    app.write("in", 0, &[20]);
    assert_eq!(app.run(&[FAST, READER]), [20], "it stays idle");
}

#[test]
fn an_idle_writer_that_has_stopped_is_waited_for_once_it_has_input() {
    let mut app = gathering();
    app.run(&[FAST, SLOW, READER]);
    app.wait(IDLE);
    app.run(&[READER]);

    app.write("in", 1, &[10, 60]);
    app.write("in", 0, &[50]);
    app.wait(100 * IDLE);
    assert_eq!(app.run(&[FAST, READER]), NOTHING);
    assert!(app.tasks[&READER].0.awaited_task().unwrap().contains("app-all-repartition from partition 1"));
    assert_eq!(app.run(&[SLOW, READER]), [10, 50]);
}

/// A partition of the new topic had as many records as the old one, so its writer seemed idle and they became late.
#[test]
fn a_writer_is_not_idle_by_its_offsets_in_a_deleted_topic() {
    let mut app = gathering();
    app.write("in", 1, &[10]);
    assert_eq!(app.pause(), [10]);

    let input = app.tasks[&SLOW].0.inputs[0].topic;
    app.layout.ids[input] += 1;
    app.logs.retain(|partition, _| partition.topic != "in");
    app.tasks.remove(&SLOW);
    app.write("in", 0, &[30]);
    app.write("in", 1, &[20]);
    assert_eq!(app.run(&[FAST, READER]), NOTHING);

    app.start(SLOW);
    assert_eq!(app.pause(), [20, 30]);
}

#[test]
fn a_writer_that_filters_everything_still_makes_progress() {
    let mut app = Application::new(|builder| gather(&builder.stream("in").filter(|_, time: &i64| time % 2 == 0)));
    app.write("in", 0, &[10, 20]);
    app.write("in", 1, &[15]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), NOTHING);

    app.wait(app.settings.time_filtered);
    app.write("in", 1, &[25]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), [10], "by the lowest timestamp");
}

#[test]
fn a_report_counts_only_with_its_records_also_after_a_restart() {
    let mut app = gathering();
    app.write("in", 0, &[20]);
    app.write("in", 1, &[10, 30]);
    app.run(&[FAST, READER]);

    app.unfetched = "app-all-repartition";
    assert_eq!(app.run(&[SLOW, READER]), NOTHING);
    app.start(READER);
    app.unfetched = "";
    assert_eq!(app.run(&[READER]), [10, 20]);
}

#[test]
fn a_buffer_continues_in_the_middle_of_a_chunk_after_a_restart() {
    let mut app = gathering();
    let times: Vec<_> = (0..5000).collect();
    app.write("in", 0, &times);
    // It is larger than a chunk.
    app.logs.values_mut().next().unwrap()[2010].headers.push(("large".to_owned(), Some(vec![7; 200_000].into())));
    app.write("in", 1, &[2000]);
    assert_eq!(app.run(&[FAST, SLOW, READER]).len(), 2002);

    app.start(READER);
    app.wait(IDLE);
    assert_eq!(app.run(&[READER]), times[2001..]);
}

#[test]
fn records_without_a_report_are_read_after_a_timeout() {
    let mut app = gathering();
    app.write("app-all-repartition", 0, &[7, 5]);
    app.write("in", 0, &[10]);
    app.write("in", 1, &[10]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), NOTHING);
    app.wait(3 * IDLE);
    assert_eq!(app.run(&[READER]), [7, 5, 10, 10]);
}

#[test]
fn a_window_closes_by_the_slowest_writer_without_a_later_record() {
    let mut app = Application::new(|builder| {
        let early = builder.stream::<String, i64>("in").filter(|_, time| *time < 10).repartition("all", Some(1));
        early.group_by_key().windowed_by(Windows::tumbling(WINDOW)).final_results().count("counts").to("out");
    });
    app.settings.time_filtered = Duration::ZERO;
    app.write("in", 0, &[1, 2, 50]);
    app.write("in", 1, &[3]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), NOTHING);
    app.write("in", 1, &[4, 10]);
    assert_eq!(app.run(&[SLOW, READER]), [4]);
}

#[test]
fn progress_does_not_pass_the_unmatched_records_of_a_join() {
    let mut app = Application::new(|builder| {
        let left = builder.stream::<String, i64>("left");
        let window = JoinWindow::within(WINDOW).grace(10 * WINDOW);
        gather(&left.left_join("join", &builder.stream::<String, i64>("right"), window, |left, _| left));
    });
    app.write("left", 0, &[10, 50]);
    app.write("right", 0, &[50]);
    app.write("right", 1, &[900]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), NOTHING, "the match at 50 is written, and 10 is not");
    app.write("right", 0, &[900]);
    assert_eq!(app.run(&[FAST, READER]), [10, 50]);
}

#[test]
fn a_table_does_not_overtake_a_stream_whose_fetch_is_late() {
    let mut app = Application::new(|builder| {
        let table = builder.table::<String, i64>("table");
        builder.stream::<String, i64>("in").join_table("join", &table, |_, version| version).to("out");
    });
    app.write("table", 0, &[10]);
    app.run(&[FAST]);

    app.write("in", 0, &[20]);
    app.write("table", 0, &[30]);
    app.unfetched = "in";
    app.run(&[FAST]);
    app.unfetched = "";
    assert_eq!(app.run(&[FAST]), [10]);
}

#[test]
fn an_input_does_not_wait_for_its_own_repartition() {
    let mut app = Application::new(|builder| {
        let input = builder.stream::<String, i64>("in");
        let counts = input.group_by(|key, _| key.clone()).count("counts");
        input.left_join_table("join", &counts, |time, _| time).to("out");
    });
    app.write("in", 0, &[10, 20, 30]);
    assert_eq!(app.run(&[FAST]), [10, 20, 30]);
}

#[test]
fn a_repartition_that_leads_to_no_window_or_join_has_no_progress() {
    let app = Application::new(|builder| builder.stream::<i64, i64>("in").group_by(|_, it| *it).count("n").to("out"));
    assert!(app.topology.0.channels.is_empty());
}

#[test]
fn records_that_were_given_up_are_fetched_again() {
    let mut app = gathering();
    app.write("in", 0, &[10, 20, 30]);
    app.write("in", 1, &[30]);
    let (task, _) = app.tasks.get_mut(&FAST).unwrap();
    fetch(task, &app.logs, "");

    assert_eq!(task.inputs[0].truncate(0), Some(1));
    assert_eq!(app.run(&[FAST, SLOW, READER]), [10, 20, 30, 30]);
}

/// The task in the middle had reported that it was caught up while its window was about to close.
#[test]
fn a_task_is_not_idle_before_its_windows_have_followed_its_own_idle_writers() {
    let mut app = Application::new(|builder| {
        let early = builder.stream::<String, i64>("in").filter(|_, time| *time < 10).repartition("first", Some(1));
        let counts = early.group_by_key().windowed_by(Windows::tumbling(WINDOW)).final_results().count("first");
        gather(&counts.to_stream().map(|window, count| (window.key, count.unwrap())));
    });
    let last = TaskId { part: 2, partition: 0 };
    app.settings.time_filtered = Duration::ZERO;
    app.write("in", 0, &[1, 50]);
    app.write("in", 1, &[1]);
    app.run(&[FAST, SLOW, READER, last]);
    app.wait(IDLE);

    assert_eq!(app.run(&[last]), NOTHING);
    assert!(!app.tasks[&last].0.is_drained());
    assert_eq!(app.run(&[READER, last]), [2]);
}

#[test]
fn the_records_of_a_single_lane_are_not_buffered() {
    let mut app = Application::new(|builder| gather(&builder.stream("in").repartition("first", Some(1))));
    let last = TaskId { part: 2, partition: 0 };
    app.write("in", 0, &[10, 30]);
    app.write("in", 1, &[20, 30]);
    app.run(&[FAST, SLOW, READER]);

    let shared = Shared { graph: &app.topology.0, layout: &app.layout, settings: &app.settings, globals: None };
    let (task, state) = app.tasks.get_mut(&last).unwrap();
    fetch(task, &app.logs, "");
    let mut out = Output::default();
    while task.step(shared, state, &mut out, app.now).unwrap() {
        assert_eq!(task.held_records(), 0);
    }
    assert_eq!(out.processed, 4);
}

#[test]
fn a_partition_with_only_unreadable_records_holds_back_until_it_is_idle() {
    let mut app = gathering();
    app.write("in", 0, &[10]);
    let mut round = || {
        app.write("in", 1, &[-5]);
        app.wait(IDLE / 2);
        app.run(&[FAST, SLOW, READER])
    };
    assert!((0..20).all(|_| round().is_empty()));
    assert_eq!(app.pause(), [10]);
}

#[test]
fn a_topic_with_append_times_is_read_in_the_order_of_its_offsets() {
    let mut app = gathering();
    app.settings.append_time_topics.insert(app.topology.0.channels[0].topic);
    app.start(READER);
    app.write("in", 0, &[10, 20]);
    assert_eq!(app.run(&[FAST, READER]), [10, 20]);
}

/// All partitions were idle, and the reader followed the writer that had no result pending. The other's came late.
/// So did the result of a record that arrived within the grace period, when no writer had one pending.
#[test]
fn an_idle_reader_does_not_pass_a_result_that_is_pending_behind_a_repartition() {
    check_rollup([[1, 15], [20, 20]]);
    check_rollup([[15, 15], [9, 20]]);
}

/// Counts the final results of the records before 10, with a pause after each burst.
fn check_rollup(bursts: [[i64; 2]; 2]) {
    let mut app = Application::new(|builder| {
        let early = builder.stream::<String, i64>("in").filter(|_, time| *time < 10).repartition("first", Some(2));
        let windows = Windows::tumbling(WINDOW);
        let counts = early.group_by_key().windowed_by(windows.grace(WINDOW)).final_results().count("first");
        let results = counts.to_stream().map(|window, count| (window.key, count)).repartition("all", Some(1));
        results.group_by_key().windowed_by(windows).count("second").to("out");
    });

    app.settings.time_filtered = Duration::ZERO;

    let mut counted = Vec::new();
    for times in bursts {
        app.write("in", 0, &times);
        counted.extend(app.pause());
    }
    assert_eq!(counted, [1]);
}

fn left_join(builder: &Builder) -> Stream<String, i64> {
    let window = JoinWindow::within(WINDOW).grace(10 * WINDOW);
    let right = builder.stream::<String, i64>("right");
    builder.stream::<String, i64>("left").left_join("join", &right, window, |left, _| left)
}

/// An unmatched record at 10 is pending in one partition, and the other has a match at 50.
fn with_pending_record(define: fn(&Builder)) -> Application {
    let mut app = Application::new(define);
    app.write("left", 1, &[10]);
    app.write("left", 0, &[50]);
    app.write("right", 0, &[50]);
    assert_eq!(app.pause(), NOTHING);
    app
}

/// In a pause, the reader went on to the match, and the unmatched record came late.
#[test]
fn an_idle_task_emits_its_unmatched_records_by_the_time_of_its_peers() {
    let topologies: [fn(&Builder); 2] =
        [|builder| gather(&left_join(builder)), |builder| gather(&left_join(builder).repartition("between", Some(2)))];
    for define in topologies {
        let mut app = with_pending_record(define);
        app.start(SLOW);
        app.start(READER);
        assert_eq!(app.pause(), NOTHING);

        app.write("right", 0, &[900]);
        assert_eq!(app.pause(), [10, 50]);
    }
}

#[test]
fn a_task_with_unfetched_input_does_not_adopt_the_time_of_its_peers() {
    let mut app = with_pending_record(|builder| gather(&left_join(builder)));
    app.write("right", 1, &[12]);
    app.write("left", 0, &[900]);
    app.unfetched = "right";
    assert_eq!(app.pause(), NOTHING);
    assert_eq!(app.tasks[&SLOW].0.stream_time, 50);

    app.unfetched = "";
    assert_eq!(app.pause(), [10, 50]);
}

#[test]
fn a_silent_join_holds_another_input_back_only_for_its_window() {
    let mut app = with_pending_record(|builder| {
        let both = left_join(builder).repartition("joined", Some(2)).merge(&builder.stream("other"));
        both.to("out");
        _ = both.group_by_key().windowed_by(Windows::tumbling(WINDOW)).count("counts");
    });
    for partition in 0..2 {
        app.write("other", partition, &[60]);
    }
    assert_eq!(app.pause(), NOTHING);

    for partition in 0..2 {
        app.write("other", partition, &[900]);
    }
    let mut results = app.pause();
    results.sort_unstable();
    assert_eq!(results, [50, 60, 60, 900, 900]);
}
