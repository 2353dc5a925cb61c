//! The table of functions and operators.

mod collections;
mod json;
mod json_path;
mod numbers;
mod operators;
mod patterns;
mod text;
mod time;
mod url;

use highwater_regex::Regex;
use highwater_sql_syntax::Result;

pub(crate) use self::numbers::calculate;
pub(crate) use self::patterns::Operands;
pub(crate) use self::time::pattern_compiler;
use crate::compile::{Args, Frame};
use crate::{Compiled, DateFormat, Expr, Purpose, Value};

/// The functions, by the sections of the manual. The first has the operators.
pub const FUNCTIONS: [(&str, &[Function]); 8] = [
    ("Operators", operators::TABLE),
    ("Numbers", numbers::TABLE),
    ("Text", text::TABLE),
    ("Patterns", patterns::TABLE),
    ("Time", time::TABLE),
    ("Collections", collections::TABLE),
    ("JSON", json::TABLE),
    ("URLs", url::TABLE),
];

/// A function of one row. Its name is part of stored plans.
pub struct Function {
    /// In capitals.
    pub name: &'static str,
    /// Its parameters and its result.
    pub signature: &'static str,
    /// For the manual.
    pub description: &'static str,
    pub(crate) body: Body,
}

#[derive(Clone, Copy)]
pub(crate) enum Body {
    /// The result is NULL if an argument is.
    Strict(fn(&Args<'_>) -> Result<Value>),
    /// The function is called for NULL arguments too.
    Lenient(fn(&Args<'_>) -> Result<Value>),
    /// It evaluates its arguments itself.
    Lazy(fn(&[Compiled], Frame<'_>) -> Result<Value>),
    /// Strict, with a pattern of `LIKE` as the second argument and maybe its escape as the third. The first function
    /// compiles them.
    Like(fn(&Args<'_>) -> Result<Regex>, fn(&Args<'_>, &Regex) -> Result<Value>),
    /// Strict, with a regular expression of Java.
    Regex(Operands, fn(&Args<'_>, &Regex) -> Result<Value>),
    /// Strict, with a time pattern as the second argument and maybe a zone as the third.
    Timed(Purpose, fn(&Args<'_>, &DateFormat) -> Result<Value>),
}

impl Function {
    /// All functions and operators.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        FUNCTIONS.into_iter().flat_map(|(_, functions)| functions)
    }

    /// The one of this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|function| function.name == name)
    }

    /// Refuses the constants of a new call with which it cannot work. The calls of a stored plan are not checked.
    pub(crate) fn check_constants(&self, args: &[Expr]) -> Result<()> {
        match self.body {
            Body::Timed(purpose, _) => time::check_pattern(args, purpose),
            Body::Regex(operands, _) => operands.check(args).map(drop),
            Body::Strict(_) if self.name == "EXTRACTJSONFIELD" => json_path::check(args),
            Body::Strict(_) | Body::Lenient(_) | Body::Lazy(_) | Body::Like(..) => Ok(()),
        }
    }

    /// Whether two calls with the same arguments may differ.
    pub fn is_volatile(name: &str) -> bool {
        matches!(name, "RANDOM" | "UUID")
    }

    /// Whether a call without arguments returns the present time.
    pub fn reads_clock(name: &str) -> bool {
        matches!(name, "UNIX_TIMESTAMP" | "UNIX_DATE")
    }
}

const fn function(name: &'static str, signature: &'static str, description: &'static str, body: Body) -> Function {
    Function { name, signature, description, body }
}

const fn strict(
    name: &'static str,
    signature: &'static str,
    description: &'static str,
    body: fn(&Args<'_>) -> Result<Value>,
) -> Function {
    function(name, signature, description, Body::Strict(body))
}

fn string(text: impl Into<String>) -> Result<Value> {
    Ok(Value::String(text.into()))
}

fn optional(text: Option<impl Into<String>>) -> Result<Value> {
    text.map_or(Ok(Value::Null), string)
}

fn strings(texts: impl IntoIterator<Item = impl Into<String>>) -> Result<Value> {
    Ok(Value::Array(texts.into_iter().map(|text| Value::String(text.into())).collect()))
}

fn count(count: usize) -> Result<Value> {
    Ok(Value::Int32(count.try_into().unwrap_or(i32::MAX)))
}
