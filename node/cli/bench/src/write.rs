//! `bench write`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::Read as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::value_parser;
use hdrhistogram::Histogram;
use highwater_base::ids::{CommandId, PartitionIndex};
use highwater_cli::error::CliError;
use highwater_cli::options::ClientOptions;
use highwater_cli::produce::Delivery;
use highwater_cli::{json, topic_metadata};
use highwater_client::Session;
use highwater_client_machine::{Event, Operation, OutgoingRecord, ProducerHandle};
use highwater_program::terminal::table::print_line;
use tokio::task::JoinSet;

use crate::Throughput;
use crate::broker_latency::{self, BrokerLatency};
use crate::end_to_end::{self, Consumer};
use crate::schedule::{self, Times};

/// The only producer of a session.
const PRODUCER: ProducerHandle = ProducerHandle(0);
/// Maximum unacknowledged bytes across all producers, like Java's `buffer.memory`.
const WAITING_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum bytes submitted to a producer at once.
const SUBMITTED_BYTES_MAX: usize = 1024 * 1024;
/// Size of the random pool that values are sliced from: more than a batch, so that compression finds no repetition.
const NOISE_BYTES: usize = 4 * 1024 * 1024;
/// Maximum size of a record's value.
const VALUE_BYTES_MAX: u32 = 1_000_000;

/// The flags of `bench write`.
#[derive(Debug, clap::Args)]
#[command(after_help = "The records stay in the topic, so use a dedicated one.\n\
    Example: highwater topic create bench --partitions 60 && highwater bench write bench --rate 1000")]
pub struct Args {
    /// The topic to produce to. It must exist.
    topic: String,
    /// Records per second, across all producers. Latency is measured from each record's scheduled send time [default:
    /// unlimited].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Size of each record's value, which is filled with random letters.
    #[arg(long, value_name = "BYTES", default_value_t = 1024)]
    #[arg(value_parser = value_parser!(u32).range(1..=i64::from(VALUE_BYTES_MAX)))]
    record_bytes: u32,
    /// Give every record the bytes of this file as its value, such as one that a topic's schema validation accepts.
    #[arg(long, value_name = "FILE", conflicts_with = "record_bytes")]
    value_file: Option<PathBuf>,
    /// Number of producers, each with its own connections.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=10_000))]
    producers: u16,
    /// How long a batch waits for more records before it is sent.
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = value_parser!(u64).range(..=10_000))]
    linger_ms: u64,
    /// Size at which a batch is full. A request carries one batch per partition, with up to five requests in flight.
    #[arg(long, value_name = "BYTES", default_value_t = 65_536, value_parser = value_parser!(u32).range(1..=1_000_000))]
    batch_bytes: u32,
    /// Duration of the measurement.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Duration of the warm-up before the measurement.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = value_parser!(u64).range(..=3_600))]
    warm_up: u64,
    /// Also consume the records, and print their latency from producer to consumer. They get keys of 8 bytes for that.
    #[arg(long)]
    end_to_end: bool,
    #[command(flatten)]
    delivery: Delivery,
    #[command(flatten)]
    client: ClientOptions,
}

/// The settings and results that all producers share.
struct Load {
    args: Args,
    topic: Arc<str>,
    partitions: usize,
    /// What the values are sliced from: random letters, or the one value of `--value-file`.
    pool: Bytes,
    /// The measured interval. Latency covers the records scheduled within it, throughput those acknowledged within it.
    measured: Range<Instant>,
    seen: RefCell<Seen>,
}

struct Seen {
    submitted: usize,
    acknowledged_in_time: u64,
    latencies_us: Histogram<u64>,
    /// `None` until a broker reports stage timings; Kafka never does.
    broker_latency: Option<BrokerLatency>,
}

struct Producer {
    session: Session,
    load: Rc<Load>,
    /// The scheduled times of the records from `first` on; `None` once a record is acknowledged.
    waiting: VecDeque<Option<Instant>>,
    first: u64,
}

#[derive(serde::Serialize)]
struct Row {
    #[serde(flatten)]
    throughput: Throughput,
    p50_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    max_ms: f64,
    /// Includes the warm-up.
    records_in_all: usize,
    bytes_in_all: usize,
    in_broker: Option<broker_latency::Row>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end_to_end: Option<end_to_end::Row>,
}

/// Runs the subcommand.
pub async fn run(mut args: Args) -> Result<(), CliError> {
    let pool = args.value_file.as_deref().map_or_else(noise, read_value)?;
    if args.value_file.is_some() {
        args.record_bytes = pool.len() as u32;
    }
    let found = topic_metadata(&mut args.client.session(), Some(vec![args.topic.clone()])).await?;
    let partitions = found.first().map_or(0, |topic| topic.partitions.len()).max(1);
    let consumer = match args.end_to_end {
        true => Some(Consumer::start(args.client.session(), &args.topic, partitions).await?),
        false => None,
    };
    let began = Instant::now();
    let from = began + Duration::from_secs(args.warm_up);
    let measured = from..from + Duration::from_secs(args.seconds);
    let producers = usize::from(args.producers);
    let mut schedules = args.rate.map(|rate| schedule::start(rate, producers, began..measured.end)).unwrap_or_default();
    let latencies_us = Histogram::new(3).expect("three digits are possible");
    let seen = RefCell::new(Seen { submitted: 0, acknowledged_in_time: 0, latencies_us, broker_latency: None });
    let load = Rc::new(Load { topic: args.topic.as_str().into(), args, partitions, pool, measured, seen });
    let mut running = JoinSet::new();
    for _ in 0..producers {
        running.spawn_local(Producer::new(Rc::clone(&load)).run(schedules.pop()));
    }
    let produced = async {
        while let Some(ended) = running.join_next().await {
            ended.expect("a panic ends the process")?;
        }
        Ok(load.seen.borrow().latencies_us.len())
    };
    match consumer {
        Some(consumer) => load.report(Some(consumer.run(from, produced).await?)),
        None => produced.await.and_then(|_| load.report(None)),
    }
}

impl Load {
    /// The next record, for the next partition.
    fn record(&self, scheduled: Instant) -> OutgoingRecord {
        let (len, mut seen) = (self.args.record_bytes as usize, self.seen.borrow_mut());
        let from = seen.submitted * len % (self.pool.len() - len + 1);
        let partition = Some(PartitionIndex((seen.submitted % self.partitions) as i32));
        seen.submitted += 1;
        let value = Some(self.pool.slice(from..from + len));
        let key = self.args.end_to_end.then(|| end_to_end::key(scheduled, &self.measured)).flatten();
        OutgoingRecord { topic: Arc::clone(&self.topic), partition, key, value, ..OutgoingRecord::default() }
    }

    fn note(&self, scheduled: Instant, acknowledged: Instant) {
        let mut seen = self.seen.borrow_mut();
        seen.acknowledged_in_time += u64::from(self.measured.contains(&acknowledged));
        if self.measured.contains(&scheduled) {
            seen.latencies_us += (acknowledged - scheduled).as_micros() as u64;
        }
    }

    fn report(&self, end_to_end: Option<end_to_end::Row>) -> Result<(), CliError> {
        let Seen { submitted, acknowledged_in_time: records, ref latencies_us, ref broker_latency } =
            *self.seen.borrow();
        let [p50_ms, p99_ms, p999_ms, max_ms] =
            [0.5, 0.99, 0.999, 1.0].map(|quantile| latencies_us.value_at_quantile(quantile) as f64 / 1000.0);
        let (len, time) = (self.args.record_bytes, self.measured.end - self.measured.start);
        let throughput = Throughput::of(records, records * u64::from(len), time);
        if self.args.client.json {
            let (records_in_all, bytes_in_all) = (submitted, submitted * len as usize);
            return Ok(json::print(&Row {
                throughput,
                p50_ms,
                p99_ms,
                p999_ms,
                max_ms,
                records_in_all,
                bytes_in_all,
                in_broker: broker_latency.as_ref().map(BrokerLatency::row),
                end_to_end,
            })?);
        }
        let latency = format!("p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms, p99.9 {p999_ms:.2} ms, at most {max_ms:.2} ms");
        let broker_latency =
            broker_latency.as_ref().map_or_else(String::new, |broker_latency| format!("\n{broker_latency}"));
        let end_to_end = end_to_end.map_or_else(String::new, |row| {
            format!("\nend to end: p50 {:.2} ms, p99 {:.2} ms", row.p50_ms, row.p99_ms)
        });
        Ok(print_line(&format!("{throughput}; {latency}{broker_latency}{end_to_end}"))?)
    }
}

impl Producer {
    fn new(load: Rc<Load>) -> Self {
        let mut config = load.args.client.config();
        load.args.delivery.apply(&mut config.producer);
        config.producer.linger = Duration::from_millis(load.args.linger_ms);
        config.producer.batch_bytes = load.args.batch_bytes as usize;
        config.producer.wants_parts = true;
        // `Producer::capacity` enforces this producer's share instead.
        config.producer.buffer_bytes_max = usize::MAX;
        let mut session = load.args.client.session_with(&config);
        session.operate([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
        Self { session, load, waiting: VecDeque::new(), first: 0 }
    }

    /// Produces on this schedule, or without one as fast as possible.
    async fn run(mut self, schedule: Option<Times>) -> Result<(), CliError> {
        match schedule {
            Some(times) => self.follow(times).await?,
            None => self.flood().await?,
        }
        while !self.waiting.is_empty() {
            let event = self.session.next_event().await?;
            self.handle_event(event)?;
        }
        Ok(())
    }

    async fn follow(&mut self, mut times: Times) -> Result<(), CliError> {
        loop {
            let (mut due, capacity) = (Vec::new(), self.capacity());
            tokio::select! {
                biased;
                event = self.session.next_event() => self.handle_event(event?)?,
                count = times.recv_many(&mut due, capacity), if capacity > 0 => match count {
                    0 => return Ok(()),
                    _ => self.submit(due),
                },
            }
        }
    }

    async fn flood(&mut self) -> Result<(), CliError> {
        while Instant::now() < self.load.measured.end {
            match self.capacity() {
                0 => {
                    let event = self.session.next_event().await?;
                    self.handle_event(event)?;
                }
                capacity => self.submit(vec![Instant::now(); capacity]),
            }
        }
        Ok(())
    }

    /// How many more records may be submitted now.
    fn capacity(&self) -> usize {
        let share = WAITING_BYTES_MAX / usize::from(self.load.args.producers);
        let free = share.saturating_sub(self.session.buffered_bytes(PRODUCER));
        free.min(SUBMITTED_BYTES_MAX).div_ceil(self.load.args.record_bytes as usize)
    }

    fn submit(&mut self, scheduled: Vec<Instant>) {
        let ids = (self.first + self.waiting.len() as u64..).zip(&scheduled);
        self.session.operate(ids.map(|(id, at)| Operation::ProduceRecord {
            producer: PRODUCER,
            id: CommandId(id),
            record: self.load.record(*at),
        }));
        self.waiting.extend(scheduled.into_iter().map(Some));
    }

    /// Handles this event and all others that are ready.
    fn handle_event(&mut self, first: Event) -> Result<(), CliError> {
        let now = Instant::now();
        for event in std::iter::once(first).chain(std::iter::from_fn(|| self.session.take_event())) {
            if let Event::Timed(parts) = event
                && self.load.measured.contains(&now)
            {
                self.load.seen.borrow_mut().broker_latency.get_or_insert_default().note(parts);
            }
            let Event::RecordProduced { id, outcome } = event else { continue };
            outcome.map_err(|error| CliError::Failed(CliError::produce(&self.load.args.topic, &error)))?;
            let scheduled = self.waiting[(id.0 - self.first) as usize].take().expect("a record is acknowledged once");
            self.load.note(scheduled, now);
        }
        while self.waiting.pop_front_if(|scheduled| scheduled.is_none()).is_some() {
            self.first += 1;
        }
        Ok(())
    }
}

/// The bytes of `--value-file`.
fn read_value(path: &Path) -> Result<Bytes, CliError> {
    let mut value = Vec::new();
    File::open(path)
        .and_then(|file| file.take(u64::from(VALUE_BYTES_MAX) + 1).read_to_end(&mut value))
        .map_err(|error| CliError::Usage(format!("cannot read {}: {error}", path.display())))?;
    if value.is_empty() || value.len() > VALUE_BYTES_MAX as usize {
        return Err(CliError::Usage(format!("{} must have from 1 to {VALUE_BYTES_MAX} bytes", path.display())));
    }
    Ok(value.into())
}

/// Random letters.
fn noise() -> Result<Bytes, CliError> {
    let mut letters = Vec::with_capacity(NOISE_BYTES);
    while letters.len() < NOISE_BYTES {
        let bytes: [u8; 256] =
            highwater_os::seed().map_err(|error| CliError::Failed(format!("cannot read random bytes: {error}")))?;
        letters.extend(bytes.map(|byte| b'A' + byte % 26));
    }
    Ok(letters.into())
}
