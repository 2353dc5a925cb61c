//! Evaluation. An expression is compiled once for a query: its functions are looked up, and constant patterns are
//! prepared.

mod integers;

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use highwater_sql_syntax::{Error, Result, Type, fail};
use smallvec::SmallVec;

use self::integers::Shortcut;
use crate::functions::{Body, Function, pattern_compiler};
use crate::value::{self, is_null, weight};
use crate::{Expr, Op, Value};

/// The bytes of all intermediate results of one evaluation. It bounds the time of nested lambdas too.
pub(crate) const WORK_BYTES_MAX: usize = 64 << 20;

/// The functions that test for NULL. Within their arguments, a conversion that fails is NULL.
const NULL_TESTS: [&str; 3] = ["COALESCE", "IFNULL", "IS NULL"];
/// The functions that fail for a value that does not have the expected form.
const CONVERSIONS: [&str; 11] = [
    "CAST",
    "PARSE_DATE",
    "PARSE_TIME",
    "PARSE_TIMESTAMP",
    "STRINGTODATE",
    "STRINGTOTIMESTAMP",
    "TO_BYTES",
    "INT_FROM_BYTES",
    "BIGINT_FROM_BYTES",
    "DOUBLE_FROM_BYTES",
    "URL_DECODE_PARAM",
];

/// What functions know beyond their arguments.
pub trait Environment: Send + Sync {
    /// Milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;
    /// 64 random bits.
    fn random(&self) -> u64;
    /// Whether square brackets in a time pattern are printed, as version 0.1.0 did.
    fn prints_brackets(&self) -> bool {
        false
    }
}

/// What an expression is compiled with.
#[derive(Clone)]
pub struct Context {
    /// See [`Environment`].
    pub environment: Arc<dyn Environment>,
    /// The results of a statement's subqueries.
    pub subqueries: Vec<Value>,
}

/// An expression that is ready for rows.
pub struct Compiled(Node);

enum Node {
    Column(usize),
    Constant(Value),
    Variable(usize),
    /// A call that evaluates its own arguments, such as `CASE` or a function with a lambda.
    Lazy(fn(&[Compiled], Frame<'_>) -> Result<Value>, Vec<Compiled>),
    Eager(Box<Call>),
}

type Evaluate = Box<dyn Fn(&Args<'_>) -> Result<Value> + Send + Sync>;

struct Call {
    about: About,
    args: Vec<Compiled>,
    /// Whether a NULL argument makes the result NULL.
    is_strict: bool,
    evaluate: Evaluate,
    shortcut: Option<Shortcut>,
}

/// The parts of a call that are the same for every row.
pub(crate) struct About {
    name: &'static str,
    /// Of the result.
    pub ty: Type,
    pub arg_types: Vec<Type>,
    pub environment: Arc<dyn Environment>,
}

/// The state of one evaluation.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    row: &'a [Value],
    variables: &'a [&'a Value],
    work_bytes: &'a Cell<usize>,
}

/// The evaluated arguments of a call. An accessor returns its type's default for an argument of another type, which
/// only a damaged plan can cause.
pub(crate) struct Args<'a> {
    pub values: &'a [Cow<'a, Value>],
    pub about: &'a About,
}

impl Compiled {
    /// Compiles an expression.
    ///
    /// # Errors
    /// This version has no such function, or a constant pattern is invalid.
    pub fn new(expr: &Expr, context: &Context) -> Result<Self> {
        Self::compile(expr, context, false)
    }

    /// With `is_tested`, the expression is within one of the [`NULL_TESTS`].
    fn compile(expr: &Expr, context: &Context, is_tested: bool) -> Result<Self> {
        let malformed = || Error::new("an expression of the plan is malformed");
        Ok(Self(match &expr.op {
            Op::Column(position, _) => Node::Column(*position),
            Op::Literal(_) => Node::Constant(expr.value().ok_or_else(malformed)?),
            Op::Subquery(index) => Node::Constant(context.subqueries.get(*index).ok_or_else(malformed)?.clone()),
            Op::Lambda => return Self::compile(expr.args.first().ok_or_else(malformed)?, context, is_tested),
            Op::Variable(index) => Node::Variable(*index),
            Op::Call(_) if let Some(strict) = without_internal_null_test(expr) => {
                return Self::compile(&strict, context, is_tested);
            }
            Op::Call(name) => {
                let Some(function) = Function::named(name) else { fail!("this version has no function {name}") };
                compile_call(function, expr, context, is_tested)?
            }
        }))
    }

    /// Compiles each.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn all(exprs: &[Expr], context: &Context) -> Result<Vec<Self>> {
        exprs.iter().map(|expr| Self::new(expr, context)).collect()
    }

    /// Its value for a row.
    ///
    /// # Errors
    /// A function fails.
    #[inline]
    pub fn eval<'a>(&'a self, row: &'a [Value]) -> Result<Cow<'a, Value>> {
        match &self.0 {
            Node::Column(position) => Ok(Cow::Borrowed(row.get(*position).unwrap_or(&Value::Null))),
            Node::Constant(value) => Ok(Cow::Borrowed(value)),
            Node::Variable(_) | Node::Lazy(..) | Node::Eager(_) => {
                self.owned(Frame { row, variables: &[], work_bytes: &Cell::new(0) }).map(Cow::Owned)
            }
        }
    }

    /// Whether it is true for a row, and neither false nor NULL.
    ///
    /// # Errors
    /// A function fails.
    #[inline]
    pub fn holds(&self, row: &[Value]) -> Result<bool> {
        if let Node::Eager(call) = &self.0
            && let Some(holds) = call.shortcut.as_ref().and_then(|shortcut| shortcut.holds(row))
        {
            return Ok(holds);
        }
        Ok(matches!(*self.eval(row)?, Value::Boolean(true)))
    }

    #[inline]
    pub(crate) fn value<'a>(&'a self, frame: Frame<'a>) -> Result<Cow<'a, Value>> {
        match self.leaf(&frame) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => self.owned(frame).map(Cow::Owned),
        }
    }

    pub(crate) fn owned(&self, frame: Frame<'_>) -> Result<Value> {
        let computed = match &self.0 {
            Node::Lazy(evaluate, args) => evaluate(args, frame),
            Node::Eager(call) => call.value(frame),
            Node::Column(_) | Node::Constant(_) | Node::Variable(_) => {
                return Ok(self.leaf(&frame).expect("it is no call").clone());
            }
        };
        if let Ok(value) = &computed {
            frame.charge(weight(value))?;
        }
        computed
    }

    /// Its value, unless it is a call.
    #[inline]
    fn leaf<'a>(&'a self, frame: &Frame<'a>) -> Option<&'a Value> {
        match &self.0 {
            Node::Column(position) => Some(frame.row.get(*position).unwrap_or(&Value::Null)),
            Node::Constant(value) => Some(value),
            Node::Variable(index) => Some(frame.variables.get(*index).unwrap_or(&&Value::Null)),
            Node::Lazy(..) | Node::Eager(_) => None,
        }
    }

    /// The value of a lambda's body.
    pub(crate) fn applied(&self, frame: Frame<'_>, parameters: &[&Value]) -> Result<Value> {
        let variables: SmallVec<[_; 4]> = frame.variables.iter().chain(parameters).copied().collect();
        let result = self.owned(Frame { variables: &variables, ..frame })?;
        frame.charge(weight(&result)).map(|()| result)
    }
}

/// Rewrites the argument of `TOPK(a, b, k)`, in which the planner and not the author tests `a` with `IS NULL`, so that a
/// failed conversion stays a failure. Plans keep that form, since a replacement must have the same calls as a stored plan.
fn without_internal_null_test(expr: &Expr) -> Option<Expr> {
    let (Type::Struct(fields), [test, null, packed]) = (&expr.ty, &expr.args[..]) else { return None };
    let is_packed = expr.is_call("CASE") && fields.first().is_some_and(|(name, _)| name == "sort_col");
    if !is_packed || !test.is_call("IS NULL") {
        return None;
    }

    let rank = test.args.first()?;
    let operands = vec![rank.clone(), Expr::literal(&Value::Null, rank.ty.clone())];
    let has_rank = Expr::apply("IS DISTINCT FROM", Type::Boolean, operands);
    Some(Expr::apply("CASE", expr.ty.clone(), vec![has_rank, packed.clone(), null.clone()]))
}

fn compile_call(function: &'static Function, expr: &Expr, context: &Context, is_tested: bool) -> Result<Node> {
    let are_tested = is_tested || NULL_TESTS.contains(&function.name);
    let args = expr.args.iter().map(|arg| Compiled::compile(arg, context, are_tested));
    let mut args = args.collect::<Result<Vec<_>>>()?;

    let arg_types = expr.args.iter().map(|arg| arg.ty.clone()).collect();
    let about =
        About { name: function.name, ty: expr.ty.clone(), arg_types, environment: Arc::clone(&context.environment) };
    let mut evaluate: Evaluate = match function.body {
        Body::Lazy(evaluate) => return Ok(Node::Lazy(evaluate, args)),
        Body::Strict(evaluate) | Body::Lenient(evaluate) => Box::new(evaluate),
        Body::Like(prepare, evaluate) => prepared(expr, &about, &[1, 2], prepare, evaluate)?,
        Body::Regex(operands, evaluate) => match operands.constant(&expr.args)? {
            Some(regex) => Box::new(move |args| evaluate(args, &regex)),
            None => Box::new(move |args| evaluate(args, &operands.of_row(args)?)),
        },
        Body::Timed(purpose, evaluate) => {
            prepared(expr, &about, &[1, 2], pattern_compiler(&expr.args, purpose), evaluate)?
        }
    };
    if is_tested && CONVERSIONS.contains(&function.name) {
        let convert = evaluate;
        evaluate = Box::new(move |args| Ok(convert(args).unwrap_or(Value::Null)));
    }

    let is_strict = !matches!(function.body, Body::Lenient(_));
    let shortcut = Shortcut::of(function.name, expr, &mut args);
    Ok(Node::Eager(Call { about, args, is_strict, evaluate, shortcut }.into()))
}

/// Calls `prepare` now if the arguments at `inputs` are literals, and else for each row.
fn prepared<T: Send + Sync + 'static>(
    expr: &Expr,
    about: &About,
    inputs: &[usize],
    prepare: fn(&Args<'_>) -> Result<T>,
    evaluate: fn(&Args<'_>, &T) -> Result<Value>,
) -> Result<Evaluate> {
    let values: Vec<_> = expr.args.iter().map(|arg| Cow::Owned(arg.value().unwrap_or(Value::Null))).collect();
    if inputs.iter().filter_map(|index| values.get(*index)).any(|value| is_null(value)) {
        return Ok(Box::new(move |args| evaluate(args, &prepare(args)?)));
    }
    let constant = prepare(&Args { values: &values, about })?;
    Ok(Box::new(move |args| evaluate(args, &constant)))
}

impl Call {
    fn value(&self, frame: Frame<'_>) -> Result<Value> {
        // Inside a lambda every intermediate result is charged, which bounds its time.
        let shortcut = self.shortcut.as_ref().filter(|_| frame.variables.is_empty());
        if let Some(value) = shortcut.and_then(|shortcut| shortcut.value(frame.row)) {
            return Ok(value);
        }

        match &self.args[..] {
            [left, right] if self.is_strict && frame.variables.is_empty() => self.value_of_pair(left, right, frame),
            _ => self.value_of_list(frame),
        }
    }

    /// The case of most operators, which needs no list of arguments.
    fn value_of_pair(&self, left: &Compiled, right: &Compiled, frame: Frame<'_>) -> Result<Value> {
        let left = left.value(frame)?;
        if is_null(&left) {
            return Ok(Value::Null);
        }
        let values = [left, right.value(frame)?];
        if is_null(&values[1]) { Ok(Value::Null) } else { self.apply(&values) }
    }

    fn value_of_list(&self, frame: Frame<'_>) -> Result<Value> {
        let mut values = SmallVec::<[_; 3]>::new();
        for arg in &self.args {
            let value = arg.value(frame)?;
            if self.is_strict && is_null(&value) {
                return Ok(Value::Null);
            }
            // A function may walk all of a large argument, once for each element of an enclosing lambda.
            if !frame.variables.is_empty() || self.args.len() > 3 {
                frame.charge(weight(&value))?;
            }
            values.push(value);
        }
        self.apply(&values)
    }

    #[inline]
    fn apply(&self, values: &[Cow<'_, Value>]) -> Result<Value> {
        (self.evaluate)(&Args { values, about: &self.about })
            .map_err(|error| Error::new(format_args!("{}: {error}", self.about.name)))
    }
}

impl Frame<'_> {
    fn charge(self, bytes: usize) -> Result<()> {
        self.work_bytes.set(self.work_bytes.get() + bytes);
        check_size(self.work_bytes.get())
    }
}

/// Fails if `bytes` exceeds the budget of one evaluation. Functions call this before they allocate a large result.
pub(crate) fn check_size(bytes: usize) -> Result<()> {
    if bytes > WORK_BYTES_MAX {
        fail!("the expression handles more than {} MiB for one row", WORK_BYTES_MAX >> 20);
    }
    Ok(())
}

impl Args<'_> {
    pub fn has(&self, index: usize) -> bool {
        index < self.values.len()
    }

    pub fn get(&self, index: usize) -> &Value {
        self.values.get(index).map_or(&Value::Null, |value| value)
    }

    pub fn from(&self, first: usize) -> impl Iterator<Item = &Value> + Clone {
        self.values.iter().skip(first).map(|value| &**value)
    }

    pub fn text(&self, index: usize) -> &str {
        if let Value::String(text) = self.get(index) { text } else { "" }
    }

    /// The bytes of a BYTES or STRING argument.
    pub fn bytes(&self, index: usize) -> &[u8] {
        if let Value::Bytes(bytes) = self.get(index) { bytes } else { self.text(index).as_bytes() }
    }

    pub fn long(&self, index: usize) -> i64 {
        self.long_or(index, 0)
    }

    pub fn long_or(&self, index: usize, default: i64) -> i64 {
        value::integer(self.get(index)).unwrap_or(default)
    }

    pub fn double(&self, index: usize) -> f64 {
        if let Value::Float64(number) = self.get(index) { *number } else { 0.0 }
    }

    pub fn array(&self, index: usize) -> &[Value] {
        if let Value::Array(parts) = self.get(index) { parts } else { &[] }
    }

    pub fn entries(&self, index: usize) -> &[(Value, Value)] {
        if let Value::Map(entries) = self.get(index) { entries } else { &[] }
    }
}
