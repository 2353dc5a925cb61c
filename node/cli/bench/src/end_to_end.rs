//! `bench write --end-to-end`: the time from a record's scheduled send until a consumer has it.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use highwater_base::ids::PartitionIndex;
use highwater_cli::error::CliError;
use highwater_client::Session;
use highwater_client_machine::{Event, Operation, Position, TopicPartition};

/// How long the consumer may receive nothing once the producers have finished.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A consumer of the records that this process produces.
pub struct Consumer {
    session: Session,
    latencies_us: Histogram<u64>,
}

#[derive(serde::Serialize)]
pub struct Row {
    pub p50_ms: f64,
    pub p99_ms: f64,
}

/// The key of a record, if it is scheduled in the measured interval: when, in microseconds.
pub fn key(scheduled: Instant, measured: &Range<Instant>) -> Option<Bytes> {
    let micros = measured.contains(&scheduled).then(|| (scheduled - measured.start).as_micros() as u64)?;
    Some(Bytes::copy_from_slice(&micros.to_be_bytes()))
}

impl Consumer {
    /// Returns when it is at the end of every partition.
    pub async fn start(mut session: Session, topic: &str, partitions: usize) -> Result<Self, CliError> {
        let mut pending: Vec<_> =
            (0..partitions as i32).map(|index| TopicPartition::new(topic, PartitionIndex(index))).collect();
        session
            .operate(pending.iter().cloned().map(|partition| Operation::Assign { partition, from: Position::Latest }));
        let mut consumer = Self { session, latencies_us: Histogram::new(3).expect("three digits are possible") };
        while !pending.is_empty() {
            if let Event::ReachedEnd { partition, .. } = consumer.next().await? {
                pending.retain(|other| *other != partition);
            }
        }
        Ok(consumer)
    }

    /// Consumes beside the producers, which return how many records they have sent with a [`key`].
    pub async fn run(
        mut self,
        start: Instant,
        producers: impl Future<Output = Result<u64, CliError>>,
    ) -> Result<Row, CliError> {
        tokio::pin!(producers);
        let sent = loop {
            tokio::select! {
                sent = &mut producers => break sent?,
                received = self.receive(start) => received?,
            }
        };
        while self.latencies_us.len() < sent {
            let received = tokio::time::timeout(SILENCE_MAX, self.receive(start)).await;
            received.map_err(|_| CliError::Failed("the consumer has not received all records".to_owned()))??;
        }
        let [p50_ms, p99_ms] =
            [0.5, 0.99].map(|quantile| self.latencies_us.value_at_quantile(quantile) as f64 / 1000.0);
        Ok(Row { p50_ms, p99_ms })
    }

    async fn receive(&mut self, start: Instant) -> Result<(), CliError> {
        let Event::Fetched { records, .. } = self.next().await? else { return Ok(()) };
        let now_us = start.elapsed().as_micros() as u64;
        for key in records.iter().filter_map(|record| record.key.as_deref()?.try_into().ok()) {
            self.latencies_us += now_us.saturating_sub(u64::from_be_bytes(key));
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Event, CliError> {
        match self.session.next_event().await? {
            Event::ConsumeFailed { partition, error } => {
                Err(CliError::Failed(format!("cannot read {partition}: {error}")))
            }
            event => Ok(event),
        }
    }
}
