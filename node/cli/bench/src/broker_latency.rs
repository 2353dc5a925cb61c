//! The stages of produce latency inside the brokers, as reported in their responses.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use highwater_base::latency::ProduceLatency;

/// The stage timings of one or more requests.
#[derive(Default)]
pub struct BrokerLatency {
    requests: u32,
    sums: [Duration; ProduceLatency::NAMES.len()],
    slowest: ProduceLatency,
}

/// The milliseconds of each part.
#[derive(serde::Serialize)]
pub struct Row {
    mean_ms: BTreeMap<&'static str, f64>,
    slowest_ms: BTreeMap<&'static str, f64>,
}

impl BrokerLatency {
    /// Adds a request.
    pub fn note(&mut self, parts: ProduceLatency) {
        self.requests = self.requests.saturating_add(1);
        self.sums.iter_mut().zip(parts.times()).for_each(|(sum, took)| *sum += took);
        self.slowest = std::cmp::max_by_key(self.slowest, parts, |parts| parts.total());
    }

    /// The JSON form.
    pub fn row(&self) -> Row {
        let in_ms = |parts: ProduceLatency| {
            ProduceLatency::NAMES.into_iter().zip(parts.times().map(|took| took.as_secs_f64() * 1e3)).collect()
        };
        Row { mean_ms: in_ms(self.mean()), slowest_ms: in_ms(self.slowest) }
    }

    fn mean(&self) -> ProduceLatency {
        ProduceLatency::of(self.sums.map(|sum| sum / self.requests))
    }
}

impl fmt::Display for BrokerLatency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mean, slowest) = (self.mean(), self.slowest);
        writeln!(f, "in the broker a request took {:.1?} on average: {mean}", mean.total())?;
        write!(f, "the slowest of {} took {:.1?}: {slowest}", self.requests, slowest.total())
    }
}
