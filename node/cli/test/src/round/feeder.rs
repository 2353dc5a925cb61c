//! Writes a round's input in portions, so that each fault meets records in flight.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_cli::SchemaCodec;
use highwater_client_machine::OutgoingRecord;

use super::{Plan, Round, Script};
use crate::history::{Actor, Event};
use crate::input::InputRecord;
use crate::judge::count;
use crate::{Offsets, Result, Undecided};

/// The most that a drawn step uses.
const PORTIONS_PER_STEP: usize = 6;
/// The portions that follow the faults. Their commits reveal the records that the application has skipped.
const LAST_PORTIONS: usize = 2;

/// How long a portion waits for its fetch. An application with a backlog may have paused.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A portion counts as processed after so long without any request that reads or writes, or at the latest after the limit.
const PROCESSED_AFTER: Duration = Duration::from_millis(150);
const PROCESSING_PAUSES_MAX: usize = 20;

pub struct Feeder<'a> {
    /// In the order in which they are written.
    sources: Vec<&'a InputRecord>,
    records: Vec<OutgoingRecord>,
    /// Of those that are written.
    offsets: Vec<i64>,
    portion: usize,
    /// The end of each partition that has or will have input.
    pub ends: Offsets,
}

impl<'a> Feeder<'a> {
    pub fn new(plan: &Plan<'a>, codec: &SchemaCodec) -> Result<Self> {
        let mut sources: Vec<_> = plan.input.iter().collect();
        let portions = match plan.script {
            // The references also differ in their batches.
            Script::Reference { is_reversed: false } => {
                sources.sort_by_key(|record| &record.partition);
                1
            }
            Script::Reference { is_reversed: true } => {
                sources.sort_by_key(|record| std::cmp::Reverse(&record.partition));
                PORTIONS_PER_STEP
            }
            Script::Faults(steps) => steps.len() * PORTIONS_PER_STEP + LAST_PORTIONS,
            Script::Control(_) => PORTIONS_PER_STEP + LAST_PORTIONS,
        };

        Ok(Self {
            records: encode(&sources, &plan.args.schema, codec)?,
            offsets: Vec::new(),
            portion: (sources.len() / portions).max(1),
            ends: sources.iter().map(|record| (record.partition.clone(), 0)).collect(),
            sources,
        })
    }

    /// The records that are written, with their offsets.
    pub fn written(&self) -> impl Iterator<Item = (&'a InputRecord, i64)> {
        self.sources.iter().copied().zip(self.offsets.iter().copied())
    }

    fn unwritten(&self) -> &[&'a InputRecord] {
        &self.sources[self.offsets.len()..]
    }
}

impl Round<'_> {
    pub(super) async fn feed_portion(&mut self) -> Result<()> {
        self.feed(self.feeder.portion).await
    }

    pub(super) async fn feed_rest(&mut self) -> Result<()> {
        while let rest @ [first, ..] = self.feeder.unwritten() {
            let portion = rest.iter().take(self.feeder.portion);
            let records = match self.plan.script {
                Script::Faults(_) => return self.feed(rest.len()).await,
                Script::Reference { .. } => portion.take_while(|record| record.partition == first.partition).count(),
                Script::Control(_) => portion.count(),
            };
            self.feed(records).await?;
            self.await_processing().await?;
        }
        Ok(())
    }

    /// Gives the application time for the input so far.
    pub(super) async fn await_processing(&mut self) -> Result<()> {
        self.wait_until("writing input", FETCH_TIMEOUT, Self::has_fetched_input).await?;

        let activity = |round: &Self| round.shared.traffic.borrow().history.entries.len();
        for _ in 0..PROCESSING_PAUSES_MAX {
            let before = activity(self);
            self.pause("writing input", PROCESSED_AFTER).await?;
            // A producer's first batch waits for its connections, and for the topic's creation.
            let is_awaited = self.plan.reference.is_none_or(|reference| !reference.output.topics.is_empty());
            let is_first_late = is_awaited && self.feeder.offsets.len() <= self.feeder.portion && !self.has_written();
            if activity(self) == before && !is_first_late {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn has_fetched_input(&self) -> bool {
        self.shared.traffic.borrow().has_fetched(&self.feeder.ends)
    }

    pub(super) fn has_written(&self) -> bool {
        !self.shared.traffic.borrow().habits.written_topics.is_empty()
    }

    async fn feed(&mut self, records_max: usize) -> Result<()> {
        let start = self.feeder.offsets.len();
        let records = records_max.min(self.feeder.unwritten().len());
        self.shared.note(Actor::Test, Event::Note(format!("writes {} of input", count(records))));

        let offsets = self.admin.produce(&self.feeder.records[start..start + records]).await?;
        for (source, offset) in self.feeder.sources[start..].iter().zip(&offsets) {
            self.feeder.ends.insert(source.partition.clone(), offset + 1);
        }
        self.feeder.offsets.extend(offsets);
        Ok(())
    }
}

fn encode(sources: &[&InputRecord], schemas: &[(String, String)], codec: &SchemaCodec) -> Result<Vec<OutgoingRecord>> {
    let mut encoders = BTreeMap::new();
    for (topic, path) in schemas {
        encoders.insert(topic, codec.register(&format!("{topic}-value"), Path::new(path))?);
    }

    let mut records = Vec::new();
    for InputRecord { partition: (topic, index), key, value, timestamp, place } in sources {
        let value = match encoders.get(topic) {
            Some(encoder) => encoder
                .encode(value.as_bytes())
                .map_err(|error| Undecided(format!("{place}: the record does not fit its schema: {error}")))?,
            None => value.clone().into_bytes(),
        };
        records.push(OutgoingRecord {
            topic: topic.as_str().into(),
            partition: Some(PartitionIndex(*index)),
            key: key.clone().map(Into::into),
            value: Some(value.into()),
            timestamp: Some(*timestamp),
            headers: Vec::new(),
        });
    }
    Ok(records)
}
