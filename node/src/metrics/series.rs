//! The samples of one metric, in Prometheus's text format.

use std::fmt::{Display, Write as _};

use highwater_core::measure::Histogram;

/// Writes lines of one metric.
pub(super) struct Series<'a> {
    pub(super) name: &'static str,
    pub(super) labels: &'static [&'static str],
    pub(super) text: &'a mut String,
}

impl Series<'_> {
    /// One sample. `values` are those of the metric's labels, in their order.
    pub(super) fn put(&mut self, values: &[&str], sample: impl Display) {
        self.line("", values, None, sample);
    }

    /// One histogram, in seconds.
    pub(super) fn put_times(&mut self, values: &[&str], times: &Histogram) {
        let bounds = Histogram::BOUNDS_US.iter().map(|bound| (f64::from(*bound) / 1e6).to_string());
        let mut count = 0;
        for (bound, within) in bounds.chain(["+Inf".to_owned()]).zip(times.counts) {
            count += within;
            self.line("_bucket", values, Some(&bound), count);
        }
        self.line("_sum", values, None, times.sum.as_secs_f64());
        self.line("_count", values, None, count);
    }

    fn line(&mut self, suffix: &str, values: &[&str], bound: Option<&str>, sample: impl Display) {
        assert_eq!(values.len(), self.labels.len(), "{} has a value for each label", self.name);
        self.text.extend([self.name, suffix]);
        let labels = self.labels.iter().copied().zip(values.iter().copied()).chain(bound.map(|bound| ("le", bound)));
        let mut separator = "{";
        for (label, value) in labels {
            self.text.extend([std::mem::replace(&mut separator, ","), label, "=\""]);
            push_escaped(self.text, value);
            self.text.push('"');
        }
        let end = if separator == "{" { "" } else { "}" };
        writeln!(self.text, "{end} {sample}").expect("writing to a String cannot fail");
    }
}

/// Group names are untrusted: they must not end a label or start a line.
fn push_escaped(text: &mut String, value: &str) {
    for letter in value.chars() {
        match letter {
            '\\' | '"' => text.extend(['\\', letter]),
            '\n' => text.push_str("\\n"),
            _ => text.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_within_its_label() {
        let mut text = String::new();
        Series { name: "lag", labels: &["group", "topic"], text: &mut text }.put(&["a\"} 1\nup{b=\"\\", "t"], 7);
        Series { name: "up", labels: &[], text: &mut text }.put(&[], 1);
        assert_eq!(text, "lag{group=\"a\\\"} 1\\nup{b=\\\"\\\\\",topic=\"t\"} 7\nup 1\n");
    }
}
