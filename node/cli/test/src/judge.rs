//! Compares a round's output with the reference.
//!
//! A missing record counts as lost only if nothing else can stand for it. Where records differ instead, the output may
//! just depend on the instance or the time, so the result is undecided.

mod letters;

use std::collections::{BTreeMap, BTreeSet};

use self::letters::distinct_ids;
use crate::{Result, Undecided};

/// Of a record in a message.
pub const CHARACTERS_MAX: usize = 200;

const ADVICE: &str = "Name a field that varies with --ignore, or the one that identifies a record with --id. Use \
    --last-value for a topic of updates, --dead-letters for one of failed records, --output to compare fewer topics, \
    --settle if output comes late, --check-only if it depends on the time, \
    and --reset or {dir} if the application keeps state between runs.";

/// The committed records of the compared topics.
#[derive(Default)]
pub struct Output {
    /// Partition by partition, each in order. No topic is empty.
    pub topics: BTreeMap<String, Vec<OutputRecord>>,
    /// The records that the application has openly given up on.
    pub dead_letters: Vec<String>,
}

#[derive(Clone)]
pub struct OutputRecord {
    pub partition: i32,
    pub key: Option<String>,
    /// What identifies it.
    pub text: String,
    pub is_tombstone: bool,
}

/// The output without faults.
pub struct Reference {
    pub output: Output,
    /// The topics of which only each key's last value is compared.
    pub tables: BTreeSet<String>,
    /// The topics that faults are aimed at: those that are compared, and those that the application reads again.
    pub targets: Vec<String>,
    /// The latter alone. Each is the input of a later stage.
    pub stages: Vec<String>,
}

/// What is demanded of one round, beside losing nothing.
#[derive(Clone, Copy)]
pub struct Demands {
    pub once: bool,
    pub order: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Lost,
    Duplicated,
    Reordered,
    WrongResult,
    CheckFailed,
    Stuck,
}

#[derive(Debug)]
pub struct Finding {
    pub kind: Kind,
    pub summary: String,
    /// The topic and the text of the output record whose story is told.
    pub witness: Option<(String, String)>,
}

/// How one topic differs from the reference. The records are in the order of the topic that has them.
#[derive(Default)]
struct Difference<'a> {
    missing: Vec<&'a OutputRecord>,
    /// The missing copies of records that the reference has several times, and the topic at least once.
    fewer: Vec<&'a OutputRecord>,
    repeated: Vec<&'a OutputRecord>,
    unknown: Vec<&'a OutputRecord>,
    /// The expected and the actual last record of the keys that end with an unknown one.
    changed: Vec<[&'a OutputRecord; 2]>,
}

impl Reference {
    /// Checks that a second round without faults has the same output.
    pub fn confirm(&self, second: &Output, order: bool) -> Result<()> {
        for (topic, difference) in self.differences(second) {
            if let Some(example) = difference.example() {
                return Err(Undecided(format!(
                    "Two runs without faults, which got the input's partitions in opposite orders, differ in {topic}.\n\
                     {example}\n{ADVICE}"
                )));
            }
        }

        self.confirm_letters(second)?;
        if order { self.confirm_order(second) } else { Ok(()) }
    }

    pub fn judge(&self, actual: &Output, demands: Demands) -> Result<Option<Finding>> {
        let mut differences = self.differences(actual);
        let letters = self.new_letters(actual);
        let excused_ids = self.excuse(&mut differences, &letters);
        let has_unexplained_letter = distinct_ids(letters.iter().copied(), &excused_ids).len() < letters.len();
        let unknown = differences.iter().find_map(|(topic, found)| Some((*topic, *found.unknown.first()?)));

        if let Some((topic, found)) = differences.iter().find(|(_, found)| !found.missing.is_empty()) {
            let first = found.missing[0];
            let summary = format!("{topic} lacks {}, such as {}.", count(found.missing.len()), shown(first));
            return match unknown {
                Some((other, record)) => {
                    Err(Undecided(format!("{summary} But {} is new in {other}.\n{ADVICE}", shown(record))))
                }
                None if has_unexplained_letter || !words(&first.text).is_disjoint(&excused_ids) => {
                    let doubt = "A new dead letter may stand for it. Use --id, with a field that the letters have too.";
                    Err(Undecided(format!("{summary} {doubt}")))
                }
                None => Ok(Some(Finding::new(Kind::Lost, summary, topic, first))),
            };
        }

        for (topic, found) in &differences {
            if let Some(finding) = self.judge_surplus(topic, found, demands.once, letters.len())? {
                return Ok(Some(finding));
            }
        }
        let finding = self.judge_usual_letters(actual, demands.once)?;
        if let Some(finding) = finding.or_else(|| self.reordering(actual).filter(|_| demands.order)) {
            return Ok(Some(finding));
        }

        // The application may write such a record once for each process, or for each assignment.
        if let Some((topic, record)) = differences.iter().find_map(|(topic, found)| Some((topic, found.fewer.first()?)))
        {
            return Err(Undecided(format!(
                "{topic} has fewer copies of {} than without faults. If each copy is a result, use input that makes \
                 them distinct. Otherwise name the other topics with --output, or use --last-value.",
                shown(record)
            )));
        }
        if demands.once && has_unexplained_letter {
            return Err(Undecided(format!("A new dead letter may repeat another one, or a result.\n{ADVICE}")));
        }
        Ok(None)
    }

    /// A topic in which a duplicate could hide the loss of an equal record.
    pub fn topic_with_equal_records(&self) -> Option<&String> {
        let has_equal = |records: &[OutputRecord]| {
            records.iter().map(|record| &record.text).collect::<BTreeSet<_>>().len() < records.len()
        };
        self.streams().find(|(_, records)| has_equal(records)).map(|(topic, _)| topic)
    }

    fn judge_surplus(
        &self,
        topic: &str,
        found: &Difference<'_>,
        once: bool,
        letters: usize,
    ) -> Result<Option<Finding>> {
        if let Some(first) = found.repeated.first().filter(|_| once) {
            let summary = format!("{topic} repeats {}, such as {}.", count(found.repeated.len()), shown(first));
            return Ok(Some(Finding::new(Kind::Duplicated, summary, topic, first)));
        }

        if let Some([expected, last]) = found.changed.first() {
            let summary = format!("A key of {topic} ends with {} instead of {}.", shown(last), shown(expected));
            if found.changed.iter().all(|[expected, last]| differs_by_instance(&expected.text, &last.text)) {
                return Err(Undecided(format!("{summary} If that field names the instance, use --ignore.")));
            }
            if once && letters == 0 {
                return Ok(Some(Finding::new(Kind::WrongResult, summary, topic, last)));
            }
            let doubt = "Repeated input or a dead letter may explain that. If neither may, use --expect exactly-once.";
            return Err(Undecided(format!("{summary} {doubt}")));
        }

        match found.unknown.first() {
            Some(record) => Err(Undecided(format!("{} is new in {topic}.\n{ADVICE}", shown(record)))),
            None => Ok(None),
        }
    }

    fn confirm_order(&self, second: &Output) -> Result<()> {
        let reason = if let Some(finding) = self.reordering(second) {
            format!("it varies without faults, as when a key's input is in several partitions. {}", finding.summary)
        } else if !self.streams().flat_map(|(_, records)| sequences(records).into_values()).any(|key| key.len() > 1) {
            "no output key has two records in one partition.".to_owned()
        } else {
            return Ok(());
        };
        Err(Undecided(format!("The order cannot be judged: {reason} --key gives the input its keys.")))
    }

    fn differences<'a>(&'a self, actual: &'a Output) -> BTreeMap<&'a str, Difference<'a>> {
        let topics: BTreeSet<_> = self.output.topics.keys().chain(actual.topics.keys()).collect();
        let compare = |topic| {
            let of = if self.tables.contains(topic) { Difference::of_table } else { Difference::of_stream };
            (topic, of(self.output.records(topic), actual.records(topic)))
        };
        topics.into_iter().map(String::as_str).map(compare).collect()
    }

    fn streams(&self) -> impl Iterator<Item = (&String, &Vec<OutputRecord>)> {
        self.output.topics.iter().filter(|(topic, _)| !self.tables.contains(*topic))
    }

    fn reordering(&self, actual: &Output) -> Option<Finding> {
        for (topic, records) in self.streams() {
            let actual = sequences(actual.records(topic));
            for (key, expected) in sequences(records) {
                let ranks: BTreeMap<_, _> = expected.iter().map(|record| &record.text).zip(0_usize..).collect();
                let found = actual.get(key).into_iter().flatten().filter_map(|record| ranks.get(&record.text));
                if let Some(pair) = found.collect::<Vec<_>>().windows(2).find(|pair| pair[0] > pair[1]) {
                    let late = expected[*pair[1]];
                    let summary = format!("In {topic}, {} comes after {}.", shown(late), shown(expected[*pair[0]]));
                    return Some(Finding::new(Kind::Reordered, summary, topic, late));
                }
            }
        }
        None
    }
}

impl Output {
    fn records(&self, topic: &str) -> &[OutputRecord] {
        self.topics.get(topic).map_or(&[], Vec::as_slice)
    }
}

impl<'a> Difference<'a> {
    fn of_stream(expected: &'a [OutputRecord], actual: &'a [OutputRecord]) -> Self {
        let known: BTreeSet<_> = expected.iter().map(|record| &record.text).collect();
        let (repeated, unknown) =
            surplus(actual, expected).into_iter().partition(|record| known.contains(&record.text));

        let present: BTreeSet<_> = actual.iter().map(|record| &record.text).collect();
        let (fewer, missing) = surplus(expected, actual).into_iter().partition(|record| present.contains(&record.text));

        let mut changed = Self::of_table(expected, actual).changed;
        changed.retain(|[_, last]| last.key.is_some() && !known.contains(&last.text));
        Self { missing, fewer, repeated, unknown, changed }
    }

    fn of_table(expected: &'a [OutputRecord], actual: &'a [OutputRecord]) -> Self {
        let last_of_keys = |records: &'a [OutputRecord]| {
            records.iter().map(|record| (&record.key, record)).collect::<BTreeMap<_, _>>()
        };
        let mut actual = last_of_keys(actual);

        // A deleted key is the same as one that was never written.
        let mut difference = Self::default();
        for (key, expected) in last_of_keys(expected) {
            match actual.remove(key) {
                None if expected.is_tombstone => {}
                None => difference.missing.push(expected),
                Some(last) if last.text != expected.text => difference.changed.push([expected, last]),
                Some(_) => {}
            }
        }
        Self { unknown: actual.into_values().filter(|last| !last.is_tombstone).collect(), ..difference }
    }

    /// Shows one way in which two runs differ, if they do.
    fn example(&self) -> Option<String> {
        let records = match self.changed.first() {
            Some(pair) => pair.map(Some),
            None => [self.missing.first().copied(), self.unknown.first().copied()],
        };
        if records.iter().any(Option::is_some) {
            let [first, second] = records.map(|record| record.map_or("nothing".to_owned(), shown));
            return Some(format!("Only in the first:  {first}\nOnly in the second: {second}"));
        }

        let record = self.fewer.first().or(self.repeated.first())?;
        Some(format!(
            "One has more copies of {}. An instance may have restarted, and repeated its input.",
            shown(record)
        ))
    }
}

impl Finding {
    fn new(kind: Kind, summary: String, topic: &str, witness: &OutputRecord) -> Self {
        Self { kind, summary, witness: Some((topic.to_owned(), witness.text.clone())) }
    }
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::WrongResult => "wrong result",
            Self::CheckFailed => "check failed",
            Self::Stuck => "stuck",
        }
    }
}

/// The records that are left when each of `others` has cancelled an equal one.
fn surplus<'a>(records: &'a [OutputRecord], others: &[OutputRecord]) -> Vec<&'a OutputRecord> {
    let mut unmatched: BTreeMap<&str, usize> = BTreeMap::new();
    for other in others {
        *unmatched.entry(&other.text).or_default() += 1;
    }

    let mut surplus = Vec::new();
    for record in records {
        match unmatched.get_mut(record.text.as_str()) {
            Some(count @ 1..) => *count -= 1,
            Some(0) | None => surplus.push(record),
        }
    }
    surplus
}

/// The first appearance of each record, by key. A key in several partitions has no order.
fn sequences(records: &[OutputRecord]) -> BTreeMap<&str, Vec<&OutputRecord>> {
    let mut by_key: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for record in records {
        if let Some(key) = &record.key
            && seen.insert((record.partition, key, &record.text))
        {
            by_key.entry(key).or_default().push(record);
        }
    }
    by_key.retain(|_, records| records.iter().all(|record| record.partition == records[0].partition));
    by_key
}

/// Whether two texts differ only in single digits at the ends of JSON strings, as `"worker-1"` and `"worker-2"` do.
fn differs_by_instance(first: &str, second: &str) -> bool {
    let [first, second] = [first, second].map(str::as_bytes);
    let is_instance = |text: &[u8], at: usize| match text.get(at.saturating_sub(1)..at + 2) {
        Some([before, digit, b'"']) => digit.is_ascii_digit() && !before.is_ascii_digit(),
        _ => false,
    };
    let is_alike = |at: usize| first[at] == second[at] || is_instance(first, at) && is_instance(second, at);
    first.len() == second.len() && (0..first.len()).all(is_alike)
}

/// The words of a record, by which it is related to others.
pub fn words(text: &str) -> BTreeSet<String> {
    text.split(|character: char| !character.is_alphanumeric() && character != '-').map(str::to_lowercase).collect()
}

fn shown(record: &OutputRecord) -> String {
    excerpt(&record.text)
}

fn excerpt(text: &str) -> String {
    highwater_program::terminal::sanitize::one_line(&format!("{text:.CHARACTERS_MAX$}"))
}

pub fn count(records: usize) -> String {
    format!("{records} record{}", if records == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a record whose key is its first letter, and a tombstone if that is all. `!` begins a dead letter.
    fn output(words: &str) -> Output {
        let record = |word: &str| OutputRecord {
            partition: 0,
            key: Some(word[..1].to_owned()),
            text: word.to_owned(),
            is_tombstone: word.len() == 1,
        };
        let records = words.split(' ').filter(|word| !word.starts_with('!')).map(record).collect();
        let dead_letters = words.split(' ').filter_map(|word| word.strip_prefix('!')).map(str::to_owned).collect();
        Output { topics: [("out".to_owned(), records)].into(), dead_letters }
    }

    fn reference(flags: &str) -> Reference {
        let tables = flags.contains("table").then(|| "out".to_owned()).into_iter().collect();
        let letter = if flags.contains("letter") { " !x" } else { "" };
        let copy = if flags.contains("copy") { " b1" } else { "" };
        Reference {
            output: output(&format!("a1 b1 a2 a3{letter}{copy}")),
            tables,
            targets: Vec::new(),
            stages: Vec::new(),
        }
    }

    fn verdict(reference: &Reference, actual: &Output, flags: &str) -> &'static str {
        let demands = Demands { once: flags.contains("once"), order: flags.contains("order") };
        let judged = reference.judge(actual, demands);
        judged.map_or("undecided", |finding| finding.map_or("passed", |found| found.kind.name()))
    }

    #[test]
    fn a_difference_is_a_violation_only_if_nothing_else_explains_it() {
        for (actual, flags, expected) in [
            ("b1 a1 a2 a3", "once order", "passed"),
            ("a1 b1 a3", "", "lost"),
            ("a1 b1 a3 a3", "", "lost"),
            ("a1 b1 a9 a3", "", "undecided"),
            ("a1 b1 !a2 a3 !x", "letter once order", "passed"),
            ("a3 b1 !a2 a1 !x", "letter order", "reordered"),
            ("a1 b1 !a2 !x", "letter", "lost"),
            ("a1 b1 a3 !x !x", "letter", "lost"),
            ("a1 b1 a3 !x !y", "letter", "undecided"),
            ("a1 b1 a2 a3 !x !x", "letter once", "duplicated"),
            ("a1 b1 a2 a3", "letter", "lost"),
            ("a1 b1 a2 a3 !y", "letter", "undecided"),
            ("a1 b1 a2 a3 !x !y", "letter", "passed"),
            ("a1 b1 a2 a3 !x !y", "letter once", "undecided"),
            ("a1 b1 a3 !a2 !a2", "once", "duplicated"),
            ("a1 b1 a2 a3", "copy", "undecided"),
            ("a1 a2 a3", "copy", "lost"),
            ("a1 b1 a3", "copy", "lost"),
            ("a1 a2 a1 a2 a3 b1", "order", "passed"),
            ("a1 a2 a2 a3 b1", "once", "duplicated"),
            ("a1 a3 a2 b1", "once", "passed"),
            ("a1 a3 a2 a3 b1", "order", "reordered"),
            ("a1 a2 a3 a4 b1", "", "undecided"),
            ("a1 a2 a3 a4 b1", "once", "wrong result"),
            ("a0 a1 a2 a3 b1", "once", "undecided"),
            ("a0 a3 a3 b1", "table once", "passed"),
            ("a3 a2 b1", "table once", "wrong result"),
            ("a4 b1", "table", "undecided"),
            ("a3", "table", "lost"),
            ("a3 b1 c", "table once", "passed"),
        ] {
            assert_eq!(verdict(&reference(flags), &output(actual), flags), expected, "{actual} with {flags}");
        }
    }

    #[test]
    fn a_table_is_judged_by_its_contents() {
        for (usual, actual, expected) in [
            ("a1 b", "a1", "passed"),
            ("a1 b", "a1 b1", "wrong result"),
            (r#"a:7,"w-1""#, r#"a:7,"w-2""#, "undecided"),
            (r#"a:1,"w-1""#, r#"a:2,"w-2""#, "wrong result"),
            (r#"a:"11""#, r#"a:"12""#, "wrong result"),
        ] {
            let reference = Reference { output: output(usual), ..reference("table") };
            assert_eq!(verdict(&reference, &output(actual), "once"), expected, "{actual} instead of {usual}");
        }
    }

    #[test]
    fn a_dead_letter_stands_for_all_results_of_its_input() {
        let with_lines = |invoices, lines| {
            let mut both = output(invoices);
            both.topics.insert("lines".to_owned(), output(lines).topics["out"].clone());
            both
        };
        let reference = Reference { output: with_lines("a1 a2 a3", "x,a1 y,a1 x,a2 y,a2 x,a3"), ..reference("") };
        for (lines, expected) in
            [("x,a1 y,a1 x,a3", "passed"), ("x,a1 y,a1 x,a2 x,a3", "undecided"), ("x,a1 y,a1", "lost")]
        {
            assert_eq!(verdict(&reference, &with_lines("a1 a3 !a2", lines), "once"), expected, "{lines}");
        }
    }

    #[test]
    fn a_missing_copy_of_equal_dead_letters_is_no_pass() {
        let reference = Reference { output: output("a1 !x !x"), ..reference("") };
        assert_eq!(verdict(&reference, &output("a1 !x"), ""), "undecided");
    }

    #[test]
    fn a_reference_needs_two_runs_that_agree() {
        let agrees = |second, order| reference("").confirm(&output(second), order).is_ok();
        assert!(agrees("b1 a1 a2 a3", true) && agrees("b1 a2 a1 a3", false));
        assert!(!agrees("b1 a2 a1 a3", true) && !agrees("a1 a2 a3", false) && !agrees("b1 b1 a1 a2 a3", false));
    }

    /// Only their numbers were compared, so a repeated letter with a new timestamp hid a lost one.
    #[test]
    fn dead_letters_that_vary_are_no_reference() {
        assert!(reference("letter").confirm(&output("a1 b1 a2 a3 !x"), false).is_ok());
        assert!(reference("letter").confirm(&output("a1 b1 a2 a3 !y"), false).is_err());
    }
}
