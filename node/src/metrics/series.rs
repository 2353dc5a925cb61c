//! The samples of one metric, under the label names that the table declares for it.

use std::fmt::Display;

use highwater_core::measure::Histogram;
use highwater_http::prometheus::{Family, Label};

/// Writes lines of one metric.
pub(super) struct Series<'a> {
    pub(super) family: Family<'a>,
    pub(super) labels: &'static [&'static str],
}

impl Series<'_> {
    /// One sample. `values` are those of the metric's labels, in their order.
    pub(super) fn put(&mut self, values: &[&str], sample: impl Display) {
        let labels = self.labels_with(values);
        self.family.sample(&labels, sample);
    }

    /// One histogram, in seconds.
    pub(super) fn put_times(&mut self, values: &[&str], times: &Histogram) {
        let labels = self.labels_with(values);
        let bounds = Histogram::BOUNDS_US.map(|bound| f64::from(bound) / 1e6);
        self.family.histogram(&labels, &bounds, &times.counts, times.sum.as_secs_f64());
    }

    fn labels_with<'v>(&self, values: &[&'v str]) -> Vec<Label<'v>> {
        assert_eq!(values.len(), self.labels.len(), "each of the labels {:?} has a value", self.labels);
        self.labels.iter().copied().zip(values.iter().copied()).collect()
    }
}
