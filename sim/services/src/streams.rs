//! A job as a Streams application.

mod executor;
mod replay;

use std::time::Duration;

use highwater_sim::rng::{self, Concern};
use highwater_sim::tenant::Tenant;
use highwater_streams_engine::{
    Bug, Builder, Error, ErrorKind, JoinWindow, KeyValueStore, Processor, ProcessorContext, Record, Result, Schedule,
    Sessions, Stream, Table, WindowGrouped, Windowed, Windows,
};
use highwater_streams_sim::internal::{Application, Judge, Run, Written, spend, without_faults};

use self::executor::InlineExecutor;
use crate::Service;
use crate::job::{By, Job, JoinKind, OUTPUT, Query, batch, evaluate};

/// The random stream of the job.
const STREAM: u64 = 63_000;

/// A count and a sum.
type Aggregate = (i64, i64);

/// Tumbling windows that a punctuation closes. The store has each aggregate with the time of its latest record.
struct Tumbling {
    job: Job,
    store: KeyValueStore<Windowed<String>, (Aggregate, i64)>,
}

pub(crate) fn tenant(seed: u64, rng_seed: u64, bug: Option<Bug>) -> Box<dyn Tenant> {
    let mut rng = rng::Stream::new(seed, Concern::Client, STREAM);
    let job = Job::draw(Service::Streams, &mut rng)
        .with_caches(seed)
        .with_outside_changes(Service::Streams, seed)
        .with_oddities(Service::Streams, seed);
    let mut scenario = job.scenario(&mut rng);

    let builder = Builder::new();
    let input = job.inputs().contains(&"a").then(|| builder.stream("a"));
    define(&job, &builder, input.as_ref());
    if let Some((replay, input)) = job.replay.zip(input) {
        for (topic, comparison) in replay::define(replay, &builder, &input) {
            scenario.outputs.insert(topic.to_owned(), comparison);
        }
    }
    let topology = builder.build().expect("every job is valid");

    let replayed = job.replay.map(|_| topology.clone());
    let judge: Judge = Box::new(move |inputs, settings| {
        let mut written = match &replayed {
            Some(topology) => without_faults(topology, job.partitions, inputs, settings)?,
            None => Written::new(),
        };
        written.insert(OUTPUT.to_owned(), evaluate(inputs, |events| batch::result(&job, events)));
        Ok(written)
    });
    Box::new(Run::new(scenario, Application { topology, bug, judge }, rng_seed))
}

fn define(job: &Job, builder: &Builder, input: Option<&Stream<String, Option<String>>>) {
    let facts = || numbers(job, "a", input.expect("the query reads the stream"));
    let table = |topic: &str| builder.table::<String, String>(topic);
    match job.query {
        Query::Totals => {
            updates(job, facts().group_by_key().aggregate("totals", (0, 0), add)).map_values(print).to(OUTPUT)
        }
        Query::Windows { overlap, is_final: false } => {
            let grouped = facts().group_by_key().windowed_by(windows(job, overlap));
            in_windows("windows", grouped, job.coalesces).map_values(print).to(OUTPUT);
        }
        Query::Windows { overlap, is_final: true } => {
            final_windows(job, &facts(), overlap).map_values(print).to(OUTPUT)
        }
        Query::Sessions { is_final } => sessions(job, &facts(), is_final),
        Query::Pairs(kind) => pairs(job, kind, &facts(), &numbers(job, "b", &builder.stream("b"))),
        Query::Lookup => {
            let join = |left, row: Option<String>| pair(Some(left), row.as_deref().and_then(number));
            facts().left_join_table("lookup", &table("t"), join).to(OUTPUT);
        }
        Query::Chain => {
            let owned = |left, row: Option<String>| (reference(row.as_deref().unwrap_or("nobody")), left);
            let regrouped = facts().left_join_table("lookup", &table("t"), owned).map(|_, owned| owned);
            final_windows(job, &regrouped, 1).map_values(print).to(OUTPUT);
        }
        Query::Tables(kind) => table_join(builder, kind, By::Key),
        Query::ForeignKey(kind) => table_join(builder, kind, By::Reference),
        Query::Regrouped => {
            let grouped = table("t").group_by(|_, row| (reference(&row), number(&row).expect("tables are readable")));
            let totals = grouped.aggregate("totals", (0, 0), add, |_, number, (count, sum)| (count - 1, sum - number));
            updates(job, totals).filter(|_, (count, _)| *count > 0).map_values(print).to(OUTPUT);
        }
        Query::Punctuated => {
            let store = builder.key_value_store("windows");
            let placed = if job.by == By::Key { facts() } else { facts().repartition("windows", None) };
            let results = placed.process("tumbling", &[store.into()], Tumbling { job: job.clone(), store });
            results.map_values(print).to(OUTPUT);
        }
        Query::Sql(_) => unreachable!("it is not drawn for Streams"),
        Query::Rollup => {
            let sums = final_windows(job, &facts(), 1).map(|_, (_, sum)| ("all".to_owned(), sum));
            let grouped = sums.group_by_key().windowed_by(Windows::tumbling(ms(2 * job.size_ms)));
            in_windows("rollup", grouped, job.coalesces).map_values(print).to(OUTPUT);
        }
    }
}

/// The numbers of a stream under the job's key. Reading one takes time, and may fail.
fn numbers(job: &Job, topic: &str, input: &Stream<String, Option<String>>) -> Stream<String, i64> {
    let Job { cost, slow_record, .. } = *job;
    let texts = input.flat_map_values(|_, text| text).peek(move |_, text| {
        let slow = slow_record.filter(|(slow, _)| number(text) == Some(*slow));
        spend(slow.map_or(cost, |(_, duration)| duration));
    });

    let parse = |text: &str| Ok((reference(text), number(text).ok_or_else(|| Error::record("it has no number"))?));
    let parsed = match job.concurrency {
        Some(concurrency) => {
            let call = move |_, text: String| async move { parse(&text) };
            texts.map_values_async(&format!("read-{topic}"), InlineExecutor { concurrency }, call)
        }
        None => texts.try_map_values(move |_, text| parse(&text)),
    };
    match job.by {
        By::Key => parsed.map_values(|_, (_, number)| number),
        By::Reference => parsed.map(|_, parsed| parsed),
    }
}

fn windows(job: &Job, overlap: i64) -> Windows {
    Windows::hopping(ms(job.size_ms), ms(job.size_ms / overlap)).grace(ms(job.grace_ms))
}

fn updates(job: &Job, table: Table<String, Aggregate>) -> Table<String, Aggregate> {
    if job.coalesces { table.coalesced() } else { table }
}

fn in_windows(name: &str, grouped: WindowGrouped<String, i64>, combines: bool) -> Table<Windowed<String>, Aggregate> {
    if combines { grouped.combined().aggregate(name, (0, 0), add, merge) } else { grouped.aggregate(name, (0, 0), add) }
}

fn final_windows(job: &Job, facts: &Stream<String, i64>, overlap: i64) -> Stream<Windowed<String>, Aggregate> {
    let grouped = facts.group_by_key().windowed_by(windows(job, overlap)).final_results();
    in_windows("windows", grouped, job.combines).to_stream().try_map_values(checked(job))
}

fn sessions(job: &Job, facts: &Stream<String, i64>, is_final: bool) {
    let grouped = facts.group_by_key().sessions(Sessions::with_gap(ms(job.size_ms)).grace(ms(job.grace_ms)));
    let (grouped, combines) = if is_final { (grouped.final_results(), job.combines) } else { (grouped, job.coalesces) };
    let results = if combines {
        grouped.combined().aggregate("sessions", (0, 0), add, merge)
    } else {
        grouped.aggregate("sessions", (0, 0), add, merge)
    };

    if is_final {
        results.to_stream().try_map_values(checked(job)).map_values(print).to(OUTPUT);
    } else {
        results.map_values(print).to(OUTPUT);
    }
}

fn pairs(job: &Job, kind: JoinKind, lefts: &Stream<String, i64>, rights: &Stream<String, i64>) {
    let window = JoinWindow::within(ms(job.size_ms)).grace(ms(job.grace_ms));
    let joined = match kind {
        JoinKind::Inner => lefts.join("pairs", rights, window, |left, right| pair(Some(left), Some(right))),
        JoinKind::Left => lefts.left_join("pairs", rights, window, |left, right| pair(Some(left), right)),
        JoinKind::Full => lefts.outer_join("pairs", rights, window, pair),
    };
    joined.to(OUTPUT);
}

fn table_join(builder: &Builder, kind: JoinKind, by: By) {
    let lefts = builder.table::<String, String>("t");
    let rights = builder.table::<String, String>("u");
    let full = |left: Option<String>, right: Option<String>| {
        pair(left.as_deref().and_then(number), right.as_deref().and_then(number))
    };
    let left = move |left, right| full(Some(left), right);
    let inner = move |left, right| full(Some(left), Some(right));
    let foreign_key = |_: &String, row: &String| Some(reference(row));

    let joined = match (by, kind) {
        (By::Key, JoinKind::Inner) => lefts.join(&rights, inner),
        (By::Key, JoinKind::Left) => lefts.left_join(&rights, left),
        (By::Key, JoinKind::Full) => lefts.outer_join(&rights, full),
        (By::Reference, JoinKind::Inner) => lefts.join_on("joined", &rights, foreign_key, inner),
        (By::Reference, JoinKind::Left) => lefts.left_join_on("joined", &rights, foreign_key, left),
        (By::Reference, JoinKind::Full) => unreachable!("there is no full join by a foreign key"),
    };
    joined.to(OUTPUT);
}

impl Processor<String, i64> for Tumbling {
    type Key = Windowed<String>;
    type Value = Aggregate;

    fn process(&self, context: &mut ProcessorContext<Self::Key, Aggregate>, record: Record<String, i64>) -> Result<()> {
        let window = Windowed { key: record.key, start: record.timestamp / self.job.size_ms * self.job.size_ms };
        let (aggregate, time) = self.store.get(context, &window)?.unwrap_or_default();
        self.store.put(context, &window, Some(&(add(&window, record.value, aggregate), time.max(record.timestamp))))
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(Schedule::StreamTime(ms(30)))
    }

    fn punctuate(&self, context: &mut ProcessorContext<Self::Key, Aggregate>, time: i64) -> Result<()> {
        for (window, (aggregate, latest)) in self.store.range(context, (None, None), usize::MAX)? {
            if window.start + self.job.size_ms + self.job.grace_ms <= time {
                self.store.put(context, &window, None)?;
                context.forward(Record::new(window, aggregate, latest))?;
            }
        }
        Ok(())
    }
}

/// An operator on final results, which fails on some if the job says so.
fn checked<K>(job: &Job) -> impl Fn(&K, Option<Aggregate>) -> Result<Aggregate> + use<K> {
    let may_fail = job.has_failing_results;
    move |_, result| match result {
        Some((_, sum)) if may_fail && sum % 5 == 0 => Err(Error::record("its sum is a multiple of five")),
        Some(aggregate) => Ok(aggregate),
        None => Err(Error::new(ErrorKind::Topology, "a final result is a tombstone")),
    }
}

fn add<K>(_: &K, number: i64, (count, sum): Aggregate) -> Aggregate {
    (count + 1, sum + number)
}

fn merge(one: Aggregate, other: Aggregate) -> Aggregate {
    (one.0 + other.0, one.1 + other.1)
}

fn print<K>(_: &K, (count, sum): Aggregate) -> String {
    format!("{count},{sum}")
}

fn pair(left: Option<i64>, right: Option<i64>) -> String {
    [left, right].map(|side| side.map(|number| number.to_string()).unwrap_or_default()).join(",")
}

fn reference(text: &str) -> String {
    text.split(',').next().unwrap_or_default().to_owned()
}

fn number(text: &str) -> Option<i64> {
    text.split_once(',')?.1.parse().ok()
}

fn ms(ms: i64) -> Duration {
    Duration::from_millis(ms.cast_unsigned())
}
