//! The flags that say where `--reset-offsets` moves a group.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use highwater_calendar::iso;
use highwater_cli::Targets;
use highwater_formats::csv::{Fields, Syntax};
use highwater_text::Comments;

use super::Partition;
use crate::error::{Result, usage};
use crate::flags::Arguments;
use crate::settings::read_file;

const FLAGS: &[&str] =
    &["to-earliest", "to-latest", "to-current", "to-offset", "shift-by", "to-datetime", "by-duration", "from-file"];

pub enum Destination {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    Shift(i64),
    /// Milliseconds since 1970.
    Time(i64),
    /// The offsets of each group.
    Plan(BTreeMap<String, Targets>),
}

impl Destination {
    pub fn parse(arguments: &Arguments) -> Result<Self> {
        let flag = arguments.exactly_one(FLAGS)?;
        let value = arguments.value(flag).unwrap_or_default();
        let destination = match flag {
            "to-earliest" => Some(Self::Earliest),
            "to-latest" => Some(Self::Latest),
            "to-current" => Some(Self::Current),
            "to-offset" => value.parse().ok().map(Self::Offset),
            "shift-by" => value.parse().ok().map(Self::Shift),
            // Negative times have special meanings in a request.
            "to-datetime" => iso::parse_timestamp(value).map(|ms| Self::Time(ms.max(0))),
            "by-duration" => parse_duration(value).and_then(time_ago).map(Self::Time),
            _ => Some(Self::Plan(read_plan(value, &arguments.values("group"))?)),
        };
        destination.ok_or_else(|| usage(format!("--{flag} has an invalid value")))
    }
}

/// ISO 8601's `PnDTnHnMnS`, with at least one part.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix('P').filter(|parts| parts.ends_with(['D', 'H', 'M', 'S']))?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    sum_parts(date, &[('D', 86_400.0)])?.checked_add(sum_parts(time, &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])?)
}

fn sum_parts(mut text: &str, units: &[(char, f64)]) -> Option<Duration> {
    let mut seconds = 0.0;
    for (unit, unit_seconds) in units {
        if let Some((count, rest)) = text.split_once(*unit) {
            seconds += count.parse::<f64>().ok()? * unit_seconds;
            text = rest;
        }
    }
    Duration::try_from_secs_f64(seconds).ok().filter(|_| text.is_empty())
}

fn time_ago(duration: Duration) -> Option<i64> {
    SystemTime::UNIX_EPOCH.elapsed().ok()?.saturating_sub(duration).as_millis().try_into().ok()
}

fn read_plan(path: &str, groups: &[&str]) -> Result<BTreeMap<String, Targets>> {
    let mut plan = BTreeMap::<String, Targets>::new();
    let text = read_file(path, Comments::None)?;
    for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let invalid = || usage(format!("line {} of {path} is not [GROUP,]TOPIC,PARTITION,OFFSET", index + 1));
        let (group, partition, offset) = parse_row(line, groups).ok_or_else(invalid)?;
        plan.entry(group).or_default().insert(partition, offset);
    }
    Ok(plan)
}

/// A row may omit its group if the command line names only one.
fn parse_row(line: &str, groups: &[&str]) -> Option<(String, Partition, i64)> {
    let fields: Vec<_> = Fields::new(line, ',', Syntax::Payload).map(|field| field.ok()?).collect::<Option<_>>()?;
    let (first, [topic, partition, offset]) = fields.split_last_chunk()?;
    let group = match (first, groups) {
        ([group], _) => group.to_string(),
        ([], [group]) => group.to_string(),
        _ => return None,
    };
    Some((group, (topic.to_string(), partition.trim().parse().ok()?), offset.trim().parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_days_and_a_time() {
        let check = |text, ms| assert_eq!(parse_duration(text), Some(Duration::from_millis(ms)), "{text}");
        check("P1DT2H3M4.5S", 93_784_500);
        check("p2d", 172_800_000);
        check("PT30M", 1_800_000);
        for wrong in ["", "P", "PT", "P1M", "PT1D", "PT1S1H", "PT-1S", "30M", "PTNANS", "P1E99D"] {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }
    }
}
