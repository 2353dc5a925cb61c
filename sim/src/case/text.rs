//! The format of `.case` files:
//!
//! ```text
//! # A comment starts with a hash.
//! seed 158
//! options --brokers 3
//! secured
//! share-groups
//! tiered
//! stress overload-with-faults
//! without-clients 0 4 5
//! dice 2
//! heals 2.5s
//! shows StrongIsr
//!
//! 1.25s broker-2 Kill down=300ms
//! 1.3s network Partition from=b1 to=b2,b3 both-ways lasting=800ms
//! ```
//!
//! Only the seed is required. Anything not given is drawn from the seed, except the faults: a case has exactly those
//! that its file lists. It has users, ACLs and quotas only if it says `secured`, and a stress only if it names one.
//! It has share groups only if it says `share-groups`, or its options do. The same holds for `tiered`.

use std::fmt::{self, Display};
use std::str::FromStr;

use clap::{Parser, ValueEnum};

use super::Case;
use crate::clock::SimTime;
use crate::faults::{ScheduledFault, parse_duration};
use crate::options::{Stress, Variation};

/// A syntax or range error in a case file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// The line, counted from 1.
    pub line: usize,
    /// What is wrong with it.
    pub cause: String,
}

/// The flags after `options`, as on the command line.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
struct Flags {
    #[command(flatten)]
    variation: Variation,
}

impl Case {
    /// Parses a case.
    ///
    /// # Errors
    /// The first line that is malformed or impossible.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let mut lines = Lines::of(text);
        let seed =
            lines.take("seed", parse_number)?.ok_or_else(|| ParseError::at(1, "a line `seed NUMBER` is missing"))?;
        let variation = lines.take("options", parse_flags)?.map(|(_, variation)| variation).unwrap_or_default();
        let stress = lines.take("stress", parse_stress)?.map(|(_, stress)| stress).or(variation.stress);
        let mut case = Self::of_seed(seed.1, &variation);
        case.stress = stress.unwrap_or_default();
        case.schedule = Vec::new();
        case.is_secured = lines.take("secured", parse_nothing)?.is_some();
        case.has_share_groups = lines.take("share-groups", parse_nothing)?.is_some()
            || case.has_share_groups && (variation.share_groups.is_some() || variation.only_share_groups);
        case.is_tiered = lines.take("tiered", parse_nothing)?.is_some() || case.is_tiered && variation.requires_tiers();
        case.rng_seed = lines.take("dice", parse_number)?.map(|(_, rng_seed)| rng_seed);
        case.shows = lines.take("shows", parse_name)?.map(|(_, property)| property);
        if let Some((_, heal_at)) = lines.take("heals", parse_time)? {
            case.heal_at = heal_at;
        }
        if let Some((line, numbers)) = lines.take("without-clients", parse_numbers)? {
            let there = case.clients();
            if let Some(nobody) = numbers.iter().find(|number| !there.contains(number)) {
                return Err(ParseError::at(
                    line,
                    format!("there is no client {nobody}: the clients are 0 to {}", there.len() - 1),
                ));
            }
            case.left_out = numbers.into_iter().collect();
        }
        let options = case.options();
        for (line, words) in lines.0 {
            if !words.starts_with(|letter: char| letter.is_ascii_digit()) {
                let known = "a time, seed, options, secured, share-groups, tiered, stress, without-clients, dice, \
                             heals or shows";
                return Err(ParseError::at(line, format!("`{words}` begins with none of these: {known}")));
            }
            let scheduled = ScheduledFault::parse(words).map_err(|cause| ParseError::at(line, cause))?;
            options.require_possible(&scheduled).map_err(|cause| ParseError::at(line, cause))?;
            case.schedule.push(scheduled);
        }
        Ok(case)
    }
}

impl Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        let flags = self.variation.to_string();
        if !flags.is_empty() {
            writeln!(f, "options{flags}")?;
        }
        if self.is_secured {
            writeln!(f, "secured")?;
        }
        if self.has_share_groups {
            writeln!(f, "share-groups")?;
        }
        if self.is_tiered {
            writeln!(f, "tiered")?;
        }
        if self.stress != self.variation.stress.unwrap_or_default() {
            writeln!(f, "stress {}", self.stress)?;
        }
        if !self.left_out.is_empty() {
            let numbers: Vec<String> = self.left_out.iter().map(usize::to_string).collect();
            writeln!(f, "without-clients {}", numbers.join(" "))?;
        }
        if let Some(rng_seed) = self.rng_seed {
            writeln!(f, "dice {rng_seed}")?;
        }
        writeln!(f, "heals {:?}", self.heal_at.since(SimTime(0)))?;
        if let Some(property) = &self.shows {
            writeln!(f, "shows {property}")?;
        }
        if !self.schedule.is_empty() {
            writeln!(f)?;
        }
        self.schedule.iter().try_for_each(|scheduled| writeln!(f, "{scheduled}"))
    }
}

impl ParseError {
    fn at(line: usize, cause: impl Into<String>) -> Self {
        Self { line, cause: cause.into() }
    }
}

impl Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause)
    }
}

/// The lines that are neither empty nor comments, with their numbers.
struct Lines<'a>(Vec<(usize, &'a str)>);

impl<'a> Lines<'a> {
    fn of(text: &'a str) -> Self {
        let said = |line: &'a str| line.split('#').next().unwrap_or_default().trim();
        Self((1..).zip(text.lines().map(said)).filter(|(_, line)| !line.is_empty()).collect())
    }

    /// Removes the line that starts with `key`, and parses the rest of it.
    fn take<T>(
        &mut self,
        key: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<(usize, T)>, ParseError> {
        let rest_of = |line: &'a str| match line.split_once(char::is_whitespace) {
            Some((word, rest)) => (word == key).then_some(rest.trim()),
            None => (line == key).then_some(""),
        };
        let found: Vec<_> = self.0.iter().filter_map(|(line, said)| Some((*line, rest_of(said)?))).collect();
        if let Some((line, _)) = found.get(1) {
            return Err(ParseError::at(*line, format!("`{key}` is given twice")));
        }
        let Some((line, rest)) = found.first().copied() else { return Ok(None) };
        self.0.retain(|(number, _)| *number != line);
        read(rest).map(|value| Some((line, value))).map_err(|cause| ParseError::at(line, cause))
    }
}

fn parse_number<T: FromStr>(word: &str) -> Result<T, String> {
    word.parse().map_err(|_| format!("`{word}` is not a valid number"))
}

fn parse_nothing(words: &str) -> Result<(), String> {
    if words.is_empty() { Ok(()) } else { Err(format!("`{words}` is not expected here")) }
}

fn parse_stress(word: &str) -> Result<Stress, String> {
    Stress::from_str(word, false).map_err(|_| format!("`{word}` is not a value of --stress"))
}

fn parse_numbers(words: &str) -> Result<Vec<usize>, String> {
    words.split_whitespace().map(parse_number).collect()
}

fn parse_name(word: &str) -> Result<String, String> {
    let is_name = !word.is_empty() && word.chars().all(char::is_alphanumeric);
    if is_name { Ok(word.to_owned()) } else { Err(format!("`{word}` is not a property name")) }
}

fn parse_time(word: &str) -> Result<SimTime, String> {
    let time = parse_duration(word).map(|time| SimTime(0) + time);
    time.ok_or_else(|| format!("`{word}` is not a duration such as 2.5s"))
}

fn parse_flags(words: &str) -> Result<Variation, String> {
    let flags = Flags::try_parse_from(words.split_whitespace());
    flags.map(|flags| flags.variation).map_err(|error| {
        let text = error.to_string();
        text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CASE: &str =
        "seed 158\noptions --brokers 3\nsecured\nwithout-clients 0 2\ndice 7\nheals 2.5s\nshows StrongIsr\n
1.25s broker-2 Kill down=300ms\n";

    #[test]
    fn a_case_has_share_groups_only_if_it_says_so() {
        let mut cases = (0..).map(|seed| Case::of_seed(seed, &Variation::default()));
        let sharing = cases.find(|case| case.has_share_groups).unwrap();
        assert!(Case::parse(&sharing.to_string()).unwrap().options().shares.is_some());
        assert!(Case::parse(&format!("seed {}", sharing.seed)).unwrap().options().shares.is_none());
    }

    #[test]
    fn a_case_is_tiered_only_if_it_says_so() {
        let mut cases = (0..).map(|seed| Case::of_seed(seed, &Variation::default()));
        let tiered = cases.find(|case| case.is_tiered).unwrap();
        assert!(Case::parse(&tiered.to_string()).unwrap().options().tiers.is_some());
        assert!(Case::parse(&format!("seed {}", tiered.seed)).unwrap().options().tiers.is_none());
    }

    #[test]
    fn a_case_has_a_stress_only_if_it_names_one() {
        let mut cases = (0..).map(|seed| Case::of_seed(seed, &Variation::default()));
        let stressed = cases.find(|case| case.stress == Stress::Overload).unwrap();
        assert_eq!(Case::parse(&stressed.to_string()).unwrap().options().stress, Stress::Overload);
        assert_eq!(Case::parse(&format!("seed {}", stressed.seed)).unwrap().options().stress, Stress::None);
    }

    #[test]
    fn what_is_written_reads_back() {
        assert_eq!(Case::parse(CASE).unwrap().to_string(), CASE);
    }

    #[test]
    fn texts_of_other_systems_say_the_same() {
        let foreign = format!("# a note\r\n{}", CASE.replace('\n', " # why\r\n"));
        assert_eq!(Case::parse(&foreign), Case::parse(CASE));
    }

    #[test]
    fn what_is_broken_is_refused_with_its_line_and_the_cause() {
        for (text, expected) in [
            ("", "line 1: a line `seed NUMBER` is missing"),
            ("\n\nseed -1", "line 3: `-1` is not a valid number"),
            ("seed 1\nseed 2", "line 2: `seed` is given twice"),
            ("seed 1\noptions --brokrs 3", "line 2: unexpected argument '--brokrs' found"),
            ("seed 1\noptions --brokers 3\nwithout-clients 99", "line 3: there is no client 99: the clients are 0 to "),
            ("seed 1\nheals never", "line 2: `never` is not a duration such as 2.5s"),
            ("seed 1\ncolour green", "line 2: `colour green` begins with none of these: a time, seed, "),
            ("seed 1\noptions --brokers 3\n\n1s broker-4 Resets", "line 4: this run has brokers 1 to 3"),
            (
                "seed 1\nheals 2s\n2s broker-1 Resets",
                "line 3: all faults are healed at 2s, and none can be injected later",
            ),
            ("seed 1\n1s leader-of-topic-9/0 Resets", "line 2: this run has topics 0 to "),
        ] {
            let error = Case::parse(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
    }
}
