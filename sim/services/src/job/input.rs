//! Draws the input of a job.
//!
//! Invariants, without which the right result would depend on timing, as it does after a pause:
//! * A burst has one nominal time, which is later than that of the burst before, and only streams or only tables.
//! * A record is behind its nominal time by at most the grace period, unless one task reads it directly.

use std::time::Duration;

use highwater_client_machine::partition_of_key;
use highwater_sim::rng::Stream;
use highwater_streams_engine::RawRecord;
use highwater_streams_sim::internal::{Burst, InputRecord};

use super::{By, Job, Query};

const BURSTS: i64 = 60;
/// Many records are exactly on the bounds of windows.
const STEP_MS: i64 = 20;
const FIRST_MS: i64 = 1_000;
/// The time of the last records, which close the windows of all others.
const CLOSING_MS: i64 = 10_000;

struct Generator<'a> {
    job: &'a Job,
    rng: &'a mut Stream,
    /// A key is listed as often as its weight.
    keys: Vec<String>,
    last_number: i64,
}

pub(super) fn draw(job: &Job, rng: &mut Stream) -> Vec<Burst> {
    let mut generator = Generator { job, keys: draw_keys(job.partitions, rng), rng, last_number: 0 };
    let mut bursts: Vec<_> = (0..BURSTS).map(|step| generator.burst(FIRST_MS + step * STEP_MS)).collect();
    bursts.push(generator.closing_burst());
    bursts
}

impl Generator<'_> {
    fn burst(&mut self, time: i64) -> Burst {
        let topic = *self.rng.pick(self.job.inputs());
        let records = (0..self.rng.between(1, 5)).map(|_| self.record(topic, time)).collect();
        // In a long pause all partitions become idle.
        let pause_ms = if self.rng.chance(40) { self.rng.between(500, 2_500) } else { self.rng.skewed(1, 300) };
        Burst { pause: Duration::from_millis(pause_ms), records }
    }

    fn record(&mut self, topic: &str, nominal_time: i64) -> InputRecord {
        let key = self.rng.pick(&self.keys).clone();
        let reference =
            if self.rng.chance(800) { self.rng.pick(&self.keys).clone() } else { format!("k{}", self.rng.below(9)) };
        let value = match self.rng.below(20) {
            0..=1 => None,
            2 => is_stream(topic).then(|| "k0,unreadable".to_owned()),
            _ => Some(self.value(&reference)),
        };

        let delay = if self.rng.chance(250) { self.rng.between(0, self.delay_ms_max()) } else { 0 };
        self.placed(topic, key, value, nominal_time - delay.cast_signed())
    }

    /// Behind a repartition or before another window, one record must close the windows of all partitions.
    fn closing_burst(&mut self) -> Burst {
        let mut keys = self.keys.clone();
        keys.dedup();
        if self.job.by == By::Reference || self.job.query == Query::Rollup {
            keys = vec![self.rng.pick(&keys).clone()];
        }

        let mut records = Vec::new();
        for key in keys {
            let value = self.value("k0");
            records.push(self.placed(self.job.inputs()[0], key, Some(value), CLOSING_MS));
        }
        Burst { pause: Duration::ZERO, records }
    }

    fn delay_ms_max(&self) -> u64 {
        match self.job.query {
            Query::Totals | Query::Windows { .. } if self.job.by == By::Key => 150,
            // A join with a table has no grace period.
            Query::Lookup | Query::Chain => 0,
            Query::Tables(_) | Query::ForeignKey(_) | Query::Regrouped | Query::Totals => 150,
            Query::Windows { .. }
            | Query::Sessions { .. }
            | Query::Pairs(_)
            | Query::Punctuated
            | Query::Rollup
            | Query::Sql(_) => self.job.grace_ms.cast_unsigned(),
        }
    }

    fn value(&mut self, reference: &str) -> String {
        self.last_number += 1;
        format!("{reference},{}", self.last_number)
    }

    fn placed(&self, topic: &str, key: String, value: Option<String>, timestamp: i64) -> InputRecord {
        let partitions = self.job.partitions as usize;
        let partitioner = self.job.partitioner_of(topic);
        let partition = partitioner.partition(Some(key.as_bytes()), partitions).expect("it places every key");
        InputRecord {
            topic: topic.to_owned(),
            partition: partition as i32,
            record: RawRecord {
                timestamp,
                key: Some(key.into()),
                value: value.map(Into::into),
                ..RawRecord::default()
            },
        }
    }
}

/// A partition may be empty, or get many times the records of another.
fn draw_keys(partitions: i32, rng: &mut Stream) -> Vec<String> {
    let mut weights: Vec<_> = (0..partitions).map(|_| *rng.pick(&[1, 1, 2, 12])).collect();
    if partitions > 1 && rng.chance(if partitions > 2 { 500 } else { 150 }) {
        weights[rng.index(partitions as usize)] = 0;
    }

    let mut keys = Vec::new();
    for (partition, weight) in weights.into_iter().enumerate() {
        let all = (0..100).map(|number| format!("k{number}"));
        let own = all.filter(|key| partition_of_key(key.as_bytes(), partitions as usize) == partition);
        for key in own.take(rng.between(2, 4) as usize) {
            keys.extend(std::iter::repeat_n(key, weight));
        }
    }
    keys
}

fn is_stream(topic: &str) -> bool {
    matches!(topic, "a" | "b")
}
