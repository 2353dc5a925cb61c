//! JSONPath in the dialect of Jayway's library. Unlike in RFC 9535, a filter tests an object itself, not its members.
//!
//! Deliberately absent: slices, lists of names or indexes, and all functions but `length()`.

mod operator;
mod parse;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use highwater_connect_api::{Error, Pattern, Result};
use highwater_formats::json::Json;

use self::operator::{Operator, length};

/// The most values that are visited for one record. Nested scans and filters multiply.
const WORK_MAX: usize = 4 << 20;

pub(crate) struct Path {
    /// Whether it starts at `@` instead of `$`.
    is_relative: bool,
    steps: Vec<Step>,
}

enum Step {
    Member(String),
    /// A negative index counts from the end.
    Index(isize),
    Children,
    /// The value and everything in it.
    Descendants,
    Filter(Condition),
}

enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Exists(Path),
    Matches(Operand, Box<Pattern>),
    Compares(Operand, Operator, Operand),
}

/// Its path is definite.
enum Operand {
    Literal(Json),
    Value(Path),
    Length(Path),
}

impl Path {
    /// Whether the path selects anything but null. `None` if its leading names and indexes lead to nothing or to null.
    pub fn matches(&self, root: &Json) -> Result<Option<bool>> {
        let mut evaluation = Evaluation { root, work: 0 };
        let (definite, rest) = self.steps.split_at(self.definite_steps());
        match evaluation.select(definite, root)?.pop() {
            None | Some(Json::Null) => Ok(None),
            Some(start) => Ok(Some(has_value(&evaluation.select(rest, start)?))),
        }
    }

    /// The number of leading steps that select at most one value.
    fn definite_steps(&self) -> usize {
        self.steps.iter().take_while(|step| matches!(step, Step::Member(_) | Step::Index(_))).count()
    }
}

struct Evaluation<'a> {
    root: &'a Json,
    work: usize,
}

impl<'a> Evaluation<'a> {
    fn follow(&mut self, path: &'a Path, current: &'a Json) -> Result<Vec<&'a Json>> {
        self.select(&path.steps, if path.is_relative { current } else { self.root })
    }

    fn select(&mut self, steps: &'a [Step], start: &'a Json) -> Result<Vec<&'a Json>> {
        let mut selected = vec![start];
        for step in steps {
            for json in std::mem::take(&mut selected) {
                let found = self.step(step, json)?;
                self.charge(1 + found.len())?;
                selected.extend(found);
            }
        }
        Ok(selected)
    }

    fn step(&mut self, step: &'a Step, json: &'a Json) -> Result<Vec<&'a Json>> {
        let mut found = Vec::new();
        match step {
            Step::Member(name) => found.extend(json.get(name)),
            Step::Index(index) => found.extend(item(json, *index)),
            Step::Children => found = children(json),
            Step::Descendants => add_descendants(json, &mut found),
            Step::Filter(condition) => {
                for candidate in json.as_array().unwrap_or(std::slice::from_ref(json)) {
                    if self.holds(condition, candidate)? {
                        found.push(candidate);
                    }
                }
            }
        }
        Ok(found)
    }

    fn holds(&mut self, condition: &'a Condition, current: &'a Json) -> Result<bool> {
        self.charge(1)?;
        Ok(match condition {
            Condition::Any(conditions) => self.has_outcome(conditions, current, true)?,
            Condition::All(conditions) => !self.has_outcome(conditions, current, false)?,
            Condition::Not(condition) => !self.holds(condition, current)?,
            Condition::Exists(path) => has_value(&self.follow(path, current)?),
            Condition::Matches(operand, pattern) => {
                self.value(operand, current)?.map_or(Ok(false), |json| matches_pattern(&json, pattern))?
            }
            Condition::Compares(left, operator, right) => {
                let Some(left) = self.value(left, current)? else { return Ok(false) };
                let Some(right) = self.value(right, current)? else { return Ok(false) };
                let count = |json: &Json| json.as_array().map_or(1, <[Json]>::len);
                self.charge(count(&left) * count(&right))?;
                operator.holds(&left, &right)
            }
        })
    }

    fn has_outcome(&mut self, conditions: &'a [Condition], current: &'a Json, outcome: bool) -> Result<bool> {
        for condition in conditions {
            if self.holds(condition, current)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `None` if it is missing or null.
    fn value(&mut self, operand: &'a Operand, current: &'a Json) -> Result<Option<Cow<'a, Json>>> {
        let json = match operand {
            Operand::Literal(json) => Some(Cow::Borrowed(json)),
            Operand::Value(path) => self.follow(path, current)?.pop().map(Cow::Borrowed),
            Operand::Length(path) => self.follow(path, current)?.pop().and_then(length).map(Json::from).map(Cow::Owned),
        };
        Ok(json.filter(|json| **json != Json::Null))
    }

    fn charge(&mut self, work: usize) -> Result<()> {
        self.work += work;
        if self.work > WORK_MAX {
            return Err(Error::data(format_args!("the condition visits more than {WORK_MAX} values"))
                .with_remedy("Use fewer scans and nested filters."));
        }
        Ok(())
    }
}

fn has_value(selected: &[&Json]) -> bool {
    selected.iter().any(|json| **json != Json::Null)
}

fn item(json: &Json, index: isize) -> Option<&Json> {
    let items = json.as_array()?;
    let base = if index < 0 { items.len() } else { 0 };
    items.get(base.checked_add_signed(index)?)
}

fn children(json: &Json) -> Vec<&Json> {
    match json.as_object() {
        Some(object) => object.iter().map(|(_, value)| value).collect(),
        None => json.as_array().unwrap_or_default().iter().collect(),
    }
}

/// Adds the objects and arrays. The next step finds the other values in them.
fn add_descendants<'a>(json: &'a Json, found: &mut Vec<&'a Json>) {
    if matches!(json, Json::Object(_) | Json::Array(_)) {
        found.push(json);
    }
    for child in children(json) {
        add_descendants(child, found);
    }
}

fn matches_pattern(json: &Json, pattern: &Pattern) -> Result<bool> {
    // The pattern's own error would quote the record's value.
    let matches = |text: &str| {
        pattern.matches(text).map_err(|_| Error::data("the regular expression needs too much backtracking"))
    };

    match json {
        Json::String(text) => matches(text),
        Json::Number(_) | Json::Bool(_) => matches(&json.to_string()),
        Json::Array(items) => {
            let mut outcomes = items.iter().map(|item| matches_pattern(item, pattern));
            outcomes.find(|outcome| *outcome != Ok(false)).unwrap_or(Ok(false))
        }
        Json::Null | Json::Object(_) => Ok(false),
    }
}
