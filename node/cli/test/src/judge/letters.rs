//! Judges dead letters.
//!
//! A *usual* letter is one that the application also writes without faults, and is a result like any other. A *new* letter
//! excuses the missing results that have its id.

use std::collections::{BTreeMap, BTreeSet};

use super::{ADVICE, Difference, Finding, Kind, Output, Reference, excerpt, words};
use crate::{Result, Undecided};

impl Reference {
    /// Letters are compared by their text, or a repeat with another timestamp could hide a loss.
    pub(super) fn confirm_letters(&self, second: &Output) -> Result<()> {
        let letters = [&self.output, second].map(Output::distinct_letters);
        if let Some(letter) = letters[0].symmetric_difference(&letters[1]).next() {
            return Err(Undecided(format!(
                "Two runs without faults differ in their dead letters. Only one has {}.\n{ADVICE}",
                excerpt(letter)
            )));
        }
        Ok(())
    }

    pub(super) fn new_letters<'a>(&self, actual: &'a Output) -> Vec<&'a str> {
        let usual = self.output.distinct_letters();
        actual.distinct_letters().into_iter().filter(|letter| !usual.contains(letter)).collect()
    }

    /// Removes the missing records for which there is a new dead letter, and returns their ids. An id is a word of such a
    /// letter that only missing records of a topic have.
    pub(super) fn excuse(
        &self,
        differences: &mut BTreeMap<&str, Difference<'_>>,
        letters: &[&str],
    ) -> BTreeSet<String> {
        let mut excused_ids = BTreeSet::new();
        if letters.is_empty() {
            return excused_ids;
        }

        let usual: BTreeSet<_> = self.output.dead_letters.iter().flat_map(|letter| words(letter)).collect();
        for (topic, found) in differences {
            let missing: BTreeSet<_> = found.missing.iter().map(|record| &record.text).collect();
            let present = self.output.records(topic).iter().filter(|record| !missing.contains(&record.text));
            let common: BTreeSet<_> = present.flat_map(|record| words(&record.text)).collect();

            let mut ids: BTreeSet<_> = letters.iter().flat_map(|letter| words(letter)).collect();
            ids.retain(|word| !usual.contains(word) && !common.contains(word));

            // One input may have several results. With more inputs than letters, some word is no id.
            let inputs = distinct_ids(missing.iter().map(|text| text.as_str()), &ids);
            if inputs.len() <= letters.len() {
                found.missing.retain(|record| words(&record.text).is_disjoint(&ids));
                excused_ids.extend(inputs.into_iter().flatten());
            }
        }
        excused_ids
    }

    pub(super) fn judge_usual_letters(&self, actual: &Output, once: bool) -> Result<Option<Finding>> {
        let [usual, found] = [&self.output, actual].map(Output::distinct_letters);
        if let Some(missing) = usual.difference(&found).next() {
            let summary = format!("The dead letters lack {}.", excerpt(missing));
            return match found.difference(&usual).next() {
                Some(new) => Err(Undecided(format!("{summary} But {} is new.\n{ADVICE}", excerpt(new)))),
                None => Ok(Some(Finding { kind: Kind::Lost, summary, witness: None })),
            };
        }

        let copies = actual.dead_letters.iter().filter(|letter| usual.contains(letter.as_str())).count();
        if copies < self.output.dead_letters.len() {
            let doubt = "There are fewer equal dead letters than without faults. Use input that makes them distinct.";
            return Err(Undecided(doubt.to_owned()));
        }

        let has_repeats = actual.dead_letters.len() - found.len() > self.output.dead_letters.len() - usual.len();
        let summary = "Some dead letters are repeated.".to_owned();
        Ok((once && has_repeats).then_some(Finding { kind: Kind::Duplicated, summary, witness: None }))
    }
}

impl Output {
    fn distinct_letters(&self) -> BTreeSet<&str> {
        self.dead_letters.iter().map(String::as_str).collect()
    }
}

/// The combinations of ids that some texts have.
pub(super) fn distinct_ids<'a>(
    texts: impl Iterator<Item = &'a str>,
    ids: &BTreeSet<String>,
) -> BTreeSet<BTreeSet<String>> {
    texts.map(|text| &words(text) & ids).filter(|own| !own.is_empty()).collect()
}
