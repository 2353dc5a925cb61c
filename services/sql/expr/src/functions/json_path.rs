//! The paths of `EXTRACTJSONFIELD`: `$`, followed by steps such as `.name`, `["name"]`, `[0]` and `[*]`.
//!
//! Deliberately absent: JSONPath's filters, slices, unions and `..`, which are refused.

use highwater_sql_syntax::{DEPTH_MAX, Error, Result, fail};
use serde_json::value::RawValue;

use super::json::{items, object};
use super::string;
use crate::compile::Args;
use crate::json::{compact, text_of};
use crate::{Expr, Value};

#[derive(Clone, Copy, PartialEq)]
enum Step<'a> {
    /// A key of an object, or an index of an array.
    Child(&'a str),
    /// Each element of an array, or each value of an object in the order of its keys.
    All,
}

/// Refuses a constant path that is malformed.
pub(super) fn check(args: &[Expr]) -> Result<()> {
    let Some(Value::String(path)) = args.get(1).and_then(Expr::value) else { return Ok(()) };
    parse(&path).map(drop)
}

pub(super) fn extract(args: &Args<'_>) -> Result<Value> {
    let steps = parse(args.text(1))?;
    let (to_one, to_many) = steps.split_at(steps.iter().position(|step| *step == Step::All).unwrap_or(steps.len()));
    let root = serde_json::from_str::<&RawValue>(args.text(0)).ok();
    let found = root.and_then(|root| select(root, to_one).pop());
    let Some(found) = found.filter(|value| value.get() != "null") else { return Ok(Value::Null) };

    if to_many.is_empty() {
        return text_of(found).and_then(string);
    }
    let selected: Vec<_> = select(found, to_many).into_iter().map(|value| compact(value.get())).collect();
    string(format!("[{}]", selected.join(",")))
}

fn select<'a>(root: &'a RawValue, steps: &[Step<'_>]) -> Vec<&'a RawValue> {
    let mut selected = vec![root];
    for step in steps {
        for parent in std::mem::take(&mut selected) {
            let json = parent.get();
            match *step {
                Step::Child(name) => selected.extend(child(json, name)),
                Step::All => {
                    let values = || object(json).map(|object| object.into_values().collect());
                    selected.extend(items(json).or_else(values).unwrap_or_default());
                }
            }
        }
    }
    selected
}

fn child<'a>(json: &'a str, name: &str) -> Option<&'a RawValue> {
    let by_index = || items(json)?.get(name.parse::<usize>().ok()?).copied();
    object(json).and_then(|mut object| object.remove(name)).or_else(by_index)
}

fn parse(path: &str) -> Result<Vec<Step<'_>>> {
    let Some(mut rest) = path.strip_prefix('$') else { fail!("a path starts with $") };
    let mut steps = Vec::new();
    while !rest.is_empty() {
        if steps.len() >= DEPTH_MAX {
            fail!("a path has at most {DEPTH_MAX} steps");
        }
        let (step, after) = first_step(rest).ok_or_else(|| {
            Error::new(format_args!("a path has only steps such as .name, [\"name\"], [0] and [*], and not {rest:.40}"))
        })?;
        steps.push(step);
        rest = after;
    }
    Ok(steps)
}

fn first_step(path: &str) -> Option<(Step<'_>, &str)> {
    if let Some(rest) = path.strip_prefix('.') {
        let (name, rest) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
        return (!name.is_empty()).then_some((if name == "*" { Step::All } else { Step::Child(name) }, rest));
    }

    let inside = path.strip_prefix('[')?;
    if let Some(quote) = inside.chars().next().filter(|first| ['"', '\''].contains(first)) {
        let (name, rest) = inside[1..].split_once(quote)?;
        return Some((Step::Child(name), rest.strip_prefix(']')?));
    }

    let (name, rest) = inside.split_once(']')?;
    let is_operator = name.starts_with(['?', '(', '-']) || name.contains([':', ',']);
    (!is_operator).then_some((if name == "*" { Step::All } else { Step::Child(name) }, rest))
}
