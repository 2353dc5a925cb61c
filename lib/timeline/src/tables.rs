//! What events share: each text once, each partition once, and each set of partitions once.

use std::collections::BTreeMap;
use std::io::{self, Write};

use super::json::Json;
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

    pub fn write<W: Write>(&self, json: &mut Json<W>) -> io::Result<()> {
        json.field("subjects")?.list(&self.subjects.values, |json, subject| json.string(subject))?;
        json.field("about_subjects")?.list(&self.sets.values, |json, set| {
            json.list(*set, |json, subject| json.number(self.subjects.numbers[subject.as_str()]))
        })?;
        json.field("texts")?.list(&self.texts.values, |json, text| json.string(text))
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
