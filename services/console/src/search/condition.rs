//! Conditions on the fields of a key or value, such as `items[*].price > 9.5`.
//!
//! They are evaluated on JSON text. No tree is built, so memory stays bounded and no number is rounded.

mod number;
mod parser;

use std::cmp::Ordering;
use std::fmt;

use highwater_rest::reading::Part;
use serde::de::{Deserializer as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use self::number::Number;
pub(super) use self::parser::parse;

/// The names of the branches of an Avro union, other than those of named types.
const AVRO_TYPES: [&str; 9] = ["boolean", "int", "long", "float", "double", "bytes", "string", "array", "map"];

pub(super) struct Condition {
    pub part: Part,
    path: Vec<Step>,
    operator: Operator,
    literal: Literal,
}

#[derive(PartialEq, Eq)]
enum Step {
    Name(String),
    Index(usize),
    /// Any element or member.
    Any,
}

#[derive(Clone, Copy)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Contains,
}

struct Literal {
    text: String,
    /// Its value, if it is a number without quotes.
    number: Option<Number>,
    /// Whether it is `true`, `false` or `null` without quotes.
    is_keyword: bool,
}

/// Passes each member of an object, or each element of an array, to a function.
struct Children<F>(F);

impl Condition {
    /// Whether the condition holds for the text of a key or value. Text that is not JSON is a string without fields.
    pub fn holds(&self, text: &str, is_avro: bool) -> bool {
        match serde_json::from_str::<&RawValue>(text) {
            Ok(json) => self.holds_below(json.get(), &self.path, is_avro),
            Err(_) => self.path.is_empty() && self.accepts(text, true),
        }
    }

    fn holds_below(&self, mut json: &str, mut path: &[Step], is_avro: bool) -> bool {
        // A path may name the branch of a union, as it is shown, but need not.
        if is_avro && let Some((branch, content)) = union_branch(json) {
            if path.first() == Some(&branch) {
                return self.holds_below(content, &path[1..], is_avro);
            }
            json = content;
        }

        let Some(wanted) = path.split_off_first() else {
            let string = serde_json::from_str::<String>(json).ok();
            return self.accepts(string.as_deref().unwrap_or(json), string.is_some());
        };

        let mut outcome = None;
        for_each_child(json, |step, child| {
            if outcome != Some(true) && (*wanted == step || *wanted == Step::Any) {
                outcome = Some(self.holds_below(child, path, is_avro));
            }
        });

        // A missing field counts as null, but has no elements.
        outcome.unwrap_or_else(|| *wanted != Step::Any && self.holds_below("null", path, false))
    }

    /// Applies the operator to the content of a string, or to any other JSON.
    fn accepts(&self, found: &str, is_string: bool) -> bool {
        let order = self.literal.order_of(found, is_string);
        match self.operator {
            Operator::Equal => order.is_some_and(Ordering::is_eq),
            Operator::NotEqual => order.is_none_or(Ordering::is_ne),
            Operator::Less => order.is_some_and(Ordering::is_lt),
            Operator::AtMost => order.is_some_and(Ordering::is_le),
            Operator::Greater => order.is_some_and(Ordering::is_gt),
            Operator::AtLeast => order.is_some_and(Ordering::is_ge),
            Operator::Contains => {
                (is_string || found != "null") && found.to_lowercase().contains(&self.literal.text.to_lowercase())
            }
        }
    }
}

impl Literal {
    /// How a value compares to this one. `None` if their types differ.
    fn order_of(&self, found: &str, is_string: bool) -> Option<Ordering> {
        if let Some(number) = &self.number {
            // A string counts too, since that is the JSON form of Protobuf's 64-bit integers.
            Some(Number::parse(found)?.compare(number))
        } else if self.is_keyword {
            (!is_string && found == self.text).then_some(Ordering::Equal)
        } else {
            is_string.then(|| found.cmp(&self.text))
        }
    }
}

impl<'a, F: FnMut(Step, &'a str)> Visitor<'a> for Children<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some((name, member)) = members.next_entry::<String, &RawValue>()? {
            self.0(Step::Name(name), member.get());
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        let mut index = 0;
        while let Some(element) = elements.next_element::<&RawValue>()? {
            self.0(Step::Index(index), element.get());
            index += 1;
        }
        Ok(())
    }
}

fn for_each_child<'a>(json: &'a str, visit: impl FnMut(Step, &'a str)) {
    if json.starts_with(['{', '[']) {
        // The syntax has been checked.
        _ = serde_json::Deserializer::from_str(json).deserialize_any(Children(visit));
    }
}

/// The only member of an object, if it is named like an Avro type. That is how a value of a union is shown.
fn union_branch(json: &str) -> Option<(Step, &str)> {
    let mut count = 0;
    let mut last = None;
    for_each_child(json, |step, child| {
        count += 1;
        last = Some((step, child));
    });

    let is_type = |name: &str| AVRO_TYPES.contains(&name) || name.contains('.') || name.starts_with(char::is_uppercase);
    last.filter(|(step, _)| count == 1 && matches!(step, Step::Name(name) if is_type(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(filter: &str, text: &str, is_avro: bool) -> bool {
        parse(filter).unwrap().iter().all(|condition| condition.holds(text, is_avro))
    }

    #[test]
    fn a_condition_compares_the_field_that_its_path_names() {
        let json = r#" {"id": 9007199254740993, "long": "12", "zip": "007", "a.b": {"to": "Z\u00fcrich"},
            "key": true, "items": [{"n": 1}, {"n": 2.50}], "none": []} "#;
        for (filter, expected) in [
            ("id = 9007199254740993", true),
            ("id = 9007199254740992", false),
            ("id>9007199254740992 AND long <= 12", true),
            ("id = '9007199254740993'", false),
            ("zip = 007 and zip != 7", true),
            (r#""a.b".to = Zürich and 'a.b'.to contains ÜR"#, true),
            ("'a.b'.to = zürich", false),
            ("value.key = true", true),
            ("items[*].n = 2.5 and items[0].n < 2", true),
            ("items[0].n = 2.5", false),
            ("n = 1", false),
            ("missing.too = null and missing != 1", true),
            ("missing contains nu", false),
            ("none[*] != 1", false),
        ] {
            assert_eq!(holds(filter, json, false), expected, "{filter}");
        }
    }

    #[test]
    fn a_path_may_leave_out_the_branches_of_avro_unions() {
        let json = r#"{"to":{"shop.Address":{"zip":{"int":7}}}}"#;
        assert!(holds("to.zip = 7 and to.'shop.Address'.zip.int = 7", json, true));
        assert!(!holds("to.zip = 7", json, false));
        assert!(!holds("to = 7", json, true));
    }

    #[test]
    fn other_text_has_no_fields_and_nesting_takes_no_stack() {
        assert!(holds("value = 'a b'", "a b", false));
        assert!(!holds("a != 1", "a b", false));

        let deep = format!(r#"{{"a":{}{},"b":1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(holds("b = 1 and a[*][*] != 1", &deep, true));
    }
}
