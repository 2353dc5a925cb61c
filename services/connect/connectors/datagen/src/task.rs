//! Paces the records of one task, and keeps its offset.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{
    Context, Data, Error, Header, Object, Pending, Record, Result, Source, SourceBatch, SourceOffset, SourceOffsets,
    SourcePartition,
};
use tokio::time::{Instant, sleep_until};

use crate::generator::Generator;
use crate::random::{Random, SIZE_MAX};

const BATCH_RECORDS_MAX: usize = 1000;
/// The longest wait of a poll, and the longest delay that a task catches up on.
const WAIT_MAX: Duration = Duration::from_secs(1);

// The names in offsets and headers.
const TASK: &str = "task.id";
const GENERATION: &str = "task.generation";
const ITERATION: &str = "current.iteration";
const SEED: &str = "random.seed";

pub(crate) struct DatagenTask {
    generator: Generator,
    topic: Arc<str>,
    task: u32,
    position: Position,
    iteration_end: i64,
    interval_us_max: u64,
    /// When the next record is due.
    due: Instant,
    header_schema: Arc<Schema>,
}

/// The source offset, in Java's form.
pub(crate) struct Position {
    /// The number of earlier runs of the task.
    generation: i64,
    /// The number of the next record.
    iteration: i64,
    seed: i64,
}

impl DatagenTask {
    pub fn new(context: &Context, offsets: &SourceOffsets) -> Result<Self> {
        let Context { config, task, .. } = context;
        let seed = config.optional_integer(SEED).unwrap_or_else(|| RandomState::new().hash_one(task) as i64);
        let stored = offsets.get(&partition(*task)).map(Position::parse).transpose()?;
        let iterations: i64 = config.integer("iterations");

        Ok(Self {
            generator: Generator::new(config, &context.access)?,
            topic: config.string("kafka.topic").into(),
            task: *task,
            position: stored.unwrap_or(Position { generation: 0, iteration: 0, seed }),
            iteration_end: if iterations > 0 { iterations } else { i64::MAX },
            interval_us_max: config.integer::<i64>("max.interval").max(0) as u64 * 1000,
            due: Instant::now(),
            header_schema: Schema::new(Kind::Int64).into(),
        })
    }

    fn is_due(&self, time: Instant) -> bool {
        self.position.iteration < self.iteration_end && self.due <= time
    }

    fn next_batch(&mut self, now: Instant) -> SourceBatch {
        let mut batch = SourceBatch::default();
        if !self.is_due(now) {
            return batch;
        }
        if now - self.due > WAIT_MAX {
            self.due = now;
        }

        let mut size = 0;
        while self.is_due(now) && size < SIZE_MAX && batch.records.len() + batch.unreadable.len() < BATCH_RECORDS_MAX {
            let mut random = Random::new(self.position.seed, self.task, self.position.iteration as u64);
            match self.generator.record(&self.topic, &mut random) {
                Ok(record) => batch.records.push(Record { headers: self.headers(), ..record }),
                Err(error) => batch.unreadable.push(error),
            }
            size += random.size();
            self.position.iteration += 1;
            self.due += Duration::from_micros(random.below(u128::from(self.interval_us_max) + 1) as u64);
        }

        batch.offsets.push(SourceOffset { partition: partition(self.task), offset: Some(self.position.to_offset()) });
        batch.has_more = self.is_due(now);
        batch
    }

    fn headers(&self) -> Vec<Header> {
        let header = |key: &str, number| Header {
            key: key.to_owned(),
            data: Data::new(&self.header_schema, Value::Int64(number)),
        };
        vec![
            header(GENERATION, self.position.generation),
            header(TASK, self.task.into()),
            header(ITERATION, self.position.iteration),
        ]
    }
}

impl Source for DatagenTask {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async move {
            let deadline = Instant::now() + WAIT_MAX;
            sleep_until(if self.is_due(deadline) { self.due } else { deadline }).await;
            Ok(self.next_batch(Instant::now()))
        })
    }
}

impl Position {
    pub fn parse(offset: &Object) -> Result<Self> {
        let number = |name: &str, min: i64| {
            let number = offset.get(name).and_then(serde_json::Value::as_i64).filter(|number| *number >= min);
            number.ok_or_else(|| Error::config(format_args!("the offset has no valid {name}")))
        };
        Ok(Self { generation: number(GENERATION, 0)?, iteration: number(ITERATION, 0)?, seed: number(SEED, i64::MIN)? })
    }

    fn to_offset(&self) -> Object {
        let fields = [(GENERATION, self.generation.saturating_add(1)), (ITERATION, self.iteration), (SEED, self.seed)];
        fields.into_iter().map(|(name, number)| (name.to_owned(), number.into())).collect()
    }
}

fn partition(task: u32) -> SourcePartition {
    SourcePartition::new([(TASK, task)])
}
