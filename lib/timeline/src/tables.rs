//! What events share: each text once, each partition once, and each set of partitions once.

use std::collections::BTreeMap;

use super::{Event, Violation};

pub struct Tables<'a> {
    texts: Numbered<&'a str>,
    subjects: Numbered<&'a str>,
    sets: Numbered<&'a [String]>,
}

/// Values, numbered in the order in which they came.
struct Numbered<T> {
    numbers: BTreeMap<T, u64>,
    values: Vec<T>,
}

impl<'a> Tables<'a> {
    pub fn new(events: &[&'a Event], violation: Option<&'a Violation>) -> Self {
        let mut tables = Self { texts: Numbered::new(), subjects: Numbered::new(), sets: Numbered::new() };
        tables.sets.add(&[]);
        for event in events {
            tables.texts.add(&event.text);
            tables.add_set(&event.subjects);
        }
        violation.into_iter().for_each(|violation| tables.add_set(&violation.subjects));
        tables
    }

    fn add_set(&mut self, subjects: &'a [String]) {
        subjects.iter().for_each(|subject| self.subjects.add(subject));
        self.sets.add(subjects);
    }

    pub fn text(&self, text: &str) -> u64 {
        self.texts.numbers[text]
    }

    pub fn subjects(&self, subjects: &[String]) -> u64 {
        self.sets.numbers[subjects]
    }

    pub fn all_texts(&self) -> Vec<&'a str> {
        self.texts.values.clone()
    }

    pub fn all_subjects(&self) -> Vec<&'a str> {
        self.subjects.values.clone()
    }

    /// Each set, as the numbers of its subjects.
    pub fn all_sets(&self) -> Vec<Vec<u64>> {
        let number = |subject: &String| self.subjects.numbers[subject.as_str()];
        self.sets.values.iter().map(|set| set.iter().map(number).collect()).collect()
    }
}

impl<T: Copy + Ord> Numbered<T> {
    fn new() -> Self {
        Self { numbers: BTreeMap::new(), values: Vec::new() }
    }

    fn add(&mut self, value: T) {
        if !self.numbers.contains_key(&value) {
            self.numbers.insert(value, self.values.len() as u64);
            self.values.push(value);
        }
    }
}
