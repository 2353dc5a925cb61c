//! One task, with a clock that its operators advance and with calls that end when a test says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Poll, Waker};
use std::time::Duration;

use highwater_serdes::Data;

use super::*;
use crate::layout::Layout;
use crate::{
    Builder, Call, CallOutcome, Driver, Executor, JoinWindow, RawRecord, RunningCall, Settings, Stream, Topology,
    Windows,
};

const ID: TaskId = TaskId { part: 0, partition: 0 };
const LATENCY: Duration = Duration::from_millis(5);
const WINDOW: Duration = Duration::from_millis(100);

/// Milliseconds.
#[derive(Default)]
struct Clock(AtomicU64);

/// Runs three calls at once, which must not wait for anything.
struct Inline;

struct Fixture {
    topology: Topology,
    layout: Layout,
    settings: Settings,
    task: Task,
    state: State,
    now: Now,
}

impl Driver for Clock {
    fn elapsed(&self) -> Duration {
        Duration::from_millis(self.0.load(Relaxed))
    }

    fn call_latency(&self) -> Duration {
        LATENCY
    }
}

impl Executor for Inline {
    fn concurrency(&self) -> usize {
        3
    }

    fn timeout(&self) -> Duration {
        Duration::MAX
    }

    fn spawn(&self, call: Call, _: Option<Waker>) -> Box<dyn RunningCall> {
        Box::new(call)
    }
}

impl RunningCall for Call {
    fn try_finish(&mut self) -> Option<CallOutcome> {
        match self.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(CallOutcome::Returned(output)),
            Poll::Pending => None,
        }
    }

    fn finish(&mut self) -> CallOutcome {
        self.try_finish().unwrap()
    }
}

impl Fixture {
    fn new(define: impl FnOnce(&Builder, Arc<Clock>)) -> Self {
        let builder = Builder::new();
        let clock = Arc::new(Clock::default());
        define(&builder, Arc::clone(&clock));
        let topology = builder.build().unwrap();

        let graph = &*topology.0;
        let layout = Layout::plan(graph, Layout::names(graph, "app"), &vec![Some(1); graph.topics.len()]).unwrap();
        let keys = [("application.id".to_owned(), "app".to_owned())].into();
        let settings = Settings { driver: clock, ..Settings::parse(&keys).unwrap() };
        let task = start(Shared { graph, layout: &layout, settings: &settings, globals: None }, -1);
        let state = State::new(graph, &graph.parts[0].stores);
        Self { topology, layout, settings, task, state, now: Now::default() }
    }

    /// Adds records whose keys and values are their timestamps modulo 1000.
    fn write(&mut self, topic: &str, times: impl IntoIterator<Item = i64>) {
        let input = self.task.inputs.iter_mut().find(|input| input.partition.topic == topic).unwrap();
        for timestamp in times {
            let offset = input.fetched.unwrap();
            let key = Some((timestamp % 1000).to_be_bytes().to_vec().into());
            input.extend(vec![RawRecord { offset, timestamp, value: key.clone(), key, headers: Vec::new() }]);
            input.reach_end(offset + 1);
        }
    }

    /// Takes all possible steps, and then lets the running calls end. Returns the values of each step that has any.
    fn run(&mut self) -> Vec<Vec<i64>> {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };
        let mut out = Output::default();
        let mut steps = Vec::new();
        while self.task.step(shared, &mut self.state, &mut out, self.now).unwrap() {
            self.task.check();
            let values: Vec<_> =
                out.take().into_iter().map(|record| i64::decode(&record.value.unwrap()).unwrap()).collect();
            steps.extend((!values.is_empty()).then_some(values));
        }

        assert!(self.task.poll_timeout(shared).is_none_or(|at| at > self.now.mono), "it would spin");
        self.now.mono = self.now.mono + LATENCY;
        steps
    }

    /// Starts the task again with its state, and without the records that it has not taken.
    fn restart(&mut self) {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };
        self.task = start(shared, self.task.stream_time);
    }

    fn reported_time(&mut self) -> i64 {
        let shared = Shared { graph: &self.topology.0, layout: &self.layout, settings: &self.settings, globals: None };
        self.task.output_times(shared, &mut self.state).unwrap()[0].1
    }
}

fn start(shared: Shared<'_>, stream_time: i64) -> Task {
    let mut task = Task::new(shared, ID, &BTreeMap::new(), stream_time, Now::default());
    for input in &mut task.inputs {
        input.reach_end(0);
        input.lag = Some(0);
    }
    task
}

fn looked_up(builder: &Builder) -> Stream<i64, i64> {
    builder.stream("in").map_values_async("lookup", Inline, |_, value: i64| async move { Ok(value) })
}

/// Each record takes half a slice.
fn write_slowly(stream: &Stream<i64, i64>, clock: Arc<Clock>) {
    stream.peek(move |_, _| _ = clock.0.fetch_add(5, Relaxed)).to("out");
}

fn final_keys(input: &Stream<i64, i64>) -> Stream<i64, i64> {
    let counts = input.group_by_key().windowed_by(Windows::tumbling(WINDOW)).final_results().count("counts");
    counts.to_stream().map(|window, _| (window.key, window.key))
}

#[test]
fn calls_run_at_once_up_to_their_limit() {
    let mut fixture = Fixture::new(|builder, _| looked_up(builder).to("out"));
    fixture.write("in", 1..=5);
    assert!(fixture.run().is_empty());
    assert_eq!(fixture.run().concat(), [1, 2, 3]);
    assert_eq!(fixture.run().concat(), [4, 5]);
    assert!(fixture.task.is_drained());
}

#[test]
fn the_next_owner_finishes_exactly_the_records_in_flight() {
    let mut fixture = Fixture::new(|builder, _| looked_up(builder).to("out"));
    fixture.write("in", 1..=5);
    fixture.run();
    assert_eq!(fixture.run().concat(), [1, 2, 3]);

    fixture.restart();
    fixture.write("in", [6]);
    fixture.run();
    assert_eq!(fixture.run().concat(), [4, 5, 6]);
}

#[test]
fn progress_does_not_pass_a_record_in_flight() {
    let mut fixture = Fixture::new(|builder, _| final_keys(&looked_up(builder).repartition("all", None)).to("out"));
    fixture.write("in", [10, 20]);
    fixture.run();
    assert_eq!(fixture.reported_time(), 10);
    assert!(fixture.task.has_unfinished_work());

    fixture.run();
    assert_eq!(fixture.reported_time(), 20);
}

#[test]
fn a_table_does_not_overtake_a_record_in_flight() {
    let mut fixture = Fixture::new(|builder, _| {
        let updates = builder.stream::<i64, i64>("table").group_by_key().count("updates");
        looked_up(builder).join_table("join", &updates, |_, count| count).to("out");
    });
    fixture.write("table", [1000, 3000]);
    fixture.write("in", [2000]);
    fixture.run();
    assert_eq!(fixture.run().concat(), [1]);
}

#[test]
fn slow_final_results_take_several_steps() {
    let mut fixture = Fixture::new(|builder, clock| write_slowly(&final_keys(&builder.stream("in")), clock));
    fixture.write("in", [1, 2, 3, 4, 5, 900]);
    assert_eq!(fixture.run(), [vec![1, 2], vec![3, 4], vec![5]]);
}

#[test]
fn slow_final_results_are_not_overtaken_by_another_branch() {
    let mut fixture = Fixture::new(|builder, clock| {
        let input = builder.stream("in");
        write_slowly(&final_keys(&input).merge(&input.filter(|key, _| *key == 900)), clock);
    });
    fixture.write("in", [1, 2, 3, 900]);
    assert_eq!(fixture.run(), [[1, 2, 3, 900]]);
}

#[test]
fn slow_unmatched_records_take_several_steps() {
    let mut fixture = Fixture::new(|builder, clock| {
        let [left, right] = ["in", "other"].map(|topic| builder.stream::<i64, i64>(topic));
        write_slowly(&left.left_join("join", &right, JoinWindow::within(WINDOW), |left, _| left), clock);
    });
    fixture.write("in", [1, 2, 3, 900]);
    assert_eq!(fixture.run(), [vec![1, 2], vec![3]]);
}

/// The last record was in a call when its task moved. Its time was never reported, so the last windows of the other
/// partitions stayed open.
#[test]
fn the_next_owner_reports_the_time_of_the_records_in_flight() {
    let mut fixture =
        Fixture::new(|builder, _| final_keys(&looked_up(builder).map(|key, value| (value, key))).to("out"));
    fixture.write("in", [10, 500]);
    fixture.run();
    assert_eq!(fixture.reported_time(), 10);

    fixture.restart();
    fixture.run();
    fixture.run();
    assert_eq!(fixture.reported_time(), 500);
}

/// Regression: every key started from nothing, beside its old entry.
#[test]
fn a_task_stops_if_the_key_type_no_longer_finds_its_state() {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Account {
        id: i64,
    }
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Customer {
        id: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        region: Option<i64>,
    }
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    struct Regional {
        id: i64,
        region: Option<i64>,
    }
    impl highwater_serdes::Json for Account {}
    impl highwater_serdes::Json for Customer {}
    impl highwater_serdes::Json for Regional {}

    fn count<K: Data>(builder: &Builder, is_windowed: bool) {
        let grouped = builder.stream::<K, i64>("in").group_by_key();
        if is_windowed {
            grouped.windowed_by(Windows::tumbling(WINDOW)).count("counts");
        } else {
            grouped.count("counts");
        }
    }

    for is_windowed in [false, true] {
        for (define, expected) in [
            (count::<Customer> as fn(&Builder, bool), None),
            (count::<Regional> as fn(&Builder, bool), Some(crate::Fault::StoreChanged)),
        ] {
            let mut old = Fixture::new(|builder, _| count::<Account>(builder, is_windowed));
            let value = Some(1_i64.to_be_bytes().to_vec().into());
            old.task.inputs[0].extend(vec![RawRecord {
                key: Some(r#"{"id":1}"#.into()),
                value,
                ..RawRecord::default()
            }]);
            old.task.inputs[0].reach_end(1);
            old.run();
            old.state.seal(|_, _, _| {});
            old.state.commit_without_disk();

            let mut new = Fixture::new(|builder, _| define(builder, is_windowed));
            let shared = Shared { graph: &new.topology.0, layout: &new.layout, settings: &new.settings, globals: None };
            let outcome = new.task.step(shared, &mut old.state, &mut Output::default(), new.now);
            assert_eq!(outcome.err().and_then(|error| error.fault()), expected);
        }
    }
}
