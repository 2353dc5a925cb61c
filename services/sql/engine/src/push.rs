//! A push query. It runs its topology in memory, on the caller's own connection, and creates no topic.

use std::collections::{BTreeMap, VecDeque};

use highwater_client_machine::Position;
use highwater_serdes::Data;
use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result, fail};
use highwater_streams_engine::{RawRecord, Settings as StreamsSettings, TestDriver};

use crate::plan::Operation;
use crate::planner::StreamingPlan;
use crate::source::KeyWindow;
use crate::topology::{RESULT_TOPIC, Row, parts_of};
use crate::{Counts, Feed, Output, Platform, Polled, Settings};

/// The records that are processed between two looks at the client and the memory.
const SLICE_RECORDS: usize = 256;

/// Where a push query starts and ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    FromNow,
    FromBeginning,
    UpToNow,
}

struct Input {
    topic: String,
    partition: i32,
    queue: VecDeque<RawRecord>,
    /// The offset of what is fetched next.
    next: i64,
    /// The end when the query has started.
    end: i64,
    /// The records before it only fill a table, and show no rows.
    shown_from: i64,
}

struct Run<'a> {
    plan: &'a StreamingPlan,
    driver: TestDriver,
    inputs: Vec<Input>,
    /// The rows that the limit still allows.
    wanted: u64,
}

/// Returns its counts, and whether it has reached its limit.
pub(crate) fn run(
    plan: &StreamingPlan,
    extent: Extent,
    (platform, settings): (&dyn Platform, &Settings),
    output: &mut dyn Output,
) -> Result<(Counts, bool)> {
    let (topology, observer) = plan.plan.topology("transient", platform.services(), None)?;
    let inputs = inputs(plan, extent, platform)?;
    let partitions = |topic: &str| inputs.iter().filter(|it| it.topic == topic).count().max(1) as i32;
    let driver =
        StreamsSettings::parse(&driver_keys()).and_then(|it| TestDriver::with_partitions(&topology, it, partitions));
    let mut feed =
        platform.consume(&inputs.iter().map(|it| (&*it.topic, it.partition, it.next)).collect::<Vec<_>>())?;
    let mut run = Run { plan, driver: driver.map_err(Error::new)?, inputs, wanted: plan.limit.unwrap_or(u64::MAX) };
    output.begin(&plan.plan.columns, true)?;
    while run.wanted > 0 {
        let is_over = extent == Extent::UpToNow && run.inputs.iter().all(|it| it.next >= it.end);
        if run.process(&mut *feed, output)? == 0 && (is_over || !run.fetch(&mut *feed)?) {
            break;
        }
        platform.log(observer.take_entries());
        output.progress(0, 0)?;
        if run.driver.stats().state_bytes > settings.memory_bytes {
            fail!(
                "the push query's state exceeds {} MiB; a persistent query keeps its state on disk",
                settings.memory_bytes >> 20
            );
        }
    }
    Ok((observer.counts(&run.driver.stats()), run.wanted == 0))
}

/// Of Streams, for a topology in memory.
pub(crate) fn driver_keys() -> BTreeMap<String, String> {
    let skipping = ["deserialization.exception.handler", "processing.exception.handler"].map(|key| (key, "skip"));
    let keys = [("application.id", "in-memory"), ("timestamp.after.max.ms", "9223372036854775807")]
        .into_iter()
        .chain(skipping);
    keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn inputs(plan: &StreamingPlan, extent: Extent, platform: &dyn Platform) -> Result<Vec<Input>> {
    let (root, mut inputs) = (&plan.plan.root, Vec::new());
    let keeps_tables =
        root.steps().iter().any(|it| !matches!(it.operation, Operation::Scan(..) | Operation::Project(_)));
    let mut sources = root.sources();
    // A table wins a tie of timestamps.
    sources.sort_by_key(|source| source.kind != SourceKind::Table);
    for source in sources {
        let partitions: Vec<_> = (0..crate::batch::partition_count(platform, &source.topic)?).collect();
        let ends = platform.offsets(&source.topic, &partitions, Position::Latest)?;
        let is_read_whole = extent != Extent::FromNow || keeps_tables && source.kind == SourceKind::Table;
        let starts = if is_read_whole {
            platform.offsets(&source.topic, &partitions, Position::Earliest)?
        } else {
            ends.clone()
        };
        inputs.extend(partitions.into_iter().zip(starts).zip(ends).map(|((partition, next), end)| {
            let shown_from = if extent == Extent::FromNow { end } else { 0 };
            Input { topic: source.topic.clone(), partition, queue: VecDeque::new(), next, end, shown_from }
        }));
    }
    Ok(inputs)
}

impl Run<'_> {
    /// Returns false if nothing more will come.
    fn fetch(&mut self, feed: &mut dyn Feed) -> Result<bool> {
        let polled = feed.poll()?;
        if let Polled::Records(index, records, next) = polled {
            let input = &mut self.inputs[index];
            input.queue.extend(records);
            input.next = next;
            feed.pause(index, !input.queue.is_empty());
            return Ok(true);
        }
        Ok(matches!(polled, Polled::Idle))
    }

    /// Takes records by their timestamps, while no partition has older ones on the way. Returns their number.
    fn process(&mut self, feed: &mut dyn Feed, output: &mut dyn Output) -> Result<usize> {
        for count in 0..SLICE_RECORDS {
            let is_waiting = self.wanted == 0 || self.inputs.iter().any(|it| it.queue.is_empty() && it.next < it.end);
            let heads = self.inputs.iter().enumerate().filter_map(|(index, input)| {
                input.queue.front().map(|record| (record.offset >= input.shown_from, record.timestamp, index))
            });
            let Some((is_shown, _, index)) = heads.min().filter(|_| !is_waiting) else { return Ok(count) };
            let input = &mut self.inputs[index];
            let record = input.queue.pop_front().expect("it has a head");
            if input.queue.is_empty() {
                feed.pause(index, false);
            }
            self.driver
                .append(&input.topic, Some(input.partition), record)
                .and_then(|_| self.driver.run())
                .map_err(Error::new)?;
            let results = self.driver.read_all().remove(RESULT_TOPIC).filter(|_| is_shown);
            results.into_iter().flatten().try_for_each(|record| self.show(&record, output))?;
        }
        Ok(SLICE_RECORDS)
    }

    fn show(&mut self, record: &RawRecord, output: &mut dyn Output) -> Result<()> {
        let row = match &record.value {
            _ if self.wanted == 0 => return Ok(()),
            Some(bytes) => Row::decode(bytes).map_err(Error::new)?.0,
            None if self.plan.kind == SourceKind::Table => self.deletion(record),
            None => return Ok(()),
        };
        self.wanted -= 1;
        output.row(&row, record.value.is_none())
    }

    fn deletion(&self, record: &RawRecord) -> Vec<Value> {
        let (mut row, mut key) = (
            vec![Value::Null; self.plan.plan.columns.len()],
            parts_of(&record.key.as_deref().map(<[u8]>::to_vec), &self.plan.key_types),
        );
        if let (Some(KeyWindow::Tumbling { size } | KeyWindow::Hopping { size }), [.., Value::Int64(start), end]) =
            (self.plan.window, &mut key[..])
        {
            *end = Value::Int64(start.saturating_add(size));
        }
        self.plan
            .plan
            .key
            .iter()
            .zip(key)
            .filter_map(|(at, part)| Some(((*at)?, part)))
            .for_each(|(at, part)| row[at] = part);
        row
    }
}
