//! Writes metrics in Prometheus's text format, version 0.0.4.
//!
//! Label values may come from users, and are escaped. Names and descriptions come from our own tables, and are not.
//!
//! Deliberately absent: a registry of counters. Each program reads its values when it is scraped.

use std::fmt::{Display, Write as _};

/// The `Content-Type` of the text.
pub const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A label's name and value.
pub type Label<'a> = (&'a str, &'a str);

/// Appends the samples of one metric to a text.
pub struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
}

/// How a metric's samples behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A current value.
    Gauge,
    /// A total that only grows, until a restart.
    Counter,
    /// A distribution.
    Histogram,
}

impl<'a> Family<'a> {
    /// Writes the metric's `HELP` and `TYPE` lines.
    pub fn begin(text: &'a mut String, name: &'a str, kind: Kind, help: &str) -> Self {
        text.extend(["# HELP ", name, " ", help, "\n"]);
        text.extend(["# TYPE ", name, " ", kind.name(), "\n"]);
        Self { text, name }
    }

    /// Writes one sample of a gauge or a counter.
    pub fn sample(&mut self, labels: &[Label<'_>], value: impl Display) {
        self.line("", labels, value);
    }

    /// Writes one histogram. `counts` are not cumulative: there is one for each of the ascending upper `bounds`, and a
    /// last one for the observations above them all.
    pub fn histogram(&mut self, labels: &[Label<'_>], bounds: &[f64], counts: &[u64], sum: f64) {
        assert_eq!(counts.len(), bounds.len() + 1, "{} has a count for each bucket", self.name);

        let bounds = bounds.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut total = 0;
        for (bound, count) in bounds.zip(counts) {
            total += count;
            self.line("_bucket", &[labels, &[("le", &bound)]].concat(), total);
        }

        self.line("_sum", labels, sum);
        self.line("_count", labels, total);
    }

    fn line(&mut self, suffix: &str, labels: &[Label<'_>], value: impl Display) {
        self.text.extend([self.name, suffix]);

        for (index, label) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            push_label(self.text, *label);
        }
        if !labels.is_empty() {
            self.text.push('}');
        }

        writeln!(self.text, " {value}").expect("writing to a String cannot fail");
    }
}

impl Kind {
    /// The kind by Prometheus's naming convention: a counter if `name` ends in `_total`, and otherwise a gauge.
    pub fn by_suffix(name: &str) -> Self {
        if name.ends_with("_total") { Self::Counter } else { Self::Gauge }
    }

    /// The kind's name in a `TYPE` line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Gauge => "gauge",
            Self::Counter => "counter",
            Self::Histogram => "histogram",
        }
    }
}

/// Escapes the value, so that it can neither end its label nor start a line.
fn push_label(text: &mut String, (name, value): Label<'_>) {
    text.extend([name, "=\""]);
    for letter in value.chars() {
        match letter {
            '\\' | '"' => text.extend(['\\', letter]),
            '\n' => text.push_str("\\n"),
            _ => text.push(letter),
        }
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_has_a_head_even_without_samples() {
        let mut text = String::new();
        Family::begin(&mut text, "a_total", Kind::by_suffix("a_total"), "A.");
        Family::begin(&mut text, "up", Kind::by_suffix("up"), "Up.").sample(&[], 1);
        assert_eq!(text, "# HELP a_total A.\n# TYPE a_total counter\n# HELP up Up.\n# TYPE up gauge\nup 1\n");
    }

    #[test]
    fn a_name_stays_within_its_label() {
        let mut text = String::new();
        let mut family = Family { text: &mut text, name: "lag" };
        family.sample(&[("group", "a\"} 1\nup{b=\"\\"), ("topic", "t")], 7);
        family.sample(&[("connector", "a\"} \\\n"), ("task", "1")], 0.5);

        let expected = [r#"lag{group="a\"} 1\nup{b=\"\\",topic="t"} 7"#, r#"lag{connector="a\"} \\\n",task="1"} 0.5"#];
        assert_eq!(Vec::from_iter(text.lines()), expected);
    }

    #[test]
    fn buckets_are_cumulative() {
        let mut text = String::new();
        Family { text: &mut text, name: "wait" }.histogram(&[("of", "a")], &[0.00005, 1.0], &[2, 0, 1], 3.5);

        let expected = [
            r#"wait_bucket{of="a",le="0.00005"} 2"#,
            r#"wait_bucket{of="a",le="1"} 2"#,
            r#"wait_bucket{of="a",le="+Inf"} 3"#,
            r#"wait_sum{of="a"} 3.5"#,
            r#"wait_count{of="a"} 3"#,
        ];
        assert_eq!(Vec::from_iter(text.lines()), expected);
    }
}
