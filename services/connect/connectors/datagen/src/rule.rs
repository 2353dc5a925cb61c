//! How the values of a schema are generated.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_connect_api::model::{StructId, Value};
use highwater_connect_api::{Error, Result};
use highwater_formats::DEPTH_MAX;

use crate::numbers::Numbers;
use crate::random::Random;
use crate::text::Text;

/// The rules of one schema.
pub(crate) struct Rules {
    pub root: Rule,
    pub records: BTreeMap<StructId, Rule>,
}

/// How the values of one type are generated. No range and no list of choices is empty.
pub(crate) enum Rule {
    /// A value, and its size.
    Constant(Value, usize),
    OneOf(Vec<Rule>),
    /// A boolean that is true with this probability.
    Odds(f64),
    /// A boolean that starts with this value.
    Alternating(bool),
    /// One of this many symbols.
    Enum(usize),
    Numbers(Numbers),
    Text(Text),
    /// A string between a prefix and a suffix.
    Affixed(String, Box<Rule>, String),
    Bytes(Range<usize>),
    Array(Range<usize>, Box<Rule>),
    Map(Range<usize>, Box<Rule>, Box<Rule>),
    Fields(Vec<Rule>),
    /// An entry of [`Rules::records`].
    Record(StructId),
    /// A branch of a union.
    Branch(usize, Box<Rule>),
}

impl Rules {
    pub fn generate(&self, random: &mut Random) -> Result<Value> {
        self.value(&self.root, random, 0)
    }

    fn value(&self, rule: &Rule, random: &mut Random, depth: usize) -> Result<Value> {
        if depth > DEPTH_MAX {
            return Err(Error::data("a record is nested too deeply").with_remedy("Make the schema less recursive."));
        }
        random.reserve(1)?;

        let nested = |rule, random: &mut Random| self.value(rule, random, depth + 1);
        match rule {
            Rule::Constant(value, size) => random.reserve(*size).map(|()| value.clone()),
            Rule::OneOf(rules) => nested(random.pick(rules), random),
            Rule::Odds(odds) => Ok(Value::Boolean(random.fraction() < *odds)),
            Rule::Alternating(first) => Ok(Value::Boolean(*first == random.iteration.is_multiple_of(2))),
            Rule::Enum(count) => Ok(Value::Enum(random.within(&(0..*count)))),
            Rule::Numbers(numbers) => numbers.generate(random),
            Rule::Text(text) => text.generate(random).map(Value::String),
            Rule::Affixed(prefix, rule, suffix) => {
                random.reserve(prefix.len() + suffix.len())?;
                Ok(Value::String(format!("{prefix}{}{suffix}", self.string(rule, random, depth)?)))
            }
            Rule::Bytes(lengths) => bytes(random.within(lengths), random),
            Rule::Array(lengths, item) => {
                (0..random.within(lengths)).map(|_| nested(item, random)).collect::<Result<_>>().map(Value::Array)
            }
            Rule::Map(lengths, key, value) => {
                let mut entries = BTreeMap::new();
                for _ in 0..random.within(lengths) {
                    entries.insert(self.string(key, random, depth)?, nested(value, random)?);
                }
                Ok(Value::Map(entries.into_iter().map(|(key, value)| (Value::String(key), value)).collect()))
            }
            Rule::Fields(rules) => {
                rules.iter().map(|rule| nested(rule, random)).collect::<Result<_>>().map(Value::Struct)
            }
            Rule::Record(id) => nested(&self.records[id], random),
            Rule::Branch(position, rule) => Ok(Value::Union(*position, nested(rule, random)?.into())),
        }
    }

    fn string(&self, rule: &Rule, random: &mut Random, depth: usize) -> Result<String> {
        let Value::String(text) = self.value(rule, random, depth)? else {
            unreachable!("the rule was compiled for a required string");
        };
        Ok(text)
    }
}

fn bytes(length: usize, random: &mut Random) -> Result<Value> {
    random.reserve(length)?;
    Ok(Value::Bytes((0..length).map(|_| random.below(256) as u8).collect()))
}
