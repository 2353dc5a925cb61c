//! What a seed of Streams or SQL computes, on which input, and under which circumstances.
//!
//! All records are text. A key is `kN`, and a value `kM,NUMBER`: a reference to another key, and a number that no other
//! record has. The streams are `a` and `b`, and the tables `t` and `u`.

pub(crate) mod batch;
pub(crate) mod counts;
mod input;
mod late;
mod misplaced;
mod oddities;
mod operator;

use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::Partitioner;
use highwater_sim::rng::{Concern, Stream};
use highwater_streams_engine::{Fault, RawRecord};
use highwater_streams_sim::internal::{Change, Comparison, InputRecord, Intervention, Scenario, Stop};

use self::batch::{Event, Row};
use self::misplaced::{EarlierKeys, Misplaced, Moment};
use self::oddities::Oddities;
pub(crate) use self::oddities::is_large;
pub(crate) use self::operator::Operator;
use crate::Service;

/// The topic of the query's result.
pub(crate) const OUTPUT: &str = "out";
/// The random stream that decides about caches.
const CACHES_STREAM: u64 = 63_900;
/// The one that decides about partitioners and a re-created output.
const OUTSIDE_STREAM: u64 = 63_850;

/// One query with its circumstances.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub query: Query,
    is_sql: bool,
    /// What its windows and joins of streams go by.
    pub by: By,
    /// The size of a window, the gap of a session, or the reach of a join.
    pub size_ms: i64,
    pub grace_ms: i64,
    /// Whether an operator fails on the final results whose sum is a multiple of five.
    pub has_failing_results: bool,
    /// The simulated time that a closure takes for each record of a stream.
    pub cost: Duration,
    /// The number of a record, and the much longer time that the closure takes for it.
    pub slow_record: Option<(i64, Duration)>,
    /// The concurrency of an asynchronous operator that reads the streams' values.
    pub concurrency: Option<usize>,
    /// More operators, whose every record is compared with the test driver's.
    pub replay: Option<Replay>,
    /// Whether SQL repartitions the sources of a join although they have its key.
    pub repartitions_sources: bool,
    /// Whether the records of final results are combined into partial aggregates.
    pub combines: bool,
    /// Whether the updates of an aggregation are coalesced.
    pub coalesces: bool,
    pub oddities: Oddities,
    pub partitions: i32,
    /// The inputs whose keys are placed by librdkafka's partitioner.
    crc32_inputs: &'static [&'static str],
    misplaced: Option<Misplaced>,
    is_live: bool,
    intervention: Option<Intervention>,
}

/// Aggregates are `COUNT,SUM` of the numbers, and the results of joins `LEFT,RIGHT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    /// The aggregate of `a`.
    Totals,
    /// The aggregate of `a` in windows, of which each record is in this many.
    Windows {
        overlap: i64,
        is_final: bool,
    },
    Sessions {
        is_final: bool,
    },
    /// `a` joined with `b`.
    Pairs(JoinKind),
    /// `a` left-joined with `t` as of each record's time.
    Lookup,
    /// That lookup, regrouped by the reference of `t`, in final tumbling windows. In SQL it is two queries.
    Chain,
    /// `t` joined with `u` by their keys.
    Tables(JoinKind),
    /// `t` joined with the row of `u` that it refers to.
    ForeignKey(JoinKind),
    /// The aggregate of `t` by its references.
    Regrouped,
    /// Final tumbling windows, kept by a processor and emitted by its punctuation. Not in SQL.
    Punctuated,
    /// The sums of final tumbling windows, all under one key, in windows of twice the size. Not in SQL.
    Rollup,
    /// Not in Streams.
    Sql(Operator),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Full,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Key,
    /// It needs a repartition.
    Reference,
}

/// Operators on an input with late records, whose results depend on the exact order of processing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    Windows,
    Joins,
    Processors,
}

impl Job {
    pub fn draw(service: Service, rng: &mut Stream) -> Self {
        let mut job = Self {
            query: Query::draw(service, rng),
            is_sql: service != Service::Streams,
            by: if rng.chance(800) { By::Reference } else { By::Key },
            size_ms: *rng.pick(&[40, 60, 100]),
            grace_ms: *rng.pick(&[0, 0, 15, 40]),
            has_failing_results: service == Service::Streams && rng.chance(500),
            cost: Duration::from_micros(rng.skewed(1, 2_000)),
            slow_record: None,
            concurrency: None,
            replay: None,
            repartitions_sources: false,
            combines: false,
            coalesces: false,
            oddities: Oddities::default(),
            partitions: *rng.pick(&[1, 2, 2, 2, 3, 3, 3, 4]),
            crc32_inputs: &[],
            misplaced: None,
            is_live: rng.chance(500),
            intervention: None,
        };

        if service == Service::Streams && rng.chance(150) {
            job.replay = Some(*rng.pick(&[Replay::Windows, Replay::Joins, Replay::Processors]));
            job.query = *rng.pick(&[Query::Totals, Query::Windows { overlap: 2, is_final: true }]);
            job.by = By::Key;
            job.partitions = job.partitions.clamp(2, 3);
        }
        if job.query.inputs().contains(&"a") && rng.chance(200) {
            job.cost = Duration::from_millis(rng.between(30, 120));
        }

        // The punctuation emits many results in one call, which would fail as a whole.
        job.has_failing_results &= job.query != Query::Punctuated;
        job.is_live &= job.may_be_live();
        if rng.chance(400) {
            let change = job.draw_change(rng);
            job.is_live |= matches!(change, Change::RecreateInput(_) | Change::TrimInput(_));
            job.intervention = Some(Intervention { after: Duration::from_millis(rng.between(1_500, 8_000)), change });
        }
        if service == Service::Streams && job.replay.is_none() {
            job.slow_record =
                rng.chance(80).then(|| (rng.between(1, 100) as i64, Duration::from_millis(rng.between(1_000, 5_000))));
            job.concurrency = rng.chance(200).then(|| rng.skewed(1, 16) as usize);
        }

        job.repartitions_sources = service != Service::Streams && !job.is_direct() && rng.chance(300);
        job
    }

    /// Draws whether it combines and coalesces, from a stream of its own, so that a regression's seed keeps its input.
    pub fn with_caches(self, seed: u64) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, CACHES_STREAM);
        Self { combines: rng.chance(600), coalesces: rng.chance(250), ..self }
    }

    /// Draws another partitioner for the inputs that allow one, and whether the output of a SQL table is re-created.
    pub fn with_outside_changes(mut self, service: Service, seed: u64) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, OUTSIDE_STREAM);
        if self.replay.is_none() && rng.chance(250) {
            self.crc32_inputs = self.inputs_with_any_partitioner();
        }

        let may_recreate = service != Service::Streams && !self.yields_stream() && rng.chance(200);
        if let Some(intervention) = self.intervention.as_mut().filter(|_| may_recreate) {
            intervention.change = Change::RecreateOutput(OUTPUT.to_owned());
        }

        let is_checked = service == Service::Streams && self.is_direct() && self.partitions > 1;
        if is_checked && self.replay.is_none() && self.intervention.is_none() && rng.chance(400) {
            let moment = *rng.pick(&[Moment::First, Moment::Last]);
            let earlier_keys = *rng.pick(&[None, Some(EarlierKeys::Usual), Some(EarlierKeys::Custom)]);
            self.misplaced = Some(Misplaced { moment, earlier_keys });
            self.has_failing_results = false;
        }
        self
    }

    fn partitioner_of(&self, input: &str) -> Partitioner {
        if self.crc32_inputs.contains(&input) { Partitioner::Consistent } else { Partitioner::Murmur2 }
    }

    /// Draws the input.
    pub fn scenario(&self, rng: &mut Stream) -> Scenario {
        let mut live = input::draw(self, rng);
        let (_, others) = live.split_last_mut().expect("there is a closing burst");
        self.oddities.add_to(others, rng);
        if let Some(misplaced) = self.misplaced {
            misplaced.add_to(&mut live, self.partitions, self.partitioner_of(self.inputs()[0]));
        }

        // Amid faults an application seldom gets far enough ahead of a paused producer.
        let after_pause = self.oddities.pause.map(|pause| pause.apply(&mut live, rng));
        let reserve = after_pause.filter(|_| rng.chance(700)).unwrap_or(0);

        let backlog_bursts = if self.is_live { rng.skewed(1, live.len() as u64 / 2) as usize - 1 } else { live.len() };
        let backlog = live.drain(..backlog_bursts).flat_map(|burst| burst.records).collect();

        // All records that wait behind a repartition may be in one entry of a changelog, which must fit a segment.
        let is_direct = self.is_direct();
        let keys = [
            ("processing.exception.handler", "skip".to_owned()),
            ("stream.time.ahead.max.ms", "1000".to_owned()),
            ("stream.time.filtered.ms", "1000".to_owned()),
            ("partition.idle.ms", rng.skewed(100, 1_000).to_string()),
            ("topic.internal.segment.bytes", rng.skewed(if is_direct { 4_096 } else { 16_384 }, 20_000).to_string()),
        ];
        let mut scenario = Scenario {
            description: format!("{self:?}"),
            partitions: self.partitions,
            keys: keys.map(|(key, value)| (key.to_owned(), value)).into(),
            inputs: self.inputs().iter().map(|topic| (*topic).to_owned()).collect(),
            backlog,
            reserve: reserve.min(live.len()),
            live,
            outputs: [(OUTPUT.to_owned(), self.comparison())].into(),
            has_slow_closures: self.cost >= Duration::from_millis(30),
            intervention: self.intervention.clone(),
            stop: self.misplaced.map(|_| Stop { fault: Fault::KeysMisplaced, check: misplaced::check }),
            ..Scenario::default()
        };
        if self.misplaced.is_some() {
            scenario.keys.remove("processing.exception.handler");
        }

        if self.replay.is_none() && self.intervention.is_none() {
            let job = self.clone();
            scenario.count_check = Some(Arc::new(move |inputs, found| counts::check(&job, inputs, found)));

            let job = self.clone();
            scenario.letter_checks.insert(
                OUTPUT.to_owned(),
                Arc::new(move |inputs, letters, outcome| late::reconcile(&job, inputs, letters, outcome)),
            );
        }
        scenario
    }

    /// The `GRACE PERIOD` of its statement after a separator, unless it relies on the default.
    pub fn grace_clause(&self, separator: &str) -> String {
        if self.oddities.omits_grace {
            String::new()
        } else {
            format!("{separator}GRACE PERIOD {} MILLISECONDS", self.grace_ms)
        }
    }

    pub fn inputs(&self) -> &'static [&'static str] {
        match self.replay {
            None | Some(Replay::Windows) => self.query.inputs(),
            Some(Replay::Joins) => &["a", "b", "t"],
            Some(Replay::Processors) => &["a", "b", "t", "u"],
        }
    }

    /// Whether its result is a stream in SQL.
    pub fn yields_stream(&self) -> bool {
        matches!(self.query, Query::Pairs(_) | Query::Lookup)
            || matches!(self.query, Query::Sql(operator) if operator.yields_stream())
    }

    /// Keys that are repartitioned may have any partitioner. So may all others, if they have the same.
    fn inputs_with_any_partitioner(&self) -> &'static [&'static str] {
        let first = &self.inputs()[..1];
        match self.query {
            _ if self.repartitions_sources => first,
            Query::Pairs(_) | Query::Lookup | Query::Chain if self.by == By::Reference => first,
            Query::Totals
            | Query::Windows { .. }
            | Query::Sessions { .. }
            | Query::Pairs(_)
            | Query::Lookup
            | Query::Chain
            | Query::Tables(_)
            | Query::Regrouped => self.inputs(),
            Query::ForeignKey(_) | Query::Punctuated | Query::Rollup | Query::Sql(_) => &[],
        }
    }

    /// Whether one task reads each key's records in their own order.
    fn is_direct(&self) -> bool {
        self.by == By::Key && matches!(self.query, Query::Totals | Query::Lookup | Query::Windows { .. })
    }

    fn comparison(&self) -> Comparison {
        match self.query {
            Query::Totals | Query::Windows { is_final: false, .. } if self.coalesces => Comparison::Table,
            _ if self.is_direct() => Comparison::Records,
            Query::Sql(operator) if operator.yields_stream() || operator == Operator::Union => Comparison::Unordered,
            Query::Windows { is_final: true, .. }
            | Query::Sessions { is_final: true }
            | Query::Pairs(_)
            | Query::Lookup
            | Query::Chain
            | Query::Punctuated => Comparison::Unordered,
            Query::Totals
            | Query::Windows { is_final: false, .. }
            | Query::Sessions { is_final: false }
            | Query::Tables(_)
            | Query::ForeignKey(_)
            | Query::Regrouped
            | Query::Rollup
            | Query::Sql(_) => Comparison::Table,
        }
    }

    /// The order of late records in several inputs is defined only if all are written beforehand.
    fn may_be_live(&self) -> bool {
        matches!(self.replay, None | Some(Replay::Windows))
    }

    fn draw_change(&self, rng: &mut Stream) -> Change {
        let mut changes =
            vec![Change::DeleteInternal, Change::TrimInternal, Change::ReconfigureInternal, Change::ResetOffsets];
        if self.may_be_live() {
            let input = self.query.inputs()[0].to_owned();
            changes.extend([Change::RecreateInput(input.clone()), Change::TrimInput(input)]);
        }
        // Most other changes end in a reset too.
        if rng.chance(50) { Change::Reset } else { rng.pick(&changes).clone() }
    }
}

impl Query {
    fn draw(service: Service, rng: &mut Stream) -> Self {
        if service == Service::SqlOperators {
            return Self::Sql(Operator::draw(rng));
        }

        let is_final = rng.chance(600);
        let kind = *rng.pick(&[JoinKind::Inner, JoinKind::Left, JoinKind::Full]);
        let mut queries = vec![
            Self::Totals,
            Self::Windows { overlap: 1, is_final },
            Self::Windows { overlap: 2, is_final },
            Self::Sessions { is_final },
            Self::Pairs(kind),
            Self::Lookup,
            Self::Chain,
            Self::ForeignKey(*rng.pick(&[JoinKind::Inner, JoinKind::Left])),
            *rng.pick(&[Self::Tables(kind), Self::Regrouped]),
        ];
        if service == Service::Streams {
            queries.extend([Self::Punctuated, Self::Rollup]);
        }
        *rng.pick(&queries)
    }

    fn inputs(self) -> &'static [&'static str] {
        match self {
            Self::Totals | Self::Windows { .. } | Self::Sessions { .. } | Self::Punctuated | Self::Rollup => &["a"],
            Self::Pairs(_) => &["a", "b"],
            Self::Lookup | Self::Chain => &["a", "t"],
            Self::Tables(_) | Self::ForeignKey(_) => &["t", "u"],
            Self::Regrouped => &["t"],
            Self::Sql(operator) => operator.inputs(),
        }
    }
}

/// Runs a batch evaluation on the records of a run.
pub(crate) fn evaluate(inputs: &[InputRecord], evaluation: impl Fn(&[Event<'_>]) -> Vec<Row>) -> Vec<RawRecord> {
    let record = |row: Row| RawRecord {
        timestamp: row.time,
        key: Some(row.key.into()),
        value: Some(row.value.into()),
        ..RawRecord::default()
    };
    evaluation(&events(inputs)).into_iter().map(record).collect()
}

/// The records of the streams and tables of jobs.
fn events(inputs: &[InputRecord]) -> Vec<Event<'_>> {
    let text = |bytes| str::from_utf8(bytes).expect("the input is text");
    let mut events = Vec::new();
    for InputRecord { topic, partition, record } in
        inputs.iter().filter(|input| matches!(&*input.topic, "a" | "b" | "t" | "u"))
    {
        events.push(Event {
            topic,
            partition: *partition,
            time: record.timestamp,
            key: text(record.key.as_deref().expect("the input has keys")),
            value: record.value.as_deref().map(text),
        });
    }
    events
}
